//! DescribeGroups, ListGroups and the group snapshots for metrics.

use bytestring::ByteString;
use goatq_metadata::topic_name::is_hidden;
use goatq_runtime::telemetry::metrics::lag::GroupSnapshot;

use super::GroupShard;
use crate::group::classic::Group;
use crate::group::error::GroupError;
use crate::group::request::{DescribedGroup, ListFilter, ListedGroup};

/// Kafka's group type names.
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
const SHARE: &str = "share";
const STREAMS: &str = "streams";

impl GroupShard {
    pub(super) fn describe(&self, id: &ByteString) -> Result<DescribedGroup, GroupError> {
        let missing = match self.has_group(id) {
            true => GroupError::NotClassic,
            false => GroupError::GroupNotFound,
        };
        self.groups.get(id).map(Group::describe).ok_or(missing)
    }

    pub(super) fn list(&self, filter: &ListFilter) -> Vec<ListedGroup> {
        let passes = |allowed: &[ByteString], name: &str| {
            allowed.is_empty() || allowed.iter().any(|entry| entry.trim().eq_ignore_ascii_case(name))
        };
        let classic = self.groups.values().map(|group| ListedGroup {
            group: group.id.clone(),
            protocol_type: group.protocol_type.clone().unwrap_or_default(),
            state: group.state.name(),
            kind: CLASSIC,
        });
        let consumers = self.consumers.iter().map(|(id, group)| ListedGroup {
            group: id.clone(),
            protocol_type: CONSUMER.into(),
            state: group.state().name(),
            kind: CONSUMER,
        });
        let shares = self.shares.iter().map(|(id, group)| ListedGroup {
            group: id.clone(),
            protocol_type: SHARE.into(),
            state: group.state(),
            kind: SHARE,
        });
        let streams = self.streams.iter().map(|(id, group)| ListedGroup {
            group: id.clone(),
            protocol_type: STREAMS.into(),
            state: group.state(),
            kind: STREAMS,
        });
        let matches_filter =
            |group: &ListedGroup| passes(&filter.types, group.kind) && passes(&filter.states, group.state);
        classic.chain(consumers).chain(shares).chain(streams).filter(matches_filter).collect()
    }

    /// Returns the state of each classic group, for metrics.
    pub fn classic_states(&self) -> impl Iterator<Item = &'static str> {
        self.groups.values().map(|group| group.state.name())
    }

    /// Returns snapshots of up to `max` groups, for metrics.
    pub fn snapshot(&self, max: usize) -> Vec<GroupSnapshot> {
        let classic = self.groups.values().map(|group| (&group.id, group.state.name(), group.member_count()));
        let consumers = self.consumers.iter().map(|(id, group)| (id, group.state().name(), group.member_count()));
        let shares = self.shares.iter().map(|(id, group)| (id, group.state(), group.member_count()));
        let streams = self.streams.iter().map(|(id, group)| (id, group.state(), group.member_count()));
        let snapshot = |(id, state, members): (&ByteString, &'static str, usize)| {
            let topics = self.offsets.for_group(id).into_iter().flatten().filter(|(topic, _)| !is_hidden(topic));
            let offsets = topics.flat_map(|(topic, partitions)| {
                partitions.iter().map(|(partition, offset)| (topic.to_string(), *partition, offset.value.offset))
            });
            GroupSnapshot { group: id.to_string(), state, members, offsets: offsets.collect() }
        };
        classic.chain(consumers).chain(shares).chain(streams).take(max).map(snapshot).collect()
    }
}
