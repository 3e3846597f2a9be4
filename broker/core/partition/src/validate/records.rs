//! Checks each record of a produced batch against the topic's rules.

use std::ops::RangeInclusive;

use goatq_config::TopicConfig;
use goatq_protocol::record::{NO_TIMESTAMP, RecordFault, RecordSummary};

use super::{AppendTime, Refusal, RefusalKind};

/// Most invalid records that are named per batch. A small compressed batch can hold millions.
pub(super) const MAX_RECORD_ERRORS: usize = 10_000;

/// The rules for the records of one batch, and the findings so far.
pub(super) struct RecordChecks {
    require_keys: bool,
    allowed_times: RangeInclusive<i64>,
    /// The producer set the timestamp type that only the broker may set.
    wrong_timestamp_type: bool,
    /// The largest timestamp, but at least -1, as Kafka stores it.
    pub(super) max_timestamp: i64,
    /// The offset deltas are 0, 1, 2, and so on.
    pub(super) consecutive: bool,
    errors: Vec<(i32, String)>,
    error_count: usize,
    has_timestamp_error: bool,
}

impl RecordChecks {
    pub(super) fn new(config: &TopicConfig, wrong_timestamp_type: bool, time: AppendTime) -> Self {
        let earliest = time.now_ms.min(time.unchecked_ms).saturating_sub(config.timestamp_before_max_ms);
        let latest = time.now_ms.max(time.unchecked_ms).saturating_add(config.timestamp_after_max_ms);
        Self {
            require_keys: config.compact,
            allowed_times: if config.log_append_time { i64::MIN..=i64::MAX } else { earliest..=latest },
            wrong_timestamp_type,
            max_timestamp: NO_TIMESTAMP,
            consecutive: true,
            errors: Vec::new(),
            error_count: 0,
            has_timestamp_error: false,
        }
    }

    #[inline]
    pub(super) fn check(&mut self, record: RecordSummary) {
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        self.consecutive &= record.offset_delta == record.index;
        let lacks_key = self.require_keys && !record.has_key;
        let out_of_range = record.timestamp != NO_TIMESTAMP && !self.allowed_times.contains(&record.timestamp);
        if lacks_key || out_of_range || self.wrong_timestamp_type {
            self.reject(record, lacks_key);
        }
    }

    /// Notes one error per record. A missing key takes precedence over the timestamp.
    #[cold]
    fn reject(&mut self, RecordSummary { index, timestamp, .. }: RecordSummary, lacks_key: bool) {
        self.error_count += 1;
        self.has_timestamp_error |= !lacks_key;
        if self.errors.len() == MAX_RECORD_ERRORS {
            return;
        }
        let message = if lacks_key {
            RecordFault::NullKey.to_string()
        } else if self.wrong_timestamp_type {
            "Invalid timestamp type in message. Producer should not set timestamp type to LogAppendTime.".to_owned()
        } else {
            let earliest = self.allowed_times.start();
            let latest = self.allowed_times.end();
            format!(
                "Timestamp {timestamp} of message with offset {index} is out of range. The timestamp should be within \
                 [{earliest}, {latest}]"
            )
        };
        self.errors.push((index, message));
    }

    /// Fails if any record was invalid. One invalid timestamp decides the error code of the batch.
    pub(super) fn finish(self) -> Result<Self, Refusal> {
        if self.errors.is_empty() {
            return Ok(self);
        }
        let show = |(index, message): &(i32, String)| format!("RecordError(batchIndex={index}, message='{message}')");
        let first = self.errors.iter().take(3).map(show).collect::<Vec<_>>().join(", ");
        let message = format!(
            "One or more records have been rejected due to {} record errors in total, and only showing the first \
             three errors at most: [{first}]",
            self.error_count
        );
        let kind = if self.has_timestamp_error { RefusalKind::Timestamp } else { RefusalKind::Invalid };
        Err(Refusal { kind, message, records: self.errors })
    }
}
