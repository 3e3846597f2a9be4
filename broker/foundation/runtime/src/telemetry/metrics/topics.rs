//! Per-topic traffic: Kafka's BrokerTopicMetrics.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;

/// Maximum number of topics with their own series; further topics count only toward the totals.
const MAX_TOPICS: usize = 10_000;

/// A monotonic counter.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counters of one topic on this node. Each partition keeps a handle, so updates need no lookup.
#[derive(Debug, Default)]
pub struct TopicCounts {
    /// Records appended by producers and coordinators.
    pub messages_in: Count,
    /// Bytes of their batches, as received.
    pub bytes_in: Count,
    /// Bytes of batches sent to consumers.
    pub bytes_out: Count,
    /// Bytes of batches that were too large.
    pub bytes_rejected: Count,
    /// Produce requests that named the topic.
    pub produce_requests: Count,
    /// Fetch requests that named the topic.
    pub fetch_requests: Count,
    /// Produce requests that failed for the topic, except with the errors that Kafka leaves out.
    pub failed_produce_requests: Count,
    /// Fetch requests that failed for the topic.
    pub failed_fetch_requests: Count,
    /// Batches rejected for an invalid magic byte.
    pub invalid_magic: Count,
    /// Batches rejected for an invalid checksum.
    pub invalid_crc: Count,
    /// Batches rejected for invalid offsets or sequence numbers.
    pub invalid_offset_or_sequence: Count,
    /// Records whose batches had to be recompressed.
    pub produce_conversions: Count,
}

impl TopicCounts {
    fn all(&self) -> [(&'static str, &Count); 12] {
        [
            ("messagesin", &self.messages_in),
            ("bytesin", &self.bytes_in),
            ("bytesout", &self.bytes_out),
            ("bytesrejected", &self.bytes_rejected),
            ("totalproducerequests", &self.produce_requests),
            ("totalfetchrequests", &self.fetch_requests),
            ("failedproducerequests", &self.failed_produce_requests),
            ("failedfetchrequests", &self.failed_fetch_requests),
            ("invalidmagicnumberrecords", &self.invalid_magic),
            ("invalidmessagecrcrecords", &self.invalid_crc),
            ("invalidoffsetorsequencerecords", &self.invalid_offset_or_sequence),
            ("producemessageconversions", &self.produce_conversions),
        ]
    }

    fn add_to(&self, other: &TopicCounts) {
        for ((_, from), (_, to)) in self.all().into_iter().zip(other.all()) {
            to.add(from.get());
        }
    }
}

/// Counters for all topics with partitions on this node.
#[derive(Debug, Default)]
pub struct TopicMetrics {
    topics: RwLock<BTreeMap<String, Arc<TopicCounts>>>,
    /// Shared by topics over the limit. Also absorbs the counts of deleted topics.
    overflow: Arc<TopicCounts>,
}

impl TopicMetrics {
    /// Returns a topic's counters, creating them if needed.
    pub fn topic(&self, name: &str) -> Arc<TopicCounts> {
        if let Some(counts) = self.topics.read().get(name) {
            return counts.clone();
        }
        let mut topics = self.topics.write();
        if topics.len() >= MAX_TOPICS && !topics.contains_key(name) {
            return self.overflow.clone();
        }
        topics.entry(name.to_owned()).or_default().clone()
    }

    /// Returns the bytes in, bytes out and records in of all topics together, except the internal ones.
    pub(super) fn traffic(&self) -> [u64; 3] {
        let topics = self.topics.read();
        let of_clients = topics.iter().filter(|(name, _)| !name.starts_with("__")).map(|(_, counts)| counts);
        of_clients.chain([&self.overflow]).fold([0; 3], |[bytes_in, bytes_out, records], topic| {
            [bytes_in + topic.bytes_in.get(), bytes_out + topic.bytes_out.get(), records + topic.messages_in.get()]
        })
    }

    /// Removes a deleted topic; its counts stay in the totals.
    pub fn remove(&self, name: &str) {
        if let Some(counts) = self.topics.write().remove(name) {
            counts.add_to(&self.overflow);
        }
    }
}

impl Collector for TopicMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let topics = self.topics.read();
        let total = TopicCounts::default();
        self.overflow.add_to(&total);
        topics.values().for_each(|counts| counts.add_to(&total));
        for (index, (name, total)) in total.all().into_iter().enumerate() {
            let family = format!("kafka_server_brokertopicmetrics_{name}");
            let mut metric = Metric::counter(
                &mut encoder,
                &family,
                "Per topic; the series without a label is the total for all topics.",
            )?;
            metric.count(&[], total.get())?;
            for (topic, counts) in topics.iter() {
                metric.count(&[("topic", topic)], counts.all()[index].1.get())?;
            }
        }
        Ok(())
    }
}
