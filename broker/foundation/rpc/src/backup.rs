//! Backup: the operations of `goatq backup`, as JSON. Those that hold credentials have no `Debug`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use goatq_metadata::decide::backups::RecordBackup;
use goatq_metadata::decide::guardrails::{Guardrail, GuardrailError};
use goatq_metadata::decide::mirrors::needs_roles;
use goatq_metadata::format::Gate;
use goatq_metadata::image::{Acl, ConfigKind, ConfigResource};
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;
use serde::{Deserialize, Serialize};

use super::inventory::{guardrail_bounds, guardrail_name};
use super::mirror::{MirrorError, MirrorResponse, roles_need_upgrade};
use super::restore::{Append, BeginRestore, TopicDescription};

/// The private version of Envelope.
pub const VERSION: i16 = 10_008;
/// Precedes the id of an access key in [`Settings::access_changes`].
pub const CREATE_KEY: &str = "create access key ";

#[derive(Clone, Message)]
#[message(key = Envelope, versions = "10008", flexible = "10008+")]
pub struct BackupRequest {
    /// A [`BackupCall`].
    pub json: Bytes,
    /// The batches of [`BackupCall::Append`].
    pub records: Bytes,
}

#[derive(Clone, Message)]
#[message(key = Envelope, versions = "10008", flexible = "10008+")]
pub struct BackupResponse {
    pub outcome: MirrorResponse,
    /// The batches of [`BackupCall::ReadHeld`].
    #[field(tag = 0)]
    pub records: Bytes,
}

/// Partition indexes by topic id.
pub type HeldPartitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// An operation. Repeating one is harmless.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupCall {
    /// Keeps this broker from starting a compaction for a few seconds. Returns its wall-clock time.
    PauseCompaction,
    /// Holds this broker's replicas of these partitions, or of all, and releases the rest. Returns its wall-clock time.
    Hold { backup: Uuid, partitions: Option<HeldPartitions> },
    /// Returns whether the leader holds the offset, and the batches from it on.
    ReadHeld(ReadHeld),
    /// Returns when this broker last began to compact the partition, if it has since it started.
    LastCompaction { topic_id: Uuid, partition: i32 },
    /// Returns since when this broker knows the partition's `delete.retention.ms` to be unchanged.
    TombstoneRetention { topic_id: Uuid, partition: i32 },
    /// Fails until this broker has completed every transaction that it decides by that time. Returns [`Settled`].
    Settle { time_ms: i64 },
    /// Returns a [`ClusterDescription`], once the metadata is applied up to the index.
    Describe { applied_index: i64 },
    /// Returns the announced time of each series of backups, or nothing below format level 3.
    Series { applied_index: i64 },
    /// Returns nothing.
    Record(RecordBackup),
    /// Returns the [`Settings::access_changes`] that [`Self::Finish`] would make.
    PreviewAccess(Settings),
    /// Returns the warnings that [`Self::Finish`] would have about the settings, after a restore of these topics. It
    /// does not ask the controller, which may still refuse a setting.
    PreviewWarnings { settings: Settings, topics: BTreeSet<String> },
    /// Creates read-only topics. Returns [`super::restore::Begun`].
    Begin(BeginRestore),
    /// Returns the partition's end offset, once it is committed.
    Append(Append),
    /// Adds the settings and makes the topics writable, in leader epochs above the given ones. Returns warnings.
    Finish {
        name: String,
        topics: Vec<(Uuid, Vec<i32>)>,
        settings: Settings,
        /// Whether records may exist whose schemas the restored registry lacks.
        #[serde(default)]
        skips_schema_ids: bool,
    },
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ReadHeld {
    pub backup: Uuid,
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Settled {
    /// The partitions of `__transaction_state` that this broker coordinates.
    pub shards: Vec<i32>,
    pub shard_count: usize,
    pub applied_index: i64,
}

#[derive(Serialize, Deserialize)]
pub struct ClusterDescription {
    /// The users' topics and `__consumer_offsets`.
    pub topics: Vec<TopicDescription>,
    /// The defaults that decide which records a topic accepts and keeps.
    pub topic_defaults: BTreeMap<String, String>,
    pub settings: Settings,
    /// The topics of unfinished restores, which `topics` lacks.
    #[serde(default)]
    pub restoring: Vec<String>,
    /// The locations of earlier backups, each with the time of a complete one.
    #[serde(default)]
    pub last_backups: Vec<(String, i64)>,
    #[serde(default)]
    pub site: Site,
}

/// What belongs to one cluster, and what does not work in it. Comparisons need it, and no backup stores it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Site {
    pub brokers: usize,
    /// The users with which the nodes log in.
    pub node_users: BTreeSet<String>,
    /// The users that a cluster has before a restore: those of its static config, and its operators.
    pub first_users: BTreeSet<String>,
    /// The ids of the access keys that the broker cannot decrypt.
    pub unusable_keys: Vec<String>,
    pub lacks_authorizer: bool,
}

/// The metadata that belongs to no topic or single broker. Manifests store it in this form.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Settings {
    /// Includes SCRAM credentials and quotas.
    pub configs: Vec<(ConfigResource, BTreeMap<String, String>)>,
    /// Includes the memberships of roles.
    pub acls: Vec<Acl>,
    /// The encrypted access keys by id, as the metadata stores them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub access_keys: BTreeMap<String, String>,
    /// Whether the cluster was at the level of roles. Below it, an ACL for a role or a group has no effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_roles: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guardrails: Vec<Guardrail>,
}

impl Settings {
    /// Refuses the settings that a cluster at this format level would not enforce.
    pub fn require_level(&self, level: i16) -> Result<(), MirrorError> {
        if self.has_roles && level < Gate::Roles.level() && self.acls.iter().any(needs_roles) {
            let refusal = roles_need_upgrade("The backup", level);
            return Err(MirrorError::invalid(format!("{refusal} Or leave the ACLs out with --skip acls.")));
        }
        if !self.guardrails.is_empty() && level < Gate::Guardrails.level() {
            let refusal = GuardrailError::FormatLevel(level);
            return Err(MirrorError::invalid(format!("{refusal} Or leave them out with --skip guardrails.")));
        }
        Ok(())
    }

    pub fn memberships(&self) -> usize {
        self.acls.iter().filter(|acl| acl.is_membership()).count()
    }

    pub fn users(&self) -> usize {
        self.configs.iter().filter(|(resource, _)| resource.kind == ConfigKind::ScramUser).count()
    }

    /// Describes each user, quota, access key, ACL, membership and guardrail, without a secret.
    pub fn access_changes(&self) -> Vec<String> {
        let configs = self.configs.iter().filter_map(|(resource, values)| match resource.kind {
            ConfigKind::ScramUser => Some(format!("create user {}", resource.name)),
            ConfigKind::ClientQuota => Some(format!("set quota {}: {values:?}", resource.name)),
            _ => None,
        });
        let keys = self.access_keys.keys().map(|id| format!("{CREATE_KEY}{id}"));
        let kind = |acl: &Acl| if acl.is_membership() { "membership" } else { "ACL" };
        let acls = self.acls.iter().map(|acl| format!("create {}: {acl}", kind(acl)));
        let rules = self.guardrails.iter();
        let rules =
            rules.map(|rule| format!("create {}: {}", guardrail_name(&rule.prefix), guardrail_bounds(&rule.bounds)));
        configs.chain(keys).chain(acls).chain(rules).collect()
    }
}
