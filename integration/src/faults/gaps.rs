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

use super::field::{self, ask_who_leads, until};
use super::site::Site;
use crate::client;
use crate::diary::Diary;
use crate::workload::Writer;

const TOPIC: &str = "gaps";
/// Timeout for each step.
const PATIENCE: Duration = Duration::from_secs(90);
/// How long to keep measuring after the new leader acknowledges.
const AFTER: Duration = Duration::from_secs(3);

/// How a leader is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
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
fn config(sites: &[Site]) -> ClientConfig {
    let addresses: Vec<_> = sites.iter().map(|site| site.listener().to_string()).collect();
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
    pub fn start(sites: &[Site], loud: bool) -> anyhow::Result<Self> {
        let first = sites.first().context("no nodes")?;
        until("topic creation", PATIENCE, || field::create_topic(first, TOPIC, 1).ok())?;
        until_whole(sites)?;
        let mut writing = config(sites);
        let diary = loud.then(|| Diary::of("writer", &mut writing, "broker,metadata,topic,msg"));
        let writer = Writer::start_with(writing, TOPIC, 1, diary)?;
        let reader = Reader::start(&config(sites), loud)?;
        writer.until_more(1_000)?;
        Ok(Self { writer, reader })
    }

    /// Stops the leader, measures the gap and restarts the node.
    ///
    /// # Errors
    /// Fails if no new leader is elected.
    pub fn end(&mut self, sites: &mut [Site], how: End) -> anyhow::Result<Gap> {
        until_whole(sites)?;
        let leader = until("a leader", PATIENCE, || sites.iter().find_map(|site| ask_who_leads(site, TOPIC, 0)))?;
        self.writer.until_more(500)?;
        self.writer.longest_gap();
        self.reader.longest_gap();
        let controller = sites.iter().find_map(|site| field::quorum(site).ok()).is_some_and(|(id, _)| id == leader);
        let site = sites.iter_mut().find(|site| site.id == leader).context("the leader is an unknown node")?;
        let note = |text: &str| self.reader.diary.iter().for_each(|diary| diary.note(text));
        note("stopping the leader");
        let begun = Instant::now();
        match how {
            End::Kill => site.kill()?,
            End::Stop => site.terminate()?,
        }
        let next = || {
            let mut others = sites.iter().filter(|site| site.id != leader);
            others.find_map(|site| ask_who_leads(site, TOPIC, 0)).filter(|next| *next != leader)
        };
        until("a new leader", PATIENCE, next)?;
        let elected = begun.elapsed();
        self.writer.until_more(100)?;
        note("the new leader has acknowledged");
        std::thread::sleep(AFTER);
        let (producer, consumer) = (self.writer.longest_gap(), self.reader.longest_gap());
        let gap = Gap { producer, consumer, elected, controller };
        self.reader.diary.iter().for_each(Diary::print);
        sites.iter_mut().find(|site| site.id == leader).context("the old leader is an unknown node")?.start()?;
        Ok(gap)
    }
}

/// A consumer that tracks the longest interval between records.
struct Reader {
    told: Arc<Mutex<(Option<Instant>, Duration)>>,
    diary: Option<Diary>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Reader {
    fn start(config: &ClientConfig, loud: bool) -> anyhow::Result<Self> {
        let mut config = config.clone();
        let diary = Diary::of("reader", &mut config, if loud { "broker,metadata,topic,fetch" } else { "" });
        config.set("group.id", "gaps").set("enable.auto.commit", "false").set("fetch.error.backoff.ms", "10");
        let consumer: BaseConsumer<Diary> = config.create_with_context(diary.clone())?;
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(TOPIC, 0, Offset::Beginning)?;
        consumer.assign(&list)?;
        let (told, stop) = (Arc::<Mutex<(Option<Instant>, Duration)>>::default(), Arc::<AtomicBool>::default());
        let thread = std::thread::spawn({
            let (told, stop) = (told.clone(), stop.clone());
            move || {
                while !stop.load(Ordering::Relaxed) {
                    if let Some(Ok(_)) = consumer.poll(Duration::from_millis(100)) {
                        let (now, mut told) = (Instant::now(), told.lock());
                        let gap = told.0.replace(now).map_or(Duration::ZERO, |last| now - last);
                        told.1 = told.1.max(gap);
                    }
                }
            }
        });
        Ok(Self { told, diary: loud.then_some(diary), stop, thread: Some(thread) })
    }

    fn longest_gap(&self) -> Duration {
        std::mem::take(&mut self.told.lock().1)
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

fn until_whole(sites: &[Site]) -> anyhow::Result<()> {
    until("a full ISR", PATIENCE, || sites.iter().all(field::is_whole).then_some(()))
}

/// Returns the nearest-rank percentile.
pub fn percentile(times: &mut [Duration], percent: usize) -> Duration {
    times.sort();
    let rank = (times.len() * percent).div_ceil(100).max(1);
    times.get(rank - 1).copied().unwrap_or_default()
}
