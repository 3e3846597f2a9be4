//! Settings of the SQS API: those of the broker, and the group configs for attributes that have no other config.

use std::collections::BTreeMap;

use goatq_metadata::image::MetadataImage;

use super::queue::{GroupQueue, Values, registry};
use super::{LiveConfig, table};

/// The broker config that turns the API on.
pub const LISTENER: &str = "sqs.listener";
pub(super) const ACCOUNT_ID: &str = "sqs.account.id";

/// The end of a FIFO queue's name.
pub const FIFO_SUFFIX: &str = ".fifo";

pub const CREATED: &str = "queue.sqs.created.ms";
pub const MODIFIED: &str = "queue.sqs.modified.ms";
pub const HIDES_RECEIVED: &str = "queue.sqs.hide.received";
pub const MAX_MESSAGE_BYTES: &str = "queue.sqs.max.message.bytes";
pub const RECEIVE_WAIT: &str = "queue.sqs.receive.wait.ms";
pub const DEDUPLICATES_CONTENT: &str = "queue.sqs.deduplication.by.content";
pub const DEDUPLICATION_SCOPE: &str = "queue.sqs.deduplication.scope";
pub const THROUGHPUT_LIMIT: &str = "queue.sqs.throughput.limit";
pub const REDRIVE_ALLOW_POLICY: &str = "queue.sqs.redrive.allow.policy";
pub const TAGS: &str = "queue.sqs.tags";

/// The settings of a broker that serves the API.
#[derive(Debug, Clone)]
pub struct SqsConfig {
    pub address: String,
    pub account_id: String,
    pub max_connections: Option<usize>,
}

impl LiveConfig {
    /// Returns `None` unless this node serves the API.
    pub fn sqs(&self) -> Option<SqsConfig> {
        let is_broker = self.current().quorum.is_broker;
        self.with_layers(|layers| {
            let address = layers.value(LISTENER).map(str::trim).filter(|address| is_broker && !address.is_empty())?;
            Some(SqsConfig {
                address: address.to_owned(),
                account_id: layers.value(ACCOUNT_ID).unwrap_or_default().trim().to_owned(),
                max_connections: layers.get("sqs.max.connections").ok(),
            })
        })
    }
}

pub fn is_fifo(name: &str, settings: &GroupQueue) -> bool {
    settings.key_order && name.ends_with(FIFO_SUFFIX)
}

/// Returns whether a FIFO queue reads a topic.
pub fn has_fifo_queue(image: &MetadataImage, topic: &str) -> bool {
    registry::all(image).any(|(group, read)| read == topic && is_fifo(group, &GroupQueue::of(image, group)))
}

/// A queue's `queue.sqs.*` configs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SqsSettings {
    /// `None` unless the SQS API created the queue.
    pub created_ms: Option<i64>,
    pub modified_ms: Option<i64>,
    pub hides_received: bool,
    pub max_message_bytes: usize,
    pub receive_wait_ms: u64,
    pub deduplicates_content: bool,
    pub deduplication_scope: String,
    pub throughput_limit: String,
    pub redrive_allow_policy: Option<String>,
    /// Comma-separated, percent-encoded pairs.
    pub tags: String,
}

impl SqsSettings {
    pub fn build(overrides: &BTreeMap<String, String>) -> Self {
        let values = Values(overrides, table::group_key);
        Self {
            created_ms: values.limit(CREATED),
            modified_ms: values.limit(MODIFIED),
            hides_received: values.flag(HIDES_RECEIVED),
            max_message_bytes: values.parse(MAX_MESSAGE_BYTES),
            receive_wait_ms: values.parse(RECEIVE_WAIT),
            deduplicates_content: values.flag(DEDUPLICATES_CONTENT),
            deduplication_scope: values.parse(DEDUPLICATION_SCOPE),
            throughput_limit: values.parse(THROUGHPUT_LIMIT),
            redrive_allow_policy: values.name(REDRIVE_ALLOW_POLICY),
            tags: values.parse(TAGS),
        }
    }
}
