//! The event from which `offsets.retention.minutes` counts, to the millisecond and across a change of coordinator.

use std::time::Duration;

use super::scripts::Script;
use crate::group::rules::GroupRules;
use crate::group::shard::GroupShard;
use crate::runtime::testing::TestShard;

const RETENTION_MS: u16 = 100;

fn short_retention() -> GroupRules {
    GroupRules {
        offsets_retention_ms: RETENTION_MS.into(),
        expiry_interval: Duration::from_millis(1),
        initial_rebalance_delay: Duration::ZERO,
        ..super::rules()
    }
}

/// Commits an offset of topic `t` without a member.
pub(in crate::group) fn shard_with_offset(group: &str) -> TestShard<GroupShard> {
    after(&format!("commit group={group} offsets=t/0:1"))
}

pub(in crate::group) fn assert_retention_starts_now(mut shard: TestShard<GroupShard>) {
    let half = Duration::from_millis((RETENTION_MS / 2).into());
    let moment = Duration::from_millis(1);
    shard.advance(half);
    shard.reload();
    shard.advance(half.saturating_sub(moment));
    assert!(shard.machine().offsets.groups().next().is_some(), "the offset expired early");
    shard.advance(moment);
    assert!(shard.machine().offsets.groups().next().is_none(), "the offset outlived its retention");
}

fn after(steps: &str) -> TestShard<GroupShard> {
    let mut script = Script::new(short_retention());
    script.run(&format!("topics are=t:1,u:1; {steps}").replace("; ", "\n"));
    script.shard
}

/// In each protocol, a member keeps an offset for longer than its retention, and leaves.
const CLASSIC: &str = "commit offsets=t/0:1; join client=a version=3 protocols=range:t; sync id=a-1 assign=a-1:A; \
                       advance ms=500; leave members=a-1";
const CONSUMER: &str = "commit offsets=t/0:1; beat id=a topics=t; advance ms=500; go id=a";

#[test]
fn retention_counts_from_when_the_last_member_leaves() {
    assert_retention_starts_now(after(CLASSIC));
    assert_retention_starts_now(after(CONSUMER));
}

#[test]
fn retention_counts_from_the_last_session_timeout() {
    assert_retention_starts_now(after("commit offsets=t/0:1; beat id=a topics=t; advance ms=45000"));
}

#[test]
fn retention_counts_from_a_commit_to_an_empty_group() {
    assert_retention_starts_now(shard_with_offset("g"));
    for emptied in [CLASSIC, CONSUMER] {
        assert_retention_starts_now(after(&format!("{emptied}; advance ms=90; commit offsets=t/0:2")));
    }
}

#[test]
fn a_pending_join_with_the_classic_protocol_keeps_the_offsets() {
    assert_retention_starts_now(after(&format!("{CONSUMER}; join client=b protocols=range:t")));
}

#[test]
fn retention_of_an_unsubscribed_topic_counts_from_the_commit() {
    assert_retention_starts_now(after("commit offsets=t/0:1; beat id=a topics=u"));
}
