//! Kafka's rules for ids that the differential test cannot compare. It ignores the text of member ids, and all its
//! sequences would share the group with the empty id.

use goatq_protocol::message::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use goatq_protocol::message::{DeleteGroupsRequest, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest};

use super::{TOPIC, classic_join, start};

#[test]
fn a_member_id_starts_with_the_instance_id_or_the_client_id() {
    let (_node, mut peer) = start("group.initial.rebalance.delay.ms=0");
    for (instance, prefix) in [(Some("i1"), "i1-"), (None, "goatq-test-")] {
        let request = JoinGroupRequest { group_instance_id: instance.map(Into::into), ..classic_join() };
        let id = peer.call(&request, 9).unwrap().member_id;
        assert!(id.starts_with(prefix), "{id}");
    }
}

#[test]
fn the_empty_group_id_stores_offsets() {
    let (_node, mut peer) = start("group.initial.rebalance.delay.ms=0");
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: 5, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }];
    let commit = OffsetCommitRequest { group_id: "".into(), topics, ..Default::default() };
    assert_eq!(peer.call(&commit, 9).unwrap().topics[0].partitions[0].error_code, 0);
    let fetch = OffsetFetchRequest { group_id: "".into(), topics: None, ..Default::default() };
    assert_eq!(peer.call(&fetch, 7).unwrap().topics[0].partitions[0].committed_offset, 5);
    let delete = DeleteGroupsRequest { groups_names: vec!["".into()] };
    assert_eq!(peer.call(&delete, 2).unwrap().results[0].error_code, 0);
}
