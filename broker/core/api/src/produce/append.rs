//! Appends one partition's records, in either stage, and counts the failures.

use std::sync::Arc;

use goatq_partition::validate::{AppendTime, QuickCheck, RefusalKind};
use goatq_partition::{AppendError, AppendPermit, Appended, ClientAppend, Partition, StagingTurn};
use goatq_protocol::ErrorCode;
use goatq_protocol::record::BatchHeader;
use goatq_protocol::wire::Records;
use goatq_runtime::telemetry::metrics::topics::TopicCounts;

use super::Acks;
use crate::RequestContext;
use crate::common::partition_error::append_code;

/// The bytes of a request beside its batches that the tail cache need not count.
const UNCOUNTED_BYTES: usize = 1024;

/// What the appends of one request share. Drop it after the last one.
pub(super) struct RequestAppends {
    pub(super) acks: Acks,
    pub(super) turn: StagingTurn,
    /// The bytes of the request that are not in an appended batch.
    unused_bytes: usize,
    first_partition: Option<Arc<Partition>>,
}

impl RequestAppends {
    pub(super) fn new(cx: &RequestContext, acks: Acks) -> Self {
        let bytes = usize::try_from(cx.size).unwrap_or(0);
        Self { acks, turn: StagingTurn::new(bytes), unused_bytes: bytes, first_partition: None }
    }

    pub(super) fn on_appended(&mut self, cx: &RequestContext, partition: &Arc<Partition>, bytes: usize) {
        cx.costs().produced.add(bytes as u64);
        self.unused_bytes = self.unused_bytes.saturating_sub(bytes);
        self.first_partition.get_or_insert_with(|| partition.clone());
    }
}

impl Drop for RequestAppends {
    /// A cached batch keeps its whole request in memory, so the tail cache must count the rest too.
    fn drop(&mut self) {
        if let Some(partition) = &self.first_partition
            && self.unused_bytes > UNCOUNTED_BYTES
        {
            partition.log().resources().charge_shared_buffer(self.unused_bytes);
        }
    }
}

pub(super) fn append_time(cx: &RequestContext) -> AppendTime {
    AppendTime { now_ms: cx.node.clock.wall_ms(), unchecked_ms: cx.node.clock.unchecked_ms() }
}

/// Returns the header of a partition's batch. Decoded records are one chunk. The append refuses a malformed header and
/// a second batch.
pub(super) fn batch_header(records: Option<&Records>) -> Option<BatchHeader> {
    BatchHeader::parse(records?.chunks().first()?).ok()
}

/// Appends one partition's records and counts failures in the metrics.
pub(super) fn append(
    permit: &AppendPermit,
    records: Option<Records>,
    append_options: ClientAppend,
    time: AppendTime,
    quick_check: Option<QuickCheck<'_>>,
) -> Result<Appended, AppendError> {
    let size = records.as_ref().map_or(0, Records::len);
    let appended = permit.append(records, append_options, time, quick_check, |_| true);
    appended.inspect_err(|error| count_failure(permit.counts(), error, size))
}

pub(super) fn needs_offload(error: &AppendError) -> bool {
    matches!(error, AppendError::Refused(refusal) if refusal.kind == RefusalKind::TakesLong)
}

/// Counts a refused append by Kafka's rules.
pub(super) fn count_failure(counts: &TopicCounts, error: &AppendError, size: usize) {
    use ErrorCode::{CorruptMessage, KafkaStorageError, MessageTooLarge, NotLeaderOrFollower, RecordListTooLarge};
    // These appends are retried: on an offload thread, or once the coordinator confirms the transaction.
    if needs_offload(error) || matches!(error, AppendError::NotInTransaction { .. }) {
        return;
    }
    if let AppendError::Refused(refusal) = error {
        match refusal.kind {
            RefusalKind::TooLarge => counts.bytes_rejected.add(size as u64),
            RefusalKind::Corrupt => counts.invalid_crc.add(1),
            RefusalKind::Magic => counts.invalid_magic.add(1),
            RefusalKind::Invalid if refusal.records.is_empty() => counts.invalid_offset_or_sequence.add(1),
            _ => {}
        }
    }
    match append_code(error) {
        CorruptMessage | KafkaStorageError | MessageTooLarge | NotLeaderOrFollower | RecordListTooLarge => {}
        _ => counts.failed_produce_requests.add(1),
    }
}
