//! Opens a log: lists its files, completes operations that a crash interrupted, and builds the in-memory state.
//!
//! First, leftover files are removed and pending compaction swaps are completed. Then the segments are recovered
//! ([`crate::log::recovery`]), and finally leader epochs and producer state are derived from them ([`super::replay`]).
//! Every step can be interrupted and repeated.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    path::Path,
    sync::Arc,
};

use super::loss::Loss;
use super::restart::Restart;
use super::{Recovered, loss, recycled, replay, start_marker};
use crate::cache::tail::Tail;
use crate::error::OpenError;
use crate::io::block_on::block_on;
use crate::io::{Disk, DiskFile, OpenMode, unless_exhausted};
use crate::log::LogResources;
use crate::log::anchors::{Anchors, is_anchor};
use crate::log::damage::skips::{self, Skips};
use crate::log::damage::{aside, reports};
use crate::log::state::State;
use crate::log::{Checkpoints, LossKind, LossReport, OpenOptions, damage, files, recovery};
use crate::producer::account::LoadPermit;
use crate::segment::Segment;
use crate::segment::cursor::{Cursor, FULL_SCAN_WINDOW, HEADER_WINDOW};
use crate::segment::format::{FileKind, FileName, Suffix};
use crate::segment::jump::{MAX_BATCH_OFFSETS, is_wide};

/// The live files in a log's directory.
#[derive(Debug, Default)]
pub(in crate::log) struct Inventory {
    /// Lengths of the `.log` files by base offset.
    pub(in crate::log) segments: BTreeMap<i64, u64>,
    /// Base offsets of transaction indexes.
    pub(in crate::log) txns: BTreeSet<i64>,
    /// Offsets of producer snapshots.
    pub(in crate::log) snapshots: BTreeSet<i64>,
    pub(in crate::log) anchors: Anchors,
    /// Base offsets of segments whose batches are gone, although an index had entries.
    pub(super) vanished: BTreeSet<i64>,
    /// A loss that an earlier startup recorded and that has not been reported yet.
    pub(in crate::log) loss: Option<Loss>,
}

/// The parsed listing of a log's directory.
#[derive(Debug, Default)]
struct Listing {
    /// Files of the log, with their lengths.
    files: Vec<(FileName, u64)>,
    /// The directory contains a loss marker.
    has_loss: bool,
    /// It has a loss report, or a swap that may cause one.
    may_have_reports: bool,
    skips: Skips,
}

/// Files that must be synced before the log is exposed.
pub(crate) type Unsynced = Vec<Arc<dyn DiskFile>>;

/// Facts about a log that the caller has already established since startup.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenHints {
    /// `partition.metadata` holds the expected topic ID.
    pub(crate) topic_id: bool,
    /// Base offsets of segments whose `.log` file was synced.
    pub(crate) synced: BTreeSet<i64>,
    /// The log start offset was saved before any segment was deleted.
    pub(crate) is_start_saved: bool,
    /// The file with the saved log start offsets is missing or corrupt.
    pub(crate) is_start_lost: bool,
    /// The saved high watermark, which only a log with other replicas has.
    pub(crate) high_watermark: Option<i64>,
}

/// A log being opened.
#[derive(Debug)]
pub(in crate::log) struct Loader<'a> {
    pub(in crate::log) resources: &'a Arc<LogResources>,
    pub(in crate::log) options: &'a OpenOptions,
    pub(in crate::log) now_ms: i64,
}

impl Loader<'_> {
    pub(in crate::log) fn disk(&self) -> &dyn Disk {
        self.resources.disk().as_ref()
    }

    pub(in crate::log) fn dir(&self) -> &Path {
        &self.options.dir
    }

    /// Creates the handle for a segment of this log.
    pub(in crate::log) fn segment(&self, inventory: &Inventory, base_offset: i64, len: u64) -> Arc<Segment> {
        let segment = Segment::new(&self.resources.files, self.dir(), base_offset, len, Suffix::None);
        if inventory.txns.contains(&base_offset) {
            segment.set_has_txns();
        }
        Arc::new(segment)
    }

    /// Lists the log's files. Returns `None` if the directory does not exist.
    fn names(&self) -> Result<Option<Listing>, OpenError> {
        let entries = match self.disk().list(self.dir()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            entries => entries?,
        };
        let has_loss = entries.iter().any(|entry| entry.name == loss::FILE_NAME);
        let suffixes = [reports::SUFFIX, Suffix::Swap.as_str()];
        let may_have_reports = entries.iter().any(|entry| suffixes.iter().any(|suffix| entry.name.ends_with(suffix)));
        let skips = entries.iter().filter_map(|entry| skips::parse(&entry.name)).collect();
        let files = entries.into_iter().filter(|entry| !entry.is_dir);
        let files = files.filter_map(|entry| Some((FileName::parse(&entry.name)?, entry.len))).collect();
        Ok(Some(Listing { files, has_loss, may_have_reports, skips }))
    }

    /// Creates the directory if it is missing, verifies or writes its topic ID, and returns its listing.
    fn ensure_dir(&self, hints: &OpenHints) -> Result<Listing, OpenError> {
        let names = self.names()?;
        if names.is_none() {
            self.disk().create_dir_all(self.dir())?;
            if let Some(parent) = self.dir().parent() {
                self.disk().sync_dir(parent)?;
            }
        }
        if let Some(topic_id) = self.options.topic_id
            && !hints.topic_id
        {
            files::check_metadata(self.disk(), self.dir(), topic_id)?;
        }
        Ok(names.unwrap_or_default())
    }

    /// Removes leftover files, completes pending compaction swaps, and returns the live files.
    fn inventory(&self, Listing { files: mut names, has_loss, .. }: Listing) -> Result<Inventory, OpenError> {
        let anchors = Anchors::find(&names);
        let found = names.len();
        let marker = start_marker::find(&names);
        let leftover = |name: &FileName| {
            matches!(name.suffix, Suffix::Deleted | Suffix::Cleaned | Suffix::Tmp)
                && Some(*name) != marker
                && !is_anchor(name)
        };
        for (name, _) in names.iter().filter(|(name, _)| leftover(name)) {
            self.remove(*name)?;
        }
        names.retain(|(name, _)| !leftover(name));
        let swaps: Vec<FileName> =
            names.iter().map(|(name, _)| *name).filter(|name| name.suffix == Suffix::Swap).collect();
        let complete: BTreeSet<i64> =
            swaps.iter().filter(|name| name.kind == FileKind::Log).map(|name| name.base_offset).collect();
        // A `.swap` index is useless without its `.log` file.
        for name in swaps.into_iter().filter(|name| !complete.contains(&name.base_offset)) {
            self.remove(name)?;
            names.retain(|(other, _)| *other != name);
        }
        let mut changed = names.len() != found;
        for base_offset in complete {
            self.complete_swap(base_offset)?;
            names = self.names()?.unwrap_or_default().files;
        }
        for base_offset in recycled_segments(&names) {
            recycled::recover(self.disk(), self.dir(), base_offset, self.options.recovery_point.unwrap_or(0))?;
            (names, changed) = (self.names()?.unwrap_or_default().files, true);
        }
        let mut inventory = Inventory { anchors, ..Inventory::default() };
        if has_loss {
            inventory.loss = loss::read(self.disk(), self.dir())?;
        }
        for (name, len) in names.iter().filter(|(name, _)| name.suffix == Suffix::None) {
            match name.kind {
                FileKind::Log => drop(inventory.segments.insert(name.base_offset, *len)),
                FileKind::TxnIndex => drop(inventory.txns.insert(name.base_offset)),
                FileKind::Snapshot => drop(inventory.snapshots.insert(name.base_offset)),
                FileKind::OffsetIndex | FileKind::TimeIndex | FileKind::BatchManifest => {}
            }
        }
        for (name, len) in names.into_iter().filter(|(name, _)| !is_anchor(name)) {
            let index = matches!(name.kind, FileKind::OffsetIndex | FileKind::TimeIndex | FileKind::TxnIndex);
            let is_orphan = index && !inventory.segments.contains_key(&name.base_offset);
            if index && len > 0 && inventory.segments.get(&name.base_offset).is_none_or(|len| *len == 0) {
                inventory.vanished.insert(name.base_offset);
            }
            changed |= (is_orphan || name.kind == FileKind::BatchManifest) && self.remove(name)?;
        }
        if changed {
            self.disk().sync_dir(self.dir())?;
        }
        Ok(inventory)
    }

    /// Returns the live files under the rule for jumps, and the result of [`Self::missing_head`].
    fn survey(&self, names: Listing, hints: &OpenHints) -> Result<(Inventory, Option<i64>), OpenError> {
        let may_have_reports = names.may_have_reports;
        let is_start_saved = hints.is_start_saved && start_marker::find(&names.files).is_none();
        let mut inventory = self.inventory(names)?;
        if inventory.anchors.is_empty() {
            if may_have_reports && self.options.config.cleanup_policy.compact {
                reports::withdraw_jumps(self.disk(), self.dir())?;
            }
            // On a full disk, readers report the gaps until a later start succeeds.
            unless_exhausted(self.adopt_jumps(&mut inventory))?;
        }
        let missing_from = if is_start_saved { self.missing_head(&inventory, hints)? } else { None };
        if let Some((base, first)) = missing_from.zip(inventory.segments.keys().next().copied())
            && is_wide(base, first)
        {
            unless_exhausted(self.add_anchors(&mut inventory, &[first]))?;
        }
        Ok((inventory, missing_from))
    }

    /// Returns a base offset for the oldest segments if they are missing, which takes two witnesses: both the saved log
    /// start offset and the leader epoch file lie below the first segment.
    fn missing_head(&self, inventory: &Inventory, hints: &OpenHints) -> Result<Option<i64>, OpenError> {
        let start = self.options.log_start_offset;
        let Some(first) = inventory.segments.keys().next().copied().filter(|first| start < *first) else {
            return Ok(None);
        };
        // The log may start inside a batch.
        let lowest = (start - MAX_BATCH_OFFSETS).max(0);
        Ok(match files::read_epochs(self.disk(), self.dir())?.map(|epochs| epochs.entries().first().copied()) {
            Some(Some((_, oldest))) => (oldest < first).then_some(oldest.min(start).max(lowest)),
            // A crash interrupted a restart at a new offset.
            Some(None) if inventory.segments.values().all(|len| *len == 0) => None,
            // Only the real log start offset can show that the gap is a jump.
            _ => (hints.is_start_lost || inventory.anchors.lacks_batches(start, first)).then_some(lowest),
        })
    }

    fn remove(&self, name: FileName) -> Result<bool, OpenError> {
        self.disk().remove_file(&self.dir().join(name.to_string()))?;
        Ok(true)
    }

    /// Completes a swap that was interrupted after compaction had written its result. The result replaces all segments
    /// between its first and last offset.
    fn complete_swap(&self, base_offset: i64) -> Result<(), OpenError> {
        let segment = Segment::new(&self.resources.files, self.dir(), base_offset, 0, Suffix::Swap);
        let end = self.end_of_file(base_offset, Suffix::Swap)?;
        if self.end_of_file(base_offset, Suffix::None).is_ok_and(|live_end| live_end > end) {
            // A copy in two passes has left the file of an earlier compaction.
            self.set_aside(&segment)?;
            segment.remove()?;
            return Ok(self.disk().sync_dir(self.dir())?);
        }
        for entry in self.disk().list(self.dir())? {
            let Some(name) = FileName::parse(&entry.name).filter(|name| name.suffix == Suffix::None) else { continue };
            let replaced = name.base_offset > base_offset && name.base_offset < end;
            if replaced && name.kind != FileKind::Snapshot {
                self.remove(name)?;
            }
        }
        self.disk().sync_dir(self.dir())?;
        Ok(segment.rename_durably(self.disk(), self.dir(), Suffix::None)?)
    }

    /// Returns the offset after the leading batches of a `.log` file.
    fn end_of_file(&self, base_offset: i64, suffix: Suffix) -> io::Result<i64> {
        let name = FileName { base_offset, kind: FileKind::Log, suffix };
        let file = self.disk().open(&self.dir().join(name.to_string()), OpenMode::Read)?;
        let mut cursor = Cursor::new(file.clone(), base_offset, 0, file.len()?, HEADER_WINDOW);
        while let Ok(Some(_)) = block_on(cursor.next()) {}
        Ok(cursor.floor())
    }

    /// Keeps the `.log` file of a segment that is about to be removed. The controller keeps a damaged metadata log.
    pub(super) fn set_aside(&self, segment: &Segment) -> io::Result<()> {
        if self.options.topic_id.is_none() {
            return Ok(());
        }
        LossReport::at(LossKind::SetAside, segment.base_offset).write(self.disk(), self.dir())?;
        aside::rename(self.disk(), self.dir(), segment.base_offset, &segment.log.path())
    }

    /// Like [`Self::set_aside`], for the intact batches from `position` on.
    pub(super) fn set_aside_from(&self, segment: &Segment, position: u64) -> io::Result<()> {
        if self.options.topic_id.is_none() {
            return Ok(());
        }
        let file = segment.log.get()?;
        let mut cursor = Cursor::new(file.clone(), segment.base_offset, position, file.len()?, FULL_SCAN_WINDOW);
        let Some(first) = block_on(cursor.next_intact())? else { return Ok(()) };
        let mut bytes = first.position..first.end();
        while let Some(found) = block_on(cursor.next_intact())? {
            bytes.end = found.end();
        }
        aside::copy(self.disk(), self.dir(), segment.base_offset, &*file, bytes)?;
        LossReport::at(LossKind::SetAside, segment.base_offset).write(self.disk(), self.dir())
    }
}

/// Returns the base offsets of the segments in recycled files.
fn recycled_segments(names: &[(FileName, u64)]) -> Vec<i64> {
    let recycled = names.iter().filter(|(name, _)| name.suffix == Suffix::Recycled && name.kind == FileKind::Log);
    recycled.map(|(name, _)| name.base_offset).collect()
}

/// The initial state of a log.
pub(in crate::log) struct Loaded {
    pub(in crate::log) state: State,
    pub(in crate::log) unsynced: Unsynced,
    pub(in crate::log) loss: Option<Loss>,
    pub(in crate::log) reports: BTreeSet<LossReport>,
    pub(in crate::log) skips: Skips,
}

/// Lists a log's files, after completing an interrupted restart. Such a restart changes the offsets in `options`.
fn list_after_restart(
    resources: &Arc<LogResources>,
    checkpoints: &dyn Checkpoints,
    name: &str,
    options: &mut OpenOptions,
    hints: &OpenHints,
) -> Result<Listing, OpenError> {
    let loader = Loader { resources, options, now_ms: 0 };
    let names = loader.ensure_dir(hints)?;
    let Some(restart) = Restart::find(loader.disk(), loader.options, &names.files) else { return Ok(names) };
    restart.complete(checkpoints, name)?;
    let names = loader.names()?.unwrap_or_default();
    options.log_start_offset = restart.offset;
    Ok(names)
}

/// Loads a log.
pub(in crate::log) fn load(
    resources: &Arc<LogResources>,
    checkpoints: &dyn Checkpoints,
    name: &str,
    mut options: OpenOptions,
    hints: &OpenHints,
    now_ms: i64,
    permit: &mut LoadPermit<'_>,
) -> Result<Loaded, OpenError> {
    let names = list_after_restart(resources, checkpoints, name, &mut options, hints)?;
    let loader = Loader { resources, options: &options, now_ms };
    let may_have_reports = names.may_have_reports;
    let mut skips = names.skips.clone();
    let (mut inventory, missing_from) = loader.survey(names, hints)?;
    let recovered = recovery::recover(&loader, &mut inventory, hints)?;
    let Recovered { mut sealed, writer, end, syncs, loss, .. } = recovered;
    if options.first_dirty_offset > end {
        unless_exhausted(checkpoints.lower_first_dirty(name, end))?;
    }
    let mut first = sealed.keys().next().copied().unwrap_or(writer.segment.base_offset);
    if let Some(base) = missing_from {
        sealed.insert(base, damage::placeholder(resources, &options.dir, base..first));
        first = base;
    }
    let mut state = State {
        config: Arc::new(options.config.clone()),
        sealed,
        writer,
        anchors: inventory.anchors,
        start: options.log_start_offset.max(first),
        end,
        written: end,
        staging: Default::default(),
        durable: end,
        synced: end,
        recovery_point: if options.clean { end } else { options.recovery_point.unwrap_or(0).clamp(0, end) },
        epochs: recovered.epochs,
        found_end: recovered.found_end,
        has_all_epochs: options.topic_id.is_some(),
        epochs_on_disk: None,
        producers: Default::default(),
        snapshots: std::mem::take(&mut inventory.snapshots),
        durable_snapshot: -1,
        tail: Tail::default(),
        changes: 1,
        truncated_at: 0,
        is_truncating: false,
        transactions_end: end,
        unsynced: Vec::new(),
        needs_startup_sync: syncs.needs_startup_sync,
        history: 0,
        unsynced_since_ms: None,
        flushing: false,
        notify_pending: false,
        sync_requested: false,
        uncheckpointed: recovered.uncheckpointed,
        uncheckpointed_bytes: recovered.uncheckpointed_bytes,
        last_checkpoint_ms: now_ms,
        pending_deletions: VecDeque::new(),
        first_dirty: options.first_dirty_offset.min(end),
        kept_from: i64::MAX,
        uncleanable: None,
        closed: false,
        abandoned: false,
    };
    replay::rebuild_producers(&loader, &mut state, permit)?;
    state.epochs.truncate_start(first);
    let reports =
        if may_have_reports || loss.is_some() { reports::read(loader.disk(), loader.dir())? } else { BTreeSet::new() };
    skips::prune(loader.disk(), loader.dir(), &mut skips, state.start)?;
    Ok(Loaded { state, unsynced: syncs.files, loss, reports, skips })
}
