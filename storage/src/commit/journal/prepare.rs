//! Creates the journal's files on demand, and removes those that only a past load needed.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use super::{BASE_SLOTS, Journal, Slot, SlotPhase, head, replay};
use crate::health::DirHealth;
use crate::io::{DirectFile, OpenMode, is_out_of_space};

/// Bytes of zeros written and synced per step, which bounds the delay for commit rounds. A whole slot at once would
/// stall them for tens of milliseconds.
const ZERO_FILL_STEP_BYTES: usize = 1 << 20;

/// The journal shrinks to its base size after this many ticks within it.
pub(super) const SHRINK_TICKS: u32 = 300;

/// A round with this many logs shows that the directory is not idle.
const BUSY_ROUND_LOGS: usize = 4;

/// How a new slot gets its blocks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fill {
    /// Written once, so that no frame has to wait for the file system to record anything. The filling ends early if
    /// the rounds need the slot.
    Zeros,
    /// Only allocated. Under load, zeros would take half of the disk's bandwidth.
    Nothing,
}

/// Returns the path of a slot file.
pub(super) fn slot_path(dir: &Path, slot: usize) -> PathBuf {
    dir.join(format!("{}-{slot}", head::FILE_NAME))
}

impl Journal {
    /// Grows the journal if commit rounds have requested it since the last call: starts this process's incarnation if
    /// necessary, and adds a slot. A full disk or a lack of direct writes is not an error; it results
    /// in a smaller journal or none. Call it about once a second. Blocks.
    pub fn prepare(&self) -> io::Result<()> {
        self.maintain(None)
    }

    /// Like [`Journal::prepare`], but respects the disk reserve of `health`.
    pub(crate) fn maintain(&self, health: Option<&DirHealth>) -> io::Result<()> {
        let _resizing = self.resizing.lock();
        // A round that still needs a slot says so again.
        self.is_slot_awaited.store(false, Ordering::Relaxed);
        let (is_wanted, quiet_ticks) = {
            let mut state = self.state.lock();
            state.growth_ticks =
                state.growth_ticks.saturating_add((state.count(SlotPhase::Sealed) >= BASE_SLOTS / 2).into());
            state.quiet_ticks = state.quiet_ticks.wrapping_add(1);
            let is_requested = self.needs_slots.swap(false, Ordering::Relaxed) || state.cannot_grow;
            (!std::mem::take(&mut state.has_grown) && is_requested && !state.closed, state.quiet_ticks)
        };
        let is_disk_short = health.is_some_and(|health| !health.has_space());
        if is_disk_short || quiet_ticks.is_multiple_of(SHRINK_TICKS) {
            self.shrink()?;
        }
        if is_wanted { self.grow(Fill::Zeros, health) } else { Ok(()) }
    }

    /// Starts the journal for the next round, unless the directory has always been mostly idle. Blocks.
    ///
    /// On a busy disk, [`Journal::maintain`] comes too late, because it waits behind checkpoints. Meanwhile the metadata
    /// log would wait for the syncs of all other logs.
    pub(crate) fn start_if_busy(&self, logs_in_round: usize, health: &DirHealth) {
        if logs_in_round >= BUSY_ROUND_LOGS || (logs_in_round > 0 && self.has_old_slot) {
            self.keep_up(health);
        }
    }

    /// Adds a slot if the next frame may find no room. Blocks for two syncs, or a few more for the first slot.
    pub(crate) fn keep_up(&self, health: &DirHealth) {
        let resizing = self.resizing.try_lock();
        let mut state = self.state.lock();
        let slot_bytes = u64::from(self.limits.slot_bytes);
        let has_room = state.active.is_some() && state.position < slot_bytes / 4 * 3;
        let can_grow = !state.closed && state.slots.len() < self.possible_slots(&state);
        if has_room || !can_grow || state.count(SlotPhase::Free) > 0 {
            return;
        }
        if resizing.is_none() {
            self.is_slot_awaited.store(true, Ordering::Relaxed);
            return;
        }
        state.has_grown = true;
        drop(state);
        if let Err(error) = self.grow(Fill::Nothing, Some(health)) {
            tracing::warn!(dir = %self.dir().display(), %error, "failed to grow the journal; retrying every second");
        }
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

    fn grow(&self, fill: Fill, health: Option<&DirHealth>) -> io::Result<()> {
        let outcome = self.add_slot(fill, health);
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
            other => other,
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
            tracing::warn!(dir = %self.log_dir.display(), "log.journal.dir needs format level 4, so the journal stays in the log directory; run `goatq cluster upgrade`, then restart this node");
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

    fn add_slot(&self, fill: Fill, health: Option<&DirHealth>) -> io::Result<()> {
        let slot = self.state.lock().slots.len();
        if slot >= self.limits.slots {
            return Ok(());
        }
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
        self.allocate(&path, len, fill)?;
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
    fn allocate(&self, path: &Path, len: u64, fill: Fill) -> io::Result<()> {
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
            if fill == Fill::Nothing || self.is_slot_awaited.load(Ordering::Relaxed) {
                file.truncate(len)?;
                return file.sync_now();
            }
            let count = (len - at).min(ZERO_FILL_STEP_BYTES as u64);
            file.write_at(&[IoSlice::new(&zeros[..usize::try_from(count).unwrap_or(ZERO_FILL_STEP_BYTES)])], at)?;
            file.sync_now()?;
            at += count;
        }
        Ok(())
    }
}
