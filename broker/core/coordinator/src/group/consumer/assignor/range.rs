//! The range assignor gives each member a contiguous range of every topic. With equal subscriptions and partition
//! counts, a member gets the same partition numbers in all topics, as co-partitioned joins require.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::assignee::Assignee;
use crate::group::state::partitions::Partitions;

/// Tracks the division of one topic into ranges.
struct TopicRanges {
    partitions: i32,
    members: i32,
    /// Number of members that have received their range.
    served: i32,
    next: i32,
}

pub(super) fn assign(mut members: Vec<Assignee<'_>>, topics: &BTreeMap<Uuid, i32>) -> BTreeMap<ByteString, Partitions> {
    // Sort static members first, by instance id, which is stable across restarts.
    members.sort_by_key(|member| (member.instance.is_none(), member.instance, member.id));
    let mut by_topic: BTreeMap<Uuid, TopicRanges> = BTreeMap::new();
    for topic in members.iter().flat_map(|member| &member.topics) {
        let partitions = topics.get(topic).copied().unwrap_or(0);
        by_topic.entry(*topic).or_insert(TopicRanges { partitions, members: 0, served: 0, next: 0 }).members += 1;
    }
    let mut assigned = BTreeMap::new();
    for member in members {
        let ranges = member.topics.iter().filter_map(|topic| Some((*topic, by_topic.get_mut(topic)?.next_range())));
        let ranges = ranges.filter(|(_, range)| !range.is_empty()).map(|(topic, range)| (topic, range.collect()));
        assigned.insert(member.id.clone(), ranges.collect());
    }
    assigned
}

impl TopicRanges {
    fn next_range(&mut self) -> std::ops::Range<i32> {
        // The first members each take one partition of the remainder.
        let extra = i32::from(self.served < self.partitions % self.members);
        let start = self.next;
        self.served += 1;
        self.next += self.partitions / self.members + extra;
        start..self.next
    }
}
