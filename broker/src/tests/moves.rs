//! Moves between log directories, as the command line asks for them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use goatq_admin::topics::NewTopic;
use goatq_cli::connect::ClientArgs;
use goatq_partition::directories::ReplicaName;
use goatq_protocol::ErrorCode;
use goatq_storage::io::sim::SimDisk;

use crate::server::assembly::testing::started;

async fn until(condition: impl Fn() -> bool) {
    let polling = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), polling).await.expect("the condition holds in time");
}

#[tokio::test]
async fn a_replica_does_not_move_to_a_full_directory() {
    let disk = SimDisk::new(1);
    let settings = [("node.id", "1"), ("log.dirs", "/a,/b"), ("listeners", "PLAINTEXT://127.0.0.1:0")];
    let node = started(&settings, Arc::new(disk.clone())).await;
    let mut args = ClientArgs::local(node.addresses()["PLAINTEXT"].port());
    args.wait = Some(Duration::ZERO);
    let admin = args.connect().await.unwrap();
    let topic = NewTopic { name: "t".into(), partitions: None, replication_factor: None, configs: [].into() };
    admin.create_topic(&topic).await.unwrap();
    let dirs = admin.log_dirs(true).await.unwrap();
    let (home, other) = if dirs[0].replicas.is_empty() { (&dirs[1], &dirs[0]) } else { (&dirs[0], &dirs[1]) };
    disk.set_capacity(disk.used() + (64 << 10));
    assert_eq!(admin.move_to_dir(1, "t", 0, &other.path).await.unwrap_err().code, Some(ErrorCode::KafkaStorageError));
    assert_eq!(admin.move_to_dir(1, "t", 0, &home.path).await, Ok(()));
    // A move that was accepted before the disk filled up waits instead.
    let directories = &node.node().directories;
    let replica: ReplicaName = ("t".into(), 0);
    let is_waiting = || node.health().problems().iter().any(|problem| problem.contains("wait for space"));
    directories.resume_move(replica.clone(), usize::from(other.path == "/b"));
    until(is_waiting).await;
    disk.set_capacity(1 << 40);
    until(|| directories.dir_of(&replica).is_some_and(|dir| dir.path() == Path::new(&other.path))).await;
    assert!(!is_waiting());
    assert_eq!(admin.move_to_dir(1, "t", 0, &home.path).await, Ok(()));
    node.shutdown().await;
}
