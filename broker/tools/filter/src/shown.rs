//! The forms in which people see a record's bytes. A search must find each of them.
//!
//! The console's `payload.ts` has the same rules for hex and for JSON's escapes.

use std::borrow::Cow;

use goatq_text::encoding::bytes_without_mark;

/// Whether the bytes are UTF-8 without control characters other than tabs and line ends.
pub fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| text.chars().all(|it| !it.is_control() || "\t\r\n".contains(it)))
}

pub fn starts_like_json(bytes: &[u8]) -> bool {
    matches!(bytes_without_mark(bytes).trim_ascii_start(), [b'{' | b'[' | b'"', ..])
}

pub(crate) fn to_hex(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    bytes.iter().flat_map(|byte| [' ', digit(byte >> 4), digit(byte & 0xf)]).skip(1).collect()
}

/// Reads two digits per byte, with any white space between the bytes.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let words: Result<Vec<_>, _> = text.split_whitespace().map(hex::decode).collect();
    Some(words.ok()?.concat())
}

/// The console's `overrides.tsx` has the same rule.
fn is_override(character: char) -> bool {
    matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the characters that would control a terminal or reorder its line.
pub fn escape(text: &str) -> String {
    escape_where(text, |character| character.is_control() || is_override(character))
}

/// Escapes only the characters that would reorder a line, for text that has several.
pub fn escape_overrides(text: &str) -> String {
    escape_where(text, is_override)
}

fn escape_where(text: &str, is_escaped: fn(char) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_escaped(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

pub fn for_terminal(bytes: &[u8]) -> Vec<u8> {
    let mut shown = Vec::with_capacity(bytes.len());
    for chunk in readable_json(bytes).utf8_chunks() {
        shown.extend(escape(chunk.valid()).bytes().chain(chunk.invalid().escape_ascii()));
    }
    shown
}

/// Replaces an escape such as `\u00fc` in JSON, unless JSON needs it or its character is invisible.
pub fn readable_json(bytes: &[u8]) -> Cow<'_, [u8]> {
    if !starts_like_json(bytes) || !bytes.contains(&b'\\') {
        return bytes.into();
    }
    unescape(bytes, |it| it.is_control() || "\"\\/".contains(it) || is_invisible(it)).into()
}

fn is_invisible(character: char) -> bool {
    let ranges = ['\u{200b}'..='\u{200f}', '\u{2028}'..='\u{202f}', '\u{2060}'..='\u{206f}'];
    "\u{a0}\u{feff}".contains(character) || ranges.iter().any(|range| range.contains(&character))
}

/// Replaces each of JSON's escapes by its character, unless that `stays_escaped`. The bytes need not be JSON.
pub fn unescape(mut rest: &[u8], stays_escaped: impl Fn(char) -> bool) -> Vec<u8> {
    let mut plain = Vec::with_capacity(rest.len());
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        plain.extend_from_slice(&rest[..at]);
        rest = &rest[at..];
        // An escape has two bytes, or six, or twelve for a surrogate pair.
        let mut escapes = [2, 6, 12].into_iter().filter_map(|length| Some((character(rest.get(..length)?)?, length)));
        let (character, length) = escapes.next().unwrap_or(('\\', 1));
        if stays_escaped(character) {
            plain.extend_from_slice(&rest[..length]);
        } else {
            plain.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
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
