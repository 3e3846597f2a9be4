//! Rebuilds the state that derives from a log's batches: producer state, and leader epochs if their file is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::{io, ops::Range, path::Path, sync::Arc};

use goatq_protocol::record::{Batch, BatchHeader, control::EndTxnMarker};

use super::TrustedPrefixes;
use super::open::{Inventory, Loader};
use crate::config::LogConfig;
use crate::error::{OpenError, ReadError};
use crate::io::block_on::block_on;
use crate::io::is_resource_exhausted;
use crate::log::LogResources;
use crate::log::anchors::Anchors;
use crate::log::derived::txn_scan::is_filler;
use crate::log::epochs::Epochs;
use crate::log::state::State;
use crate::log::write::append::end_marker;
use crate::log::{AbortedTxn, files};
use crate::producer::account::LoadPermit;
use crate::producer::state::{EndMarker, ProducerState};
use crate::segment::cursor::{Cursor, Expected, HEADER_WINDOW, ScanError};
use crate::segment::index::txn;
use crate::segment::reader::View;
use crate::segment::{IndexSummary, Segment};

impl Loader<'_> {
    /// Returns whether the batches confirm the last time index entry, from which a writer takes the maximum timestamp.
    pub(super) fn has_right_last_time(&self, segment: &Arc<Segment>, (offsets, times): &TrustedPrefixes) -> bool {
        let view = View {
            segment: segment.clone(),
            end: segment.size(),
            summary: IndexSummary { offset_entries: offsets.entries, ..IndexSummary::default() },
            pending_offsets: Vec::new(),
            pending_times: Vec::new(),
            sealed: false,
        };
        let reader = self.resources.reader(&self.options.config);
        let is_right = times.last.is_none_or(|last| block_on(reader.confirms(&view, last)).unwrap_or(false));
        // Recovery may rewrite the blocks that are now cached.
        segment.offset_index.content_changed();
        is_right
    }
}

/// Rebuilds the producer state of a newly opened log from a snapshot and the batches after it.
///
/// Every snapshot up to the log end is valid, because one that covers records lost in a crash is removed before the
/// next append. The transaction indexes are durable only up to the recovery point, so they are rebuilt from there.
pub(in crate::log) fn rebuild_producers(
    loader: &Loader<'_>,
    state: &mut State,
    permit: &mut LoadPermit<'_>,
) -> Result<(), OpenError> {
    let dir = loader.dir();
    let end = state.end;
    let first = state.first_base_offset();
    let checkpointed = match (loader.options.clean, loader.options.recovery_point) {
        (true, _) => end,
        (false, Some(point)) => point.min(end),
        (false, None) => first,
    };
    let checkpointed = checkpointed.max(first);
    // Remove snapshots past the log end, or they would look valid once the log grows past them again.
    let outdated = state.snapshots.split_off(&end.saturating_add(1));
    if !outdated.is_empty() {
        outdated.iter().try_for_each(|offset| files::remove_snapshot(loader.disk(), dir, *offset))?;
        loader.disk().sync_dir(dir)?;
    }
    let files = LogFiles::of(loader.resources, dir, state);
    let (from, mut producers) = files.load_snapshot(checkpointed, permit)?;
    producers.date_by_timestamps();
    if from > checkpointed {
        // Only the snapshot has the producers whose records were deleted, and only the batches have the transactions.
        files.replay(&mut ProducerState::default(), first, checkpointed, permit)?;
        files.replay(&mut producers, from, i64::MAX, permit)?;
    } else {
        // Past the recovery point, the transaction index may have entries for records lost in a crash. Leave
        // checkpointed entries untouched, because nothing would sync them again.
        files.replay(&mut producers, from, checkpointed, permit)?;
    }
    state.producers = producers;
    state.writer.segment.trust_txns_from(end)?;
    if let Some(offset) = state.producers.missed_from {
        state.segment_at(offset).condition.lock().is_suspect = true;
    }
    if loader.options.clean && from == end {
        state.durable_snapshot = end;
    }
    Ok(())
}

/// What a replay or a truncation needs of a log's state, so that it can work without the lock.
pub(in crate::log) struct LogFiles<'a> {
    resources: &'a LogResources,
    dir: &'a Path,
    snapshots: BTreeSet<i64>,
    config: Arc<LogConfig>,
    pub(in crate::log) anchors: Anchors,
    /// Oldest first, including the active one.
    pub(in crate::log) segments: Vec<Arc<Segment>>,
    pub(in crate::log) active: View,
    pub(in crate::log) end: i64,
}

impl<'a> LogFiles<'a> {
    pub(in crate::log) fn of(resources: &'a LogResources, dir: &'a Path, state: &State) -> Self {
        debug_assert!(state.staging.is_idle(), "the files have all batches");
        Self {
            resources,
            dir,
            snapshots: state.snapshots.clone(),
            config: state.config.clone(),
            anchors: state.anchors.clone(),
            segments: state.segments().cloned().collect(),
            active: state.writer.view(),
            end: state.end,
        }
    }

    /// Derives the producer state at the log's end. See [`Self::replay`].
    pub(in crate::log) fn producers(&self, reindex_from: i64) -> io::Result<ProducerState> {
        let permit = &mut LoadPermit::default();
        let (from, mut producers) = self.load_snapshot(self.end, permit)?;
        self.replay(&mut producers, from, reindex_from, permit)?;
        Ok(producers)
    }

    /// Loads the snapshot to start from and returns it with its offset. Prefers the newest one up to `checkpointed`,
    /// then the next one above. Returns empty state if there is none. A snapshot below the first segment misses the
    /// batches deleted since, so it would refuse their producers' next ones.
    fn load_snapshot(&self, checkpointed: i64, permit: &mut LoadPermit<'_>) -> io::Result<(i64, ProducerState)> {
        let first = self.segments[0].base_offset;
        let inside = self.snapshots.range(first..=checkpointed.max(first)).rev();
        let after = self.snapshots.range(checkpointed.max(first).saturating_add(1)..);
        let mut found = (first, ProducerState::default());
        for offset in inside.chain(after).copied().filter(|offset| *offset <= self.end) {
            if let Some(producers) = files::read_snapshot(self.resources.disk().as_ref(), self.dir, offset, permit)? {
                found = (offset, producers);
                break;
            }
        }
        found.1.set_account(self.resources.producer_account().cloned());
        Ok(found)
    }

    /// Applies the batches from offset `from` on to `producers`. Rewrites the transaction index entries whose abort
    /// markers are at or after `reindex_from`.
    pub(in crate::log) fn replay(
        &self,
        producers: &mut ProducerState,
        from: i64,
        reindex_from: i64,
        permit: &mut LoadPermit<'_>,
    ) -> io::Result<()> {
        let segments = &self.segments;
        let first = segments.iter().rposition(|segment| segment.base_offset <= from).unwrap_or(0);
        for (index, segment) in segments.iter().enumerate().skip(first) {
            let successor = segments[index..].iter().find(|next| next.base_offset > segment.base_offset);
            let end = successor.map_or(i64::MAX, |next| next.base_offset);
            let offsets = from.max(segment.base_offset)..end.min(self.end);
            let mut listed = Vec::new();
            if !offsets.is_empty() {
                block_on(segment.read_listed_txns(&(offsets.start..i64::MAX), offsets.end, &mut listed));
            }
            if end > reindex_from {
                segment.distrust_txns();
                // If the segment is sealed at the recovery point, no later recovery looks at this index again.
                if truncate_txn_index(segment, reindex_from)? && self.end <= reindex_from {
                    segment.txn_index.get()?.sync_now()?;
                }
            }
            if offsets.is_empty() {
                continue;
            }
            let listed = listed.into_iter().map(|txn| (txn.last_offset, txn)).collect();
            // Recovery may have passed over a corrupt batch.
            let verified_from = if segment.condition.lock().is_sound() { reindex_from } else { i64::MAX };
            let mut run = SegmentReplay { files: self, producers, offsets, verified_from, listed, aborted: Vec::new() };
            match block_on(run.read(segment, permit)) {
                Ok(()) => {}
                Err(ReadError::Io(error)) if is_resource_exhausted(&error) => return Err(error),
                Err(error) => run.on_missed(segment, &error),
            }
            run.skip_to(run.offsets.end);
            run.aborted.retain(|txn| txn.last_offset >= reindex_from);
            if !run.aborted.is_empty() {
                segment.add_aborted(&run.aborted)?;
            }
        }
        Ok(())
    }
}

/// The replay of one segment.
struct SegmentReplay<'a> {
    files: &'a LogFiles<'a>,
    producers: &'a mut ProducerState,
    /// The offsets that remain.
    offsets: Range<i64>,
    /// Recovery has verified the CRCs from here on.
    verified_from: i64,
    /// The entries of the transaction index, by the offset of their marker.
    listed: BTreeMap<i64, AbortedTxn>,
    aborted: Vec<AbortedTxn>,
}

impl SegmentReplay<'_> {
    async fn read(&mut self, segment: &Arc<Segment>, permit: &mut LoadPermit<'_>) -> Result<(), ReadError> {
        let reader = self.files.resources.reader(&self.files.config);
        let cursor = if self.offsets.start <= segment.base_offset {
            Cursor::new(segment.log.get()?, segment.base_offset, 0, segment.size(), HEADER_WINDOW)
        } else {
            let is_active = Arc::ptr_eq(segment, &self.files.active.segment);
            let view = if is_active { self.files.active.clone() } else { reader.view(segment).await? };
            reader.seek(&view, self.offsets.start, HEADER_WINDOW).await?
        };
        let last_anchor = self.files.anchors.last_up_to(self.offsets.end);
        let mut cursor = cursor.expecting(Expected { end_offset: self.offsets.end, last_anchor, epochs: Vec::new() });
        loop {
            let position = cursor.position();
            let floor = cursor.floor();
            match self.next(&mut cursor).await {
                Ok(None) => return Ok(()),
                Ok(Some((header, _))) if header.base_offset < self.offsets.start || is_filler(&header) => {}
                Ok(Some((header, marker))) => {
                    self.skip_to(header.base_offset);
                    self.offsets.start = header.next_offset();
                    if header.has_producer_id() {
                        self.aborted.extend(self.producers.replay(&header, marker));
                        permit.cover(self.producers.len());
                    }
                }
                Err(ScanError::Io(error)) => return Err(error.into()),
                Err(error) => {
                    self.on_missed(segment, &error);
                    cursor.rewind(position, floor);
                    if !cursor.resync().await? {
                        return Ok(());
                    }
                }
            }
        }
    }

    async fn next(&self, cursor: &mut Cursor) -> Result<Option<(BatchHeader, Option<EndMarker>)>, ScanError> {
        let Some(found) = cursor.next().await? else { return Ok(None) };
        let mut marker = None;
        if found.header.is_control() {
            marker = Batch::parse(cursor.load(&found).await?).ok().and_then(|batch| end_marker(&batch));
        } else if (self.offsets.start..self.verified_from).contains(&found.header.base_offset) {
            cursor.check_crc(&found).await?;
        }
        Ok(Some((found.header, marker)))
    }

    fn on_missed(&mut self, segment: &Segment, error: &dyn std::fmt::Display) {
        if self.producers.missed_from.is_none() && !self.offsets.is_empty() {
            let offset = self.offsets.start;
            tracing::warn!(segment = %segment.log.path().display(), offset, %error, "producer state is incomplete until this segment is repaired");
            self.producers.missed_from = Some(offset);
            // If the error was transient, verifying the segment completes the state.
            segment.set_suspect_indexes(true);
        }
    }

    /// Passes offsets without batches. If the index lists an abort marker there, its entry stays and its transaction
    /// ends.
    fn skip_to(&mut self, end: i64) {
        for (offset, txn) in self.listed.range(self.offsets.start..end.max(self.offsets.start)) {
            self.aborted.push(*txn);
            let producer = self.producers.describe_one(txn.producer_id);
            let Some(producer) = producer.filter(|producer| producer.current_txn_start_offset >= txn.first_offset)
            else {
                continue;
            };
            let marker = EndTxnMarker { committed: false, coordinator_epoch: producer.coordinator_epoch };
            if let Ok(mut batch) = marker.to_batch(txn.producer_id, producer.producer_epoch, producer.last_timestamp)
                && batch.assign(*offset, 0).is_ok()
            {
                self.producers.replay(batch.header(), end_marker(&batch));
            }
        }
    }
}

/// Truncates a transaction index at the first entry that is corrupt or whose marker is at or after `from`. Returns
/// whether there was one.
fn truncate_txn_index(segment: &Segment, from: i64) -> io::Result<bool> {
    if !segment.has_txns() {
        return Ok(false);
    }
    let file = segment.txn_index.get_or_create()?;
    let mut buffer = vec![0; txn::ENTRY_SIZE * 1024];
    let mut valid_len = 0;
    'file: loop {
        // Entries that cannot be read are rebuilt like lost ones.
        let read = file.read_at(&mut buffer, valid_len).unwrap_or(0);
        for entry in buffer[..read].as_chunks::<{ txn::ENTRY_SIZE }>().0 {
            match txn::decode(entry) {
                Some(aborted) if aborted.last_offset < from => valid_len += txn::ENTRY_SIZE as u64,
                _ => break 'file,
            }
        }
        if read < buffer.len() {
            break;
        }
    }
    let is_longer = file.len()? != valid_len;
    if is_longer {
        file.truncate(valid_len)?;
    }
    Ok(is_longer)
}

/// Rebuilds the leader epochs from the batches. Skips a segment if the next one starts in the same epoch.
pub(in crate::log) fn rebuild_epochs(loader: &Loader<'_>, inventory: &Inventory) -> Result<Epochs, OpenError> {
    let segments: Vec<(i64, u64)> = inventory.segments.iter().map(|(base, len)| (*base, *len)).collect();
    let cursor = |(base, len): (i64, u64)| -> Result<Cursor, OpenError> {
        let segment = loader.segment(inventory, base, len);
        Ok(Cursor::new(segment.log.get()?, base, 0, len, HEADER_WINDOW))
    };
    let first_batch = |segment: (i64, u64), epochs: &Epochs| -> Result<Option<(i32, i64)>, OpenError> {
        let mut cursor = cursor(segment)?;
        let found = block_on(cursor.next()).ok().flatten();
        Ok(found.map(|found| (super::likely_epoch(epochs, &cursor, &found), found.header.base_offset)))
    };
    let mut epochs = Epochs::default();
    for (index, segment) in segments.iter().enumerate() {
        let Some((first, offset)) = first_batch(*segment, &epochs)? else { continue };
        // Compaction may have removed all batches of an earlier epoch. Elsewhere a gap may be damage.
        let may_follow_gap = first > 0 && loader.options.config.cleanup_policy.compact;
        let next = segments.get(index + 1);
        let is_inside = next.is_some_and(|(next_base, _)| offset < *next_base);
        epochs.assign(first, if may_follow_gap && is_inside { offset } else { segment.0 });
        if next.map(|next| first_batch(*next, &epochs)).transpose()?.flatten().is_some_and(|(next, _)| next == first) {
            continue;
        }
        let mut cursor = cursor(*segment)?;
        loop {
            match block_on(cursor.next()) {
                Ok(Some(found)) => {
                    super::learn_epoch(&mut epochs, 0, &cursor, &found);
                }
                Err(ScanError::Invalid { .. }) if block_on(cursor.resync())? => {}
                _ => break,
            }
        }
    }
    Ok(epochs)
}
