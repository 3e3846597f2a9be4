//! The static settings that elections rely on, or that delete records. All nodes take them from the metadata.
//!
//! Each node records what its file says. The files of the nodes that act on a setting decide its stored value:
//!
//! 1. Once they all have the same value, that is stored. A node that is down counts with its last report.
//! 2. While they differ, the stored value holds.
//! 3. The first value is the safest of theirs. It is chosen again for each node that joins before the first topic
//!    exists, and for each broker whose replicas are older than its first report, as after a
//!    migration. So the order in which the nodes start does not matter.
//! 4. Only an edit of a file shortens the retention to its default. The departure of the last broker that has the line
//!    does not.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::configs::clear_elrs;
use super::subjects::{CLUSTER_SETTINGS, NODE_SETTINGS};
use super::{LOG_DURABILITY, MIN_INSYNC_REPLICAS, TopicDefaults, syncs};
use crate::durability::{CommitPolicy, Durability};
use crate::format::Gate;
use crate::image::{ConfigResource, MetadataImage};
use crate::record::MetadataRecord;

/// The values of [`SETTINGS`] that a node's static configuration sets, in canonical form. A broker also reports its
/// defaults of [`RETENTION`], and what it sets of [`STATE_MIN_ISRS`] and `deleted.topic.retention.ms`.
pub type FileSettings = BTreeMap<String, String>;

/// The key under which DescribeConfigs returns the nodes' [`FileSettings`] by node id, as JSON, on request.
pub const NODE_SETTINGS_KEY: &str = "goatq.node.settings";

/// The stored value of a setting that no file has, and whose default follows each partition.
pub const UNSET: &str = "unset";

/// The internal topics whose minimum ISR has a broker key, with that key.
pub const STATE_MIN_ISRS: [(&str, &str); 2] = [
    ("__share_group_state", "share.coordinator.state.topic.min.isr"),
    ("__transaction_state", "transaction.state.log.min.isr"),
];

/// The nodes that act on a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Broker,
    Voter,
}

/// A broker config with one value for the whole cluster.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    pub key: &'static str,
    /// The value of a file without the line. For some keys, that is [`UNSET`] from level 6 on.
    pub default: &'static str,
    pub decided_by: Role,
    /// From when the metadata stores it.
    pub gate: Gate,
    /// Ranks a value. A higher one loses fewer records.
    safety: fn(&str) -> u64,
}

pub const MIN_ISR: Setting = Setting {
    key: MIN_INSYNC_REPLICAS,
    default: "1",
    decided_by: Role::Broker,
    gate: Gate::ClusterSettings,
    // An unset minimum is between 1 and 2.
    safety: |value| value.parse().map_or(3, |minimum: u64| 2 * minimum),
};
pub const DURABILITY: Setting = Setting {
    key: LOG_DURABILITY,
    default: "fsync",
    decided_by: Role::Broker,
    gate: Gate::ClusterSettings,
    safety: |value| match Durability::parse(value) {
        Some(Durability::PageCache) => 0,
        Some(Durability::FsyncMajority) => 1,
        None => 2,
        Some(Durability::Fsync) => 3,
    },
};
pub const UNCLEAN_ELECTION: Setting = Setting {
    key: "unclean.leader.election.enable",
    default: "false",
    decided_by: Role::Voter,
    gate: Gate::ClusterSettings,
    safety: |value| (value == "false").into(),
};
const RETENTION_MS: Setting = Setting {
    key: "log.retention.ms",
    default: "604800000",
    decided_by: Role::Broker,
    gate: Gate::DerivedDefaults,
    // A negative value is no limit.
    safety: |value| value.trim().parse().unwrap_or(u64::MAX),
};
const RETENTION_BYTES: Setting = Setting { key: "log.retention.bytes", default: "-1", ..RETENTION_MS };
const CLEANUP_POLICY: Setting = Setting {
    key: "log.cleanup.policy",
    default: "delete",
    safety: |value| 2 * u64::from(!value.contains("compact")) + u64::from(!value.contains("delete")),
    ..RETENTION_MS
};
/// The settings that delete records.
pub const RETENTION: [Setting; 3] = [RETENTION_MS, RETENTION_BYTES, CLEANUP_POLICY];
pub const SETTINGS: [Setting; 6] =
    [MIN_ISR, DURABILITY, UNCLEAN_ELECTION, RETENTION_MS, RETENTION_BYTES, CLEANUP_POLICY];

impl Setting {
    /// Returns the one of [`RETENTION`] with this key.
    pub fn retention(key: &str) -> Option<Self> {
        RETENTION.into_iter().find(|setting| setting.key == key)
    }

    /// Returns the value that replaces those of the nodes' files.
    pub fn stored(self, image: &MetadataImage) -> Option<&str> {
        image.annotations().get(CLUSTER_SETTINGS.row.name, self.key)
    }

    /// Returns the cluster-wide dynamic config.
    pub fn dynamic(self, image: &MetadataImage) -> Option<&str> {
        image.configs.value(&ConfigResource::all_brokers(), self.key)
    }

    /// Returns the cluster-wide dynamic config, or else the stored value.
    pub fn cluster_wide(self, image: &MetadataImage) -> Option<&str> {
        self.dynamic(image).or_else(|| self.stored(image))
    }

    /// Returns a file's value, or the default at a format level.
    pub fn in_file(self, file: &FileSettings, level: i16) -> &str {
        let is_derived = level >= Gate::DerivedDefaults.level() && [MIN_ISR.key, DURABILITY.key].contains(&self.key);
        file.get(self.key).map_or(if is_derived { UNSET } else { self.default }, String::as_str)
    }

    /// Whether a value of one of [`RETENTION`] deletes any record earlier than `other` does.
    pub(super) fn deletes_earlier(self, value: &str, other: &str) -> bool {
        if self.key == CLEANUP_POLICY.key {
            return ["compact", "delete"].iter().any(|policy| value.contains(policy) && !other.contains(policy));
        }
        (self.safety)(value) < (self.safety)(other)
    }

    /// Returns what replaces a broker's `own` value of one of [`RETENTION`], so that the broker deletes only the
    /// records that both values delete. Returns `None` if its own value does that.
    pub fn overrule<'a>(self, own: &str, shared: &'a str) -> Option<&'a str> {
        // `compact` and `delete` each delete records that the other keeps, which leaves the empty policy.
        self.deletes_earlier(own, shared).then(|| if self.deletes_earlier(shared, own) { "" } else { shared })
    }

    /// Whether `value` is the default of one of [`RETENTION`], and deletes records that the stored value keeps.
    fn default_would_delete(self, image: &MetadataImage, value: &str) -> bool {
        Self::retention(self.key).is_some()
            && value == self.default
            && self.stored(image).is_some_and(|stored| self.deletes_earlier(value, stored))
    }

    pub(super) fn store(self, value: &str) -> MetadataRecord {
        CLUSTER_SETTINGS.set(&self.key.to_owned(), Some(&value.to_owned()))
    }

    /// Returns the value to store, or `None` to leave things as they are.
    pub(super) fn choose<'a>(
        self,
        image: &MetadataImage,
        voters: &BTreeSet<i32>,
        files: &'a BTreeMap<i32, FileSettings>,
        is_forming: bool,
    ) -> Option<&'a str> {
        if !image.features.allows(self.gate) {
            return None;
        }
        let level = image.features.format_level();
        // A fenced broker may be gone, so the first value does not wait for it. It reports before it serves.
        let is_first = is_forming || self.stored(image).is_none();
        let brokers = image.brokers.iter().filter(|it| !is_first || !it.fenced || files.contains_key(&it.id));
        let nodes: Vec<i32> = match self.decided_by {
            Role::Broker => brokers.map(|broker| broker.id).collect(),
            Role::Voter => voters.iter().copied().collect(),
        };
        let values: Vec<&str> =
            nodes.iter().map(|id| Some(self.in_file(files.get(id)?, level))).collect::<Option<_>>()?;
        let safest = values.iter().copied().max_by_key(|value| (self.safety)(value))?;
        (is_first || values.iter().all(|value| *value == safest)).then_some(safest)
    }
}

/// Returns what each node has last reported.
pub fn reported(image: &MetadataImage) -> BTreeMap<i32, FileSettings> {
    let mut files = BTreeMap::new();
    files.extend(NODE_SETTINGS.readable(image));
    files
}

/// The members of the metadata quorum.
#[derive(Clone, Debug, Default)]
pub struct Quorum {
    pub voters: BTreeSet<i32>,
    pub observers: BTreeSet<i32>,
}

/// Records a node's settings, forgets those of former nodes, and stores the values that follow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReportSettings {
    pub node_id: i32,
    pub file: FileSettings,
}

impl ReportSettings {
    pub fn records(&self, image: &MetadataImage, quorum: &Quorum) -> Vec<MetadataRecord> {
        let is_member =
            |id| image.brokers.get(id).is_some() || quorum.voters.contains(&id) || quorum.observers.contains(&id);
        if !is_member(self.node_id) {
            return Vec::new();
        }
        let mut records = NODE_SETTINGS.remove_if(image, |id| !is_member(id));
        let mut files = reported(image);
        let previous = files.insert(self.node_id, self.file.clone());
        if previous.as_ref() != Some(&self.file) {
            records.push(NODE_SETTINGS.set(&self.node_id, Some(&self.file)));
        }
        let is_forming = previous.is_none() && (image.topics.is_empty() || has_replicas(image, self.node_id));
        for setting in SETTINGS {
            let Some(value) = setting.choose(image, &quorum.voters, &files, is_forming) else { continue };
            if setting.stored(image) == Some(value) {
                continue;
            }
            let is_edit = previous.as_ref().is_some_and(|former| former.get(setting.key) != self.file.get(setting.key));
            if !is_edit && setting.default_would_delete(image, value) {
                continue;
            }
            records.push(setting.store(value));
            if setting.key == MIN_ISR.key && setting.dynamic(image).is_none() {
                // Before the first value, each leader has committed under the minimum of its own file.
                let is_first = is_forming || setting.stored(image).is_none();
                let min_insync = if is_first { Some(1) } else { value.parse().ok() };
                let inherits = |name: &str| image.configs.value(&ConfigResource::topic(name), setting.key).is_none();
                let policy = |name: &str| CommitPolicy { min_insync, ..CommitPolicy::of(image, name) };
                records.extend(clear_elrs(image.topics.all().filter(|it| inherits(&it.name)), policy));
            }
        }
        records.extend(syncs::on_config_changes(image, &TopicDefaults::default(), &records));
        records
    }
}

fn has_replicas(image: &MetadataImage, broker: i32) -> bool {
    let mut partitions = image.topics.all().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.replicas.contains(&broker) && !partition.adding_replicas.contains(&broker))
}

#[cfg(test)]
mod tests;
