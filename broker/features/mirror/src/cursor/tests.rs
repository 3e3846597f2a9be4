use goatq_protocol::record::NewRecord;

use super::*;

const EPOCH: i32 = 3;

fn batch(offsets: std::ops::Range<i64>, value: &str, options: BatchOptions) -> Batch {
    let mut builder =
        BatchBuilder::new(BatchOptions { base_offset: offsets.start, partition_leader_epoch: 70, ..options });
    offsets.for_each(|_| builder.push(NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() }).unwrap());
    builder.build_batch().unwrap()
}

fn plain(offsets: std::ops::Range<i64>) -> Batch {
    batch(offsets, "v", BatchOptions::default())
}

fn in_txn(offset: i64, producer_id: i64, producer_epoch: i16) -> Batch {
    batch(
        offset..offset + 1,
        "v",
        BatchOptions { producer_id, producer_epoch, transactional: true, ..Default::default() },
    )
}

fn after(last: Option<Batch>) -> Cursor {
    let last_batch = last.map(|batch| *batch.header());
    let end = last_batch.map_or(0, |last| last.next_offset());
    let log = LocalLog { end, last_batch, open: BTreeMap::new(), leader_epoch: EPOCH, epoch_has_started: false };
    Cursor::new(log, ProducerIdRanges::new(1_000))
}

fn fetched(batches: &[Batch], high_watermark: i64) -> Fetched {
    let records = batches.iter().flat_map(Batch::to_bytes).collect();
    Fetched { records, log_start: 0, last_stable: 0, high_watermark }
}

/// Returns the base offset and record count of each batch to append.
fn feed(cursor: &mut Cursor, batches: &[Batch], high_watermark: i64) -> Result<Vec<(i64, i32)>, Fault> {
    let appended = cursor.on_fetched(&fetched(batches, high_watermark))?;
    assert!(appended.iter().all(|batch| batch.header().partition_leader_epoch == EPOCH && batch.verify_crc().is_ok()));
    Ok(appended.iter().map(|batch| (batch.header().base_offset, batch.header().record_count)).collect())
}

#[test]
fn the_last_batch_is_compared_before_anything_is_appended() {
    let start = || after(Some(plain(5..8)));
    assert_eq!(start().fetch_offset(), 7);
    assert_eq!(feed(&mut start(), &[plain(5..8), plain(8..9)], 9), Ok(vec![(8, 1)]));
    assert_eq!(feed(&mut start(), &[plain(5..8).emptied(), plain(8..9)], 9), Ok(vec![(8, 1)]));
    assert_eq!(feed(&mut start(), &[batch(5..8, "w", BatchOptions::default())], 8), Err(Fault::Diverged(5)));
    assert_eq!(feed(&mut start(), &[plain(6..9)], 9), Err(Fault::Diverged(6)));
}

#[test]
fn a_source_that_lost_one_record_is_told_from_a_lagging_high_watermark() {
    let mut cursor = after(Some(plain(7..8)));
    assert_eq!((feed(&mut cursor, &[], 7), cursor.fetch_offset()), (Ok(vec![]), 8));
    assert_eq!(cursor.on_out_of_range(0), Err(Fault::Shorter(8)));
    assert_eq!((feed(&mut cursor, &[plain(8..9)], 9), cursor.fetch_offset()), (Ok(vec![]), 7));
    assert_eq!(feed(&mut cursor, &[plain(7..8)], 8), Ok(vec![]));
    assert_eq!(cursor.on_out_of_range(0), Err(Fault::Truncated(8)));
}

#[test]
fn an_epoch_starts_at_the_log_end_despite_a_gap() {
    let mut cursor = after(Some(plain(5..8)));
    assert_eq!(feed(&mut cursor, &[plain(20..22), plain(30..31)], 31), Ok(vec![(8, 0), (20, 2), (30, 1)]));
    assert!(after(empty_batch(8).ok()).is_verified());
}

#[test]
fn an_empty_or_cut_response_skips_nothing() {
    let mut cursor = after(None);
    assert_eq!(feed(&mut cursor, &[], 50), Ok(vec![]));
    let mut response = fetched(&[plain(0..2), plain(2..4)], 50);
    response.records.truncate(response.records.len() - 1);
    assert_eq!((cursor.on_fetched(&response).unwrap().len(), cursor.fetch_offset()), (1, 2));
}

#[test]
fn deleted_offsets_are_skipped_and_end_open_transactions() {
    let mut cursor = after(None);
    feed(&mut cursor, &[in_txn(0, 2_000, 0)], 1).unwrap();
    cursor.on_out_of_range(1 << 40).unwrap();
    assert_eq!(feed(&mut cursor, &[], 1 << 40), Ok(vec![(1, 1), ((1 << 40) - 1, 0)]));
    assert!(cursor.log.open.is_empty());

    let mut inside_a_batch = after(None);
    inside_a_batch.on_out_of_range(12).unwrap();
    assert_eq!(feed(&mut inside_a_batch, &[plain(10..15)], 15), Ok(vec![(0, 0), (9, 0), (10, 5)]));
}

fn commit(offset: i64, producer_id: i64) -> Batch {
    let mut marker = EndTxnMarker { committed: true, coordinator_epoch: 0 }.to_batch(producer_id, 1, 5).unwrap();
    marker.assign(offset, 70).unwrap();
    marker
}

/// Returns a cursor that ends at offset 2 with two open transactions, and whose source starts at offset 3.
fn purged() -> Cursor {
    let mut cursor = after(None);
    feed(&mut cursor, &[in_txn(0, 2_000, 0), in_txn(1, 2_001, 0)], 2).unwrap();
    cursor.on_out_of_range(3).unwrap();
    cursor
}

/// Returns the offset and producer of each batch to append.
fn feed_purged(cursor: &mut Cursor, batches: &[Batch], stable: i64, end: i64) -> Result<Vec<(i64, i64)>, Fault> {
    let appended = cursor.on_fetched(&Fetched { log_start: 3, last_stable: stable, ..fetched(batches, end) })?;
    Ok(appended.iter().map(|batch| (batch.header().base_offset, batch.header().producer_id)).collect())
}

#[test]
fn a_narrow_gap_gets_markers_only_for_producers_without_a_later_batch() {
    let mut cursor = purged();
    let rest = [plain(3..4), in_txn(4, 2_000, 1)];
    assert_eq!(feed_purged(&mut cursor, &rest, 4, 5), Ok(vec![(2, 2_001), (3, -1), (4, 2_000)]));
    assert_eq!(feed_purged(&mut cursor, &[], 4, 5), Ok(vec![]), "the open transaction began at offset 4");
    assert_eq!(feed_purged(&mut cursor, &[commit(5, 2_000)], 6, 6), Ok(vec![(5, 2_000)]));
    assert!(cursor.log.open.is_empty());
}

#[test]
fn the_cursor_reads_ahead_until_it_knows_which_marker_was_deleted() {
    let mut cursor = purged();
    assert_eq!((feed_purged(&mut cursor, &[], 3, 3), cursor.fetch_offset()), (Ok(vec![]), 3));
    assert_eq!((feed_purged(&mut cursor, &[plain(3..9)], 3, 9), cursor.fetch_offset()), (Ok(vec![]), 9));
    assert_eq!((feed_purged(&mut cursor, &[commit(9, 2_001)], 10, 10), cursor.fetch_offset()), (Ok(vec![]), 3));
    assert_eq!(feed_purged(&mut cursor, &[plain(3..9)], 10, 10), Ok(vec![(2, 2_000), (3, -1)]));

    let mut compacted = purged();
    compacted.on_source_end(9);
    assert_eq!(feed_purged(&mut compacted, &[plain(3..9)], 9, 9), Ok(vec![]));
    assert_eq!(feed_purged(&mut compacted, &[], 9, 9), Err(Fault::LostOutcome(1)));
}

#[test]
fn a_marker_that_compaction_removed_stops_the_partition() {
    let start = || {
        let mut cursor = after(None);
        feed(&mut cursor, &[in_txn(0, 2_000, 0)], 1).unwrap();
        cursor
    };
    let mut marker = EndTxnMarker { committed: true, coordinator_epoch: 0 }.to_batch(2_000, 1, 5).unwrap();
    marker.assign(1, 70).unwrap();
    assert_eq!(feed(&mut start(), &[marker.emptied()], 2), Err(Fault::LostOutcome(0)));
    assert_eq!(feed(&mut start(), &[in_txn(2, 2_000, 1)], 3), Err(Fault::LostOutcome(0)));
    assert_eq!(feed(&mut start(), &[marker, in_txn(5, 2_000, 1)], 6), Ok(vec![(1, 1), (5, 1)]));
    let mut cursor = start();
    cursor.on_fetched(&Fetched { last_stable: 3, ..fetched(&[plain(2..3)], 3) }).unwrap();
    cursor.on_source_end(3);
    assert_eq!(feed(&mut cursor, &[], 3), Err(Fault::LostOutcome(0)));
}

#[test]
fn a_marker_above_an_outdated_high_watermark_is_not_lost() {
    let mut cursor = after(None);
    feed(&mut cursor, &[in_txn(0, 2_000, 0)], 1).unwrap();
    let outdated = Fetched { last_stable: 1, ..fetched(&[], 1) };
    assert!((0..3).all(|_| cursor.on_fetched(&outdated).is_ok()) && cursor.needs_source_end());
    cursor.on_source_end(2);
    assert!(cursor.on_fetched(&outdated).is_ok());
    assert_eq!(feed(&mut cursor, &[commit(1, 2_000)], 2), Ok(vec![(1, 1)]));
}

#[test]
fn only_producer_ids_that_this_cluster_may_use_are_changed() {
    let ids = [999, 1_000, 1 << 40, (1 << 48) + 999];
    let batches: Vec<_> = (0..).zip(ids).map(|(offset, id)| in_txn(offset, id, 0)).collect();
    let stored = after(None).on_fetched(&fetched(&batches, 4)).unwrap();
    let stored_ids: Vec<_> = stored.iter().map(|batch| batch.header().producer_id).collect();
    assert_eq!(stored_ids, [(1 << 48) + 999, 1_000, (1 << 48) + (1 << 40), (2 << 48) + 999]);
    assert_eq!(feed(&mut after(Some(stored[0].clone())), &batches, 4), Ok(vec![(1, 1), (2, 1), (3, 1)]));
}

#[test]
fn invalid_batches_are_not_appended() {
    let with = |position: usize, byte| {
        let mut records = plain(0..1).to_bytes().to_vec();
        records[position] = byte;
        after(None).on_fetched(&Fetched { records: records.into(), ..fetched(&[], 1) })
    };
    assert_eq!(with(16, 1), Err(Fault::OldFormat(0)));
    assert!(matches!(with(62, 9), Err(Fault::Invalid(_))));
}
