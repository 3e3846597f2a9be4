//! Scripts for classic groups: members that join a stable group again, and several members in one LeaveGroup.

use anyhow::Result;
use goatq_protocol::ErrorCode::{
    FencedInstanceId, IllegalGeneration, InconsistentGroupProtocol, RebalanceInProgress, UnknownMemberId,
};
use goatq_protocol::message::join_group::JoinGroupRequestProtocol;
use goatq_protocol::message::{DescribeGroupsRequest, OffsetFetchRequest, SyncGroupRequest};

use super::script::{self, Group, OK};
use crate::{ADMIN, Sequence};

pub(super) fn run(seq: &Sequence) -> Result<()> {
    script::run(seq, &[dynamic_members, static_members, another_protocol, leave_during_a_join, leave_before_joining])
}

/// The follower's JoinGroup changes nothing, but the leader's starts a rebalance.
fn dynamic_members(group: &Group) -> Result<()> {
    let [mut leader, mut follower] = group.pair([None, None])?;
    follower.join()?;
    follower.sync(&[], OK)?;
    leader.rebalance_with(&mut follower)?;
    let waiting = group.seq.request(group.seq.connect(ADMIN), 5, &follower.sync_request(&[])?).expecting(OK).start()?;
    leader.sync(&[], OK)?;
    waiting.finish()?;
    follower.at(follower.generation - 1).sync(&[], IllegalGeneration)?;
    for groups in [Vec::new(), vec![group.id.clone(), "".into(), group.id.clone()]] {
        group.seq.check(ADMIN, &DescribeGroupsRequest { groups, include_authorized_operations: true })?;
    }
    group.seq.request(ADMIN, group.seq.range(8..=10), &OffsetFetchRequest::default()).check()
}

/// Each member restarts, fences its predecessor and keeps its assignment.
fn static_members(group: &Group) -> Result<()> {
    let [old_leader, old_follower] = group.pair([Some("i1"), Some("i2")])?;
    let [mut leader, mut follower] = [old_leader.restarted(), old_follower.restarted()];
    follower.join()?;
    old_follower.heartbeat(FencedInstanceId)?;
    old_follower.fail_to_join(FencedInstanceId)?;
    group.leave(&[(old_follower.id(), Some("i2"))], FencedInstanceId)?;
    follower.sync(&[], OK)?;
    leader.join()?;
    leader.sync(&[], OK)?;
    group.describe()?;
    group.leave(&[("", Some("i1")), ("", Some("unknown")), ("", None)], UnknownMemberId)?;
    follower.heartbeat(RebalanceInProgress)?;
    follower.commit(0, OK)?;
    follower.sync(&[], RebalanceInProgress)?;
    group.describe()?;
    follower.join()?;
    follower.commit(0, RebalanceInProgress)?;
    let request = SyncGroupRequest { protocol_name: Some("sticky".into()), ..follower.sync_request(&[])? };
    group.seq.request(ADMIN, 5, &request).expecting(InconsistentGroupProtocol).check()?;
    follower.sync(&[], OK)
}

/// A static member restarts without the group's protocol, which takes a rebalance.
fn another_protocol(group: &Group) -> Result<()> {
    let mut old = group.classic(Some("i1"))?;
    let sticky = JoinGroupRequestProtocol { name: "sticky".into(), ..old.request.protocols[0].clone() };
    old.request.protocols.push(sticky);
    old.join()?;
    old.sync(&[(&old, &[0, 1])], OK)?;
    let mut new = old.restarted();
    new.request.protocols.remove(0);
    new.join()?;
    old.heartbeat(FencedInstanceId)?;
    old.commit(0, UnknownMemberId)?;
    group.describe()?;
    group.leave(&[("", Some("i1")), (new.id(), None)], UnknownMemberId)
}

/// The follower leaves while the leader waits for it.
fn leave_during_a_join(group: &Group) -> Result<()> {
    let [mut leader, follower] = group.pair([None, None])?;
    let waiting = leader.start_join(OK)?;
    follower.await_rebalance()?;
    group.leave(&[(follower.id(), None), (follower.id(), None), ("stranger", None)], UnknownMemberId)?;
    leader.finish_join(waiting)?;
    leader.sync(&[(&leader, &[0, 1])], OK)
}

/// A client that only has a member id can do nothing but leave.
fn leave_before_joining(group: &Group) -> Result<()> {
    let mut member = group.classic(None)?;
    member.obtain_id()?;
    member.heartbeat(UnknownMemberId)?;
    member.sync(&[], UnknownMemberId)?;
    member.commit(0, UnknownMemberId)?;
    group.leave(&[(member.id(), None), (member.id(), None)], UnknownMemberId)?;
    member.fail_to_join(UnknownMemberId)
}
