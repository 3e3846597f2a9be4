//! Appends one partition's records, in either stage, and counts the failures.

use goatq_partition::validate::{AppendTime, QuickCheck, RefusalKind};
use goatq_partition::{AppendError, Appended, ClientAppend, Partition};
use goatq_protocol::ErrorCode;
use goatq_protocol::record::BatchHeader;
use goatq_protocol::wire::Records;
use goatq_runtime::telemetry::metrics::topics::TopicCounts;

use crate::common::partition_error::append_code;

/// Returns the header of a partition's batch. Decoded records are one chunk. The append refuses a malformed header and
/// a second batch.
pub(super) fn batch_header(records: Option<&Records>) -> Option<BatchHeader> {
    BatchHeader::parse(records?.chunks().first()?).ok()
}

/// Appends one partition's records and counts failures in the metrics.
pub(super) fn append(
    partition: &Partition,
    records: Option<Records>,
    append_options: ClientAppend,
    time: AppendTime,
    quick_check: Option<QuickCheck<'_>>,
) -> Result<Appended, AppendError> {
    let size = records.as_ref().map_or(0, Records::len);
    let appended = partition.append(records, append_options, time, quick_check, |_| true);
    appended.inspect_err(|error| count_failure(partition.counts(), error, size))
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
