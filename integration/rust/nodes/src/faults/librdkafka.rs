//! Independent librdkafka clients on their own topic: a pipelining producer and a group consumer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message};

use crate::client;
use crate::client_log::ClientLog;
use crate::ledger::{Ledger, RecordPosition};
use crate::workload::{Writer, read_all, value};

/// The topic.
pub const TOPIC: &str = "copies";
/// Its partitions.
pub const PARTITIONS: i32 = 3;
/// Time allowed for the consumer to reach the end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// A consumer that logs nothing for this long, not even heartbeats, is deadlocked.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The records, positions and violations that the consumer saw.
#[derive(Debug, Default)]
struct Seen {
    content: BTreeMap<RecordPosition, u64>,
    next: BTreeMap<i32, i64>,
    violations: Vec<String>,
}

/// The running librdkafka clients.
pub struct RdkafkaClients {
    bootstrap: String,
    writer: Writer,
    draining: Arc<AtomicBool>,
    end_offsets: Arc<parking_lot::Mutex<BTreeMap<i32, i64>>>,
    reader: JoinHandle<anyhow::Result<Seen>>,
}

impl RdkafkaClients {
    /// Starts the producer and consumer.
    ///
    /// # Errors
    /// Fails if a client cannot be created.
    pub fn start(bootstrap: &str, record_interval: Duration) -> anyhow::Result<Self> {
        let (draining, end_offsets) =
            (Arc::<AtomicBool>::default(), Arc::<parking_lot::Mutex<BTreeMap<i32, i64>>>::default());
        let (consumer, client_log) = member(bootstrap)?;
        let reader = std::thread::spawn({
            let (bootstrap, draining, end_offsets) = (bootstrap.to_owned(), draining.clone(), end_offsets.clone());
            move || run_consumer(&bootstrap, (consumer, client_log), &draining, &end_offsets)
        });
        let mut config = producer(bootstrap);
        let client_log = ClientLog::of("producer", &mut config, "eos,topic,metadata,broker");
        let writer = Writer::start_paced(config, TOPIC, PARTITIONS, Some(client_log), record_interval)?;
        Ok(Self { bootstrap: bootstrap.to_owned(), writer, draining, end_offsets, reader })
    }

    /// How many records were acknowledged.
    pub fn acknowledged(&self) -> usize {
        self.writer.acknowledged()
    }

    /// Stops the clients, rereads the topic and verifies it.
    ///
    /// # Errors
    /// Fails if a client gave up, or a record was lost, duplicated, reordered or skipped by the consumer.
    pub fn finish(self) -> anyhow::Result<usize> {
        let acknowledged = self.writer.finish()?;
        let mut ends = BTreeMap::new();
        for (_, (partition, offset)) in &acknowledged {
            let end = ends.entry(*partition).or_insert(0);
            *end = (*end).max(offset + 1);
        }
        *self.end_offsets.lock() = ends;
        self.draining.store(true, Ordering::Relaxed);
        let seen = self.reader.join().map_err(|_| anyhow::anyhow!("the reader panicked"))??;
        ensure!(seen.violations.is_empty(), "the consumer saw violations: {:?}", seen.violations);
        let all = read_all(&client::config_at(&self.bootstrap), TOPIC, PARTITIONS)?;
        let present: BTreeSet<_> = all.iter().map(|((partition, _), value)| (*partition, *value)).collect();
        let mut ledger = Ledger::default();
        for &(value, position) in &acknowledged {
            // If a response is lost and a later batch is acknowledged, librdkafka reports success without an offset.
            if position.1 < 0 {
                ensure!(
                    present.contains(&(position.0, value)),
                    "{value} was acknowledged in partition {} but is missing",
                    position.0
                );
                continue;
            }
            let found = seen.content.get(&position);
            ensure!(found == Some(&value), "{value} was acknowledged at {position:?}, the reader saw {found:?} there");
            ledger.acknowledge(value, position);
        }
        ledger.read_all(all).context("librdkafka's records")?;
        Ok(acknowledged.len())
    }
}

fn producer(bootstrap: &str) -> ClientConfig {
    let mut config = client::config_at(bootstrap);
    config.set("socket.timeout.ms", "5000").set("request.timeout.ms", "5000");
    config
}

fn member(bootstrap: &str) -> anyhow::Result<(BaseConsumer<ClientLog>, ClientLog)> {
    let mut config = client::config_at(bootstrap);
    config.set("group.id", "readers").set("auto.offset.reset", "earliest").set("session.timeout.ms", "10000");
    config.set("auto.commit.interval.ms", "500");
    let client_log = ClientLog::of("reader", &mut config, "cgrp,topic,fetch");
    let consumer: BaseConsumer<ClientLog> = config.create_with_context(client_log.clone())?;
    consumer.subscribe(&[TOPIC])?;
    Ok((consumer, client_log))
}

/// Consumes with one group member, and replaces it if it deadlocks. librdkafka 2.12 has a lock order inversion when it
/// decommissions a broker while OffsetForLeaderEpoch fails (librdkafka#5476). This can happen with any broker, and
/// closing the client then hangs too.
fn run_consumer(
    bootstrap: &str,
    (consumer, client_log): (BaseConsumer<ClientLog>, ClientLog),
    draining: &AtomicBool,
    end_offsets: &parking_lot::Mutex<BTreeMap<i32, i64>>,
) -> anyhow::Result<Seen> {
    let mut seen = Seen::default();
    let Err(error) = read(&consumer, draining, end_offsets, &mut seen) else { return Ok(seen) };
    client_log.print();
    let deadlocked = client_log.main_thread_idle_time() >= DEADLOCK_TIMEOUT;
    std::mem::forget(consumer);
    ensure!(deadlocked, error);
    println!("reader: librdkafka deadlocked; starting a new consumer: {error:#}");
    let (consumer, client_log) = member(bootstrap)?;
    let read = read(&consumer, draining, end_offsets, &mut seen);
    if read.is_err() {
        client_log.print();
        std::mem::forget(consumer);
    }
    read.map(|()| seen)
}

/// Consumes until the end offsets are set and reached.
fn read(
    consumer: &BaseConsumer<ClientLog>,
    draining: &AtomicBool,
    end_offsets: &parking_lot::Mutex<BTreeMap<i32, i64>>,
    seen: &mut Seen,
) -> anyhow::Result<()> {
    let mut drain_start = None;
    loop {
        let next = &mut seen.next;
        if draining.load(Ordering::Relaxed) {
            let end_offsets = end_offsets.lock();
            if end_offsets.iter().all(|(partition, end)| next.get(partition).is_some_and(|next| next >= end)) {
                return Ok(());
            }
            let since = *drain_start.get_or_insert_with(Instant::now);
            ensure!(since.elapsed() < DRAIN_TIMEOUT, "the reader is at {next:?}, the end is {end_offsets:?}");
        }
        // Ignore errors: either librdkafka recovers, or the consumer fails to reach the end.
        let Some(Ok(message)) = consumer.poll(POLL) else { continue };
        let (position, value) = ((message.partition(), message.offset()), value(&message)?);
        if let Some(before) = seen.content.insert(position, value).filter(|before| *before != value) {
            seen.violations.push(format!("{position:?} changed from {before} to {value}"));
        }
        let next = next.entry(position.0).or_insert(0);
        if position.1 > *next {
            seen.violations.push(format!("partition {} skipped from offset {next} to {}", position.0, position.1));
        }
        *next = (*next).max(position.1 + 1);
    }
}
