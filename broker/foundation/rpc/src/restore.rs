//! The payloads of the Backup request that restore topics.

use std::collections::BTreeMap;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

/// A topic's metadata. Manifests store it in this form.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TopicDescription {
    pub name: String,
    pub id: Uuid,
    pub replication_factor: usize,
    /// One for each partition.
    pub leader_epochs: Vec<i32>,
    /// The configs that are set on the topic.
    pub configs: BTreeMap<String, String>,
    /// Whether it is a dead-letter topic, whose retention does not follow the cluster's defaults.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_letters: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct BeginRestore {
    /// The same for every run of one restore.
    pub name: String,
    /// The backup and time, for the operator.
    pub source: String,
    pub topics: Vec<TopicDescription>,
    pub topic_defaults: BTreeMap<String, String>,
    /// The cluster-wide configs that the restore ends with. `None` if it restores no configs, and so adopts no default.
    #[serde(default)]
    pub cluster_configs: Option<BTreeMap<String, String>>,
    pub replication_factor: Option<i16>,
    pub validate_only: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Begun {
    /// In the request's order. Empty if it only validates.
    pub topic_ids: Vec<Uuid>,
    /// Whether an earlier run already made the topics writable.
    pub is_promoted: bool,
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Append {
    pub topic_id: Uuid,
    pub partition: i32,
    /// The end offset that the leader last returned. The request holds the next batches to restore.
    pub after: i64,
    /// The log start offset to restore, or 0 to leave it.
    pub log_start: i64,
}
