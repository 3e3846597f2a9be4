//! Copies the files of a log directory, as `cp` does.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::PathBuf;

use goatq_storage::io::sim::SimDisk;
use goatq_storage::io::{Disk, OpenMode};

use crate::machine::DATA;

const PAGE: usize = 4096;

/// Lists every file in the log directory and its folders.
pub(super) fn paths(disk: &SimDisk) -> io::Result<Vec<PathBuf>> {
    let mut folders = vec![PathBuf::from(DATA)];
    let mut files = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in disk.list(&folder)? {
            let list = if entry.is_dir { &mut folders } else { &mut files };
            list.push(folder.join(entry.name));
        }
    }
    Ok(files)
}

/// The content of files, by path.
#[derive(Default)]
pub(super) struct Tree(pub(super) BTreeMap<PathBuf, Vec<u8>>);

impl Tree {
    /// Skips the files that have vanished since they were listed.
    pub(super) fn read(disk: &SimDisk, paths: Vec<PathBuf>) -> Self {
        Self(paths.into_iter().filter_map(|path| disk.inspect(&path).ok().map(|content| (path, content))).collect())
    }

    /// Creates or overwrites the files durably, and leaves all others.
    pub(super) fn write(&self, disk: &SimDisk) -> io::Result<()> {
        for (path, content) in &self.0 {
            path.parent().map_or(Ok(()), |folder| disk.create_dir_all(folder))?;
            let file = disk.open(path, OpenMode::Create)?;
            file.truncate(0)?;
            // Most of the journal is zeros.
            for (index, page) in content.chunks(PAGE).enumerate().filter(|(_, page)| **page != [0; PAGE]) {
                file.write_at(&[IoSlice::new(page)], (index * PAGE) as u64)?;
            }
            file.truncate(content.len() as u64)?;
            file.sync_now()?;
            path.ancestors().skip(1).try_for_each(|folder| disk.sync_dir(folder))?;
        }
        Ok(())
    }
}
