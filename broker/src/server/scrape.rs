//! Metrics read from node state at scrape time: partitions, logs, groups, consumer lag, brokers and directories.

mod backups;
mod cluster;
mod deleted;
mod groups;
pub(crate) mod leaders;
mod locks;
mod mirrors;
pub(super) mod process;
mod queues;
mod quorum;
mod quotas;
mod schemas;
mod scrub;
pub(super) mod state;
mod storage;
mod tiering;
mod transactions;
mod waiting;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use goatq_metadata::image::{MetadataImage, PartitionImage, TopicImage};
use goatq_node::Node;
use goatq_partition::Partition;
use goatq_runtime::telemetry::metrics::encode::{Metric, shorten_label};
use goatq_runtime::telemetry::metrics::lag::GroupSnapshot;
use goatq_runtime::telemetry::metrics::lag::history::LagHistory;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

/// How long a scrape waits for a partition's locks, and how long once it knows that a disk hangs.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const SHORT_LOCK_TIMEOUT: Duration = Duration::from_millis(10);

/// Collects metrics from a node for as long as it exists.
pub(crate) struct StateCollector {
    /// Weak, because the node owns the registry that owns this collector.
    node: Weak<Node>,
    lag: Mutex<LagHistory>,
    quorum: Mutex<quorum::QuorumHistory>,
}

impl StateCollector {
    pub(crate) fn new(node: Weak<Node>) -> Self {
        Self { node, lag: Mutex::default(), quorum: Mutex::default() }
    }
}

impl fmt::Debug for StateCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateCollector").finish_non_exhaustive()
    }
}

/// A snapshot of the node for one scrape.
struct View {
    node: Arc<Node>,
    image: Arc<MetadataImage>,
    partitions: Vec<Arc<Partition>>,
    groups: Vec<GroupSnapshot>,
    group_counts: groups::Counts,
}

/// Names, help texts and values of unlabelled gauges.
type Gauges<'a> = &'a [(&'a str, &'a str, i64)];

fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn gauges(encoder: &mut DescriptorEncoder<'_>, gauges: Gauges<'_>) -> fmt::Result {
    for (name, help, value) in gauges {
        Metric::gauge(encoder, name, help)?.integer(&[], *value)?;
    }
    Ok(())
}

/// Writes a gauge with one series per partition.
fn by_partition(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    partitions: &[Arc<Partition>],
    value: impl Fn(&Partition) -> i64,
) -> fmt::Result {
    let mut metric = Metric::gauge(encoder, name, help)?;
    for partition in partitions {
        let index = partition.index().to_string();
        metric.integer(&[("topic", partition.topic()), ("partition", &index)], value(partition))?;
    }
    Ok(())
}

impl View {
    fn replica_gauges(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let partitions = &self.partitions;
        let led: Vec<_> = partitions.iter().filter(|partition| partition.is_leader()).collect();
        let below = led.iter().filter(|p| p.in_sync_replicas() < min_isr(&self.image, p)).count();
        let at = led.iter().filter(|p| p.in_sync_replicas() == min_isr(&self.image, p)).count();
        let under = led.iter().filter(|p| is_under_replicated(&self.image, p)).count();
        let offline = self.assigned().saturating_sub(partitions.len())
            + partitions.iter().filter(|partition| partition.is_failed()).count();
        gauges(
            encoder,
            &[
                ("kafka_server_replicamanager_partitioncount", "Partitions on this node.", count(partitions.len())),
                ("kafka_server_replicamanager_leadercount", "Partitions this node leads.", count(led.len())),
                ("kafka_server_replicamanager_offlinereplicacount", "Offline replicas on this node.", count(offline)),
                (
                    "kafka_server_replicamanager_underreplicatedpartitions",
                    "Under-replicated partitions led by this node.",
                    count(under),
                ),
                (
                    "kafka_server_replicamanager_underminisrpartitioncount",
                    "Partitions led by this node whose ISR is smaller than min.insync.replicas.",
                    count(below),
                ),
                (
                    "kafka_server_replicamanager_atminisrpartitioncount",
                    "Partitions led by this node whose ISR size equals min.insync.replicas.",
                    count(at),
                ),
            ],
        )
    }

    /// Counts the replicas that the metadata assigns to this node.
    fn assigned(&self) -> usize {
        let id = self.node.id();
        let ours = |topic: &Arc<TopicImage>| topic.partitions.iter().filter(|p| p.replicas.contains(&id)).count();
        self.image.topics.iter().map(ours).sum()
    }

    /// Writes kafka_exporter's topic series.
    fn topic_gauges(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let image = &self.image;
        let led: Vec<_> = self.partitions.iter().filter(|partition| partition.is_leader()).cloned().collect();
        let name = "kafka_topic_partition_current_offset";
        by_partition(encoder, name, "High watermark.", &led, Partition::high_watermark)?;
        let name = "kafka_topic_partition_oldest_offset";
        by_partition(encoder, name, "Log start offset.", &led, Partition::log_start_offset)?;
        let in_sync = |p: &Partition| count(p.in_sync_replicas());
        by_partition(encoder, "kafka_topic_partition_in_sync_replica", "In-sync replicas.", &led, in_sync)?;
        let leader = |p: &Partition| i64::from(p.leader().0);
        by_partition(encoder, "kafka_topic_partition_leader", "Node id of the leader.", &led, leader)?;
        let replicas = |p: &Partition| replicas(image, p);
        by_partition(encoder, "kafka_topic_partition_replicas", "Replicas.", &led, replicas)?;
        let under = |p: &Partition| i64::from(is_under_replicated(image, p));
        let name = "kafka_topic_partition_under_replicated_partition";
        by_partition(encoder, name, "1 if the partition is under-replicated.", &led, under)?;
        let preferred = |p: &Partition| i64::from(is_preferred(image, p));
        let name = "kafka_topic_partition_leader_is_preferred";
        by_partition(encoder, name, "1 if the preferred replica is the leader.", &led, preferred)?;
        // The same values under kafka-lag-exporter's names.
        let name = "kafka_partition_latest_offset";
        by_partition(encoder, name, "High watermark.", &led, Partition::high_watermark)?;
        let name = "kafka_partition_earliest_offset";
        by_partition(encoder, name, "Log start offset.", &led, Partition::log_start_offset)
    }

    /// Writes ISR gauges under Kafka's and Redpanda's names.
    fn in_sync_gauges(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let image = &self.image;
        let led: Vec<_> = self.partitions.iter().filter(|partition| partition.is_leader()).cloned().collect();
        let below = |p: &Partition| i64::from(p.in_sync_replicas() < min_isr(image, p));
        let at = |p: &Partition| i64::from(p.in_sync_replicas() == min_isr(image, p));
        let under = |p: &Partition| i64::from(is_under_replicated(image, p));
        let all = |p: &Partition| replicas(image, p);
        let in_sync = |p: &Partition| count(p.in_sync_replicas());
        let name = "kafka_cluster_partition_underminisr";
        by_partition(encoder, name, "1 if the ISR is smaller than min.insync.replicas.", &led, below)?;
        by_partition(
            encoder,
            "kafka_cluster_partition_atminisr",
            "1 if the ISR size equals min.insync.replicas.",
            &led,
            at,
        )?;
        by_partition(
            encoder,
            "kafka_cluster_partition_underreplicated",
            "1 if the partition is under-replicated.",
            &led,
            under,
        )?;
        by_partition(encoder, "kafka_cluster_partition_replicascount", "Replicas.", &led, all)?;
        by_partition(encoder, "kafka_cluster_partition_insyncreplicascount", "In-sync replicas.", &led, in_sync)?;
        let name = "redpanda_kafka_under_replicated_replicas";
        let mut metric = Metric::gauge(encoder, name, "Replicas out of sync.")?;
        for partition in &led {
            let index = partition.index().to_string();
            let labels = [
                ("redpanda_namespace", "kafka"),
                ("redpanda_topic", partition.topic()),
                ("redpanda_partition", &index),
            ];
            metric.integer(&labels, (replicas(image, partition) - count(partition.in_sync_replicas())).max(0))?;
        }
        Ok(())
    }
}

fn assignment<'a>(image: &'a MetadataImage, partition: &Partition) -> Option<&'a PartitionImage> {
    image.topics.by_id(&partition.topic_id())?.partition(partition.index())
}

/// Returns the replication factor. As in Kafka, replicas that a reassignment is adding do not count.
fn replicas(image: &MetadataImage, partition: &Partition) -> i64 {
    assignment(image, partition).map_or(0, |found| count(found.replicas.len()) - count(found.adding_replicas.len()))
}

/// Returns the ISR size that `acks=all` needs: `min.insync.replicas`, or all replicas if there are fewer.
fn min_isr(image: &MetadataImage, partition: &Partition) -> usize {
    assignment(image, partition).map_or(0, |found| found.needed_in_sync(partition.min_in_sync()))
}

fn is_preferred(image: &MetadataImage, partition: &Partition) -> bool {
    assignment(image, partition).is_some_and(|found| found.preferred_leader() == partition.leader().0)
}

fn is_under_replicated(image: &MetadataImage, partition: &Partition) -> bool {
    count(partition.in_sync_replicas()) < replicas(image, partition)
}

/// Returns the partitions whose locks no hung write holds, and whether there are others. Those count as offline.
fn unlocked_partitions(node: &Node) -> (Vec<Arc<Partition>>, bool) {
    let mut partitions = node.partitions.all();
    let mut any_blocked = false;
    partitions.retain(|partition| {
        let timeout = if any_blocked || partition.is_stalled() { SHORT_LOCK_TIMEOUT } else { LOCK_TIMEOUT };
        let is_blocked = partition.is_locked_for(timeout);
        any_blocked |= is_blocked;
        !is_blocked
    });
    (partitions, any_blocked)
}

impl Collector for StateCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(node) = self.node.upgrade() else { return Ok(()) };
        let (all, any_blocked) = unlocked_partitions(&node);
        // A coordinator holds its own lock while it appends.
        let (mut groups, group_counts) = if any_blocked { Default::default() } else { groups::snapshot(&node) };
        groups.iter_mut().for_each(|group| shorten_label(&mut group.group));
        let (deleted, partitions): (Vec<_>, _) = all.into_iter().partition(|it| it.is_deleted());
        let view = View { image: node.image(), partitions, groups, group_counts, node };
        view.replica_gauges(&mut encoder)?;
        view.cluster(&mut encoder)?;
        view.quorum(&mut encoder, &mut self.quorum.lock())?;
        process::encode(&mut encoder)?;
        locks::encode(&mut encoder)?;
        view.storage(&mut encoder)?;
        view.deleted_topics(&mut encoder, &deleted)?;
        view.schemas(&mut encoder)?;
        view.topic_gauges(&mut encoder)?;
        view.in_sync_gauges(&mut encoder)?;
        view.transactions(&mut encoder)?;
        view.quotas(&mut encoder)?;
        if any_blocked {
            return Ok(());
        }
        view.scrub(&mut encoder)?;
        view.tiering(&mut encoder)?;
        view.mirrors(&mut encoder)?;
        view.backups(&mut encoder)?;
        view.queues(&mut encoder)?;
        view.waiting(&mut encoder)?;
        view.groups(&mut encoder, &mut self.lag.lock())
    }
}
