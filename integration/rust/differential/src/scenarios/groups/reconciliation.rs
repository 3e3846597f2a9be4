//! Scripts for the consumer protocol with its default assignor, on a topic so small that the servers choose alike.

use anyhow::Result;
use goatq_protocol::ErrorCode::{
    FencedInstanceId, FencedMemberEpoch, InvalidRequest, UnknownMemberId, UnreleasedInstanceId,
};
use goatq_protocol::message::ConsumerGroupHeartbeatRequest;

use super::script::{self, Group, OK};
use crate::Sequence;

pub(super) fn run(seq: &Sequence) -> Result<()> {
    script::run(seq, &[move_a_partition, epochs, static_member, empty_subscriptions])
}

fn move_a_partition(group: &Group) -> Result<()> {
    let steps = [
        group.consumer_join("a"),
        group.owning("a", 2, &[0, 1]),
        group.consumer_join("b"),
        group.heartbeat("a", 2),
        group.owning("a", 2, &[0, 1]),
        group.heartbeat("b", 3),
        group.owning("a", 2, &[0]),
        group.heartbeat("b", 3),
        group.heartbeat("b", -1),
        group.heartbeat("a", 3),
        group.heartbeat("a", -1),
    ];
    for request in steps {
        group.send(&request, OK)?;
        group.describe()?;
    }
    group.send(&group.heartbeat("b", 3), UnknownMemberId)
}

fn epochs(group: &Group) -> Result<()> {
    group.send(&group.consumer_join(""), InvalidRequest)?;
    group.send(&group.consumer_join("a"), OK)?;
    group.send(&group.consumer_join("a"), OK)?;
    group.send(&group.heartbeat("a", 9), FencedMemberEpoch)?;
    group.send(&group.owning("a", 1, &[]), FencedMemberEpoch)?;
    let subscribed_topic_names = Some(Vec::new());
    group.send(&ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..group.heartbeat("a", 2) }, OK)?;
    group.send(&group.owning("a", 2, &[]), OK)?;
    // After a lost response the previous epoch is valid, unless the member claims a revoked partition.
    group.send(&group.owning("a", 2, &[]), OK)?;
    group.send(&group.owning("a", 2, &[0]), FencedMemberEpoch)
}

fn static_member(group: &Group) -> Result<()> {
    let send = |request: ConsumerGroupHeartbeatRequest, error| {
        group.send(&ConsumerGroupHeartbeatRequest { instance_id: Some("i1".into()), ..request }, error)
    };
    send(group.consumer_join("a"), OK)?;
    send(group.consumer_join("b"), UnreleasedInstanceId)?;
    send(group.heartbeat("b", 2), FencedInstanceId)?;
    send(group.heartbeat("a", -2), OK)?;
    group.describe()?;
    send(group.consumer_join("b"), OK)?;
    group.describe()?;
    send(group.heartbeat("a", 2), FencedInstanceId)?;
    send(group.heartbeat("a", -1), FencedInstanceId)?;
    send(group.heartbeat("b", -1), OK)
}

/// Neither the empty expression nor one for a part of the topic's name matches the topic.
fn empty_subscriptions(group: &Group) -> Result<()> {
    for (member, expression) in [("a", "".into()), ("b", group.seq.name("t"))] {
        let request = ConsumerGroupHeartbeatRequest {
            subscribed_topic_names: None,
            subscribed_topic_regex: Some(expression),
            ..group.consumer_join(member)
        };
        group.send(&request, OK)?;
    }
    Ok(())
}
