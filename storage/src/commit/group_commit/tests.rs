//! Tests of single commit rounds and of poisoning. The `group_commit_model` test covers interleavings.

use std::{future::Future, io::IoSlice, path::Path, pin::Pin, task::Poll};

use bytes::Bytes;

use parking_lot::Mutex;

use super::*;
use crate::health::{POISON_MARKER, Reserve};
use crate::io::sim::{Fault, SimDisk};
use crate::io::{AlignedBuffer, DirectFile, Disk, IoFuture, OpenMode};

/// A single-file log whose offsets are byte positions.
struct ByteLog {
    file: Arc<dyn DiskFile>,
    mark: DirtyMark,
    state: Mutex<ByteLogState>,
}

#[derive(Default)]
struct ByteLogState {
    end: i64,
    durable: i64,
    completions: Vec<i64>,
    poisoned: Vec<String>,
}

impl Syncable for ByteLog {
    fn begin_sync(&self) -> Option<SyncBatch> {
        let state = self.state.lock();
        (state.durable < state.end).then(|| SyncBatch {
            files: vec![self.file.clone()],
            whole: true,
            end: state.end,
            generation: 0,
            staged: Vec::new(),
        })
    }

    fn complete_sync(&self, batch: &SyncBatch) {
        let mut state = self.state.lock();
        state.durable = batch.end;
        state.completions.push(batch.end);
    }

    fn poisoned(&self, reason: &str) {
        self.state.lock().poisoned.push(reason.to_owned());
    }
}

impl ByteLog {
    fn append(&self, bytes: &[u8]) {
        let mut state = self.state.lock();
        self.file.write_at(&[IoSlice::new(bytes)], state.end as u64).unwrap();
        state.end += bytes.len() as i64;
        drop(state);
        self.mark.mark();
    }

    fn completions(&self) -> Vec<i64> {
        self.state.lock().completions.clone()
    }
}

struct Setup {
    disk: SimDisk,
    commit: GroupCommit,
}

impl Setup {
    fn new() -> Setup {
        let disk = SimDisk::new(1);
        disk.create_dir_all(Path::new("/d")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let health = DirHealth::new(Arc::new(disk.clone()), Path::new("/d"), Reserve::default());
        Setup { disk, commit: GroupCommit::new(health) }
    }

    fn log(&self, name: &str) -> Arc<ByteLog> {
        let file = self.disk.open(&Path::new("/d").join(name), OpenMode::Create).unwrap();
        Arc::new_cyclic(|me: &Weak<ByteLog>| ByteLog {
            file,
            mark: self.commit.register(me.clone()),
            state: Mutex::default(),
        })
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

async fn poll_once<F: Future>(mut future: Pin<&mut F>) -> Poll<F::Output> {
    std::future::poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await
}

#[test]
fn a_round_syncs_each_dirty_log_once() {
    let setup = Setup::new();
    let (a, b, idle) = (setup.log("a"), setup.log("b"), setup.log("idle"));
    (0..100).for_each(|_| a.append(b"1234"));
    b.append(b"x");
    assert_eq!(block_on(setup.commit.commit_round()), 2);
    assert_eq!((a.completions(), b.completions(), idle.completions()), (vec![400], vec![1], vec![]));
    assert_eq!(setup.commit.stats(), CommitStats { turns: 1, syncs: 2, commits: 2, ..CommitStats::default() });
    assert_eq!(block_on(setup.commit.commit_round()), 0, "nothing is dirty");
    a.append(b"5");
    drop(b);
    assert_eq!(block_on(setup.commit.commit_round()), 1);
    assert_eq!(a.completions(), [400, 401]);
    assert_eq!(setup.disk.counters().syncs, 3);
}

#[test]
fn a_dropped_log_is_skipped() {
    let setup = Setup::new();
    let (a, b) = (setup.log("a"), setup.log("b"));
    a.append(b"1");
    b.append(b"1");
    drop(a);
    assert_eq!(block_on(setup.commit.commit_round()), 1);
    assert_eq!(setup.commit.shared.queue.lock().logs.len(), 1);
}

#[test]
fn one_failed_sync_ends_acknowledgements_for_every_log_of_the_directory() {
    let setup = Setup::new();
    let (a, b, idle) = (setup.log("a"), setup.log("b"), setup.log("idle"));
    a.append(b"1");
    b.append(b"1");
    setup.disk.inject(Fault::FailSync("/d/b".to_owned()));
    assert_eq!(block_on(setup.commit.commit_round()), 0);
    // The next sync would report success.
    a.append(b"2");
    b.append(b"2");
    assert_eq!(block_on(setup.commit.commit_round()), 0);
    for log in [&a, &b, &idle] {
        assert_eq!(log.completions(), Vec::<i64>::new());
        assert_eq!(log.state.lock().poisoned.len(), 1, "notified once");
    }
    assert!(setup.commit.health().poison_reason().unwrap().contains("a sync failed"));
    let after = setup.disk.crash();
    assert!(after.exists(&Path::new("/d").join(POISON_MARKER)).unwrap());
}

#[test]
fn a_write_failure_during_a_round_fails_the_round() {
    let setup = Setup::new();
    setup.disk.set_slowness(5);
    let a = setup.log("a");
    let b = setup.log("b");
    a.append(b"1");
    block_on(async {
        let round = setup.commit.commit_round();
        let mut round = std::pin::pin!(round);
        assert!(poll_once(round.as_mut()).await.is_pending(), "this seed takes a few polls");
        setup.commit.health().poison("a write failed");
        setup.commit.health().poison("and another");
        assert_eq!(round.await, 0);
    });
    assert_eq!(setup.disk.counters().syncs, 2, "one sync for the log and one for the marker");
    assert_eq!(a.completions(), Vec::<i64>::new());
    assert_eq!(b.state.lock().poisoned, ["a write failed"]);
}

/// Delays each round by one poll, so that the test can act in between.
struct YieldOnce;

impl Pacing for YieldOnce {
    async fn rest(&mut self) {
        let mut yielded = false;
        std::future::poll_fn(|_| if std::mem::replace(&mut yielded, true) { Poll::Ready(()) } else { Poll::Pending })
            .await;
    }
}

#[test]
fn appends_during_the_batching_delay_join_the_round() {
    let setup = Setup::new();
    let (a, b) = (setup.log("a"), setup.log("b"));
    block_on(async {
        let mut run = std::pin::pin!(setup.commit.run(YieldOnce));
        a.append(b"1");
        assert!(poll_once(run.as_mut()).await.is_pending());
        a.append(b"2");
        b.append(b"1");
        assert_eq!(setup.disk.counters().syncs, 0);
        assert!(poll_once(run.as_mut()).await.is_pending());
    });
    assert_eq!((a.completions(), b.completions()), (vec![2], vec![1]));
}

#[test]
fn the_loop_sleeps_wakes_stops_and_reports_poisoning() {
    let setup = Setup::new();
    let (a, commit) = (setup.log("a"), setup.commit.clone());
    block_on(async {
        let run = setup.commit.run(());
        let mut run = std::pin::pin!(run);
        assert!(poll_once(run.as_mut()).await.is_pending());
        a.append(b"1");
        assert!(poll_once(run.as_mut()).await.is_pending());
        assert_eq!(a.completions(), [1]);
        a.append(b"2");
        commit.close();
        run.await;
    });
    assert_eq!(a.completions(), [1, 2], "closing waits for the last round");

    let setup = Setup::new();
    let a = setup.log("a");
    block_on(async {
        let run = setup.commit.run(());
        let mut run = std::pin::pin!(run);
        assert!(poll_once(run.as_mut()).await.is_pending());
        setup.commit.health().poison("a write failed");
        assert!(
            poll_once(run.as_mut()).await.is_pending(),
            "the loop keeps running for logs that still mark themselves dirty"
        );
        assert_eq!(a.state.lock().poisoned, ["a write failed"]);
        a.append(b"1");
        setup.commit.close();
        run.await;
    });
    assert_eq!(a.completions(), Vec::<i64>::new());
}

/// A log that needs a file commit, whose write either never completes or fails with a full disk.
struct StuckLog {
    full: bool,
    file: Arc<dyn DiskFile>,
    mark: DirtyMark,
    writes_started: AtomicU64,
}

#[derive(Debug)]
struct StuckFile;

impl DirectFile for StuckFile {
    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn write(&self, _buffer: AlignedBuffer, _offset: u64, _mode: DirectMode) -> IoFuture<AlignedBuffer> {
        Box::pin(std::future::pending())
    }

    fn wait_until_idle(&self) -> io::Result<()> {
        Ok(())
    }

    fn is_direct(&self) -> bool {
        true
    }
}

impl Syncable for StuckLog {
    fn begin_sync(&self) -> Option<SyncBatch> {
        let (name, file, data) = ("stuck-0".into(), self.file.clone(), vec![Bytes::from_static(b"long")]);
        let staged = vec![StagedWrite { name, history: 0, segment: 0, position: 0, data, file }];
        Some(SyncBatch { files: Vec::new(), whole: true, end: 4, generation: 0, staged })
    }

    fn begin_write(&self, _what: WriteScope) -> io::Result<Option<Vec<BlockWrite>>> {
        self.writes_started.fetch_add(1, Ordering::Relaxed);
        if self.full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let chunks = vec![Bytes::from_static(b"long")];
        Ok(Some(vec![BlockWrite { file: Arc::new(StuckFile), position: 0, chunks }]))
    }

    fn begin_files(&self) -> Option<SyncBatch> {
        None
    }

    fn complete_sync(&self, _batch: &SyncBatch) {
        panic!("the data was never written");
    }

    fn poisoned(&self, _reason: &str) {}
}

impl StuckLog {
    fn new(setup: &Setup, full: bool) -> Arc<StuckLog> {
        let file = setup.disk.open(Path::new("/d/stuck"), OpenMode::Create).unwrap();
        Arc::new_cyclic(|me: &Weak<StuckLog>| StuckLog {
            full,
            file,
            mark: setup.commit.register(me.clone()),
            writes_started: AtomicU64::new(0),
        })
    }
}

#[test]
fn a_write_to_a_full_disk_is_tried_once_per_mark() {
    let setup = Setup::new();
    let log = StuckLog::new(&setup, true);
    block_on(async {
        let mut run = Box::pin(setup.commit.run(()));
        for times in 1..=3 {
            log.mark.mark();
            for _ in 0..20 {
                assert!(poll_once(run.as_mut()).await.is_pending());
            }
            assert_eq!(log.writes_started.load(Ordering::Relaxed), times);
        }
        setup.commit.close();
        run.await;
    });
}

#[test]
fn a_log_marked_during_its_file_commit_is_queued_once() {
    let setup = Setup::new();
    let log = StuckLog::new(&setup, false);
    block_on(async {
        let mut run = Box::pin(setup.commit.run(()));
        log.mark.mark();
        assert!(poll_once(run.as_mut()).await.is_pending());
        log.mark.mark();
    });
    assert_eq!(setup.commit.shared.queue.lock().dirty.len(), 1);
}

#[test]
fn a_slow_file_commit_does_not_delay_other_logs() {
    let setup = Setup::new();
    let short = setup.log("short");
    let stuck = StuckLog::new(&setup, false);
    block_on(async {
        let mut run = Box::pin(setup.commit.run(()));
        for end in 1..=3 {
            short.append(b"1");
            stuck.mark.mark();
            assert!(poll_once(run.as_mut()).await.is_pending());
            assert_eq!(short.completions().last(), Some(&end));
        }
        assert_eq!(stuck.writes_started.load(Ordering::Relaxed), 1, "one write per log at a time");
        setup.commit.close();
        assert!(poll_once(run.as_mut()).await.is_pending(), "shutdown waits for all appended data");
        // Dropping the loop releases the log, so a new loop can write it.
        drop(run);
        let mut run = Box::pin(setup.commit.run(()));
        assert!(poll_once(run.as_mut()).await.is_pending());
        assert_eq!(stuck.writes_started.load(Ordering::Relaxed), 2);
    });
}

#[test]
fn poisoning_is_reported_even_if_the_marker_write_fails() {
    let setup = Setup::new();
    let a = setup.log("a");
    a.append(b"1");
    setup.disk.inject(Fault::FailSync("/d/a".to_owned()));
    setup.disk.inject(Fault::FailNames(POISON_MARKER.to_owned()));
    assert_eq!(block_on(setup.commit.commit_round()), 0);
    assert!(!setup.disk.exists(&Path::new("/d").join(POISON_MARKER)).unwrap());
    assert_eq!(a.state.lock().poisoned.len(), 1);
}

#[test]
fn a_failure_in_a_cancelled_round_is_not_lost() {
    for polls in 1..8 {
        let setup = Setup::new();
        setup.disk.set_slowness(4);
        let (a, b) = (setup.log("a"), setup.log("b"));
        a.append(b"1");
        b.append(b"1");
        setup.disk.inject(Fault::FailSync("/d/a".to_owned()));
        block_on(async {
            let mut round = Box::pin(setup.commit.commit_round());
            for _ in 0..polls {
                if poll_once(round.as_mut()).await.is_ready() {
                    break;
                }
            }
            drop(round);
            a.append(b"2");
            setup.commit.commit_round().await;
        });
        assert_eq!(a.completions(), Vec::<i64>::new(), "dropped after {polls} polls");
    }
}
