//! Scripts for groups that change between the classic protocol and the consumer protocol (KIP-848).

use anyhow::Result;
use bytes::Bytes;
use goatq_protocol::ErrorCode::{
    FencedInstanceId, GroupIdNotFound, IllegalGeneration, InconsistentGroupProtocol, RebalanceInProgress,
    UnknownMemberId,
};
use goatq_protocol::message::{ConsumerGroupHeartbeatRequest, JoinGroupRequest, SyncGroupRequest};

use super::script::{self, Group, OK};
use crate::{ADMIN, Sequence};

pub(super) fn run(seq: &Sequence) -> Result<()> {
    script::run(
        seq,
        &[eager, cooperative, classic_newcomers, static_member, emptied_group, another_type, unreadable_assignment],
    )
}

/// A consumer upgrades the group by joining, and downgrades it by leaving.
fn eager(group: &Group) -> Result<()> {
    let mut old = group.single(None)?;
    group.send(&group.consumer_join("new"), OK)?;
    group.describe()?;
    old.heartbeat(RebalanceInProgress)?;
    old.at(7).heartbeat(IllegalGeneration)?;
    old.sync(&[], RebalanceInProgress)?;
    old.commit(0, OK)?;
    old.join()?;
    old.sync(&[], OK)?;
    old.sync(&[], OK)?;
    let request = SyncGroupRequest { protocol_name: Some("sticky".into()), ..old.sync_request(&[])? };
    group.seq.request(ADMIN, 5, &request).expecting(InconsistentGroupProtocol).check()?;
    old.heartbeat(OK)?;
    old.commit(0, OK)?;
    // The previous generation is still valid for the partition that the member kept.
    old.at(1).commit(0, OK)?;
    old.at(1).commit(1, IllegalGeneration)?;
    old.at(9).commit(0, IllegalGeneration)?;
    group.send(&group.heartbeat("new", old.generation), OK)?;
    group.describe()?;
    let mut impostor = old.clone();
    impostor.request.member_id = "new".into();
    impostor.heartbeat(UnknownMemberId)?;
    group.send(&group.heartbeat("new", -1), OK)?;
    old.heartbeat(RebalanceInProgress)?;
    group.describe()?;
    old.join()
}

/// The classic member keeps its partitions during a rebalance, so it takes two to move one.
fn cooperative(group: &Group) -> Result<()> {
    let mut old = group.single(None)?;
    group.send(&group.consumer_join("new"), OK)?;
    for (owned, heartbeat) in [(&[0, 1][..], RebalanceInProgress), (&[0], OK)] {
        old.report_owned(owned)?;
        old.join()?;
        old.sync(&[], OK)?;
        old.heartbeat(heartbeat)?;
        group.send(&group.heartbeat("new", 2), OK)?;
        group.describe()?;
    }
    group.leave(&[(old.id(), None)], OK)
}

fn classic_newcomers(group: &Group) -> Result<()> {
    group.send(&group.consumer_join("new"), OK)?;
    let template = group.classic(None)?;
    template.clone().obtain_id()?;
    // A consumer group accepts a member id that it did not issue.
    let mut member = template.clone();
    member.request.member_id = "one".into();
    member.join()?;
    group.describe()?;
    member.sync(&[], OK)?;
    member.heartbeat(OK)?;
    group.send(&group.heartbeat("new", 2), OK)?;
    group.send(&group.owning("new", 2, &[0]), OK)?;
    member.heartbeat(RebalanceInProgress)?;
    member.join()?;
    member.sync(&[], OK)?;
    // Before version 4, a member joins without asking for an id.
    let joined = group.seq.request(ADMIN, group.seq.range(0..=3), &template.request).expecting(OK).send()?;
    group.leave(&[(&joined.member_id, None)], OK)?;
    let refuse = |change: fn(&mut JoinGroupRequest), error| {
        let mut refused = template.clone();
        change(&mut refused.request);
        refused.fail_to_join(error)
    };
    refuse(|request| request.protocol_type = "connect".into(), InconsistentGroupProtocol)?;
    refuse(|request| request.protocols.clear(), InconsistentGroupProtocol)?;
    refuse(|request| request.protocols[0].name = "sticky".into(), InconsistentGroupProtocol)?;
    let mut unreadable = template.clone();
    unreadable.request.member_id = "unreadable".into();
    unreadable.request.protocols[0].metadata = Bytes::from_static(b"\0\x01x");
    unreadable.fail_to_join(InconsistentGroupProtocol)
}

/// A static member restarts with the other protocol, twice, and keeps its partitions.
fn static_member(group: &Group) -> Result<()> {
    let old = group.single(Some("i1"))?;
    group.send(&ConsumerGroupHeartbeatRequest { instance_id: Some("i1".into()), ..group.consumer_join("new") }, OK)?;
    group.describe()?;
    old.heartbeat(FencedInstanceId)?;
    let mut back = old.restarted();
    back.join()?;
    back.sync(&[], OK)
}

/// LeaveGroup removes a consumer, and a classic member takes over the empty group.
fn emptied_group(group: &Group) -> Result<()> {
    group.send(&group.consumer_join("new"), OK)?;
    group.leave(&[("new", None)], OK)?;
    group.send(&group.heartbeat("new", -1), UnknownMemberId)?;
    group.classic(Some("i1"))?.join()
}

fn another_type(group: &Group) -> Result<()> {
    let mut worker = group.classic(Some("i1"))?;
    worker.request.protocol_type = "connect".into();
    worker.join()?;
    group.send(&group.consumer_join("new"), GroupIdNotFound)
}

fn unreadable_assignment(group: &Group) -> Result<()> {
    let mut member = group.classic(Some("i1"))?;
    member.join()?;
    let mut request = member.sync_request(&[(&member, &[])])?;
    request.assignments[0].assignment = Bytes::from_static(b"mine");
    group.seq.request(ADMIN, 5, &request).expecting(OK).check()?;
    group.send(&group.consumer_join("new"), GroupIdNotFound)
}
