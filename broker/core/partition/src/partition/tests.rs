//! Tests partitions with a real log on a simulated disk.

mod disks;
mod handover;
mod holds;
mod majority;
mod producer_memory;
mod sequence_gaps;
mod switch;
mod tiered;
mod transactions;

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_config::throttled::ThrottledReplicas;
use goatq_config::topic::TopicCompression;
use goatq_metadata::decide::log_starts::LogStart;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_runtime::resources::{Resource, Resources};
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::commit::journal::JournalLimits;
use goatq_storage::config::{CacheLimits, Durability};
use goatq_storage::health::Reserve;
use goatq_storage::io::sim::{Fault, SimDisk};
use goatq_storage::log_dir::{LogDir, LogDirConfig, LogRequest};

use super::*;
use crate::fetch::planner::{Isolation, ReadBounds};
use crate::replication::follower::FetchRejection;
use crate::replication::log_end::OpenedEnd;
use crate::validate::{AppendTime, ValidationMode};
use crate::{
    AppendError, Appended, ClientAppend, CommitError, InternalAppendError, LeaderRecords, PartitionReadError,
    PartitionRegistry, TopicPartitions,
};

const NOW: i64 = 1_700_000_000_000;
const NODE: i32 = 1;

struct Fixture {
    disk: SimDisk,
    dir: Arc<LogDir>,
    partition: Arc<Partition>,
}

fn topic_config(durability: Durability) -> TopicConfig {
    TopicConfig {
        log: goatq_storage::config::LogConfig { durability, ..goatq_storage::config::LogConfig::default() },
        max_message_bytes: 1000,
        max_decompressed_message_bytes: 2_147_483_639,
        min_insync_replicas: 1,
        compression: TopicCompression::Producer,
        log_append_time: false,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: 3_600_000,
        compact: false,
        delete: true,
        leader_throttled: ThrottledReplicas::None,
        follower_throttled: ThrottledReplicas::None,
    }
}

fn fixture(durability: Durability) -> Fixture {
    fixture_on(SimDisk::new(1), durability, usize::MAX)
}

fn fixture_on(disk: SimDisk, durability: Durability, producer_bytes: usize) -> Fixture {
    let config = LogDirConfig {
        cluster_id: "cluster".to_owned(),
        node_id: NODE,
        fresh_directory_id: Uuid::from_u128(1000),
        reserve: Reserve { bytes: 0, percent: 0 },
        caches: CacheLimits::default(),
        recovery_threads: 1,
        journal: JournalLimits::default(),
        journal_options: None,
    };
    let dir = LogDir::open(Arc::new(disk.clone()), Path::new("/data"), config).expect("a fresh directory");
    let resources = Arc::new(Resources::default());
    resources.pool(Resource::Producers).set_limit(producer_bytes);
    ProducerMemory::attach(resources, std::slice::from_ref(dir.resources()));
    let config = topic_config(durability);
    let topic_id = Uuid::from_u128(2000);
    let request = LogRequest {
        topic: "t".to_owned(),
        partition: 0,
        topic_id: Some(topic_id),
        config: config.log.clone(),
        listener: Arc::new(NoListener),
    };
    let log = dir.open_log(request, NOW).expect("a fresh log");
    let name = PartitionName { topic: "t".into(), topic_id, index: 0 };
    let context = PartitionContext {
        node_id: NODE,
        commits: Purgatory::new(1000),
        max_lag: Duration::from_secs(30),
        fetch_backoff: Duration::from_secs(1),
        proposals: mpsc::unbounded_channel().0,
        planted: None,
        damages: tokio::sync::mpsc::unbounded_channel().0,
        counts: Arc::default(),
    };
    let partition = Partition::new(name, context, log, Arc::new(config), Arc::default());
    Fixture { disk, dir, partition }
}

/// Returns a fixture whose node leads in epoch 5.
fn leading(durability: Durability) -> Fixture {
    let fixture = fixture(durability);
    fixture.lead(5);
    fixture
}

impl Fixture {
    fn lead(&self, leader_epoch: i32) {
        self.assign(NODE, leader_epoch);
    }

    fn assign(&self, leader: i32, leader_epoch: i32) {
        self.assign_to(leader, leader_epoch, &[NODE]);
    }

    fn assign_to(&self, leader: i32, leader_epoch: i32, replicas: &[i32]) {
        let assignment = Assignment {
            leader,
            leader_epoch,
            partition_epoch: 0,
            replicas,
            isr: replicas,
            adding: &[],
            unclean_epoch: -1,
        };
        self.partition.assign(assignment, Duration::ZERO);
    }

    fn sync(&self) {
        // The simulated disk completes I/O immediately.
        self.dir.commit().commit_round().now_or_never().expect("no waiting");
    }

    fn produce(&self, records: Bytes) -> Result<Appended, AppendError> {
        self.partition.append(Some(records.into()), append_options(true), AppendTime::at(NOW), None, |_| true)
    }

    fn read(&self, offset: i64, isolation: Isolation) -> Result<usize, PartitionReadError> {
        let bounds = ReadBounds { max_bytes: 1 << 20, min_one_batch: true };
        Ok(self.partition.read(offset, Some(bounds), isolation)?.max_len())
    }
}

fn append_options(all_in_sync: bool) -> ClientAppend {
    ClientAppend { version: 9, all_in_sync, admission: None, pace: ValidationMode::Thorough }
}

fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for value in values {
        let record = NewRecord { timestamp: NOW, key: None, value: Some(value.as_bytes()), headers: &[] };
        builder.push(record).expect("fits");
    }
    builder.build().expect("valid")
}

#[test]
fn retention_of_a_queue_stops_at_a_job_in_the_middle_of_a_batch() {
    let fixture = leading(Durability::Fsync);
    fixture.produce(batch(&["finished", "unfinished"])).expect("appended");
    fixture.sync();
    fixture.partition.set_queue_config(Some(goatq_config::queue::TopicQueue::default()));
    let reads = std::cell::Cell::new(0);
    let is_stuck = || reads.replace(reads.get() + 1) > 10;
    assert_eq!(fixture.partition.deletable_end(1, 0, NOW, is_stuck).expect("readable"), 1);
}

#[test]
fn append_is_committed_once_durable() {
    let fixture = leading(Durability::Fsync);
    let partition = &fixture.partition;
    let appended = fixture.produce(batch(&["a", "b"])).expect("appended");
    assert_eq!((appended.base_offset, appended.last_offset, appended.log_append_time_ms), (0, 1, -1));
    assert_eq!((partition.log_end_offset(), partition.high_watermark(), partition.last_stable_offset()), (2, 0, 0));
    let mut committed = Box::pin(partition.wait_committed(1, 5));
    let mut durable = Box::pin(partition.wait_durable(1, 5));
    assert_eq!((&mut committed).now_or_never(), None);
    assert_eq!((&mut durable).now_or_never(), None);
    fixture.sync();
    assert_eq!(committed.now_or_never(), Some(Ok(())));
    assert_eq!(durable.now_or_never(), Some(Ok(())));
    assert_eq!((partition.high_watermark(), partition.last_stable_offset()), (2, 2));
    assert_eq!(partition.counts().messages_in.get(), 2);
}

#[test]
fn a_log_that_has_moved_away_is_not_read_as_empty() {
    let fixture = leading(Durability::Fsync);
    fixture.produce(batch(&["a"])).expect("appended");
    fixture.sync();
    fixture.partition.log().abandon();
    let read = fixture.partition.read_batches(5, 0, 1, Isolation::HighWatermark).now_or_never().expect("no waiting");
    assert!(matches!(read, Err(PartitionReadError::Storage(_))), "{read:?}");
}

#[test]
fn page_cache_topics_do_not_wait_for_the_disk() {
    let fixture = leading(Durability::PageCache);
    fixture.produce(batch(&["a"])).expect("appended");
    assert_eq!(fixture.partition.high_watermark(), 1);
    assert_eq!(fixture.partition.wait_committed(0, 5).now_or_never(), Some(Ok(())));
}

#[test]
fn readers_see_what_their_isolation_allows() {
    let fixture = leading(Durability::Fsync);
    let records = batch(&["a"]);
    fixture.produce(records.clone()).expect("appended");
    assert_eq!(fixture.read(0, Isolation::HighWatermark).expect("in range"), 0);
    assert_eq!(fixture.read(0, Isolation::LogEnd).expect("in range"), records.len());
    // Offsets between the high watermark and the log end return no records; offsets past the end are an error.
    assert_eq!(fixture.read(1, Isolation::HighWatermark).expect("in range"), 0);
    assert!(matches!(
        fixture.read(2, Isolation::HighWatermark),
        Err(PartitionReadError::OutOfRange { start: 0, end: 1 })
    ));
    assert!(matches!(fixture.read(-1, Isolation::LogEnd), Err(PartitionReadError::OutOfRange { .. })));
    fixture.sync();
    assert_eq!(fixture.read(0, Isolation::HighWatermark).expect("in range"), records.len());
    assert_eq!(fixture.read(0, Isolation::LastStableOffset).expect("in range"), records.len());
    let loaded = fixture
        .partition
        .read_batches(5, 0, 1, Isolation::HighWatermark)
        .now_or_never()
        .expect("in memory")
        .expect("readable");
    let read = goatq_protocol::record::Batch::parse(loaded.to_bytes()).expect("a batch");
    assert_eq!((read.header().base_offset, read.header().partition_leader_epoch), (0, 5));
}

#[test]
fn only_the_leader_appends_and_epochs_are_checked() {
    let fixture = fixture(Durability::Fsync);
    let partition = &fixture.partition;
    assert!(matches!(fixture.produce(batch(&["a"])), Err(AppendError::NotLeader)));
    assert_eq!(partition.check_leader(-1), Err(LeaderError::NotLeader));
    fixture.lead(5);
    assert_eq!(partition.check_leader(-1), Ok(()));
    assert_eq!(partition.check_leader(5), Ok(()));
    assert_eq!(partition.check_leader(4), Err(LeaderError::Fenced));
    assert_eq!(partition.check_leader(6), Err(LeaderError::UnknownEpoch));
    // A stale assignment is ignored.
    fixture.assign(9, 4);
    assert_eq!(partition.leader(), (NODE, 5));
    fixture.assign(9, 6);
    assert_eq!(partition.leader(), (9, 6));
    assert!(matches!(fixture.produce(batch(&["a"])), Err(AppendError::NotLeader)));
    assert!(matches!(partition.append_internal(batch(&["a"]), None, NOW), Err(InternalAppendError::NotLeader)));
}

#[test]
fn a_new_epoch_keeps_the_high_watermark() {
    let fixture = leading(Durability::Fsync);
    fixture.produce(batch(&["a"])).expect("appended");
    fixture.sync();
    fixture.produce(batch(&["b"])).expect("appended");
    fixture.lead(6);
    assert_eq!(fixture.partition.high_watermark(), 1);
    fixture.sync();
    assert_eq!(fixture.partition.high_watermark(), 2);
    fixture.produce(batch(&["c"])).expect("appended");
    assert_eq!(fixture.partition.end_of_epoch(5), Some((5, 2)));
    assert_eq!(fixture.partition.end_of_epoch(6), Some((6, 3)));
    assert_eq!(fixture.partition.end_of_epoch(7), None);
}

#[test]
fn min_insync_is_capped_at_replication_factor() {
    let fixture = leading(Durability::Fsync);
    let strict = TopicConfig { min_insync_replicas: 2, ..topic_config(Durability::Fsync) };
    fixture.partition.set_config(Arc::new(strict));
    // `min.insync.replicas` is capped at the replication factor.
    assert!(fixture.produce(batch(&["a"])).is_ok());
    let replicas = &[NODE, 2];
    let assignment = Assignment {
        leader: NODE,
        leader_epoch: 5,
        partition_epoch: 1,
        replicas,
        isr: &[NODE],
        adding: &[],
        unclean_epoch: -1,
    };
    fixture.partition.assign(assignment, Duration::ZERO);
    assert!(matches!(fixture.produce(batch(&["a"])), Err(AppendError::NotEnoughReplicas { in_sync: 1, wanted: 2 })));
    let only_leader =
        fixture
            .partition
            .append(Some(batch(&["a"]).into()), append_options(false), AppendTime::at(NOW), None, |_| true);
    assert!(only_leader.is_ok());
    assert_eq!(fixture.partition.in_sync_replicas(), 1);
}

#[test]
fn a_failed_sync_acknowledges_nothing_ever_again() {
    let fixture = leading(Durability::Fsync);
    fixture.produce(batch(&["a"])).expect("appended");
    let mut waiting = Box::pin(fixture.partition.wait_committed(0, 5));
    assert_eq!((&mut waiting).now_or_never(), None);
    fixture.disk.inject(Fault::FailSync("t-0".to_owned()));
    fixture.sync();
    assert_eq!(waiting.now_or_never(), Some(Err(CommitError::Storage)));
    assert_eq!(fixture.partition.high_watermark(), 0);
    assert!(matches!(fixture.produce(batch(&["b"])), Err(AppendError::Log(_))));
    assert_eq!(fixture.partition.check_leader(-1), Err(LeaderError::Storage));
    fixture.sync();
    assert_eq!(fixture.partition.high_watermark(), 0);
}

#[test]
fn closing_wakes_waiters() {
    let fixture = leading(Durability::Fsync);
    let registry = PartitionRegistry::default();
    registry.insert(Arc::clone(&fixture.partition));
    fixture.produce(batch(&["a"])).expect("appended");
    let mut waiting = Box::pin(fixture.partition.wait_committed(0, 5));
    assert_eq!((&mut waiting).now_or_never(), None);
    assert!(registry.remove(fixture.partition.topic_id(), 0).is_some());
    assert_eq!(waiting.now_or_never(), Some(Err(CommitError::NotLeader)));
    assert!(registry.get("t", 0).is_none() && registry.all().is_empty());
}

#[test]
fn recreated_topic_is_found_by_name() {
    let (old, new) = (leading(Durability::Fsync), leading(Durability::Fsync));
    let registry = PartitionRegistry::default();
    let name = |id| PartitionName { topic: "t".into(), topic_id: Uuid::from_u128(id), index: 0 };
    let again = |fixture: &Fixture, id| {
        let context = fixture.partition.context.clone();
        let log = fixture.partition.log();
        Partition::new(name(id), context, log, fixture.partition.config(), Arc::default())
    };
    registry.insert(again(&old, 7));
    registry.insert(again(&new, 8));
    assert_eq!(registry.get("t", 0).map(|partition| partition.topic_id()), Some(Uuid::from_u128(8)));
    registry.remove(Uuid::from_u128(7), 0);
    assert_eq!(registry.get("t", 0).map(|partition| partition.topic_id()), Some(Uuid::from_u128(8)));
    assert!(registry.get_by_id(Uuid::from_u128(7), 0).is_none());
    registry.remove(Uuid::from_u128(8), 0);
    assert!(registry.topic("t").is_none());
}

#[test]
fn registry_changes_leave_a_readers_topic_unchanged() {
    let (fixture, registry, id) = (leading(Durability::Fsync), PartitionRegistry::default(), Uuid::from_u128(7));
    let insert = |index| {
        let (name, like) = (PartitionName { topic: "t".into(), topic_id: id, index }, &fixture.partition);
        registry.insert(Partition::new(name, like.context.clone(), like.log(), like.config(), Arc::default()));
    };
    let indexes = |topic: &TopicPartitions| Vec::from_iter((0..4).filter(|index| topic.get(*index).is_some()));
    (0..2).for_each(insert);
    let held = registry.topic("t").expect("registered");
    insert(2);
    assert!(registry.remove(id, 0).is_some());
    assert!(registry.remove(id, 3).is_none());
    assert_eq!(indexes(&held), [0, 1]);
    assert_eq!(indexes(&registry.topic("t").expect("registered")), [1, 2]);
    assert_eq!(indexes(&registry.topic_by_id(id).expect("registered")), [1, 2]);
}

#[test]
fn producers_cannot_take_the_place_of_a_coordinator_that_waits() {
    let fixture = leading(Durability::Fsync);
    let partition = &fixture.partition;
    partition.append_internal(batch(&["a"]), None, NOW).expect("appended");
    let mut producers: Vec<_> = (0..1001).map(|_| Box::pin(partition.wait_acknowledged(true, 0, 5))).collect();
    assert_eq!(producers.iter_mut().filter_map(|waiting| waiting.now_or_never()).count(), 1, "the purgatory is full");
    let mut coordinator = Box::pin(partition.wait_committed(0, 5));
    assert_eq!(coordinator.as_mut().now_or_never(), None);
    fixture.sync();
    assert_eq!(coordinator.now_or_never(), Some(Ok(())));
}

#[test]
fn coordinators_append_one_whole_batch() {
    let fixture = leading(Durability::Fsync);
    let partition = &fixture.partition;
    assert_eq!(partition.append_internal(batch(&["a"]), None, NOW).expect("appended").base_offset, 0);
    let two = Bytes::from([batch(&["a"]), batch(&["b"])].concat());
    for bad in [Bytes::new(), batch(&["a"]).slice(..50), two, batch(&[&"x".repeat(2000)])] {
        assert!(matches!(partition.append_internal(bad, None, NOW), Err(InternalAppendError::Invalid(_))));
    }
    assert_eq!(partition.log_end_offset(), 1);
    fixture.sync();
    assert_eq!(partition.wait_committed(0, 5).now_or_never(), Some(Ok(())));
}

/// The group commit wakes a waiter on another task.
#[tokio::test]
async fn waiters_are_woken() {
    let fixture = leading(Durability::Fsync);
    fixture.produce(batch(&["a"])).expect("appended");
    let partition = Arc::clone(&fixture.partition);
    let waiter = tokio::spawn(async move { partition.wait_committed(0, 5).await });
    tokio::task::yield_now().await;
    fixture.sync();
    let waited = tokio::time::timeout(Duration::from_secs(60), waiter).await.expect("woken").expect("no panic");
    assert_eq!(waited, Ok(()));
}

/// Builds a leader response with one single-record batch per epoch, starting at `offset`.
fn from_leader(offset: i64, epochs: &[i32]) -> LeaderRecords {
    let mut bytes = Vec::new();
    for (base_offset, epoch) in (offset..).zip(epochs) {
        let options = BatchOptions { base_offset, partition_leader_epoch: *epoch, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.push(NewRecord { timestamp: NOW, key: None, value: Some(b"v"), headers: &[] }).expect("fits");
        bytes.extend_from_slice(&builder.build().expect("valid"));
    }
    LeaderRecords { records: Bytes::from(bytes).into(), high_watermark: 0, log_start: 0 }
}

fn follow(fixture: &Fixture, leader_epoch: i32) {
    let assignment = Assignment {
        leader: 9,
        leader_epoch,
        partition_epoch: 0,
        replicas: &[NODE, 9],
        isr: &[9],
        adding: &[],
        unclean_epoch: -1,
    };
    fixture.partition.assign(assignment, Duration::ZERO);
}

#[test]
fn follower_fetches_only_from_its_durable_end() {
    let fixture = fixture(Durability::Fsync);
    follow(&fixture, 3);
    let partition = &fixture.partition;
    let first = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    assert_eq!((first.offset, first.last_epoch, first.leader_epoch), (0, -1, 3));
    let response = LeaderRecords { high_watermark: 1, ..from_leader(0, &[1, 3]) };
    partition.on_leader_records(&first, response, Duration::ZERO, NOW).expect("appended");
    assert_eq!((partition.log_end_offset(), partition.high_watermark()), (2, 1));
    assert_eq!(partition.next_fetch(Duration::ZERO), None, "not durable yet");
    fixture.sync();
    let next = partition.next_fetch(Duration::ZERO).expect("durable");
    assert_eq!((next.offset, next.last_epoch), (2, 3));
    // Corrupt records are not appended, and the fetch is retried after a backoff.
    let mut corrupt = from_leader(2, &[3]).records.into_bytes().to_vec();
    *corrupt.last_mut().expect("not empty") ^= 1;
    let corrupt = LeaderRecords { records: Bytes::from(corrupt).into(), high_watermark: 9, log_start: 0 };
    assert!(partition.on_leader_records(&next, corrupt, Duration::ZERO, NOW).is_err());
    assert_eq!((partition.log_end_offset(), partition.high_watermark()), (2, 1));
    assert_eq!(partition.next_fetch(Duration::ZERO), None);
    assert_eq!(partition.next_fetch(Duration::from_secs(1)), Some(next));
}

#[test]
fn follower_truncates_but_never_below_the_high_watermark() {
    let fixture = fixture(Durability::Fsync);
    follow(&fixture, 3);
    let partition = &fixture.partition;
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    let response = LeaderRecords { high_watermark: 1, ..from_leader(0, &[1, 2, 3]) };
    partition.on_leader_records(&position, response, Duration::ZERO, NOW).expect("appended");
    fixture.sync();
    follow(&fixture, 4);
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    let diverged = FetchRejection::Diverging { epoch: 2, end_offset: 2 };
    partition.on_fetch_rejected(&position, diverged, Duration::ZERO).expect("truncated");
    assert_eq!((partition.log_end_offset(), partition.log().durable_end()), (2, 2));
    // A new record is not durable just because a truncated record at the same offset was.
    fixture.lead(5);
    fixture.produce(batch(&["a"])).expect("appended");
    assert!(!partition.is_durable(2, 5));
    fixture.sync();
    assert!(partition.is_durable(2, 5) && !partition.is_durable(2, 4));
    follow(&fixture, 6);
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    let diverged = FetchRejection::Diverging { epoch: 1, end_offset: 0 };
    partition.on_fetch_rejected(&position, diverged, Duration::ZERO).expect("nothing to do");
    let disputed = partition.take_repair_orders().disputed.expect("a dispute");
    assert_eq!((&disputed.offsets, partition.next_fetch(Duration::ZERO)), (&(0..3), None));
    partition.refuse_truncation(&disputed);
    assert!(partition.is_failed());
    assert_eq!((partition.log_end_offset(), partition.next_fetch(Duration::from_secs(99))), (3, None));
}

#[test]
fn an_eligible_follower_compares_before_it_truncates_after_a_crash() {
    let fixture = fixture(Durability::Fsync);
    follow(&fixture, 3);
    let partition = &fixture.partition;
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    let response = LeaderRecords { high_watermark: 1, ..from_leader(0, &[1, 2, 3]) };
    partition.on_leader_records(&position, response, Duration::ZERO, NOW).expect("appended");
    fixture.sync();
    partition.set_opened_end(OpenedEnd::new(true, None, true));
    follow(&fixture, 4);
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    let diverged = FetchRejection::Diverging { epoch: 2, end_offset: 2 };
    partition.on_fetch_rejected(&position, diverged, Duration::ZERO).expect("nothing to do");
    assert_eq!(partition.take_repair_orders().disputed.map(|disputed| disputed.offsets), Some(2..3));
    assert_eq!(partition.log_end_offset(), 3);
    partition.confirm_opened_end();
    partition.on_fetch_rejected(&position, diverged, Duration::from_secs(1)).expect("truncated");
    assert_eq!(partition.log_end_offset(), 2);
}

#[test]
fn waiters_fail_when_the_epoch_ends() {
    let fixture = leading(Durability::Fsync);
    fixture.produce(batch(&["a"])).expect("appended");
    let mut waiting = Box::pin(fixture.partition.wait_committed(0, 5));
    assert_eq!((&mut waiting).now_or_never(), None);
    follow(&fixture, 6);
    assert_eq!(waiting.now_or_never(), Some(Err(CommitError::NotLeader)));
    // An offset committed in a later epoch may hold a different record.
    fixture.lead(7);
    fixture.sync();
    assert!(fixture.partition.is_committed(0, 7) && !fixture.partition.is_committed(0, 5));
}

/// Returns one batch with offsets 3 to 6, from a log that starts at 5.
fn from_leader_trimmed_within_a_batch() -> LeaderRecords {
    let options = BatchOptions { base_offset: 3, partition_leader_epoch: 3, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    for _ in 3..7 {
        builder.push(NewRecord { timestamp: NOW, key: None, value: Some(b"v"), headers: &[] }).expect("fits");
    }
    LeaderRecords { records: builder.build().expect("valid").into(), high_watermark: 7, log_start: 5 }
}

#[test]
fn a_follower_starts_over_within_a_batch() {
    let fixture = fixture(Durability::Fsync);
    follow(&fixture, 3);
    let partition = &fixture.partition;
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    let out_of_range = FetchRejection::OutOfRange { log_start: 5 };
    partition.on_fetch_rejected(&position, out_of_range, Duration::ZERO).expect("started over");
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    assert_eq!(position.offset, 5);
    let response = from_leader_trimmed_within_a_batch();
    partition.on_leader_records(&position, response, Duration::ZERO, NOW).expect("appended");
    assert_eq!((partition.log_start_offset(), partition.log_end_offset(), partition.high_watermark()), (5, 7, 7));
    fixture.sync();
    assert_eq!(partition.next_fetch(Duration::ZERO).map(|next| next.offset), Some(7));
}

#[test]
fn a_diverged_follower_starts_over_if_it_ends_at_the_leaders_start_within_a_batch() {
    let fixture = fixture(Durability::Fsync);
    follow(&fixture, 3);
    let partition = &fixture.partition;
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    partition.on_leader_records(&position, from_leader(0, &[1; 5]), Duration::ZERO, NOW).expect("appended");
    fixture.sync();
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    assert_eq!((position.offset, position.last_epoch), (5, 1));
    let response = from_leader_trimmed_within_a_batch();
    partition.on_leader_records(&position, response, Duration::ZERO, NOW).expect("appended");
    assert_eq!((partition.log_start_offset(), partition.log_end_offset(), partition.high_watermark()), (5, 7, 7));
    assert_eq!(partition.log().latest_epoch(), Some(3));
}

/// When `min.insync.replicas` changes together with the assignment, commits use the higher value in between.
#[test]
fn min_insync_is_lowered_only_by_set_config() {
    let fixture = leading(Durability::Fsync);
    fixture.partition.raise_min_insync(2);
    let alone = Assignment {
        leader: NODE,
        leader_epoch: 5,
        partition_epoch: 1,
        replicas: &[NODE, 2],
        isr: &[NODE],
        adding: &[],
        unclean_epoch: -1,
    };
    fixture.partition.assign(alone, Duration::ZERO);
    assert!(fixture.partition.append_internal(batch(&["a"]), None, NOW).is_err(), "too few in-sync replicas to commit");
    fixture
        .partition
        .append(Some(batch(&["a"]).into()), append_options(false), AppendTime::at(NOW), None, |_| true)
        .expect("appended");
    fixture.sync();
    fixture.partition.raise_min_insync(1);
    assert_eq!(fixture.partition.high_watermark(), 0);
    fixture.partition.set_config(Arc::new(topic_config(Durability::Fsync)));
    assert_eq!(fixture.partition.high_watermark(), 1);
}

#[test]
fn a_new_leader_applies_a_missed_deletion_only_to_the_records_that_were_meant() {
    let fixture = leading(Durability::Fsync);
    fixture.produce(batch(&["a", "b", "c"])).expect("appended");
    fixture.sync();
    let adopt = |leader, offset, leader_epoch| {
        let replicas = &[NODE, 2];
        let assignment = Assignment {
            leader,
            leader_epoch: 6,
            partition_epoch: 1,
            replicas,
            isr: replicas,
            adding: &[],
            unclean_epoch: -1,
        };
        fixture.partition.adopt_log_start(LogStart { offset, leader_epoch }, &assignment);
        fixture.partition.log_start_offset()
    };
    assert_eq!(adopt(2, 2, 5), 0, "a follower");
    assert_eq!(adopt(NODE, 2, 4), 0, "newer records");
    assert_eq!(adopt(NODE, 4, 5), 0, "a shorter log");
    assert_eq!(adopt(NODE, 2, 5), 2);
}
