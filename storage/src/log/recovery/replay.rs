//! Rebuilds the state that derives from a log's batches: producer state, and leader epochs if their file is lost.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use goatq_protocol::record::{Batch, BatchHeader, control::EndTxnMarker};

use super::TrustedPrefixes;
use super::open::{Inventory, Loader};
use crate::error::{OpenError, ReadError};
use crate::io::block_on::block_on;
use crate::io::{Disk, is_resource_exhausted};
use crate::log::LogResources;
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
    if files::remove_snapshots(loader.disk(), dir, &mut state.snapshots, |offset| offset > end)? {
        loader.disk().sync_dir(dir)?;
    }
    let (from, mut producers) = load_snapshot(loader.disk(), dir, state, first, checkpointed, permit)?;
    producers.date_by_timestamps();
    if from > checkpointed {
        // Only the snapshot has the producers whose records were deleted, and only the batches have the transactions.
        replay(loader.resources, state, first, checkpointed, permit)?;
        state.set_producers(producers, loader.resources);
        replay(loader.resources, state, from, i64::MAX, permit)?;
    } else {
        state.set_producers(producers, loader.resources);
        // Past the recovery point, the transaction index may have entries for records lost in a crash. Leave
        // checkpointed entries untouched, because nothing would sync them again.
        replay(loader.resources, state, from, checkpointed, permit)?;
    }
    if let Some(offset) = state.producers.missed_from {
        state.segment_at(offset).condition.lock().is_suspect = true;
    }
    if loader.options.clean && from == end {
        state.durable_snapshot = end;
    }
    Ok(())
}

/// Loads the snapshot to start from and returns it with its offset. Prefers the newest one in `first..=checkpointed`,
/// then the next one above that range. Returns empty state if there is none. A snapshot below `first` misses the
/// batches deleted since, so it would refuse their producers' next ones.
pub(in crate::log) fn load_snapshot(
    disk: &dyn Disk,
    dir: &std::path::Path,
    state: &State,
    first: i64,
    checkpointed: i64,
    permit: &mut LoadPermit<'_>,
) -> Result<(i64, ProducerState), std::io::Error> {
    let snapshots = &state.snapshots;
    let inside = snapshots.range(first..=checkpointed.max(first)).rev();
    let after = snapshots.range(checkpointed.max(first).saturating_add(1)..);
    let offsets: Vec<i64> = inside.chain(after).copied().collect();
    for offset in offsets {
        if let Some(producers) = files::read_snapshot(disk, dir, offset, permit)? {
            return Ok((offset, producers));
        }
    }
    Ok((first, ProducerState::default()))
}

/// Applies the batches from offset `from` on to the producer state. Rewrites the transaction index entries whose abort
/// markers are at or after `reindex_from`.
pub(in crate::log) fn replay(
    resources: &Arc<LogResources>,
    state: &mut State,
    from: i64,
    reindex_from: i64,
    permit: &mut LoadPermit<'_>,
) -> Result<(), std::io::Error> {
    let segments: Vec<Arc<Segment>> = state.segments().cloned().collect();
    let first = segments.iter().rposition(|segment| segment.base_offset <= from).unwrap_or(0);
    for (index, segment) in segments.iter().enumerate().skip(first) {
        let successor = segments[index..].iter().find(|next| next.base_offset > segment.base_offset);
        let end = successor.map_or(i64::MAX, |next| next.base_offset);
        let offsets = from.max(segment.base_offset)..end.min(state.end);
        let mut listed = Vec::new();
        if !offsets.is_empty() {
            block_on(segment.read_listed_txns(&(offsets.start..i64::MAX), offsets.end, &mut listed));
        }
        if end > reindex_from {
            segment.distrust_txns();
            truncate_txn_index(segment, reindex_from)?;
        }
        if offsets.is_empty() {
            continue;
        }
        let listed = listed.into_iter().map(|txn| (txn.last_offset, txn)).collect();
        // Recovery may have passed over a corrupt batch.
        let verified_from = if segment.condition.lock().is_sound() { reindex_from } else { i64::MAX };
        let mut run = SegmentReplay { state, offsets, verified_from, listed, aborted: Vec::new() };
        match block_on(run.read(resources, segment, permit)) {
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
    state.writer.segment.trust_txns_from(state.end)
}

/// The replay of one segment.
struct SegmentReplay<'a> {
    state: &'a mut State,
    /// The offsets that remain.
    offsets: Range<i64>,
    /// Recovery has verified the CRCs from here on.
    verified_from: i64,
    /// The entries of the transaction index, by the offset of their marker.
    listed: BTreeMap<i64, AbortedTxn>,
    aborted: Vec<AbortedTxn>,
}

impl SegmentReplay<'_> {
    async fn read(
        &mut self,
        resources: &LogResources,
        segment: &Arc<Segment>,
        permit: &mut LoadPermit<'_>,
    ) -> Result<(), ReadError> {
        let reader = resources.reader(&self.state.config);
        let cursor = if self.offsets.start <= segment.base_offset {
            Cursor::new(segment.log.get()?, segment.base_offset, 0, segment.size(), HEADER_WINDOW)
        } else {
            let is_active = Arc::ptr_eq(segment, &self.state.writer.segment);
            let view = if is_active { self.state.writer_view() } else { reader.view(segment).await? };
            reader.seek(&view, self.offsets.start, HEADER_WINDOW).await?
        };
        let last_anchor = self.state.anchors.last_up_to(self.offsets.end);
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
                        self.aborted.extend(self.state.producers.replay(&header, marker));
                        permit.cover(self.state.producers.len());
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
        if self.state.producers.missed_from.is_none() && !self.offsets.is_empty() {
            let offset = self.offsets.start;
            tracing::warn!(segment = %segment.log.path().display(), offset, %error, "producer state is incomplete until this segment is repaired");
            self.state.producers.missed_from = Some(offset);
            // If the error was transient, verifying the segment completes the state.
            segment.set_suspect_indexes(true);
        }
    }

    /// Passes offsets without batches. If the index lists an abort marker there, its entry stays and its transaction
    /// ends.
    fn skip_to(&mut self, end: i64) {
        for (offset, txn) in self.listed.range(self.offsets.start..end.max(self.offsets.start)) {
            self.aborted.push(*txn);
            let producer = self.state.producers.describe_one(txn.producer_id);
            let Some(producer) = producer.filter(|producer| producer.current_txn_start_offset >= txn.first_offset)
            else {
                continue;
            };
            let marker = EndTxnMarker { committed: false, coordinator_epoch: producer.coordinator_epoch };
            if let Ok(mut batch) = marker.to_batch(txn.producer_id, producer.producer_epoch, producer.last_timestamp)
                && batch.assign(*offset, 0).is_ok()
            {
                self.state.producers.replay(batch.header(), end_marker(&batch));
            }
        }
    }
}

/// Truncates a transaction index at the first entry that is corrupt or whose marker is at or after `from`.
fn truncate_txn_index(segment: &Segment, from: i64) -> Result<(), std::io::Error> {
    if !segment.has_txns() {
        return Ok(());
    }
    let file = segment.txn_index.get_or_create()?;
    let mut buffer = vec![0; txn::ENTRY_SIZE * 1024];
    let mut valid_len = 0;
    'file: loop {
        // Entries that cannot be read are rebuilt like lost ones.
        let read = file.read_at(&mut buffer, valid_len).unwrap_or(0);
        for entry in buffer[..read].chunks_exact(txn::ENTRY_SIZE) {
            match txn::decode(entry) {
                Some(aborted) if aborted.last_offset < from => valid_len += txn::ENTRY_SIZE as u64,
                _ => break 'file,
            }
        }
        if read < buffer.len() {
            break;
        }
    }
    if file.len()? != valid_len {
        file.truncate(valid_len)?;
    }
    Ok(())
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
