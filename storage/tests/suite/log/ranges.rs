//! Tests that zero-copy file ranges hold the same batches as a batch-by-batch read.

use std::{
    future::Future,
    pin::pin,
    task::{Context, Waker},
};

use bytes::Bytes;
use goatq_protocol::record::{Batch, BatchOptions};
use goatq_storage::{
    config::{CacheLimits, LogConfig},
    error::ReadError,
    log::{FileRange, LocatedBatches, LogSlice, Origin, ViewError},
};
use proptest::prelude::*;

use super::bench::{Bench, End, batch, batches_of, wait};

const LIMITS: CacheLimits = CacheLimits { open_files: 8, index_bytes: 64 << 10, tail_bytes: 0 };

fn sized(base_offset: i64, size: usize, count: usize) -> Batch {
    let value = "v".repeat(size);
    batch(BatchOptions { base_offset, ..BatchOptions::default() }, 1_000, &vec![(None, Some(value.as_str())); count])
}

/// Creates a synced log. Each batch is given as record size, record count and preceding offset gap.
fn bench(seed: u64, batches: &[(usize, usize, i64)], config: LogConfig, limits: CacheLimits) -> Bench {
    let bench = Bench::with_limits(seed, config, limits);
    for (size, count, gap) in batches {
        let base_offset = bench.log.log_end_offset() + gap;
        bench.append_as(sized(base_offset, *size, *count), Origin::Replication).unwrap();
    }
    bench.sync();
    bench
}

/// Returns the bytes of a slice, from its file range if it has one.
fn bytes_of(slice: LogSlice) -> Result<Vec<Bytes>, ViewError> {
    match wait(slice.locate_batches(false))? {
        LocatedBatches::Uncached(slice) => {
            let max_len = slice.max_len();
            let chunks = wait(slice.load())?;
            assert!(chunks.iter().map(Bytes::len).sum::<usize>() <= max_len);
            Ok(chunks)
        }
        LocatedBatches::Cached(range, _) => {
            assert!(!range.is_empty(), "a range has at least one batch");
            let len = range.len();
            let mut pieces = Vec::new();
            let mut remaining = range;
            while !remaining.is_empty() {
                pieces.push(wait(remaining.first(700).load()).unwrap());
                remaining.advance(700);
            }
            assert_eq!(pieces.iter().map(|piece| piece.len() as u64).sum::<u64>(), len);
            Ok(pieces)
        }
    }
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 8_000, index_interval_bytes: 600, ..LogConfig::default() }
}

/// Generates batches as record size, record count and preceding offset gap.
fn batches() -> impl Strategy<Value = Vec<(usize, usize, i64)>> {
    let gap = prop_oneof![4 => Just(0_i64), 1 => 1..50_i64];
    let old_gap = prop_oneof![4 => gap.clone(), 1 => any::<u64>().prop_map(crate::age::wide_gap)];
    let with_gaps = |gap| prop::collection::vec((prop_oneof![0..60_usize, 0..2_000_usize], 1..4_usize, gap), 1..60);
    prop_oneof![with_gaps(gap.boxed()), with_gaps(old_gap.boxed())]
}

/// Generates read requests, with offsets in thousandths of the log end offset.
fn read_request() -> impl Strategy<Value = (i64, usize, i64, bool)> {
    (0..1_000_i64, prop_oneof![0..300_usize, 0..10_000_usize], 0..1_200_i64, any::<bool>())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_range_matches_its_batches(
        written in batches(),
        requests in prop::collection::vec(read_request(), 1..30),
        (seed, uncached, slowness) in (any::<u64>(), prop_oneof![Just(0), 0..100_u32], 0..4_u32),
    ) {
        let bench = bench(seed, &written, config(), LIMITS);
        let all = bench.read_all(1 << 20);
        prop_assert_eq!(all.len(), written.len());
        bench.disk.set_uncached(uncached);
        bench.disk.set_slowness(slowness);
        let end = bench.log.log_end_offset();
        for (offset, max_bytes, upper, min_one) in requests {
            let (offset, upper) = (end * offset / 1_000, end * upper / 1_000);
            let chunks = bytes_of(bench.log.read(offset, max_bytes, upper, min_one).unwrap()).unwrap();
            let got = batches_of(&chunks);
            let due: Vec<&Batch> = all
                .iter()
                .skip_while(|batch| batch.header().last_offset() < offset)
                .take_while(|batch| batch.header().last_offset() < upper)
                .collect();
            for (got, due) in got.iter().zip(&due) {
                prop_assert_eq!(got.to_bytes(), due.to_bytes());
            }
            prop_assert!(got.len() <= due.len());
            let total: usize = got.iter().map(Batch::size).sum();
            prop_assert!(total <= max_bytes || (got.len() == 1 && min_one), "{total} of {max_bytes}");
            let next = due.get(got.len());
            // An empty result means that the first batch did not fit. Others may also stop early at an index entry or a
            // segment end.
            if let Some(next) = next.filter(|_| got.is_empty()) {
                prop_assert!(next.size() > max_bytes && !min_one);
            }
        }
    }

    /// A sequential reader gets every batch exactly once, regardless of what is cached.
    #[test]
    fn a_reader_gets_everything_once(
        written in batches(),
        max_bytes in prop_oneof![0..300_usize, 0..10_000_usize],
        (seed, uncached, slowness) in (any::<u64>(), prop_oneof![Just(0), 0..100_u32], 0..4_u32),
    ) {
        let bench = bench(seed, &written, config(), LIMITS);
        let all = bench.read_all(1 << 20);
        bench.disk.set_uncached(uncached);
        bench.disk.set_slowness(slowness);
        let (mut offset, mut got) = (bench.log.log_start_offset(), Vec::new());
        while offset < bench.log.log_end_offset() {
            let slice = bench.log.read(offset, max_bytes, i64::MAX, true).unwrap();
            let batches = batches_of(&bytes_of(slice).unwrap());
            let last = batches.last();
            prop_assert!(last.is_some(), "nothing at {offset}");
            offset = last.map_or(i64::MAX, |last| last.header().next_offset());
            got.extend(batches.into_iter().map(|batch| batch.to_bytes()));
        }
        prop_assert_eq!(got, all.iter().map(Batch::to_bytes).collect::<Vec<_>>());
    }

    /// A corrupt index never yields a wrong batch.
    #[test]
    fn a_corrupt_index_never_yields_wrong_batches(
        written in batches(),
        flips in prop::collection::vec((0..30_u64, 0..16_u64, 0..8_u8), 1..10),
        requests in prop::collection::vec(read_request(), 1..10),
    ) {
        let bench = bench(1, &written, config(), CacheLimits { index_bytes: 0, ..LIMITS });
        let all = bench.read_all(1 << 20);
        let indexes: Vec<String> =
            bench.files().into_iter().map(|(name, _)| name).filter(|name| name.ends_with(".index")).collect();
        for (at, file, bit) in flips {
            let Some(name) = indexes.get(file as usize % indexes.len().max(1)) else { continue };
            // The position may be past the end of a short index.
            let _ = bench.disk.flip_bit(&super::bench::dir().join(name), at, bit);
        }
        let end = bench.log.log_end_offset();
        for (offset, max_bytes, upper, _) in requests {
            let (offset, upper) = (end * offset / 1_000, end * upper / 1_000);
            let chunks = bytes_of(bench.log.read(offset, max_bytes, upper, true).unwrap()).unwrap();
            let got = batches_of(&chunks);
            let due = all.iter().skip_while(|batch| batch.header().last_offset() < offset);
            let due: Vec<Bytes> = due
                .take_while(|batch| batch.header().last_offset() < upper)
                .take(got.len())
                .map(Batch::to_bytes)
                .collect();
            prop_assert_eq!(got.iter().map(Batch::to_bytes).collect::<Vec<_>>(), due);
        }
    }
}

fn cached(bench: &Bench, offset: i64, max_bytes: usize) -> FileRange {
    let slice = bench.log.read(offset, max_bytes, i64::MAX, true).unwrap();
    match wait(slice.locate_batches(false)).unwrap() {
        LocatedBatches::Cached(range, _) => range,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_ranges_with_empty_batches_must_be_loaded() {
    let bench = bench(1, &[(100, 1, 0)], LogConfig { segment_bytes: 1 << 20, ..config() }, LIMITS);
    let thinned = batch(
        BatchOptions { base_offset: 2, last_offset: Some(3), ..BatchOptions::default() },
        1_000,
        &[(None, Some("v"))],
    );
    for batch in [sized(1, 100, 1).emptied(), thinned, sized(4, 100, 2)] {
        bench.append_as(batch, Origin::Replication).unwrap();
    }
    bench.sync();
    for (offset, end, is_loaded) in [(0, 1, false), (0, 6, true), (2, 6, false), (3, 6, true), (5, 6, false)] {
        let located = wait(bench.log.read(offset, 1 << 20, end, true).unwrap().locate_batches(true)).unwrap();
        assert_eq!(matches!(located, LocatedBatches::Uncached(_)), is_loaded, "{offset}..{end}");
        assert!(!cached(&bench, offset, 1 << 20).is_empty());
    }
}

#[test]
fn a_range_outlives_its_segment() {
    let config = LogConfig { retention_bytes: 1, file_delete_delay_ms: 0, ..config() };
    let bench = bench(1, &[(1_000, 1, 0); 30], config, LIMITS);
    let expected = bench.read_all(1 << 20);
    let range = cached(&bench, 0, 1 << 20);
    let before = wait(range.clone().load()).unwrap();
    bench.log.retain(bench.now_ms, bench.log.log_end_offset()).unwrap();
    bench.log.purge(bench.now_ms + 1).unwrap();
    assert!(bench.log.log_start_offset() > 0);
    assert!(!bench.files().iter().any(|(name, _)| name.starts_with("00000000000000000000.")), "the files are gone");
    assert_eq!(wait(range.load()).unwrap(), before);
    assert_eq!(batches_of(&[before])[0].to_bytes(), expected[0].to_bytes());
}

#[test]
fn a_range_keeps_its_bytes_when_the_log_is_truncated_and_grows_again() {
    for offset in 0..5 {
        let bench = bench(1, &[(1_000, 1, 0); 5], config(), LIMITS);
        let mut expected = bench.read_all(1 << 20);
        let range = cached(&bench, 0, 1 << 20);
        let before = wait(range.clone().load()).unwrap();
        bench.log.truncate_to(offset).unwrap();
        bench.append_as(sized(offset, 3_000, 1), Origin::Replication).unwrap();
        bench.sync();
        assert_eq!(wait(range.load()).unwrap(), before);
        expected.truncate(offset as usize);
        expected.push(sized(offset, 3_000, 1));
        assert_eq!(batches_of(&[wait(cached(&bench, 0, 1 << 20).load()).unwrap()]), expected);
        assert_eq!(bench.reopen(End::Crash).unwrap().read_all(1 << 20), expected);
    }
}

#[test]
fn truncation_needs_free_space_only_where_it_reaches_a_range() {
    let bench = bench(1, &[(100_000, 1, 0); 10], LogConfig::default(), LIMITS);
    assert_eq!(cached(&bench, 0, 850_000).len() / 100_000, 8);
    bench.disk.set_capacity(1_200_000);
    bench.log.truncate_to(8).unwrap();
    bench.log.truncate_to(7).unwrap_err();
    assert_eq!(bench.read_all(1 << 20).len(), 8);
    assert!(!bench.files().iter().any(|(name, _)| name.ends_with(".tmp")));
    bench.disk.set_capacity(2_000_000);
    bench.log.truncate_to(7).unwrap();
    assert_eq!(bench.read_all(1 << 20).len(), 7);
}

#[test]
fn consumers_at_the_tail_touch_no_file() {
    let limits = CacheLimits { tail_bytes: 1 << 20, ..LIMITS };
    let bench = bench(1, &[(100, 1, 0)], config(), limits);
    let reads = bench.disk.counters().reads;
    let mut total = 0;
    for offset in 1..500 {
        bench.append_as(sized(offset, 300, 2), Origin::Client).unwrap();
        let next = bench.log.log_end_offset() - 2;
        let slice = bench.log.read(next, 1 << 20, i64::MAX, true).unwrap();
        let chunks = slice.in_memory().expect("in memory");
        total += chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
        bench.sync();
    }
    assert_eq!(bench.disk.counters().reads, reads);
    let counts = bench.resources.read_counts();
    assert_eq!((counts.tail_bytes, counts.cached_bytes, counts.loaded_bytes), (total, 0, 0));
}

#[test]
fn corruption_in_cold_data_is_detected() {
    let bench = bench(1, &[(1_000, 1, 0); 5], LogConfig { segment_bytes: 1 << 20, ..config() }, LIMITS);
    let path = super::bench::dir().join("00000000000000000000.log");
    bench.disk.flip_bit(&path, 500, 3).unwrap();
    bench.disk.set_uncached(100);
    let slice = bench.log.read(0, 1 << 20, i64::MAX, true).unwrap();
    let LocatedBatches::Uncached(slice) = wait(slice.locate_batches(false)).unwrap() else {
        panic!("expected a cold read")
    };
    assert!(matches!(wait(slice.load()), Err(ReadError::Corrupt { offset: 0, position: 0, .. })));
    let slice = bench.log.read(1, 1 << 20, i64::MAX, true).unwrap();
    assert_eq!(batches_of(&bytes_of(slice).unwrap()).len(), 4, "batches after the corruption are readable");
}

/// Locating a range pulls its start into the page cache. With small batches, that can be the whole range.
#[test]
fn corruption_in_data_cached_by_the_lookup_is_detected() {
    let bench = bench(1, &[(1_000, 1, 0); 5], LogConfig { segment_bytes: 1 << 20, ..config() }, LIMITS);
    bench.disk.flip_bit(&super::bench::dir().join("00000000000000000000.log"), 500, 3).unwrap();
    let mut waited = 0;
    for _ in 0..20 {
        bench.disk.set_uncached(100);
        bench.disk.set_slowness(4);
        let mut locating = pin!(bench.log.read(0, 1 << 20, i64::MAX, true).unwrap().locate_batches(false));
        let now = locating.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        bench.disk.set_uncached(0);
        if now.is_pending() {
            waited += 1;
            let LocatedBatches::Uncached(slice) = wait(locating).unwrap() else {
                panic!("expected a cold read, since locating went to disk")
            };
            assert!(matches!(wait(slice.load()), Err(ReadError::Corrupt { offset: 0, position: 0, .. })));
        }
    }
    assert!(waited > 0, "at least one lookup should wait for the disk");
}

#[test]
fn batches_larger_than_the_read_ahead_are_returned_whole() {
    let config = LogConfig { segment_bytes: 100 << 20, ..LogConfig::default() };
    let bench = bench(11, &[(1_500_000, 2, 0); 5], config, LIMITS);
    bench.disk.set_uncached(100);
    bench.disk.set_slowness(3);
    for offset in [0, 2, 4, 6, 8] {
        let chunks = bytes_of(bench.log.read(offset, 4_000_000, i64::MAX, false).unwrap()).unwrap();
        let offsets: Vec<i64> = batches_of(&chunks).iter().map(|batch| batch.header().base_offset).collect();
        assert_eq!(offsets, [offset]);
    }
}

#[test]
fn cold_readers_that_share_windows_get_their_own_records_also_after_a_truncation() {
    let batches = vec![(9_000, 2, 0); 200];
    let bench = bench(3, &batches, LogConfig::default(), LIMITS);
    bench.disk.set_uncached(100);
    let read_to = |readers: &mut [(i64, usize)], end: i64, value_len: &dyn Fn(i64) -> usize| {
        while readers.iter().any(|(offset, _)| *offset < end) {
            for (offset, max_bytes) in readers.iter_mut().filter(|(offset, _)| *offset < end) {
                let chunks = bytes_of(bench.log.read(*offset, *max_bytes, end, true).unwrap()).unwrap();
                let found = batches_of(&chunks);
                assert!(!found.is_empty() && found.iter().map(Batch::size).sum::<usize>() <= *max_bytes);
                for batch in found {
                    let expected = sized(*offset, value_len(*offset), 2);
                    assert_eq!((batch.header().base_offset, batch.header().crc), (*offset, expected.header().crc));
                    *offset += 2;
                }
            }
        }
    };
    // The first reader stays behind, so the windows of the others are kept for it.
    let mut readers = [(0, 300_000), (20, 1 << 20), (20, 400_000), (100, 50_000)];
    read_to(&mut readers[..1], 2, &|_| 9_000);
    read_to(&mut readers[1..], 400, &|_| 9_000);
    bench.log.truncate_to(200).unwrap();
    (100..200).for_each(|at| _ = bench.append_as(sized(at * 2, 8_000, 2), Origin::Replication).unwrap());
    bench.sync();
    read_to(&mut readers, 400, &|offset| if offset < 200 { 9_000 } else { 8_000 });
}
