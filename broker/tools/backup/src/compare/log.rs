//! Reads a partition from its leader, with a consumer's requests.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use goatq_admin::consume::AbortedTransactions;
use goatq_admin::{Admin, AdminError, Result, Target, check, check_fetched, check_partition, offsets, single};
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use goatq_protocol::message::list_offsets::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use goatq_protocol::record::{Batch, BatchError, split};
use goatq_protocol::{ErrorCode, Uuid};
use tokio::time::{Instant, sleep};

use crate::calls::Leaders;
use crate::{Meter, copy, failed, transient};

/// How long a quota may withhold one batch. Kafka never sends one that exceeds ten seconds of the quota.
const THROTTLE_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy)]
pub(super) enum Bound {
    Start,
    LastStable,
    HighWatermark,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Isolation {
    /// Leaves out markers and aborted batches, and ends at the last stable offset.
    Committed,
    Uncommitted,
}

pub(super) enum Fetched {
    /// `next` is above the offset of the fetch.
    Batches { batches: Vec<Batch>, next: i64 },
    /// The log now starts at this higher offset.
    Deleted { start: i64 },
    /// The leader responds, but has not served the offset within the retry period.
    Stuck(AdminError),
}

pub(super) trait Log {
    async fn offset(&self, bound: Bound) -> Result<i64>;

    /// `offset` is below the end of the log.
    async fn fetch(&self, offset: i64, isolation: Isolation) -> Result<Fetched>;
}

/// Visits each batch at these offsets, also markers and aborted ones, while `visit` returns true.
pub(super) async fn scan(
    log: &impl Log,
    offsets: Range<i64>,
    visit: &mut dyn FnMut(&Batch) -> Result<bool>,
) -> Result<()> {
    let mut offset = offsets.start;
    while offset < offsets.end {
        match log.fetch(offset, Isolation::Uncommitted).await? {
            Fetched::Batches { batches, next } => {
                for batch in batches.iter().take_while(|batch| batch.header().base_offset < offsets.end) {
                    if !visit(batch)? {
                        return Ok(());
                    }
                }
                offset = next;
            }
            Fetched::Deleted { start } => offset = start,
            Fetched::Stuck(error) => return Err(error),
        }
    }
    Ok(())
}

pub(super) struct ClusterLog<'a> {
    pub(super) admin: &'a Admin,
    pub(super) leaders: &'a Leaders<'a>,
    pub(super) topic: &'a str,
    /// A [portable](Admin::portable) client does not send it.
    pub(super) topic_id: Uuid,
    pub(super) partition: i32,
    pub(super) fetch_bytes: i32,
    pub(super) meter: &'a Meter,
}

impl Log for ClusterLog<'_> {
    async fn offset(&self, bound: Bound) -> Result<i64> {
        let attempt = async |leader| self.list_offset(leader, bound).await;
        Box::pin(self.leaders.call(self.topic, self.partition, attempt)).await
    }

    async fn fetch(&self, offset: i64, isolation: Isolation) -> Result<Fetched> {
        let is_stuck = Cell::new(false);
        let attempt = async |leader| {
            let fetched = self.try_fetch(leader, offset, isolation == Isolation::Committed).await;
            is_stuck.set(matches!(fetched, Ok(Fetched::Stuck(_))));
            match fetched? {
                Fetched::Stuck(error) => Err(error),
                fetched => Ok(fetched),
            }
        };
        match Box::pin(self.leaders.call(self.topic, self.partition, attempt)).await {
            Err(error) if is_stuck.get() => Ok(Fetched::Stuck(error)),
            fetched => fetched,
        }
    }
}

impl ClusterLog<'_> {
    async fn list_offset(&self, leader: Target, bound: Bound) -> Result<i64> {
        let timestamp = if matches!(bound, Bound::Start) { EARLIEST_TIMESTAMP } else { LATEST_TIMESTAMP };
        let partitions = [(self.topic, vec![self.partition])].into();
        let request = offsets::request(partitions, timestamp, matches!(bound, Bound::LastStable));
        let found = single(single(self.admin.send(leader, &request, 7).await?.topics)?.partitions)?;
        check_partition(self.topic, self.partition, found.error_code, None)?;
        Ok(found.offset)
    }

    async fn try_fetch(&self, leader: Target, offset: i64, read_committed: bool) -> Result<Fetched> {
        let data = self.fetch_within_quota(leader, offset, read_committed).await?;
        let Err(error) = check_fetched(self.topic, self.partition, offset, data.error_code) else {
            return decode(data, offset, read_committed).map_err(failed);
        };
        match error.code {
            Some(ErrorCode::OffsetOutOfRange) => match self.list_offset(leader, Bound::Start).await? {
                start if start > offset => Ok(Fetched::Deleted { start }),
                _ => Ok(Fetched::Stuck(transient(format!("offset {offset} is out of range")))),
            },
            Some(ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage) => Ok(Fetched::Stuck(error)),
            _ => Err(error),
        }
    }

    /// A quota empties the whole response, so each further attempt asks for less.
    async fn fetch_within_quota(
        &self,
        leader: Target,
        fetch_offset: i64,
        read_committed: bool,
    ) -> Result<PartitionData> {
        let started = Instant::now();
        let mut max_bytes = self.fetch_bytes;
        while started.elapsed() < THROTTLE_TIMEOUT {
            let partition = self.partition;
            let partitions =
                vec![FetchPartition { partition, fetch_offset, partition_max_bytes: max_bytes, ..Default::default() }];
            let request = FetchRequest {
                max_wait_ms: copy::FETCH_WAIT_MS,
                min_bytes: 1,
                max_bytes,
                isolation_level: read_committed.into(),
                topics: vec![FetchTopic { topic: self.topic.into(), topic_id: self.topic_id, partitions }],
                ..Default::default()
            };
            let response = self.admin.send(leader, &request, copy::FETCH_VERSION).await?;
            check(response.error_code, None)?;
            let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
            let bytes = data.records.as_ref().map_or(0, |records| records.len());
            self.meter.advance(0, bytes as u64);
            if bytes > 0 || data.error_code != 0 || response.throttle_time_ms <= 0 {
                return Ok(data);
            }
            sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into()).min(THROTTLE_TIMEOUT)).await;
            max_bytes = (max_bytes / 4).max(1);
        }
        Err(failed(format!("a quota withholds offset {fetch_offset}; raise consumer_byte_rate, or lower --parallel")))
    }
}

/// Like a consumer, this trusts the broker's list of aborted transactions, so a wrong list shows as a difference.
fn decode(data: PartitionData, offset: i64, read_committed: bool) -> Result<Fetched, BatchError> {
    let mut aborted = AbortedTransactions::new(data.aborted_transactions);
    let mut batches = Vec::new();
    let mut next = offset;
    for batch in split(&data.records.unwrap_or_default().into_bytes()) {
        let batch = match batch {
            // Kafka may end a response in the middle of a batch.
            Err(BatchError::Truncated { .. }) => break,
            batch => batch?,
        };
        batch.verify_crc()?;
        let header = batch.header();
        let is_aborted = aborted.pass(header);
        if header.next_offset() <= next {
            continue;
        }
        next = header.next_offset();
        let is_hidden = header.is_control() || is_aborted;
        if !(read_committed && is_hidden) {
            batches.push(batch);
        }
    }
    if next == offset {
        return Ok(Fetched::Stuck(transient(format!("it returns nothing at offset {offset}"))));
    }
    Ok(Fetched::Batches { batches, next })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

    use super::*;

    #[test]
    fn a_response_that_does_not_advance_is_stuck() {
        let mut batch = BatchBuilder::new(BatchOptions { base_offset: 5, ..Default::default() });
        batch.push(NewRecord::default()).unwrap();
        let whole = batch.build().unwrap();
        let read = |bytes: &[u8], offset| {
            let records = Some(Bytes::copy_from_slice(bytes).into());
            decode(PartitionData { records, ..Default::default() }, offset, true).unwrap()
        };
        assert!(matches!(read(&[&whole[..], &whole[..20]].concat(), 0), Fetched::Batches { next: 6, .. }));
        assert!(matches!(read(&whole, 6), Fetched::Stuck(_)));
        assert!(matches!(read(&[], 0), Fetched::Stuck(_)));
    }
}
