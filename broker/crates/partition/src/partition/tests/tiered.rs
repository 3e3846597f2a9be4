//! A follower hears of a tiered partition's log start offset twice: from its leader, and from the metadata.

use goatq_config::machine::Machine;
use goatq_config::{LiveConfig, Settings};
use goatq_controller::record::{RemoteEntry, RemoteLogRecord};
use goatq_objects::Layout;
use goatq_runtime::threads::background::Background;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::*;
use crate::remote::{RemoteLog, RemoteStore};

fn remote_log(end_offset: i64) -> RemoteLog {
    let config = LiveConfig::new(Settings::new(Vec::new()).expect("empty"), Machine::default()).expect("the defaults");
    let background = Background::current(TaskTracker::new(), CancellationToken::new());
    let entries = vec![RemoteEntry { end_offset, ..RemoteEntry::default() }];
    RemoteLog {
        store: Arc::new(RemoteStore::new(config.tiering(), None, background)),
        layout: Layout::tiered("cluster"),
        manifest: Arc::new(RemoteLogRecord { entries, ..RemoteLogRecord::default() }),
        enabled: true,
    }
}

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
