//! Log compaction: selects the cleanable segments and swaps in the result.
//!
//! A compacted segment replaces its source segments in four steps, each durable before the next:
//! 1. It is written and synced as `.cleaned`. Recovery deletes such a file.
//! 2. It is renamed to `.swap`. From here on, recovery completes the replacement.
//! 3. The source segments are renamed to `.deleted`.
//! 4. The `.swap` suffix is removed.
//!
//! Indexes are renamed before their `.log` file, so that it never appears without them.

use std::{io, sync::Arc};

use goatq_protocol::record::{Limits, memory_limit};

use super::compact::cleaner::{CleanError, Cleaner, CleanerStats, Selection, last_batches};
use super::compact::map::OffsetMap;
use super::compact::transactions::Transactions;
use crate::config::LogConfig;
use crate::error::{LogError, ReadError};
use crate::io::block_on::block_on;
use crate::io::is_resource_exhausted;
use crate::log::state::State;
use crate::log::{AbortedTxn, Cleanable, CompactOptions, Compacted, Log};
use crate::segment::cursor::{Cursor, HEADER_WINDOW, ScanError};
use crate::segment::format::Suffix;
use crate::segment::unindexed::header_timestamp;
use crate::segment::writer::{IndexBuilder, SegmentWriter};
use crate::segment::{Segment, relative};

/// A sealed segment and its end offset.
pub(super) type SegmentWithEnd = (Arc<Segment>, i64);

/// The cleanable segments of a log, split into clean and dirty.
struct CleanableSegments {
    /// Already compacted.
    clean: Vec<SegmentWithEnd>,
    /// Not compacted yet.
    dirty: Vec<SegmentWithEnd>,
    first_dirty: i64,
    /// The change counter at the last truncation. Another truncation invalidates the offset map.
    truncated_at: u64,
}

impl Log {
    /// Returns how much there is to compact. Returns `None` if the cleanup policy excludes compaction, no segment is
    /// eligible, or the log is [uncleanable](Self::uncleanable). Blocks.
    pub fn cleanable(&self, now_ms: i64, high_watermark: i64) -> Option<Cleanable> {
        let config = self.config();
        let durable = {
            let state = self.state.lock();
            if !config.cleanup_policy.compact || state.uncleanable.is_some() || self.is_compaction_paused() {
                return None;
            }
            state.synced
        };
        let parts = self.parts(&config, now_ms, high_watermark.min(durable)).ok()?;
        let bytes = |segments: &[SegmentWithEnd]| segments.iter().map(|(segment, _)| segment.size()).sum::<u64>();
        let clean = bytes(&parts.clean);
        let dirty = bytes(&parts.dirty);
        if dirty == 0 {
            return None;
        }
        let dirty_ratio = dirty as f64 / (clean + dirty) as f64;
        let limit = now_ms.saturating_sub(config.max_compaction_lag_ms);
        let overdue = |(segment, _): &SegmentWithEnd| first_timestamp(segment).is_some_and(|first| first < limit);
        let due = dirty_ratio > config.min_cleanable_dirty_ratio || (limit > 0 && parts.dirty.iter().any(overdue));
        Some(Cleanable { dirty_ratio, due })
    }

    /// Returns how far the oldest cleanable segment is past `max.compaction.lag.ms`, or 0. Blocks.
    pub fn compaction_delay_ms(&self, now_ms: i64, high_watermark: i64) -> i64 {
        let config = self.config();
        let limit = now_ms.saturating_sub(config.max_compaction_lag_ms);
        if limit <= 0 {
            return 0;
        }
        let Ok(parts) = self.parts(&config, now_ms, high_watermark) else { return 0 };
        let oldest = parts.dirty.iter().filter_map(|(segment, _)| first_timestamp(segment)).min();
        oldest.map_or(0, |oldest| limit.saturating_sub(oldest).max(0))
    }

    /// Returns whether records from `offset` on may have replaced earlier ones, which a truncation there would not
    /// bring back. Only the batches tell, because the log may be the copy of a compacted one. The result holds under
    /// [`Self::hold_compaction`]. Blocks.
    pub fn may_lose_values_at(&self, offset: i64) -> bool {
        let is_compacted = self.config().cleanup_policy.compact || offset < self.first_dirty_offset();
        is_compacted && !self.has_all_records_below(offset).unwrap_or(false)
    }

    fn has_all_records_below(&self, end: i64) -> Result<bool, ScanError> {
        let mut state = self.settled_state();
        self.write_all_staged(&mut state)?;
        let mut next = state.start;
        let segments: Vec<Arc<Segment>> = state.segments().filter(|it| it.base_offset < end).cloned().collect();
        drop(state);
        for segment in segments {
            let mut cursor = Cursor::new(segment.log.get()?, segment.base_offset, 0, segment.size(), HEADER_WINDOW);
            while next < end
                && let Some(found) = block_on(cursor.next())?
            {
                if found.header.base_offset > next || found.header.record_count <= found.header.last_offset_delta {
                    return Ok(false);
                }
                next = next.max(found.header.next_offset());
            }
        }
        Ok(next >= end)
    }

    /// Returns why the log is uncleanable, if it is. Compaction stays off until the log is reopened.
    pub fn uncleanable(&self) -> Option<String> {
        self.state.lock().uncleanable.clone()
    }

    /// Selects the sealed segments that lie entirely below the high watermark, the durable end and any open
    /// transaction, and that are older than `min.compaction.lag.ms`.
    fn parts(&self, config: &LogConfig, now_ms: i64, high_watermark: i64) -> Result<CleanableSegments, LogError> {
        let (sealed, bound, first_dirty, truncated_at) = {
            let mut state = self.settled_state();
            self.check_writable(&state)?;
            let stable = state.producers.first_unstable_offset(high_watermark).unwrap_or(i64::MAX);
            let bound = high_watermark.min(stable);
            (sealed_with_ends(&state), bound, state.first_dirty, state.truncated_at)
        };
        let lowest = sealed.first().map_or(0, |(segment, _)| segment.base_offset);
        // Ignore a checkpointed dirty offset that is out of range.
        let in_range = sealed.last().is_some_and(|(_, end)| (lowest..=*end).contains(&first_dirty));
        let first_dirty = if in_range { first_dirty } else { lowest };
        let mut parts = CleanableSegments { clean: Vec::new(), dirty: Vec::new(), first_dirty, truncated_at };
        for (segment, end) in sealed {
            if end <= first_dirty {
                parts.clean.push((segment, end));
            } else if end > bound || self.within_min_compaction_lag(config, &segment, now_ms)? {
                break;
            } else {
                parts.dirty.push((segment, end));
            }
        }
        Ok(parts)
    }

    fn within_min_compaction_lag(
        &self,
        config: &LogConfig,
        segment: &Arc<Segment>,
        now_ms: i64,
    ) -> Result<bool, LogError> {
        if config.min_compaction_lag_ms <= 0 {
            return Ok(false);
        }
        let reader = self.resources.reader(config);
        let view = block_on(reader.view(segment))?;
        let cutoff_ms = now_ms.saturating_sub(config.min_compaction_lag_ms - 1);
        Ok(!block_on(reader.is_older(&view, cutoff_ms, now_ms))?)
    }

    /// Runs one compaction over as much of the dirty section as fits in the offset map. Does nothing unless the cleanup
    /// policy includes compaction. Corrupt data stops the run and makes the log [uncleanable](Self::uncleanable).
    /// Blocks.
    pub fn compact(&self, options: CompactOptions<'_>) -> Result<Compacted, LogError> {
        self.compact_within(options, 0, false)
    }

    /// Like [`Self::compact`], for a topic with this `max.message.bytes`. A batch that the cleaner cannot process
    /// within its [`memory_limit`] makes the log uncleanable. With `keeps_tombstones`, no tombstone or transaction
    /// marker expires.
    pub(crate) fn compact_within(
        &self,
        options: CompactOptions<'_>,
        max_message_bytes: usize,
        keeps_tombstones: bool,
    ) -> Result<Compacted, LogError> {
        self.compact_delayed(options, max_message_bytes, (!keeps_tombstones).then_some(0))
    }

    /// Like [`Self::compact_within`], at a time that may be `delay_ms` behind. New delete horizons are that much later,
    /// so they still hold once the clock is corrected. With `None`, no tombstone or transaction marker expires.
    pub fn compact_delayed(
        &self,
        options: CompactOptions<'_>,
        max_message_bytes: usize,
        delay_ms: Option<i64>,
    ) -> Result<Compacted, LogError> {
        let _compaction = self.compaction.lock();
        let config = self.config();
        let mut done = Compacted { first_dirty_offset: self.first_dirty_offset(), ..Compacted::default() };
        if !config.cleanup_policy.compact || self.uncleanable().is_some() || self.is_compaction_paused() {
            return Ok(done);
        }
        // Checkpoint first. Producer and transaction state must not depend on batches that get removed, so the newest
        // snapshot has to be later than them. Also, recovery allows offset gaps only below the recovery point.
        self.checkpoint_after_writes(options.now_ms)?;
        let recovery_point = self.recovery_point();
        let parts = self.parts(&config, options.now_ms, options.high_watermark.min(recovery_point))?;
        // Deleting the log waits for this run, so the throttle also checks whether to abort.
        let CompactOptions { throttle: caller_throttle, now_ms, map_bytes, seed, .. } = options;
        let truncated_at = parts.truncated_at;
        let can_continue = |state: &State| {
            self.check_writable(state).is_ok()
                && state.truncated_at == truncated_at
                && state.config.cleanup_policy.compact
        };
        let mut throttle =
            |bytes| caller_throttle(bytes) && can_continue(&self.state.lock()) && !self.is_compaction_paused();
        let mut cleaner = Cleaner {
            keeps_tombstones: delay_ms.is_none(),
            delete_retention_ms: config.delete_retention_ms.saturating_add(delay_ms.unwrap_or(0)),
            ..self.cleaner(now_ms, max_message_bytes, &mut throttle)
        };
        match self.compact_parts(&config, parts, &mut cleaner, map_bytes, seed) {
            Ok(Some(first_dirty)) => {
                let mut state = self.settled_state();
                if state.truncated_at == truncated_at {
                    state.first_dirty = first_dirty.max(state.start);
                    self.wake();
                }
                done.first_dirty_offset = state.first_dirty;
            }
            Ok(None) | Err(CleanError::Stopped) => self.check_writable(&self.state.lock())?,
            Err(CleanError::Read(error)) => return Err(self.on_compaction_read_error(error, truncated_at)?),
            Err(CleanError::Write(error)) if is_resource_exhausted(&error) => return Err(LogError::Io(error)),
            Err(CleanError::Write(error)) => {
                self.check_writable(&self.state.lock())?;
                return Err(LogError::Io(self.poison("compaction", error)));
            }
            Err(error @ CleanError::TooLarge { .. }) => {
                tracing::error!(log = %self.name, reason = %error, "marking the log uncleanable");
                self.state.lock().uncleanable = Some(error.to_string());
                return Err(LogError::Io(io::Error::other(error)));
            }
            Err(CleanError::Build(error)) => return Err(LogError::Io(io::Error::other(error))),
        }
        let CleanerStats { bytes_before, bytes_after, records_before, records_after } = cleaner.stats;
        Ok(Compacted { bytes_before, bytes_after, records_before, records_after, ..done })
    }

    pub(super) fn cleaner<'a>(
        &'a self,
        now_ms: i64,
        max_message_bytes: usize,
        throttle: &'a mut dyn FnMut(u64) -> bool,
    ) -> Cleaner<'a> {
        let state = self.state.lock();
        Cleaner {
            log: self,
            now_ms,
            keeps_tombstones: true,
            delete_retention_ms: state.config.delete_retention_ms,
            limits: Limits { max_decompressed_bytes: state.config.max_decompressed_bytes },
            memory_limit: memory_limit(max_message_bytes),
            last_batches: last_batches(&state.producers),
            epoch_starts: state.epochs.starts(),
            throttle,
            stats: CleanerStats::default(),
        }
    }

    /// Handles a failed read. Corruption makes the log uncleanable, unless the log was truncated or closed meanwhile.
    fn on_compaction_read_error(&self, error: ReadError, truncated_at: u64) -> Result<LogError, LogError> {
        let mut state = self.settled_state();
        self.check_writable(&state)?;
        let error = LogError::from(error);
        if let LogError::Damaged(reason) = &error
            && state.truncated_at == truncated_at
        {
            tracing::error!(log = %self.name, %reason, "compaction found corrupt data; marking the log uncleanable until it is repaired or reopened");
            state.uncleanable = Some(reason.to_string());
        }
        Ok(error)
    }

    /// Runs both passes. Returns the new first dirty offset, or `None` if there was nothing to do or the log changed
    /// concurrently.
    fn compact_parts(
        &self,
        config: &LogConfig,
        parts: CleanableSegments,
        cleaner: &mut Cleaner<'_>,
        map_bytes: usize,
        seed: u64,
    ) -> Result<Option<i64>, CleanError> {
        let mut map = OffsetMap::new(map_bytes, seed);
        let mut txns = Transactions::default();
        let mut mapped_to = parts.first_dirty;
        let truncated_at = parts.truncated_at;
        for (segment, end) in &parts.dirty {
            let mapped = self.aborted_in(segment.base_offset, *end).and_then(|aborted| {
                txns.add_aborted(aborted);
                cleaner.map_segment(segment, parts.first_dirty, &mut map, &mut txns)
            });
            if self.has_deleted(segment, truncated_at) {
                txns = Transactions::default();
                continue;
            }
            let fully_mapped = mapped?;
            mapped_to =
                if fully_mapped { *end } else { map.latest().map_or(mapped_to, |latest| latest + 1).max(mapped_to) };
            if !fully_mapped {
                break;
            }
        }
        if mapped_to <= parts.first_dirty {
            return Ok(None);
        }
        let segments = parts.clean.into_iter().chain(parts.dirty);
        let segments = segments.filter(|(segment, _)| segment.base_offset < mapped_to).collect();
        let mut txns = Transactions::default();
        for mut group in groups(segments, config.segment_limit()) {
            while let Some((first, _)) = group.first() {
                match self.rewrite(&group, cleaner, (Selection::Latest(&map), &mut txns), truncated_at) {
                    Ok(true) => break,
                    Err(error @ CleanError::Write(_)) => return Err(error),
                    // The rest of the group now starts the log.
                    _ if self.has_deleted(first, truncated_at) => txns = Transactions::default(),
                    stopped => return stopped.map(|_| None),
                }
                group.retain(|(segment, _)| !self.has_deleted(segment, truncated_at));
            }
        }
        Ok(Some(mapped_to))
    }

    /// Returns whether retention has deleted the segment. It does not wait for a run, which continues with the rest.
    fn has_deleted(&self, segment: &Segment, truncated_at: u64) -> bool {
        let state = self.state.lock();
        state.truncated_at == truncated_at && segment.base_offset < state.first_base_offset()
    }

    /// Replaces a group of segments with one that has the selected records. Returns false if the log changed meanwhile.
    pub(super) fn rewrite(
        &self,
        group: &[SegmentWithEnd],
        cleaner: &mut Cleaner<'_>,
        (selection, txns): (Selection<'_>, &mut Transactions),
        truncated_at: u64,
    ) -> Result<bool, CleanError> {
        let end = group.last().map_or(0, |(_, end)| *end);
        if self.state.lock().producers.missed_from.is_some() {
            return Ok(false);
        }
        let is_verified = group.iter().all(|(segment, _)| segment.trusts_txns_from(0));
        let mut with_txns = Vec::with_capacity(group.len());
        for (segment, end) in group {
            let mut aborted = self.aborted_in(segment.base_offset, *end)?;
            if matches!(selection, Selection::Chosen(_)) {
                // These go into the new index as they are, and an index lists the markers of its own segment.
                aborted.retain(|txn| txn.last_offset < *end);
            }
            with_txns.push((segment.clone(), aborted));
        }
        let base_offset = group.first().map_or(0, |(segment, _)| segment.base_offset);
        let segment = Segment::new(&self.resources.files, &self.dir, base_offset, 0, Suffix::Cleaned);
        segment.remove().map_err(CleanError::Write)?;
        if is_verified && !group.iter().any(|(segment, _)| segment.has_suspect_indexes()) {
            segment.set_verified_txns(&[]);
        }
        let builder = IndexBuilder::new(base_offset, self.config().index_interval_bytes);
        let out = SegmentWriter::new(Arc::new(segment), builder, (0, 0), cleaner.now_ms);
        let written = out.segment.clone();
        // If the removal fails, the next startup cleans up.
        let cleaned = cleaner.clean(&with_txns, end, selection, txns, out).inspect_err(|_| drop(written.remove()))?;
        // The cleaner stops where the next segment starts, and would drop the batches that an outdated one hides.
        if !group.iter().all(|(segment, _)| self.has_intact_end(segment).unwrap_or(false)) {
            return cleaned.remove().map(|_| false).map_err(CleanError::Write);
        }
        self.replace_segments(group, &cleaned, truncated_at, cleaner.now_ms).map_err(CleanError::Write)
    }

    /// Returns the aborted transactions that overlap an offset range.
    pub(in crate::log) fn aborted_in(&self, from: i64, to: i64) -> Result<Vec<AbortedTxn>, CleanError> {
        Ok(block_on(self.aborted_transactions(from, to))?)
    }

    /// Replaces a group of segments with their compacted segment. Returns false if any of them is gone or the log has
    /// been truncated since `truncated_at`.
    pub(in crate::log) fn replace_segments(
        &self,
        group: &[SegmentWithEnd],
        cleaned: &Arc<Segment>,
        truncated_at: u64,
        now_ms: i64,
    ) -> io::Result<bool> {
        inherit_age(group, cleaned);
        cleaned.sync_now()?;
        let _structure = self.structure.lock();
        let unchanged = {
            let state = self.state.lock();
            let is_present = |(segment, _): &SegmentWithEnd| {
                state.sealed.get(&segment.base_offset).is_some_and(|current| Arc::ptr_eq(current, segment))
            };
            !state.closed && state.truncated_at == truncated_at && group.iter().all(is_present)
        };
        if !unchanged {
            cleaned.remove()?;
            return Ok(false);
        }
        let end = group.last().map_or(cleaned.base_offset, |(_, end)| *end);
        let ended = {
            let mut state = self.state.lock();
            self.write_all_staged(&mut state)?;
            self.end_history(&mut state)?
        };
        self.detach_from_journal(&ended)?;
        // Recovery from an older snapshot would need batches that compaction removes: a producer's last batches if a
        // crash loses its newer ones, or the marker of a transaction that was open at the snapshot.
        if !self.repairing.is_set() || self.config().cleanup_policy.compact {
            // Producer state that waits for a repair has no later snapshot.
            if self.state.lock().producers.missed_from.is_none() {
                self.remove_snapshots(|offset| offset < end)?;
            }
        }
        self.purge_pending_at(group.iter().map(|(segment, _)| segment.base_offset))?;
        // The next startup completes an interrupted swap, regardless of later appends or compactions. Poison the
        // directory so that there are none.
        self.swap(group, cleaned).map_err(|error| self.poison("segment swap", error))?;
        let mut state = self.state.lock();
        for (segment, _) in group {
            state.sealed.remove(&segment.base_offset);
            state.uncheckpointed.retain(|other| !Arc::ptr_eq(other, segment));
            self.schedule_deletion(&mut state, segment.clone(), now_ms);
        }
        state.sealed.insert(cleaned.base_offset, cleaned.clone());
        self.derived.lock().reset();
        // The tail cache must not serve removed records.
        state.tail.drop_before(end);
        debug_assert!(end <= state.end_of(cleaned), "a rewritten segment does not overlap the next one");
        debug_assert!(
            self.repairing.is_set() || !(0..end).contains(&state.durable_snapshot),
            "a durable snapshot follows compacted records"
        );
        state.debug_check_structure();
        drop(state);
        self.drop_snapshots();
        Ok(true)
    }

    /// Runs steps 2 to 4 of the module documentation.
    fn swap(&self, group: &[SegmentWithEnd], cleaned: &Segment) -> io::Result<()> {
        let disk = self.resources.disk().as_ref();
        cleaned.rename_durably(disk, &self.dir, Suffix::Swap)?;
        for (segment, _) in group {
            segment.rename_deleted(&self.dir)?;
        }
        disk.sync_dir(&self.dir)?;
        cleaned.rename_durably(disk, &self.dir, Suffix::None)
    }
}

/// Carries the time of the last append over to a rewritten segment: records without timestamps expire by it.
fn inherit_age(group: &[SegmentWithEnd], cleaned: &Segment) {
    // After any failure the segment counts as new, which only delays retention.
    let times: Option<Vec<i64>> = group.iter().map(|(segment, _)| segment.modified_ms().ok()?).collect();
    let Some(modified_ms) = times.into_iter().flatten().max() else { return };
    cleaned.touch(modified_ms);
    if let Err(error) = cleaned.log.get().and_then(|file| file.set_modified_ms(modified_ms)) {
        tracing::debug!(%error, "could not set the modification time of a rewritten segment");
    }
}

/// Returns the sealed segments with their end offsets.
pub(super) fn sealed_with_ends(state: &State) -> Vec<SegmentWithEnd> {
    let ends = state.segments().skip(1).map(|segment| segment.base_offset);
    state.sealed.values().cloned().zip(ends).collect()
}

/// Returns the timestamp of the first batch or, if it has none, the time of the last append.
fn first_timestamp(segment: &Segment) -> Option<i64> {
    let file = segment.log.get().ok()?;
    let mut cursor = Cursor::new(file, segment.base_offset, 0, segment.size(), HEADER_WINDOW);
    let found = block_on(cursor.next()).ok()??;
    Some(header_timestamp(&found.header)).filter(|first| *first >= 0).or_else(|| segment.modified_ms().ok()?)
}

/// Groups adjacent segments whose combined size and offset range fit in one segment.
fn groups(segments: Vec<SegmentWithEnd>, limit: u64) -> Vec<Vec<SegmentWithEnd>> {
    let mut groups: Vec<Vec<SegmentWithEnd>> = Vec::new();
    let mut size = 0;
    for (segment, end) in segments {
        let fits = groups.last().and_then(|group| group.first()).is_some_and(|(first, _)| {
            size + segment.size() <= limit && relative(first.base_offset, end.saturating_sub(1)).is_some()
        });
        match groups.last_mut() {
            Some(group) if fits => group.push((segment.clone(), end)),
            _ => {
                size = 0;
                groups.push(vec![(segment.clone(), end)]);
            }
        }
        size += segment.size();
    }
    groups
}
