//! The message ids in a partition's deduplication window. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aws_lc_rs::digest::{SHA256, digest};
use goatq_config::queue::TopicQueue;
use goatq_runtime::resources::{Exhausted, Lease, Shortage};

/// The memory of an id in both collections.
const ID_BYTES: usize = 128;
/// The ids that each partition may hold, whatever the others use.
const RESERVED_IDS: usize = 64;
/// Up to this much, no id is refused or evicted, however low the limit is.
const MIN_BYTES: usize = 1 << 20;

/// 128 bits of a message id's SHA-256.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MessageId([u8; 16]);

impl MessageId {
    pub(super) fn new(id: &[u8]) -> Self {
        Self(digest(&SHA256, id).as_ref().first_chunk().copied().unwrap_or_default())
    }
}

/// Whether a record is a duplicate depends on how another producer's transaction ends.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("A record with the same goatq-message-id is in an open transaction of producer {0}; retry until it ends.")]
pub struct OpenTransaction(i64);

#[derive(Debug)]
struct FirstCopy {
    offset: i64,
    appended_ms: i64,
    /// The producer, while the record's transaction is open.
    transaction: Option<i64>,
}

/// Holds the ids of at most `queue.deduplication.max.records` offsets and one batch.
#[derive(Debug)]
pub(super) struct MessageIds {
    window_ms: i64,
    max_records: i64,
    first_copies: BTreeMap<MessageId, FirstCopy>,
    /// Ascending. An entry is stale if its id's first copy has another offset.
    by_offset: VecDeque<(i64, MessageId)>,
    /// The first offset with an id in each producer's open transaction.
    transactions: BTreeMap<i64, i64>,
    lease: Lease,
}

impl MessageIds {
    pub(super) fn new(config: &TopicQueue, lease: Lease) -> Self {
        Self {
            window_ms: config.deduplication_window_ms,
            max_records: config.deduplication_max_records,
            first_copies: BTreeMap::new(),
            by_offset: VecDeque::new(),
            transactions: BTreeMap::new(),
            lease,
        }
    }

    pub(super) fn contains(&self, id: &MessageId) -> bool {
        self.first_copies.contains_key(id)
    }

    /// Takes the offset deltas and ids of a batch, and returns the deltas of the duplicates. `transaction` is the
    /// producer of a transactional batch.
    pub(super) fn duplicates(
        &self,
        batch: &[(i64, MessageId)],
        transaction: Option<i64>,
        now_ms: i64,
    ) -> Result<Vec<i64>, OpenTransaction> {
        let mut in_batch = BTreeSet::new();
        let mut duplicates = Vec::new();
        for (delta, id) in batch {
            let first = self.first_copies.get(id).filter(|first| self.is_recent(first, now_ms));
            if let Some(other) = first.and_then(|first| first.transaction).filter(|open| Some(*open) != transaction) {
                return Err(OpenTransaction(other));
            }
            if first.is_some() || !in_batch.insert(id) {
                duplicates.push(*delta);
            }
        }
        Ok(duplicates)
    }

    /// Checks that there is memory for `count` more ids. They leave an eighth of the pool to the queues' consumers.
    pub(super) fn admit(&self, count: usize) -> Result<(), Exhausted> {
        let pool = self.lease.pool();
        let bytes = count * ID_BYTES;
        let has_room = count == 0
            || self.by_offset.len() + count <= RESERVED_IDS
            || bytes + pool.limit() / 8 <= pool.room(self.lease.holder())
            || pool.used() < MIN_BYTES;
        if has_room { Ok(()) } else { Err(pool.refuse(bytes)) }
    }

    /// Counts the ids after [`Self::insert`].
    pub(super) fn update_lease(&mut self) {
        self.lease.resize(self.by_offset.len() * ID_BYTES);
    }

    /// Evicts the oldest ids while the pool is over its limit. A new leader cannot refuse those in its log.
    pub(super) fn evict_excess(&mut self) {
        self.update_lease();
        let pool = self.lease.pool();
        let excess = pool.used().saturating_sub(pool.limits().hard.max(2 * MIN_BYTES)).div_ceil(ID_BYTES);
        let count = excess.min(self.by_offset.len().saturating_sub(RESERVED_IDS));
        pool.record(Shortage::Evicted, count as u64);
        for (offset, id) in self.by_offset.drain(..count) {
            if self.first_copies.get(&id).is_some_and(|first| first.offset == offset) {
                self.first_copies.remove(&id);
            }
        }
        self.update_lease();
    }

    /// Notes an appended record. Offsets must ascend.
    pub(super) fn insert(&mut self, id: MessageId, offset: i64, transaction: Option<i64>, appended_ms: i64) {
        self.first_copies.insert(id, FirstCopy { offset, appended_ms, transaction });
        self.by_offset.push_back((offset, id));
        if let Some(producer) = transaction {
            self.transactions.entry(producer).or_insert(offset);
        }
    }

    pub(super) fn end_transaction(&mut self, producer: i64, committed: bool) {
        let Some(start) = self.transactions.remove(&producer) else { return };
        for (_, id) in self.by_offset.iter().rev().take_while(|(offset, _)| *offset >= start) {
            match self.first_copies.get_mut(id).filter(|first| first.transaction == Some(producer)) {
                Some(first) if committed => first.transaction = None,
                Some(_) => drop(self.first_copies.remove(id)),
                None => {}
            }
        }
    }

    /// Forgets the ids that have left the window, by age or by distance from the log end.
    pub(super) fn expire(&mut self, log_end: i64, now_ms: i64) {
        while let Some((offset, id)) = self.by_offset.front() {
            if let Some(first) = self.first_copies.get(id).filter(|first| first.offset == *offset) {
                if self.is_recent(first, now_ms) && log_end - offset <= self.max_records {
                    break;
                }
                self.first_copies.remove(id);
            }
            self.by_offset.pop_front();
        }
        if self.by_offset.len() <= self.by_offset.capacity() / 4 {
            self.by_offset.shrink_to_fit();
        }
        self.update_lease();
    }

    fn is_recent(&self, first: &FirstCopy, now_ms: i64) -> bool {
        now_ms.saturating_sub(first.appended_ms) < self.window_ms
    }
}

#[cfg(test)]
mod tests {
    use goatq_runtime::resources::{Holder, Pool, Resource};

    use super::*;

    /// One id per letter.
    fn batch(ids: &str) -> Vec<(i64, MessageId)> {
        (0..).zip(ids.as_bytes().chunks(1).map(MessageId::new)).collect()
    }

    fn window(ids: &str, transaction: Option<i64>) -> MessageIds {
        let config = TopicQueue { deduplication_window_ms: 100, deduplication_max_records: 3, ..TopicQueue::default() };
        let mut known =
            MessageIds::new(&config, Pool::new(Resource::Queues, 2 * MIN_BYTES).force(&Holder::default(), 0));
        batch(ids).into_iter().for_each(|(offset, id)| known.insert(id, offset, transaction, offset));
        known
    }

    #[test]
    fn a_full_pool_refuses_new_ids_and_shortens_a_loaded_window() {
        let mut known = window("a", None);
        let pool = known.lease.pool().clone();
        (1..20_000_i64).for_each(|offset| known.insert(MessageId::new(&offset.to_be_bytes()), offset, None, 0));
        known.insert(MessageId::new(b"b"), 20_000, None, 0);
        known.evict_excess();
        assert_eq!((pool.used(), known.duplicates(&batch("ab"), None, 0)), (pool.limit(), Ok(vec![1])));
        assert!(known.admit(1).is_err() && known.admit(0).is_ok());
        known.expire(20_001, 100);
        assert_eq!((pool.used(), known.admit(1000)), (0, Ok(())));
    }

    #[test]
    fn the_window_ends_by_age_and_by_distance() {
        let mut known = window("abcd", None);
        known.expire(4, 3);
        assert_eq!(known.duplicates(&batch("abcxx"), None, 100), Ok(vec![1, 2, 4]));
        assert_eq!(known.duplicates(&batch("abcxx"), None, 101), Ok(vec![2, 4]));
        known.expire(4, 103);
        assert!(known.first_copies.is_empty() && known.by_offset.is_empty());
    }

    #[test]
    fn the_retry_of_an_aborted_record_starts_its_own_window() {
        let mut known = window("a", Some(7));
        assert_eq!(known.duplicates(&batch("a"), Some(7), 0), Ok(vec![0]));
        assert_eq!(known.duplicates(&batch("a"), Some(8), 0), Err(OpenTransaction(7)));
        known.end_transaction(7, false);
        assert_eq!(known.duplicates(&batch("a"), None, 0), Ok(vec![]));
        known.insert(MessageId::new(b"a"), 2, Some(7), 50);
        known.end_transaction(7, true);
        known.end_transaction(7, false);
        known.expire(5, 120);
        assert_eq!(known.duplicates(&batch("a"), None, 120), Ok(vec![0]));
    }
}
