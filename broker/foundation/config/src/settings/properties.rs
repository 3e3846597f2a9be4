//! Settings in the format of `java.util.Properties`, as in Kafka's `server.properties`.

use std::path::Path;

use goatq_text::properties::{self, Property};

use super::{Entry, Origin, Problem};

/// Parses a properties file; any input is valid. As in Java, the last value of a duplicate key wins. `path` is used
/// only in messages.
pub fn parse(text: &str, path: &Path) -> Vec<Entry> {
    let entry = |property: Property| Entry {
        name: property.key,
        value: property.value.trim_end().to_owned(),
        origin: Origin::File(path.to_owned(), property.line),
    };
    properties::entries(text).into_iter().map(entry).collect()
}

/// Returns an error for each entry with a malformed Unicode escape.
pub fn invalid_escapes(text: &str, path: &Path) -> Vec<Problem> {
    let problem = |property: Property| Problem {
        key: property.key,
        origin: Some(Origin::File(path.to_owned(), property.line)),
        what: r"\u needs four hexadecimal digits; write a backslash as \\".to_owned(),
    };
    properties::entries(text).into_iter().filter(|property| property.has_invalid_escape).map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_properties_like_java() {
        let cases = [
            ("a=b", Some(("a", "b"))),
            ("  a = b  ", Some(("a", "b"))),
            ("a:b=c", Some(("a", "b=c"))),
            ("a b c", Some(("a", "b c"))),
            ("a", Some(("a", ""))),
            ("a=", Some(("a", ""))),
            ("# a=b", None),
            ("! a=b", None),
            ("", None),
            ("listeners=PLAINTEXT://:9092,\\\n   X://:9093", Some(("listeners", "PLAINTEXT://:9092,X://:9093"))),
            ("path=C:\\\\data\\\\", Some(("path", "C:\\data\\"))),
            ("key\\ with\\=odd=v", Some(("key with=odd", "v"))),
            ("a=\\u00e9\\n\\t.", Some(("a", "\u{e9}\n\t."))),
            ("a=\\ud800", Some(("a", "\u{fffd}"))),
            ("a=\\", Some(("a", ""))),
        ];
        for (text, expected) in cases {
            let entries = parse(text, Path::new("p"));
            let found = entries.first().map(|e| (e.name.as_str(), e.value.as_str()));
            assert_eq!(found, expected, "{text:?}");
            assert!(entries.len() <= 1, "{text:?}");
        }
    }

    #[test]
    fn records_line_numbers() {
        let entries = parse("# x\na=1,\\\n2\n\nb=2\n", Path::new("p"));
        let lines: Vec<_> = entries.iter().map(|e| (e.name.as_str(), e.value.as_str(), e.origin.to_string())).collect();
        assert_eq!(lines, [("a", "1,2", "p:2".to_owned()), ("b", "2", "p:5".to_owned())]);
    }
}
