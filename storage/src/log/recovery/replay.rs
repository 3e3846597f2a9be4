//! Rebuilds the state that derives from a log's batches: producer state, and leader epochs if their file is lost.

use std::sync::Arc;

use goatq_protocol::record::Batch;

use super::open::{Inventory, Loader};
use crate::error::{OpenError, ReadError};
use crate::io::Disk;
use crate::io::block_on::block_on;
use crate::log::LogResources;
use crate::log::epochs::Epochs;
use crate::log::state::State;
use crate::log::write::append::end_marker;
use crate::log::{AbortedTxn, files};
use crate::producer::account::LoadPermit;
use crate::producer::state::{EndMarker, ProducerState};
use crate::segment::Segment;
use crate::segment::cursor::{Cursor, HEADER_WINDOW, ScanError, ScannedBatch};
use crate::segment::index::txn;
use crate::segment::reader::Reader;

/// Rebuilds the producer state of a newly opened log from a snapshot and the batches after it.
///
/// Every snapshot up to the log end is valid, because one that covers records lost in a crash is removed before the
/// next append. The transaction indexes are durable only up to the recovery point, so they are rebuilt from there.
pub(in crate::log) fn rebuild_producers(
    loader: &Loader<'_>,
    state: &mut State,
    permit: &mut LoadPermit<'_>,
) -> Result<(), OpenError> {
    let (dir, end) = (loader.dir(), state.end);
    let first = state.segments().next().map_or(end, |segment| segment.base_offset);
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
    // Expire before the replay: producers of later batches may have old timestamps and still be about to retry.
    producers.expire(loader.now_ms, loader.options.config.producer_id_expiration_ms);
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
    if loader.options.clean && from == end {
        state.durable_snapshot = end;
    }
    Ok(())
}

/// Loads the snapshot to start from and returns it with its offset. Prefers the newest one in `first..=checkpointed`,
/// then the next one above that range. A snapshot below `first` is the last resort, because it misses the records
/// deleted since. Returns empty state if there is none.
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
    let before = snapshots.range(..first).rev();
    let offsets: Vec<i64> = inside.chain(after).chain(before).copied().collect();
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
        if end > reindex_from {
            truncate_txn_index(segment, reindex_from)?;
        }
        if segment.size() > 0 && from < end.min(state.end) {
            let aborted = replay_segment(resources, state, segment, from, permit)?;
            let aborted: Vec<AbortedTxn> = aborted.into_iter().filter(|txn| txn.last_offset >= reindex_from).collect();
            if !aborted.is_empty() {
                segment.add_aborted(&aborted)?;
            }
        }
    }
    Ok(())
}

fn replay_segment(
    resources: &Arc<LogResources>,
    state: &mut State,
    segment: &Arc<Segment>,
    from: i64,
    permit: &mut LoadPermit<'_>,
) -> Result<Vec<AbortedTxn>, std::io::Error> {
    let reader = Reader {
        blocks: &resources.blocks,
        interval: state.config.index_interval_bytes,
        max_decompressed: state.config.max_decompressed_bytes,
    };
    let mut cursor = if from <= segment.base_offset {
        Cursor::new(segment.log.get()?, segment.base_offset, 0, segment.size(), HEADER_WINDOW)
    } else {
        let view = if Arc::ptr_eq(segment, &state.writer.segment) {
            state.writer_view()
        } else {
            block_on(reader.view(segment)).map_err(as_io)?
        };
        block_on(reader.seek(&view, from, HEADER_WINDOW)).map_err(as_io)?
    };
    let mut aborted = Vec::new();
    loop {
        let found = match block_on(cursor.next()) {
            Ok(None) => return Ok(aborted),
            Ok(Some(found)) => found,
            Err(ScanError::Io(error)) => return Err(error),
            Err(ScanError::Invalid { .. }) if block_on(cursor.resync())? => continue,
            Err(ScanError::Invalid { .. }) => return Ok(aborted),
        };
        if found.header.base_offset < from || !found.header.has_producer_id() {
            continue;
        }
        let marker = if found.header.is_control() { block_on(load_marker(&mut cursor, &found))? } else { None };
        aborted.extend(state.producers.replay(&found.header, marker));
        permit.cover(state.producers.len());
    }
}

/// Loads a transaction marker. Returns `None` if it is corrupt, and an error if the read fails.
async fn load_marker(cursor: &mut Cursor, found: &ScannedBatch) -> std::io::Result<Option<EndMarker>> {
    match cursor.load(found).await {
        Ok(bytes) => Ok(Batch::parse(bytes).ok().and_then(|batch| end_marker(&batch))),
        Err(ScanError::Io(error)) => Err(error),
        Err(ScanError::Invalid { .. }) => Ok(None),
    }
}

fn as_io(error: ReadError) -> std::io::Error {
    match error {
        ReadError::Io(error) => error,
        other => std::io::Error::other(other),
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
        let read = file.read_at(&mut buffer, valid_len)?;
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
    let first_epoch = |segment: (i64, u64)| -> Result<Option<i32>, OpenError> {
        let found = block_on(cursor(segment)?.next());
        Ok(found.ok().flatten().map(|found| found.header.partition_leader_epoch))
    };
    let mut epochs = Epochs::default();
    for (index, segment) in segments.iter().enumerate() {
        let Some(first) = first_epoch(*segment)? else { continue };
        epochs.assign(first, segment.0);
        let next = segments.get(index + 1).map(|next| first_epoch(*next)).transpose()?.flatten();
        if next == Some(first) {
            continue;
        }
        let mut cursor = cursor(*segment)?;
        loop {
            match block_on(cursor.next()) {
                Ok(Some(found)) => {
                    epochs.assign(found.header.partition_leader_epoch, found.header.base_offset);
                }
                Err(ScanError::Invalid { .. }) if block_on(cursor.resync())? => {}
                _ => break,
            }
        }
    }
    Ok(epochs)
}
