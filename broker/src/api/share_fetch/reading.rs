//! Finds, waits for and acquires records for a share group member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use futures_util::future::join_all;
use goatq_controller::image::AclOperation;
use goatq_protocol::message::share_fetch::AcquiredRecords;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_storage::log::LogSlice;
use tokio::time::Instant;

use super::super::RequestContext;
use super::super::fetch::batches::{Span, slice, spans};
use super::super::partition_error::{damage_code, find_led};
use super::super::share_state_error::told;
use super::super::submit::WireError;
use crate::config::group::ShareRules;
use crate::coordinator::share::state::ShareKey;
use crate::fetch::planner::{Isolation, Planner};
use crate::net::budget::Charge;
use crate::partition::{Partition, PartitionReadError};
use crate::purgatory::{Place, Signal};
use crate::share::led::{Led, Reading};
use crate::share::partition::{Batch, Wish};

/// Maximum bytes per partition read, unless the first batch is larger.
const MOST: usize = 1 << 20;
/// Minimum time a response waits for memory when the budget is exhausted.
const MEMORY_WAIT: Duration = Duration::from_millis(500);

/// Request-level fetch parameters.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) group: &'a ByteString,
    pub(super) member: &'a ByteString,
    pub(super) rules: ShareRules,
    pub(super) max_wait: Duration,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: i32,
    pub(super) max_records: i64,
    pub(super) batch_size: i64,
    /// Treats `max_records` as a strict limit, even if that splits a batch.
    pub(super) exact: bool,
}

/// Record batches, and the offset ranges in them that the member acquired.
type Given = (Vec<Bytes>, Vec<AcquiredRecords>);

/// The fetch result for one partition.
pub(super) struct Found {
    pub(super) topic: Uuid,
    pub(super) partition: i32,
    pub(super) outcome: Result<Given, WireError>,
}

/// A partition with records available. Holds the share partition's fetch lock.
struct Lead<'a> {
    led: &'a Arc<Led>,
    partition: Arc<Partition>,
    offset: i64,
    slice: LogSlice,
    _reading: Reading<'a>,
}

/// A share fetch in progress.
pub(super) struct Reader<'a> {
    pub(super) cx: &'a RequestContext,
    pub(super) wanted: Wanted<'a>,
}

type Partitions = Vec<(Uuid, i32)>;
type Opened = Vec<((Uuid, i32), Result<(Arc<Partition>, Arc<Led>), WireError>)>;

impl Reader<'_> {
    /// Polls until the member has acquired enough records, an error occurs or the wait expires.
    pub(super) async fn run(&self, partitions: Partitions) -> (Vec<Found>, Option<Charge>) {
        if partitions.is_empty() || self.wanted.max_records <= 0 || self.wanted.max_bytes <= 0 {
            let failed = partitions.into_iter().filter_map(|(topic, partition)| {
                Some(Found { topic, partition, outcome: Err(self.find(topic, partition).err()?) })
            });
            return (failed.collect(), None);
        }
        let deadline = Instant::now() + self.wanted.max_wait;
        loop {
            let opened = self.open(&partitions).await;
            let is_last = Instant::now() >= deadline || self.cx.node.fetch.stopping.is_cancelled();
            let signal = Signal::default();
            // Register watches before polling, so that records arriving in between are not missed.
            let places = self.take_places(&opened, &signal);
            let (leads, mut found) = self.look(&opened);
            let bytes: usize = leads.iter().map(|lead| lead.slice.max_len()).sum();
            if bytes >= self.wanted.min_bytes.max(1) || is_last || !found.is_empty() {
                let (given, charge) = self.take(leads, deadline).await;
                found.extend(given);
                if !found.is_empty() || is_last {
                    return (found, charge);
                }
                if bytes > 0 {
                    // The batches had nothing deliverable, or another member acquired them first. Later records may
                    // already be available.
                    continue;
                }
            } else {
                drop(leads);
            }
            self.wait(&opened, &signal, deadline).await;
            drop(places);
        }
    }

    async fn open(&self, partitions: &Partitions) -> Opened {
        let open = async |&(topic, partition): &(Uuid, i32)| ((topic, partition), self.lead(topic, partition).await);
        join_all(partitions.iter().map(open)).await
    }

    /// Finds a partition that this node leads and the client may read.
    fn find(&self, topic: Uuid, index: i32) -> Result<Arc<Partition>, WireError> {
        let wire = |code: ErrorCode| (code, ByteString::from_static(code.name()));
        let image = self.cx.node.image();
        let name = &image.topics.by_id(&topic).ok_or_else(|| wire(ErrorCode::UnknownTopicId))?.name;
        self.cx.check_topic(AclOperation::Read, name).map_err(wire)?;
        find_led(self.cx, name, index, -1).map_err(wire)
    }

    async fn lead(&self, topic: Uuid, index: i32) -> Result<(Arc<Partition>, Arc<Led>), WireError> {
        let partition = self.find(topic, index)?;
        let key = ShareKey { group: self.wanted.group.clone(), topic, partition: index };
        let led = self.cx.node.shares.lead(key, &partition, &self.wanted.rules).await.map_err(told)?;
        Ok((partition, led))
    }

    fn isolation(&self) -> Isolation {
        if self.wanted.rules.read_committed { Isolation::LastStableOffset } else { Isolation::HighWatermark }
    }

    /// Registers watches that fire when more records may be available.
    fn take_places(&self, opened: &Opened, signal: &Signal) -> Vec<Place> {
        let waiting = &self.cx.node.fetch.waiting;
        let mut places = Vec::new();
        for (partition, led) in opened.iter().filter_map(|(_, opened)| opened.as_ref().ok()) {
            let gate = match self.isolation() {
                Isolation::LastStableOffset => partition.last_stable_gate(),
                _ => partition.high_watermark_gate(),
            };
            for gate in [gate, led.news()] {
                places.extend(gate.wait_for(gate.reached() + 1, signal, waiting));
            }
        }
        places
    }

    /// Waits until a watch fires, an acquisition lock expires or the deadline passes.
    async fn wait(&self, opened: &Opened, signal: &Signal, deadline: Instant) {
        let leds = opened.iter().filter_map(|(_, opened)| opened.as_ref().ok());
        let now = self.cx.node.clock.monotonic();
        let expiry = leds.filter_map(|(_, led)| led.next_expiry()).min();
        let until = expiry.map_or(deadline, |expiry| deadline.min(Instant::now() + expiry.saturating_sub(now)));
        tokio::select! {
            _ = self.cx.connection.timer.limit(until, signal.woken()) => {}
            () = self.cx.node.fetch.stopping.cancelled() => {}
        }
    }

    /// Returns the partitions with records to read, and the errors of those that failed.
    fn look<'a>(&self, opened: &'a Opened) -> (Vec<Lead<'a>>, Vec<Found>) {
        let mut planner = Planner::new(self.wanted.max_bytes, self.cx.node.fetch.max_bytes);
        let (mut leads, mut found) = (Vec::new(), Vec::new());
        for ((topic, index), opened) in opened {
            let mut fail = |error| found.push(Found { topic: *topic, partition: *index, outcome: Err(error) });
            let (partition, led) = match opened {
                Ok(opened) => opened,
                Err(error) => {
                    fail(error.clone());
                    continue;
                }
            };
            let Some(bounds) = planner.next_read(i32::try_from(MOST).unwrap_or(i32::MAX)) else { break };
            // If another member holds the fetch lock, it wakes this request on release.
            let Some(reading) = led.begin_reading() else { continue };
            let Some(offset) = led.next_offset(&self.cx.node.shares, &self.wanted.rules) else { continue };
            match partition.read(offset, Some(bounds), self.isolation()) {
                Ok(read) => {
                    if let Some(slice) = read.slice {
                        planner.on_read(slice.max_len());
                        leads.push(Lead { led, partition: partition.clone(), offset, slice, _reading: reading });
                    }
                }
                // Retention deleted the records first. Poll again from the new log start offset.
                Err(PartitionReadError::OutOfRange { .. }) => led.tell(),
                Err(error) => {
                    tracing::error!(?partition, offset, %error, "failed to read the log for ShareFetch; returning an error for the partition");
                    let code = damage_code(partition, &error);
                    fail((code, code.name().into()));
                }
            }
        }
        (leads, found)
    }

    /// Loads the candidates' batches and acquires the available records for the member.
    async fn take(&self, leads: Vec<Lead<'_>>, deadline: Instant) -> (Vec<Found>, Option<Charge>) {
        let bytes: usize = leads.iter().map(|lead| lead.slice.max_len()).sum();
        if bytes == 0 {
            return (Vec::new(), None);
        }
        let patience = deadline.max(Instant::now() + MEMORY_WAIT);
        let charge = tokio::time::timeout_at(patience, self.cx.node.fetch.budget.charge(bytes)).await;
        let Ok(charge) = charge else { return (Vec::new(), None) };
        let (mut found, mut left) = (Vec::new(), self.wanted.max_records);
        for lead in leads {
            if left <= 0 {
                break;
            }
            let (topic, partition) = (lead.partition.topic_id(), lead.partition.index());
            let outcome = self.take_one(lead, left).await;
            if outcome.as_ref().is_ok_and(|(_, acquired)| acquired.is_empty()) {
                continue;
            }
            let acquired = outcome.iter().flat_map(|(_, acquired)| acquired);
            left -= acquired.map(|run| run.last_offset - run.first_offset + 1).sum::<i64>();
            found.push(Found { topic, partition, outcome });
        }
        (found, Some(charge))
    }

    async fn take_one(&self, lead: Lead<'_>, records: i64) -> Result<Given, WireError> {
        let Lead { led, partition, offset, slice: wanted, _reading } = lead;
        let failed = |error: PartitionReadError| {
            tracing::error!(?partition, offset, %error, "failed to load records for ShareFetch; returning an error for the partition");
            let code = damage_code(&partition, &error);
            (code, ByteString::from_static(code.name()))
        };
        let chunks = wanted.load().await.map_err(|error| failed(error.into()))?;
        let spans = spans(&chunks);
        let found = self.readable(&partition, offset, &spans).await.map_err(failed)?;
        let Wanted { member, exact, batch_size, ref rules, .. } = self.wanted;
        let wish = Wish { member, records, exact, batch_size, from: offset, found: &found };
        let got = led.take(&self.cx.node.shares, &wish, rules);
        let (Some(first), Some(last)) = (got.first(), got.last()) else { return Ok((Vec::new(), Vec::new())) };
        let records = slice(&chunks, &spans, first.first, last.last);
        let length: usize = records.iter().map(Bytes::len).sum();
        partition.counts().fetch_requests.add(1);
        partition.counts().bytes_out.add(length as u64);
        let count: i64 = got.iter().map(|run| run.last - run.first + 1).sum();
        self.cx.node.shares.metrics.acquired.add(u64::try_from(count).unwrap_or(0));
        let acquired = got.into_iter().map(|run| AcquiredRecords {
            first_offset: run.first,
            last_offset: run.last,
            delivery_count: run.value,
        });
        Ok((records, acquired.collect()))
    }

    /// Marks which batches are deliverable. Control batches and aborted transactions are not.
    async fn readable(
        &self,
        partition: &Partition,
        from: i64,
        spans: &[Span],
    ) -> Result<Vec<Batch>, PartitionReadError> {
        let mut aborted = match spans.last() {
            Some(last) if self.wanted.rules.read_committed => {
                partition.aborted_transactions(from, last.last + 1).await?
            }
            _ => Vec::new(),
        };
        let mut batch = |span: &Span| {
            let is_aborted =
                aborted.iter().any(|txn| txn.producer_id == span.producer_id && txn.first_offset <= span.last);
            if span.is_control && is_aborted {
                // The producer's records after this marker belong to a new transaction.
                aborted.retain(|txn| txn.producer_id != span.producer_id || txn.first_offset > span.last);
            }
            let is_readable = !(span.is_control || span.is_transactional && is_aborted);
            Batch { first: span.first, last: span.last, is_readable }
        };
        Ok(spans.iter().map(&mut batch).collect())
    }
}
