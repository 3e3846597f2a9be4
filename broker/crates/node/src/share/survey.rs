//! Loads and describes the share partitions that this node leads, whether or not they have consumers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use goatq_config::queue::{GroupQueue, has_queues};
use goatq_coordinator::share::state::ShareKey;
use goatq_partition::{Partition, PartitionRegistry};
use goatq_protocol::record::split;
use goatq_rpc::describe_queues::QueuePartition;
use goatq_rpc::list_share_partitions::ListedSharePartition;
use goatq_runtime::telemetry::health::{Health, Problem};

use super::stats::QueueStats;
use super::{Loaded, Shares};

/// How often the node looks for queues that it has not loaded.
const LOAD_INTERVAL: Duration = Duration::from_secs(3);
const CONCURRENT_LOADS: usize = 16;
/// The most queues that a node reports for a missing right.
const MAX_PROBLEMS: usize = 20;

impl Shares {
    /// Keeps this node's queues loaded, so that they expire records, write dead letters and have metrics.
    pub async fn keep_queues_loaded(self: Arc<Self>, partitions: Arc<PartitionRegistry>, health: Arc<Health>) {
        let rounds = async {
            loop {
                tokio::time::sleep(LOAD_INTERVAL).await;
                let image = self.images.borrow().clone();
                let led = match has_queues(&image) && self.config.current().quorum.is_broker {
                    true => self.load_led(&partitions, |_, _| true).await,
                    false => Vec::new(),
                };
                health.set_problems("queues", self.denials(&led));
            }
        };
        self.cancel.run_until_cancelled(rounds).await;
    }

    /// Returns a problem for each queue whose dead letters the ACLs forbid.
    fn denials(&self, led: &[(ListedSharePartition, Arc<Partition>)]) -> Vec<Problem> {
        let (image, mut queues) = (self.images.borrow().clone(), BTreeSet::new());
        let started = led.iter().filter(|(listed, _)| has_started(listed));
        queues.extend(started.map(|(listed, partition)| (&*listed.group, partition.topic())));
        let problems = queues.into_iter().filter_map(|(group, topic)| {
            let denial = self.dead_letters.authorize(&image, group, topic).err()?;
            Some(Problem::degraded(format!("queue {group:.249} keeps its dead letters back, because {denial}")))
        });
        problems.take(MAX_PROBLEMS).collect()
    }

    /// Describes the share partitions, plain ones too, whose group and topic are wanted.
    pub async fn describe(
        self: &Arc<Self>,
        partitions: &PartitionRegistry,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Vec<QueuePartition> {
        let mut described = Vec::new();
        for (listed, partition) in self.load_led(partitions, is_wanted).await {
            let stats = match self.get(&key_of(&listed)) {
                Some(Loaded::Queue(queue)) => queue.stats(),
                Some(Loaded::Plain(plain)) => QueueStats {
                    in_flight: plain.in_flight(self.clock.monotonic()),
                    ..stored_stats(&listed, &partition).await
                },
                None if has_started(&listed) && self.has_queue_settings(&listed.group, &partition) => continue,
                None => stored_stats(&listed, &partition).await,
            };
            described.push(self.report(&listed.group, &partition, stats));
        }
        described
    }

    /// Describes up to `limit` loaded queues.
    pub fn describe_loaded(&self, partitions: &PartitionRegistry, limit: usize) -> Vec<QueuePartition> {
        let keys: Vec<_> = self.partitions.lock().keys().cloned().collect();
        let described = keys.iter().filter_map(|key| {
            let (Loaded::Queue(queue), partition) = (self.get(key)?, partitions.get_by_id(key.topic, key.partition)?)
            else {
                return None;
            };
            queue.is_current(&partition).then(|| self.report(&key.group, &partition, queue.stats()))
        });
        described.take(limit).collect()
    }

    /// Lists the wanted share partitions, and loads those that are queues.
    async fn load_led(
        self: &Arc<Self>,
        partitions: &PartitionRegistry,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Vec<(ListedSharePartition, Arc<Partition>)> {
        let mut led = Vec::new();
        for listed in self.coordinator.list_led().await {
            let partition = partitions.get_by_id(listed.topic, listed.partition);
            let partition =
                partition.filter(|partition| partition.is_leader() && is_wanted(&listed.group, partition.topic()));
            led.extend(partition.map(|partition| (listed, partition)));
        }
        futures_util::stream::iter(0..led.len())
            .for_each_concurrent(CONCURRENT_LOADS, |at| self.load_if_queue(&led[at]))
            .await;
        led
    }

    async fn load_if_queue(self: &Arc<Self>, (listed, partition): &(ListedSharePartition, Arc<Partition>)) {
        if has_started(listed)
            && self.has_queue_settings(&listed.group, partition)
            && let Err(error) =
                self.get_or_load(key_of(listed), partition, &self.queue_rules(&listed.group, partition).share).await
        {
            tracing::debug!(group = ?listed.group, ?partition, %error, "failed to load a queue; retrying");
        }
    }

    fn report(&self, group: &str, partition: &Partition, stats: QueueStats) -> QueuePartition {
        let image = self.images.borrow().clone();
        let dead_letter_topic = GroupQueue::of(&image, group).dead_letters.map(|config| config.topic);
        QueuePartition {
            group: group.to_owned(),
            topic: partition.topic().to_owned(),
            partition: partition.index(),
            depth: stats.depth,
            in_flight: stats.in_flight,
            delayed: stats.delayed,
            dead_lettered: stats.dead_lettered,
            oldest_age_ms: stats.oldest_ms.map(|at_ms| self.clock.wall_ms().saturating_sub(at_ms).max(0)),
            dead_letter_error: dead_letter_topic
                .as_ref()
                .and_then(|topic| self.dead_letters.problem(group, partition, topic)),
            dead_letter_topic,
        }
    }
}

/// Whether a user with Read on the topic has fetched from the partition or set its offset. A subscription needs only
/// Describe, so it must not make the broker read, filter or dead-letter records.
fn has_started(listed: &ListedSharePartition) -> bool {
    listed.start_offset >= 0
}

/// Returns the figures of a plain share partition. Its oldest record has the age of its batch.
async fn stored_stats(listed: &ListedSharePartition, partition: &Partition) -> QueueStats {
    let start = listed.start_offset.max(partition.log_start_offset());
    let complete = if start == listed.start_offset { listed.delivery_complete_count.max(0) } else { 0 };
    let depth = (partition.high_watermark() - start).saturating_sub(complete.into());
    if listed.start_offset < 0 || depth <= 0 {
        return QueueStats::default();
    }
    let chunks = partition.read_committed_batches(start, 1).await.unwrap_or_default();
    let oldest_ms = split(&Bytes::from(chunks.concat())).flatten().next().map(|batch| batch.header().max_timestamp);
    QueueStats { depth, oldest_ms: oldest_ms.filter(|at_ms| *at_ms >= 0), ..QueueStats::default() }
}

fn key_of(listed: &ListedSharePartition) -> ShareKey {
    ShareKey { group: listed.group.clone(), topic: listed.topic, partition: listed.partition }
}
