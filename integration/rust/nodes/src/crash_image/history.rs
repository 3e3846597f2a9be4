//! The ordered history of a node's acknowledgements.

use std::collections::{BTreeMap, HashMap};

use anyhow::ensure;
use bytes::Bytes;
use goatq_protocol::Uuid;

/// A partition: topic id and index.
pub type PartitionKey = (Uuid, i32);

/// A position in the order of requests and acknowledgements.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogicalTime(u64);

/// The mechanism that removes records from a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cleanup {
    /// Records are never removed.
    Never,
    /// DeleteRecords.
    DeleteRecords,
    /// Size-based retention, at unpredictable times.
    Retention,
    /// Compaction.
    Compacted,
}

/// One incarnation of a topic name.
#[derive(Debug)]
pub struct Topic {
    /// A number that is unique among all topics.
    pub serial: u32,
    /// Its name.
    pub name: String,
    /// How its records are removed.
    pub cleanup: Cleanup,
    /// When its creation was acknowledged.
    pub created: LogicalTime,
    /// When its deletion was requested.
    pub deletion_requested: Option<LogicalTime>,
    /// When its deletion was acknowledged.
    pub deleted: Option<LogicalTime>,
}

/// A batch that the node acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acked {
    /// The producer.
    pub producer: u32,
    /// The batch number within that producer and partition.
    pub batch: u32,
    /// The record count.
    pub records: u32,
    /// When the acknowledgement came.
    pub at: LogicalTime,
}

/// The history of one partition.
#[derive(Debug, Default)]
pub struct PartitionHistory {
    /// Batches by their first offset.
    pub acked: BTreeMap<i64, Acked>,
    /// The last batch of each producer that was acknowledged, and its first offset.
    pub last: BTreeMap<u32, (Bytes, i64)>,
    /// The time and offset of each DeleteRecords request.
    pub record_deletions: Vec<(LogicalTime, i64)>,
    /// The highest log start offset seen in any image. Images are checked in chronological order.
    pub max_start_seen: i64,
    bases: HashMap<(u32, u32), i64>,
}

impl PartitionHistory {
    /// Returns the base offset at which a batch was acknowledged.
    pub fn base_of(&self, producer: u32, batch: u32) -> Option<i64> {
        self.bases.get(&(producer, batch)).copied()
    }

    /// Returns the end offset of the last acknowledged batch.
    pub fn end(&self) -> i64 {
        self.acked.last_key_value().map_or(0, |(base, acked)| base + i64::from(acked.records))
    }
}

/// Everything that one node acknowledged.
#[derive(Debug, Default)]
pub struct AckHistory {
    events: u64,
    /// Topics by id.
    pub topics: BTreeMap<Uuid, Topic>,
    /// Partitions that were written to.
    pub logs: BTreeMap<PartitionKey, PartitionHistory>,
    /// The send time and offset of each commit by the test group.
    pub commits_sent: Vec<(LogicalTime, i64)>,
    /// The acknowledged commits.
    pub commits: Vec<(LogicalTime, i64)>,
    /// Bytes of the batches that were acknowledged.
    pub bytes: u64,
    /// The number of acknowledged batches.
    pub batches: u64,
}

impl AckHistory {
    /// Advances and returns the logical time, which is unique per event.
    pub fn now(&mut self) -> LogicalTime {
        self.events += 1;
        LogicalTime(self.events)
    }

    /// Records a topic creation.
    pub fn created(&mut self, id: Uuid, serial: u32, name: &str, cleanup: Cleanup) {
        let created = self.now();
        let topic = Topic { serial, name: name.to_owned(), cleanup, created, deletion_requested: None, deleted: None };
        self.topics.insert(id, topic);
    }

    /// Records that a topic deletion is about to be requested.
    pub fn record_topic_deletion_request(&mut self, id: Uuid) {
        let now = self.now();
        if let Some(topic) = self.topics.get_mut(&id) {
            topic.deletion_requested = Some(now);
        }
    }

    /// Records an acknowledged topic deletion.
    pub fn deleted(&mut self, id: Uuid) {
        let now = self.now();
        if let Some(topic) = self.topics.get_mut(&id) {
            topic.deleted = Some(now);
        }
    }

    /// Records that a batch was acknowledged at `base`.
    ///
    /// # Errors
    /// Fails if this contradicts an earlier acknowledgement.
    pub fn acked(&mut self, partition: PartitionKey, base: i64, batch: Acked, bytes: &Bytes) -> anyhow::Result<()> {
        let history = self.logs.entry(partition).or_default();
        if let Some(before) = history.bases.insert((batch.producer, batch.batch), base) {
            ensure!(before == base, "{partition:?}: {batch:?} was acknowledged at {before}, but its retry at {base}");
            return Ok(());
        }
        if let Some(before) = history.acked.insert(base, batch) {
            anyhow::bail!("{partition:?}: {before:?} and {batch:?} were both acknowledged at {base}");
        }
        history.last.insert(batch.producer, (bytes.clone(), base));
        self.bytes += bytes.len() as u64;
        self.batches += 1;
        Ok(())
    }

    /// Records that DeleteRecords up to `offset` is about to be requested.
    pub fn record_delete_records_request(&mut self, partition: PartitionKey, offset: i64) {
        let now = self.now();
        self.logs.entry(partition).or_default().record_deletions.push((now, offset));
    }
}
