//! Mirror: the operations that administer mirrors, as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::mirrors::reversal::Origin;
use goatq_metadata::decide::mirrors::{CreateMirror, Gaps, MirrorChangeError, Principals};
use goatq_metadata::format::Gate;
use goatq_metadata::image::{Acl, ConfigKind, ConfigResource};
use goatq_metadata::record::MirrorRecord;
use goatq_protocol::wire::Message;
use goatq_protocol::{ErrorCode, Uuid};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The private version of Envelope.
pub const VERSION: i16 = 10_000;
/// The property of a mirror that lists which of `users`, `quotas`, `group-configs` and `guardrails` it copies.
pub const COPY_PROPERTY: &str = "goatq.copy";
/// The property with which a creation accepts pinned defaults and adopts none.
pub const PIN_PROPERTY: &str = "goatq.pin.defaults";
/// The property with which a mirror copies topics whose schema ids mean other schemas in this cluster.
pub const SCHEMA_CONFLICTS_PROPERTY: &str = "goatq.allow.schema.conflicts";
/// Begins each warning or note that the operator should settle.
pub const RISK: &str = "RISK: ";
/// The message for a call that a broker cannot parse, as when it is of an earlier release.
pub const UNKNOWN_CALL: &str = "Invalid mirror request. Use the goatq command of the broker's release.";
/// Configs that decide which records a topic accepts and keeps. If the source's default differs from this cluster's,
/// the mirror pins it on the topic.
pub const INHERITED_KEYS: [&str; 11] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// A [`MirrorCall`] as JSON. It may hold credentials, so it has no `Debug`.
#[derive(Clone, Message)]
#[message(key = Envelope, versions = "10000", flexible = "10000+")]
pub struct MirrorRequest {
    pub json: Bytes,
}

/// The call's `Result` as JSON.
#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10000", flexible = "10000+")]
pub struct MirrorResponse {
    json: Bytes,
}

impl MirrorResponse {
    pub fn new<T: Serialize>(result: &Result<T, MirrorError>) -> Self {
        Self { json: serde_json::to_vec(result).unwrap_or_default().into() }
    }

    /// Decodes the result, whose type the [`MirrorCall`] variant names.
    pub fn result<T: DeserializeOwned>(&self) -> Result<T, MirrorError> {
        serde_json::from_slice(&self.json)
            .map_err(|error| MirrorError::invalid(format!("invalid response: {error}")))?
    }
}

/// An operation on mirrors.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorCall {
    /// Returns a [`Survey`].
    Create(CreateMirror),
    /// Returns a list of [`MirrorStatus`].
    Status { name: Option<String> },
    /// Makes one attempt and returns a [`Promotion`].
    Promote(Promote),
    /// Returns a [`Removal`].
    Remove(Remove),
    /// From a standby cluster: returns [`Exported`], without the settings if their digest is `known`.
    Export { kinds: Vec<ConfigKind>, known: String },
    /// From a standby cluster: returns all guardrails.
    Guardrails,
    /// Accepts the gaps of all topics, or of those that match a pattern. Returns a line for each partition.
    AcceptGaps { name: String, topics: Option<String> },
    /// Between brokers: returns the [`Readers`] of these topics that the broker coordinates.
    Readers { topics: BTreeSet<ByteString> },
    /// Between brokers: returns a [`BrokerReport`], once the metadata is applied up to the index.
    Report { mirror_id: Uuid, applied_index: i64 },
    /// Between brokers: copies the final group offsets of these topics and returns [`CopiedOffsets`].
    CopyOffsets { mirror_id: Uuid, applied_index: i64, ends: EndOffsets },
    /// Follows the cluster that promoted the mirror of that name. Returns a [`Reversal`].
    Reverse(CreateMirror),
    /// From the former source of a promoted mirror: returns a [`PromotedMirror`].
    Promoted { name: String },
    /// Between brokers: replaces the group offsets in these topics by the source's, and returns [`CopiedOffsets`].
    ResetOffsets { mirror_id: Uuid, applied_index: i64, ends: EndOffsets },
}

impl MirrorCall {
    pub fn request(&self) -> MirrorRequest {
        MirrorRequest { json: serde_json::to_vec(self).unwrap_or_default().into() }
    }
}

/// Why an operation failed: a Kafka error code and a message for the operator.
#[derive(Debug, Clone, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct MirrorError {
    pub code: i16,
    pub message: String,
}

impl MirrorError {
    pub fn new(code: ErrorCode, message: impl Display) -> Self {
        Self { code: code.code(), message: message.to_string() }
    }

    pub fn invalid(message: impl Display) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    pub fn is_unknown_call(&self) -> bool {
        self.message == UNKNOWN_CALL
    }

    pub fn unavailable(message: impl Display) -> Self {
        Self::new(ErrorCode::BrokerNotAvailable, message)
    }
}

/// Refuses to copy roles from `origin` into a cluster at a lower level.
pub fn roles_need_upgrade(origin: &str, level: i16) -> MirrorError {
    MirrorError::invalid(format!(
        "{origin} has roles, or DENYs for groups, which need format level {}, but this cluster is at level {level}. \
         Upgrade every node, then run `goatq cluster upgrade`.",
        Gate::Roles.level()
    ))
}

impl From<(ErrorCode, ByteString)> for MirrorError {
    fn from((code, message): (ErrorCode, ByteString)) -> Self {
        Self::new(code, message)
    }
}

impl From<SubmitError> for MirrorError {
    fn from(error: SubmitError) -> Self {
        Self::unavailable(error)
    }
}

impl From<MirrorChangeError> for MirrorError {
    fn from(error: MirrorChangeError) -> Self {
        match error {
            MirrorChangeError::Exists => Self::new(ErrorCode::DuplicateResource, error),
            MirrorChangeError::Unknown => Self::new(ErrorCode::ResourceNotFound, error),
            _ => Self::invalid(error),
        }
    }
}

/// What a new mirror finds in its source.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    pub source_cluster_id: ByteString,
    /// The topics to create, with their partition counts.
    pub topics: BTreeMap<ByteString, i32>,
    pub groups: BTreeSet<ByteString>,
    pub acls: usize,
    #[serde(default)]
    pub memberships: usize,
    /// What the mirror cannot carry over.
    pub not_copied: Vec<String>,
    /// The words of [`COPY_PROPERTY`] that the broker knows.
    #[serde(default)]
    pub copies: Vec<String>,
    /// The decisions that the broker has understood.
    #[serde(default, skip_serializing_if = "Principals::is_empty")]
    pub principals: Principals,
    /// Each change to this cluster's ACLs, users, quotas and group configs.
    #[serde(default)]
    pub access_changes: Vec<String>,
    /// The source's defaults that become cluster-wide configs.
    #[serde(default)]
    pub adopted_defaults: BTreeMap<String, String>,
    /// The source's broker settings and plugins that have no equivalent.
    #[serde(default)]
    pub unsupported: Vec<String>,
    /// What makes a dry run fail.
    #[serde(default)]
    pub blockers: Vec<String>,
    /// The settings in which the clusters differ.
    #[serde(default)]
    pub differences: Vec<Difference>,
    /// The settings of a source broker, which the API handler compares with its own.
    #[serde(skip)]
    pub source_values: Option<BTreeMap<String, String>>,
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// What a cluster remembers of a promoted mirror.
#[derive(Debug, Serialize, Deserialize)]
pub struct PromotedMirror {
    /// Without credentials.
    pub settings: MirrorRecord,
    pub topics: Vec<PromotedTopic>,
    /// The ids of the access keys that it copied.
    pub access_keys: Vec<String>,
    /// The users and ACLs that are still as it copied them. Empty once the mirror is deleted.
    pub users: Vec<ConfigResource>,
    pub acls: BTreeSet<Acl>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct PromotedTopic {
    pub origin: Origin,
    /// `None` if the topic has been deleted.
    pub topic_id: Option<Uuid>,
    /// The time before which records have expired, if any do.
    pub expired_before_ms: Option<i64>,
    pub is_compacted: bool,
    /// Whether tombstones from after the promotion may have expired.
    pub may_lack_tombstones: bool,
}

/// What the reversal of a mirror does to this cluster.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Reversal {
    pub source_cluster_id: ByteString,
    /// The topics that keep their common history.
    pub kept: BTreeSet<ByteString>,
    /// The topics that become recoverable deletions, each with the reason.
    pub set_aside: BTreeMap<ByteString, String>,
    /// The topics that are copied in full.
    pub copied: BTreeSet<ByteString>,
    pub diverged: Vec<Diverged>,
    /// The groups whose offsets may change.
    pub groups: BTreeSet<ByteString>,
    /// The words of [`COPY_PROPERTY`].
    pub copies: Vec<String>,
    pub access_changes: Vec<String>,
    pub not_copied: Vec<String>,
    pub warnings: Vec<String>,
}

/// Offsets whose records only this cluster has.
#[derive(Debug, Serialize, Deserialize)]
pub struct Diverged {
    pub topic: ByteString,
    pub partition: i32,
    pub first_offset: i64,
    pub last_offset: i64,
}

/// A setting with different values in the two clusters.
#[derive(Debug, Serialize, Deserialize)]
pub struct Difference {
    pub name: String,
    pub source: String,
    pub here: String,
    /// What can go wrong in this cluster, if its value may be the less safe one.
    pub risk: Option<String>,
    /// How to make this cluster match the source.
    #[serde(default)]
    pub remedy: Option<String>,
}

/// The options for deleting a mirror.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Remove {
    pub name: String,
    /// Delete its read-only topics.
    pub topics: bool,
    /// Keep the ACLs, users, quotas and group configs that it copied.
    pub keep_access: bool,
    pub dry_run: bool,
}

/// What goes with a mirror, and what stays.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Removal {
    pub topics: Vec<ByteString>,
    /// Each change to this cluster's ACLs, users, quotas and group configs.
    pub changes: Vec<String>,
    /// The copies that become the operator's.
    pub kept: Vec<String>,
}

/// A source's users, quotas and group configs. It holds credentials, so it has no `Debug`.
#[derive(Serialize, Deserialize)]
pub struct Exported {
    pub applied_index: i64,
    pub digest: String,
    pub configs: Option<Vec<(ConfigResource, BTreeMap<String, String>)>>,
    /// The encrypted access keys by id, as the metadata stores them. They come with the users.
    #[serde(default)]
    pub access_keys: BTreeMap<String, String>,
}

/// The state of a mirror or of one of its partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorState {
    /// The leader has not yet compared its log with the source's.
    #[default]
    Starting,
    Mirroring,
    /// Copying fails for a reason that may pass.
    Retrying,
    /// The source's log does not continue this one.
    Stopped,
    Promoted,
}

impl MirrorState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Mirroring => "mirroring",
            Self::Retrying => "retrying",
            Self::Stopped => "stopped",
            Self::Promoted => "promoted",
        }
    }
}

/// A mirror as clients see it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub name: String,
    pub source: String,
    pub source_cluster_id: String,
    pub state: MirrorState,
    /// The sum of the lags, in offsets. A partition whose lag is unknown counts as 1.
    pub lag: i64,
    /// Gaps, and failures other than those of single partitions.
    pub problems: Vec<String>,
    /// Where this cluster's ACLs and settings differ from the source's on purpose.
    #[serde(default)]
    pub notes: Vec<String>,
    #[serde(default, skip_serializing_if = "MirrorSelection::is_everything")]
    pub selection: MirrorSelection,
    pub partitions: Vec<PartitionStatus>,
}

/// What a mirror copies, as patterns. Releases up to 0.6 do not report it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorSelection {
    pub topics: ByteString,
    pub excluded_topics: ByteString,
    pub groups: ByteString,
    pub acls: bool,
    #[serde(default, skip_serializing_if = "Principals::is_empty")]
    pub principals: Principals,
}

impl Default for MirrorSelection {
    fn default() -> Self {
        Self {
            topics: ".*".into(),
            excluded_topics: ByteString::new(),
            groups: ".*".into(),
            acls: true,
            principals: Principals::default(),
        }
    }
}

impl MirrorSelection {
    fn is_everything(&self) -> bool {
        *self == Self::default()
    }
}

impl MirrorStatus {
    /// Returns the mirror's problems and those of its partitions. Partitions with the same message share a line.
    pub fn all_problems(&self) -> Vec<String> {
        let mut by_message: BTreeMap<&str, Vec<&PartitionStatus>> = BTreeMap::new();
        for partition in &self.partitions {
            if let Some(message) = &partition.message {
                by_message.entry(message).or_default().push(partition);
            }
        }
        let lines = by_message.iter().map(|(message, partitions)| {
            let more = if partitions.len() > 1 { format!(" and {} more", partitions.len() - 1) } else { String::new() };
            format!("{}-{}{more}: {message}", partitions[0].topic, partitions[0].partition)
        });
        lines.chain(self.problems.iter().cloned()).collect()
    }
}

/// A mirrored partition as clients see it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub topic: ByteString,
    pub partition: i32,
    pub state: MirrorState,
    /// The local high watermark, or -1 if the leader did not report.
    pub end_offset: i64,
    /// The source's high watermark in its last response.
    pub source_end_offset: Option<i64>,
    pub lag: Option<i64>,
    pub message: Option<String>,
    /// The offsets that the source deleted before they were copied, unless they are consumed or accepted.
    #[serde(default)]
    pub gaps: Gaps,
}

/// The options of a promotion.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Promote {
    pub name: String,
    /// A pattern of the topics to promote. Without one, the whole mirror ends.
    pub topics: Option<String>,
    /// Promote what has been copied, without contacting the source.
    pub force: bool,
    pub dry_run: bool,
    /// Promote despite gaps that are not consumed.
    #[serde(default)]
    pub accept_gaps: bool,
}

/// The result of an attempt to promote.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Promotion {
    pub promoted: bool,
    pub topics: usize,
    pub partitions: usize,
    pub aborted_transactions: usize,
    /// What prevents the promotion.
    pub blockers: Vec<String>,
    pub warnings: Vec<String>,
    /// The gaps that are not consumed, a line for each partition.
    #[serde(default)]
    pub gaps: Vec<String>,
}

/// One broker's view of a mirror.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BrokerReport {
    /// The partitions that the broker leads.
    pub partitions: Vec<PartitionReport>,
    pub problems: Vec<String>,
    #[serde(default)]
    pub notes: Vec<String>,
    /// Bytes that the broker has copied.
    pub bytes: u64,
}

/// A leader's view of a mirrored partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PartitionReport {
    pub status: PartitionStatus,
    pub topic_id: Uuid,
    pub leader_epoch: i32,
    /// The source's leader epoch in which the logs were last compared.
    pub source_epoch: i32,
    pub log_start: i64,
    pub log_end: i64,
    /// The stored ids of the source's producers that have an open transaction.
    pub open_producers: Vec<i64>,
}

/// Offsets by topic and partition.
pub type EndOffsets = BTreeMap<ByteString, BTreeMap<i32, i64>>;

/// What one broker did to the offsets of the groups that it coordinates.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CopiedOffsets {
    /// The partitions of `__consumer_offsets` that it covered.
    pub shards: BTreeSet<i32>,
    /// The groups whose offsets changed.
    pub changed: Vec<ByteString>,
    /// The groups that have offsets for the topics and members on the source.
    pub active: Vec<ByteString>,
    pub problems: Vec<String>,
}

/// The groups that have committed offsets for some topics.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Readers {
    /// The partitions of `__consumer_offsets` that it covers.
    pub shards: BTreeSet<i32>,
    /// Each group's copied offsets. One that a consumer committed in this cluster is -1.
    pub groups: BTreeMap<ByteString, EndOffsets>,
}

impl BrokerReport {
    /// Returns the sum of the lags. An unknown one counts as 1, so that 0 means that nothing is behind.
    pub fn lag(&self) -> i64 {
        let following = self.partitions.iter().filter(|report| report.status.state != MirrorState::Promoted);
        following.map(|report| report.status.lag.unwrap_or(1)).fold(0, i64::saturating_add)
    }
}

/// Returns whether a setting holds a secret. Only these may refer to a provider, because errors quote the others.
pub fn is_secret(key: &str) -> bool {
    [".password", ".secret", ".jaas.config", ".keystore.key", ".key.pem"].iter().any(|end| key.ends_with(end))
}
