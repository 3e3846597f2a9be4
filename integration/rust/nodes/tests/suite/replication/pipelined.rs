//! An idempotent producer's batch that was sent before the response to the previous one arrived.

use goatq_integration::cluster::{create_topic, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::ProduceRequest;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use crate::replication::min_insync::produce_until;
use crate::replication::support::{TOPIC, cluster, leader};

/// Produces one record with `acks=all`, and returns its offset.
fn produce(peer: &mut Peer, base_sequence: i32) -> Result<i64, ErrorCode> {
    let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
    let mut batch = BatchBuilder::new(options);
    batch.push(NewRecord { timestamp: -1, value: Some(b"0 x"), ..NewRecord::default() }).unwrap();
    let data = PartitionProduceData { index: 0, records: Some(batch.build().unwrap().into()) };
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: vec![data], ..TopicProduceData::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 15_000, topic_data: vec![topic], ..ProduceRequest::default() };
    let response = peer.request(&request, 9).unwrap().unwrap().responses.remove(0).partition_responses.remove(0);
    match ErrorCode::from_code(response.error_code).unwrap() {
        ErrorCode::None => Ok(response.base_offset),
        error => Err(error),
    }
}

#[test]
fn a_new_topic_does_not_start_with_the_second_batch() {
    let node = Node::start(&[]).unwrap();
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(produce(&mut peer, 0), Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(create_topic(&node, TOPIC, 1, 1).unwrap().0, 0);
    for sequence in 1..3 {
        assert_eq!(produce(&mut peer, sequence), Err(ErrorCode::UnknownTopicOrPartition));
    }
    for sequence in 0..3 {
        assert_eq!(produce(&mut peer, sequence), Ok(i64::from(sequence)));
    }
}

#[test]
fn a_new_leader_asks_for_a_retry_before_it_reports_a_gap() {
    let mut cluster = cluster(&[]);
    let old = leader(&cluster.nodes[0], 0);
    let mut peers: Vec<_> = cluster.nodes.iter().map(|node| Peer::connect(node.address()).unwrap()).collect();
    for (id, peer) in (1..).zip(&mut peers) {
        let (sequence, expected) = if id == old { (0, Ok(0)) } else { (1, Err(ErrorCode::NotLeaderOrFollower)) };
        assert_eq!(produce(peer, sequence), expected);
    }
    assert!(cluster.node(old).terminate().unwrap().success());
    let new = wait_until("a new leader", || Ok(Some(leader(cluster.any()?, 0)).filter(|id| *id != old))).unwrap();
    produce_until(cluster.node(new), -1, ErrorCode::None);
    let peer = &mut peers[usize::try_from(new - 1).unwrap()];
    assert_eq!(produce(peer, 2), Err(ErrorCode::NotLeaderOrFollower), "follows the refused batch");
    assert_eq!(produce(peer, 2), Err(ErrorCode::NotLeaderOrFollower), "the first gap in this leader epoch");
    assert_eq!(produce(peer, 3), Err(ErrorCode::NotLeaderOrFollower), "follows the refused batch");
    assert_eq!(produce(peer, 2), Err(ErrorCode::OutOfOrderSequenceNumber));
    let first = produce(peer, 1).unwrap();
    assert_eq!(produce(peer, 2), Ok(first + 1));
}
