//! Damage to the stored bytes of a simulated file. It survives crashes, and the running process cannot find the file
//! in the page cache any more.

use std::{io, ops::Range, path::Path};

use super::{SimDisk, find_file, node::FileNode, sparse::SparseBytes};

impl SimDisk {
    /// Returns a file's content without counting a read. Fails with `EIO` if any part is unreadable.
    pub fn inspect(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = find_file(&self.state()?.root, path)?;
        let file = file.lock();
        file.check_readable(0..file.live.len())?;
        let mut content = vec![0; file.live.len() as usize];
        file.live.read(0, &mut content);
        Ok(content)
    }

    /// Replaces a file's content in place, even on a full disk.
    pub fn overwrite(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        self.damage(path, |file| {
            file.live = SparseBytes::default();
            file.live.write(0, content);
            file.durable = file.live.clone();
        })
    }

    /// Makes reads of these bytes fail with `EIO`, until they are rewritten or truncated.
    pub fn make_unreadable(&self, path: &Path, bytes: Range<u64>) -> io::Result<()> {
        self.damage(path, |file| file.unreadable = bytes)
    }

    fn damage(&self, path: &Path, change: impl FnOnce(&mut FileNode)) -> io::Result<()> {
        let mut state = self.state()?;
        let file = find_file(&state.root, path)?;
        let mut file = file.lock();
        // The kernel writes pages back before it evicts them.
        let changes = file.changes();
        file.complete_sync(changes, true);
        file.evicted_in = Some(self.incarnation);
        let before = file.allocated();
        change(&mut file);
        state.used = (state.used + file.allocated()).saturating_sub(before);
        Ok(())
    }
}

impl FileNode {
    pub(super) fn check_readable(&self, bytes: Range<u64>) -> io::Result<()> {
        let overlaps = bytes.start.max(self.unreadable.start) < bytes.end.min(self.unreadable.end);
        if overlaps { Err(rustix::io::Errno::IO.into()) } else { Ok(()) }
    }

    pub(super) fn may_be_cached(&self, incarnation: u64) -> bool {
        self.unreadable.is_empty() && self.evicted_in != Some(incarnation)
    }
}
