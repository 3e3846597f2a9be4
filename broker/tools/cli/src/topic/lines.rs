//! Splits the input of `topic produce` into lines.
//!
//! Only a byte order mark in front of a line of text changes any byte: the mark is dropped, and UTF-16 is converted to
//! UTF-8. The mark of UTF-32 is refused. All other input may be binary, and passes unchanged.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use goatq_text::encoding;

/// The lines of one read of this size go out together.
const INPUT_BUFFER_BYTES: usize = 512 << 10;
const MAX_LINES_PER_READ: usize = 10_000;
pub(crate) const MAX_LINE_BYTES: usize = 64 << 20;
const READ_FAILED: &str = "cannot read standard input";

pub(super) struct Lines<R> {
    /// The bytes that were read to detect the encoding. They precede `input`.
    head: Cursor<Vec<u8>>,
    input: BufReader<R>,
    /// UTF-8 stands for any bytes.
    encoding: &'static Encoding,
    lines_read: usize,
}

impl<R: Read> Lines<R> {
    pub(super) fn new(input: R) -> Self {
        let input = BufReader::with_capacity(INPUT_BUFFER_BYTES, input);
        Self { head: Cursor::default(), input, encoding: UTF_8, lines_read: 0 }
    }

    /// Waits for the first line and applies its byte order mark. Returns a warning if the input may be misread.
    pub(super) fn detect_encoding(&mut self) -> anyhow::Result<Option<String>> {
        let mut head = Vec::new();
        read_line(&mut self.input, UTF_8, &mut head).context(READ_FAILED)?;
        let (encoding, unmarked) =
            encoding::split_mark(&head).map_err(|error| anyhow!("standard input: {error}, or pass --raw"))?;
        let mark_len = head.len() - unmarked.len();
        let warning = if mark_len == 0 {
            let is_wide = is_wide_ascii(&head, UTF_16LE) || is_wide_ascii(&head, UTF_16BE);
            is_wide.then(|| "the input looks like UTF-16 without a byte order mark".to_owned())
        } else {
            read_line(&mut self.input, encoding, &mut head).context(READ_FAILED)?;
            let is_text = is_text(&head[mark_len..], encoding);
            if is_text {
                head.drain(..mark_len);
                self.encoding = encoding;
            }
            (!is_text)
                .then(|| format!("the input starts with a {} byte order mark, but not with text", encoding.name()))
        };
        self.head = Cursor::new(head);
        Ok(warning.map(|cause| format!("{cause}, so it is written unchanged. Save text as UTF-8, or pass --raw.")))
    }

    /// Waits for a line, and also returns the complete lines that have arrived with it. Returns none at the end.
    pub(super) fn read(&mut self) -> anyhow::Result<Vec<Bytes>> {
        let mut lines = Vec::new();
        while lines.is_empty() || (lines.len() < MAX_LINES_PER_READ && self.input.buffer().contains(&b'\n')) {
            let mut line = Vec::new();
            read_line(&mut (&mut self.head).chain(&mut self.input), self.encoding, &mut line).context(READ_FAILED)?;
            if line.is_empty() {
                break;
            }
            self.lines_read += 1;
            ensure!(line.len() <= MAX_LINE_BYTES, "a line is longer than {MAX_LINE_BYTES} bytes");
            if self.encoding != UTF_8 {
                let decoded = encoding::decode_as(self.encoding, &line);
                line = decoded.with_context(|| format!("line {}", self.lines_read))?.into_owned().into();
            }
            if line.pop_if(|last| *last == b'\n').is_some() {
                line.pop_if(|last| *last == b'\r');
            }
            lines.push(line.into());
        }
        Ok(lines)
    }
}

/// Extends `line` until it ends with a line feed, exceeds the limit, or the input ends.
fn read_line(input: &mut impl BufRead, encoding: &'static Encoding, line: &mut Vec<u8>) -> io::Result<()> {
    let line_feed: &[u8] = if encoding == UTF_16LE {
        b"\n\0"
    } else if encoding == UTF_16BE {
        b"\0\n"
    } else {
        b"\n"
    };
    loop {
        // The byte of a line feed also occurs inside other characters, so complete the code unit.
        let missing = line.len().next_multiple_of(line_feed.len()) - line.len();
        input.take(missing as u64).read_to_end(line)?;
        let room = (MAX_LINE_BYTES + 1).saturating_sub(line.len());
        if line.ends_with(line_feed) || input.take(room as u64).read_until(b'\n', line)? == 0 {
            return Ok(());
        }
    }
}

/// Nearly all bytes are valid UTF-16, so a line in it must also have an ASCII character, such as its line feed.
fn is_text(line: &[u8], encoding: &'static Encoding) -> bool {
    encoding::decode_as(encoding, line).is_ok_and(|text| {
        !text.contains('\0') && (encoding == UTF_8 || text.is_empty() || text.contains(|c: char| c.is_ascii()))
    })
}

/// Returns whether the line starts with four printable ASCII characters in this form of UTF-16.
fn is_wide_ascii(line: &[u8], encoding: &'static Encoding) -> bool {
    let start = line.get(..8).and_then(|start| encoding::decode_as(encoding, start).ok());
    start.is_some_and(|start| start.chars().all(|c| c == ' ' || c.is_ascii_graphic()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines and the warning. The input arrives in two reads, split at `at`.
    fn split(input: &[u8], at: usize) -> (Vec<Bytes>, Option<String>) {
        let mut lines = Lines::new(input[..at].chain(&input[at..]));
        let warning = lines.detect_encoding().unwrap();
        let reads = std::iter::from_fn(|| Some(lines.read().unwrap()).filter(|read| !read.is_empty()));
        (reads.flatten().collect(), warning)
    }

    #[test]
    fn marked_text_gives_the_same_lines_in_every_encoding() {
        // The code units of the second line contain the byte of a line feed.
        let text = "\u{feff}sku-1,10\r\n上\u{a05}\u{100}\u{a05}🐐\n\nlast";
        let inputs: [Vec<u8>; 3] = [
            text.into(),
            text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ];
        let expected = ["sku-1,10", "上\u{a05}\u{100}\u{a05}🐐", "", "last"].map(Bytes::from).to_vec();
        for input in inputs {
            for at in 0..input.len() {
                assert_eq!(split(&input, at), (expected.clone(), None), "{input:x?} at {at}");
            }
        }
    }

    #[test]
    fn other_input_is_unchanged() {
        let cases: [(&[u8], _); 7] = [
            (b"\0\0\0\0\x07avro\n\xff\xfea\0", None),
            (b"a\0\x01\x02\n\xef\xbb\xbfb", None),
            (b"caf\xe9\nb", None),
            (b"\xef\xbb\xbf\xff\nb", Some("UTF-8")),
            (b"\xff\xfeab\ncde", Some("UTF-16")),
            (b"\xfe\xff\0\x01\0\0\nb", Some("UTF-16")),
            (b"t\0e\0x\0t\0\n\0", Some("UTF-16")),
        ];
        for (input, named) in cases {
            let (lines, warning) = split(input, 1);
            assert_eq!(lines.join(&b'\n'), input);
            assert_eq!(warning.map(|warning| named.is_some_and(|name| warning.contains(name))), named.map(|_| true));
        }
    }

    #[test]
    fn utf32_is_not_read_as_utf16() {
        for bytes in [u32::to_le_bytes, u32::to_be_bytes] {
            let input: Vec<u8> = "\u{feff}a\nb\n".chars().map(u32::from).flat_map(bytes).collect();
            let error = Lines::new(&input[..]).detect_encoding().unwrap_err().to_string();
            assert_eq!(error, "standard input: the text is in UTF-32; save it as UTF-8, or pass --raw");
        }
    }

    #[test]
    fn an_invalid_line_of_utf16_is_refused_by_number() {
        let mut lines = Lines::new(&b"\xff\xfea\0\n\0\0\xd8\n\0"[..]);
        lines.detect_encoding().unwrap();
        assert!(format!("{:#}", lines.read().unwrap_err()).starts_with("line 2: the text is not valid UTF-16"));
    }
}
