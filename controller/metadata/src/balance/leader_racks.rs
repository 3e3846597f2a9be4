//! Topics that prefer a rack for their leaders.
//!
//! The balancer puts a replica of that rack first. While that replica is down, an election favors the rack's others.

use std::collections::BTreeMap;

use bytestring::ByteString;

use super::{Goals, Load, Reason, ReplicaChange, state::State};
use crate::image::{ConfigKind, ConfigsImage};

/// The topic config key that names the rack.
pub const LEADER_RACK: &str = "preferred.leader.rack";

/// The preferred rack of each topic that has one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaderRacks(BTreeMap<String, String>);

impl FromIterator<(String, String)> for LeaderRacks {
    /// Takes topics with the values of their config.
    fn from_iter<T: IntoIterator<Item = (String, String)>>(topics: T) -> Self {
        let trimmed = topics.into_iter().map(|(topic, rack)| (topic, rack.trim().to_owned()));
        Self(trimmed.filter(|(_, rack)| !rack.is_empty()).collect())
    }
}

impl LeaderRacks {
    pub fn of(configs: &ConfigsImage) -> Self {
        let topics = configs.of_kind(ConfigKind::Topic);
        topics
            .filter_map(|(topic, values)| Some((values.get(LEADER_RACK)?.clone(), topic)))
            .map(|(rack, topic)| (topic.name.to_string(), rack))
            .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn get(&self, topic: &str) -> Option<&str> {
        self.0.get(topic).map(String::as_str)
    }

    /// Returns why a change was planned. [`Reason::Racks`] stands for both goals that concern racks.
    pub fn explain(&self, load: &Load, change: &ReplicaChange) -> String {
        let first_rack = |replicas: &[i32]| load.brokers.get(replicas.first()?)?.rack.as_ref().map(ByteString::as_ref);
        match self.get(&change.topic) {
            Some(rack)
                if change.reason == Reason::Racks
                    && first_rack(&change.to) == Some(rack)
                    && first_rack(&change.from) != Some(rack) =>
            {
                format!("its topic prefers leaders in rack {rack}")
            }
            _ => change.reason.to_string(),
        }
    }
}

/// Puts a replica in the leader rack first. For [`Goals::Even`], a partition without one moves its first replica there.
pub(super) fn move_leaders(state: &mut State<'_>, goals: Goals) {
    let members = state.members();
    for index in 0..state.replicas.len() {
        let Some(&first) = state.replicas[index].first() else { continue };
        let is_preferred = |broker: &i32| state.is_in_leader_rack(index, *broker);
        if is_preferred(&first) || !state.may_change(index) || !state.can_add_changes(1) {
            continue;
        }
        let candidates = members.iter().copied().filter(is_preferred);
        let load = |broker: &i32| (state.preferred_of(*broker, index), state.preferred[broker].len(), *broker);
        if state.replicas[index].iter().any(is_preferred) {
            if let Some(to) = candidates.filter(|id| state.can_lead(*id, index)).min_by_key(load) {
                state.set_preferred_leader(index, to, Reason::Racks);
            }
        } else if goals == Goals::Even
            && let Some(to) = candidates.filter(|to| state.may_move(index, first, *to)).min_by_key(load)
        {
            state.replace_replica(index, first, to, Reason::Racks);
        }
    }
}
