//! Replicas of a tiered partition: their log start offset, and the producers of the records that they skip.

use goatq_config::machine::Machine;
use goatq_config::{LiveConfig, Settings};
use goatq_metadata::record::{RemoteEntry, RemoteLogRecord};
use goatq_objects::{Bucket, Layout, ObjectError, SegmentState, SegmentWriter, StoreSettings};
use goatq_protocol::record::Limits;
use goatq_runtime::threads::background::Background;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::*;
use crate::fetch::planner::ReadRange;
use crate::remote::{RemoteLog, RemoteStore};

fn remote_log(end_offset: i64) -> RemoteLog {
    remote_log_in(None, RemoteEntry { end_offset, ..RemoteEntry::default() })
}

fn remote_log_in(bucket: Option<Bucket>, segment: RemoteEntry) -> RemoteLog {
    let config = LiveConfig::new(Settings::new(Vec::new()).expect("empty"), Machine::default()).expect("the defaults");
    let background = Background::current(TaskTracker::new(), CancellationToken::new());
    let entries = vec![segment];
    RemoteLog {
        store: Arc::new(RemoteStore::new(config.tiering(), bucket, background)),
        layout: Layout::tiered("cluster"),
        manifest: Arc::new(RemoteLogRecord { entries, ..RemoteLogRecord::default() }),
        enabled: true,
    }
}

/// It hears of the log start offset twice: from its leader, and from the metadata.
#[tokio::test]
async fn a_follower_with_an_old_manifest_lets_no_consumer_skip_deleted_records() {
    let fixture = fixture(Durability::Fsync);
    let partition = &fixture.partition;
    partition.set_remote(Some(remote_log(1)));
    follow(&fixture, 3);
    let position = partition.next_fetch(Duration::ZERO).expect("ready to fetch");
    let response = LeaderRecords { high_watermark: 4, log_start: 3, ..from_leader(0, &[3; 4]) };
    partition.on_leader_records(&position, response, Duration::ZERO, NOW).expect("appended");
    let bounds = ReadBounds { max_bytes: 1000, min_one_batch: true };
    let read = partition.read(1, Some(bounds), Isolation::HighWatermark);
    assert!(matches!(read, Err(PartitionReadError::OutOfRange { start: 3, end: 4 })));
}

fn batch_of(producer_id: i64, base_offset: i64, transactional: bool) -> Bytes {
    let producer = BatchOptions { producer_id, producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() };
    let mut builder =
        BatchBuilder::new(BatchOptions { base_offset, transactional, partition_leader_epoch: 1, ..producer });
    builder.push(NewRecord { timestamp: NOW, value: Some(b"v"), ..NewRecord::default() }).expect("fits");
    builder.build().expect("valid")
}

/// Returns an empty replica. The store has a batch of producer 7, and then one of producer 8, whose marker it lacks.
async fn behind_the_store(folder: &Path) -> Fixture {
    let records = Bytes::from([batch_of(7, 0, false), batch_of(8, 1, true)].concat());
    let uploader = fixture(Durability::Fsync);
    follow(&uploader, 1);
    let batches = crate::verified_batches(records.clone().into()).expect("valid");
    assert!(uploader.partition.append_restored(0, None, 0, batches, NOW).expect("appended"));
    uploader.sync();
    let producer_snapshot = uploader.partition.log().producer_snapshot_at(2).expect("readable").into();

    let replica = fixture(Durability::Fsync);
    replica.partition.set_remote(Some(upload(folder, records, 2, producer_snapshot).await));
    follow(&replica, 3);
    replica
}

async fn upload(folder: &Path, records: Bytes, end_offset: i64, producer_snapshot: Bytes) -> RemoteLog {
    let settings = StoreSettings::new(&folder.display().to_string(), []).expect("a directory");
    let bucket = Bucket::open(&settings).expect("a directory");
    let segment = RemoteEntry { end_offset, max_timestamp: NOW + end_offset, ..RemoteEntry::default() };
    let mut writer = SegmentWriter::new(&bucket, remote_log_in(None, segment).key(&segment));
    writer.append(records).await.expect("written");
    let state = SegmentState { aborted: Vec::new(), producer_snapshot, leader_epochs: vec![(1, 0)] };
    let seal = writer.finish(state).await.expect("written").seal;
    let segment = RemoteEntry {
        object_bytes: seal.size.cast_signed(),
        footer_bytes: seal.footer_bytes.cast_signed(),
        checksum: seal.checksum.cast_signed(),
        ..segment
    };
    remote_log_in(Some(bucket), segment)
}

async fn retry(step: impl Fn() -> bool) {
    let done = async {
        while !step() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), done).await.expect("in time");
}

#[tokio::test]
async fn a_replica_that_copies_from_another_knows_the_producers_of_remote_records() {
    // The other replica's local log starts inside the remote segment, or after it.
    for start in [1, 2] {
        let folder = tempfile::tempdir().expect("a directory");
        let replica = behind_the_store(folder.path()).await;
        let copied = || crate::verified_batches(from_leader(start, &[1]).records).expect("valid");
        retry(|| replica.partition.append_restored(0, None, start, copied(), NOW).expect("restarted")).await;
        assert_eq!((replica.partition.local_start_offset(), replica.partition.log_end_offset()), (2, 2));
        let open: Vec<_> = replica.partition.log().producers().iter().map(|it| it.current_txn_start_offset).collect();
        assert_eq!(open, [-1, 1], "the marker is still to be copied");
        replica.lead(4);
        assert_eq!(replica.produce(batch_of(7, 0, false)).expect("a duplicate").base_offset, 0);
    }
}

#[tokio::test]
async fn a_leader_that_continues_after_remote_records_waits_for_no_lost_marker() {
    let folder = tempfile::tempdir().expect("a directory");
    let replica = behind_the_store(folder.path()).await;
    let elected = Assignment {
        leader: NODE,
        leader_epoch: 4,
        partition_epoch: 0,
        replicas: &[NODE],
        isr: &[NODE],
        adding: &[],
        unclean_epoch: 4,
    };
    retry(|| replica.partition.adopt_remote(&elected).expect("room")).await;
    replica.lead(4);
    assert_eq!(replica.produce(batch_of(7, 0, false)).expect("a duplicate").base_offset, 0);
    replica.produce(batch(&["a"])).expect("appended");
    replica.sync();
    assert_eq!(replica.partition.last_stable_offset(), 3);
}

#[tokio::test]
async fn a_replica_recovers_although_the_store_fails() {
    let replica = fixture(Durability::Fsync);
    replica.partition.set_remote(Some(remote_log(2)));
    follow(&replica, 3);
    retry(|| replica.partition.append_restored(0, None, 1, Vec::new(), NOW).expect("restarted")).await;
    assert_eq!(replica.partition.log_end_offset(), 1);
    assert_eq!(replica.partition.remote().expect("tiered").store.errors.get(), 1);
}

#[tokio::test]
async fn a_corrupt_remote_block_withholds_no_other_block() {
    // Each batch fills a block, and one chunk has them all.
    let value = vec![0; 300 << 10];
    let batches = Vec::from_iter((0..5).map(|base_offset| {
        let mut builder = BatchBuilder::new(BatchOptions { base_offset, ..BatchOptions::default() });
        let record = NewRecord { timestamp: NOW + base_offset, value: Some(&value), ..NewRecord::default() };
        builder.push(record).expect("fits");
        builder.build().expect("valid")
    }));
    let folder = tempfile::tempdir().expect("a directory");
    let remote = Arc::new(upload(folder.path(), batches.concat().into(), 5, Bytes::new()).await);
    let bucket = remote.store.bucket().await.expect("a directory");
    let key = remote.key(&remote.manifest.entries[0]);
    let mut object = bucket.get(&key, u64::MAX).await.expect("uploaded").to_vec();
    object[batches[0].len() * 3 - 1] ^= 1;
    bucket.put(&key, object.into()).await.expect("written");

    let found = remote.offset_for_timestamp(NOW + 1, Limits::default()).await.expect("an intact block");
    assert_eq!(found.map(|record| record.offset), Some(1));
    for (offset, batch) in (0..).zip(&batches) {
        let bounds = ReadBounds { max_bytes: 1, min_one_batch: true };
        let read = remote.read(ReadRange { offset, upper_bound: 5, bounds, wants_aborted: false }).await;
        match offset {
            2 => assert!(matches!(read, Err(ObjectError::Corrupt { .. }))),
            _ => assert!(read.expect("an intact block").expect("a record").to_bytes() == batch, "{offset}"),
        }
    }
    assert_eq!(remote.store.errors.get(), 1, "one read has supplied the blocks before the corrupt one");
}
