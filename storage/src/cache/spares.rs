//! Removes the `.goatq-spare-<n>` files in which earlier versions kept deleted segments for reuse.

use std::{io, path::Path};

use crate::io::{Disk, OpenMode};

const PREFIX: &str = ".goatq-spare-";

/// Removes the spare files among `names` from a log directory. Blocks.
pub(crate) fn remove_leftovers(disk: &dyn Disk, dir: &Path, names: impl Iterator<Item = String>) -> io::Result<()> {
    names.filter(|name| name.starts_with(PREFIX)).try_for_each(|name| {
        let path = dir.join(name);
        // The last close frees the blocks, and the disk does that on a background thread.
        let _closed_later = disk.open(&path, OpenMode::Read);
        disk.remove_file(&path)
    })
}
