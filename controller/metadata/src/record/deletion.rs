//! Records about recoverable topics; see [`crate::decide::undelete`].

use bytestring::ByteString;
use goatq_protocol::{Uuid, wire::Message};

/// Hides or undeletes a topic. If its name changes, its configs move along and every partition starts a new leader
/// epoch.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct TopicDeletionRecord {
    /// The topic.
    pub topic_id: Uuid,
    /// Its name from now on: the hidden name while it is recoverable.
    pub current_name: ByteString,
    /// The names under which it was deleted, latest first.
    pub former_names: Vec<ByteString>,
    /// When it was last deleted.
    pub deleted_ms: i64,
    /// When it is purged, unless it has been undeleted.
    pub expires_ms: i64,
    /// The partitions that may have lost records since the deletion, in order.
    pub incomplete_partitions: Vec<i32>,
}

impl TopicDeletionRecord {
    /// Returns the name that the topic had when it was last deleted.
    pub fn name(&self) -> &ByteString {
        self.former_names.first().unwrap_or(&self.current_name)
    }
}

/// Notes that a partition of a recoverable topic may have lost records.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct IncompletePartitionRecord {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition_id: i32,
}
