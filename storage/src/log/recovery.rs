//! Segment recovery: finds the log end and rebuilds the indexes of uncheckpointed data.
//!
//! - After a clean shutdown, only the last segment is scanned, from its last index entry.
//! - Otherwise the scan starts at the recovery point. Data before it was synced and checkpointed. After it, the prefix
//!   with valid CRCs is kept. The remainder, including later segments, was never acknowledged and is truncated.
//! - Corruption before the recovery point is bit rot. It is left in place for a repair, and the data after it is
//!   kept. If the recovery point is unknown, all corruption is treated this way. So is corruption that ends below the
//!   saved high watermark of a synced log, because those batches were complete.
//! - Unreadable data is left in place too, unless it ends the segment past the recovery point. A replicated log is then
//!   truncated, and any other fails to open.
//!
//! If the truncation may remove more than an unacknowledged append, the loss is recorded first ([`loss`]), and the
//! intact batches are set aside.
//!
//! Recovered data that is not checkpointed must be synced before the log is exposed. [`PendingSyncs`] collects those
//! files, so that many logs can be synced together.

pub(super) mod checkpoint;
mod jumps;
pub(super) mod loss;
pub(super) mod open;
pub(super) mod recycled;
pub(crate) mod repair;
pub(super) mod replay;
pub(super) mod restart;
pub(super) mod start_marker;

use std::{collections::BTreeMap, sync::Arc};

use goatq_protocol::record::BATCH_HEADER_LEN;

use super::epochs::Epochs;
use super::files;
use super::write::run::BLOCK;
use crate::cache::files::FileSlot;
use crate::config::Durability;
use crate::error::OpenError;
use crate::io::DiskFile;
use crate::io::block_on::block_on;
use crate::segment::Segment;
use crate::segment::cursor::{Cursor, FULL_SCAN_WINDOW, HEADER_WINDOW, ScanError, ScannedBatch};
use crate::segment::index::Entry;
use crate::segment::index::offset::OffsetEntry;
use crate::segment::index::sparse::{Prefix, bisect_valid_prefix, entry_at, valid_prefix};
use crate::segment::index::time::TimeEntry;
use crate::segment::unindexed::header_timestamp;
use crate::segment::writer::{IndexBuilder, SegmentWriter};
use loss::Loss;
use open::{Inventory, Loader, OpenHints, Unsynced};

/// Approximate number of index entries to verify against their batches.
const PROBES: u64 = 4;

/// The syncs that recovery leaves to its caller.
#[derive(Debug, Default)]
pub(super) struct PendingSyncs {
    /// Files to sync before the log is exposed.
    pub(super) files: Unsynced,
    /// Recovery found only checkpointed data and so did not sync the active segment, although a killed process or this
    /// recovery may have truncated it. It must be synced before new data is acknowledged.
    pub(super) needs_startup_sync: bool,
}

/// The recovered segments of a log. They are durable once [`PendingSyncs::files`] are synced.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) sealed: BTreeMap<i64, Arc<Segment>>,
    pub(super) writer: SegmentWriter,
    pub(super) end: i64,
    pub(super) epochs: Epochs,
    pub(super) found_end: FoundEnd,
    /// Sealed segments whose indexes were rebuilt.
    pub(super) uncheckpointed: Vec<Arc<Segment>>,
    /// The number of bytes scanned.
    pub(super) uncheckpointed_bytes: u64,
    pub(super) syncs: PendingSyncs,
    /// The data loss detected, if any.
    pub(super) loss: Option<Loss>,
}

/// What recovery learned about the end of a log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FoundEnd {
    pub(super) offset: i64,
    /// The latest epoch in the epoch file. Later ones come from batches alone.
    pub(super) saved_epoch: Option<i32>,
    /// The latest epoch before recovery truncated them.
    pub(super) epoch: Option<i32>,
    /// See [`Log::unconfirmed_from`](super::Log::unconfirmed_from).
    pub(super) unconfirmed_from: Option<i64>,
}

/// How much of a segment recovery trusts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trust {
    /// Below this offset, index entries are trusted.
    pub(super) below: i64,
    /// Corruption at or after this offset ends the log. Earlier corruption is skipped.
    pub(super) truncate_from: i64,
    /// The batches below this offset were synced. Corruption among them does not end the log if more batches follow.
    pub(super) synced: i64,
    /// An offset at which a batch is known to end. It reveals a base offset that is too high.
    pub(super) batch_end: Option<i64>,
}

impl Trust {
    /// Returns whether the corruption at the cursor covers only synced offsets, and an intact batch follows.
    fn is_amid_synced(&self, cursor: &Cursor) -> std::io::Result<bool> {
        let mut ahead = cursor.clone();
        let has_more = cursor.floor() < self.synced && block_on(ahead.resync())?;
        Ok(has_more && matches!(block_on(ahead.next()), Ok(Some(next)) if next.header.base_offset <= self.synced))
    }

    fn refutes_gap(&self, found: &ScannedBatch, floor: i64) -> bool {
        let header = &found.header;
        header.base_offset > floor && self.batch_end.is_some_and(|end| floor < end && end < header.next_offset())
    }
}

/// The result of scanning a segment.
#[derive(Debug)]
pub(super) struct Scanned {
    pub(super) writer: SegmentWriter,
    /// The offset after the last batch.
    pub(super) end: i64,
    outcome: ScanOutcome,
    unconfirmed_from: Option<i64>,
    /// The index files were truncated, or lack entries below the recovery point.
    reindexed: bool,
    scanned_bytes: u64,
}

/// Mutually consistent prefixes of a segment's offset index and time index.
type TrustedPrefixes = (Prefix<OffsetEntry>, Prefix<TimeEntry>);

impl Loader<'_> {
    /// Returns whether everything below `end` is known to be durable without another sync.
    fn is_durable_up_to(&self, end: i64) -> bool {
        self.options.clean || self.options.recovery_point.is_some_and(|point| point >= end)
    }

    fn trust(&self, next_base: Option<i64>, hints: &OpenHints) -> Trust {
        let (below, truncate_from) = match (self.options.clean, self.options.recovery_point) {
            (true, _) => (i64::MAX, i64::MAX),
            (false, Some(point)) => (point, point),
            (false, None) => (0, i64::MAX),
        };
        let synced = self.synced_end(hints);
        let batch_end = next_base.or(self.options.recovery_point.max(hints.high_watermark));
        Trust { below, truncate_from, synced, batch_end }
    }

    fn synced_end(&self, hints: &OpenHints) -> i64 {
        if self.options.config.durability == Durability::Fsync { hints.high_watermark.unwrap_or(0) } else { 0 }
    }

    /// Scans a segment from its last trusted index entry and rebuilds the remaining entries in memory. The index files
    /// keep only the trusted ones.
    pub(super) fn scan(&self, segment: Arc<Segment>, trust: Trust, epochs: &mut Epochs) -> Result<Scanned, OpenError> {
        let len = segment.size();
        let base_offset = segment.base_offset;
        let file = segment.log.get()?;
        // The probes are small and scattered, and each would otherwise trigger kernel read-ahead.
        file.no_read_ahead();
        let (mut writer, index_truncated) = self.resume(segment, trust.below)?;
        let start = writer.size();
        let entries = writer.offset_entries();
        let mut checkpointed_entries = entries;
        let window = if trust.below == i64::MAX { HEADER_WINDOW } else { FULL_SCAN_WINDOW };
        let mut cursor = Cursor::new(file, base_offset, start, len, window);
        let mut scanned = ScanOutcome::default();
        let has_epochs = self.options.topic_id.is_some() && epochs.latest().is_some();
        let epochs_end = if has_epochs { trust.below } else { 0 };
        let mut unconfirmed_from = None;
        loop {
            let position = cursor.position();
            let floor = cursor.floor();
            let error = match block_on(cursor.next_verified()) {
                Ok(None) => break,
                Ok(Some(found)) if (position > start || start == 0) && trust.refutes_gap(&found, floor) => {
                    ScanError::Invalid { position, reason: "the base offset is too high".to_owned() }
                }
                Ok(Some(found)) => {
                    if !learn_epoch(epochs, epochs_end, &cursor, &found) && self.options.topic_id.is_some() {
                        writer.segment.condition.lock().is_suspect = true;
                    }
                    let is_unconfirmed = floor >= trust.below && is_discontinuous(epochs, &found, floor);
                    unconfirmed_from = is_unconfirmed.then_some(floor);
                    writer.record_written(found.position, &found.header)?;
                    if found.header.last_offset() < trust.below {
                        checkpointed_entries = writer.offset_entries();
                    }
                    continue;
                }
                Err(ScanError::Io(error)) => return Err(error.into()),
                Err(error @ ScanError::Invalid { .. }) => error,
            };
            let is_unreadable = cursor.is_unreadable();
            cursor.rewind(position, floor);
            // Zeros can be padding only past the checkpointed data.
            if floor >= trust.below && block_on(cursor.is_at_padding(BLOCK))? {
                writer.segment.set_padded(true);
                break;
            }
            let path = writer.segment.log.path();
            tracing::warn!(path = %path.display(), offset = floor, %error, "recovery found a corrupt or incomplete batch; truncating the log there if it is past the recovery \
             point, otherwise skipping it");
            scanned.truncated = floor >= trust.truncate_from && !is_unreadable && !trust.is_amid_synced(&cursor)?;
            if scanned.truncated {
                break;
            }
            writer.segment.condition.lock().is_suspect = true;
            if !block_on(cursor.resync())? {
                if is_unreadable && floor >= trust.below {
                    scanned.unreadable_tail = Some(format!("cannot read {}: {error}", path.display()));
                    scanned.truncated = true;
                    break;
                }
                scanned.corrupt_tail = true;
                break;
            }
        }
        let scanned_bytes = writer.size().saturating_sub(start);
        let reindexed = index_truncated || checkpointed_entries != entries;
        Ok(Scanned { writer, end: cursor.floor(), outcome: scanned, unconfirmed_from, reindexed, scanned_bytes })
    }

    /// Returns a writer positioned before the batch of the last trusted index entry, or at the segment start if there
    /// is none. Truncates the index files after that entry, and also returns whether this removed anything.
    fn resume(&self, segment: Arc<Segment>, below: i64) -> Result<(SegmentWriter, bool), OpenError> {
        let interval = self.options.config.index_interval_bytes;
        let resumed = match self.trusted_prefixes(&segment, below) {
            Err(OpenError::Io(error)) if !crate::io::is_resource_exhausted(&error) => {
                tracing::warn!(segment = %segment.log.path().display(), %error, "rebuilding unreadable segment indexes");
                None
            }
            resumed => resumed?.filter(|prefixes| self.has_right_last_time(&segment, prefixes)),
        };
        let (offsets, times) = resumed.as_ref().map_or((0, 0), |(offsets, times)| (offsets.entries, times.entries));
        let mut truncated = truncate_index::<OffsetEntry>(&segment.offset_index, offsets)?;
        truncated |= truncate_index::<TimeEntry>(&segment.time_index, times)?;
        let Some((Prefix { last: Some(entry), .. }, Prefix { last: time, .. })) = resumed else {
            let builder = IndexBuilder::new(segment.base_offset, interval);
            segment.set_size(0);
            return Ok((SegmentWriter::new(segment, builder, (0, 0), self.now_ms), truncated));
        };
        let builder = IndexBuilder::resume(segment.base_offset, interval, entry, time);
        let mut first = Cursor::new(segment.log.get()?, segment.base_offset, 0, segment.size(), BATCH_HEADER_LEN);
        let first = block_on(first.next()).ok().flatten();
        segment.set_size(u64::try_from(entry.position).unwrap_or(0));
        let mut writer = SegmentWriter::new(segment, builder, (offsets, times), self.now_ms);
        writer.first_timestamp = first.map(|found| header_timestamp(&found.header));
        Ok((writer, truncated))
    }

    /// Returns the trusted, mutually consistent prefixes of both indexes. Samples a few entries, and reads all of them
    /// only if the samples do not match the batches.
    fn trusted_prefixes(&self, segment: &Arc<Segment>, below: i64) -> Result<Option<TrustedPrefixes>, OpenError> {
        let base = segment.base_offset;
        let (Some(offsets), Some(times)) = (existing(&segment.offset_index)?, existing(&segment.time_index)?) else {
            return Ok(None);
        };
        let len = segment.size();
        let is_valid = |entry: &OffsetEntry| {
            let inside = u64::try_from(entry.position).is_ok_and(|position| position < len);
            inside && base.saturating_add(i64::from(entry.relative_offset)) < below
        };
        let bisected = bisect_valid_prefix(offsets.as_ref(), is_valid)?;
        if let Some(entry) = bisected.last {
            let times =
                bisect_valid_prefix(times.as_ref(), |time: &TimeEntry| time.relative_offset <= entry.relative_offset)?;
            if self.index_matches(segment, offsets.as_ref(), (&bisected, &times))? {
                return Ok(Some((bisected, times)));
            }
        }
        let offsets_all = valid_prefix(offsets.as_ref(), is_valid)?;
        let Some(entry) = offsets_all.last else { return Ok(None) };
        let times = valid_prefix(times.as_ref(), |time: &TimeEntry| time.relative_offset <= entry.relative_offset)?;
        let is_match = self.index_matches(segment, offsets.as_ref(), (&offsets_all, &times))?;
        Ok(is_match.then_some((offsets_all, times)))
    }

    /// Returns whether sampled offset index entries point to batches, none of them newer than the last time index
    /// entry. Samples the last entry and several earlier ones, because the last time entry can be far back if
    /// timestamps do not increase.
    fn index_matches(
        &self,
        segment: &Arc<Segment>,
        file: &dyn DiskFile,
        (offsets, times): (&Prefix<OffsetEntry>, &Prefix<TimeEntry>),
    ) -> Result<bool, OpenError> {
        let log = segment.log.get()?;
        let newest = times.last.map_or(-1, |time| time.timestamp);
        let step = (offsets.entries / PROBES).max(1);
        let numbers = (0..offsets.entries).rev().step_by(usize::try_from(step).unwrap_or(usize::MAX));
        for number in numbers {
            let Some(entry) = entry_at::<OffsetEntry>(file, number)? else { return Ok(false) };
            let Ok(position) = u64::try_from(entry.position) else { return Ok(false) };
            let mut cursor = Cursor::new(log.clone(), segment.base_offset, position, segment.size(), BATCH_HEADER_LEN);
            let Ok(Some(found)) = block_on(cursor.next()) else { return Ok(false) };
            let is_match = found.header.last_offset() == segment.base_offset + i64::from(entry.relative_offset);
            // Batches with timestamps require time index entries. If there are none, the time index was lost.
            if !is_match || found.header.max_timestamp > newest {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether a segment that is about to be deleted contains a valid batch.
    fn has_batches(&self, inventory: &Inventory, base_offset: i64) -> Result<bool, OpenError> {
        let file = self.segment(inventory, base_offset, 0).log.get()?;
        self.has_batch_after(file, base_offset, 0, base_offset)
    }

    /// Removes the files of a segment. If it may have batches, records the loss and sets them aside.
    fn drop_segment(
        &self,
        inventory: &mut Inventory,
        base_offset: i64,
        loss: &mut Option<Loss>,
    ) -> Result<(), OpenError> {
        let segment = self.segment(inventory, base_offset, 0);
        if !matches!(self.has_batches(inventory, base_offset), Ok(false)) {
            self.note_loss(loss, Loss::default())?;
            self.set_aside(&segment)?;
        }
        segment.remove()?;
        inventory.segments.remove(&base_offset);
        inventory.txns.remove(&base_offset);
        Ok(())
    }

    /// Creates the first, empty segment of a log.
    fn begin_at(&self, base_offset: i64) -> Result<SegmentWriter, OpenError> {
        let segment = self.segment(&Inventory::default(), base_offset, 0);
        segment.log.get_or_create()?.truncate(0)?;
        let builder = IndexBuilder::new(base_offset, self.options.config.index_interval_bytes);
        Ok(SegmentWriter::new(segment, builder, (0, 0), self.now_ms))
    }
}

/// Adds a batch's leader epoch to `epochs`, which are complete below `known_end`. Returns whether the two agree.
fn learn_epoch(epochs: &mut Epochs, known_end: i64, cursor: &Cursor, found: &ScannedBatch) -> bool {
    let epoch = found.header.partition_leader_epoch;
    let offset = found.header.base_offset;
    if offset >= known_end && Some(epoch) > epochs.latest() {
        epochs.assign(likely_epoch(epochs, cursor, found), offset);
    }
    epochs.at(offset).is_none_or(|known| known == epoch)
}

/// Returns the epoch of the batch before the cursor, or the next batch's if that is lower. No CRC covers an epoch, but
/// epochs never decrease.
fn likely_epoch(epochs: &Epochs, cursor: &Cursor, found: &ScannedBatch) -> i32 {
    let epoch = found.header.partition_leader_epoch;
    let next = block_on(cursor.clone().next_verified()).ok().flatten().map(|next| next.header.partition_leader_epoch);
    next.filter(|next| (epochs.latest().unwrap_or(0)..epoch).contains(next)).unwrap_or(epoch)
}

/// Returns whether a batch follows a gap or begins a leader epoch.
fn is_discontinuous(epochs: &Epochs, found: &ScannedBatch, floor: i64) -> bool {
    found.header.base_offset > floor || epochs.at(floor - 1) != Some(found.header.partition_leader_epoch)
}

/// Opens an index file, if it exists.
fn existing(slot: &Arc<FileSlot>) -> Result<Option<Arc<dyn DiskFile>>, OpenError> {
    match slot.get() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        file => {
            let file = file?;
            file.no_read_ahead();
            Ok(Some(file))
        }
    }
}

fn truncate_index<E: Entry>(slot: &Arc<FileSlot>, entries: u64) -> Result<bool, OpenError> {
    let Some(file) = existing(slot)? else { return Ok(false) };
    let len = entries * E::SIZE as u64;
    let longer = file.len()? != len;
    if longer {
        file.truncate(len)?;
    }
    Ok(longer)
}

#[derive(Debug, Default)]
struct ScanOutcome {
    /// The scan stopped at corruption that ends the log. Everything after it is discarded.
    truncated: bool,
    /// The file ends in corrupt bytes that must be kept.
    corrupt_tail: bool,
    /// The error, if the scan was truncated because the disk cannot read the rest of the file.
    unreadable_tail: Option<String>,
}

/// Returns the base offset of the first segment that must be scanned.
fn first_segment_to_scan(loader: &Loader<'_>, inventory: &Inventory) -> Option<i64> {
    let segments = &inventory.segments;
    match (loader.options.clean, loader.options.recovery_point) {
        (true, _) => segments.keys().next_back().copied(),
        (false, Some(point)) => {
            // Include a segment that ends exactly at the recovery point: it may have been trimmed since.
            segments.range(..point).next_back().or_else(|| segments.iter().next()).map(|(base, _)| *base)
        }
        (false, None) => segments.keys().next().copied(),
    }
}

/// Returns whether the segment at `base_offset` continues the log at `end`. If not, the data in between never reached
/// the disk.
fn follows(loader: &Loader<'_>, inventory: &Inventory, base_offset: i64, end: i64) -> std::io::Result<bool> {
    let is_checkpointed = loader.options.clean || loader.options.recovery_point.is_none_or(|at| base_offset <= at);
    Ok(is_checkpointed || base_offset == end || loader.is_jump(inventory, end, base_offset)?)
}

/// Recovers the segments of a log.
pub(super) fn recover(
    loader: &Loader<'_>,
    inventory: &mut Inventory,
    hints: &OpenHints,
) -> Result<Recovered, OpenError> {
    let saved = read_epochs(loader, inventory)?;
    let found_end = FoundEnd { saved_epoch: saved.as_ref().and_then(Epochs::latest), ..FoundEnd::default() };
    let mut epochs = saved.map_or_else(|| replay::rebuild_epochs(loader, inventory), Ok)?;
    let mut parts = RecoveredParts { loss: inventory.loss, found_end, ..RecoveredParts::default() };
    let Some(scan_from) = first_segment_to_scan(loader, inventory) else {
        let start = loader.options.log_start_offset;
        parts.dir_changed = true;
        return finish(loader, parts, (loader.begin_at(start)?, start), epochs);
    };
    for (base, len) in inventory.segments.range(..scan_from) {
        parts.sealed.insert(*base, loader.segment(inventory, *base, *len));
    }
    let to_scan: Vec<(i64, u64)> = inventory.segments.range(scan_from..).map(|(base, len)| (*base, *len)).collect();
    let mut last = None::<Scanned>;
    for (index, (base, len)) in to_scan.iter().enumerate() {
        if let Some(previous) = &last
            && (previous.outcome.truncated
                || !(*base <= loader.synced_end(hints) || follows(loader, inventory, *base, previous.end)?))
        {
            for (base, _) in to_scan[index..].iter().rev() {
                tracing::warn!(dir = %loader.dir().display(), base, "removing segment past the recovered log end offset");
                loader.drop_segment(inventory, *base, &mut parts.loss)?;
            }
            parts.dir_changed = true;
            break;
        }
        if let Some(previous) = last.take() {
            parts.seal(previous)?;
        }
        let next_base = to_scan.get(index + 1).map(|(base, _)| *base);
        let trust = loader.trust(next_base, hints);
        let mut scanned = loader.scan(loader.segment(inventory, *base, *len), trust, &mut epochs)?;
        if scanned.outcome.truncated && next_base.is_some_and(|at| inventory.anchors.confirms_end(scanned.end, at)) {
            // The journal has restored every batch. The rest is padding whose write was torn and whose trim was lost.
            scanned.outcome = ScanOutcome::default();
            scanned.writer.segment.set_padded(true);
        }
        let is_short = |end| scanned.outcome.truncated || inventory.anchors.lacks_batches(scanned.end, end);
        if next_base.is_some_and(|end| scanned.end < end && end <= trust.synced && is_short(end)) {
            let corrupt_tail = !scanned.writer.segment.is_padded();
            scanned.outcome = ScanOutcome { corrupt_tail, ..ScanOutcome::default() };
            scanned.writer.segment.condition.lock().is_suspect = true;
        }
        if let Some(error) = &scanned.outcome.unreadable_tail {
            if hints.high_watermark.is_none() {
                // There is no other copy, and the disk may yet return this one.
                return Err(std::io::Error::other(error.clone()).into());
            }
            loader.note_loss(&mut parts.loss, Loss { until: Some(scanned.end + 1) })?;
        }
        parts.uncheckpointed_bytes += scanned.scanned_bytes;
        last = Some(scanned);
    }
    let Some(last) = last else { return Err(std::io::Error::other("recovery scanned no segment").into()) };
    parts.found_end.unconfirmed_from = last.unconfirmed_from;
    let end = recover_log_end(loader, last, hints, &mut parts)?;
    finish(loader, parts, end, epochs)
}

/// Loads the leader epoch file, including entries past the recovery point. Those are safe: a checkpoint writes them
/// only after syncing their batches, and a truncation removes them before touching a batch. The batches alone do not
/// show where an epoch started once compaction or retention has removed its first ones.
fn read_epochs(loader: &Loader<'_>, inventory: &Inventory) -> Result<Option<Epochs>, OpenError> {
    let Some(mut epochs) = files::read_epochs(loader.disk(), loader.dir())? else {
        return Ok(None);
    };
    // No read checks the batches before the first entry, so none would notice that it starts too late. If the file is
    // empty, the scan adds the first entry near the recovery point.
    let first_start = epochs.entries().first().map(|(_, start)| *start).or(loader.options.recovery_point);
    if let Some((start, (&base, &len))) = first_start.zip(inventory.segments.first_key_value())
        && start > base.max(loader.options.log_start_offset)
    {
        let mut cursor = Cursor::new(loader.segment(inventory, base, len).log.get()?, base, 0, len, BATCH_HEADER_LEN);
        if matches!(block_on(cursor.next()), Ok(Some(first)) if first.header.base_offset < start) {
            let mut earlier = replay::rebuild_epochs(loader, inventory)?;
            earlier.truncate_end(start);
            epochs.splice(&earlier, start);
        }
    }
    Ok(Some(epochs))
}

/// The recovered parts of a log, excluding its active segment.
#[derive(Debug, Default)]
struct RecoveredParts {
    sealed: BTreeMap<i64, Arc<Segment>>,
    uncheckpointed: Vec<Arc<Segment>>,
    uncheckpointed_bytes: u64,
    /// Files to sync.
    files: Vec<Arc<dyn DiskFile>>,
    /// Files were created or removed, so the directory needs a sync.
    dir_changed: bool,
    found_end: FoundEnd,
    /// The data loss detected, if any.
    loss: Option<Loss>,
}

impl RecoveredParts {
    fn seal(&mut self, scanned: Scanned) -> Result<(), OpenError> {
        let mut writer = scanned.writer;
        writer.segment.trim()?;
        writer.seal()?;
        if scanned.outcome.corrupt_tail {
            // Keep the corrupt bytes in range, so that readers get an error instead of silently skipping them.
            writer.segment.set_size(writer.segment.log.get()?.len()?);
        }
        self.files.extend(writer.segment.files()?);
        self.uncheckpointed.push(writer.segment.clone());
        self.sealed.insert(writer.segment.base_offset, writer.segment);
        Ok(())
    }
}

/// Truncates invalid data from the last segment. A corrupt tail below the recovery point is kept instead, and appends
/// continue in a new segment above all acknowledged offsets.
fn recover_log_end(
    loader: &Loader<'_>,
    mut last: Scanned,
    hints: &OpenHints,
    parts: &mut RecoveredParts,
) -> Result<(SegmentWriter, i64), OpenError> {
    if let Some(point) = loader.options.recovery_point.filter(|point| last.outcome.corrupt_tail && *point > last.end) {
        loader.note_loss(&mut parts.loss, Loss { until: Some(point) })?;
        parts.seal(last)?;
        return Ok((loader.begin_at(point)?, point));
    }
    let segment = last.writer.segment.clone();
    let file = segment.log.get()?;
    let size = last.writer.size();
    // Zero padding in the last block can stay, because the next write starts there.
    let allowed = if segment.is_padded() { size.next_multiple_of(BLOCK) } else { size };
    let longer = !(size..=allowed).contains(&file.len()?);
    if longer {
        if !segment.is_padded() && loader.has_batch_after(file.clone(), segment.base_offset, size, last.end)? {
            loader.note_loss(&mut parts.loss, Loss::default())?;
            loader.set_aside_from(&segment, size)?;
        }
        file.truncate(size)?;
    }
    if last.reindexed {
        last.writer.write_indexes()?;
        parts.files.extend(segment.files()?);
        parts.dir_changed = true;
    } else if longer || !(loader.is_durable_up_to(last.end) || hints.synced.contains(&segment.base_offset)) {
        parts.files.push(file);
    }
    Ok((last.writer, last.end))
}

fn finish(
    loader: &Loader<'_>,
    mut parts: RecoveredParts,
    (mut writer, mut end): (SegmentWriter, i64),
    mut epochs: Epochs,
) -> Result<Recovered, OpenError> {
    let start = loader.options.log_start_offset;
    let epoch_count = epochs.entries().len();
    let found_end = FoundEnd { offset: end, epoch: epochs.latest(), ..parts.found_end };
    if end < start {
        // All remaining data is below the log start offset, so restart the log there. The epochs of the missing records
        // before it are unknown.
        for segment in parts.sealed.values().rev().chain(std::iter::once(&writer.segment)) {
            segment.remove()?;
        }
        (parts, end) = (RecoveredParts { dir_changed: true, loss: parts.loss, ..RecoveredParts::default() }, start);
        writer = loader.begin_at(start)?;
        epochs.truncate_end(i64::MIN);
    }
    if let Some(point) = loader.options.recovery_point.filter(|point| *point > end) {
        loader.note_loss(&mut parts.loss, Loss { until: Some(point) })?;
    }
    epochs.truncate_end(end);
    if epochs.entries().len() < epoch_count {
        files::write_epochs(loader.disk(), loader.dir(), &epochs)?;
    }
    writer.segment.reserve(&loader.options.config)?;
    let has_uncheckpointed = !loader.is_durable_up_to(end);
    if has_uncheckpointed && writer.size() == 0 {
        parts.files.push(writer.segment.log.get()?);
    }
    // A clean shutdown, or a checkpoint above the segment's base offset, has already synced its directory entries.
    let point = loader.options.recovery_point;
    let dir_synced = loader.options.clean || point.is_some_and(|point| point > writer.segment.base_offset);
    if parts.dir_changed || !dir_synced {
        parts.files.push(loader.disk().open_dir(loader.dir())?);
    }
    let RecoveredParts { sealed, uncheckpointed, uncheckpointed_bytes, files, loss, .. } = parts;
    let syncs = PendingSyncs { files, needs_startup_sync: !has_uncheckpointed };
    Ok(Recovered { sealed, writer, end, epochs, found_end, uncheckpointed, uncheckpointed_bytes, syncs, loss })
}
