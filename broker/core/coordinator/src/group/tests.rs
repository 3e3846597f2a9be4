//! Scripted tests for each rule, and randomized tests in which the group must converge to Stable.

mod chaos;
mod classic_client;
mod consumers;
mod memory;
pub(super) mod retention;
mod scripts;
mod sharing;
mod show;

use std::sync::Arc;
use std::time::Duration;

use goatq_config::group::MemberTimes;
use goatq_metadata::image::MetadataImage;
use goatq_metadata::record::{MetadataRecord, PartitionRecord, TopicRecord};
use goatq_metadata::replay::replay;
use goatq_protocol::Uuid;
use goatq_runtime::resources::{Pool, Resource};
use goatq_runtime::telemetry::metrics::coordinator::GroupMetrics;

use super::rules::{Assignor, ConsumerRules, GroupRules};
use super::shard::GroupShard;
use super::state::classic::GroupState;
use crate::runtime::testing::TestShard;

/// The session timeout and heartbeat interval of all test groups.
pub(super) const TIMEOUTS: MemberTimes =
    MemberTimes { session_timeout: Duration::from_secs(45), heartbeat_interval_ms: 5_000 };

pub(super) fn rules() -> GroupRules {
    GroupRules {
        min_session_timeout_ms: 6_000,
        max_session_timeout_ms: 1_800_000,
        initial_rebalance_delay: Duration::from_secs(3),
        max_members: usize::MAX,
        new_member_timeout: Duration::from_mins(5),
        max_offset_metadata: 16,
        offsets_retention_ms: 86_400_000,
        expiry_interval: Duration::from_mins(10),
        max_share_members: 3,
        share_session_timeout: TIMEOUTS.session_timeout,
        streams_session_timeout: TIMEOUTS.session_timeout,
        consumers: ConsumerRules {
            session_timeout: TIMEOUTS.session_timeout,
            max_members: 4,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            upgrades: true,
            downgrades: true,
        },
    }
}

/// Builds metadata from (topic name, partition count) pairs. Topic `t` has id 1, `u` has id 2, and so on.
pub(super) fn metadata(topics: &[(String, i32)], changed_index: i64) -> Arc<MetadataImage> {
    let mut image = MetadataImage { changed_index, ..MetadataImage::default() };
    for (name, partitions) in topics {
        let topic_id = topic_id(name);
        let mut records: Vec<MetadataRecord> = vec![TopicRecord { name: name.as_str().into(), topic_id }.into()];
        records.extend((0..*partitions).map(|partition_id| {
            PartitionRecord {
                topic_id,
                partition_id,
                directories: vec![Uuid::ZERO],
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                ..Default::default()
            }
            .into()
        }));
        records.iter().for_each(|record| replay(&mut image, record).expect("valid topic records"));
    }
    image.changed_index = changed_index;
    Arc::new(image)
}

fn topic_id(name: &str) -> Uuid {
    Uuid::from_u128(u128::from(name.as_bytes()[0] - b's'))
}

pub(super) fn shard(rules: GroupRules) -> TestShard<GroupShard> {
    shard_in(Pool::unlimited(Resource::Groups), rules)
}

fn shard_in(pool: Pool, rules: GroupRules) -> TestShard<GroupShard> {
    let (rules, metrics) = (Arc::new(rules), Arc::new(GroupMetrics::default()));
    TestShard::new(move || GroupShard::new(rules.clone(), metrics.clone(), pool.clone()))
}

/// Checks two invariants: durable state equals a replay of the log, and an idle group matches its stored record.
pub(super) fn check_replay(shard: &TestShard<GroupShard>) {
    let live = shard.machine();
    assert_eq!(live.durable(), shard.replayed().durable(), "live state differs from a replay of the log");
    for group in live.groups.values() {
        let Some(stored) = &group.stored else { continue };
        let idle = matches!(group.state, GroupState::Stable | GroupState::Empty) && group.joining_count() == 0;
        if idle && !group.needs_store {
            let mut current = group.to_stored(|member| member.assignment.clone());
            current.since_ms = stored.since_ms;
            assert_eq!(current, **stored, "group {} differs from its stored record", group.id);
        }
    }
}
