//! Schemas as text for people.

use goatq_schema::SchemaType;
use goatq_schema::diff::{self, Line};

use super::{Definition, Reference};

/// Deeper levels are not indented further, which bounds the text's growth.
const MAX_INDENT: usize = 32;

impl Definition {
    /// Returns the runs of lines that differ in `new`.
    pub fn hunks(&self, new: &Self) -> Vec<Vec<Line>> {
        diff::hunks(&self.full_text(), &new.full_text())
    }

    /// Returns the schema on several lines. The registry stores Protobuf that way, and the other types on one line.
    pub fn pretty(&self) -> String {
        match self.schema_type {
            SchemaType::Protobuf => self.schema.trim_end().to_owned(),
            SchemaType::Avro | SchemaType::Json => indent_json(&self.schema),
        }
    }

    /// Returns everything in which two versions can differ.
    fn full_text(&self) -> String {
        let mut text = format!("type: {}\n", self.schema_type);
        for Reference { name, subject, version } in &self.references {
            text += &format!("reference {name}: {subject} version {version}\n");
        }
        for (label, value) in [("metadata", &self.metadata), ("rules", &self.rule_set)] {
            text.extend(value.iter().map(|value| format!("{label}: {value:#}\n")));
        }
        text + &self.pretty()
    }
}

/// Works on characters, because parsing would reorder fields and round numbers.
fn indent_json(json: &str) -> String {
    let new_line = |depth: usize| format!("\n{}", "  ".repeat(depth.min(MAX_INDENT)));
    let mut text = String::new();
    let mut depth = 0;
    let mut characters = json.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' => copy_string(&mut characters, &mut text),
            '{' | '[' => {
                text.push(character);
                if let Some(end) = characters.next_if(|next| matches!(next, '}' | ']')) {
                    text.push(end);
                } else {
                    depth += 1;
                    text += &new_line(depth);
                }
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                text += &format!("{}{character}", new_line(depth));
            }
            ',' => text += &format!(",{}", new_line(depth)),
            ':' => text += ": ",
            _ if character.is_ascii_whitespace() => {}
            _ => text.push(character),
        }
    }
    text
}

/// Copies a string whose opening quote was read.
fn copy_string(characters: &mut impl Iterator<Item = char>, text: &mut String) {
    text.push('"');
    while let Some(character) = characters.next() {
        text.push(character);
        match character {
            '\\' => text.extend(characters.next()),
            '"' => return,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indentation_keeps_strings_numbers_and_the_order_of_fields() {
        let json = r#"{"z":"a, \"b\": {\\","a":[9007199254740993.10,{}],"m":[]}"#;
        let expected = r#"{
  "z": "a, \"b\": {\\",
  "a": [
    9007199254740993.10,
    {}
  ],
  "m": []
}"#;
        assert_eq!(indent_json(json), expected);
    }
}
