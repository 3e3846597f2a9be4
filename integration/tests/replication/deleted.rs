//! DeleteRecords completes only when every replica on a live broker has deleted the records (KIP-107).

use std::process::Command;

use goatq_integration::cluster::{ask, until};
use goatq_integration::node::Node;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};

use crate::min_insync::until_answered;
use crate::support::{TOPIC, cluster, in_sync, leader};

/// Deletes all records below the high watermark. Returns the error code and the low watermark.
fn delete_all(node: &Node) -> (ErrorCode, i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    let response = ask(node, &DeleteRecordsRequest { topics, timeout_ms: 1_500 }, 2).unwrap();
    let partition = &response.topics[0].partitions[0];
    (ErrorCode::from_code(partition.error_code).unwrap(), partition.low_watermark)
}

fn signal(node: &Node, name: &str) {
    let pid = node.pid().unwrap().to_string();
    assert!(Command::new("kill").args([name, &pid]).status().unwrap().success());
}

#[test]
fn deleted_records_are_gone_everywhere() {
    let mut cluster = cluster(&[]);
    in_sync(&cluster.nodes, 3);
    let led = leader(&cluster.nodes[0], 0);
    until_answered(cluster.node(led), -1, ErrorCode::None);
    let (code, first) = delete_all(cluster.node(led));
    assert_eq!(code, ErrorCode::None);
    assert!(first > 0);
    until_answered(cluster.node(led), -1, ErrorCode::None);
    let asleep = if led == 1 { 2 } else { 1 };
    signal(cluster.node(asleep), "-STOP");
    assert_eq!(delete_all(cluster.node(led)), (ErrorCode::RequestTimedOut, first), "one replica still has a record");
    signal(cluster.node(asleep), "-CONT");
    until("the resumed follower has deleted the record", || {
        let (code, now) = delete_all(cluster.node(led));
        Ok((code == ErrorCode::None && now > first).then_some(()))
    })
    .unwrap();
}
