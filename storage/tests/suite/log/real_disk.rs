//! What only a real kernel shows: sockets that reference page cache pages, and modification times.

use std::{
    io::Read,
    net::{TcpListener, TcpStream},
    path::Path,
    sync::Arc,
};

use goatq_protocol::record::BatchOptions;
use goatq_storage::commit::group_commit::{GroupCommit, NoListener};
use goatq_storage::commit::journal::Journal;
use goatq_storage::config::{CacheLimits, CleanupPolicy, Durability, LogConfig};
use goatq_storage::health::{DirHealth, Reserve};
use goatq_storage::io::blocking::BlockingDisk;
use goatq_storage::io::{Disk, OpenMode};
use goatq_storage::log::{AppendOptions, LocatedBatches, Log, LogResources, OpenOptions, Origin};

use super::{
    bench::{MemoryCheckpoints, batch, batches_of, wait},
    last_block::JOURNAL,
    timestamps::{compact, retain},
};

const NOW: i64 = 1_000_000_000_000;
const FIRST_SEGMENT: &str = "t-0/00000000000000000000.log";

struct RealLog {
    disk: Arc<dyn Disk>,
    commit: GroupCommit,
    log: Arc<Log>,
}

impl RealLog {
    fn open(root: &Path, durability: Durability) -> Self {
        let disk: Arc<dyn Disk> = Arc::new(BlockingDisk::new(1));
        let resources = LogResources::new(disk.clone(), CacheLimits { tail_bytes: 0, ..CacheLimits::default() });
        let (journal, _) = Journal::open(disk.clone(), root, JOURNAL, true, 1).unwrap();
        let commit = GroupCommit::with_journal(DirHealth::new(disk.clone(), root, Reserve::default()), journal);
        let config = LogConfig {
            segment_bytes: 40_000,
            retention_ms: 1_000,
            file_delete_delay_ms: 0,
            cleanup_policy: CleanupPolicy::COMPACT_DELETE,
            durability,
            ..LogConfig::default()
        };
        let options = OpenOptions {
            dir: root.join("t-0"),
            topic_id: None,
            config,
            clean: true,
            recovery_point: Some(0),
            log_start_offset: 0,
            first_dirty_offset: 0,
        };
        let log =
            Log::open(&resources, &commit, Arc::new(MemoryCheckpoints::default()), Arc::new(NoListener), options, NOW);
        Self { disk, commit, log: log.unwrap() }
    }

    /// Appends batches that alternate between direct and buffered writes where the log waits for syncs.
    fn append(&self, letter: &str, count: usize) {
        for len in [6_000, 700].into_iter().cycle().take(count) {
            let batch = batch(BatchOptions::default(), -1, &[(Some("k"), Some(&letter.repeat(len)))]);
            let options = AppendOptions { leader_epoch: 0, origin: Origin::Coordinator, now_ms: NOW };
            self.log.append(vec![batch], options).unwrap();
            wait(self.commit.commit_round());
            self.commit.journal().unwrap().prepare().unwrap();
        }
        self.log.checkpoint(NOW).unwrap();
    }

    fn repair_first_segment(&self) {
        let stored = self.log.read(0, 1 << 20, i64::MAX, true).unwrap().load_now().unwrap();
        let mut repair = self.log.begin_repair(0, NOW).unwrap().unwrap();
        repair.add(&batches_of(&stored)).unwrap();
        assert!(repair.finish(NOW).unwrap());
    }
}

/// Sends the log's first batches as the broker would, runs `change`, and only then reads the socket.
fn assert_slow_consumer_is_unaffected(change: impl Fn(&RealLog)) {
    for durability in [Durability::PageCache, Durability::Fsync] {
        let root = tempfile::tempdir().unwrap();
        let real = RealLog::open(root.path(), durability);
        real.append("a", 3);
        let mut expected = vec![0; real.log.size() as usize];
        real.disk.open(&root.path().join(FIRST_SEGMENT), OpenMode::Read).unwrap().read_at(&mut expected, 0).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut consumer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (socket, _) = listener.accept().unwrap();
        let sent = match wait(real.log.read(0, 1 << 20, i64::MAX, true).unwrap().locate_batches(false)).unwrap() {
            LocatedBatches::Cached(range, _) => {
                rustix::fs::sendfile(&socket, range.as_fd().unwrap(), Some(&mut 0), range.len() as usize)
            }
            // Without cachestat(2), the broker copies.
            LocatedBatches::Uncached(slice) => rustix::io::write(&socket, &slice.load_now().unwrap().concat()),
        };
        assert_eq!(sent, Ok(expected.len()));
        change(&real);
        real.log.purge(i64::MAX).unwrap();
        real.append("z", 14);
        let mut received = vec![0; expected.len()];
        consumer.read_exact(&mut received).unwrap();
        assert!(received == expected, "{durability:?}: queued bytes changed");
    }
}

#[test]
fn queued_bytes_survive_truncation() {
    for offset in 0..3 {
        assert_slow_consumer_is_unaffected(|real| real.log.truncate_to(offset).unwrap());
    }
    assert_slow_consumer_is_unaffected(|real| real.log.truncate_fully_and_start_at(0).unwrap());
}

#[test]
fn queued_bytes_survive_rewrites_of_their_last_block() {
    assert_slow_consumer_is_unaffected(|real| {
        real.append("b", 2);
        real.log.truncate_to(3).unwrap();
    });
}

#[test]
fn queued_bytes_survive_retention_compaction_and_repair() {
    assert_slow_consumer_is_unaffected(|real| assert_eq!(retain(&real.log, NOW + 1_001), 3));
    assert_slow_consumer_is_unaffected(|real| {
        real.append("b", 14);
        assert!(compact(&real.log, NOW) > 3);
    });
    assert_slow_consumer_is_unaffected(|real| {
        real.append("b", 14);
        real.repair_first_segment();
    });
}

#[test]
fn a_segment_without_timestamps_keeps_its_age_across_compaction_and_restart() {
    let root = tempfile::tempdir().unwrap();
    let real = RealLog::open(root.path(), Durability::PageCache);
    real.append("a", 14);
    let compacted_to = compact(&real.log, NOW + 900);
    assert!(compacted_to > 0);
    real.log.close(NOW + 900).unwrap();
    drop(real);
    let real = RealLog::open(root.path(), Durability::PageCache);
    assert_eq!(retain(&real.log, NOW + 1_000), 0);
    assert_eq!(retain(&real.log, NOW + 1_001), compacted_to);
}
