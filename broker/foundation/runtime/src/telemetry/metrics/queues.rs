//! Counts the records that leave a work queue without being accepted.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use parking_lot::Mutex;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{Metric, shorten_label};

/// Pairs of group and topic with series of their own. Further pairs share the series with empty labels.
const MAX_QUEUES: usize = 5_000;
/// The label of each [`Outcome`].
const OUTCOMES: [&str; 6] = ["dead_lettered", "discarded", "expired", "filtered", "lost", "purged"];

/// Why a record left a queue. An expired record may be dead-lettered too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    DeadLettered,
    /// The record failed or overflowed, and the queue has no dead-letter topic.
    Discarded,
    Expired,
    Filtered,
    /// Retention or DeleteRecords removed the record before the group finished it.
    Lost,
    Purged,
}

/// Counts by group and topic.
#[derive(Debug, Default)]
pub struct QueueOutcomes(Mutex<BTreeMap<(String, String), [u64; OUTCOMES.len()]>>);

impl QueueOutcomes {
    pub fn count(&self, group: &str, topic: &str, outcome: Outcome, records: u64) {
        let mut key = (group.to_owned(), topic.to_owned());
        shorten_label(&mut key.0);
        let mut counts = self.0.lock();
        if counts.len() >= MAX_QUEUES && !counts.contains_key(&key) {
            key = Default::default();
        }
        counts.entry(key).or_default()[outcome as usize] += records;
    }

    /// Writes the counters. Those of `loaded` groups and topics start at 0; the others are written a last time.
    pub fn encode(&self, encoder: &mut DescriptorEncoder<'_>, loaded: &BTreeSet<(String, String)>) -> fmt::Result {
        let help = "Records that left a queue unaccepted: dead_lettered, discarded, expired, filtered, lost or purged.";
        let mut metric = Metric::counter(encoder, "goatq_queue_records", help)?;
        let mut counts = self.0.lock();
        for key in loaded.iter().take(MAX_QUEUES) {
            counts.entry(key.clone()).or_default();
        }
        for ((group, topic), counts) in counts.iter() {
            for (outcome, count) in OUTCOMES.iter().zip(counts) {
                metric.count(&[("group", group), ("topic", topic), ("outcome", outcome)], *count)?;
            }
        }
        counts.retain(|key, _| key.1.is_empty() || loaded.contains(key));
        Ok(())
    }
}
