//! How many workers a queue takes.

use goatq_integration::peer::Peer;
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic};
use goatq_protocol::message::{ShareFetchRequest, ShareGroupHeartbeatRequest};

use super::*;
use crate::groups::shares::SMALL_INTERNAL_TOPICS;
use crate::mirror::succeeds;

fn join(peer: &mut Peer, group: &str, member: usize) -> i16 {
    let request = ShareGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: format!("m{member}").into(),
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        ..Default::default()
    };
    peer.request(&request, 1).unwrap().unwrap().error_code
}

/// Opens a session. Returns the error code and the number of records that the member has got.
fn fetch(peer: &mut Peer, group: &str, member: usize, topic_id: Uuid) -> (i16, usize) {
    let request = ShareFetchRequest {
        group_id: Some(group.into()),
        member_id: Some(format!("m{member}").into()),
        max_records: 1,
        topics: vec![ShareFetchTopic { topic_id, partitions: vec![ShareFetchPartition::default()] }],
        ..Default::default()
    };
    let response = peer.request(&request, 1).unwrap().unwrap();
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    (response.error_code, partitions.map(|partition| partition.acquired_records.len()).sum())
}

#[test]
fn a_queue_takes_more_workers_than_a_plain_share_group_may_have() {
    const WORKERS: usize = 2_100;
    let nodes = [Node::start(&SMALL_INTERNAL_TOPICS).unwrap()];
    create(&nodes[0], TOPIC, &[1], "queue.enable=true");
    let topic_id = subscribe(&nodes);
    succeeds(&nodes[0], &format!("cluster config set --group {GROUP} queue.topics={TOPIC}"));
    let peer = &mut Peer::connect(nodes[0].address()).unwrap();
    for member in 0..WORKERS {
        assert_eq!(join(peer, GROUP, member), 0, "{member}");
        assert_eq!(fetch(peer, GROUP, member, topic_id), (0, 0), "{member}");
    }
    produce(&nodes, &["a"]);
    wait_until("the last worker has the job", || Ok((fetch(peer, GROUP, WORKERS, topic_id) == (0, 1)).then_some(())))
        .unwrap();

    for member in 0..200 {
        assert_eq!(join(peer, "plain", member), 0, "{member}");
    }
    assert_eq!(join(peer, "plain", 200), ErrorCode::GroupMaxSizeReached.code());
    assert_eq!(fetch(peer, "plain", 0, topic_id).0, 0, "the queue has left the sessions of plain groups free");
}
