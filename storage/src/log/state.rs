//! The state that a log's lock protects.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::LogResources;
use super::anchors::Anchors;
use super::epochs::Epochs;
use super::write::staging::Staging;
use crate::cache::tail::Tail;
use crate::commit::group_commit::SyncBatch;
use crate::commit::journal::StagedWrite;
use crate::config::{Durability, LogConfig};
use crate::io::DiskFile;
use crate::producer::state::ProducerState;
use crate::segment::Segment;
use crate::segment::cursor::Expected;
use crate::segment::reader::View;
use crate::segment::writer::SegmentWriter;

/// A file with changes that no completed sync covers.
#[derive(Debug)]
pub(super) struct Unsynced {
    pub(super) file: Arc<dyn DiskFile>,
    /// [`State::changes`] at the file's latest change.
    pub(super) change: u64,
}

/// A deleted segment whose files are kept for in-flight reads.
#[derive(Debug)]
pub(super) struct DeletedSegment {
    pub(super) due_ms: i64,
    pub(super) segment: Arc<Segment>,
}

/// The mutable state of a log.
///
/// ```text
///        recovery_point              written         end
/// -------------|------------------------|-------------|
/// checkpointed | in the segment files   | staged      |
/// ```
///
/// Invariants:
/// - `start <= end` and `recovery_point <= written <= end`; `written == end` when nothing is staged.
/// - Segments do not overlap, and the writer's segment is the last.
/// - With [`Durability::Fsync`], `durable == synced`: everything below is synced or in the journal.
/// - With [`Durability::PageCache`], `durable` covers everything in the files or in the journal.
#[derive(Debug)]
pub(super) struct State {
    pub(super) config: Arc<LogConfig>,
    pub(super) sealed: BTreeMap<i64, Arc<Segment>>,
    pub(super) writer: SegmentWriter,
    pub(super) anchors: Anchors,
    /// The log start offset.
    pub(super) start: i64,
    /// The log end offset.
    pub(super) end: i64,
    /// Everything below this offset is in the segment files.
    pub(super) written: i64,
    /// The data between `written` and `end`.
    pub(super) staging: Staging,
    /// Everything below this offset may be acknowledged.
    pub(super) durable: i64,
    /// Everything below this offset is synced or in the journal.
    pub(super) synced: i64,
    /// Everything below this offset is checkpointed.
    pub(super) recovery_point: i64,
    pub(super) epochs: Epochs,
    pub(super) found_end: super::recovery::FoundEnd,
    /// Whether `epochs` covers every batch. The metadata log does not keep it up.
    pub(super) has_all_epochs: bool,
    /// The content of the leader epoch file, if known.
    pub(super) epochs_on_disk: Option<Epochs>,
    pub(super) producers: ProducerState,
    /// Offsets of the producer snapshots on disk.
    pub(super) snapshots: BTreeSet<i64>,
    /// Offset of the newest snapshot that this process has synced, or -1.
    pub(super) durable_snapshot: i64,
    pub(super) tail: Tail,
    /// Counts appends and truncations.
    pub(super) changes: u64,
    /// [`State::changes`] at the last truncation. A sync that started earlier is ignored.
    pub(super) truncated_at: u64,
    /// A truncation is changing the files, while this state still describes the log before it.
    pub(super) is_truncating: bool,
    /// No batch from this offset on belongs to a transaction.
    pub(super) transactions_end: i64,
    pub(super) unsynced: Vec<Unsynced>,
    /// The active segment must be synced before new data is acknowledged.
    pub(super) needs_startup_sync: bool,
    /// The history number in this log's journal entries. It changes whenever the segments are modified other than by an
    /// append.
    pub(super) history: u64,
    /// Wall-clock time of the oldest unsynced append.
    pub(super) unsynced_since_ms: Option<i64>,
    /// With page-cache durability: `flush.messages` was reached, and the durable end waits for a sync.
    pub(super) flushing: bool,
    /// The durable end has advanced, but the listener has not been notified yet.
    pub(super) notify_pending: bool,
    /// Group commit should sync the written data, even though no append waits for it.
    pub(super) sync_requested: bool,
    /// Segments sealed since the last checkpoint: their indexes are not synced, and they may still have padding.
    pub(super) uncheckpointed: Vec<Arc<Segment>>,
    /// Bytes appended since the last checkpoint.
    pub(super) uncheckpointed_bytes: u64,
    pub(super) last_checkpoint_ms: i64,
    pub(super) pending_deletions: VecDeque<DeletedSegment>,
    /// The first offsets not yet compacted.
    pub(super) first_dirty: i64,
    /// Retention deletes no segment that has this offset or a later one.
    pub(super) kept_from: i64,
    /// Why the log cannot be compacted.
    pub(super) uncleanable: Option<String>,
    /// The log accepts no more appends.
    pub(super) closed: bool,
    /// The log has dropped its staged data and its files, so a read cannot tell what it held.
    pub(super) abandoned: bool,
}

impl State {
    /// Replaces the producer state. The new one is counted first, so the account never forgets a producer of both.
    pub(super) fn set_producers(&mut self, mut producers: ProducerState, resources: &LogResources) {
        producers.set_account(resources.producer_account().cloned());
        self.producers = producers;
    }

    /// Returns the segment that contains `offset`, or else the first one after it.
    pub(super) fn segment_at(&self, offset: i64) -> Arc<Segment> {
        if offset >= self.writer.segment.base_offset {
            return self.writer.segment.clone();
        }
        let floor = self.sealed.range(..=offset).next_back();
        let found = floor.or_else(|| self.sealed.range(offset..).next());
        found.map_or_else(|| self.writer.segment.clone(), |(_, segment)| segment.clone())
    }

    /// Returns the segment after the one at `base_offset`.
    pub(super) fn segment_after(&self, base_offset: i64) -> Option<Arc<Segment>> {
        let next = self.sealed.range(base_offset.saturating_add(1)..).next();
        let last = &self.writer.segment;
        next.map(|(_, segment)| segment).or_else(|| (last.base_offset > base_offset).then_some(last)).cloned()
    }

    /// Returns what the batches in a segment's file must agree with.
    pub(super) fn expected(&self, segment: &Segment) -> Expected {
        let next = self.segment_after(segment.base_offset);
        let end_offset = next.map_or(self.written, |next| next.base_offset.min(self.written));
        let epochs = if self.has_all_epochs { self.epochs.covering(segment.base_offset..end_offset) } else { &[] };
        Expected { end_offset, last_anchor: self.anchors.last_up_to(end_offset), epochs: epochs.to_vec() }
    }

    /// Returns the base offset of the oldest segment.
    pub(super) fn first_base_offset(&self) -> i64 {
        self.sealed.values().next().unwrap_or(&self.writer.segment).base_offset
    }

    /// Returns the base offset of the next segment, or the log end offset.
    pub(super) fn end_of(&self, segment: &Segment) -> i64 {
        self.segment_after(segment.base_offset).map_or(self.end, |next| next.base_offset)
    }

    /// Returns whether the segment is still part of the open log.
    pub(super) fn contains(&self, segment: &Segment) -> bool {
        !self.closed && std::ptr::eq(&*self.segment_at(segment.base_offset), segment)
    }

    /// Iterates over all segments, oldest first.
    pub(super) fn segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.sealed.values().chain(std::iter::once(&self.writer.segment))
    }

    /// Returns a view of the segment if it is active or still has staged data. The indexes of such a segment must not
    /// be rebuilt.
    pub(super) fn active_view(&self, segment: &Arc<Segment>) -> Option<View> {
        if Arc::ptr_eq(segment, &self.writer.segment) {
            return Some(self.writer.view());
        }
        self.staging.has_data_for(segment).then(|| View {
            segment: segment.clone(),
            end: segment.size(),
            summary: segment.summary().unwrap_or_default(),
            pending_offsets: Vec::new(),
            pending_times: Vec::new(),
            sealed: false,
        })
    }

    /// Returns the leader epochs from the log start offset on. The stored epochs may start earlier.
    pub(super) fn readable_epochs(&self) -> Epochs {
        let mut epochs = self.epochs.clone();
        epochs.truncate_start(self.start);
        epochs
    }

    /// Returns the total size of all segments in bytes.
    pub(super) fn size(&self) -> u64 {
        self.segments().map(|segment| segment.size()).sum()
    }

    /// Records that a file has unsynced changes.
    pub(super) fn mark_unsynced(&mut self, file: &Arc<dyn DiskFile>, now_ms: i64) {
        self.unsynced_since_ms.get_or_insert(now_ms);
        let change = self.changes;
        match self.unsynced.iter_mut().find(|unsynced| Arc::ptr_eq(&unsynced.file, file)) {
            Some(unsynced) => unsynced.change = change,
            None => self.unsynced.push(Unsynced { file: file.clone(), change }),
        }
    }

    /// Returns whether appends wait for group commit, or eventually will.
    pub(super) fn waits_for_syncs(&self) -> bool {
        // Kafka's maximum, `i64::MAX`, and anything above it mean never.
        self.config.durability == Durability::Fsync || self.config.flush_messages < i64::MAX.unsigned_abs()
    }

    /// Returns the offset from which the tail cache must keep batches, because no file has them yet.
    pub(super) fn pinned(&self) -> i64 {
        if self.staging.is_idle() { i64::MAX } else { self.written }
    }

    /// Returns the offset below which everything is in a segment file or in the journal.
    fn stored_end(&self) -> i64 {
        self.staging.first_unjournaled().unwrap_or(self.end)
    }

    /// Updates the durable end after an append. Returns whether group commit has work to do.
    pub(super) fn on_append(&mut self) -> bool {
        if self.staging.is_idle() {
            self.written = self.end;
        }
        if self.config.durability == Durability::PageCache {
            let unsynced = u64::try_from(self.end.saturating_sub(self.synced)).unwrap_or(0);
            self.flushing |= unsynced >= self.config.flush_messages;
        }
        self.advance_durable();
        self.requires_sync() || self.staging.first_unjournaled().is_some()
    }

    /// Returns whether written data must be synced before it is acknowledged.
    fn requires_sync(&self) -> bool {
        self.config.durability == Durability::Fsync || self.flushing
    }

    /// Advances the durable end as far as the durability mode allows.
    pub(super) fn advance_durable(&mut self) {
        let end = if self.requires_sync() { self.synced } else { self.stored_end() };
        self.durable = self.durable.max(end);
        self.debug_check_offsets();
    }

    fn debug_check_offsets(&self) {
        let Self { start, end, written, durable, synced, recovery_point, .. } = self;
        debug_assert!(
            start <= end && recovery_point <= written && written <= end && durable <= end && synced <= end,
            "start {start}, recovery point {recovery_point}, written {written}, synced {synced}, durable {durable}, end {end}"
        );
        debug_assert!(
            !self.staging.has_unstored_below(*durable.max(synced)),
            "acknowledged records are in a file or in the journal"
        );
        debug_assert!(self.abandoned || !self.staging.is_idle() || written == end, "records are staged or written");
        debug_assert!(
            self.sealed.last_key_value().is_none_or(|(base, _)| *base < self.writer.segment.base_offset),
            "the active segment is not the last"
        );
    }

    /// Checks the invariants that only a truncation, a checkpoint or the removal of segments can break.
    pub(super) fn debug_check_structure(&self) {
        self.debug_check_offsets();
        debug_assert!(self.first_dirty <= self.end, "only stored offsets count as compacted");
        debug_assert!(self.durable_snapshot <= self.end, "the durable snapshot is within the log");
        debug_assert!(self.snapshots.last().is_none_or(|at| *at <= self.end), "no snapshot covers truncated records");
        debug_assert!(
            self.epochs.entries().last().is_none_or(|(_, start)| *start <= self.end),
            "no leader epoch starts after the log end"
        );
    }

    /// Returns the files to sync and the resulting durable end, or `None` if there is nothing to do. `staged` is the
    /// data that must also be written to the journal.
    pub(super) fn sync_batch(&mut self, staged: Vec<StagedWrite>) -> Option<SyncBatch> {
        let should_sync = self.sync_requested || self.requires_sync();
        let files = if should_sync { &self.unsynced[..] } else { &[] };
        if files.is_empty() && staged.is_empty() {
            return None;
        }
        Some(SyncBatch {
            files: files.iter().map(|unsynced| unsynced.file.clone()).collect(),
            whole: files.len() == self.unsynced.len(),
            end: match staged.is_empty() {
                true => self.stored_end(),
                false => self.staging.first_unjournaled_in_flight().unwrap_or(self.end),
            },
            generation: self.changes,
            staged,
        })
    }

    /// Applies a sync batch that has completed successfully.
    pub(super) fn complete(&mut self, batch: &SyncBatch) {
        if batch.generation < self.truncated_at {
            return;
        }
        debug_assert!(batch.end <= self.end, "a sync covers only what was appended before it began");
        if !batch.staged.is_empty() {
            self.staging.mark_journaled(batch.end);
        }
        if batch.whole {
            self.unsynced.retain(|unsynced| unsynced.change > batch.generation);
            self.synced = self.synced.max(batch.end);
        }
        self.clear_sync_requests();
        self.advance_durable();
    }

    /// Clears the pending sync requests if no unsynced file remains.
    pub(super) fn clear_sync_requests(&mut self) {
        if self.unsynced.is_empty() {
            (self.unsynced_since_ms, self.sync_requested) = (None, false);
            self.flushing &= self.staging.first_unjournaled().is_some();
        }
    }

    /// Returns the active segment's roll jitter, which keeps logs from rolling all at once. It is a deterministic
    /// fraction of `segment.jitter.ms` that differs per log and segment.
    pub(super) fn jitter_ms(&self, log_hash: u64) -> i64 {
        let max_jitter_ms = self.config.segment_jitter_ms.min(self.config.segment_ms).max(0).unsigned_abs();
        if max_jitter_ms == 0 {
            return 0;
        }
        let mixed = (log_hash ^ self.writer.segment.base_offset.unsigned_abs()).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        i64::try_from((mixed >> 17) % max_jitter_ms).unwrap_or(0)
    }
}
