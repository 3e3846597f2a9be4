//! Finds text that a user has copied from a shown record, and that differs from the record's bytes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use regex::bytes::{Regex, RegexBuilder};

use super::invalid;
use crate::shown::{from_hex, is_text};
use goatq_admin::Result;

/// Fewer pairs of digits, such as `20 30`, are more likely to be meant as text than as the hex of text.
const MIN_HEX_BYTES_IN_TEXT: usize = 4;
/// A browser copies a no-break space as a plain one.
const SPACE: &str = "[[:space:]\u{a0}]";
/// Indentation adds and removes white space around these characters.
const JSON_PUNCTUATION: &str = "{}[],:";

fn compile(pattern: &str) -> Result<Regex> {
    let built = RegexBuilder::new(pattern).case_insensitive(true).build();
    built.map_err(|error| invalid(format!("invalid filter: {error}")))
}

/// Matches the text with any white space in place of its own, because a table or a search box joins lines.
pub(super) fn text_pattern(text: &str) -> Result<Regex> {
    pattern(text, "")
}

/// Also matches the text with another indentation.
pub(super) fn json_pattern(text: &str) -> Result<Regex> {
    pattern(text, JSON_PUNCTUATION)
}

fn pattern(text: &str, punctuation: &str) -> Result<Regex> {
    let inner = text.trim_ascii();
    if inner.is_empty() {
        return compile(&regex::escape(text));
    }
    let is_punctuation = |character: char| punctuation.contains(character);
    let boundary = format!("[{SPACE}{}]", regex::escape(punctuation));
    let mut pattern = String::new();
    if text.trim_ascii_start() != text && !inner.starts_with(is_punctuation) {
        pattern += &format!("(?:^|{boundary})");
    }
    let mut previous = None;
    for (at, character) in inner.split_ascii_whitespace().flat_map(str::char_indices) {
        match previous.replace(character) {
            Some(previous) if is_punctuation(previous) || is_punctuation(character) => pattern.extend([SPACE, "*"]),
            Some(_) if at == 0 => pattern.extend([SPACE, "+"]),
            _ => {}
        }
        pattern += &regex::escape(character.encode_utf8(&mut [0; 4]));
    }
    if text.trim_ascii_end() != text && !inner.ends_with(is_punctuation) {
        pattern += &format!("(?:$|{boundary})");
    }
    compile(&pattern)
}

/// The bytes that a search's text may stand for.
pub(super) enum SpelledBytes {
    /// As the console shows them: `00 ff`.
    Hex { pattern: Regex, length: usize },
    /// As JSON output has a whole field that is not UTF-8.
    Base64(Vec<u8>),
}

impl SpelledBytes {
    pub(super) fn new(text: &str) -> Result<Option<Self>> {
        if text.split_whitespace().all(|word| word.len() == 2)
            && let Some(bytes) = from_hex(text).filter(|bytes| !bytes.is_empty())
        {
            let escapes: Vec<_> = bytes.iter().map(|byte| format!(r"\x{byte:02x}")).collect();
            return Ok(Some(Self::Hex {
                pattern: compile(&format!("(?-iu){}", escapes.concat()))?,
                length: bytes.len(),
            }));
        }
        Ok(BASE64.decode(text.trim()).ok().filter(|bytes| str::from_utf8(bytes).is_err()).map(Self::Base64))
    }

    pub(super) fn are_in(&self, field: &[u8]) -> bool {
        match self {
            Self::Base64(bytes) => bytes == field,
            Self::Hex { pattern, .. } if !pattern.is_match(field) => false,
            // A search for 42 must not find every binary record that has this byte.
            Self::Hex { length: 1, .. } => field.len() == 1 && !is_text(field),
            Self::Hex { length, .. } => *length >= MIN_HEX_BYTES_IN_TEXT.min(field.len()) || !is_text(field),
        }
    }
}
