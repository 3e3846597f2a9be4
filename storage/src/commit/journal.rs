//! The write-ahead journal of a log directory. It makes the appends of many logs durable with a single write.
//!
//! ```text
//! <dir>/.goatq-journal        the head file: records which frames are valid
//! <dir>/.goatq-journal-0      a slot: a preallocated file of frames, reused repeatedly
//! <dir>/.goatq-journal-1 ..
//! ```
//!
//! Each commit round puts the data that its logs have staged since the last round into one *frame*, and appends it to
//! the active slot with a durable direct write. The data reaches the segments later. A full slot is sealed until
//! `Journal::due` selects it; its data is then written to the segments and synced, which frees the slot. At startup,
//! before any log is opened, data that never reached the segments or was lost in a crash is replayed from the frames
//! ([`Journal::open`]).
//!
//! Stale frames are never replayed. Each entry carries its log's *history* number, which identifies a period in which
//! the log was only appended to. A log invalidates its history (`Journal::invalidate`) before it changes its segments
//! in any other way, and a completed replay starts a new journal incarnation. The storage documentation has the full
//! crash-safety argument.
//!
//! | Calls | Where they may run |
//! |---|---|
//! | `Journal::admit`, `Journal::complete_frame`, `Journal::due`, `Journal::release` | in group commit |
//! | [`Journal::open`], [`Journal::prepare`], `Journal::invalidate`, [`Journal::close`] | on a thread that may block |

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::io::{AlignedBuffer, DirectFile, DirectMode, Disk, DiskFile, FileLock, IoFuture, Reservation, parallel};

mod choice;
mod claim;
mod covered;
mod external;
mod frame;
mod head;
mod prepare;
mod reclaim;
mod replay;
#[cfg(test)]
mod tests;

pub(crate) use choice::{BypassRoom, Route};
use choice::{Capacity, OfferedBytes, Thresholds};
use covered::CoveredFiles;
pub(crate) use external::Link;
use frame::{FrameBuilder, HEADER_LEN, Location, Stamp};
use head::Head;
pub(crate) use reclaim::{Demand, DueSlots};
pub use replay::Replayed;

/// The journal has more slots than these only under load.
pub(crate) const BASE_SLOTS: usize = 8;
/// The most slots that any release replays.
pub(crate) const MAX_SLOTS: usize = 1 << 10;
const MIN_BUFFER_BYTES: usize = 256 << 10;

/// Size limits and thresholds of a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalLimits {
    /// Size of a slot: a multiple of 4,096, up to 64 MiB.
    pub slot_bytes: u32,
    /// Maximum number of slots; 0 disables the journal.
    pub slots: usize,
    /// A log's staged data up to this size is journaled even when the journal is nearly full.
    pub small_bytes: usize,
    /// An append that needs a sync is staged for the next commit round up to this size, and from `direct_bytes` on.
    pub large_bytes: usize,
    /// A log's journaled data is written to its segment once it reaches this size, or up to a quarter earlier.
    pub late_bytes: u64,
    /// Segment writes of at least this size use direct I/O.
    pub direct_bytes: u64,
    /// If a log has at least this many bytes for one round, they bypass the journal and go straight to its segment.
    /// While the disk is short of bandwidth, so does more than twice `small_bytes`.
    pub file_bytes: usize,
    /// Maximum size of a frame.
    pub frame_bytes: usize,
    /// Maximum number of segment files with journaled, unsynced data. The journal holds them open.
    /// [`Journal::allow_files`] raises this limit.
    pub files: usize,
    /// The journal is created only after this many commits could have used it, so a mostly idle directory gets none.
    /// A round with several logs creates it at once.
    pub patience: u64,
}

impl Default for JournalLimits {
    fn default() -> Self {
        JournalLimits {
            slot_bytes: 16 << 20,
            slots: BASE_SLOTS,
            small_bytes: 4 << 10,
            large_bytes: 1 << 20,
            late_bytes: 1 << 20,
            direct_bytes: 128 << 10,
            file_bytes: 128 << 10,
            frame_bytes: 4 << 20,
            files: 4096,
            patience: 64,
        }
    }
}

impl JournalLimits {
    /// Disables the journal: every commit round syncs segment files.
    pub const NONE: JournalLimits = JournalLimits {
        slot_bytes: 0,
        slots: 0,
        small_bytes: 0,
        large_bytes: 0,
        late_bytes: 0,
        direct_bytes: u64::MAX,
        file_bytes: 0,
        frame_bytes: 0,
        files: 0,
        patience: 0,
    };
}

/// Appended data that is not in any file yet: whole, contiguous batches of one segment.
#[derive(Clone, Debug)]
pub struct StagedWrite {
    /// Name of the log's directory.
    pub name: Arc<str>,
    /// The log's history number; see `Journal::invalidate`.
    pub history: u64,
    /// Base offset of the segment.
    pub segment: i64,
    /// Position of the data in the segment.
    pub position: u64,
    /// The encoded batches.
    pub data: Vec<Bytes>,
    /// The segment's file.
    pub file: Arc<dyn DiskFile>,
}

impl StagedWrite {
    fn location(&self) -> Location<'_> {
        Location { name: &self.name, history: self.history, segment: self.segment, position: self.position }
    }

    /// Returns the size of this write's entry in a frame.
    pub(crate) fn len(&self) -> usize {
        self.location().len() + self.data.iter().map(Bytes::len).sum::<usize>()
    }
}

/// The data that one log offers to the journal in a commit round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer<'a> {
    /// The log's ID in group commit.
    pub(crate) owner: u64,
    /// All of its staged data that is not journaled yet.
    pub(crate) staged: &'a [StagedWrite],
    /// The journaled bytes that a commit to its file would have to write first. `None` keeps a small offer in the
    /// journal.
    pub(crate) journaled_bytes: Option<u64>,
}

/// A frame that is ready to be written.
#[derive(Debug)]
pub(crate) struct Frame {
    /// The slot file to write to.
    file: Arc<dyn DirectFile>,
    buffer: AlignedBuffer,
    position: u64,
}

impl Frame {
    pub(crate) fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Writes the frame durably.
    pub(crate) fn write(self) -> IoFuture<AlignedBuffer> {
        self.file.write(self.buffer, self.position, DirectMode::Durable)
    }
}

/// How a journal is opened.
pub(crate) struct Startup<'a> {
    /// The last process closed its logs, so the frames are ignored.
    pub(crate) clean_shutdown: bool,
    pub(crate) threads: usize,
    /// Where this process should keep the journal, if not in the log directory.
    pub(crate) link: Option<Link>,
    /// Called if frames are lost, before the evidence is removed.
    pub(crate) on_loss: &'a dyn Fn() -> io::Result<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SlotPhase {
    /// All of the slot's data is durable in the segments.
    Free,
    /// New frames are appended to this slot.
    Active,
    /// The slot is full and waits for its segment files to be synced.
    Sealed,
}

struct Slot {
    file: Arc<dyn DirectFile>,
    phase: SlotPhase,
    /// Sequence number of the slot's first durable frame, while a replay would read it.
    first_sequence: Option<u64>,
}

#[derive(Default)]
struct State {
    /// This incarnation's head file is durable, so valid frames may exist.
    started: bool,
    /// The journal accepts no more frames.
    closed: bool,
    /// [`Journal::close`] has taken over the covered files.
    is_shut_down: bool,
    /// The last attempt to add a slot failed.
    cannot_grow: bool,
    /// Commits that could have used the journal before it existed.
    missed: u64,
    /// The first slot is urgent. Without it, the metadata log would wait for the syncs of all other logs.
    is_busy: bool,
    /// The ticks for which half of the base slots have been sealed.
    growth_ticks: u32,
    /// The ticks since a slot beyond the base was in use.
    quiet_ticks: u32,
    /// The number of files that the current pass syncs.
    due_files: usize,
    incarnation: u64,
    next_sequence: u64,
    slots: Vec<Slot>,
    covered: CoveredFiles,
    active: Option<usize>,
    /// End of the last frame in the active slot.
    position: u64,
    buffer: Option<AlignedBuffer>,
    /// A frame is being written. If its round is cancelled, the next round finds this still set.
    in_flight: bool,
}

/// The content of the head file, plus the next frame sequence number at the time each history was invalidated.
#[derive(Default)]
struct Invalidations {
    head: Head,
    invalidated_at: BTreeMap<String, u64>,
    /// The oldest frame when obsolete entries were last removed. No more become obsolete until it changes.
    pruned_at: Option<u64>,
}

/// Cumulative journal counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalStats {
    /// Frames written.
    pub frames: u64,
    /// Total size of those frames.
    pub bytes: u64,
    /// Times that slots were freed.
    pub checkpoints: u64,
    /// Segment files synced to free slots.
    pub files: u64,
}

#[derive(Default)]
struct Counters {
    frames: AtomicU64,
    bytes: AtomicU64,
    checkpoints: AtomicU64,
    files: AtomicU64,
}

/// The journal of one log directory; see the module documentation.
pub struct Journal {
    disk: Arc<dyn Disk>,
    log_dir: PathBuf,
    /// The configured place on another disk.
    link: Option<Link>,
    may_link: AtomicBool,
    /// Set once the journal uses `link`.
    folder_lock: OnceLock<Box<dyn FileLock>>,
    /// Held while slots are added or removed. Lock it before `invalidations`.
    resizing: tokio::sync::Mutex<()>,
    /// Wakes the task that adds slots.
    pub(super) slot_due: Notify,
    limits: JournalLimits,
    /// The current limit on covered files, at least `limits.files`.
    max_files: AtomicUsize,
    state: Mutex<State>,
    /// Held while the head file is written. Lock it before `state`.
    invalidations: Mutex<Invalidations>,
    /// An earlier process has left the first slot.
    has_old_slot: bool,
    /// The number of usable slots, so that [`Journal::is_ready`] needs no lock.
    ready: AtomicUsize,
    /// Segment files synced during replay, by log name and base offset.
    synced: Mutex<BTreeMap<String, BTreeSet<i64>>>,
    counters: Counters,
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        f.debug_struct("Journal")
            .field("dir", &self.dir())
            .field("slots", &state.slots.len())
            .field("next_sequence", &state.next_sequence)
            .finish_non_exhaustive()
    }
}

impl Journal {
    /// Opens the journal of a directory and replays the previous incarnation's frames into the segments.
    /// `clean_shutdown` means that the last process closed its logs, so the frames are ignored. No log may be open yet.
    /// Blocks.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        limits: JournalLimits,
        clean_shutdown: bool,
        threads: usize,
    ) -> io::Result<(Arc<Journal>, Replayed)> {
        Self::open_with(disk, dir, limits, Startup { clean_shutdown, threads, link: None, on_loss: &|| Ok(()) })
    }

    pub(crate) fn open_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        limits: JournalLimits,
        startup: Startup<'_>,
    ) -> io::Result<(Arc<Journal>, Replayed)> {
        Reservation::JOURNAL.release(&*disk, dir)?;
        let mut synced = BTreeMap::new();
        let (head, replayed) = replay::recover(&*disk, dir, &limits, &startup, &mut synced)?;
        startup.link.iter().for_each(|link| link.report_leftovers(&*disk));
        let has_old_slot = startup.link.is_none() && disk.exists(&prepare::slot_path(dir, 0))?;
        let journal = Journal {
            disk,
            log_dir: dir.to_owned(),
            link: startup.link,
            may_link: AtomicBool::new(false),
            folder_lock: OnceLock::new(),
            resizing: tokio::sync::Mutex::default(),
            slot_due: Notify::new(),
            limits,
            max_files: AtomicUsize::new(limits.files),
            state: Mutex::default(),
            invalidations: Mutex::new(Invalidations { head, ..Invalidations::default() }),
            has_old_slot,
            ready: AtomicUsize::new(0),
            synced: Mutex::new(synced),
            counters: Counters::default(),
        };
        Ok((Arc::new(journal), replayed))
    }

    /// Lets a journal that has not started yet use `log.journal.dir`. Releases before 0.4 would not find it there.
    pub fn allow_external(&self) {
        self.may_link.store(true, Ordering::Release);
    }

    fn external(&self) -> Option<&Link> {
        self.folder_lock.get().and(self.link.as_ref())
    }

    /// Returns the journal's folder, if that is not the log directory.
    pub fn external_dir(&self) -> Option<&Path> {
        self.external().map(|link| &*link.folder)
    }

    fn dir(&self) -> &Path {
        self.external_dir().unwrap_or(&self.log_dir)
    }

    /// Returns the size of the slots in use or ready for it.
    pub fn size(&self) -> u64 {
        self.bytes_in(self.ready.load(Ordering::Acquire))
    }

    fn bytes_in(&self, slots: usize) -> u64 {
        slots as u64 * u64::from(self.limits.slot_bytes)
    }

    /// Returns how far the journal has grown beyond its base size.
    pub(crate) fn grown_bytes(&self) -> u64 {
        self.size().saturating_sub(self.bytes_in(BASE_SLOTS))
    }

    /// Takes the base offsets of the log's segments whose `.log` file was synced during replay. A second call returns
    /// none.
    pub(crate) fn take_synced(&self, log: &str) -> BTreeSet<i64> {
        self.synced.lock().remove(log).unwrap_or_default()
    }

    /// Returns whether to stage an append of this size that needs a sync, for a log with nothing staged yet.
    pub(crate) fn should_stage(&self, bytes: u64) -> bool {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.is_ready() && bytes <= self.limits.large_bytes
    }

    /// Returns the limit on staged bytes across all logs.
    pub(crate) fn max_staged_bytes(&self) -> u64 {
        self.bytes_in(self.limits.slots)
    }

    /// Returns the configured limits.
    pub(crate) fn limits(&self) -> &JournalLimits {
        &self.limits
    }

    /// Lets the journal hold `count` segment files open, but never fewer than [`JournalLimits::files`]. While more logs
    /// than about three quarters of the limit take turns to append, nearly every append costs a sync of its file. After
    /// a decrease, the journal starts to release files at the next maintenance round.
    pub fn allow_files(&self, count: usize) {
        self.max_files.store(count.max(self.limits.files), Ordering::Relaxed);
    }

    fn is_at_file_limit(&self, state: &State) -> bool {
        state.covered.len() >= self.max_files.load(Ordering::Relaxed)
    }

    fn thresholds(&self) -> Thresholds {
        Thresholds { small: self.limits.small_bytes, bypass: self.limits.file_bytes }
    }

    /// Returns whether frames can be written. Call it before collecting a round's data from the logs. Any history that
    /// ends after that is then recorded as invalid, even if its data still reaches a frame.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire) > 0
    }

    /// Returns the cumulative counters.
    pub fn stats(&self) -> JournalStats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let Counters { frames, bytes, checkpoints, files } = &self.counters;
        JournalStats { frames: read(frames), bytes: read(bytes), checkpoints: read(checkpoints), files: read(files) }
    }

    /// Returns whether valid frames may exist.
    pub(crate) fn has_started(&self) -> bool {
        self.state.lock().started
    }

    /// Chooses a route for each offer and builds a frame from those routed to the journal. No offer may be empty.
    pub(crate) fn admit(&self, offers: &[Offer<'_>], room: BypassRoom) -> (Vec<Route>, Option<Frame>) {
        let mut state = self.state.lock();
        let all_to_files = || (vec![Route::Files; offers.len()], None);
        let sizes = || offers.iter().map(|offer| offer.staged.iter().map(StagedWrite::len).sum::<usize>());
        let Some(smallest) = sizes().min() else { return all_to_files() };
        if state.closed {
            return all_to_files();
        }
        if state.in_flight {
            // A round was cancelled, and its frame may still reach the slot at any time.
            state.seal();
        }
        if smallest > self.max_payload_bytes() {
            return all_to_files();
        }
        let Some(slot) = self.find_slot(&mut state, HEADER_LEN + smallest) else { return all_to_files() };
        let capacity = self.capacity(&state);
        let offered = sizes().zip(offers).map(|(new, offer)| OfferedBytes { new, journaled: offer.journaled_bytes });
        let routes = choice::choose(offered, self.thresholds(), capacity, room);
        let payload_bytes: usize =
            sizes().zip(&routes).filter(|(_, route)| **route == Route::Frame).map(|(size, _)| size).sum();
        if payload_bytes == 0 {
            return (routes, None);
        }
        let buffer = state.buffer.take().filter(|buffer| buffer.capacity() >= HEADER_LEN + payload_bytes);
        let buffer = buffer.unwrap_or_else(|| AlignedBuffer::new((HEADER_LEN + payload_bytes).max(MIN_BUFFER_BYTES)));
        let mut builder = FrameBuilder::new(buffer);
        let chosen = offers.iter().zip(&routes).filter(|(_, route)| **route == Route::Frame);
        for (offer, staged_write) in
            chosen.flat_map(|(offer, _)| offer.staged.iter().map(move |staged_write| (offer, staged_write)))
        {
            if !builder.push(&staged_write.location(), &staged_write.data) {
                // The name is too long to belong to a valid log.
                return all_to_files();
            }
            state.covered.insert(slot, offer.owner, &staged_write.file);
        }
        let stamp = Stamp {
            incarnation: state.incarnation,
            sequence: state.next_sequence,
            slot: u32::try_from(slot).unwrap_or(u32::MAX),
            position: u32::try_from(state.position).unwrap_or(u32::MAX),
        };
        let buffer = builder.finish(stamp);
        let file = state.slots[slot].file.clone();
        let position = state.position;
        state.position += buffer.len() as u64;
        debug_assert!(state.started, "the incarnation is durable before its first frame");
        debug_assert_eq!(state.slots[slot].phase, SlotPhase::Active, "a frame overwrites no data that is still needed");
        debug_assert!(state.position <= u64::from(self.limits.slot_bytes), "a frame ends within its slot");
        state.next_sequence += 1;
        state.in_flight = true;
        (routes, Some(Frame { file, buffer, position }))
    }

    /// Returns the maximum total size of a frame's entries.
    fn max_payload_bytes(&self) -> usize {
        let slot = usize::try_from(self.limits.slot_bytes).unwrap_or(usize::MAX);
        slot.min(self.limits.frame_bytes).saturating_sub(HEADER_LEN)
    }

    /// Returns the slot for a frame of at least `bytes`, switching to a free slot if the active one is full.
    fn find_slot(&self, state: &mut State, bytes: usize) -> Option<usize> {
        let left = u64::from(self.limits.slot_bytes).saturating_sub(state.position);
        let too_many_files = self.is_at_file_limit(state);
        let at_sync_threshold =
            state.active.is_some_and(|slot| state.covered.count_in(slot) >= self.file_sync_threshold());
        if state.active.is_some() && (left < bytes as u64 || too_many_files || at_sync_threshold) {
            state.seal();
        }
        if state.active.is_none() && !too_many_files {
            state.active = state.slots.iter().position(|slot| slot.phase == SlotPhase::Free);
            state.position = 0;
            if let Some(slot) = state.active {
                debug_assert_eq!(state.covered.count_in(slot), 0, "no segment depends on a free slot");
                state.slots[slot].phase = SlotPhase::Active;
                if slot >= BASE_SLOTS {
                    state.quiet_ticks = 0;
                }
            }
        }
        state.active
    }

    /// Returns the number of covered segment files at which a sync is due. It leaves a quarter of the limit for the
    /// rounds that run meanwhile.
    fn file_sync_threshold(&self) -> usize {
        (self.max_files.load(Ordering::Relaxed) / 4 * 3).max(1)
    }

    fn capacity(&self, state: &State) -> Capacity {
        let left = u64::from(self.limits.slot_bytes).saturating_sub(state.position);
        let left = usize::try_from(left).unwrap_or(usize::MAX).saturating_sub(HEADER_LEN);
        Capacity {
            frame: left.min(self.max_payload_bytes()),
            max_frame: self.max_payload_bytes(),
            nearly_full: self.is_nearly_full(state),
        }
    }

    /// Returns whether the journal fills faster than it is freed, so that only the active slot is left. Slots not yet
    /// created count as free.
    fn is_nearly_full(&self, state: &State) -> bool {
        self.limits.slots > 2 && state.count(SlotPhase::Sealed) + 1 >= self.limits.slots
    }

    /// Records that the in-flight frame is durable. Its logs must know that already, because its slot can now be freed.
    pub(crate) fn complete_frame(&self, buffer: AlignedBuffer) {
        self.counters.frames.fetch_add(1, Ordering::Relaxed);
        self.counters.bytes.fetch_add(buffer.len() as u64, Ordering::Relaxed);
        let mut state = self.state.lock();
        debug_assert!(state.in_flight, "a slot is not sealed before the logs know of its last frame");
        state.in_flight = false;
        let first = state.position == buffer.len() as u64;
        let sequence = state.next_sequence - 1;
        if first && let Some(slot) = state.active {
            state.slots[slot].first_sequence = Some(sequence);
        }
        state.buffer = Some(buffer);
    }

    /// Frees the buffer of the frames if it has grown, unless the last frame since the previous call needed that.
    pub(crate) fn trim_buffer(&self) {
        let buffer = &mut self.state.lock().buffer;
        buffer.take_if(|buffer| buffer.capacity() > MIN_BUFFER_BYTES && buffer.len() <= MIN_BUFFER_BYTES);
        buffer.iter_mut().for_each(AlignedBuffer::clear);
    }

    /// Stops accepting frames, for example because overwriting a preallocated slot failed with a full disk.
    pub(crate) fn disable(&self) {
        self.ready.store(0, Ordering::Release);
        self.state.lock().closed = true;
    }

    /// Releases the open files of a deleted log, whose journaled data no longer needs to reach them.
    pub(crate) fn release_files(&self, owner: u64) {
        self.state.lock().covered.remove_owner(owner);
    }

    /// Invalidates the entries of the named logs from histories before `history`, in both written and in-flight frames.
    /// The caller must first sync all acknowledged data that these logs keep. Durable on return. Blocks.
    pub(crate) fn invalidate<'a>(&self, names: impl IntoIterator<Item = &'a str>, history: u64) -> io::Result<()> {
        let mut invalidations = self.invalidations.lock();
        let (next, oldest) = {
            let state = self.state.lock();
            if !state.started {
                return Ok(());
            }
            (state.next_sequence, state.slots.iter().filter_map(|slot| slot.first_sequence).min())
        };
        let Invalidations { head, invalidated_at, pruned_at } = &mut *invalidations;
        // A round in progress may still write data that it collected earlier, but only one frame.
        let needed = |name: &String, _: &mut u64| {
            invalidated_at.get(name).is_none_or(|at| oldest.is_none_or(|first| first <= *at))
        };
        if std::mem::replace(pruned_at, oldest) != oldest {
            head.min_histories.retain(needed);
            invalidated_at.retain(|name, _| head.min_histories.contains_key(name));
        }
        for name in names {
            head.min_histories.insert(name.to_owned(), history);
            invalidated_at.insert(name.to_owned(), next);
        }
        head.write(&*self.disk, &self.log_dir)
    }

    /// Closes the journal: syncs the segment files that depend on it, then empties it. Blocks.
    pub fn close(&self) -> io::Result<()> {
        let mut invalidations = self.invalidations.lock();
        self.ready.store(0, Ordering::Release);
        let files: Vec<Arc<dyn DiskFile>> = {
            let mut state = self.state.lock();
            state.closed = true;
            state.is_shut_down = true;
            if !state.started {
                return Ok(());
            }
            std::mem::take(&mut state.covered).into_files()
        };
        parallel::sync_all(&files).collect::<io::Result<()>>()?;
        let incarnation = self.state.lock().incarnation.saturating_add(1);
        invalidations.head = Head { incarnation, min_histories: BTreeMap::new() };
        invalidations.head.write(&*self.disk, &self.log_dir)
    }
}

impl State {
    fn seal(&mut self) {
        self.in_flight = false;
        if let Some(slot) = self.active.take() {
            self.slots[slot].phase = SlotPhase::Sealed;
        }
    }
}
