//! Decodes text that people write: settings, secrets, keys and the input of commands.
//!
//! Windows tools start a UTF-8 file with a byte order mark, or write UTF-16. The caller bounds the size of the input.

use std::fmt;

/// A Unicode encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8.
    Utf8,
    /// UTF-16, little-endian.
    Utf16Le,
    /// UTF-16, big-endian.
    Utf16Be,
    /// UTF-32, little-endian.
    Utf32Le,
    /// UTF-32, big-endian.
    Utf32Be,
}

/// Bytes that are not valid in their encoding. The message omits them, because they may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the text is not valid {0}; save it as UTF-8")]
pub struct TextError(Encoding);

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Utf8 => "UTF-8",
            Self::Utf16Le | Self::Utf16Be => "UTF-16",
            Self::Utf32Le | Self::Utf32Be => "UTF-32",
        })
    }
}

impl Encoding {
    /// Returns the encoding that a leading byte order mark names, and the bytes after the mark.
    pub fn from_mark(content: &[u8]) -> Option<(Self, &[u8])> {
        match content {
            [0xef, 0xbb, 0xbf, rest @ ..] => Some((Self::Utf8, rest)),
            [0xff, 0xfe, 0, 0, rest @ ..] => Some((Self::Utf32Le, rest)),
            [0, 0, 0xfe, 0xff, rest @ ..] => Some((Self::Utf32Be, rest)),
            [0xff, 0xfe, rest @ ..] => Some((Self::Utf16Le, rest)),
            [0xfe, 0xff, rest @ ..] => Some((Self::Utf16Be, rest)),
            _ => None,
        }
    }

    /// Returns the encoding of content that is known to be text, and its bytes after any mark. Without a mark, the
    /// zeros in the first character select UTF-16 or UTF-32.
    pub fn detect(content: &[u8]) -> (Self, &[u8]) {
        let unmarked = match content {
            [1..=255, 0, 0, 0, ..] => Self::Utf32Le,
            [0, 0, 0, 1..=255, ..] => Self::Utf32Be,
            [1..=255, 0, ..] => Self::Utf16Le,
            [0, 1..=255, ..] => Self::Utf16Be,
            _ => Self::Utf8,
        };
        Self::from_mark(content).unwrap_or((unmarked, content))
    }

    /// Returns the bytes of `\n`, which is one code unit.
    pub fn line_feed(self) -> &'static [u8] {
        match self {
            Self::Utf8 => b"\n",
            Self::Utf16Le => b"\n\0",
            Self::Utf16Be => b"\0\n",
            Self::Utf32Le => b"\n\0\0\0",
            Self::Utf32Be => b"\0\0\0\n",
        }
    }

    /// Decodes bytes that have no mark.
    ///
    /// # Errors
    /// Fails if the bytes are not valid in this encoding.
    pub fn decode(self, bytes: &[u8]) -> Result<String, TextError> {
        let text = match self {
            Self::Utf8 => str::from_utf8(bytes).ok().map(str::to_owned),
            _ if !bytes.len().is_multiple_of(self.line_feed().len()) => None,
            _ => self.wide_characters(bytes).into_iter().collect(),
        };
        text.ok_or(TextError(self))
    }

    /// Decodes the whole code units of UTF-16 or UTF-32. An invalid one gives `None`.
    fn wide_characters(self, bytes: &[u8]) -> Vec<Option<char>> {
        let utf16 = |unit: fn([u8; 2]) -> u16| {
            char::decode_utf16(bytes.as_chunks().0.iter().copied().map(unit)).map(Result::ok).collect()
        };
        let utf32 = |unit: fn([u8; 4]) -> u32| bytes.as_chunks().0.iter().copied().map(unit).map(char::from_u32);
        match self {
            Self::Utf8 => Vec::new(),
            Self::Utf16Le => utf16(u16::from_le_bytes),
            Self::Utf16Be => utf16(u16::from_be_bytes),
            Self::Utf32Le => utf32(u32::from_le_bytes).collect(),
            Self::Utf32Be => utf32(u32::from_be_bytes).collect(),
        }
    }
}

/// Decodes text in the [detected](Encoding::detect) encoding, without its byte order marks. Line ends are unchanged.
///
/// # Errors
/// Fails if the content is not valid in that encoding.
pub fn decode(content: &[u8]) -> Result<String, TextError> {
    let (encoding, bytes) = Encoding::detect(content);
    encoding.decode(bytes).map(|text| without_marks(&text))
}

/// Like [`decode`], but reads invalid UTF-8 as Latin-1, and replaces other invalid characters with U+FFFD.
pub fn decode_lossy(content: &[u8]) -> String {
    decode(content).unwrap_or_else(|_| match Encoding::detect(content) {
        (Encoding::Utf8, bytes) => bytes.iter().copied().map(char::from).collect(),
        (wide, bytes) => {
            let characters = wide.wide_characters(bytes).into_iter();
            without_marks(&characters.map(|found| found.unwrap_or(char::REPLACEMENT_CHARACTER)).collect::<String>())
        }
    })
}

/// Converting a file between encodings can add a second mark.
fn without_marks(text: &str) -> String {
    text.trim_start_matches('\u{feff}').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encodings(text: &str) -> [Vec<u8>; 5] {
        [
            text.into(),
            text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            text.chars().map(u32::from).flat_map(u32::to_le_bytes).collect(),
            text.chars().map(u32::from).flat_map(u32::to_be_bytes).collect(),
        ]
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        for text in ["", "a", "pä55 山羊 🐐\r\nb\n"] {
            for marks in ["", "\u{feff}", "\u{feff}\u{feff}"] {
                for content in encodings(&format!("{marks}{text}")) {
                    assert_eq!(decode(&content).as_deref(), Ok(text), "{content:x?}");
                    assert_eq!(decode_lossy(&content), text, "{content:x?}");
                }
            }
        }
    }

    #[test]
    fn invalid_text_is_refused_by_the_name_of_its_encoding() {
        let cases: [(&[u8], _, _); 4] = [
            (b"caf\xe9", "UTF-8", "café"),
            (b"\xff\xfea\0b", "UTF-16", "a"),
            (b"\xfe\xff\0a\xd8\0", "UTF-16", "a\u{fffd}"),
            (b"\xff\xfe\0\0\0\0\x11\0", "UTF-32", "\u{fffd}"),
        ];
        for (content, name, lossy) in cases {
            assert!(decode(content).unwrap_err().to_string().contains(name), "{content:x?}");
            assert_eq!(decode_lossy(content), lossy);
        }
    }
}
