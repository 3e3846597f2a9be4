//! A fetch waits for `min_bytes` only while waiting can add to its response.

use goatq_integration::cluster::{create_topic, partition, send_request, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic};
use goatq_protocol::message::{FetchRequest, ShareFetchRequest};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use crate::groups::shares::{SMALL_INTERNAL_TOPICS, create_queue, fetch_request, produce};

const MIB: i32 = 1 << 20;
/// Longer than the test's client waits for a response.
const FOREVER_MS: i32 = 290_000;

/// Appends batches of 300 kB, of which three fit into 1 MiB.
fn append(node: &Node, batches: usize) {
    let value = vec![7; 300_000];
    for _ in 0..batches {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.push(NewRecord { timestamp: -1, value: Some(&value), ..Default::default() }).unwrap();
        produce(node, batch);
    }
}

/// Returns the number of batches that a fetch from offset 0 gets.
fn fetch(node: &Node, min_bytes: i32, partition_max_bytes: i32, max_bytes: i32) -> usize {
    let partitions = vec![FetchPartition { partition_max_bytes, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "jobs".into(), partitions, ..Default::default() }];
    let request = FetchRequest { max_wait_ms: FOREVER_MS, min_bytes, max_bytes, topics, ..Default::default() };
    let response = send_request(node, &request, 12).unwrap();
    response.responses[0].partitions[0].records.as_ref().unwrap().len() / 300_000
}

#[test]
fn a_fetch_that_whole_batches_cannot_fill_is_answered() {
    let node = Node::start(&[]).unwrap();
    assert_eq!(create_topic(&node, "jobs", 1, 1).unwrap().0, 0);
    append(&node, 1);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| fetch(&node, MIB, MIB, 50 * MIB));
        append(&node, 3);
        assert_eq!(waiting.join().unwrap(), 3);
    });
    assert_eq!(fetch(&node, MIB, 50 * MIB, MIB), 3);
}

#[test]
fn a_fetch_does_not_wait_at_the_end_of_a_sealed_segment() {
    let mut node = Node::start(&["log.segment.bytes=1048576"]).unwrap();
    assert_eq!(create_topic(&node, "jobs", 1, 1).unwrap().0, 0);
    append(&node, 9);
    // The restart empties the cache, so that the read comes from one segment.
    node.terminate().unwrap();
    node.restart().unwrap();
    wait_until("the log is read", || Ok(partition(&node, "jobs", 0)?.filter(|partition| partition.leader_id == 1)))
        .unwrap();
    assert!(fetch(&node, 2 * MIB, 2 * MIB, 50 * MIB) >= 3);
}

#[test]
fn a_share_fetch_does_not_wait_for_more_than_one_read_returns() {
    let node = Node::start(&SMALL_INTERNAL_TOPICS).unwrap();
    let topic_id = create_queue(&node, "jobs");
    append(&node, 8);
    let request = ShareFetchRequest {
        max_wait_ms: FOREVER_MS,
        min_bytes: 2 * MIB,
        max_bytes: 50 * MIB,
        ..fetch_request(1, topic_id)
    };
    let response = send_request(&node, &request, 1).unwrap();
    assert_eq!(response.responses[0].partitions[0].acquired_records[0].first_offset, 0);
}
