//! Loads and describes the share partitions that this node leads, whether or not they have consumers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use futures_util::StreamExt;
use goatq_config::queue::{GroupQueue, has_queues};
use goatq_coordinator::share::state::ShareKey;
use goatq_metadata::image::MetadataImage;
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::{Partition, PartitionRegistry};
use goatq_protocol::record::BatchHeader;
use goatq_rpc::describe_queues::QueuePartition;
use goatq_rpc::list_share_partitions::ListedSharePartition;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::health::{Health, Problem};
use tokio::time::{sleep, timeout};

use super::changes::{Changes, Recent};
use super::retention::{Readers, queue_replicas};
use super::stats::QueueStats;
use super::{Loaded, Shares};

/// How often the node looks for queues that it has not loaded.
const LOAD_INTERVAL: Duration = Duration::from_secs(3);
/// The first interval after a queue, a partition or a leader has changed. It doubles.
const FIRST_INTERVAL: Duration = Duration::from_millis(50);
const CONCURRENT_LOADS: usize = 16;
/// The most queues that a node reports for each kind of problem.
const MAX_PROBLEMS: usize = 20;

impl Shares {
    /// Keeps this node's queues started and loaded, so that they expire records, write dead letters and have metrics.
    pub async fn keep_queues_loaded(self: Arc<Self>, partitions: Arc<PartitionRegistry>, health: Arc<Health>) {
        let surveys = async {
            loop {
                let image = self.images.borrow().clone();
                let problems = match has_queues(&image) && self.config.current().quorum.is_broker {
                    true => Box::pin(self.survey(&image, &partitions)).await,
                    false => Vec::new(),
                };
                health.set_problems("queues", problems);
                sleep(LOAD_INTERVAL).await;
            }
        };
        let starts = Box::pin(self.start_changed_queues(&partitions));
        let reclaims = Box::pin(self.reclaim_periodically(&partitions));
        self.cancel
            .run_until_cancelled(async { tokio::join!(biased; self.wake_changed_queues(), starts, surveys, reclaims) })
            .await;
    }

    /// Starts and loads a registered queue soon after it, its partitions or its leaders have changed. Other nodes take
    /// part in that, so it repeats both until the next survey has seen the queue.
    async fn start_changed_queues(self: &Arc<Self>, partitions: &PartitionRegistry) {
        let mut images = self.images.clone();
        let mut seen = Arc::default();
        let mut recent = Recent::default();
        let mut backoff = ExponentialBackoff::new(FIRST_INTERVAL, LOAD_INTERVAL);
        while self.config.current().quorum.is_broker {
            let changed = images.wait_for(|image| {
                let old: Arc<MetadataImage> = std::mem::replace(&mut seen, image.clone());
                !Arc::ptr_eq(&old, image) && recent.add(&Changes::between(&old, image), self.clock.monotonic())
            });
            let has_changed = timeout(backoff.next_delay(), changed).await.is_ok();
            if has_changed {
                backoff.reset();
                sleep(backoff.next_delay()).await;
            }
            let image = self.images.borrow().clone();
            if recent.iter().next().is_some() && self.create_internal_topics(&image).await {
                for (group, topic) in recent.iter() {
                    self.start_and_load(&image, partitions, group, topic).await;
                }
            }
            recent.forget_before(self.clock.monotonic().saturating_sub(LOAD_INTERVAL));
        }
    }

    /// Does this node's part for one registered queue. The survey reports what fails.
    async fn start_and_load(
        self: &Arc<Self>,
        image: &MetadataImage,
        partitions: &PartitionRegistry,
        group: &str,
        topic: &str,
    ) {
        let Some(topic) = image.topics.by_name(topic) else { return };
        let group = &ByteString::from(group);
        if self.coordinates(group) && self.start_queue(group, topic).await.is_err() {
            return;
        }
        futures_util::stream::iter(0..topic.partition_count())
            .for_each_concurrent(CONCURRENT_LOADS, |index| async move {
                if let Some(partition) = partitions.get_by_id(topic.id, index).filter(|it| it.is_leader()) {
                    let key = ShareKey { group: group.clone(), topic: topic.id, partition: index };
                    self.load_if_queue(key, &partition, false).await;
                }
            })
            .await;
    }

    /// Starts and loads queues, and tells retention what they need. Returns their problems.
    async fn survey(self: &Arc<Self>, image: &MetadataImage, partitions: &PartitionRegistry) -> Vec<Problem> {
        let mut problems = self.set_up_queues(image).await;
        problems.truncate(MAX_PROBLEMS);
        let replicas = queue_replicas(partitions);
        let (listed, is_complete) = self.coordinator.list_hosted().await;
        if is_complete {
            Readers::new(image, &listed).publish(&replicas);
        }
        let led = self.load_led(listed, partitions, |_, _| true).await;
        let rows = self.describe_loaded(partitions);
        let obstacles = rows.iter().filter_map(|row| Some(format!("queue {:.249}: {}", row.group, row.obstacle()?)));
        problems.extend(obstacles.take(MAX_PROBLEMS));
        let allowed = rows.iter().filter(|row| self.dead_letters.authorize(image, &row.group, &row.topic).is_ok());
        let failures =
            allowed.filter_map(|row| Some(format!("queue {:.249}: {}", row.group, row.dead_letter_error.as_ref()?)));
        problems.extend(BTreeSet::from_iter(failures).into_iter().take(MAX_PROBLEMS));
        problems.into_iter().map(Problem::degraded).chain(self.denials(&led)).collect()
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
        let (listed, _) = self.coordinator.list_hosted().await;
        for (listed, partition) in self.load_led(listed, partitions, |group, it| is_wanted(group, it.topic())).await {
            let stats = match self.get(&key_of(&listed)) {
                Some(Loaded::Queue(queue)) => queue.stats(),
                Some(Loaded::Plain(plain)) => QueueStats {
                    in_flight: plain.in_flight(self.clock.monotonic()),
                    ..stored_stats(&listed, &partition).await
                },
                None if partition.is_mirrored() => stored_stats(&listed, &partition).await,
                None if has_started(&listed) && self.has_queue_settings(&listed.group, &partition) => continue,
                None => stored_stats(&listed, &partition).await,
            };
            described.push(self.report(&listed.group, &partition, stats));
        }
        described
    }

    /// Describes the loaded queues.
    pub fn describe_loaded(&self, partitions: &PartitionRegistry) -> Vec<QueuePartition> {
        let keys: Vec<_> = self.partitions.lock().keys().cloned().collect();
        let described = keys.iter().filter_map(|key| {
            let (Loaded::Queue(queue), partition) = (self.get(key)?, partitions.get_by_id(key.topic, key.partition)?)
            else {
                return None;
            };
            queue.is_current(&partition).then(|| self.report(&key.group, &partition, queue.stats()))
        });
        described.collect()
    }

    /// Returns the wanted share partitions that this node leads, and loads those that are queues.
    async fn load_led(
        self: &Arc<Self>,
        all: Vec<ListedSharePartition>,
        partitions: &PartitionRegistry,
        is_wanted: impl Fn(&str, &Partition) -> bool,
    ) -> Vec<(ListedSharePartition, Arc<Partition>)> {
        let mut led = Vec::new();
        for listed in all {
            let partition = partitions.get_by_id(listed.topic, listed.partition);
            let partition = partition.filter(|partition| partition.is_leader() && is_wanted(&listed.group, partition));
            led.extend(partition.map(|partition| (listed, partition)));
        }
        futures_util::stream::iter(0..led.len())
            .for_each_concurrent(CONCURRENT_LOADS, |at| {
                let (listed, partition) = &led[at];
                self.load_if_queue(key_of(listed), partition, has_started(listed))
            })
            .await;
        led
    }

    /// The queues of a standby do not run by themselves, because they follow its source.
    async fn load_if_queue(self: &Arc<Self>, key: ShareKey, partition: &Arc<Partition>, has_started: bool) {
        let group = key.group.clone();
        let is_registered = || GroupQueue::of(&self.images.borrow(), &group).reads(partition.topic());
        if (has_started || is_registered())
            && !partition.is_mirrored()
            && self.has_queue_settings(&group, partition)
            && let Err(error) = self.get_or_load(key, partition, &self.queue_rules(&group, partition).share).await
        {
            tracing::debug!(?group, ?partition, %error, "failed to load a queue; retrying");
        }
    }

    fn report(&self, group: &str, partition: &Partition, stats: QueueStats) -> QueuePartition {
        let image = self.images.borrow().clone();
        let settings = GroupQueue::of(&image, group);
        let dead_letter_topic = settings.dead_letters.map(|config| config.topic);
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
            full: stats.is_full,
            blocked: stats.is_blocked,
            unreadable: stats.has_unreadable,
            lost: stats.lost,
            paused: settings.is_paused,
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
    let read = partition.read_batches(partition.leader_epoch(), start, 1, Isolation::HighWatermark).await;
    let oldest_ms = read.ok().and_then(|batches| Some(BatchHeader::parse(&batches.to_bytes()).ok()?.max_timestamp));
    QueueStats { depth, oldest_ms: oldest_ms.filter(|at_ms| *at_ms >= 0), ..QueueStats::default() }
}

pub(crate) fn key_of(listed: &ListedSharePartition) -> ShareKey {
    ShareKey { group: listed.group.clone(), topic: listed.topic, partition: listed.partition }
}
