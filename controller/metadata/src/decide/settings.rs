//! The static settings that elections rely on. All nodes take them from the metadata.
//!
//! Each node records what its file says. The files of the nodes that act on a setting decide its stored value:
//!
//! 1. Once they all have the same value, that is stored. A node that is down counts with its last report.
//! 2. While they differ, the stored value holds.
//! 3. The first value is the safest of theirs. It is chosen again for each node that joins before the first topic
//!    exists, and for each broker whose replicas are older than its first report, as after a
//!    migration. So the order in which the nodes start does not matter.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::configs::clear_elrs;
use super::subjects::{CLUSTER_SETTINGS, NODE_SETTINGS};
use super::{LOG_DURABILITY, MIN_INSYNC_REPLICAS, TopicDefaults, syncs};
use crate::durability::Durability;
use crate::image::{ConfigResource, MetadataImage};
use crate::record::MetadataRecord;

/// The values of [`SETTINGS`] that a node's static configuration sets, in canonical form.
pub type FileSettings = BTreeMap<String, String>;

/// The key under which DescribeConfigs returns the nodes' [`FileSettings`] by node id, as JSON, on request.
pub const NODE_SETTINGS_KEY: &str = "goatq.node.settings";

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
    pub default: &'static str,
    pub decided_by: Role,
    /// Ranks a value. A higher one loses fewer records.
    safety: fn(&str) -> u32,
}

pub const MIN_ISR: Setting = Setting {
    key: MIN_INSYNC_REPLICAS,
    default: "1",
    decided_by: Role::Broker,
    safety: |value| value.parse().unwrap_or(0),
};
pub const DURABILITY: Setting = Setting {
    key: LOG_DURABILITY,
    default: "fsync",
    decided_by: Role::Broker,
    safety: |value| Durability::parse(value).map_or(0, |durability| durability as u32),
};
pub const UNCLEAN_ELECTION: Setting = Setting {
    key: "unclean.leader.election.enable",
    default: "false",
    decided_by: Role::Voter,
    safety: |value| (value == "false").into(),
};
pub const SETTINGS: [Setting; 3] = [MIN_ISR, DURABILITY, UNCLEAN_ELECTION];

impl Setting {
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

    /// Returns a file's value, or the default.
    pub fn in_file(self, file: &FileSettings) -> &str {
        file.get(self.key).map_or(self.default, String::as_str)
    }

    /// Returns the value to store, or `None` to leave things as they are.
    fn choose<'a>(
        self,
        image: &MetadataImage,
        voters: &BTreeSet<i32>,
        files: &'a BTreeMap<i32, FileSettings>,
        is_forming: bool,
    ) -> Option<&'a str> {
        // A fenced broker may be gone, so the first value does not wait for it. It reports before it serves.
        let is_first = is_forming || self.stored(image).is_none();
        let brokers = image.brokers.iter().filter(|it| !is_first || !it.fenced || files.contains_key(&it.id));
        let nodes: Vec<i32> = match self.decided_by {
            Role::Broker => brokers.map(|broker| broker.id).collect(),
            Role::Voter => voters.iter().copied().collect(),
        };
        let values: Vec<&str> = nodes.iter().map(|id| Some(self.in_file(files.get(id)?))).collect::<Option<_>>()?;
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
            records.push(CLUSTER_SETTINGS.set(&setting.key.to_owned(), Some(&value.to_owned())));
            if setting.key == MIN_ISR.key && setting.dynamic(image).is_none() {
                let inherits = |name: &str| image.configs.value(&ConfigResource::topic(name), setting.key).is_none();
                // Before the first value, each leader has committed under the minimum of its own file.
                let is_first = is_forming || setting.stored(image).is_none();
                let minimum = if is_first { 1 } else { value.parse().unwrap_or(1) };
                records.extend(clear_elrs(image, image.topics.all().filter(|it| inherits(&it.name)), |_| minimum));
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
