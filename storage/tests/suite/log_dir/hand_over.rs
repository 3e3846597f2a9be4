//! The page cache takes over from the tail cache for many lagging readers. Needs a real disk.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use goatq_storage::io::OpenMode;
use goatq_storage::log::Located;

use super::*;
use crate::bench::wait;

const BATCHES: i64 = 100;

/// Polls the directory's cache task for a while. `between` runs after each poll, and ends the wait with true.
#[expect(clippy::disallowed_methods, reason = "waits for a real disk")]
fn run_cache(dir: &LogDir, polls: usize, mut between: impl FnMut() -> bool) {
    let mut task = pin!(dir.run_cache());
    for _ in 0..polls {
        assert!(task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        if between() {
            return;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns a directory with a log whose tail cache holds several MiB, from the returned offset on.
fn loaded(path: &Path, config: LogDirConfig) -> (Arc<LogDir>, Arc<Log>, i64) {
    let dir = LogDir::open(default_disk(), path, config).unwrap();
    let log = dir.open_logs(vec![request("t", 0)], 0).remove(0).unwrap();
    for number in 0..BATCHES {
        append(&log, &vec![number as u8; 200_000]);
        commit(&dir);
        run_cache(&dir, 1, || true);
    }
    dir.checkpoint(0).unwrap();
    // These reads have no bytes, so they count as no reader.
    let first = (0..BATCHES).find(|offset| log.read(*offset, 0, i64::MAX, false).unwrap().in_memory().is_some());
    assert!(first < Some(BATCHES / 2), "{first:?}");
    (dir, log, first.unwrap())
}

fn read_from_memory(log: &Arc<Log>, offset: i64) -> Option<Vec<u8>> {
    log.read(offset, 0, i64::MAX, true).unwrap().in_memory().map(|chunks| chunks.concat())
}

#[test]
#[expect(clippy::disallowed_methods, reason = "probes the real page cache")]
fn the_fifth_lagging_reader_gets_the_same_bytes_from_the_page_cache() {
    let folder = tempfile::tempdir().unwrap();
    let (dir, log, first) = loaded(folder.path(), config());
    let expected = Vec::from_iter((first..BATCHES).map(|offset| read_from_memory(&log, offset).unwrap()));
    let last_is_evicted = || log.read(BATCHES - 1, 0, i64::MAX, false).unwrap().in_memory().is_none();
    for _ in 0..2 {
        assert!(read_from_memory(&log, first).is_some());
    }
    run_cache(&dir, 100, || false);
    assert!(read_from_memory(&log, first).is_some(), "three readers cause no disk read");

    std::fs::write(folder.path().join("probe"), "x").unwrap();
    if !default_disk().open(&folder.path().join("probe"), OpenMode::Read).unwrap().is_cached(0, 1) {
        run_cache(&dir, 100, || false);
        return assert!(read_from_memory(&log, first).is_some(), "without cachestat(2), no reader can use sendfile");
    }
    run_cache(&dir, 60_000, last_is_evicted);
    for (offset, expected) in (first..).zip(expected) {
        match wait(log.read(offset, 0, i64::MAX, true).unwrap().locate()).unwrap() {
            Located::Cached { range, .. } => assert!(wait(range.load()).unwrap() == expected, "offset {offset}"),
            other => panic!("offset {offset}: {other:?}"),
        }
    }
}

#[test]
fn a_shortage_of_memory_prevents_a_hand_over() {
    let folder = tempfile::tempdir().unwrap();
    let config = LogDirConfig { caches: CacheLimits { tail_bytes: 1 << 30, ..CacheLimits::default() }, ..config() };
    let (dir, log, first) = loaded(folder.path(), config);
    dir.resources().set_spare_memory(0);
    for _ in 0..10 {
        assert!(read_from_memory(&log, first).is_some());
        run_cache(&dir, 20, || false);
    }
}
