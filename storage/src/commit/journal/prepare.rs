//! Creates the journal's files on demand, and removes those that only a past load needed.
//!
//! Once the journal is wanted, one task keeps a slot free. It fills a new slot with zeros while the load is light, so
//! that no frame has to wait for the file system to record anything.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use super::{BASE_SLOTS, Journal, Slot, SlotPhase, State, head, replay};
use crate::health::DirHealth;
use crate::io::block_on::block_on;
use crate::io::{DirectFile, OpenMode, is_out_of_space};
use crate::segment::unindexed::yield_now;

/// Bytes of zeros written and synced per step, which bounds the delay for commit rounds. A whole slot at once would
/// stall them for tens of milliseconds.
const ZERO_FILL_STEP_BYTES: usize = 1 << 20;

/// The journal shrinks to its base size after this many ticks within it.
pub(super) const SHRINK_TICKS: u32 = 300;

/// A round with this many logs shows that the directory is not idle.
const BUSY_ROUND_LOGS: usize = 4;

/// Returns the path of a slot file.
pub(super) fn slot_path(dir: &Path, slot: usize) -> PathBuf {
    dir.join(format!("{}-{slot}", head::FILE_NAME))
}

impl Journal {
    /// Adds a slot if commit rounds need one, and starts this process's incarnation if necessary. A full disk or a lack
    /// of direct writes is not an error; it results in a smaller journal or none. Group commit does it too. Blocks.
    pub fn prepare(&self) -> io::Result<()> {
        self.prepare_now(None)
    }

    /// Like [`Journal::prepare`], but respects the disk reserve of `health`.
    pub(crate) fn prepare_now(&self, health: Option<&DirHealth>) -> io::Result<()> {
        let Ok(_resizing) = self.resizing.try_lock() else { return Ok(()) };
        block_on(self.grow(health))
    }

    /// Does the task's work after [`Journal::slot_due`]. Blocks for a few syncs at a time.
    pub(crate) async fn keep_slot_free(&self, health: &DirHealth) {
        let _resizing = self.resizing.lock().await;
        // A failure is logged, and the next tick retries.
        let _ = self.grow(Some(health)).await;
    }

    /// Records that the logs of a round had to sync their files because there is no journal.
    pub(crate) fn missed(&self, logs: usize) {
        let mut state = self.state.lock();
        state.missed += logs as u64;
        state.is_busy |= logs >= BUSY_ROUND_LOGS || (logs > 0 && self.has_old_slot);
    }

    fn lacks_free_slot(&self, state: &State) -> bool {
        (state.is_busy || state.missed >= self.limits.patience.max(1))
            && !state.closed
            && state.slots.len() < self.possible_slots(state)
            && state.count(SlotPhase::Free) == 0
    }

    /// Returns whether the rounds have used this many eighths of their last slot, or need a first one.
    fn has_used(&self, state: &State, eighths: u64) -> bool {
        match state.active {
            Some(_) => state.position >= self.bytes_in(1) / 8 * eighths,
            None => state.is_busy || !state.slots.is_empty(),
        }
    }

    /// Wakes the task if no slot is free. Returns whether the next round should wait for it, because its frame may find
    /// no room. All its logs would then sync their own files.
    pub(crate) fn request_slot(&self) -> bool {
        let state = self.state.lock();
        if !self.lacks_free_slot(&state) {
            return false;
        }
        self.slot_due.notify_one();
        self.has_used(&state, 6)
    }

    /// Shrinks the journal if that is due, and lets the task retry. Call it about once a second. Blocks.
    pub(crate) fn maintain(&self, health: &DirHealth) -> io::Result<()> {
        let mut state = self.state.lock();
        state.growth_ticks =
            state.growth_ticks.saturating_add((state.count(SlotPhase::Sealed) >= BASE_SLOTS / 2).into());
        state.quiet_ticks = state.quiet_ticks.wrapping_add(1);
        let should_shrink = !health.has_space() || state.quiet_ticks.is_multiple_of(SHRINK_TICKS);
        let resizing = self.resizing.try_lock();
        if state.cannot_grow {
            self.slot_due.notify_one();
        }
        drop(state);
        if should_shrink && resizing.is_ok() { self.shrink() } else { Ok(()) }
    }

    /// Removes the unused slots beyond the base, also those of earlier processes. The last goes first, because a gap
    /// counts as a lost slot.
    fn shrink(&self) -> io::Result<()> {
        let (kept, unused) = {
            let mut state = self.state.lock();
            let in_use = state.slots.iter().rposition(|slot| slot.phase != SlotPhase::Free).map_or(0, |last| last + 1);
            let kept = in_use.max(BASE_SLOTS);
            let count = kept.min(state.slots.len());
            self.ready.fetch_min(count, Ordering::AcqRel);
            (kept, state.slots.split_off(count))
        };
        if !unused.is_empty() {
            self.release_claim();
            crate::io::unless_exhausted(self.claim(kept))?;
        }
        if !self.disk.exists(&slot_path(self.dir(), kept))? {
            return Ok(());
        }
        for (slot, _) in replay::slot_lengths(&*self.disk, self.dir())?.range(kept..).rev() {
            self.disk.remove_file(&slot_path(self.dir(), *slot))?;
            self.disk.sync_dir(self.dir())?;
        }
        Ok(())
    }

    async fn grow(&self, health: Option<&DirHealth>) -> io::Result<()> {
        let is_due = |state: &State| self.lacks_free_slot(state) || (state.cannot_grow && !state.closed);
        if !is_due(&self.state.lock()) {
            return Ok(());
        }
        let outcome = self.add_slot(health).await;
        let had_failed = std::mem::replace(&mut self.state.lock().cannot_grow, outcome.is_err());
        match outcome {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                tracing::info!(dir = %self.dir().display(), %error, "journal disabled because the disk does not support it; every commit will sync segment files");
                self.disable();
                Ok(())
            }
            Err(error) if is_out_of_space(&error) => {
                if !had_failed {
                    tracing::info!(dir = %self.dir().display(), %error, "the journal cannot grow because its disk or the data disk is nearly full; writes may be slower");
                }
                Ok(())
            }
            other => other.inspect_err(|error| {
                tracing::warn!(dir = %self.dir().display(), %error, "failed to grow the journal; retrying every second");
            }),
        }
    }

    /// Writes the head again if it was lost or altered, and stops using the journal if a slot was removed. Blocks.
    pub(crate) fn restore_files(&self) -> io::Result<()> {
        let slots = self.ready.load(Ordering::Acquire);
        for path in (0..slots).map(|slot| slot_path(self.dir(), slot)) {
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
        if self.has_started() && !head::Head::read(&*self.disk, &self.log_dir).ok().flatten().is_some_and(is_current) {
            tracing::warn!(dir = %self.log_dir.display(), "{} was lost or altered; writing it again", head::FILE_NAME);
            head.write(&*self.disk, &self.log_dir)?;
        }
        if let Some(link) = self.external()
            && self.has_started()
        {
            link.attach(&*self.disk, &self.log_dir)?;
        }
        Ok(())
    }

    /// Moves a journal that has not started to `log.journal.dir`.
    fn choose_folder(&self) -> io::Result<()> {
        let Some(link) = &self.link else { return Ok(()) };
        if self.external().is_some() {
            return Ok(());
        }
        if !self.may_link.load(Ordering::Acquire) {
            tracing::warn!(dir = %self.log_dir.display(), "the journal stays in the log directory while an earlier release may need it there; restart this node once the cluster has raised its format level, to use log.journal.dir");
            return Ok(());
        }
        let lock = link
            .create_folder(&*self.disk, &self.log_dir)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", link.folder.display())))?;
        self.folder_lock.get_or_init(|| lock);
        tracing::info!(dir = %self.log_dir.display(), folder = %link.folder.display(), "keeping the journal in log.journal.dir");
        Ok(())
    }

    /// Starts a new incarnation, which invalidates all earlier frames. Runs once, before this process writes its first
    /// frame.
    fn start_incarnation(&self) -> io::Result<()> {
        let mut invalidations = self.invalidations.lock();
        if self.state.lock().started {
            return Ok(());
        }
        let incarnation =
            self.external().map_or(invalidations.head.incarnation.saturating_add(1), |link| link.incarnation);
        invalidations.head.incarnation = incarnation;
        invalidations.head.min_histories.clear();
        invalidations.head.write(&*self.disk, &self.log_dir)?;
        head::mark(&*self.disk, &self.log_dir)?;
        self.external().map_or(Ok(()), |link| link.attach(&*self.disk, &self.log_dir))?;
        let mut state = self.state.lock();
        (state.started, state.incarnation) = (true, incarnation);
        Ok(())
    }

    pub(super) async fn add_slot(&self, health: Option<&DirHealth>) -> io::Result<()> {
        let slot = self.state.lock().slots.len();
        if slot == 0 {
            self.choose_folder()?;
        }
        let path = slot_path(self.dir(), slot);
        let len = u64::from(self.limits.slot_bytes);
        let can_claim = self.claim_bytes(slot + 1) == 0 || health.is_none_or(|health| health.can_spare(2 * len));
        if !can_claim || !(self.disk.exists(&path)? || self.has_space_for_slot(health)?) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.claim(slot + 1)?;
        self.allocate(&path, len, health).await?;
        let file: Arc<dyn DirectFile> = self.disk.open_direct(&path, OpenMode::Create)?;
        self.disk.sync_dir(self.dir())?;
        // The head follows the first slot, so a head without one means that it was lost.
        self.start_incarnation()?;
        if slot == 0 && !file.is_direct() {
            tracing::info!(
                dir = %self.dir().display(),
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

    fn has_space_for_slot(&self, health: Option<&DirHealth>) -> io::Result<bool> {
        let len = u64::from(self.limits.slot_bytes);
        Ok(match self.external_dir() {
            Some(dir) => self.disk.space(dir)?.available > len,
            None => health.is_none_or(|health| health.has_space_for(len)),
        })
    }

    /// Gives a slot file its blocks and its final length. An existing file of the right size is reused as is, since it
    /// has no valid frames.
    async fn allocate(&self, path: &Path, len: u64, health: Option<&DirHealth>) -> io::Result<()> {
        let file = self.disk.open(path, OpenMode::Create)?;
        if file.len()? == len {
            // A killed process may not have synced the length.
            return file.sync_now();
        }
        file.truncate(0)?;
        if let Err(error) = file.preallocate(len) {
            // A partial allocation would keep the last free bytes.
            self.disk.remove_file(path)?;
            return Err(error);
        }
        let zeros = vec![0; ZERO_FILL_STEP_BYTES];
        let mut at = 0;
        while at < len {
            // Under load, zeros would take half of the disk's bandwidth.
            if self.has_used(&self.state.lock(), 1) || health.is_some_and(|health| health.scheduler().has_waiting()) {
                file.truncate(len)?;
                return file.sync_now();
            }
            let count = (len - at).min(ZERO_FILL_STEP_BYTES as u64);
            file.write_at(&[IoSlice::new(&zeros[..usize::try_from(count).unwrap_or(ZERO_FILL_STEP_BYTES)])], at)?;
            file.sync_now()?;
            at += count;
            yield_now().await;
        }
        Ok(())
    }
}
