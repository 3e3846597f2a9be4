//! Decodes text that people write: settings, secrets, keys and the input of commands.
//!
//! Windows tools start a UTF-8 file with a byte order mark, or write UTF-16 with one. Only that mark selects an
//! encoding, and no byte is ever replaced. The caller bounds the size of the input.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

const MARK: &str = "\u{feff}";

/// Why bytes cannot be read as text. The message omits them, because they may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The bytes are not valid in the encoding of this name.
    #[error("the text is not valid {0}; save it as UTF-8")]
    Invalid(&'static str),
    /// The bytes start with the mark of UTF-32.
    #[error("the text is in UTF-32; save it as UTF-8")]
    Utf32,
    /// The text has the character U+0000.
    #[error("the text has zero bytes, as binary data and UTF-16 without a byte order mark do; save it as UTF-8")]
    Zeros,
}

/// Decodes UTF-8, or UTF-16 that has a byte order mark. Drops the mark. Line ends are unchanged.
///
/// # Errors
/// Fails for anything else.
pub fn decode(content: &[u8]) -> Result<String, TextError> {
    let (encoding, bytes) = split_mark(content)?;
    finish(&decode_as(encoding, bytes)?)
}

/// Like [`decode`], but reads invalid UTF-8 as Latin-1, which is the encoding of Java's properties files.
///
/// # Errors
/// Fails for invalid UTF-16, for UTF-32 and for zero bytes.
pub fn decode_or_latin1(content: &[u8]) -> Result<String, TextError> {
    let (encoding, bytes) = split_mark(content)?;
    if encoding == UTF_8 { finish(&utf8_or_latin1(bytes)) } else { decode(content) }
}

fn finish(text: &str) -> Result<String, TextError> {
    if text.contains('\0') {
        return Err(TextError::Zeros);
    }
    // Converting a file between encodings can add a second mark.
    Ok(text.trim_start_matches(MARK).to_owned())
}

/// Returns the encoding that a leading byte order mark names, or else UTF-8, and the bytes after the mark.
///
/// # Errors
/// Fails for the marks of UTF-32, one of which the library would take for that of UTF-16.
pub fn split_mark(content: &[u8]) -> Result<(&'static Encoding, &[u8]), TextError> {
    if matches!(content, [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..]) {
        return Err(TextError::Utf32);
    }
    let (encoding, mark_len) = Encoding::for_bom(content).unwrap_or((UTF_8, 0));
    Ok((encoding, &content[mark_len..]))
}

/// Decodes bytes that follow the mark, such as one line of a stream.
///
/// # Errors
/// Fails if the bytes are not valid in the encoding.
pub fn decode_as<'a>(encoding: &'static Encoding, bytes: &'a [u8]) -> Result<Cow<'a, str>, TextError> {
    encoding.decode_without_bom_handling_and_without_replacement(bytes).ok_or(TextError::Invalid(encoding.name()))
}

/// Latin-1 is ISO-8859-1, as in Java. The library's encoding of that name is Windows-1252.
pub(crate) fn utf8_or_latin1(bytes: &[u8]) -> Cow<'_, str> {
    decode_as(UTF_8, bytes).unwrap_or_else(|_| encoding_rs::mem::decode_latin1(bytes))
}

/// Drops the byte order mark of text that another program has decoded.
pub fn without_mark(text: &str) -> &str {
    text.strip_prefix(MARK).unwrap_or(text)
}

/// Like [`without_mark`], for bytes that need not be valid UTF-8.
pub fn bytes_without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(MARK.as_bytes()).unwrap_or(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|bytes| text.encode_utf16().flat_map(bytes).collect())
    }

    fn utf32(text: &str) -> [Vec<u8>; 2] {
        [u32::to_le_bytes, u32::to_be_bytes].map(|bytes| text.chars().map(u32::from).flat_map(bytes).collect())
    }

    #[test]
    fn utf8_and_marked_utf16_give_the_same_text() {
        for text in ["", "a", "pä55 山羊 🐐\r\nb\n"] {
            let mut contents = vec![Vec::from(text)];
            for marked in [format!("{MARK}{text}"), format!("{MARK}{MARK}{text}")] {
                contents.extend(utf16(&marked));
                contents.push(marked.into());
            }
            for content in contents {
                assert_eq!(decode(&content).as_deref(), Ok(text), "{content:x?}");
                assert_eq!(decode_or_latin1(&content).as_deref(), Ok(text), "{content:x?}");
            }
        }
    }

    #[test]
    fn utf32_and_unmarked_utf16_are_refused_with_the_remedy() {
        for text in ["a", "pä55 山羊 🐐\r\nb\n"] {
            for content in utf32(&format!("{MARK}{text}")) {
                assert_eq!(decode(&content), Err(TextError::Utf32));
                assert_eq!(decode_or_latin1(&content), Err(TextError::Utf32));
            }
            for content in [utf16(text), utf32(text)].concat() {
                assert!(decode(&content).unwrap_err().to_string().ends_with("save it as UTF-8"), "{content:x?}");
                assert_eq!(decode_or_latin1(&content), Err(TextError::Zeros), "{content:x?}");
            }
        }
    }

    #[test]
    fn invalid_utf16_is_never_replaced() {
        for (content, name) in [(&b"\xff\xfea\0b"[..], "UTF-16LE"), (b"\xfe\xff\0a\xd8\0", "UTF-16BE")] {
            assert_eq!(decode(content), Err(TextError::Invalid(name)));
            assert_eq!(decode_or_latin1(content), Err(TextError::Invalid(name)));
        }
    }

    #[test]
    fn latin1_is_javas() {
        for content in [&b"caf\xe9\x80"[..], b"\xef\xbb\xbfcaf\xe9\x80"] {
            assert_eq!(decode(content), Err(TextError::Invalid("UTF-8")));
            assert_eq!(decode_or_latin1(content).as_deref(), Ok("café\u{80}"));
        }
    }
}
