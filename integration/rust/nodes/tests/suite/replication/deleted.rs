//! DeleteRecords completes only when every replica on a live broker has deleted the records (KIP-107).

use std::process::Command;

use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};

use crate::replication::min_insync::produce_until;
use crate::replication::support::{TOPIC, await_isr_size, cluster, leader};

/// Deletes all records below the high watermark. Returns the error code and the low watermark.
fn delete_all(node: &Node, timeout_ms: i32) -> (ErrorCode, i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    let response = send_request(node, &DeleteRecordsRequest { topics, timeout_ms }, 2).unwrap();
    let partition = &response.topics[0].partitions[0];
    (ErrorCode::from_code(partition.error_code).unwrap(), partition.low_watermark)
}

fn signal(node: &Node, name: &str) {
    let pid = node.pid().unwrap().to_string();
    assert!(Command::new("kill").args([name, &pid]).status().unwrap().success());
}

#[test]
fn delete_records_waits_for_all_live_replicas() {
    // The paused follower must stay a live replica.
    let mut cluster = cluster(&["node.silence.timeout.ms=0"]);
    await_isr_size(&cluster.nodes, 3);
    let leader_id = leader(&cluster.nodes[0], 0);
    produce_until(cluster.node(leader_id), -1, ErrorCode::None);
    let (code, first) = delete_all(cluster.node(leader_id), 20_000);
    assert_eq!(code, ErrorCode::None);
    assert!(first > 0);
    produce_until(cluster.node(leader_id), -1, ErrorCode::None);
    let paused = if leader_id == 1 { 2 } else { 1 };
    signal(cluster.node(paused), "-STOP");
    assert_eq!(
        delete_all(cluster.node(leader_id), 1_500),
        (ErrorCode::RequestTimedOut, first),
        "one replica still has a record"
    );
    signal(cluster.node(paused), "-CONT");
    wait_until("the resumed follower has deleted the record", || {
        let (code, now) = delete_all(cluster.node(leader_id), 1_500);
        Ok((code == ErrorCode::None && now > first).then_some(()))
    })
    .unwrap();
}

#[test]
fn deleted_records_stay_deleted_when_all_replicas_are_killed_at_once() {
    let mut cluster = cluster(&[]);
    await_isr_size(&cluster.nodes, 3);
    let leader_id = leader(&cluster.nodes[0], 0);
    produce_until(cluster.node(leader_id), -1, ErrorCode::None);
    let (code, start) = delete_all(cluster.node(leader_id), 20_000);
    cluster.nodes.iter_mut().for_each(|node| node.kill().unwrap());
    assert_eq!(code, ErrorCode::None);
    for node in &cluster.nodes {
        let saved = std::fs::read_to_string(node.data().join("log-start-offset-checkpoint")).unwrap();
        assert!(saved.contains(&format!("{TOPIC} 0 {start}\n")), "{saved}");
    }

    // The metadata has the offset too.
    for node in &cluster.nodes {
        std::fs::remove_file(node.data().join("log-start-offset-checkpoint")).unwrap();
    }
    std::thread::scope(|scope| cluster.nodes.iter_mut().for_each(|node| drop(scope.spawn(|| node.restart().unwrap()))));
    for node in &cluster.nodes {
        wait_until("the replica has the log start offset again", || {
            let saved = std::fs::read_to_string(node.data().join("log-start-offset-checkpoint"))?;
            Ok(saved.contains(&format!("{TOPIC} 0 {start}\n")).then_some(()))
        })
        .unwrap();
    }
}
