//! A share fetch takes no record while other responses hold the memory for it.

use goatq_integration::peer::Peer;
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchRequest};

use super::*;
use crate::groups::shares::{SMALL_INTERNAL_TOPICS, fetch_request};
use crate::replication::support::metric;

const USED: &str = r#"goatq_memory_used_bytes{resource="responses"}"#;

#[test]
fn a_share_fetch_waits_for_memory_before_it_acquires() {
    for kind in ["queue.enable=true", "queue.enable=false"] {
        let nodes =
            [Node::start(&[&SMALL_INTERNAL_TOPICS[..], &["memory.limits=responses:8000000"]].concat()).unwrap()];
        let node = &nodes[0];
        create(node, TOPIC, &[1], &format!("{kind} max.message.bytes=20000000"));
        let topic_id = subscribe(&nodes);
        // The first record exceeds the pool, and what a socket buffers.
        for bytes in [8_000_000, 100_000] {
            produce(&nodes, &[&"x".repeat(bytes)]);
        }
        let fetch = |member, max_wait_ms| ShareFetchRequest { max_wait_ms, ..fetch_request(member, topic_id) };
        let acquires = |member| {
            let response = send_request(node, &fetch(member, 100), 1).unwrap();
            let partition = &response.responses[0].partitions[0];
            assert_eq!(partition.error_code, 0);
            !partition.acquired_records.is_empty()
        };
        let mut unread = Peer::connect(node.address()).unwrap();
        unread.send(1, &fetch(1, 30_000), 1).unwrap();
        wait_until("a response fills the pool", || Ok((metric(node, USED) > 8_000_000).then_some(()))).unwrap();
        assert!(!acquires(2), "{kind}");
        drop(unread);
        wait_until("a record is acquired", || Ok(acquires(3).then_some(()))).unwrap();
    }
}

#[test]
fn a_share_fetch_reads_from_disk_while_another_response_holds_most_of_a_small_pool() {
    let settings = ["memory.limits=responses:1000000", "log.tail.cache.bytes=0", "socket.send.buffer.bytes=16384"];
    let nodes = [Node::start(&[&SMALL_INTERNAL_TOPICS[..], &settings].concat()).unwrap()];
    let node = &nodes[0];
    create(node, TOPIC, &[1], "queue.enable=false");
    let topic_id = subscribe(&nodes);
    let fetch = |member| ShareFetchRequest { max_wait_ms: 30_000, ..fetch_request(member, topic_id) };
    produce(&nodes, &[&"x".repeat(300_000)]);
    let mut unread = Peer::connect(node.address()).unwrap();
    unread.send(1, &fetch(1), 1).unwrap();
    assert_eq!(unread.stream().peek(&mut [0]).unwrap(), 1);
    produce(&nodes, &["small"]);
    let response = send_request(node, &fetch(2), 1).unwrap();
    assert_eq!(response.responses[0].partitions[0].acquired_records[0].first_offset, 1);
    assert!(metric(node, USED) > 500_000, "the fetch has waited until the other connection was closed");
}

#[test]
fn a_partition_that_fails_does_not_keep_a_share_fetch_from_waiting_for_memory() {
    let nodes = [Node::start(&[&SMALL_INTERNAL_TOPICS[..], &["memory.limits=responses:8000000"]].concat()).unwrap()];
    let node = &nodes[0];
    create(node, TOPIC, &[1], "queue.enable=false max.message.bytes=20000000");
    let topic_id = subscribe(&nodes);
    for bytes in [8_000_000, 100_000] {
        produce(&nodes, &[&"x".repeat(bytes)]);
    }
    let fetch = |member| ShareFetchRequest { max_wait_ms: 30_000, ..fetch_request(member, topic_id) };
    let mut unread = Peer::connect(node.address()).unwrap();
    unread.send(1, &fetch(1), 1).unwrap();
    assert_eq!(unread.stream().peek(&mut [0]).unwrap(), 1);

    // The memory is free only once the node has closed the other connection.
    let mut request = fetch(2);
    request.topics[0].partitions.push(ShareFetchPartition { partition_index: 7, ..Default::default() });
    let response = send_request(node, &request, 1).unwrap();
    let results = response.responses[0].partitions.iter().map(|it| (it.error_code, it.acquired_records.len()));
    assert_eq!(Vec::from_iter(results), [(0, 1), (ErrorCode::UnknownTopicOrPartition.code(), 0)]);
}
