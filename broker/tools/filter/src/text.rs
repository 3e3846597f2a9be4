//! Finds plain text in a record, ignoring case, the amount of white space and JSON's escapes.

use std::borrow::Cow;

use goatq_schema::View;
use regex::bytes::Regex;

use super::Candidate;
use super::pasted::{SpelledBytes, json_pattern, text_pattern};
use super::views::ChangedView;
use crate::shown::{for_terminal, readable_json, starts_like_json, unescape};
use goatq_admin::consume::ConsumedRecord;
use goatq_admin::schemas::codec::{Encoded, Part};
use goatq_admin::{ErrorKind, Result};

/// An envelope often holds JSON in a JSON string, which escapes the escapes.
const MAX_ESCAPE_LEVELS: usize = 3;

pub(super) struct Text {
    in_text: Regex,
    in_json: Regex,
    lowercase: String,
    bytes: Option<SpelledBytes>,
    /// Whether the text has a character that showing a record may add.
    has_escapes: bool,
    is_number: bool,
}

impl View for Text {
    fn uses_name(&self, name: &str) -> bool {
        self.lowercase.contains(name) || self.in_json.is_match(name.as_bytes())
    }

    fn lists_members(&self, _field: &str) -> bool {
        true
    }

    /// A search for `error` must not find every record that lacks the field `error`.
    fn reads_default(&self, field: &str, json: &str) -> bool {
        self.in_json.is_match(json.as_bytes()) || !self.in_json.is_match(field_start(field, json).as_bytes())
    }
}

/// Returns the text that a field starts with, whatever its value.
pub(super) fn field_start(field: &str, json: &str) -> String {
    let opening = if json.starts_with(['"', '[', '{']) { &json[..1] } else { "" };
    format!("\"{field}\":{opening}")
}

impl Text {
    pub(super) fn new(text: &str) -> Result<Self> {
        Ok(Self {
            in_text: text_pattern(text)?,
            in_json: json_pattern(text)?,
            lowercase: text.to_lowercase(),
            bytes: SpelledBytes::new(text)?,
            has_escapes: text.contains(['\\', char::REPLACEMENT_CHARACTER]),
            is_number: text.trim().parse::<f64>().is_ok(),
        })
    }

    /// Fails if the text may be in a part that did not decode.
    pub(super) fn is_in(&self, Candidate { record, encoded, types }: &Candidate) -> Result<bool> {
        if self.is_in_headers(record) {
            return Ok(true);
        }
        let mut failure = None;
        for part in [Part::Key, Part::Value] {
            let Some(bytes) = part.of(record) else { continue };
            match types.of(part).map(|data_type| data_type.decode(bytes)) {
                Some(Ok(text)) if self.is_in_field(text.as_bytes()) => return Ok(true),
                // The long 55 ends with the byte of the digit 7.
                Some(Ok(_)) if self.is_number => continue,
                Some(Err(error)) => failure = failure.or(Some(error.about(part))),
                _ => {}
            }
            if self.is_in_bytes(bytes) {
                return Ok(true);
            }
        }
        for (part, encoded) in encoded {
            match self.is_in_json(encoded) {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                // A key that is a binary number often seems to name a schema.
                Err(error) if *part == Part::Key && error.kind == ErrorKind::NotFound => {}
                Err(error) => failure = failure.or(Some(error.about(part))),
            }
        }
        failure.map_or(Ok(false), Err)
    }

    /// Reads the JSON as it is printed, and then with Protobuf's defaults and `.proto` names.
    fn is_in_json(&self, encoded: &Encoded) -> Result<bool> {
        if self.is_in_field(encoded.json(None)?.as_bytes()) {
            return Ok(true);
        }
        if !encoded.is_protobuf() {
            return Ok(false);
        }
        Ok(self.is_in_field(encoded.json(Some(self))?.as_bytes())
            || (self.lowercase.contains('_')
                && self.is_in_field(encoded.json(Some(&ChangedView::ProtoNames(self)))?.as_bytes())))
    }

    /// Also reads the headers as `consume` prints them: `name=value,name=value`.
    fn is_in_headers(&self, record: &ConsumedRecord) -> bool {
        let mut fields = record.raw_headers().flat_map(|(name, value)| [Some(name), value]).flatten();
        if fields.any(|field| self.is_in_bytes(field)) {
            return true;
        }
        if !self.lowercase.trim_start_matches('=').contains('=') {
            return false;
        }
        let pairs =
            record.raw_headers().map(|(name, value)| [name, b"=", &readable_json(value.unwrap_or_default())].concat());
        self.is_in_field(&pairs.collect::<Vec<_>>().join(&b','))
    }

    fn is_in_bytes(&self, field: &[u8]) -> bool {
        self.is_in_field(field) || self.bytes.as_ref().is_some_and(|bytes| bytes.are_in(field))
    }

    fn is_in_field(&self, field: &[u8]) -> bool {
        let pattern = if starts_like_json(field) { &self.in_json } else { &self.in_text };
        is_behind_escapes(pattern, field) || (self.has_escapes && is_in_escaped_form(pattern, field))
    }
}

fn is_behind_escapes(pattern: &Regex, field: &[u8]) -> bool {
    let mut field = Cow::Borrowed(field);
    for _ in 0..MAX_ESCAPE_LEVELS {
        if pattern.is_match(&field) {
            return true;
        }
        if !field.contains(&b'\\') {
            return false;
        }
        field = unescape(&field, |_| false).into();
    }
    pattern.is_match(&field)
}

/// Reads the field as the console, a terminal and JSON output show it.
fn is_in_escaped_form(pattern: &Regex, field: &[u8]) -> bool {
    let text = String::from_utf8_lossy(field);
    pattern.is_match(&readable_json(text.as_bytes()))
        || pattern.is_match(&for_terminal(field))
        || serde_json::to_vec(&text).is_ok_and(|json| pattern.is_match(&json))
}
