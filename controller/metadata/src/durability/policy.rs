//! The durability and the minimum ISR of a topic's partitions. Where nobody has set them, they follow the replicas:
//!
//! - The minimum is 2 with three or more replicas, so that one lost disk loses no acknowledged record.
//! - The durability is `fsync-majority` where that raises no minimum and no unclean election can happen. Otherwise it
//!   is `fsync`.
//!
//! Replicas that a reassignment is adding do not count, so a topic grows without a pause in its writes.

use std::collections::BTreeMap;

use super::{ALL_SYNCS, Durability};
use crate::decide::settings::{self, Setting, UNSET};
use crate::decide::{DURABILITY, TopicDefaults};
use crate::image::{ConfigKind, ConfigResource, MetadataImage, PartitionImage};

/// The settings from which leaders and the controller derive what a commit needs. `None` is a derived default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CommitPolicy {
    pub durability: Option<Durability>,
    pub min_insync: Option<usize>,
    /// Whether any controller could hold an unclean election by itself.
    pub allows_unclean: bool,
}

impl CommitPolicy {
    /// Returns the policy of a topic with both values set.
    pub const fn fixed(durability: Durability, min_insync: usize) -> Self {
        Self { durability: Some(durability), min_insync: Some(min_insync), allows_unclean: false }
    }

    /// Returns a topic's policy for a broker, which has reported its settings before it serves.
    pub fn of(image: &MetadataImage, topic: &str) -> Self {
        TopicDefaults::default().policy(image, topic)
    }

    /// Takes each value from the topic's `own` configs, else the cluster-wide config, else the stored value, else
    /// `defaults`.
    pub fn with_configs(
        image: &MetadataImage,
        own: Option<&BTreeMap<String, String>>,
        defaults: &TopicDefaults,
    ) -> Self {
        let own = |key: &str| own?.get(key).map(|value| value.trim());
        let value = |key: &str, setting: Setting| own(key).or_else(|| setting.cluster_wide(image).map(str::trim));
        // Only the metadata can choose `fsync-majority`, since all nodes must agree on it.
        let static_durability = if defaults.synced { Durability::Fsync } else { Durability::PageCache };
        let durability = match value(DURABILITY, settings::DURABILITY) {
            Some(UNSET) => None,
            value => Some(value.and_then(Durability::parse).unwrap_or(static_durability)),
        };
        let min_insync = match value(settings::MIN_ISR.key, settings::MIN_ISR) {
            Some(UNSET) => None,
            value => Some(value.and_then(|value| value.parse().ok()).unwrap_or(defaults.min_insync_replicas)),
        };
        let allows_unclean = own(settings::UNCLEAN_ELECTION.key).map_or_else(|| allows_unclean(image), is_true);
        Self { durability, min_insync, allows_unclean }
    }

    /// Returns the `min.insync.replicas` that applies at a replication factor.
    pub fn min_insync_config(self, factor: usize) -> usize {
        self.min_insync.unwrap_or(if factor >= 3 { 2 } else { 1 })
    }

    /// Returns the durability that applies at a replication factor.
    pub fn durability(self, factor: usize) -> Durability {
        self.durability.unwrap_or_else(|| {
            let minimum = self.min_insync_config(factor);
            let fits = Durability::FsyncMajority.majority(factor).is_some_and(|it| (it..factor).contains(&minimum));
            if fits && !self.allows_unclean { Durability::FsyncMajority } else { Durability::Fsync }
        })
    }

    /// Returns the minimum ISR at a replication factor, which the durability may raise.
    pub fn min_insync(self, factor: usize) -> usize {
        self.durability(factor).min_insync(factor, self.min_insync_config(factor))
    }

    /// Returns the part of [`Self::min_insync`] that no config states. A leader takes it from its assignment.
    pub fn implied_min_insync(self, factor: usize) -> usize {
        let unset = if self.min_insync.is_none() { self.min_insync_config(factor) } else { 1 };
        self.durability(factor).min_insync(factor, unset)
    }

    /// Returns the ISR size that commits need.
    pub fn needed_in_sync(self, partition: &PartitionImage) -> usize {
        partition.needed_in_sync(self.min_insync(partition.factor()))
    }

    /// Returns how many replicas must have synced a record. A reassignment changes what a majority is, so it waits for
    /// all.
    pub fn needed_syncs(self, partition: &PartitionImage) -> usize {
        match self.durability(partition.factor()) {
            Durability::PageCache => 0,
            _ if partition.is_reassigning() => ALL_SYNCS,
            durability => durability.majority(partition.factor()).unwrap_or(ALL_SYNCS),
        }
    }
}

impl TopicDefaults {
    /// Returns a topic's policy, with this node's values for those that the metadata lacks.
    pub fn policy(&self, image: &MetadataImage, topic: &str) -> CommitPolicy {
        CommitPolicy::with_configs(image, image.config(&ConfigResource::topic(topic)), self)
    }
}

/// Whether a topic without its own setting can get an unclean election. The config of one node applies while that is
/// the active controller, and so does its file until a value is stored.
fn allows_unclean(image: &MetadataImage) -> bool {
    let setting = settings::UNCLEAN_ELECTION;
    let mut of_nodes = image.configs.of_kind(ConfigKind::Broker).filter_map(|(_, values)| values.get(setting.key));
    setting.cluster_wide(image).is_none_or(is_true) || of_nodes.any(|value| is_true(value))
}

fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

#[cfg(test)]
mod tests {
    use super::*;
    use Durability::{Fsync, FsyncMajority};

    #[test]
    fn unset_values_follow_the_replicas() {
        for (factor, min_insync, allows_unclean, expected) in [
            (1, None, false, (Fsync, 1)),
            (2, None, false, (Fsync, 1)),
            (2, Some(2), false, (Fsync, 2)),
            (3, None, false, (FsyncMajority, 2)),
            (3, None, true, (Fsync, 2)),
            (3, Some(1), false, (Fsync, 1)),
            (3, Some(2), false, (FsyncMajority, 2)),
            (3, Some(3), false, (Fsync, 3)),
            (4, None, false, (Fsync, 2)),
            (4, Some(3), false, (FsyncMajority, 3)),
            (5, Some(4), false, (FsyncMajority, 4)),
        ] {
            let policy = CommitPolicy { durability: None, min_insync, allows_unclean };
            assert_eq!((policy.durability(factor), policy.min_insync(factor)), expected, "{factor}: {policy:?}");
        }
    }
}
