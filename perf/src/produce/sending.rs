//! The write half of a producer connection. It decides when to send, how many records and to which partitions.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::ProduceRequest;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::wire::Records;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::{Semaphore, mpsc};

use crate::clock::{Alarm, wall_ms};
use crate::cluster::Partition;
use crate::open_loop::Pacer;
use crate::payload::{Payloads, Templates, batch_size};
use crate::run::Run;
use crate::stats::Counts;
use crate::wire::Sender;

/// How long overdue records may still be sent after the run ends.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The Produce request timeout.
const TIMEOUT_MS: i32 = 30_000;
/// Small requests that are ready together are coalesced into one write up to this size, as in librdkafka.
const COALESCE_BYTES: usize = 64 << 10;

/// An in-flight request.
pub(super) struct Pending {
    pub(super) correlation_id: i32,
    /// When the request was sent.
    pub(super) sent_at: Duration,
    /// The number of the request's first record in the schedule.
    pub(super) first: u64,
    pub(super) counts: Counts,
}

/// The state for sending at a fixed rate.
pub(super) struct Schedule {
    pub(super) rate: f64,
    pub(super) index: usize,
    pub(super) senders: usize,
    pub(super) pacer: Pacer,
    pub(super) alarm: Alarm,
    /// Records sent so far.
    pub(super) sent: u64,
}

/// Where batches come from.
pub(super) enum Source {
    Templates(Templates),
    /// Each value starts with its scheduled send time.
    Stamped(Payloads),
}

/// The write half of a producer.
pub(super) struct RequestWriter {
    pub(super) sender: Sender,
    pub(super) version: i16,
    pub(super) partitions: Rc<[Partition]>,
    pub(super) next_partition: usize,
    /// If set, each record goes to a random partition, as with keys. Otherwise each request goes to one partition,
    /// round-robin.
    pub(super) scatter: Option<StdRng>,
    pub(super) source: Source,
    pub(super) acks: i16,
    pub(super) batch_records: usize,
    /// How long to wait for a batch to fill.
    pub(super) linger: Duration,
    pub(super) schedule: Option<Schedule>,
    /// The result of [`Self::next_batch`] that waits for a new SASL session.
    pub(super) postponed: Option<(u64, usize)>,
}

impl RequestWriter {
    /// Sends until the run ends or a batch is postponed.
    pub(super) async fn run(
        &mut self,
        run: &Run,
        slots: &Semaphore,
        pending: mpsc::Sender<Pending>,
        account: &impl Fn(&Pending),
    ) -> Result<()> {
        if self.schedule.is_none() {
            run.wait_for_start().await;
        }
        loop {
            self.slot(slots).await?;
            let Some((first, count)) = self.next_in_session(run).await? else { return self.sender.flush().await };
            let batches = self.batches(run, first, count)?;
            let batch_bytes = batches.iter().map(|(_, records)| records.len() as u64).sum();
            let counts = Counts { records: count as u64, requests: 1, batch_bytes };
            let request = self.request(batches);
            let sent_at = run.clock.now();
            let correlation_id = self.sender.queue(&request, self.version)?;
            // With a schedule, the next request may be far off, so flush now.
            if self.acks == 0 || self.schedule.is_some() || self.sender.unsent_bytes() >= COALESCE_BYTES {
                self.sender.flush().await?;
            }
            let sent = Pending { correlation_id, sent_at, first, counts };
            if self.acks == 0 {
                account(&sent);
                slots.add_permits(1);
                // While the socket accepts every write, this loop would otherwise starve other tasks.
                tokio::task::yield_now().await;
            } else {
                pending.send(sent).await.context("the response reader has stopped")?;
            }
        }
    }

    /// Acquires an in-flight slot, flushing queued requests first if it has to wait.
    async fn slot(&mut self, slots: &Semaphore) -> Result<()> {
        match slots.try_acquire() {
            Ok(slot) => slot.forget(),
            Err(_) => {
                self.sender.flush().await?;
                slots.acquire().await?.forget();
            }
        }
        Ok(())
    }

    /// Like [`Self::next_batch`], but postpones the batch once if the session must be renewed.
    async fn next_in_session(&mut self, run: &Run) -> Result<Option<(u64, usize)>> {
        if self.postponed.is_some() {
            return Ok(self.postponed.take());
        }
        let batch = self.next_batch(run).await?;
        if self.sender.must_renew_session() {
            self.postponed = batch;
            return Ok(None);
        }
        Ok(batch)
    }

    /// Waits until records are due. Returns the schedule number of the first one, and the count.
    async fn next_batch(&mut self, run: &Run) -> Result<Option<(u64, usize)>> {
        let Some(schedule) = &mut self.schedule else {
            let count = if run.clock.now() < run.window().end { run.take(self.batch_records) } else { 0 };
            return Ok((count > 0).then_some((0, count)));
        };
        let due_at = schedule.pacer.due_at(schedule.sent);
        if due_at >= run.window().end {
            return Ok(None);
        }
        let full_at = schedule.pacer.due_at(schedule.sent + self.batch_records as u64 - 1);
        schedule.alarm.sleep_until(&run.clock, full_at.min(due_at + self.linger)).await?;
        let now = run.clock.now();
        let end = run.window().end;
        let due = schedule.pacer.due(now.min(end.saturating_sub(Duration::from_nanos(1))));
        // No records are due if the run was ended during the sleep.
        let due = due.saturating_sub(schedule.sent);
        if now > end.saturating_add(DRAIN_TIMEOUT) {
            run.stats.borrow_mut().missing += due;
            return Ok(None);
        }
        let batch_len = if self.linger.is_zero() {
            batch_size(due, self.batch_records)
        } else {
            self.batch_records.min(due as usize)
        };
        let count = run.take(batch_len);
        let first = schedule.sent;
        schedule.sent += count as u64;
        Ok((count > 0).then_some((first, count)))
    }

    /// Builds a request's batches, each paired with its index into `partitions`.
    fn batches(&mut self, run: &Run, first: u64, count: usize) -> Result<Vec<(usize, Records)>> {
        let Some(rng) = &mut self.scatter else {
            let partition = self.next_partition;
            self.next_partition = (self.next_partition + 1) % self.partitions.len();
            return Ok(vec![(partition, self.batch(run, count, |position| first + position)?)]);
        };
        let mut chosen: BTreeMap<usize, Vec<u64>> = BTreeMap::new();
        for number in first..first + count as u64 {
            chosen.entry(rng.random_range(0..self.partitions.len())).or_default().push(number);
        }
        let mut batches = Vec::with_capacity(chosen.len());
        for (partition, numbers) in chosen {
            let number = |position: u64| numbers.get(position as usize).copied().unwrap_or(first);
            batches.push((partition, self.batch(run, numbers.len(), number)?));
        }
        Ok(batches)
    }

    /// Builds one batch. `number` maps a record's index in the batch to its number in the schedule.
    fn batch(&mut self, run: &Run, count: usize, number: impl Fn(u64) -> u64) -> Result<Records> {
        match &mut self.source {
            Source::Templates(templates) => templates.batch(count, wall_ms()),
            Source::Stamped(payloads) => {
                let now = run.clock.now();
                let pacer = self.schedule.as_ref().map(|schedule| schedule.pacer);
                let stamp = |position| Some(pacer.map_or(now, |pacer| pacer.due_at(number(position))));
                let batch = payloads.batch(count, wall_ms(), stamp)?;
                Ok(batch.to_chunks().into_iter().collect())
            }
        }
    }

    fn request(&self, batches: Vec<(usize, Records)>) -> ProduceRequest {
        let mut topics: Vec<TopicProduceData> = Vec::with_capacity(1);
        for (index, records) in batches {
            let Partition { topic, topic_id, index, .. } = &self.partitions[index];
            let data = PartitionProduceData { index: *index, records: Some(records) };
            match topics.last_mut() {
                Some(last) if last.name == *topic => last.partition_data.push(data),
                _ => topics.push(topic_data(topic, *topic_id, data)),
            }
        }
        ProduceRequest { transactional_id: None, acks: self.acks, timeout_ms: TIMEOUT_MS, topic_data: topics }
    }
}

fn topic_data(name: &ByteString, topic_id: Uuid, data: PartitionProduceData) -> TopicProduceData {
    TopicProduceData { topic_id, name: name.clone(), partition_data: vec![data] }
}
