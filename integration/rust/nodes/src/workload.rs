//! A producer that records its acknowledgements and their timing, and a reader for a whole topic.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};

use crate::client::{self, CLIENT_TIMEOUT};
use crate::client_log::ClientLog;
use crate::ledger::RecordPosition;

/// Maximum records in flight.
const MAX_IN_FLIGHT: i32 = 500;

/// Delivery results and their timing.
#[derive(Debug, Default)]
struct DeliveryState {
    acknowledged: Vec<(u64, RecordPosition)>,
    failed: Vec<String>,
    last: Option<Instant>,
    longest: Duration,
}

#[derive(Clone, Default)]
struct Acknowledgements {
    state: Arc<Mutex<DeliveryState>>,
    client_log: Option<ClientLog>,
}

impl Acknowledgements {
    fn with<T>(&self, f: impl FnOnce(&mut DeliveryState) -> T) -> T {
        f(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl ClientContext for Acknowledgements {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        if let Some(client_log) = &self.client_log {
            client_log.log(level, facility, text);
        }
    }
}

impl ProducerContext for Acknowledgements {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        self.with(|state| match result {
            Ok(message) => {
                let now = Instant::now();
                let gap = state.last.replace(now).map_or(Duration::ZERO, |last| now - last);
                state.longest = state.longest.max(gap);
                let position = (message.partition(), message.offset());
                match value(message) {
                    Ok(value) => state.acknowledged.push((value, position)),
                    Err(error) => state.failed.push(error.to_string()),
                }
            }
            Err((error, _)) => state.failed.push(error.to_string()),
        });
    }
}

/// Parses the number at the start of a [`Writer`]'s record.
///
/// # Errors
/// Fails if the record has another format.
pub fn value(message: &impl Message) -> anyhow::Result<u64> {
    let text = std::str::from_utf8(message.payload().context("no payload")?)?;
    Ok(text.split(' ').next().unwrap_or_default().parse()?)
}

/// An idempotent `acks=all` producer that sends one record per millisecond, round-robin over the partitions, until
/// stopped.
pub struct Writer {
    acks: Acknowledgements,
    producer: Arc<ThreadedProducer<Acknowledgements>>,
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    /// Starts producing. `partitions` is the topic's partition count.
    ///
    /// # Errors
    /// Fails if the client cannot be created.
    pub fn start(config: ClientConfig, topic: &str, partitions: i32) -> anyhow::Result<Self> {
        Self::start_with(config, topic, partitions, None)
    }

    /// Like `start`, with a client log that is printed if delivery fails.
    ///
    /// # Errors
    /// Fails if the client cannot be created.
    pub fn start_with(
        config: ClientConfig,
        topic: &str,
        partitions: i32,
        client_log: Option<ClientLog>,
    ) -> anyhow::Result<Self> {
        Self::start_paced(config, topic, partitions, client_log, Duration::from_millis(1))
    }

    /// Like `start_with`, with one record per `interval`.
    ///
    /// # Errors
    /// Fails if the client cannot be created.
    pub fn start_paced(
        mut config: ClientConfig,
        topic: &str,
        partitions: i32,
        client_log: Option<ClientLog>,
        interval: Duration,
    ) -> anyhow::Result<Self> {
        config.set("enable.idempotence", "true").set("linger.ms", "1").set("message.timeout.ms", "60000");
        let acks = Acknowledgements { client_log, ..Acknowledgements::default() };
        let producer: Arc<ThreadedProducer<Acknowledgements>> = Arc::new(config.create_with_context(acks.clone())?);
        let (stop, sent) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let thread = std::thread::spawn({
            let (producer, stop, sent, topic) = (producer.clone(), stop.clone(), sent.clone(), topic.to_owned());
            move || send(&producer, &stop, &sent, &topic, partitions, interval)
        });
        Ok(Self { acks, producer, stop, sent, thread: Some(thread) })
    }

    /// How many records were acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        self.acks.with(|acks| acks.acknowledged.len())
    }

    /// Waits for `records` more acknowledgements.
    ///
    /// # Errors
    /// Fails on timeout.
    pub fn wait_for_acks(&self, records: usize) -> anyhow::Result<()> {
        let (start, goal) = (Instant::now(), self.acknowledged() + records);
        while self.acknowledged() < goal {
            anyhow::ensure!(
                start.elapsed() < CLIENT_TIMEOUT,
                "timed out waiting for acknowledgements: {:?}",
                self.failures()
            );
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Returns the longest interval between acknowledgements since the previous call.
    pub fn longest_gap(&self) -> Duration {
        self.acks.with(|acks| std::mem::take(&mut acks.longest))
    }

    /// Returns the errors of failed deliveries.
    pub fn failures(&self) -> Vec<String> {
        self.acks.with(|acks| acks.failed.clone())
    }

    /// Stops producing, flushes and returns all acknowledged records.
    ///
    /// # Errors
    /// Fails if any record was not acknowledged in time.
    pub fn finish(mut self) -> anyhow::Result<Vec<(u64, RecordPosition)>> {
        self.halt();
        let flushed = self.producer.flush(CLIENT_TIMEOUT);
        let failed = self.failures();
        if flushed.is_err() || !failed.is_empty() {
            self.acks.client_log.iter().for_each(ClientLog::print);
        }
        flushed?;
        let first = failed.first();
        anyhow::ensure!(first.is_none(), "the producer failed to deliver {} records: {first:?}", failed.len());
        let acknowledged = self.acks.with(|acks| std::mem::take(&mut acks.acknowledged));
        let sent = self.sent.load(Ordering::Relaxed);
        anyhow::ensure!(acknowledged.len() as u64 == sent, "{} of {sent} acknowledged", acknowledged.len());
        Ok(acknowledged)
    }

    fn halt(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic was already printed to standard error, and `finish` detects missing records.
            let _ = thread.join();
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.halt();
    }
}

fn send(
    producer: &ThreadedProducer<Acknowledgements>,
    stop: &AtomicBool,
    sent: &AtomicU64,
    topic: &str,
    partitions: i32,
    interval: Duration,
) {
    let padding = "x".repeat(100);
    for (value, partition) in (0_u64..).zip((0..partitions).cycle()) {
        while producer.in_flight_count() > MAX_IN_FLIGHT && !stop.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(1));
        }
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let payload = format!("{value} {padding}");
        let record = BaseRecord::<(), str>::to(topic).payload(&payload).partition(partition);
        producer.send(record).unwrap_or_else(|(error, _)| panic!("failed to enqueue record: {error}"));
        sent.fetch_add(1, Ordering::Relaxed);
        std::thread::sleep(interval);
    }
}

/// Reads a topic from its start up to its current end offsets.
///
/// # Errors
/// Fails if the topic cannot be read.
pub fn read_all(config: &ClientConfig, topic: &str, partitions: i32) -> anyhow::Result<Vec<(RecordPosition, u64)>> {
    let mut config = config.clone();
    let consumer: BaseConsumer = config.set("group.id", "reader").set("enable.auto.commit", "false").create()?;
    let mut records = Vec::new();
    for partition in 0..partitions {
        let (start, end) = consumer.fetch_watermarks(topic, partition, CLIENT_TIMEOUT)?;
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(topic, partition, Offset::Beginning)?;
        consumer.assign(&list)?;
        let mut next = start;
        while next < end {
            let message = client::next(&consumer)?;
            next = message.offset() + 1;
            records.push(((partition, message.offset()), value(&message)?));
        }
    }
    Ok(records)
}
