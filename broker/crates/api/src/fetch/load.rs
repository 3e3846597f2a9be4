//! Loads a fetch's records within the response memory budget.
//!
//! Recently produced records are already in memory. Records in the page cache are returned as file ranges for the
//! connection to send zero-copy, except that small ranges are copied, which is cheaper than one system call each.
//! Everything else is read from disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use goatq_node::Node;
use goatq_partition::fetch::batches::{next_offset_after, spans};
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::fetch::session::{Kind, SessionPartition};
use goatq_partition::{Partition, PartitionRead, PartitionReadError};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::EpochEndOffset;
use goatq_runtime::budget::{Charge, MemoryBudget};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_storage::io::IoClass;
use goatq_storage::log::{AbortedTxn, FileRange, Located, LogSlice};
use tokio::time::Instant;

use super::empty_batches::{EmptyBatchFilter, ReadStart};
use super::read::{FetchOperation, Target};
use super::response::PartitionResult;
use crate::common::partition_error::report_read_error;

/// How long a response waits for memory. A follower reconnects when a response is 3 seconds late.
const MEMORY_WAIT: Duration = Duration::from_secs(2);

/// File ranges up to this size are copied into the response.
const MAX_COPY_BYTES: u64 = 8 << 10;

/// The partitions of one response that are read at a time, while the disk has no queue.
const CONCURRENT_READS: usize = 8;

/// Records of one partition.
#[derive(Debug)]
pub(super) enum FetchedRecords {
    Memory(Vec<Bytes>),
    File(FileRange),
    /// Read from disk into memory.
    Disk(Vec<Bytes>),
}

impl Default for FetchedRecords {
    fn default() -> Self {
        Self::Memory(Vec::new())
    }
}

impl FetchedRecords {
    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Memory(chunks) | Self::Disk(chunks) => chunks.iter().map(|chunk| chunk.len() as u64).sum(),
            Self::File(range) => range.len(),
        }
    }

    pub(super) fn is_from_disk(&self) -> bool {
        matches!(self, Self::Disk(_))
    }
}

/// The location of a partition's records.
enum Source {
    Memory(Vec<Bytes>),
    /// A file range and the exclusive end offset of its records.
    File(FileRange, i64),
    /// A file range small enough to copy.
    Copy(FileRange, i64),
    Cold(LogSlice),
    Loaded(Vec<Bytes>),
    Failed(Box<PartitionReadError>),
}

impl Source {
    const EMPTY: Self = Self::Memory(Vec::new());

    /// Returns the bytes of memory the records occupy until they are sent.
    fn memory_bytes(&self) -> usize {
        match self {
            Self::Memory(chunks) | Self::Loaded(chunks) => chunks.iter().map(Bytes::len).sum(),
            Self::File(..) | Self::Failed(_) => 0,
            Self::Copy(range, _) => usize::try_from(range.len()).unwrap_or(usize::MAX),
            Self::Cold(slice) => slice.max_len(),
        }
    }
}

impl FetchOperation<'_> {
    /// Leaves all records out of the response. Offsets and errors remain.
    pub(super) fn withhold_records(&mut self) {
        for read in self.targets.iter_mut().flat_map(|target| &mut target.read) {
            read.slice = None;
        }
    }

    /// Locates the records and loads those that cannot be sent in place. Also returns their charge against the response
    /// memory budget.
    pub(super) async fn load(&mut self) -> (Vec<(SessionPartition, PartitionResult)>, Option<Charge>) {
        let targets = std::mem::take(&mut self.targets);
        let Self { cx, memory, params, watch, kind, report, filter, .. } = self;
        let mut sources = Vec::with_capacity(targets.len());
        let mut parts = Vec::with_capacity(targets.len());
        for target in targets {
            // In this order, because an ISR change after the check must fire the watch.
            let watched = *kind != Kind::Sessionless
                && target.is_idle(memory, params.isolation, watch)
                && params.follower.is_none_or(|follower| target.is_caught_up(follower));
            let Target { requested, partition, start, mut read, diverging, preferred_replica, .. } = target;
            let log_start = match (&partition, &read) {
                // A follower that has fallen out of range resumes from the local start offset.
                (Ok(partition), Err(ErrorCode::OffsetOutOfRange)) if params.follower.is_some() => {
                    let local_start = partition.local_start_offset();
                    if partition.has_moved(requested.position.fetch_offset) {
                        read = Err(ErrorCode::OffsetMovedToTieredStorage);
                    }
                    local_start.max(partition.log_start_offset())
                }
                _ => -1,
            };
            let (part, source) = plan(partition, read, start, params.follower.is_some(), diverging, watched);
            parts.push((requested, log_start, preferred_replica, part));
            sources.push(source);
        }
        // A session moves the partitions that it has served to its end. Some clients without one never do.
        let turn = if *kind == Kind::Sessionless { cx.correlation_id.unsigned_abs() } else { 0 };
        // Records sent to a follower are always verified, even when they come from the page cache.
        if params.follower.is_none() {
            let is_filtered = filter.is_some();
            resolve_cold(&mut sources, turn, |slice| locate(slice, is_filtered)).await;
            limit_to_catch_up_rate(&cx.node, &mut sources);
        }
        let charge = reserve_memory(&memory.budget, &mut sources).await;
        copy_small_ranges(&mut sources);
        resolve_cold(&mut sources, turn, |slice| async { Ok(Source::Loaded(slice.load().await?)) }).await;
        let mut results = Vec::with_capacity(parts.len());
        for ((requested, log_start_offset, preferred_replica, part), source) in parts.into_iter().zip(sources) {
            let result = match part {
                Ok(part) => {
                    if let Some(follower) = params.follower {
                        part.partition.record_sent_to(follower.node, source.memory_bytes() as u64);
                    }
                    let awaited =
                        report.awaited_high_watermark(&part.partition).is_some_and(|goal| part.high_watermark >= goal);
                    PartitionResult {
                        preferred_replica,
                        awaited,
                        ..part.into_result(&cx.node, source, params.isolation, filter.as_mut()).await
                    }
                }
                Err(error) => PartitionResult { log_start_offset, ..PartitionResult::failed(error) },
            };
            results.push((requested, result));
        }
        (results, charge)
    }
}

/// Records bytes sent to a follower in the metrics and the replication throttle.
fn record_replicated_bytes(node: &Node, partition: &Partition, bytes: u64) {
    let counts = &node.metrics.replication;
    counts.bytes_out.add(bytes);
    if partition.is_moving() {
        counts.reassignment_bytes_out.add(bytes);
    }
    if bytes > 0 && partition.config().leader_throttled.has(partition.index(), node.id) {
        node.throttles.leader().record(bytes, node.clock.monotonic());
    }
}

/// A partition whose read succeeded.
struct LocatedPartition {
    partition: Arc<Partition>,
    start: ReadStart,
    watched: bool,
    diverging: Option<EpochEndOffset>,
    high_watermark: i64,
    last_stable_offset: i64,
    log_start_offset: i64,
}

fn plan(
    partition: Result<Arc<Partition>, ErrorCode>,
    read: Result<PartitionRead, ErrorCode>,
    start: ReadStart,
    is_follower: bool,
    diverging: Option<EpochEndOffset>,
    watched: bool,
) -> (Result<LocatedPartition, ErrorCode>, Source) {
    let (partition, read) = match (partition, read) {
        (Ok(partition), Ok(read)) => (partition, read),
        (Err(error), _) | (_, Err(error)) => return (Err(error), Source::EMPTY),
    };
    let PartitionRead { high_watermark, last_stable_offset, log_start_offset, slice, .. } = read;
    let part =
        LocatedPartition { partition, start, watched, diverging, high_watermark, last_stable_offset, log_start_offset };
    let source = slice.map_or(Source::EMPTY, |slice| match slice.in_memory() {
        Some(chunks) => Source::Memory(chunks.to_vec()),
        None if !is_follower => Source::Cold(slice.scheduled(IoClass::Consumer)),
        None if part.partition.is_moving() => Source::Cold(slice.scheduled(IoClass::Move)),
        None => Source::Cold(slice.scheduled(IoClass::Follower)),
    });
    (Ok(part), source)
}

/// With `is_filtered`, an [`EmptyBatchFilter`] gets to see any empty batches.
async fn locate(slice: LogSlice, is_filtered: bool) -> Result<Source, PartitionReadError> {
    Ok(match slice.locate_with(is_filtered).await? {
        Located::Memory(chunks) => Source::Memory(chunks),
        Located::Cached { range, end_offset } if range.len() <= MAX_COPY_BYTES => Source::Copy(range, end_offset),
        Located::Cached { range, end_offset } => Source::File(range, end_offset),
        Located::Cold(slice) => Source::Cold(slice),
    })
}

/// Keeps a second's worth of cold sources, because the connection delays a response no longer than that.
fn limit_to_catch_up_rate(node: &Node, sources: &mut [Source]) {
    let mut cold = sources.iter_mut().filter(|source| matches!(source, Source::Cold(_)));
    let Some(mut bytes) = cold.next().map(|first| first.memory_bytes()) else { return };
    let Ok(rate @ 1..) = node.config.setting::<usize>("fetch.catchup.max.bytes.per.second") else { return };
    for source in cold {
        bytes += source.memory_bytes();
        if bytes > rate {
            *source = Source::EMPTY;
        }
    }
}

/// Replaces each cold source with the result of `step`, or with nothing once [`LogSlice::DISK_WAIT`] has passed.
/// `turn` selects the first one.
async fn resolve_cold<F>(sources: &mut [Source], turn: u32, step: impl Fn(LogSlice) -> F)
where
    F: Future<Output = Result<Source, PartitionReadError>>,
{
    let mut cold = VecDeque::new();
    for (index, source) in sources.iter_mut().enumerate() {
        match std::mem::replace(source, Source::EMPTY) {
            Source::Cold(slice) => cold.push_back((index, slice)),
            other => *source = other,
        }
    }
    if cold.is_empty() {
        return;
    }
    // Steps of the golden ratio spread the turns evenly.
    cold.rotate_left(((u64::from(turn.wrapping_mul(0x9E37_79B9)) * cold.len() as u64) >> u32::BITS) as usize);
    let deadline = Instant::now() + LogSlice::DISK_WAIT;
    let mut running = FuturesUnordered::new();
    while !cold.is_empty() || !running.is_empty() {
        let has_room = running.len() < CONCURRENT_READS && cold.front().is_some_and(|(_, slice)| !slice.is_disk_busy());
        let finished = if has_room || running.is_empty() {
            running.extend(cold.pop_front().map(|(index, slice)| step(slice).map(move |result| (index, result))));
            // The first poll puts the read into the disk's queue.
            running.next().now_or_never().flatten()
        } else {
            running.next().await
        };
        let Some((index, result)) = finished else { continue };
        sources[index] = result.unwrap_or_else(|error| Source::Failed(Box::new(error)));
        if Instant::now() >= deadline {
            cold.clear();
        }
    }
}

/// Reserves memory for the records from the response budget. If only some is available, the response shrinks. If none
/// becomes available in time, it keeps only the records sent directly from files.
async fn reserve_memory(budget: &MemoryBudget, sources: &mut [Source]) -> Option<Charge> {
    let (mut total, mut first) = (0_usize, 0);
    for memory_bytes in sources.iter().map(Source::memory_bytes) {
        total += memory_bytes;
        if first == 0 {
            first = memory_bytes;
        }
    }
    if total <= goatq_net::ALLOWANCE {
        return None;
    }
    let reserved = match budget.try_charge_between(first, total) {
        Some(reserved) => Some(reserved),
        None => {
            // The others would stay in memory without a charge.
            trim_to_budget(sources, first, true);
            tokio::time::timeout(MEMORY_WAIT, budget.charge_or_overdraw(first)).await.ok().map(|charge| (first, charge))
        }
    };
    let granted = reserved.as_ref().map_or(0, |(bytes, _)| *bytes);
    if granted < total {
        trim_to_budget(sources, granted, reserved.is_some());
    }
    reserved.map(|(_, charge)| charge)
}

/// Keeps the first source that needs memory, plus as many others as fit in `bytes`.
fn trim_to_budget(sources: &mut [Source], bytes: usize, mut first: bool) {
    let mut remaining = bytes;
    for source in sources {
        let memory_bytes = source.memory_bytes();
        if memory_bytes == 0 {
            continue;
        }
        if first || memory_bytes <= remaining {
            remaining = remaining.saturating_sub(memory_bytes);
            first = false;
        } else {
            *source = Source::EMPTY;
        }
    }
}

/// Copies the small file ranges into one buffer. A range that has left the page cache remains a file range.
fn copy_small_ranges(sources: &mut [Source]) {
    let small = |source: &Source| if let Source::Copy(range, _) = source { range.len() } else { 0 };
    let total: u64 = sources.iter().map(small).sum();
    if total == 0 {
        return;
    }
    let mut buffer = Vec::with_capacity(usize::try_from(total).unwrap_or(0));
    let copied: Vec<bool> = sources
        .iter()
        .map(|source| match source {
            Source::Copy(range, _) => range.copy_cached(&mut buffer).unwrap_or(false),
            _ => false,
        })
        .collect();
    let mut rest = Bytes::from(buffer);
    for (source, copied) in sources.iter_mut().zip(copied) {
        if let Source::Copy(range, end_offset) = source {
            *source = match usize::try_from(range.len()) {
                Ok(len) if copied => Source::Memory(vec![rest.split_to(len)]),
                _ => Source::File(range.clone(), *end_offset),
            };
        }
    }
}

impl LocatedPartition {
    async fn into_result(
        self,
        node: &Node,
        source: Source,
        isolation: Isolation,
        filter: Option<&mut EmptyBatchFilter>,
    ) -> PartitionResult {
        match self.load(source, isolation, filter).await {
            Ok((records, aborted)) => {
                let counts = self.partition.counts();
                counts.fetch_requests.add(1);
                match isolation {
                    Isolation::LogEnd => record_replicated_bytes(node, &self.partition, records.len()),
                    _ => counts.bytes_out.add(records.len()),
                }
                PartitionResult {
                    error: ErrorCode::None,
                    high_watermark: self.high_watermark,
                    last_stable_offset: self.last_stable_offset,
                    log_start_offset: self.log_start_offset,
                    diverging: self.diverging,
                    preferred_replica: None,
                    aborted,
                    records,
                    watched: self.watched,
                    awaited: false,
                }
            }
            Err(error) => PartitionResult::failed(self.record_failure(&error)),
        }
    }

    async fn load(
        &self,
        source: Source,
        isolation: Isolation,
        filter: Option<&mut EmptyBatchFilter>,
    ) -> Result<(FetchedRecords, Option<Vec<AbortedTxn>>), PartitionReadError> {
        let (mut records, end) = match source {
            Source::File(range, end) | Source::Copy(range, end) => (FetchedRecords::File(range), Some(end)),
            Source::Memory(chunks) => (FetchedRecords::Memory(chunks), None),
            Source::Loaded(chunks) => (FetchedRecords::Disk(chunks), None),
            Source::Cold(_) => (FetchedRecords::default(), None),
            Source::Failed(error) => return Err(*error),
        };
        let is_read_committed = isolation == Isolation::LastStableOffset;
        match (filter, &mut records) {
            (Some(filter), FetchedRecords::Memory(chunks) | FetchedRecords::Disk(chunks)) => {
                let readable_end = if is_read_committed { self.last_stable_offset } else { self.high_watermark };
                filter.apply(&self.partition, self.start, readable_end, chunks).await;
            }
            (Some(filter), FetchedRecords::File(_)) => filter.has_records = true,
            (None, _) => {}
        }
        if !is_read_committed {
            return Ok((records, None));
        }
        let end = match &records {
            // The lookup may read old batches again, which only transactions are worth.
            FetchedRecords::Disk(chunks) if !spans(chunks).iter().any(|span| span.is_transactional) => None,
            FetchedRecords::Memory(chunks) | FetchedRecords::Disk(chunks) => next_offset_after(chunks),
            FetchedRecords::File(_) => end,
        };
        let aborted = match end.filter(|end| *end > self.start.offset) {
            Some(end) => self.partition.aborted_transactions(self.start.offset, end).await?,
            None => Vec::new(),
        };
        Ok((records, Some(aborted)))
    }

    /// Logs and counts a read failure, and returns the error code for the client.
    fn record_failure(&self, error: &PartitionReadError) -> ErrorCode {
        let (partition, offset) = (&self.partition, self.start.offset);
        // Retention may have deleted the records since they were located, which is not a fault.
        if !matches!(error, PartitionReadError::OutOfRange { .. }) {
            log_limited!(partition.log_limiter, error, ?partition, offset, %error, "failed to load records for Fetch; returning an error for the partition");
        }
        partition.counts().failed_fetch_requests.add(1);
        report_read_error(partition, error)
    }
}
