//! The `java.util.Properties` format of `server.properties`, `client.properties` and `meta.properties`.
//!
//! The syntax is Java's. The caller bounds the size of the input; time and memory are linear in it.

use std::collections::BTreeMap;

use crate::encoding::{self, TextError};

/// The only characters that Java treats as whitespace in this format.
const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];

/// One entry of a properties file.
#[derive(Debug)]
pub struct Property {
    /// The line on which the entry starts, counted from 1.
    pub line: usize,
    /// The unescaped key.
    pub key: String,
    /// The unescaped value, including trailing whitespace.
    pub value: String,
    /// Whether the entry has a malformed Unicode escape, which Java rejects.
    pub has_invalid_escape: bool,
    /// Whether the entry continues past the end of the file, which Java accepts.
    pub is_unfinished: bool,
}

/// Why a file cannot be read. The message omits the entry, which may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PropertiesError {
    /// The file is not text.
    #[error(transparent)]
    Text(#[from] TextError),
    /// A Unicode escape is malformed.
    #[error("line {line} has a \\u escape without four hexadecimal digits; write a backslash as \\\\")]
    Escape {
        /// The line on which the entry starts.
        line: usize,
    },
}

/// Returns the last value of each key in a file.
///
/// # Errors
/// Fails if the file cannot be decoded, and on the first malformed Unicode escape.
pub fn parse(content: &[u8]) -> Result<BTreeMap<String, String>, PropertiesError> {
    let pair = |entry: Property| match entry.has_invalid_escape {
        true => Err(PropertiesError::Escape { line: entry.line }),
        false => Ok((entry.key, entry.value)),
    };
    entries(&decode(content)?).into_iter().map(pair).collect()
}

/// Decodes a configuration file, and converts its line ends to `\n`.
///
/// # Errors
/// See [`encoding::decode_or_latin1`].
pub fn decode(content: &[u8]) -> Result<String, TextError> {
    encoding::decode_or_latin1(content).map(|text| normalize_line_ends(&text))
}

/// Like [`decode`], for an environment variable. That cannot hold UTF-16, which has zero bytes.
pub fn decode_variable(value: &[u8]) -> String {
    normalize_line_ends(&encoding::utf8_or_latin1(encoding::bytes_without_mark(value)))
}

fn normalize_line_ends(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Returns the entries in file order, including repeated keys. A malformed escape or lone surrogate becomes U+FFFD.
pub fn entries(text: &str) -> Vec<Property> {
    let text = normalize_line_ends(text);
    let mut lines = text.lines().map(|line| line.trim_start_matches(BLANKS)).zip(1..);
    let mut properties = Vec::new();
    while let Some((mut part, line)) = lines.next() {
        if part.is_empty() || part == "\\" || part.starts_with(['#', '!']) {
            continue;
        }
        let mut entry = part.to_owned();
        let mut is_unfinished = false;
        let mut has_invalid_escape = false;
        // An odd number of trailing backslashes continues the entry on the next line.
        while part.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            entry.pop();
            let next = lines.next();
            is_unfinished = next.is_none();
            part = next.map_or("", |(part, _)| part);
            entry.push_str(part);
        }
        let (key, rest) = entry.split_at(separator(&entry));
        let rest = rest.trim_start_matches(BLANKS);
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS);
        let [key, value] = [key, value].map(|text| unescape(text, &mut has_invalid_escape));
        properties.push(Property { line, key, value, has_invalid_escape, is_unfinished });
    }
    properties
}

/// Escapes a key or value. The result is printable ASCII, so it reads the same as Latin-1 and as UTF-8.
pub fn escape(text: &str) -> String {
    let escape_unit = |unit: u16| match u8::try_from(unit).map(char::from) {
        Ok(c @ (':' | '=' | '#' | '!' | '\\' | ' ')) => format!("\\{c}"),
        Ok(c) if c.is_ascii_graphic() => c.to_string(),
        _ => format!("\\u{unit:04X}"),
    };
    text.encode_utf16().map(escape_unit).collect()
}

/// Finds the separator: the first unescaped `=`, `:` or whitespace.
fn separator(line: &str) -> usize {
    let mut escaped = false;
    for (at, c) in line.char_indices() {
        if !escaped && (c == '=' || c == ':' || BLANKS.contains(&c)) {
            return at;
        }
        escaped = c == '\\' && !escaped;
    }
    line.len()
}

fn unescape(text: &str, has_invalid_escape: &mut bool) -> String {
    // Escapes are UTF-16 code units, so one character may take two of them.
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(mut c) = chars.next() {
        if c == '\\' {
            c = match chars.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some('u') => {
                    let unit = (0..4).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)?));
                    *has_invalid_escape |= unit.is_none();
                    units.push(unit.and_then(|unit| u16::try_from(unit).ok()).unwrap_or(0xfffd));
                    continue;
                }
                Some(other) => other,
                None => break,
            };
        }
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}
