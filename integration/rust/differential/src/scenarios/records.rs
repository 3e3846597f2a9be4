//! Produce, Fetch, ListOffsets, DeleteRecords and OffsetForLeaderEpoch.

mod batches;
mod fetch;
mod offsets;
mod produce;

use anyhow::Result;
use goatq_protocol::Uuid;

use super::Scenario;
use crate::{ADMIN, Client, Operation, Permission, Sequence, Topic};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("records/fetch", fetch::run),
    ("records/offsets", offsets::run),
    ("records/produce", produce::run),
    ("records/sessions", fetch::run_sessions),
];

const PARTITIONS: i32 = 2;
const TIMEOUT_MS: i32 = 30_000;

/// Creates a topic whose segments neither roll nor expire, whatever the timestamps.
fn create_topic(s: &Sequence, suffix: &str, configs: &[(&str, &str)]) -> Result<Topic> {
    let timeless = [("retention.ms", "-1"), ("segment.ms", "9223372036854775807")];
    s.create_topic(suffix, PARTITIONS, &[configs, &timeless].concat())
}

/// Returns the clients to draw from: the super user, a user who lacks one permission, and a user who has only one.
fn clients(s: &Sequence) -> Result<[Client; 5]> {
    use Operation::{ClusterAction, Delete, Describe, Read, Write};
    let on_topics = |operation| Permission::topic(&s.name(""), operation).prefixed();
    let mut permissions = [Read, Write, Delete, Describe].map(on_topics).to_vec();
    permissions.push(Permission::cluster(ClusterAction));
    Ok([ADMIN, ADMIN, ADMIN, s.user_missing_one(&permissions)?, s.user(&[s.pick(&permissions)])?])
}

/// Draws `topic`, or one that does not exist.
fn topic_or_unknown(s: &Sequence, topic: &Topic) -> Topic {
    let unknown = |name, id| Topic { name, id, partitions: 0 };
    s.mostly(topic.clone(), &[unknown(s.name("unknown"), s.uuid()), unknown("".into(), Uuid::ZERO)])
}

/// Draws one or two distinct partition indexes.
fn partition_indexes(s: &Sequence) -> Vec<i32> {
    let mut indexes = s.several(1..3, || s.mostly(s.range(0..PARTITIONS), &[-1, PARTITIONS, i32::MAX]));
    indexes.dedup();
    indexes
}

/// Draws a leader epoch. Every partition is in epoch 0.
fn leader_epoch(s: &Sequence) -> i32 {
    s.mostly(s.pick(&[-1, 0]), &[-2, 1, i32::MAX])
}

fn offset(s: &Sequence) -> i64 {
    s.mostly(s.range(0..16), &[-1, -2, 1_000, i64::MIN, i64::MAX])
}
