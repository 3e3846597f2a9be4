//! Finds the logs that a power failure has torn. It compares the disks, and believes no node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use goatq_storage::io::Disk;
use goatq_storage::io::sim::SimDisk;

use crate::machine::Machine;

/// The content of a log's segments, by file name.
type Segments = BTreeMap<String, Vec<u8>>;

/// What a node has written to its logs, synced or not, by folder.
pub(super) struct WrittenLogs(BTreeMap<PathBuf, Segments>);

impl WrittenLogs {
    /// Leaves out the logs that cannot be read, so those never count as torn.
    pub(super) fn of(machine: &Machine) -> Self {
        let disk = machine.disk();
        let replicas = machine.node().map(|(_, node)| node.partitions().all()).unwrap_or_default();
        let folders = replicas.iter().map(|replica| replica.log().dir().to_owned());
        Self(folders.filter_map(|folder| read(&disk, &folder).ok().map(|segments| (folder, segments))).collect())
    }

    /// Returns the folders in which `disk` has torn or lost a write to a segment.
    pub(super) fn torn_on(mut self, disk: &SimDisk) -> BTreeSet<PathBuf> {
        self.0.retain(|folder, written| read(disk, folder).unwrap_or_default() != *written);
        self.0.into_keys().collect()
    }
}

fn read(disk: &SimDisk, folder: &Path) -> io::Result<Segments> {
    let mut segments = Segments::new();
    for entry in disk.list(folder)? {
        if entry.name.ends_with(".log") && entry.len > 0 {
            let content = disk.inspect(&folder.join(&entry.name))?;
            segments.insert(entry.name, content);
        }
    }
    Ok(segments)
}
