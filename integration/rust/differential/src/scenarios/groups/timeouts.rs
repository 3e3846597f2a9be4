//! Scripts for classic groups in which a session, a rebalance or a member id expires.

use anyhow::Result;
use goatq_protocol::ErrorCode::{RebalanceInProgress, UnknownMemberId};

use super::script::{self, Classic, Group, LONG_MS};
use crate::{ADMIN, Sequence};

/// A timeout that no compared request has to beat. It is the servers' `group.min.session.timeout.ms`.
pub(super) const SHORT_MS: i32 = 200;
/// A timeout that one request has to beat, also on a busy machine.
const RACED_MS: i32 = 3_000;

pub(super) fn sessions(seq: &Sequence) -> Result<()> {
    script::run(seq, &[|group| session(group, None), |group| session(group, Some("i1")), unused_member_id])
}

pub(super) fn rebalances(seq: &Sequence) -> Result<()> {
    script::run(seq, &[follower_does_not_rejoin, leader_does_not_assign])
}

fn is_removed(group: &Group, member: &Classic) -> Result<()> {
    member.heartbeat(UnknownMemberId)?;
    member.commit(0, UnknownMemberId)?;
    member.sync(&[], UnknownMemberId)?;
    member.fail_to_join(UnknownMemberId)?;
    group.leave(&[(member.id(), member.request.group_instance_id.as_deref())], UnknownMemberId)
}

fn session(group: &Group, instance: Option<&str>) -> Result<()> {
    let mut member = group.classic(instance)?;
    let mut successor = member.clone();
    member.obtain_id()?;
    member.request.session_timeout_ms = SHORT_MS;
    member.join()?;
    // Not compared, because the session may already have expired.
    group.seq.request(ADMIN, 5, &member.sync_request(&[(&member, &[0, 1])])?).wait_until(|_| true)?;
    group.await_empty()?;
    is_removed(group, &member)?;
    group.describe()?;
    successor.obtain_id()?;
    successor.join()
}

/// A rebalance waits for a client that has a member id, until that id expires.
fn unused_member_id(group: &Group) -> Result<()> {
    let mut leader = group.single(None)?;
    let mut absent = group.classic(None)?;
    absent.request.session_timeout_ms = SHORT_MS;
    absent.obtain_id()?;
    leader.join()?;
    is_removed(group, &absent)
}

/// A group waits for the longest rebalance timeout of its members, so the leader decides when it becomes short.
fn impatient_pair<'a>(group: &'a Group, timeout_ms: i32) -> Result<[Classic<'a>; 2]> {
    let mut leader = group.single(None)?;
    let mut follower = group.classic(None)?;
    follower.request.rebalance_timeout_ms = timeout_ms;
    group.add_follower(&mut leader, &mut follower)?;
    leader.request.rebalance_timeout_ms = timeout_ms;
    Ok([leader, follower])
}

fn follower_does_not_rejoin(group: &Group) -> Result<()> {
    let [mut leader, follower] = impatient_pair(group, SHORT_MS)?;
    leader.join()?;
    is_removed(group, &follower)?;
    // The leader has the same time for its SyncGroup.
    group.await_empty()
}

fn leader_does_not_assign(group: &Group) -> Result<()> {
    let [mut leader, mut follower] = impatient_pair(group, RACED_MS)?;
    follower.report_owned(&[1])?;
    follower.rebalance_with(&mut leader)?;
    follower.sync(&[], RebalanceInProgress)?;
    follower.request.rebalance_timeout_ms = LONG_MS;
    follower.join()?;
    is_removed(group, &leader)
}
