//! Finds plain text in a record, ignoring case and JSON's escapes.

use std::borrow::Cow;

use goatq_schema::View;
use regex::bytes::{Regex, RegexBuilder};

use super::{Candidate, invalid};
use crate::schemas::codec::{Encoded, Part};
use crate::{ErrorKind, Result};

/// An envelope often holds JSON in a JSON string, which escapes the escapes.
const MAX_ESCAPE_LEVELS: usize = 3;

pub(super) struct Text {
    pattern: Regex,
    lowercase: String,
}

impl View for Text {
    fn uses_name(&self, name: &str) -> bool {
        self.lowercase.contains(name) || self.pattern.is_match(name.as_bytes())
    }

    fn lists_members(&self, _field: &str) -> bool {
        true
    }

    /// A search for `error` must not find every record that lacks the field `error`.
    fn reads_default(&self, field: &str, json: &str) -> bool {
        self.pattern.is_match(json.as_bytes()) || !self.pattern.is_match(field_start(field, json).as_bytes())
    }
}

/// Shows every Protobuf field under its `.proto` name.
pub(super) struct WithProtoNames<'a>(pub(super) &'a dyn View);

impl View for WithProtoNames<'_> {
    fn uses_name(&self, name: &str) -> bool {
        self.0.uses_name(name)
    }

    fn lists_members(&self, field: &str) -> bool {
        self.0.lists_members(field)
    }

    fn reads_default(&self, field: &str, json: &str) -> bool {
        self.0.reads_default(field, json)
    }

    fn reads_proto_names(&self) -> bool {
        true
    }
}

/// Returns the text that a field starts with, whatever its value.
pub(super) fn field_start(field: &str, json: &str) -> String {
    let opening = if json.starts_with(['"', '[', '{']) { &json[..1] } else { "" };
    format!("\"{field}\":{opening}")
}

impl Text {
    pub(super) fn new(text: &str) -> Result<Self> {
        let built = RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build();
        let pattern = built.map_err(|error| invalid(format!("invalid filter: {error}")))?;
        Ok(Self { pattern, lowercase: text.to_lowercase() })
    }

    /// Fails if the text may be in a part that did not decode.
    pub(super) fn is_in(&self, Candidate { record, encoded }: &Candidate) -> Result<bool> {
        let headers = record.raw_headers().flat_map(|(name, value)| [Some(name), value]);
        let mut fields = [record.key.as_deref(), record.value.as_deref()].into_iter().chain(headers);
        if fields.any(|field| field.is_some_and(|field| self.is_in_field(field))) {
            return Ok(true);
        }
        let mut failure = None;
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
                && self.is_in_field(encoded.json(Some(&WithProtoNames(self)))?.as_bytes())))
    }

    fn is_in_field(&self, field: &[u8]) -> bool {
        let mut field = Cow::Borrowed(field);
        for _ in 0..MAX_ESCAPE_LEVELS {
            if self.pattern.is_match(&field) {
                return true;
            }
            if !field.contains(&b'\\') {
                return false;
            }
            field = unescape(&field).into();
        }
        self.pattern.is_match(&field)
    }
}

/// Replaces each of JSON's escapes by its character. The bytes need not be JSON.
fn unescape(mut rest: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(rest.len());
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        plain.extend_from_slice(&rest[..at]);
        rest = &rest[at..];
        // An escape has two bytes, or six, or twelve for a surrogate pair.
        let mut escapes = [2, 6, 12].into_iter().filter_map(|length| Some((character(rest.get(..length)?)?, length)));
        let (character, length) = escapes.next().unwrap_or(('\\', 1));
        plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[length..];
    }
    plain.extend_from_slice(rest);
    plain
}

fn character(escape: &[u8]) -> Option<char> {
    let unit = |digits: &[u8]| u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    match escape {
        [_, byte @ (b'"' | b'\\' | b'/')] => Some(char::from(*byte)),
        [_, b'b'] => Some('\u{8}'),
        [_, b'f'] => Some('\u{c}'),
        [_, b'n'] => Some('\n'),
        [_, b'r'] => Some('\r'),
        [_, b't'] => Some('\t'),
        [_, b'u', _, _, _, _] => char::from_u32(unit(&escape[2..])?.into()),
        [_, b'u', _, _, _, _, b'\\', b'u', _, _, _, _] => {
            char::decode_utf16([unit(&escape[2..6])?, unit(&escape[8..])?]).next()?.ok()
        }
        _ => None,
    }
}
