//! The history of the clients' requests, acknowledgements and reads.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use goatq_protocol::Uuid;
use rand::RngExt;
use rand::rngs::StdRng;

use super::trace::Trace;

/// A topic name and partition index.
pub type PartitionKey = (String, i32);

/// A record value that is unique within its partition: the producer and a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value {
    /// The producer.
    pub producer: u32,
    /// Incremented with each record that the producer sends to the partition.
    pub number: u32,
}

impl Value {
    /// Encodes the value.
    pub fn to_bytes(self) -> [u8; 8] {
        let mut bytes = [0; 8];
        bytes[..4].copy_from_slice(&self.producer.to_be_bytes());
        bytes[4..].copy_from_slice(&self.number.to_be_bytes());
        bytes
    }

    /// Decodes a record value, ignoring trailing padding.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (producer, rest) = bytes.split_first_chunk::<4>()?;
        let (number, _) = rest.split_first_chunk::<4>()?;
        Some(Self { producer: u32::from_be_bytes(*producer), number: u32::from_be_bytes(*number) })
    }
}

/// A transaction's outcome as known to its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnOutcome {
    /// The commit was acknowledged.
    Committed,
    /// The abort was confirmed, or no commit was requested.
    Aborted,
    /// A commit was requested, but its outcome is unknown.
    InDoubt,
}

/// The share group's acknowledgements, by load partition.
#[derive(Debug, Default)]
pub struct ShareHistory {
    /// Whether the group's start offsets were set to 0.
    pub initialized: bool,
    /// Offsets for which an accept was sent, whatever the result.
    pub accepts_sent: BTreeMap<i32, BTreeSet<i64>>,
    /// Offsets whose accept was confirmed, and when.
    pub accepted: BTreeMap<i32, BTreeMap<i64, Duration>>,
}

/// The history of a run.
#[derive(Debug, Default)]
pub struct History {
    /// The event trace.
    pub trace: Trace,
    /// Values that were sent, whatever the result.
    pub sent: BTreeMap<PartitionKey, BTreeSet<Value>>,
    /// Values from best-effort producers, which have no delivery guarantee.
    pub best_effort: BTreeMap<PartitionKey, BTreeSet<Value>>,
    /// The highest DeleteRecords offset requested.
    pub deleted: BTreeMap<PartitionKey, i64>,
    /// The offsets that an old partition lacked from the start, in order.
    pub gaps: BTreeMap<PartitionKey, Vec<Range<i64>>>,
    /// Values that were acknowledged by all in-sync replicas, with their offsets.
    pub acked: BTreeMap<PartitionKey, BTreeMap<Value, i64>>,
    /// The value observed at each offset, through an acknowledgement or a fetch.
    pub content: BTreeMap<PartitionKey, BTreeMap<i64, Value>>,
    /// The partitions and outcome of each transaction, keyed by the value it wrote.
    pub transactions: BTreeMap<Value, (Vec<i32>, TxnOutcome)>,
    /// The values of those transactions that a `read_committed` consumer got.
    pub delivered: BTreeSet<Value>,
    /// A node's wall clock has jumped, so transactions may time out early.
    pub clock_jumped: bool,
    /// Topics whose creation was acknowledged.
    pub topics: BTreeMap<String, Uuid>,
    /// Topics whose deletion was acknowledged. Names are not reused.
    pub deleted_topics: BTreeSet<String>,
    /// Topics with a creation request whose outcome is unknown.
    pub in_doubt_topics: BTreeSet<String>,
    /// Acknowledged partition counts of expanded topics.
    pub partition_counts: BTreeMap<String, usize>,
    /// The group's last acknowledged offset commit.
    pub committed: i64,
    /// The last commit acknowledged by each node.
    pub committed_by: BTreeMap<i32, i64>,
    /// The highest acknowledged member commit of each load partition.
    pub member_commits: BTreeMap<(&'static str, i32), i64>,
    /// The streams group member that had each active task, by member epoch and partition.
    pub task_owners: BTreeMap<(i32, i32), String>,
    /// Commits that got no response. They may still take effect, even after later commits.
    pub in_doubt_commits: BTreeSet<i64>,
    /// The time of each partition's last acknowledgement.
    pub acked_at: BTreeMap<PartitionKey, Duration>,
    /// The longest time between two acknowledgements of one partition.
    pub gap: Duration,
    /// The share group's history.
    pub share: ShareHistory,
    /// Invariant violations.
    pub violations: Vec<String>,
}

impl History {
    /// Records a violation.
    pub fn violation(&mut self, at: Duration, message: String) {
        self.trace.note(at, format_args!("VIOLATION {message}"));
        self.violations.push(message);
    }

    /// Records that a value was observed at an offset.
    pub fn seen(&mut self, at: Duration, partition: &PartitionKey, offset: i64, value: Value) {
        let before = self.content.entry(partition.clone()).or_default().insert(offset, value);
        if let Some(before) = before.filter(|before| *before != value) {
            self.violation(
                at,
                format!("non-repeatable read: {partition:?} at {offset} changed from {before:?} to {value:?}"),
            );
        }
    }

    /// Records an `acks=all` acknowledgement of `values`, starting at `offset`.
    pub fn acknowledged(&mut self, at: Duration, partition: &PartitionKey, offset: i64, values: &[Value]) {
        self.trace.note(at, format_args!("acked {partition:?} {offset} {values:?}"));
        if let Some(before) = self.acked_at.insert(partition.clone(), at) {
            self.gap = self.gap.max(at.saturating_sub(before));
        }
        for (value, offset) in values.iter().zip(offset..) {
            self.acked.entry(partition.clone()).or_default().insert(*value, offset);
            self.seen(at, partition, offset, *value);
        }
    }

    /// Returns the offset below which records may have been deleted.
    pub fn deleted_to(&self, partition: &PartitionKey) -> i64 {
        self.deleted.get(partition).copied().unwrap_or(0)
    }

    /// Returns the offset after a partition's last acknowledged record.
    pub fn acked_end(&self, partition: &PartitionKey) -> i64 {
        self.acked.get(partition).and_then(|acked| acked.values().max()).map_or(0, |last| last + 1)
    }

    /// Returns the first offset from `offset` on that is in none of the partition's gaps.
    pub fn skip_gap(&self, partition: &PartitionKey, offset: i64) -> i64 {
        self.gaps.get(partition).into_iter().flatten().find(|gap| gap.contains(&offset)).map_or(offset, |gap| gap.end)
    }

    /// Picks an offset up to [`Self::acked_end`]. Half of the picks lie after the last gap, however large the gaps are.
    pub fn random_offset(&self, partition: &PartitionKey, rng: &mut StdRng) -> i64 {
        let end = self.acked_end(partition);
        match self.gaps.get(partition).and_then(|gaps| gaps.last()) {
            Some(gap) if rng.random() => rng.random_range(gap.end.min(end)..=end),
            _ => rng.random_range(0..=end),
        }
    }

    /// Returns the total number of acknowledged records.
    pub fn acked_count(&self) -> usize {
        self.acked.values().map(BTreeMap::len).sum()
    }
}
