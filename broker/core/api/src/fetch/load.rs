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
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::fetch::session::{Kind, SessionPartition};
use goatq_partition::{Partition, PartitionRead, PartitionReadError};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::EpochEndOffset;
use goatq_runtime::budget::{Charge, MemoryBudget};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_storage::io::IoClass;
use goatq_storage::log::{AbortedTxn, Batches, FileRange, LocatedBatches, LogSlice, ViewError};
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
    /// The response has no records of the partition.
    Empty,
    Memory(Batches),
    File(FileRange, Vec<AbortedTxn>),
    /// The copy of a small file range.
    Copied(Bytes, Vec<AbortedTxn>),
    Cold(LogSlice),
    Loaded(Batches),
    Failed(Box<PartitionReadError>),
}

impl From<ViewError> for Source {
    fn from(error: ViewError) -> Self {
        match error {
            // The client's next fetch reads the log as it is now.
            ViewError::LogChanged => Self::Empty,
            ViewError::Failed(error) => Self::Failed(Box::new(error.into())),
        }
    }
}

impl Source {
    /// Completes a read whose batches are in memory.
    async fn of(slice: LogSlice) -> Self {
        if slice.in_memory().is_none() {
            return Self::Cold(slice);
        }
        slice.batches().await.map_or_else(Self::from, Self::Memory)
    }

    /// Returns the file range if it is small enough to copy.
    fn small_range(&self) -> Option<&FileRange> {
        match self {
            Self::File(range, _) if range.len() <= MAX_COPY_BYTES => Some(range),
            _ => None,
        }
    }

    /// Returns the bytes of memory the records occupy until they are sent.
    fn memory_bytes(&self) -> usize {
        match self {
            Self::Memory(batches) | Self::Loaded(batches) => batches.len(),
            Self::Empty | Self::Failed(_) => 0,
            Self::File(..) => self.small_range().map_or(0, |range| range.len() as usize),
            Self::Copied(bytes, _) => bytes.len(),
            Self::Cold(slice) => slice.max_len(),
        }
    }
}

impl FetchOperation<'_> {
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
            let (part, slice) = plan(partition, read, start, params.follower.is_some(), diverging, watched);
            parts.push((requested, log_start, preferred_replica, part));
            sources.push(if let Some(slice) = slice { Source::of(slice).await } else { Source::Empty });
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
        resolve_cold(&mut sources, turn, |slice| async { Ok(Source::Loaded(slice.batches().await?)) }).await;
        let mut results = Vec::with_capacity(parts.len());
        for ((requested, log_start_offset, preferred_replica, part), source) in parts.into_iter().zip(sources) {
            let result = match part {
                Ok(part) => {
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
) -> (Result<LocatedPartition, ErrorCode>, Option<LogSlice>) {
    let (partition, read) = match (partition, read) {
        (Ok(partition), Ok(read)) => (partition, read),
        (Err(error), _) | (_, Err(error)) => return (Err(error), None),
    };
    let PartitionRead { high_watermark, last_stable_offset, log_start_offset, slice, .. } = read;
    let part =
        LocatedPartition { partition, start, watched, diverging, high_watermark, last_stable_offset, log_start_offset };
    let class = match is_follower {
        false => IoClass::Consumer,
        true if part.partition.is_moving() => IoClass::Move,
        true => IoClass::Follower,
    };
    (Ok(part), slice.map(|slice| slice.scheduled(class)))
}

/// With `is_filtered`, an [`EmptyBatchFilter`] gets to see any empty batches.
async fn locate(slice: LogSlice, is_filtered: bool) -> Result<Source, ViewError> {
    Ok(match slice.locate_batches(is_filtered).await? {
        LocatedBatches::Cached(range, aborted) => Source::File(range, aborted),
        LocatedBatches::Uncached(slice) => Source::of(slice).await,
    })
}

/// Keeps a second's worth of cold sources, because the connection delays a response no longer than that.
fn limit_to_catch_up_rate(node: &Node, sources: &mut [Source]) {
    let mut cold = sources.iter_mut().filter(|source| matches!(source, Source::Cold(_)));
    let Some(mut bytes) = cold.next().map(|first| first.memory_bytes()) else { return };
    let rate @ 1.. = node.config.current().fetch.catch_up_rate as usize else { return };
    for source in cold {
        bytes += source.memory_bytes();
        if bytes > rate {
            *source = Source::Empty;
        }
    }
}

/// Replaces each cold source with the result of `step`, or with nothing once [`LogSlice::DISK_WAIT`] has passed.
/// `turn` selects the first one.
async fn resolve_cold<F>(sources: &mut [Source], turn: u32, step: impl Fn(LogSlice) -> F)
where
    F: Future<Output = Result<Source, ViewError>>,
{
    let mut cold = VecDeque::new();
    for (index, source) in sources.iter_mut().enumerate() {
        match std::mem::replace(source, Source::Empty) {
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
        sources[index] = result.unwrap_or_else(Source::from);
        if Instant::now() >= deadline {
            cold.clear();
        }
    }
}

/// Reserves memory for the records from the response budget. If only some is available, the response shrinks. If none
/// becomes available in time, it keeps only the records sent directly from files.
async fn reserve_memory(budget: &MemoryBudget, sources: &mut [Source]) -> Option<Charge> {
    let mut total = 0_usize;
    let mut first = 0;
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
            *source = Source::Empty;
        }
    }
}

/// Copies the small file ranges into one buffer. A range that has left the page cache remains a file range.
fn copy_small_ranges(sources: &mut [Source]) {
    let total: u64 = sources.iter().filter_map(Source::small_range).map(FileRange::len).sum();
    if total == 0 {
        return;
    }
    let mut buffer = Vec::with_capacity(usize::try_from(total).unwrap_or(0));
    let copied: Vec<bool> = sources
        .iter()
        .map(|source| source.small_range().is_some_and(|range| range.copy_cached(&mut buffer).unwrap_or(false)))
        .collect();
    let mut rest = Bytes::from(buffer);
    for (source, copied) in sources.iter_mut().zip(copied) {
        if copied && let Source::File(range, aborted) = source {
            *source = Source::Copied(rest.split_to(range.len() as usize), std::mem::take(aborted));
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
        match self.records(source, isolation, filter).await {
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
                    aborted: (isolation == Isolation::LastStableOffset).then_some(aborted),
                    records,
                    watched: self.watched,
                    awaited: false,
                }
            }
            Err(error) => PartitionResult::failed(self.record_failure(&error)),
        }
    }

    /// Returns the records to send, and their aborted transactions.
    async fn records(
        &self,
        source: Source,
        isolation: Isolation,
        mut filter: Option<&mut EmptyBatchFilter>,
    ) -> Result<(FetchedRecords, Vec<AbortedTxn>), PartitionReadError> {
        if let Some(filter) = &mut filter {
            filter.has_records |= matches!(source, Source::File(..) | Source::Copied(..));
        }
        let is_from_disk = matches!(source, Source::Loaded(_));
        let batches = match source {
            Source::File(range, aborted) => return Ok((FetchedRecords::File(range), aborted)),
            Source::Copied(bytes, aborted) => return Ok((FetchedRecords::Memory(vec![bytes]), aborted)),
            Source::Failed(error) => return Err(*error),
            Source::Memory(batches) | Source::Loaded(batches) => batches,
            Source::Empty | Source::Cold(_) => Batches::new(Vec::new(), self.start.offset),
        };
        let aborted = batches.aborted().to_vec();
        let is_read_committed = isolation == Isolation::LastStableOffset;
        let readable_end = if is_read_committed { self.last_stable_offset } else { self.high_watermark };
        let chunks = match filter {
            Some(filter) => filter.apply(&self.partition, self.start, readable_end, batches).await,
            None => batches.into_wire(),
        };
        Ok((if is_from_disk { FetchedRecords::Disk(chunks) } else { FetchedRecords::Memory(chunks) }, aborted))
    }

    /// Logs and counts a read failure, and returns the error code for the client.
    fn record_failure(&self, error: &PartitionReadError) -> ErrorCode {
        let partition = &self.partition;
        let offset = self.start.offset;
        log_limited!(partition.log_limiter, error, ?partition, offset, %error, "failed to load records for Fetch; returning an error for the partition");
        partition.counts().failed_fetch_requests.add(1);
        report_read_error(partition, error)
    }
}
