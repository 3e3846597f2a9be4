//! Refuses a line of `produce --from-json` whose decoded fields disagree with its key, value or headers.
//!
//! `produce` writes the original bytes, so it would lose an edit of `value_json`. Nothing shows which of two fields
//! that disagree was edited, so it cannot apply the edit either.

use anyhow::{bail, ensure};
use goatq_admin::Admin;
use goatq_admin::consume::ConsumedRecord;
use goatq_admin::produce::NewRecord;
use goatq_admin::schemas::codec::{Decoded, Decoder, Part};
use serde_json::{Map, Number, Value};

use crate::table::escape;

pub(super) struct EditCheck<'a> {
    decoder: Decoder<'a>,
    /// The parts that have had their warning.
    unchecked: Vec<Part>,
}

impl<'a> EditCheck<'a> {
    pub(super) fn new(admin: &'a Admin, topic: &str) -> Self {
        Self { decoder: Decoder::new(admin, topic), unchecked: Vec::new() }
    }

    /// `fields` are those that `consume --decode` adds to a record.
    pub(super) async fn check(&mut self, record: &NewRecord, fields: &Map<String, Value>) -> anyhow::Result<()> {
        if fields.is_empty() {
            return Ok(());
        }
        let (key, value, headers) = (record.key.clone(), record.value.clone(), record.headers.clone());
        let record = ConsumedRecord { partition: 0, offset: 0, timestamp: 0, key, value, headers };
        for part in [Part::Key, Part::Value] {
            let id = fields.get(&format!("{part}_schema_id")).filter(|id| !id.is_null());
            if let (Some(id), Some(framed)) = (id, part.framed(&record)) {
                ensure!(
                    id.as_str().map_or_else(|| id.to_string(), str::to_owned) == framed.id.to_string(),
                    "{part}_schema_id is {id}, but the {part} has schema {}; delete the field, or {}",
                    framed.id,
                    remedy(part)
                );
            }
            let Some(json) = fields.get(&format!("{part}_json")) else { continue };
            let was_decoded = id.is_some() && !fields.contains_key(&format!("{part}_error"));
            // `jq '{value, value_json}'` makes a null of a missing field.
            if was_decoded || !json.is_null() {
                self.check_json(&record, part, json, was_decoded).await?;
            }
        }
        Ok(())
    }

    async fn check_json(
        &mut self,
        record: &ConsumedRecord,
        part: Part,
        json: &Value,
        was_decoded: bool,
    ) -> anyhow::Result<()> {
        let is_same = |text: &[u8]| serde_json::from_slice(text).is_ok_and(|original| is_unedited(&original, json));
        let Some(bytes) = part.of(record) else {
            // The user has made a tombstone of the record.
            ensure!(was_decoded, "the line has {part}_json, but its {part} is null; {}", remedy(part));
            return Ok(());
        };
        if is_same(bytes) {
            return Ok(());
        }
        let obstacle = match self.decoder.decode(record, part).await {
            Some(Decoded { json: Some(original), .. }) if is_same(original.as_bytes()) => return Ok(()),
            Some(Decoded { error: Some(error), .. }) if was_decoded => error.message,
            None if was_decoded => "it has no schema id".to_owned(),
            _ => bail!(
                "{part}_json differs from {part}; to write {part}, delete {part}_json; to write {part}_json, {}",
                remedy(part)
            ),
        };
        if !self.unchecked.contains(&part) {
            self.unchecked.push(part);
            let obstacle = escape(&obstacle);
            eprintln!("warning: cannot decode a {part} ({obstacle}), so an edit of {part}_json has no effect on it");
        }
        Ok(())
    }
}

fn remedy(part: Part) -> String {
    format!("pipe through jq -c '.{part} = (.{part}_json | tojson)' and pass --encode={part}")
}

/// Compares JSON that may have passed through a tool that reorders fields and reads numbers as doubles.
fn is_unedited(original: &Value, given: &Value) -> bool {
    match (original, given) {
        (Value::Number(original), Value::Number(given)) => {
            original == given || (original.as_f64() == given.as_f64() && is_double(given))
        }
        (Value::Array(original), Value::Array(given)) => {
            original.len() == given.len() && original.iter().zip(given).all(|(one, other)| is_unedited(one, other))
        }
        (Value::Object(original), Value::Object(given)) => {
            original.len() == given.len()
                && original.iter().all(|(name, one)| given.get(name).is_some_and(|other| is_unedited(one, other)))
        }
        _ => original == given,
    }
}

/// Returns whether a tool could print a double as this number.
fn is_double(number: &Number) -> bool {
    let Some((integer, double)) = number.as_i128().zip(number.as_f64()) else { return true };
    double as i128 == integer || double.to_string() == integer.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_and_reordering_are_no_edits() {
        for (original, given, expected) in [
            (r#"{"a":1.0,"b":[2]}"#, r#"{"b":[2.0],"a":1}"#, true),
            ("1234567890123456789", "1234567890123456800", true),
            ("1234567890123456789", "1234567890123456790", false),
            (r#"{"a":1,"b":null}"#, r#"{"a":1}"#, false),
            (r#"{"a":1}"#, r#"{"a":1,"b":2}"#, false),
            ("[1,2]", "[1]", false),
            ("1", r#""1""#, false),
        ] {
            let parse = |text| serde_json::from_str::<Value>(text).unwrap();
            assert_eq!(is_unedited(&parse(original), &parse(given)), expected, "{original} {given}");
        }
    }
}
