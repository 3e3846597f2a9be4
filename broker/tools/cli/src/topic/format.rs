//! The `--format` of commands that print records.

use std::io::{self, IsTerminal};

use goatq_admin::consume::ConsumedRecord;
use goatq_admin::schemas::codec::Part;
use goatq_filter::shown::for_terminal;

use super::decode::DecodedParts;

#[derive(Debug, Clone)]
pub(crate) struct Format(Vec<Piece>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Piece {
    Literal(char),
    Value,
    Key,
    Headers,
    Topic,
    Partition,
    Offset,
    Timestamp,
}

impl Format {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut characters = text.chars();
        let mut pieces = Vec::new();
        while let Some(character) = characters.next() {
            let escaped = matches!(character, '%' | '\\').then(|| characters.next()).flatten();
            pieces.push(match (character, escaped) {
                ('%', Some('v' | 's')) => Piece::Value,
                ('%', Some('k')) => Piece::Key,
                ('%', Some('h')) => Piece::Headers,
                ('%', Some('t')) => Piece::Topic,
                ('%', Some('p')) => Piece::Partition,
                ('%', Some('o')) => Piece::Offset,
                ('%', Some('d')) => Piece::Timestamp,
                ('\\', Some('n')) => Piece::Literal('\n'),
                ('\\', Some('t')) => Piece::Literal('\t'),
                (_, Some(other)) if other != character => {
                    return Err(format!(
                        r"unknown {character}{other}; use %v, %k, %h, %t, %p, %o, %d, %%, \n, \t or \\"
                    ));
                }
                _ => Piece::Literal(character),
            });
        }
        Ok(Self(pieces))
    }

    pub(super) fn has_key(&self) -> bool {
        self.0.contains(&Piece::Key)
    }

    /// Appends a record that is not decoded.
    pub(crate) fn write_raw(&self, topic: &str, record: &ConsumedRecord, out: &mut Vec<u8>) {
        self.write(topic, record, &DecodedParts::default(), io::stdout().is_terminal(), out);
    }

    /// Appends a record. A terminal gets escaped text, and a file or pipe the exact bytes.
    pub(super) fn write(
        &self,
        topic: &str,
        record: &ConsumedRecord,
        decoded: &DecodedParts,
        terminal: bool,
        out: &mut Vec<u8>,
    ) {
        let data = |bytes: Option<&[u8]>, out: &mut Vec<u8>| match bytes.unwrap_or_default() {
            bytes if terminal => out.extend(for_terminal(bytes)),
            bytes => out.extend_from_slice(bytes),
        };
        for piece in &self.0 {
            match piece {
                Piece::Literal(character) => out.extend(character.encode_utf8(&mut [0; 4]).bytes()),
                Piece::Value => data(decoded.or_raw(Part::Value, record), out),
                Piece::Key => data(decoded.or_raw(Part::Key, record), out),
                Piece::Headers => {
                    for (index, (key, value)) in record.headers.iter().enumerate() {
                        out.extend((index > 0).then_some(b','));
                        data(Some(key.as_bytes()), out);
                        out.push(b'=');
                        data(value.as_deref(), out);
                    }
                }
                Piece::Topic => out.extend(topic.bytes()),
                Piece::Partition => out.extend(record.partition.to_string().bytes()),
                Piece::Offset => out.extend(record.offset.to_string().bytes()),
                Piece::Timestamp => out.extend(record.timestamp.to_string().bytes()),
            }
        }
    }
}
