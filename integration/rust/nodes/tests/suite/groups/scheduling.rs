//! The queue scheduler on a real node: its index file, partial batches, and changes to a group that has state.

use std::ops::Range;

use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::Uuid;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use goatq_protocol::message::{IncrementalAlterConfigsRequest, ShareAcknowledgeRequest, ShareFetchRequest};
use goatq_protocol::record::{BatchBuilder, BatchOptions, Compression, Limits, NewRecord, RecordHeader, split};

use super::shares::{GROUP, SMALL_INTERNAL_TOPICS, await_start_offset, create_queue, fetch_request, produce, rewind};

const OF_TOPIC: (i8, &str) = (2, "jobs");
const OF_GROUP: (i8, &str) = (32, GROUP);

fn configure(node: &Node, (resource_type, resource): (i8, &str), name: &str, value: &str) {
    let configs = vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
    let resources = vec![AlterConfigsResource { resource_type, resource_name: resource.into(), configs }];
    let response = send_request(node, &IncrementalAlterConfigsRequest { resources, validate_only: false }, 1).unwrap();
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// Produces one compressed batch. Each record has its offset as the value, and one header.
fn produce_jobs(node: &Node, offsets: Range<i64>, name: &'static str, value: impl Fn(i64) -> i64) {
    let timestamp = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let mut batch = BatchBuilder::new(BatchOptions { compression: Compression::Zstd, ..Default::default() });
    for offset in offsets {
        let headers = &[RecordHeader { key: name.into(), value: Some(value(offset).to_string().into()) }];
        batch.push(NewRecord { timestamp, key: None, value: Some(&offset.to_be_bytes()), headers }).unwrap();
    }
    produce(node, batch);
}

/// Fetches once in a new session, accepts the records and returns their offsets.
fn work(node: &Node, topic_id: Uuid, max_records: i32) -> Vec<i64> {
    let mut peer = Peer::connect(node.address()).unwrap();
    let request = ShareFetchRequest { max_records, max_wait_ms: 500, ..fetch_request(1, topic_id) };
    let fetched = wait_until("a delivery", || {
        let topic = peer.request(&request, 1)?.unwrap().responses.pop();
        Ok(topic.and_then(|mut topic| topic.partitions.pop()).filter(|found| !found.acquired_records.is_empty()))
    })
    .unwrap();
    let offsets: Vec<_> = fetched.acquired_records.iter().flat_map(|run| run.first_offset..=run.last_offset).collect();
    let batches = split(&fetched.records.unwrap().into_bytes()).map(Result::unwrap);
    let mut records = batches.flat_map(|batch| batch.records(Limits::default())).map(Result::unwrap);
    let mut acknowledgement_batches = Vec::new();
    for &offset in &offsets {
        assert_eq!(records.find(|record| record.offset == offset).unwrap().value.unwrap()[..], offset.to_be_bytes());
        acknowledgement_batches.push(AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![1],
        });
    }
    let close = ShareAcknowledgeRequest {
        group_id: request.group_id,
        member_id: request.member_id,
        share_session_epoch: -1,
        topics: vec![AcknowledgeTopic {
            topic_id,
            partitions: vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches }],
        }],
        ..Default::default()
    };
    assert_eq!(peer.request(&close, 1).unwrap().unwrap().responses[0].partitions[0].error_code, 0);
    offsets
}

#[test]
fn delayed_records_are_delivered_once_across_a_crash() {
    let mut node = Node::start(&SMALL_INTERNAL_TOPICS).unwrap();
    let topic_id = create_queue(&node, "jobs");
    configure(&node, OF_TOPIC, "queue.enable", "true");
    configure(&node, OF_GROUP, "queue.lookahead.records", "100");
    produce_jobs(
        &node,
        0..3_000,
        "goatq-delay-ms",
        |offset| if offset % 3 == 2 { 86_400_000 } else { offset * 7919 % 1_500 },
    );
    let mut accepted = work(&node, topic_id, 50);
    node.kill().unwrap();
    node.restart().unwrap();
    while accepted.len() < 2_000 {
        accepted.extend(work(&node, topic_id, 500));
    }
    accepted.sort_unstable();
    assert_eq!(accepted, (0..3_000).filter(|offset| offset % 3 != 2).collect::<Vec<_>>());
    await_start_offset(&node, 2);
}

#[test]
fn a_group_becomes_a_queue_is_reset_and_becomes_plain_again() {
    let node = Node::start(&SMALL_INTERNAL_TOPICS).unwrap();
    let topic_id = create_queue(&node, "jobs");
    produce_jobs(&node, 0..2, "goatq-priority", |_| 0);
    produce_jobs(&node, 2..6, "goatq-priority", |offset| offset % 2);
    assert_eq!(work(&node, topic_id, 1), [0, 1], "a plain group gets whole batches");
    configure(&node, OF_TOPIC, "queue.enable", "true");
    assert_eq!(work(&node, topic_id, 3), [2, 3, 5]);
    assert_eq!(send_request(&node, &rewind("jobs"), 0).unwrap().responses[0].partitions[0].error_code, 0);
    assert_eq!(work(&node, topic_id, 3), [0, 3, 5]);
    configure(&node, OF_TOPIC, "queue.enable", "false");
    assert_eq!(work(&node, topic_id, 9), [1, 2, 4]);
    produce_jobs(&node, 6..8, "goatq-delay-ms", |_| 86_400_000);
    assert_eq!(work(&node, topic_id, 1), [6, 7]);
}
