//! Checks a client's acknowledgements against the log's later contents.

use std::collections::BTreeMap;

use thiserror::Error;

/// A record's partition and offset.
pub type RecordPosition = (i32, i64);

/// A violated guarantee.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum Violation {
    /// An acknowledged value is not at its acknowledged offset.
    #[error("value {value} was acknowledged at {place:?}, but the log has {found:?}")]
    Lost {
        /// The value.
        value: u64,
        /// The expected position.
        place: RecordPosition,
        /// The value found there.
        found: Option<u64>,
    },
    /// A value from an idempotent producer appears twice.
    #[error("value {value} is at {first:?} and again at {second:?}")]
    Duplicate {
        /// The value.
        value: u64,
        /// The first position.
        first: RecordPosition,
        /// The second position.
        second: RecordPosition,
    },
    /// The offsets have a gap.
    #[error("partition {partition}: offset {offset} is missing")]
    Gap {
        /// The partition.
        partition: i32,
        /// The missing offset.
        offset: i64,
    },
    /// A record changed after it was read.
    #[error("{place:?} changed from {before} to {now}")]
    Changed {
        /// The position.
        place: RecordPosition,
        /// The earlier value.
        before: u64,
        /// The current value.
        now: u64,
    },
}

/// Tracks the acknowledgements and reads of unique values.
#[derive(Debug, Default)]
pub struct Ledger {
    acknowledged: BTreeMap<RecordPosition, u64>,
    read: BTreeMap<RecordPosition, u64>,
}

impl Ledger {
    /// Records that the broker acknowledged `value` at this position.
    pub fn acknowledge(&mut self, value: u64, place: RecordPosition) {
        self.acknowledged.insert(place, value);
    }

    /// How many values were acknowledged.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    /// Checks a full read of all partitions against the acknowledgements and the previous read.
    pub fn read_all(&mut self, records: impl IntoIterator<Item = (RecordPosition, u64)>) -> Result<(), Violation> {
        let now: BTreeMap<RecordPosition, u64> = records.into_iter().collect();
        let mut positions = BTreeMap::new();
        let mut previous: Option<RecordPosition> = None;
        for (&place, &value) in &now {
            if let Some(first) = positions.insert(value, place) {
                return Err(Violation::Duplicate { value, first, second: place });
            }
            if let Some(before) = previous.filter(|before| before.0 == place.0 && before.1 + 1 != place.1) {
                return Err(Violation::Gap { partition: place.0, offset: before.1 + 1 });
            }
            previous = Some(place);
        }
        for (&place, &value) in &self.acknowledged {
            let found = now.get(&place).copied();
            if found != Some(value) {
                return Err(Violation::Lost { value, place, found });
            }
        }
        for (&place, &before) in &self.read {
            match now.get(&place) {
                Some(&value) if value == before => {}
                Some(&value) => return Err(Violation::Changed { place, before, now: value }),
                None => return Err(Violation::Lost { value: before, place, found: None }),
            }
        }
        self.read = now;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger(acknowledged: &[(u64, RecordPosition)]) -> Ledger {
        let mut ledger = Ledger::default();
        acknowledged.iter().for_each(|&(value, place)| ledger.acknowledge(value, place));
        ledger
    }

    #[test]
    fn a_clean_history_passes() {
        let mut ledger = ledger(&[(1, (0, 0)), (3, (1, 0))]);
        assert_eq!(ledger.read_all([((0, 0), 1), ((0, 1), 2), ((1, 0), 3)]), Ok(()));
    }

    #[test]
    fn a_lost_value_is_found() {
        let lost = Violation::Lost { value: 2, place: (0, 1), found: None };
        assert_eq!(ledger(&[(1, (0, 0)), (2, (0, 1))]).read_all([((0, 0), 1)]), Err(lost));
    }

    #[test]
    fn a_duplicate_is_found() {
        let twice = Violation::Duplicate { value: 1, first: (0, 0), second: (0, 1) };
        assert_eq!(ledger(&[(1, (0, 0))]).read_all([((0, 0), 1), ((0, 1), 1)]), Err(twice));
    }

    #[test]
    fn a_gap_is_found() {
        let gap = Violation::Gap { partition: 0, offset: 1 };
        assert_eq!(ledger(&[]).read_all([((0, 0), 1), ((0, 2), 2)]), Err(gap));
    }

    #[test]
    fn a_record_that_changes_after_it_was_read_is_found() {
        let mut ledger = ledger(&[]);
        ledger.read_all([((0, 0), 1)]).unwrap();
        let changed = Violation::Changed { place: (0, 0), before: 1, now: 2 };
        assert_eq!(ledger.read_all([((0, 0), 2)]), Err(changed));
    }
}
