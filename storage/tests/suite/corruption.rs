//! The kinds of corruption that a file can suffer.

use std::{io::IoSlice, path::Path};

use goatq_storage::io::sim::{Fault, SimDisk};
use goatq_storage::io::{Disk, OpenMode};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Corruption {
    /// The number of the bit, modulo the file's size.
    Flip(u64),
    Zeros,
    /// For a file that only grows, this is also an older copy.
    Halved,
    Emptied,
    Deleted,
    Unreadable,
}

impl Corruption {
    pub(crate) fn all(bits: impl IntoIterator<Item = u64>) -> impl Iterator<Item = Corruption> {
        let kinds = [Self::Zeros, Self::Halved, Self::Emptied, Self::Deleted, Self::Unreadable];
        kinds.into_iter().chain(bits.into_iter().map(Self::Flip))
    }

    pub(crate) fn apply(self, disk: &SimDisk, path: &Path) {
        let file = disk.open(path, OpenMode::Write).unwrap();
        let len = file.len().unwrap();
        match self {
            Self::Flip(_) if len == 0 => {}
            Self::Flip(bit) => disk.flip_bit(path, bit / 8 % len, (bit % 8) as u8).unwrap(),
            Self::Zeros => file.write_at(&[IoSlice::new(&vec![0; (len as usize / 2).min(4096)])], 0).unwrap(),
            Self::Halved => file.truncate(len / 2).unwrap(),
            Self::Emptied => file.truncate(0).unwrap(),
            Self::Deleted => disk.remove_file(path).unwrap(),
            Self::Unreadable => disk.inject(Fault::FailReads(path.display().to_string())),
        }
    }
}
