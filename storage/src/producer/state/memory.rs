//! Adds, expires and evicts a log's producers, and reports each change to the node's account.

use std::sync::Arc;

use super::{Producer, ProducerState};
use crate::producer::account::{ENTRY_BYTES, EntryEvent, ProducerAccount, ProducerEntry, RETRY_WINDOW};

/// Above this number of producers, a log evicts those that can no longer retry. This keeps snapshots small.
const SOFT_MAX_PRODUCERS: usize = 100_000;
/// Above this number, it evicts others too. Their snapshot must stay within the size that is accepted.
const MAX_PRODUCERS: usize = 400_000;
/// A log checks these limits whenever its producers reach a multiple of this number.
const EVICTION_STEP: usize = 10_000;

// Ascending IDs leave the map's nodes half full.
const _: () = assert!(size_of::<Producer>() + 40 <= ENTRY_BYTES);

impl Producer {
    fn entry(&self, id: i64) -> ProducerEntry {
        let has_several_batches = self.batches.len() > 1;
        ProducerEntry { id, active_secs: self.active_secs, timestamp: self.last_timestamp, has_several_batches }
    }
}

impl ProducerState {
    /// Moves the entries to another account. They count as active now, because record timestamps do not show when a
    /// batch was sent.
    pub(crate) fn set_account(&mut self, account: Option<Arc<dyn ProducerAccount>>) {
        if let Some(old) = std::mem::replace(&mut self.account, account) {
            self.iter().for_each(|(id, producer)| old.record(producer.entry(id), EntryEvent::Removed));
        }
        let Some(account) = &self.account else { return };
        for (id, producer) in &mut self.producers {
            producer.active_secs = account.now_secs();
            account.record(producer.entry(*id), EntryEvent::Loaded);
        }
    }

    fn now_secs(&self) -> u64 {
        self.account.as_ref().map_or(0, |account| account.now_secs())
    }

    pub(super) fn store(&mut self, id: i64, mut producer: Box<Producer>) {
        producer.active_secs = self.now_secs();
        producer.idle_since_ms = None;
        self.min_idle_since_ms = None;
        let entry = producer.entry(id);
        let event = match self.producers.insert(id, producer).map(|old| old.entry(id)) {
            Some(old) if old.active_secs == entry.active_secs && old.has_several_batches => return,
            Some(_) => EntryEvent::Written,
            None => EntryEvent::Created,
        };
        if let Some(account) = &self.account {
            account.record(entry, event);
        }
        if event == EntryEvent::Created && self.len() > SOFT_MAX_PRODUCERS && self.len().is_multiple_of(EVICTION_STEP) {
            self.evict_excess();
        }
    }

    fn evict_excess(&mut self) {
        let now_secs = self.now_secs();
        let may_retry = |entry: ProducerEntry| entry.active_secs + RETRY_WINDOW.as_secs() >= now_secs;
        let rank = |entry: ProducerEntry| {
            (may_retry(entry) && entry.has_several_batches, entry.active_secs, entry.timestamp, entry.id)
        };
        let capacity = self.account.as_ref().map_or(0, |account| account.capacity());
        let required = self.len().saturating_sub(capacity.clamp(SOFT_MAX_PRODUCERS, MAX_PRODUCERS));
        let idle = self.evictable().filter(|entry| !may_retry(*entry)).count().min(self.len() - SOFT_MAX_PRODUCERS);
        // Whole steps, so that the next check is a step away.
        let count = required.next_multiple_of(EVICTION_STEP).max(idle - idle % EVICTION_STEP);
        if count == 0 {
            return;
        }
        let mut ranks: Vec<_> = self.evictable().map(rank).collect();
        if count < ranks.len() {
            let first_kept = *ranks.select_nth_unstable(count).1;
            let evicted = self.evict(|entry| rank(entry) < first_kept);
            self.account.iter().for_each(|account| account.count_evictions(evicted));
        }
    }

    fn evictable(&self) -> impl Iterator<Item = ProducerEntry> {
        self.iter().filter(|(_, producer)| producer.txn_first_offset.is_none()).map(|(id, producer)| producer.entry(id))
    }

    /// Offers each producer without an open transaction to `select`. Removes the selected ones and returns their number.
    pub(crate) fn evict(&mut self, mut select: impl FnMut(ProducerEntry) -> bool) -> usize {
        self.remove_if(|id, producer| select(producer.entry(id)))
    }

    fn remove_if(&mut self, mut select: impl FnMut(i64, &Producer) -> bool) -> usize {
        let before = self.len();
        self.producers.retain(|id, producer| {
            let is_evicted = producer.txn_first_offset.is_none() && select(*id, producer);
            if is_evicted && let Some(account) = &self.account {
                account.record(producer.entry(*id), EntryEvent::Removed);
            }
            !is_evicted
        });
        before - self.len()
    }

    /// Lets the entries that a start has loaded expire from their timestamps. Otherwise each start would renew them.
    pub(crate) fn date_by_timestamps(&mut self) {
        for producer in self.producers.values_mut().filter(|producer| producer.last_timestamp >= 0) {
            producer.idle_since_ms = Some(producer.last_timestamp);
        }
    }

    /// Expires producers that have no open transaction and have not written for `expiration_ms`. Returns their number.
    ///
    /// A batch with old timestamps may just have been sent, and its retry must not be stored twice. So an entry that
    /// has no date yet counts from the log's last append at the earliest.
    pub(crate) fn expire(&mut self, now_ms: i64, last_append_ms: i64, expiration_ms: i64) -> usize {
        let is_expired = |since_ms: i64| now_ms.saturating_sub(since_ms) >= expiration_ms;
        if self.min_idle_since_ms.is_some_and(|since_ms| !is_expired(since_ms)) {
            return 0;
        }
        for producer in self.producers.values_mut().filter(|producer| producer.idle_since_ms.is_none()) {
            // The search for hanging transactions needs a timestamp.
            if producer.last_timestamp < 0 {
                producer.last_timestamp = last_append_ms;
            }
            producer.idle_since_ms = Some(producer.last_timestamp.max(last_append_ms));
        }
        let expired = self.remove_if(|_, producer| producer.idle_since_ms.is_some_and(is_expired));
        self.min_idle_since_ms = self.iter().filter_map(|(_, producer)| producer.idle_since_ms).min();
        expired
    }
}

impl Drop for ProducerState {
    fn drop(&mut self) {
        self.set_account(None);
    }
}
