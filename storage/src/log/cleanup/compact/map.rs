//! The cleaner's offset map: the latest offset of each key, in bounded memory.
//!
//! A key is represented by a 128-bit keyed hash: two SipHash values under a per-run secret. A client therefore cannot
//! craft a collision, and the chance of an accidental one is negligible.

use std::hash::{DefaultHasher, Hasher};

/// Size of a slot (hash and offset) in bytes.
const SLOT_BYTES: usize = 24;

/// Initial number of slots.
const INITIAL_SLOTS: usize = 1024;

/// Marks a free slot; offsets are not negative.
const FREE: i64 = -1;

#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: [u64; 2],
    offset: i64,
}

const EMPTY: Slot = Slot { hash: [0; 2], offset: FREE };

/// Maps each key to its latest offset.
#[derive(Debug)]
pub(crate) struct OffsetMap {
    slots: Vec<Slot>,
    used: usize,
    max_slots: usize,
    seed: u64,
    /// The highest offset scanned.
    latest: Option<i64>,
}

impl OffsetMap {
    /// Creates a map that uses no more than about `bytes` of memory.
    pub(crate) fn new(bytes: usize, seed: u64) -> OffsetMap {
        // The old and new tables coexist during a resize.
        let max_slots = (bytes / SLOT_BYTES * 2 / 3).max(16);
        OffsetMap { slots: vec![EMPTY; INITIAL_SLOTS.min(max_slots)], used: 0, max_slots, seed, latest: None }
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        [0x5bd1_e995, 0x27d4_eb2f].map(|half: u64| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u64(self.seed ^ half);
            hasher.write(key);
            hasher.finish()
        })
    }

    /// Returns the slot that holds the hash, or the free slot where it belongs.
    fn find(slots: &[Slot], hash: [u64; 2]) -> usize {
        let len = slots.len();
        let mut at = (hash[0] % len as u64) as usize;
        // The probe terminates because the table always has free slots.
        while slots[at].offset != FREE && slots[at].hash != hash {
            at = (at + 1) % len;
        }
        at
    }

    /// Records the offset of a key. Offsets must increase between calls. Returns false, changing nothing, if the map is
    /// full.
    pub(crate) fn put(&mut self, key: &[u8], offset: i64) -> bool {
        let hash = self.hash(key);
        let mut at = OffsetMap::find(&self.slots, hash);
        if self.slots[at].offset == FREE {
            if !self.reserve() {
                return false;
            }
            at = OffsetMap::find(&self.slots, hash);
            self.used += 1;
        }
        self.slots[at] = Slot { hash, offset };
        self.update_latest_offset(offset);
        true
    }

    /// Reserves space for one more key, keeping the load factor at or below 90%.
    fn reserve(&mut self) -> bool {
        if (self.used + 1) * 10 <= self.slots.len() * 9 {
            return true;
        }
        let len = (self.slots.len() * 2).min(self.max_slots);
        if len <= self.slots.len() {
            return false;
        }
        let mut slots = vec![EMPTY; len];
        for slot in self.slots.iter().filter(|slot| slot.offset != FREE) {
            let at = OffsetMap::find(&slots, slot.hash);
            slots[at] = *slot;
        }
        self.slots = slots;
        true
    }

    /// Records that the log has been scanned up to and including `offset`.
    pub(crate) fn update_latest_offset(&mut self, offset: i64) {
        self.latest = self.latest.max(Some(offset));
    }

    /// Returns the offset of the key's latest record.
    pub(crate) fn get(&self, key: &[u8]) -> Option<i64> {
        let slot = self.slots[OffsetMap::find(&self.slots, self.hash(key))];
        (slot.offset != FREE).then_some(slot.offset)
    }

    /// Returns the last offset that has been scanned.
    pub(crate) fn latest(&self) -> Option<i64> {
        self.latest
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn fills_up_within_its_memory_limit() {
        let mut map = OffsetMap::new(24_000, 1);
        let put = (0..10_000_i64).take_while(|offset| map.put(&offset.to_be_bytes(), *offset)).count();
        assert!((500..=667).contains(&put), "{put}");
        assert!(map.slots.len() * SLOT_BYTES <= 24_000);
        assert!(map.put(&0_i64.to_be_bytes(), 20_000), "an existing key needs no new slot");
        assert_eq!((map.get(&0_i64.to_be_bytes()), map.latest()), (Some(20_000), Some(20_000)));
    }

    proptest! {
        #[test]
        fn equals_a_plain_map(keys in proptest::collection::vec(0..300_u16, 0..2000), seed: u64) {
            let mut map = OffsetMap::new(1 << 20, seed);
            let mut model = HashMap::new();
            for (offset, key) in keys.iter().enumerate() {
                prop_assert!(map.put(&key.to_be_bytes(), offset as i64));
                model.insert(*key, offset as i64);
            }
            for key in 0..300_u16 {
                prop_assert_eq!(map.get(&key.to_be_bytes()), model.get(&key).copied());
            }
        }
    }
}
