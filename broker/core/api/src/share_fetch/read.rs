//! Finds, waits for and acquires records for a share group member.

mod queues;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use futures_util::future::join_all;
use goatq_config::group::ShareRules;
use goatq_coordinator::share::state::ShareKey;
use goatq_metadata::image::AclOperation;
use goatq_partition::fetch::planner::{Isolation, Planner};
use goatq_partition::{Partition, PartitionReadError};
use goatq_protocol::message::share_fetch::AcquiredRecords;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_queues::loaded::{FetchGuard, LoadedSharePartition};
use goatq_queues::partition::{AcquireRequest, Batch};
use goatq_queues::{LoadError, Loaded};
use goatq_runtime::purgatory::{Signal, Watcher};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_storage::io::IoClass;
use goatq_storage::log::{Batches, LogSlice, ViewError};
use tokio::time::Instant;

use super::super::RequestContext;
use crate::common::partition_error::{find_leader_partition, report_read_error};
use crate::common::record_memory::RecordMemory;
use crate::common::share_state_error::to_wire_error;
use crate::common::submit::WireError;

/// Maximum bytes per partition read, unless the first batch is larger.
const MAX_READ_BYTES: usize = 1 << 20;
/// A batch of unknown size reserves at most this fraction of the memory for responses. A larger part may never be free
/// beside a client that holds all that it may.
const UNKNOWN_BATCH_DIVISOR: usize = 16;
/// Delays the refusal of a share partition, or the client would retry in a tight loop.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);

/// Request-level fetch parameters.
#[derive(Debug, Clone, Copy)]
pub(super) struct ShareFetchParams<'a> {
    pub(super) group: &'a ByteString,
    pub(super) member: &'a ByteString,
    pub(super) rules: ShareRules,
    pub(super) max_wait: Duration,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: i32,
    pub(super) max_records: i64,
    pub(super) batch_size: i64,
    /// Treats `max_records` as a strict limit, even if that splits a batch.
    pub(super) strict_limit: bool,
    pub(super) opens_session: bool,
}

/// Record batches, and the offset ranges in them that the member acquired.
type AcquiredBatches = (Vec<Bytes>, Vec<AcquiredRecords>);

/// The fetch result for one partition.
pub(super) struct PartitionResult {
    pub(super) topic: Uuid,
    pub(super) partition: i32,
    pub(super) outcome: Result<AcquiredBatches, WireError>,
}

/// A partition with records available. Holds the share partition's fetch lock.
struct Candidate<'a> {
    share_partition: &'a Arc<LoadedSharePartition>,
    partition: Arc<Partition>,
    offset: i64,
    slice: LogSlice,
    _fetch_lock: FetchGuard<'a>,
}

impl Candidate<'_> {
    /// Returns the memory to reserve. The size of a batch on disk is unknown until it is read.
    fn read_bytes(&self, memory: &RecordMemory) -> usize {
        if self.slice.in_memory().is_some() {
            return self.slice.max_len();
        }
        self.slice.max_len().max(MAX_READ_BYTES.min(memory.limit() / UNKNOWN_BATCH_DIVISOR))
    }

    /// Returns whether waiting would not add to the read. A remote read returns one chunk at most.
    fn is_full(&self) -> bool {
        self.slice.is_partial()
            || self.slice.max_len() >= MAX_READ_BYTES
            || self.offset < self.partition.local_start_offset()
    }
}

/// A share fetch in progress.
pub(super) struct Reader<'a> {
    pub(super) cx: &'a RequestContext,
    pub(super) params: ShareFetchParams<'a>,
}

type Partitions = Vec<(Uuid, i32)>;
type Opened = Vec<((Uuid, i32), Result<(Arc<Partition>, Loaded), WireError>)>;

impl Reader<'_> {
    /// Polls until the member has acquired enough records, an error occurs or the wait expires.
    pub(super) async fn run(&self, partitions: Partitions, memory: &mut RecordMemory) -> Vec<PartitionResult> {
        if partitions.is_empty() || self.params.max_records <= 0 || self.params.max_bytes <= 0 {
            let failed = partitions.into_iter().filter_map(|(topic, partition)| {
                Some(PartitionResult { topic, partition, outcome: Err(self.find(topic, partition).err()?) })
            });
            return failed.collect();
        }
        let deadline = Instant::now() + self.params.max_wait;
        let lookahead_deadline = deadline.min(Instant::now() + queues::LOOKAHEAD_WAIT);
        let mut ends = None;
        let mut is_first = self.params.opens_session;
        loop {
            let opened = self.open(&partitions).await;
            let _idle = self.wait_in_queues(&opened, std::mem::take(&mut is_first));
            if self.has_member_left() {
                return Vec::new();
            }
            let is_last = Instant::now() >= deadline || self.cx.node.fetch.stopping.is_cancelled();
            let signal = Signal::default();
            // Register watches before polling, so that records arriving in between are not missed.
            let watches = self.register_watches(&opened, &signal);
            let has_queues = opened.iter().any(|(_, opened)| matches!(opened, Ok((_, Loaded::Queue(_)))));
            let looks_ahead = has_queues && Instant::now() < lookahead_deadline;
            let ends: &[i64] = if looks_ahead { ends.get_or_insert_with(|| self.queue_ends(&opened)) } else { &[] };
            // A response has the records of queues or of plain partitions. The session's rotation gives each its turn.
            let queues_first = has_queues && !matches!(opened[0].1, Ok((_, Loaded::Plain(_))));
            if queues_first && let Some(read) = self.read_queues(&opened, ends, memory).await {
                return read;
            }
            let (candidates, mut found) = self.poll_partitions(&opened, memory.max_bytes());
            let bytes: usize = candidates.iter().map(|open_partition| open_partition.slice.max_len()).sum();
            if has_queues
                && !queues_first
                && bytes < self.params.min_bytes.max(1)
                && let Some(read) = self.read_queues(&opened, ends, memory).await
            {
                return read;
            }
            let is_full = candidates.iter().any(Candidate::is_full);
            if bytes >= self.params.min_bytes.max(1) || is_full || is_last || !found.is_empty() {
                found.extend(self.acquire(candidates, memory).await);
                // A partition that always fails must not keep the others from waiting for memory.
                let has_records = found.iter().any(|result| result.outcome.is_ok());
                if has_records || ((is_last || !found.is_empty()) && !memory.is_lacking()) {
                    return found;
                }
                if bytes > 0 && !memory.is_lacking() {
                    // The batches had nothing deliverable, or another member acquired them first. Later records may
                    // already be available.
                    continue;
                }
            } else {
                drop(candidates);
            }
            if memory.is_lacking() {
                if self.cx.node.fetch.stopping.run_until_cancelled(memory.wait(deadline)).await != Some(true) {
                    return found;
                }
                continue;
            }
            memory.release_unused();
            self.wait(&opened, &signal, if looks_ahead { lookahead_deadline } else { deadline }).await;
            drop(watches);
        }
    }

    /// Whether nobody awaits the response. A record in it would use up a delivery unseen.
    fn has_member_left(&self) -> bool {
        let connection = &self.cx.connection;
        connection.departure.has_happened()
            || !self.cx.node.shares.is_waiting(self.params.group, self.params.member, connection.id)
    }

    /// Returns a result without records, if the client may read the partition on this node.
    pub(super) fn empty_result(&self, topic: Uuid, partition: i32) -> Option<PartitionResult> {
        self.find(topic, partition).ok()?;
        Some(PartitionResult { topic, partition, outcome: Ok(AcquiredBatches::default()) })
    }

    async fn open(&self, partitions: &Partitions) -> Opened {
        let open =
            async |&(topic, partition): &(Uuid, i32)| ((topic, partition), self.open_partition(topic, partition).await);
        join_all(partitions.iter().map(open)).await
    }

    /// Finds a partition that this node leads and the client may read.
    fn find(&self, topic: Uuid, index: i32) -> Result<Arc<Partition>, WireError> {
        let wire = |code: ErrorCode| (code, ByteString::from_static(code.name()));
        let image = self.cx.node.image();
        let name = &image.topics.by_id(&topic).ok_or_else(|| wire(ErrorCode::UnknownTopicId))?.name;
        self.cx.check_topic(AclOperation::Read, name).map_err(wire)?;
        find_leader_partition(self.cx, name, index, -1).map_err(wire)
    }

    async fn open_partition(&self, topic: Uuid, index: i32) -> Result<(Arc<Partition>, Loaded), WireError> {
        let partition = self.find(topic, index)?;
        let key = ShareKey { group: self.params.group.clone(), topic, partition: index };
        let loaded = self.cx.node.shares.get_or_load(key, &partition, &self.params.rules).await;
        if matches!(loaded, Err(LoadError::Memory(_))) {
            tokio::time::sleep(REFUSAL_DELAY).await;
        }
        if loaded.is_err() {
            // The topic may have been deleted during the load, along with its share state.
            self.find(topic, index)?;
        }
        Ok((partition, loaded.map_err(to_wire_error)?))
    }

    fn isolation(&self) -> Isolation {
        if self.params.rules.read_committed { Isolation::LastStableOffset } else { Isolation::HighWatermark }
    }

    /// Registers watches that fire when more records may be available.
    fn register_watches(&self, opened: &Opened, signal: &Signal) -> Vec<Watcher> {
        let waiting = &self.cx.node.fetch.purgatory;
        let mut watches = Vec::new();
        for (partition, share_partition) in opened.iter().filter_map(|(_, opened)| opened.as_ref().ok()) {
            let gate = match self.isolation() {
                Isolation::LastStableOffset => partition.last_stable_gate(),
                _ => partition.high_watermark_gate(),
            };
            let gates = match share_partition {
                Loaded::Plain(plain) => [Some(gate), Some(plain.availability())],
                Loaded::Queue(queue) => [None, Some(queue.availability())],
            };
            for gate in gates.into_iter().flatten() {
                watches.extend(gate.wait_for(gate.reached() + 1, signal, waiting));
            }
        }
        watches
    }

    /// Waits until a watch fires, an acquisition lock expires or the deadline passes.
    async fn wait(&self, opened: &Opened, signal: &Signal, deadline: Instant) {
        let share_partitions = opened.iter().filter_map(|(_, opened)| opened.as_ref().ok());
        let now = self.cx.node.clock.monotonic();
        let expiry = share_partitions.filter_map(|(_, share_partition)| share_partition.plain()?.next_expiry()).min();
        let until = expiry.map_or(deadline, |expiry| deadline.min(Instant::now() + expiry.saturating_sub(now)));
        tokio::select! {
            _ = self.cx.connection.timer.limit(until, signal.woken()) => {}
            () = self.cx.node.fetch.stopping.cancelled() => {}
        }
    }

    /// Returns the partitions with records to read, and the errors of those that failed.
    fn poll_partitions<'a>(&self, opened: &'a Opened, room: usize) -> (Vec<Candidate<'a>>, Vec<PartitionResult>) {
        let mut planner = Planner::new(self.params.max_bytes, self.cx.node.fetch.max_bytes.min(room));
        let mut candidates = Vec::new();
        let mut found = Vec::new();
        for ((topic, index), opened) in opened {
            let mut fail =
                |error| found.push(PartitionResult { topic: *topic, partition: *index, outcome: Err(error) });
            let (partition, share_partition) = match opened {
                Ok((partition, Loaded::Plain(plain))) => (partition, plain),
                Ok((_, Loaded::Queue(_))) => continue,
                Err(error) => {
                    fail(error.clone());
                    continue;
                }
            };
            let Some(bounds) = planner.next_read(i32::try_from(MAX_READ_BYTES).unwrap_or(i32::MAX)) else { break };
            // If another member holds the fetch lock, it wakes this request on release.
            let Some(fetch_lock) = share_partition.try_lock_fetch() else { continue };
            let Some(offset) = share_partition.next_offset(&self.cx.node.shares, &self.params.rules) else { continue };
            match partition.read(offset, Some(bounds), self.isolation()) {
                Ok(read) => {
                    if let Some(slice) = read.slice {
                        planner.on_read(slice.max_len());
                        candidates.push(Candidate {
                            share_partition,
                            partition: partition.clone(),
                            offset,
                            slice,
                            _fetch_lock: fetch_lock,
                        });
                    }
                }
                // Retention deleted the records first. Poll again from the new log start offset.
                Err(PartitionReadError::OutOfRange { .. }) => share_partition.notify(),
                Err(error) => fail(load_error(partition, &error)),
            }
        }
        (candidates, found)
    }

    /// Loads the candidates' batches and acquires the available records for the member.
    async fn acquire(&self, candidates: Vec<Candidate<'_>>, memory: &mut RecordMemory) -> Vec<PartitionResult> {
        if candidates.iter().all(|candidate| candidate.slice.max_len() == 0) {
            return Vec::new();
        }
        let mut found = Vec::new();
        let mut remaining = self.params.max_records;
        for open_partition in candidates {
            if remaining <= 0 || !memory.try_reserve(open_partition.read_bytes(memory)) {
                break;
            }
            let topic = open_partition.partition.topic_id();
            let partition = open_partition.partition.index();
            let outcome = self.acquire_partition(open_partition, remaining, memory).await;
            if outcome.as_ref().is_ok_and(|(_, acquired)| acquired.is_empty()) {
                continue;
            }
            memory.add(outcome.iter().flat_map(|(batches, _)| batches).map(Bytes::len).sum());
            let acquired = outcome.iter().flat_map(|(_, acquired)| acquired);
            remaining -= acquired.map(|run| run.last_offset - run.first_offset + 1).sum::<i64>();
            found.push(PartitionResult { topic, partition, outcome });
        }
        found
    }

    async fn acquire_partition(
        &self,
        open_partition: Candidate<'_>,
        records: i64,
        memory: &mut RecordMemory,
    ) -> Result<AcquiredBatches, WireError> {
        let Candidate { share_partition, partition, offset, slice, _fetch_lock } = open_partition;
        let batches = match slice.scheduled(IoClass::Queue).batches().await {
            Ok(batches) => batches,
            Err(ViewError::LogChanged) => {
                share_partition.notify();
                return Ok((Vec::new(), Vec::new()));
            }
            Err(ViewError::Failed(error)) => return Err(load_error(&partition, &error.into())),
        };
        // The first batch may exceed the reservation. The request then waits for its size, and reads it again.
        if !memory.try_reserve(batches.len()) {
            return Ok((Vec::new(), Vec::new()));
        }
        let found = describe(&batches, offset);
        let ShareFetchParams { member, strict_limit, batch_size, ref rules, .. } = self.params;
        let request = AcquireRequest { member, records, exact: strict_limit, batch_size, from: offset, found: &found };
        let ranges = share_partition.acquire(&self.cx.node.shares, &request, rules);
        let (Some(first), Some(last)) = (ranges.first(), ranges.last()) else { return Ok((Vec::new(), Vec::new())) };
        let records = batches.select_for_wire(|span| span.last >= first.first && span.first <= last.last);
        self.count(&partition, &records, ranges.iter().map(|run| run.last - run.first + 1).sum());
        let acquired = ranges.into_iter().map(|run| AcquiredRecords {
            first_offset: run.first,
            last_offset: run.last,
            delivery_count: run.value,
        });
        Ok((records, acquired.collect()))
    }

    fn count(&self, partition: &Partition, batches: &[Bytes], records: i64) {
        partition.counts().fetch_requests.add(1);
        partition.counts().bytes_out.add(batches.iter().map(|chunk| chunk.len() as u64).sum());
        self.cx.node.shares.metrics.acquired.add(u64::try_from(records).unwrap_or(0));
    }
}

/// Lists what a read at `from` has found, for the share partition.
fn describe(batches: &Batches, from: i64) -> Vec<Batch> {
    if batches.is_empty() && batches.next_offset() > from {
        return vec![Batch { first: from, last: batches.next_offset() - 1, is_readable: false }];
    }
    batches
        .spans()
        .map(|span| Batch { first: span.first, last: span.last, is_readable: batches.is_deliverable(&span) })
        .collect()
}

fn load_error(partition: &Partition, error: &PartitionReadError) -> WireError {
    let code = report_read_error(partition, error);
    if code != ErrorCode::NotLeaderOrFollower {
        log_limited!(partition.log_limiter, error, ?partition, %error, "failed to load records for ShareFetch; returning an error for the partition");
    }
    (code, ByteString::from_static(code.name()))
}
