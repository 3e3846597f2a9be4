//! The look-ahead window: the records in memory, and the order in which they are delivered.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::ops::Bound::{Excluded, Included};

use super::entry::Entry;
use super::memory::{map_bytes, set_bytes};
use super::unreadable::Unreadable;

/// The most keys whose first records wait in the index. Each takes about 60 bytes of memory.
const MAX_PARKED: usize = 2_000_000;

/// Priority, tenant and offset.
type Rank = (Reverse<u8>, u64, i64);

fn rank(entry: &Entry) -> Rank {
    (Reverse(entry.priority), entry.tenant, entry.offset)
}

#[derive(Debug, Default)]
pub(super) struct Window {
    entries: BTreeMap<i64, Entry>,
    /// The offsets of each key. Only a key's first may be delivered.
    keys: BTreeSet<(NonZeroU64, i64)>,
    /// The number of entries of each tenant.
    tenants: BTreeMap<u64, usize>,
    /// The keys of the records that wait in the index, by offset. Each is the first of its key.
    parked: BTreeMap<i64, NonZeroU64>,
    /// The records that may be delivered now.
    ready: BTreeSet<Rank>,
    /// The due and expiry times of unlocked records, with their offsets.
    alarms: BTreeSet<(i64, i64)>,
    /// Unlocked records whose expiry waits until the clock may decide on it.
    overdue: BTreeSet<i64>,
    /// The tenant that was served last, per priority.
    served: BTreeMap<u8, u64>,
    /// No record at these offsets becomes ready.
    pub(super) unreadable: Unreadable,
}

impl Window {
    pub(super) fn bytes(&self) -> usize {
        let keys = set_bytes(&self.keys) + map_bytes(&self.tenants) + map_bytes(&self.parked);
        map_bytes(&self.entries) + keys + set_bytes(&self.ready) + set_bytes(&self.alarms) + set_bytes(&self.overdue)
    }

    pub(super) fn entries(&self) -> &BTreeMap<i64, Entry> {
        &self.entries
    }

    /// Adds or replaces a record, without scheduling it.
    pub(super) fn insert(&mut self, entry: Entry) {
        self.keys.extend(entry.key.map(|key| (key, entry.offset)));
        self.parked.remove(&entry.offset);
        if self.entries.insert(entry.offset, entry).is_none() {
            *self.tenants.entry(entry.tenant).or_default() += 1;
        }
    }

    pub(super) fn count_of(&self, tenant: u64) -> usize {
        self.tenants.get(&tenant).copied().unwrap_or(0)
    }

    /// Returns whether a record may wait outside the window. One behind another of its key may not: when it falls due,
    /// it could not be delivered to make room.
    pub(super) fn may_park(&self, entry: &Entry) -> bool {
        let is_first = |key| self.first_of(key).is_none_or(|first| first >= entry.offset);
        entry.key.is_none_or(|key| is_first(key) && self.parked.len() < MAX_PARKED)
    }

    /// Removes a record that goes to the index. It continues to hold up its key.
    pub(super) fn park(&mut self, entry: &Entry) {
        self.remove_entry(entry.offset);
        self.keys.extend(entry.key.map(|key| (key, entry.offset)));
        self.parked.extend(entry.key.map(|key| (entry.offset, key)));
    }

    pub(super) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Removes a record, and returns the record that is now first of its key.
    pub(super) fn remove(&mut self, offset: i64) -> Option<Entry> {
        let key = match self.remove_entry(offset) {
            Some(entry) => entry.key?,
            None => self.parked.remove(&offset)?,
        };
        self.keys.remove(&(key, offset));
        self.first_entry_of(key)
    }

    /// Makes an unlocked record ready, or sets the alarm for when it is due. Returns whether it became ready.
    pub(super) fn schedule(&mut self, entry: &Entry, now_ms: i64) -> bool {
        if entry.expires_ms != i64::MAX {
            self.alarms.insert((entry.expires_ms, entry.offset));
        }
        if entry.due_ms > now_ms {
            self.alarms.insert((entry.due_ms, entry.offset));
            return false;
        }
        if self.unreadable.contains(entry.offset) {
            return false;
        }
        entry.key.is_none_or(|key| self.first_of(key) == Some(entry.offset)) && self.ready.insert(rank(entry))
    }

    /// Schedules a record as if it had no expiry time, until [`Self::resume_expiry`].
    pub(super) fn defer_expiry(&mut self, entry: &Entry, now_ms: i64) -> bool {
        self.overdue.insert(entry.offset);
        self.schedule(&Entry { expires_ms: i64::MAX, ..*entry }, now_ms)
    }

    pub(super) fn has_deferred_expiry(&self) -> bool {
        !self.overdue.is_empty()
    }

    /// Ends the deferral of the records that have expired by `expiry_ms`.
    pub(super) fn resume_expiry(&mut self, expiry_ms: i64) {
        self.overdue.retain(|offset| {
            let Some(entry) = self.entries.get(offset) else { return false };
            if entry.expires_ms <= expiry_ms {
                self.alarms.insert((entry.expires_ms, *offset));
            }
            entry.expires_ms > expiry_ms
        });
    }

    /// Returns the next record to deliver: of the highest priority, the next tenant's lowest offset.
    pub(super) fn peek(&self) -> Option<Entry> {
        let first = self.ready.first()?;
        let priority = first.0;
        let after = |tenant| (Excluded((priority, tenant, i64::MAX)), Included((priority, u64::MAX, i64::MAX)));
        let next_tenant = self.served.get(&priority.0).and_then(|tenant| self.ready.range(after(*tenant)).next());
        self.entries.get(&next_tenant.unwrap_or(first).2).copied()
    }

    /// Notes that a record is being delivered. It stays in the window, and holds up its key.
    pub(super) fn take(&mut self, entry: &Entry) {
        self.unschedule(entry);
        self.served.insert(entry.priority, entry.tenant);
    }

    fn first_entry_of(&self, key: NonZeroU64) -> Option<Entry> {
        self.entries.get(&self.first_of(key)?).copied()
    }

    /// Returns the next record of a record's key.
    pub(super) fn follower(&self, entry: &Entry) -> Option<Entry> {
        let key = entry.key?;
        let (_, offset) = self.keys.range((Excluded((key, entry.offset)), Included((key, i64::MAX)))).next()?;
        self.entries.get(offset).copied()
    }

    /// Iterates over the offsets of a record's key that come before it.
    pub(super) fn predecessors(&self, offset: i64) -> impl Iterator<Item = i64> {
        let key = self.entries.get(&offset).and_then(|entry| entry.key);
        key.into_iter().flat_map(move |key| self.keys.range((key, i64::MIN)..(key, offset))).map(|(_, offset)| *offset)
    }

    pub(super) fn next_alarm_ms(&self) -> Option<i64> {
        self.alarms.first().map(|(at_ms, _)| *at_ms)
    }

    /// Returns a record that has become due or has expired.
    pub(super) fn pop_alarm(&mut self, now_ms: i64) -> Option<Entry> {
        self.next_alarm_ms().filter(|at_ms| *at_ms <= now_ms)?;
        self.entries.get(&self.alarms.pop_first()?.1).copied()
    }

    pub(super) fn unschedule(&mut self, entry: &Entry) {
        self.ready.remove(&rank(entry));
        self.overdue.remove(&entry.offset);
        self.alarms.remove(&(entry.due_ms, entry.offset));
        self.alarms.remove(&(entry.expires_ms, entry.offset));
    }

    fn remove_entry(&mut self, offset: i64) -> Option<Entry> {
        let entry = self.entries.remove(&offset)?;
        self.unschedule(&entry);
        match self.tenants.get_mut(&entry.tenant) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.tenants.remove(&entry.tenant),
        }
        Some(entry)
    }

    fn first_of(&self, key: NonZeroU64) -> Option<i64> {
        self.keys.range((key, i64::MIN)..=(key, i64::MAX)).next().map(|(_, offset)| *offset)
    }
}
