//! Records about mirrors of other clusters.

use std::fmt;

use bytestring::ByteString;
use goatq_protocol::{Uuid, wire::Message};
use serde::{Deserialize, Serialize};

use super::AclRecord;

/// Creates, replaces or deletes a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
#[message(versions = "0", flexible = "0+")]
pub struct MirrorRecord {
    /// The name that the operator chose.
    pub name: ByteString,
    /// Tells this mirror from an earlier one of the same name.
    pub id: Uuid,
    /// The source's bootstrap servers.
    pub source: ByteString,
    /// The source's cluster id.
    pub source_cluster_id: ByteString,
    /// TLS and SASL settings for the source.
    pub properties: Vec<SourceProperty>,
    /// Pattern of the topics to copy.
    pub topics: ByteString,
    /// Pattern of the topics to leave out.
    pub excluded_topics: ByteString,
    /// Pattern of the groups whose offsets are copied.
    pub groups: ByteString,
    /// Whether ACLs are copied.
    pub acls: bool,
    /// Whether the whole mirror has been promoted, so that nothing follows the source.
    pub promoted: bool,
    /// Whether this record deletes the mirror.
    pub removed: bool,
}

/// A Kafka client setting. `Debug` hides the value.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct SourceProperty {
    /// The key.
    pub key: ByteString,
    /// The value, which may be a secret.
    pub value: ByteString,
}

impl fmt::Debug for SourceProperty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}=[hidden]", self.key)
    }
}

/// Sets the state of a topic that a mirror created.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct MirrorTopicRecord {
    /// The mirror.
    pub mirror_id: Uuid,
    /// The local topic.
    pub topic_id: Uuid,
    /// The topic's name in both clusters.
    pub name: ByteString,
    /// The topic's id in the source; zero if the source has no topic ids.
    pub source_topic_id: Uuid,
    /// Whether the topic has been promoted and accepts writes.
    pub promoted: bool,
    /// The partitions that no longer follow the source, in order.
    pub stopped: Vec<StoppedPartition>,
    /// In the record that promotes or adopts the topic, the new leader epoch of each partition. Otherwise empty.
    pub leader_epochs: Vec<i32>,
}

impl MirrorTopicRecord {
    /// Returns why a partition was stopped, if it was.
    pub fn stop_reason(&self, partition: i32) -> Option<&str> {
        let at = self.stopped.binary_search_by_key(&partition, |stopped| stopped.partition).ok()?;
        Some(&self.stopped[at].reason)
    }
}

/// A partition whose log no longer continues in the source's.
#[derive(Debug, Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct StoppedPartition {
    /// The partition index.
    pub partition: i32,
    /// The cause, for the operator.
    pub reason: ByteString,
}

/// Creates or deletes an ACL for a mirror, which deletes only the ACLs that it created.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct MirrorAclRecord {
    /// The mirror.
    pub mirror_id: Uuid,
    /// The change.
    pub acl: AclRecord,
}

/// Divides producer ids between this cluster and its sources; see [`crate::image::ProducerIdRanges`].
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct MirrorProducerIdsRecord {
    /// The cluster had allocated the ids below this one when it created its first mirror.
    pub allocated: i64,
}
