//! Tiered storage records: the manifest of each partition's objects.

use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;
use serde::{Deserialize, Serialize};

/// Creates or replaces the manifest of a partition's remote log.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct RemoteLogRecord {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Index of the partition.
    pub partition_id: i32,
    /// Counts appends and resets. An object can be recorded only at the revision for which it was written.
    pub revision: i64,
    /// Records below this offset are deleted.
    pub start_offset: i64,
    /// The root of a tree of objects, in offset order. Each entry ends above `start_offset`.
    pub entries: Vec<RemoteEntry>,
    /// The newest leader epochs of the remote records, ascending.
    pub epochs: Vec<RemoteEpoch>,
    /// The topic has been removed, and its objects are still to be deleted.
    pub topic_removed: bool,
}

/// An object of a remote log: a segment, or a manifest page that lists older entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Message, Serialize, Deserialize)]
#[message(versions = "0", flexible = "0+")]
pub struct RemoteEntry {
    /// The id in the object's name.
    pub id: Uuid,
    /// 0 for a segment. A page lists entries of the next lower level.
    pub level: i8,
    /// The first offset.
    pub base_offset: i64,
    /// The offset after the last record.
    pub end_offset: i64,
    /// The bytes of records that were uploaded before this entry.
    pub base_position: i64,
    /// `base_position` plus the bytes of this entry's records.
    pub end_position: i64,
    /// The newest timestamp, or -1.
    pub max_timestamp: i64,
    /// The time from which `retention.ms` counts.
    pub retention_timestamp: i64,
    /// Size of a segment object.
    pub object_bytes: i64,
    /// Size of a segment object's footer.
    pub footer_bytes: i32,
    /// Checksum of a segment object's footer.
    pub checksum: i32,
}

/// Where a leader epoch starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Message, Serialize, Deserialize)]
#[message(versions = "0", flexible = "0+")]
pub struct RemoteEpoch {
    /// The leader epoch.
    pub epoch: i32,
    /// The offset of its first record.
    pub start_offset: i64,
}

impl RemoteLogRecord {
    /// Returns the offset below which no record remains to be uploaded.
    pub fn end_offset(&self) -> i64 {
        self.entries.last().map_or(self.start_offset, |last| last.end_offset)
    }
}

/// Drops the manifests of a removed topic, once its objects are deleted.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct RemoveRemoteLogsRecord {
    /// Id of the topic.
    pub topic_id: Uuid,
}
