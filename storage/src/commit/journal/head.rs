//! The journal's head file, which records which frames are valid.
//!
//! ```text
//! goatq-journal 1
//! incarnation 7
//! void 17 orders-0          entries of orders-0 from histories before 17 are invalid
//! crc 1a2b3c4d              CRC-32C of all preceding lines, in hex
//! ```
//!
//! The file is replaced atomically and durably. Frames of any other incarnation are invalid, so incrementing it empties
//! the journal.

use std::{collections::BTreeMap, fmt::Write, io, path::Path};

use crate::io::{Disk, OpenMode, is_resource_exhausted, read_small_file, replace_file};

/// The name of the head file, and the prefix of the slot files. They are not in a subdirectory, because Kafka would
/// take it for a partition.
pub(crate) const FILE_NAME: &str = ".goatq-journal";
/// An empty file that is created after the head and removed before it. It reveals a journal that is missing as a whole.
pub(super) const MARKER_NAME: &str = ".goatq-has-journal";
const MAX_LEN: usize = 64 << 20;
const FIRST_LINE: &str = "goatq-journal 1";

/// The content of the head file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    /// The incarnation whose frames are valid.
    pub(crate) incarnation: u64,
    /// The first valid history of each log, by directory name.
    pub(crate) min_histories: BTreeMap<String, u64>,
}

impl Head {
    pub(crate) fn encode(&self) -> String {
        let mut text = format!("{FIRST_LINE}\nincarnation {}\n", self.incarnation);
        for (name, history) in &self.min_histories {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "void {history} {name}");
        }
        let crc = crc32c::crc32c(text.as_bytes());
        let _ = writeln!(text, "crc {crc:08x}");
        text
    }

    /// Parses a head file, or returns the reason it is invalid.
    pub(crate) fn parse(content: &[u8]) -> Result<Head, String> {
        let text = std::str::from_utf8(content).map_err(|_| "not valid UTF-8".to_owned())?;
        let at = text.rfind("crc ").ok_or("missing checksum")?;
        let (before, crc) = text.split_at(at);
        if crc.trim_end() != format!("crc {:08x}", crc32c::crc32c(before.as_bytes())) {
            return Err("checksum mismatch".to_owned());
        }
        let mut lines = before.lines();
        let first = lines.next().unwrap_or_default();
        if first != FIRST_LINE {
            return Err(format!("unsupported version {first:?}"));
        }
        let mut head = Head::default();
        for line in lines {
            let malformed = || format!("malformed line {line:?}");
            match line.split_once(' ').ok_or_else(malformed)? {
                ("incarnation", number) => head.incarnation = number.parse().map_err(|_| malformed())?,
                ("void", rest) => {
                    let (history, name) = rest.split_once(' ').ok_or_else(malformed)?;
                    head.min_histories.insert(name.to_owned(), history.parse().map_err(|_| malformed())?);
                }
                _ => return Err(malformed()),
            }
        }
        Ok(head)
    }

    /// Reads the head file of a directory. Returns `None` if it does not exist.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Head>> {
        let path = dir.join(FILE_NAME);
        let content = match read_small_file(disk, &path, MAX_LEN) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if is_resource_exhausted(&error) || error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(error);
            }
            content => content.map_err(|error| corrupt(&path, &error))?,
        };
        Head::parse(&content).map(Some).map_err(|reason| corrupt(&path, &reason))
    }

    /// Replaces the head file durably. Blocks.
    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        replace_file(disk, &dir.join(FILE_NAME), self.encode().as_bytes())
    }
}

/// Creates [`MARKER_NAME`] durably. Blocks.
pub(super) fn mark(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.open(&dir.join(MARKER_NAME), OpenMode::Create)?;
    disk.sync_dir(dir)
}

/// Returns the error for a journal file that cannot be read after a crash.
pub(super) fn corrupt(path: &Path, reason: &dyn std::fmt::Display) -> io::Error {
    let text = format!(
        "{} is corrupt ({reason}). Records acknowledged just before the last crash may exist only in the journal. \
         Restore the file, or move {FILE_NAME} to a safe place to start without those records and copy them from \
         other replicas",
        path.display()
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_round_trips() {
        let min_histories = BTreeMap::from([("a-0".to_owned(), 7), ("crc 1-2".to_owned(), u64::MAX)]);
        let head = Head { incarnation: 12, min_histories };
        assert_eq!(Head::parse(head.encode().as_bytes()), Ok(head.clone()));
        assert_eq!(Head::parse(Head::default().encode().as_bytes()), Ok(Head::default()));
    }

    #[test]
    fn corruption_is_detected() {
        let text = Head { incarnation: 12, min_histories: BTreeMap::from([("a-0".to_owned(), 7)]) }.encode();
        for at in 0..text.len() {
            let mut corrupt = text.clone().into_bytes();
            corrupt[at] ^= 1;
            let same = Head::parse(&corrupt).is_ok_and(|head| head.encode() == text);
            assert!(Head::parse(&corrupt).is_err() || same, "byte {at}");
        }
        assert!(Head::parse(b"").is_err() && Head::parse(b"\xff").is_err());
        let newer = "goatq-journal 2\nincarnation 1\n";
        let newer = format!("{newer}crc {:08x}\n", crc32c::crc32c(newer.as_bytes()));
        assert!(Head::parse(newer.as_bytes()).unwrap_err().contains("version"));
    }
}
