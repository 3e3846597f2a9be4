//! Measures the outage that librdkafka clients see when a leader is killed or shut down cleanly.
//!
//! An `acks=all` producer sends one record per millisecond to a single partition with three replicas, and a consumer
//! reads it. The gap is the longest interval between two acknowledgements, or two consumed records, from when the
//! leader stops until three seconds after the new leader acknowledges. All traffic uses loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::test_node::TestNode;
use super::testbed;
use super::testbed::{partition_leader, wait_until};
use crate::client;
use crate::client_log::ClientLog;
use crate::workload::Writer;

const TOPIC: &str = "gaps";
/// Timeout for each step.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
/// How long to keep measuring after the new leader acknowledges.
const OBSERVE_AFTER: Duration = Duration::from_secs(3);

/// How a leader is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopKind {
    /// kill -9.
    Kill,
    /// SIGTERM.
    Stop,
}

/// The measurements of one failover.
#[derive(Debug, Clone, Copy)]
pub struct Gap {
    /// The producer's longest gap.
    pub producer: Duration,
    /// The consumer's longest gap.
    pub consumer: Duration,
    /// Time from the signal until a node reported a new leader.
    pub elected: Duration,
    /// Whether the stopped node was also the active controller.
    pub controller: bool,
}

/// Returns the client config. Backoffs are short and the same for every system, so the gap reflects the cluster.
fn config(nodes: &[TestNode]) -> ClientConfig {
    let addresses: Vec<_> = nodes.iter().map(|node| node.listener().to_string()).collect();
    let mut config = client::config_at(&addresses.join(","));
    config.set("retry.backoff.ms", "10").set("retry.backoff.max.ms", "50");
    config.set("topic.metadata.refresh.fast.interval.ms", "10");
    // A metadata request queued for a node that just stopped keeps being retried there. Only the periodic refresh tries
    // another node.
    config.set("topic.metadata.refresh.interval.ms", "100");
    config
}

/// The measuring producer and consumer.
pub struct Gaps {
    writer: Writer,
    reader: Reader,
}

impl Gaps {
    /// Creates the topic and starts the clients. With `loud`, prints the consumer's log after each failover.
    ///
    /// # Errors
    /// Fails if the cluster is unavailable.
    pub fn start(nodes: &[TestNode], loud: bool) -> anyhow::Result<Self> {
        let first = nodes.first().context("no nodes")?;
        wait_until("topic creation", WAIT_TIMEOUT, || testbed::create_topic(first, TOPIC, 1).ok())?;
        wait_fully_replicated(nodes)?;
        let mut producer_config = config(nodes);
        let client_log = loud.then(|| ClientLog::of("writer", &mut producer_config, "broker,metadata,topic,msg"));
        let writer = Writer::start_with(producer_config, TOPIC, 1, client_log)?;
        let reader = Reader::start(&config(nodes), loud)?;
        writer.wait_for_acks(1_000)?;
        Ok(Self { writer, reader })
    }

    /// Stops the leader, measures the gap and restarts the node.
    ///
    /// # Errors
    /// Fails if no new leader is elected.
    pub fn fail_over(&mut self, nodes: &mut [TestNode], how: StopKind) -> anyhow::Result<Gap> {
        wait_fully_replicated(nodes)?;
        let leader =
            wait_until("a leader", WAIT_TIMEOUT, || nodes.iter().find_map(|node| partition_leader(node, TOPIC, 0)))?;
        self.writer.wait_for_acks(500)?;
        self.writer.longest_gap();
        self.reader.longest_gap();
        let controller = nodes.iter().find_map(|node| testbed::quorum(node).ok()).is_some_and(|(id, _)| id == leader);
        let node = nodes.iter_mut().find(|node| node.id == leader).context("the leader is an unknown node")?;
        let note = |text: &str| self.reader.client_log.iter().for_each(|client_log| client_log.note(text));
        note("stopping the leader");
        let start = Instant::now();
        match how {
            StopKind::Kill => node.kill()?,
            StopKind::Stop => node.terminate()?,
        }
        let next = || {
            let mut others = nodes.iter().filter(|node| node.id != leader);
            others.find_map(|node| partition_leader(node, TOPIC, 0)).filter(|next| *next != leader)
        };
        wait_until("a new leader", WAIT_TIMEOUT, next)?;
        let elected = start.elapsed();
        self.writer.wait_for_acks(100)?;
        note("the new leader has acknowledged");
        std::thread::sleep(OBSERVE_AFTER);
        let (producer, consumer) = (self.writer.longest_gap(), self.reader.longest_gap());
        let gap = Gap { producer, consumer, elected, controller };
        self.reader.client_log.iter().for_each(ClientLog::print);
        nodes.iter_mut().find(|node| node.id == leader).context("the old leader is an unknown node")?.start()?;
        Ok(gap)
    }
}

/// A consumer that tracks the longest interval between records.
struct Reader {
    timing: Arc<Mutex<(Option<Instant>, Duration)>>,
    client_log: Option<ClientLog>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Reader {
    fn start(config: &ClientConfig, loud: bool) -> anyhow::Result<Self> {
        let mut config = config.clone();
        let client_log = ClientLog::of("reader", &mut config, if loud { "broker,metadata,topic,fetch" } else { "" });
        config.set("group.id", "gaps").set("enable.auto.commit", "false").set("fetch.error.backoff.ms", "10");
        let consumer: BaseConsumer<ClientLog> = config.create_with_context(client_log.clone())?;
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(TOPIC, 0, Offset::Beginning)?;
        consumer.assign(&list)?;
        let (timing, stop) = (Arc::<Mutex<(Option<Instant>, Duration)>>::default(), Arc::<AtomicBool>::default());
        let thread = std::thread::spawn({
            let (timing, stop) = (timing.clone(), stop.clone());
            move || {
                while !stop.load(Ordering::Relaxed) {
                    if let Some(Ok(_)) = consumer.poll(Duration::from_millis(100)) {
                        let (now, mut timing) = (Instant::now(), timing.lock());
                        let gap = timing.0.replace(now).map_or(Duration::ZERO, |last| now - last);
                        timing.1 = timing.1.max(gap);
                    }
                }
            }
        });
        Ok(Self { timing, client_log: loud.then_some(client_log), stop, thread: Some(thread) })
    }

    fn longest_gap(&self) -> Duration {
        std::mem::take(&mut self.timing.lock().1)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn wait_fully_replicated(nodes: &[TestNode]) -> anyhow::Result<()> {
    wait_until("a full ISR", WAIT_TIMEOUT, || nodes.iter().all(testbed::is_fully_replicated).then_some(()))
}

/// Returns the nearest-rank percentile.
pub fn percentile(times: &mut [Duration], percent: usize) -> Duration {
    times.sort();
    let rank = (times.len() * percent).div_ceil(100).max(1);
    times.get(rank - 1).copied().unwrap_or_default()
}
