//! Creates the journal's files on demand.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use super::{Journal, Slot, SlotPhase, head};
use crate::io::{DirectFile, Disk, OpenMode};

/// Bytes of zeros written and synced per step, which bounds the delay for commit rounds. A whole slot at once would
/// stall them for tens of milliseconds.
const ZERO_FILL_STEP_BYTES: usize = 1 << 20;

/// Returns the path of a slot file.
pub(super) fn slot_path(dir: &Path, slot: usize) -> PathBuf {
    dir.join(format!("{}-{slot}", head::FILE_NAME))
}

impl Journal {
    /// Grows the journal if commit rounds have requested it since the last call: starts this process's incarnation if
    /// necessary, and doubles the number of slots. A full disk or a lack of direct writes is not an error; it results
    /// in a smaller journal or none. Call it about once a second. Blocks.
    pub fn prepare(&self) -> io::Result<()> {
        self.prepare_within(|_| true)
    }

    /// Like [`Journal::prepare`], but creates a slot file only if `fits` accepts its size.
    pub(crate) fn prepare_within(&self, fits: impl Fn(u64) -> bool) -> io::Result<()> {
        if !self.needs_slots.swap(false, Ordering::Relaxed) || self.state.lock().closed {
            return Ok(());
        }
        let new_slots = self.state.lock().slots.len().max(1);
        let outcome = (0..new_slots).try_for_each(|_| self.add_slot(&fits));
        match outcome {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                tracing::info!(dir = %self.dir.display(), %error, "journal disabled because the disk does not support it; every commit will sync segment files");
                self.disable();
                Ok(())
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                tracing::debug!(dir = %self.dir.display(), %error, "disk full; cannot grow the journal");
                Ok(())
            }
            other => other,
        }
    }

    /// Writes the head again if it was lost or altered, and stops using the journal if a slot was removed. Blocks.
    pub(crate) fn restore_files(&self) -> io::Result<()> {
        let slots = self.ready.load(Ordering::Acquire);
        for path in (0..slots).map(|slot| slot_path(&self.dir, slot)) {
            if !self.disk.exists(&path)? {
                tracing::warn!(path = %path.display(), "a journal file was removed; every commit will sync segment files until the next restart");
                self.disable();
            }
        }
        let invalidations = self.invalidations.lock();
        let head = &invalidations.head;
        // Memory drops obsolete lines before the file does.
        let is_current = |found: head::Head| {
            found.incarnation == head.incarnation
                && head.min_histories.iter().all(|(name, history)| found.min_histories.get(name) == Some(history))
        };
        if self.has_started() && !head::Head::read(&*self.disk, &self.dir).ok().flatten().is_some_and(is_current) {
            tracing::warn!(dir = %self.dir.display(), "{} was lost or altered; writing it again", head::FILE_NAME);
            head.write(&*self.disk, &self.dir)?;
        }
        Ok(())
    }

    /// Starts a new incarnation, which invalidates all earlier frames. Runs once, before this process writes its first
    /// frame.
    fn start_incarnation(&self) -> io::Result<()> {
        let mut invalidations = self.invalidations.lock();
        if self.state.lock().started {
            return Ok(());
        }
        let incarnation = invalidations.head.incarnation.saturating_add(1);
        invalidations.head.incarnation = incarnation;
        invalidations.head.min_histories.clear();
        invalidations.head.write(&*self.disk, &self.dir)?;
        let mut state = self.state.lock();
        (state.started, state.incarnation) = (true, incarnation);
        Ok(())
    }

    fn add_slot(&self, fits: &impl Fn(u64) -> bool) -> io::Result<()> {
        let slot = self.state.lock().slots.len();
        if slot >= self.limits.slots {
            return Ok(());
        }
        let path = slot_path(&self.dir, slot);
        let len = u64::from(self.limits.slot_bytes);
        Self::zero_fill(&*self.disk, &path, len, fits)?;
        let file: Arc<dyn DirectFile> = self.disk.open_direct(&path, OpenMode::Create)?;
        self.disk.sync_dir(&self.dir)?;
        // The head follows the first slot, so a head without one means that it was lost.
        self.start_incarnation()?;
        if slot == 0 && !file.is_direct() {
            tracing::info!(
                dir = %self.dir.display(),
                "file system does not support direct I/O; the journal will use buffered writes and syncs"
            );
        }
        let mut state = self.state.lock();
        state.slots.push(Slot { file, phase: SlotPhase::Free, first_sequence: None });
        if !state.closed {
            self.ready.store(state.slots.len(), Ordering::Release);
        }
        Ok(())
    }

    /// Fills a slot file with zeros, so that later writes change neither its length nor its block allocation. An
    /// existing file of the right size is reused as is, since its frames belong to an earlier incarnation.
    fn zero_fill(disk: &dyn Disk, path: &Path, len: u64, fits: &impl Fn(u64) -> bool) -> io::Result<()> {
        if !disk.exists(path)? && !fits(len) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = disk.open(path, OpenMode::Create)?;
        if file.len()? == len {
            // A killed process may not have synced the length.
            return file.sync_now();
        }
        file.truncate(0)?;
        if let Err(error) = file.preallocate(len) {
            // A partial allocation would keep the last free bytes.
            disk.remove_file(path)?;
            return Err(error);
        }
        let zeros = vec![0; ZERO_FILL_STEP_BYTES];
        let mut at = 0;
        while at < len {
            let count = (len - at).min(ZERO_FILL_STEP_BYTES as u64);
            file.write_at(&[IoSlice::new(&zeros[..usize::try_from(count).unwrap_or(ZERO_FILL_STEP_BYTES)])], at)?;
            file.sync_now()?;
            at += count;
        }
        Ok(())
    }
}
