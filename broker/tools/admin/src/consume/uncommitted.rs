//! Finds the records that a `read_committed` consumer does not get, so that people see them marked.
//!
//! A `read_uncommitted` fetch lists no aborted transactions, but it has the markers of most of its own. For each other
//! transaction, a small `read_committed` fetch at one of its records gives the outcome.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_protocol::message::fetch::{AbortedTransaction, PartitionData};
use goatq_protocol::record::{BatchHeader, split};
use serde::{Serialize, Serializer};
use tokio::time::timeout;

use super::{ConsumedRecord, Cursor, FetchLimits};
use crate::client::PROBE_TIMEOUT;
use crate::{Admin, check};

/// A lookup needs one batch, but nearby lookups share a fetch.
const LOOKUP_BYTES: usize = 256 << 10;
/// How long a repeated lookup waits for records that the broker must load from remote storage.
const LOAD_WAIT: Duration = Duration::from_millis(500);

/// Why a record of a transaction does not count as committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Uncommitted {
    Aborted,
    /// The record is at or after the last stable offset.
    Pending,
    /// No lookup has succeeded. `first_offset` is that of the transaction's first fetched record.
    Unknown {
        first_offset: i64,
    },
}

/// By partition and offset. `None` stands for a record that `read_committed` consumers get.
pub(crate) type Outcomes = BTreeMap<(i32, i64), Option<Uncommitted>>;

impl Uncommitted {
    pub fn name(self) -> &'static str {
        match self {
            Self::Aborted => "aborted",
            Self::Pending => "pending",
            Self::Unknown { .. } => "unknown",
        }
    }

    /// Completes a sentence whose subject is the record.
    pub fn predicate(self) -> &'static str {
        match self {
            Self::Aborted => "is from an aborted transaction",
            Self::Pending => "may be aborted, because its transaction or an earlier one is still open",
            Self::Unknown { .. } => "may be aborted, because the outcome of its transaction could not be read",
        }
    }

    /// Returns what to tell someone who sends `record` again.
    pub(crate) fn caution(self, record: &str) -> String {
        format!("{record} {}; a copy reaches read_committed consumers all the same", self.predicate())
    }
}

impl Serialize for Uncommitted {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// Follows the aborted transactions of a `read_committed` fetch through its batches.
pub struct AbortedTransactions {
    /// The next one is last.
    upcoming: Vec<AbortedTransaction>,
    producers: BTreeSet<i64>,
}

impl AbortedTransactions {
    pub fn new(listed: Option<Vec<AbortedTransaction>>) -> Self {
        let mut upcoming = listed.unwrap_or_default();
        upcoming.sort_by_key(|transaction| Reverse(transaction.first_offset));
        Self { upcoming, producers: BTreeSet::new() }
    }

    /// Takes each batch in turn, and returns whether it has aborted records.
    pub fn pass(&mut self, header: &BatchHeader) -> bool {
        while let Some(begun) = self.upcoming.pop_if(|transaction| transaction.first_offset <= header.last_offset()) {
            self.producers.insert(begun.producer_id);
        }
        if header.is_control() {
            self.producers.remove(&header.producer_id);
        }
        header.is_transactional() && self.producers.contains(&header.producer_id)
    }
}

/// Removes the offsets that a `read_committed` fetch decides or has passed, and adds the outcomes that it shows.
fn read_outcomes(data: PartitionData, offsets: &mut BTreeSet<i64>, outcomes: &mut Outcomes) {
    let partition = data.partition_index;
    for offset in offsets.split_off(&data.last_stable_offset) {
        outcomes.insert((partition, offset), Some(Uncommitted::Pending));
    }
    let mut aborted = AbortedTransactions::new(data.aborted_transactions);
    for batch in split(&data.records.unwrap_or_default().into_bytes()).map_while(Result::ok) {
        let header = batch.header();
        let outcome = aborted.pass(header).then_some(Uncommitted::Aborted);
        while let Some(&offset) = offsets.first()
            && offset <= header.last_offset()
        {
            offsets.remove(&offset);
            // Compaction may have removed the record's batch.
            if offset >= header.base_offset {
                outcomes.insert((partition, offset), outcome);
            }
        }
    }
}

impl Admin {
    /// Looks up the transactions whose outcome is unknown. A failure leaves it so, because the records are still of use.
    pub(crate) async fn resolve_transactions(&self, topic: &str, records: Vec<&mut ConsumedRecord>) {
        let mut wanted: BTreeMap<i32, BTreeSet<i64>> = BTreeMap::new();
        for record in &records {
            if let Some(Uncommitted::Unknown { first_offset }) = record.transaction {
                wanted.entry(record.partition).or_default().insert(first_offset);
            }
        }
        if wanted.is_empty() {
            return;
        }
        let mut outcomes = Outcomes::new();
        let _ = timeout(PROBE_TIMEOUT, Box::pin(self.look_up_outcomes(topic, wanted, &mut outcomes))).await;
        for record in records {
            if let Some(Uncommitted::Unknown { first_offset }) = record.transaction
                && let Some(outcome) = outcomes.get(&(record.partition, first_offset))
            {
                record.transaction = *outcome;
            }
        }
    }

    /// Adds the outcomes of the `wanted` offsets, except in a partition that fails. The caller limits the time.
    pub(crate) async fn look_up_outcomes(
        &self,
        topic: &str,
        mut wanted: BTreeMap<i32, BTreeSet<i64>>,
        outcomes: &mut Outcomes,
    ) {
        // The first fetch does not wait, because it may start after the last stable offset.
        let mut limits = FetchLimits { max_records: usize::MAX, max_bytes: LOOKUP_BYTES, wait: Duration::ZERO };
        loop {
            let mut next = BTreeMap::new();
            next.extend(wanted.iter().filter_map(|(partition, offsets)| Some((*partition, *offsets.first()?))));
            if next.is_empty() {
                return;
            }
            let cursor = Cursor { topic: topic.to_owned(), read_committed: true, next, ..Cursor::default() };
            let Ok(responses) = self.fetch_from_leaders(&cursor, limits, None, &mut None).await else { return };
            let mut asked = std::mem::take(&mut wanted);
            for data in responses {
                let partition = data.partition_index;
                if check(data.error_code, None).is_ok()
                    && let Some(mut offsets) = asked.remove(&partition)
                {
                    read_outcomes(data, &mut offsets, outcomes);
                    wanted.insert(partition, offsets);
                }
            }
            limits.wait = LOAD_WAIT;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use goatq_protocol::record::control::ControlRecordType;
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

    use super::super::decode_range;
    use super::*;

    fn batch(base_offset: i64, producer_id: i64, marker: Option<ControlRecordType>) -> Bytes {
        let mut builder = BatchBuilder::new(BatchOptions {
            base_offset,
            producer_id,
            transactional: producer_id >= 0,
            control: marker.is_some(),
            ..BatchOptions::default()
        });
        let key = marker.map_or([0; 4], ControlRecordType::to_key);
        builder.push(NewRecord { key: Some(&key), value: Some(&[0; 6]), ..NewRecord::default() }).unwrap();
        builder.build().unwrap()
    }

    /// Producer 1 aborts and then commits, around a record without a transaction. Producer 2 has no marker.
    fn log() -> Bytes {
        let batches = [
            batch(0, 1, None),
            batch(1, 2, None),
            batch(2, -1, None),
            batch(3, 1, None),
            batch(4, 1, Some(ControlRecordType::Abort)),
            batch(5, 1, None),
            batch(6, 2, None),
            batch(7, 1, Some(ControlRecordType::Commit)),
        ];
        batches.concat().into()
    }

    #[test]
    fn a_marker_decides_only_its_own_transaction() {
        let records = decode_range(0, Some(log().into()), 0..=7).unwrap();
        let found = Vec::from_iter(records.iter().map(|record| (record.offset, record.transaction)));
        let aborted = Some(Uncommitted::Aborted);
        let unknown = Some(Uncommitted::Unknown { first_offset: 1 });
        assert_eq!(found, [(0, aborted), (1, unknown), (2, None), (3, aborted), (5, None), (6, unknown)]);
    }

    #[test]
    fn a_lookup_claims_only_what_its_fetch_shows() {
        let data = PartitionData {
            last_stable_offset: 20,
            aborted_transactions: Some(vec![AbortedTransaction { producer_id: 1, first_offset: 0 }]),
            records: Some(log().slice(batch(0, 1, None).len()..).into()),
            ..Default::default()
        };
        let mut offsets = BTreeSet::from([0, 1, 3, 5, 19, 20]);
        let mut outcomes = Outcomes::new();
        read_outcomes(data, &mut offsets, &mut outcomes);
        let expected = [(1, None), (3, Some(Uncommitted::Aborted)), (5, None), (20, Some(Uncommitted::Pending))];
        assert_eq!(Vec::from_iter(outcomes), expected.map(|(offset, outcome)| ((0, offset), outcome)));
        assert_eq!(offsets, BTreeSet::from([19]));
    }
}
