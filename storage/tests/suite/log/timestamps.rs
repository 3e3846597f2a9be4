//! Periods, absent and negative timestamps, and stored batches whose header omits the maximum timestamp.

use goatq_protocol::record::control::EndTxnMarker;
use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions, Compression, Limits, NewRecord};
use goatq_storage::{
    config::{CleanupPolicy, LogConfig},
    log::{CompactOptions, Log, Origin},
};

use super::bench::{Bench, End, batch, wait};

const NOW: i64 = 1_700_000_000_000;
const HOUR: i64 = 3_600_000;

/// A compressed batch of tombstones with distinct keys.
fn dated(timestamps: &[i64]) -> Batch {
    let mut builder = BatchBuilder::new(BatchOptions { compression: Compression::Snappy, ..BatchOptions::default() });
    for (key, &timestamp) in (0_u8..).zip(timestamps) {
        builder.push(NewRecord { timestamp, key: Some(&[key]), ..NewRecord::default() }).unwrap();
    }
    builder.build_batch().unwrap()
}

/// The batch as Sarama 1.45.0 sends it.
fn understated(timestamps: &[i64]) -> Batch {
    let mut batch = dated(timestamps);
    batch.set_max_timestamp(-1);
    batch
}

fn log_of(config: LogConfig, batches: impl IntoIterator<Item = Batch>, restart: Option<End>) -> Bench {
    let mut bench = Bench::new(1, LogConfig { retention_ms: HOUR, index_interval_bytes: 200, ..config });
    bench.now_ms = NOW;
    for batch in batches {
        bench.append(batch).unwrap();
    }
    bench.checkpoint();
    match restart {
        Some(end) => bench.reopen(end).unwrap(),
        None => bench,
    }
}

/// The batches in one segment and in many, before and after a restart.
fn layouts(batches: &[Batch]) -> impl Iterator<Item = Bench> {
    [1_000, 1 << 20].into_iter().flat_map(move |segment_bytes| {
        let config = LogConfig { segment_bytes, ..LogConfig::default() };
        [None, Some(End::Clean), Some(End::Kill)].map(|restart| log_of(config.clone(), batches.to_vec(), restart))
    })
}

/// Runs retention and returns the log start offset.
pub(crate) fn retain(log: &Log, now_ms: i64) -> i64 {
    log.retain(now_ms, log.log_end_offset()).unwrap();
    log.log_start_offset()
}

/// Runs compaction and returns the first dirty offset.
pub(crate) fn compact(log: &Log, now_ms: i64) -> i64 {
    let high_watermark = log.log_end_offset();
    let options = CompactOptions { now_ms, high_watermark, map_bytes: 1 << 16, seed: 1, throttle: &mut |_| true };
    log.compact(options).unwrap().first_dirty_offset
}

#[test]
fn one_fresh_record_in_an_understated_batch_keeps_its_segment() {
    let old = NOW - 2 * HOUR;
    let mut batches = vec![dated(&[old]); 30];
    batches[1] = understated(&[old, NOW - 10, old]);
    for bench in layouts(&batches) {
        assert_eq!(retain(&bench.log, NOW), 0);
        assert_eq!(retain(&bench.log, NOW - 10 + HOUR), 0);
        assert_eq!(retain(&bench.log, NOW - 9 + HOUR), 32);
    }
}

#[test]
fn records_without_a_usable_timestamp_expire_by_their_append_time() {
    for timestamp in [-1, -86_400_000] {
        for bench in layouts(&[dated(&[timestamp])]) {
            assert_eq!(retain(&bench.log, NOW), 0);
            assert_eq!(retain(&bench.log, NOW + HOUR), 0);
            assert_eq!(retain(&bench.log, NOW + HOUR + 1), 1);
        }
    }
}

#[test]
fn an_unreadable_batch_neither_expires_early_nor_fails_lookups() {
    let mut bytes = dated(&[NOW]).to_bytes().to_vec();
    bytes[61..].fill(0xff);
    let mut unreadable = Batch::parse(bytes.into()).unwrap();
    unreadable.set_max_timestamp(-1);
    for bench in layouts(&[unreadable, dated(&[NOW - 2 * HOUR])]) {
        assert_eq!(wait(bench.log.offset_for_timestamp(0)).unwrap().unwrap().offset, 1);
        assert_eq!(retain(&bench.log, NOW), 0);
        assert_eq!(retain(&bench.log, NOW + HOUR + 1), 2);
    }
}

#[test]
fn lookups_find_records_in_understated_batches() {
    for every in [1, 2, 7, 13] {
        let make = |at: i64| (if at % every == 0 { understated } else { dated })(&[NOW + 2 * at, NOW + 2 * at + 1]);
        for bench in layouts(&(0..40).map(make).collect::<Vec<_>>()) {
            let find = |timestamp| wait(bench.log.offset_for_timestamp(timestamp)).unwrap().map(|found| found.offset);
            let newest = || wait(bench.log.max_timestamp_offset()).unwrap().map(|found| found.offset);
            assert_eq!(newest(), Some(79));
            (0..80).for_each(|offset| assert_eq!(find(NOW + offset), Some(offset), "every {every}"));
            assert_eq!(find(NOW + 80), None);
            bench.log.truncate_to(30).unwrap();
            bench.append(understated(&[NOW + 500, NOW])).unwrap();
            assert_eq!((find(NOW + 30), newest()), (Some(30), Some(30)));
        }
    }
}

#[test]
fn batches_without_a_maximum_timestamp_roll_the_segment() {
    for (batch, now_ms) in [(understated(&[NOW + 2 * HOUR]), NOW), (dated(&[-1]), NOW + 2 * HOUR)] {
        let mut bench = log_of(LogConfig { segment_ms: HOUR, ..LogConfig::default() }, [dated(&[NOW])], None);
        bench.now_ms = now_ms;
        bench.append(batch).unwrap();
        assert_eq!(bench.files().iter().filter(|(name, _)| name.ends_with(".log")).count(), 2);
    }
}

fn compacted() -> LogConfig {
    LogConfig { cleanup_policy: CleanupPolicy::COMPACT, segment_bytes: 1_000, ..LogConfig::default() }
}

#[test]
fn the_compaction_lags_apply_with_and_without_a_maximum_timestamp() {
    let lags = LogConfig { min_compaction_lag_ms: HOUR, max_compaction_lag_ms: 2 * HOUR, ..compacted() };
    for batch in [dated(&[NOW]), understated(&[NOW]), dated(&[-1]), dated(&[-5])] {
        let bench = log_of(LogConfig { min_cleanable_dirty_ratio: 1.0, ..lags.clone() }, vec![batch; 30], None);
        let due = |now_ms| bench.log.cleanable(now_ms, 30).map(|cleanable| cleanable.due);
        assert_eq!([NOW + HOUR - 1, NOW + HOUR, NOW + 2 * HOUR + 1].map(due), [None, Some(false), Some(true)]);
    }
}

#[test]
fn compaction_keeps_negative_timestamps_beside_a_delete_horizon() {
    let timestamps = [-1, -86_400_000, NOW - i64::MAX];
    let bench = log_of(compacted(), vec![dated(&timestamps); 30], None);
    assert!(compact(&bench.log, NOW) > 0);
    let kept = bench.read_all(1 << 20).into_iter().find(|batch| batch.header().has_delete_horizon()).unwrap();
    assert!(kept.records(Limits::default()).map(|record| record.unwrap().timestamp).eq(timestamps));
}

#[test]
fn a_producer_expires_from_its_last_write_however_old_its_records_are() {
    let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() };
    for timestamp in [-1, NOW - 1_000 * HOUR, NOW] {
        let sent = batch(options.clone(), timestamp, &[(None, Some("once"))]);
        let bench = log_of(LogConfig::default(), [sent.clone()], None);
        let end_ms = NOW + bench.config.producer_id_expiration_ms;
        assert_eq!([NOW, end_ms - 1].map(|now_ms| bench.log.expire_producers(now_ms)), [0, 0]);
        assert!(bench.append(sent).unwrap().duplicate);
        assert_eq!(bench.log.expire_producers(end_ms), 1);
    }
}

#[test]
fn a_restart_neither_expires_a_producer_nor_renews_it() {
    let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() };
    for timestamp in [-1, NOW - 1_000 * HOUR, NOW - HOUR] {
        let sent = batch(options.clone(), timestamp, &[(None, Some("once"))]);
        for bench in layouts(std::slice::from_ref(&sent)) {
            assert!(bench.append(sent.clone()).unwrap().duplicate);
        }
        let bench = log_of(LogConfig::default(), [sent, dated(&[NOW])], Some(End::Clean));
        let since_ms = if timestamp < 0 { NOW } else { timestamp };
        let end_ms = since_ms + bench.config.producer_id_expiration_ms;
        assert_eq!([since_ms, end_ms - 1, end_ms].map(|now_ms| bench.log.expire_producers(now_ms)), [0, 0, 1]);
    }
}

#[test]
fn retention_counts_from_the_newest_record_and_the_delete_delay_from_the_deletion() {
    for bench in layouts(&[dated(&[NOW - 10]), dated(&[NOW - 2 * HOUR])]) {
        let due_ms = NOW - 9 + HOUR;
        assert_eq!([due_ms - 1, due_ms].map(|now_ms| retain(&bench.log, now_ms)), [0, 2]);
        let removal_ms = due_ms + bench.config.file_delete_delay_ms;
        assert_eq!([removal_ms - 1, removal_ms].map(|now_ms| bench.log.purge(now_ms).unwrap() > 0), [false, true]);
    }
}

#[test]
fn local_retention_and_the_copy_lag_count_from_the_newest_record() {
    for bench in layouts(&[dated(&[NOW - 10]), dated(&[NOW - 2 * HOUR])]) {
        bench.log.seal_at(2, NOW).unwrap();
        bench.checkpoint();
        let times = [NOW + 90, NOW + 91];
        assert_eq!(times.map(|now_ms| bench.log.expired_end(100, -1, now_ms, 2).unwrap()), [0, 2]);
        assert_eq!(times.map(|now_ms| bench.log.lagged_end(100, -1, now_ms).unwrap()), [0, 2]);
    }
}

#[test]
fn old_tombstones_and_markers_count_from_their_first_compaction() {
    let old = NOW - 1_000 * HOUR;
    let marker = EndTxnMarker { committed: true, coordinator_epoch: 0 }.to_batch(7, 0, old).unwrap();
    for first in [dated(&[old]), marker] {
        let mut bench = log_of(LogConfig { delete_retention_ms: HOUR, ..compacted() }, [], None);
        bench.append_as(first, Origin::Coordinator).unwrap();
        for (now_ms, stays) in [(NOW, true), (NOW + HOUR - 1, true), (NOW + HOUR, false)] {
            bench.append(batch(BatchOptions::default(), old, &[(Some("other"), Some("value"))])).unwrap();
            bench.log.seal_at(bench.log.log_end_offset(), now_ms).unwrap();
            bench.checkpoint();
            compact(&bench.log, now_ms);
            let oldest = *bench.read_all(1 << 20)[0].header();
            assert_eq!(oldest.base_offset == 0 && oldest.record_count == 1, stays, "at {now_ms}");
            bench = bench.reopen(End::Kill).unwrap();
        }
    }
}
