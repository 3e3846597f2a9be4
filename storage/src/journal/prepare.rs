//! Creates the journal's files on demand.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use super::{Journal, Phase, Slot, head};
use crate::io::{DirectFile, Disk, OpenMode};

/// Bytes of zeros written and synced per step, which bounds the delay for commit rounds. A whole slot at once would
/// stall them for tens of milliseconds.
const ZEROS: usize = 1 << 20;

/// Returns the path of a slot file.
pub(super) fn slot_path(dir: &Path, slot: usize) -> PathBuf {
    dir.join(format!("{}-{slot}", head::FILE_NAME))
}

impl Journal {
    /// Grows the journal if commit rounds have requested it since the last call: starts this process's incarnation if
    /// necessary, and doubles the number of slots. A full disk or a lack of direct writes is not an error; it results
    /// in a smaller journal or none. Call it about once a second. Blocks.
    pub fn prepare(&self) -> io::Result<()> {
        if !self.wanted.swap(false, Ordering::Relaxed) || self.state.lock().closed {
            return Ok(());
        }
        let wanted = self.state.lock().slots.len().max(1);
        let outcome = self.begin().and_then(|()| (0..wanted).try_for_each(|_| self.add_slot()));
        match outcome {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                tracing::info!(dir = %self.dir.display(), %error, "journal disabled because the disk does not support it; every commit will sync segment files");
                self.give_up();
                Ok(())
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                tracing::debug!(dir = %self.dir.display(), %error, "disk full; cannot grow the journal");
                Ok(())
            }
            other => other,
        }
    }

    /// Starts a new incarnation, which invalidates all earlier frames. Runs once, before this process writes its first
    /// frame.
    fn begin(&self) -> io::Result<()> {
        let mut voids = self.voids.lock();
        if self.state.lock().begun {
            return Ok(());
        }
        let incarnation = voids.head.incarnation.saturating_add(1);
        voids.head.incarnation = incarnation;
        voids.head.voids.clear();
        voids.head.write(&*self.disk, &self.dir)?;
        let mut state = self.state.lock();
        (state.begun, state.incarnation) = (true, incarnation);
        Ok(())
    }

    fn add_slot(&self) -> io::Result<()> {
        let slot = self.state.lock().slots.len();
        if slot >= self.limits.slots {
            return Ok(());
        }
        let path = slot_path(&self.dir, slot);
        let len = u64::from(self.limits.slot_bytes);
        Self::fill(&*self.disk, &path, len)?;
        let file: Arc<dyn DirectFile> = self.disk.open_direct(&path, OpenMode::Create)?;
        self.disk.sync_dir(&self.dir)?;
        if slot == 0 && !file.is_direct() {
            tracing::info!(
                dir = %self.dir.display(),
                "file system does not support direct I/O; the journal will use buffered writes and syncs"
            );
        }
        let mut state = self.state.lock();
        state.slots.push(Slot { file, phase: Phase::Free, first: None, covered: Default::default() });
        if !state.closed {
            self.ready.store(state.slots.len(), Ordering::Release);
        }
        Ok(())
    }

    /// Fills a slot file with zeros, so that later writes change neither its length nor its block allocation. An
    /// existing file of the right size is reused as is, since its frames belong to an earlier incarnation.
    fn fill(disk: &dyn Disk, path: &Path, len: u64) -> io::Result<()> {
        let file = disk.open(path, OpenMode::Create)?;
        if file.len()? == len {
            return Ok(());
        }
        file.truncate(0)?;
        file.preallocate(len)?;
        let zeros = vec![0; ZEROS];
        let mut at = 0;
        while at < len {
            let count = (len - at).min(ZEROS as u64);
            file.write_at(&[IoSlice::new(&zeros[..usize::try_from(count).unwrap_or(ZEROS)])], at)?;
            file.sync_now()?;
            at += count;
        }
        Ok(())
    }
}
