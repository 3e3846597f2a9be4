//! The index of waiting records: two priority queues by time that keep their later entries on disk.
//!
//! When a heap is full, its later half is sorted and cut into blocks, and only each block's first time stays in
//! memory. A block returns to the heap when it holds the earliest entry. The caller writes and reads the blocks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use bytes::Bytes;

use super::entry::Entry;
use super::memory::map_bytes;

/// The most entries in a heap before it spills, and in a block.
const MAX_HEAP: usize = 16_384;
const MAX_BLOCK: usize = 128;

/// What a record waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Time,
    /// It is due, but its tenant has its share of the window.
    Turn,
}

/// Records that are already due come first.
pub(super) const WAITS: [Wait; 2] = [Wait::Turn, Wait::Time];

/// A block's place in the index file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Block {
    wait: Wait,
    /// The time and offset of the first entry.
    first: (i64, i64),
    pub(crate) position: u64,
    pub(crate) len: usize,
}

/// The entries that wait for the same thing.
#[derive(Debug, Default)]
struct Lane {
    heap: BinaryHeap<Reverse<(i64, Entry)>>,
    /// The slot and CRC of each block, by its first entry.
    blocks: BTreeMap<(i64, i64), (u32, u32)>,
}

#[derive(Debug)]
pub(crate) struct Index {
    /// By [`Wait`].
    lanes: [Lane; 2],
    free_slots: Vec<u32>,
    heap_limit: usize,
    block_entries: usize,
    /// Whether a heap may hold only a few blocks, to save memory.
    pub(super) spills_early: bool,
}

impl Index {
    /// Creates an index that spills at no more than `lookahead` entries.
    pub(super) fn new(lookahead: usize) -> Self {
        let heap_limit = lookahead.clamp(2, MAX_HEAP);
        let block_entries = (heap_limit / 4).clamp(1, MAX_BLOCK);
        Self { lanes: Default::default(), free_slots: Vec::new(), heap_limit, block_entries, spills_early: false }
    }

    fn lane(&self, wait: Wait) -> &Lane {
        &self.lanes[wait as usize]
    }

    fn lane_mut(&mut self, wait: Wait) -> &mut Lane {
        &mut self.lanes[wait as usize]
    }

    fn block_count(&self) -> usize {
        self.lanes.iter().map(|lane| lane.blocks.len()).sum()
    }

    pub(super) fn len(&self) -> usize {
        self.lanes.iter().map(|lane| lane.heap.len()).sum::<usize>() + self.block_count() * self.block_entries
    }

    pub(super) fn bytes(&self) -> usize {
        let of_lane = |lane: &Lane| lane.heap.capacity() * size_of::<(i64, Entry)>() + map_bytes(&lane.blocks);
        self.lanes.iter().map(of_lane).sum::<usize>() + size_of_val(&self.free_slots[..])
    }

    fn spill_limit(&self) -> usize {
        if self.spills_early { self.heap_limit.min(4 * MAX_BLOCK) } else { self.heap_limit }
    }

    pub(super) fn needs_spill(&self) -> bool {
        self.lanes.iter().any(|lane| lane.heap.len() >= self.spill_limit())
    }

    /// Returns false if the heap has grown well past its limit, as it does while the file cannot be written.
    pub(super) fn has_room(&self, wait: Wait) -> bool {
        self.lane(wait).heap.len() < 2 * self.spill_limit()
    }

    pub(crate) fn has_blocks(&self) -> bool {
        self.block_count() > 0
    }

    pub(super) fn push(&mut self, wait: Wait, entry: Entry) {
        self.lane_mut(wait).heap.push(Reverse((entry.wake_ms(), entry)));
    }

    /// Returns the time of the earliest entry, unless that entry is on disk.
    pub(super) fn next_ms(&self, wait: Wait) -> Option<i64> {
        let earliest = self.lane(wait).heap.peek().filter(|_| self.next_read_of(wait).is_none());
        earliest.map(|Reverse((wake_ms, _))| *wake_ms)
    }

    /// Removes the earliest entry if its time has come.
    pub(super) fn pop(&mut self, wait: Wait, now_ms: i64) -> Option<Entry> {
        self.next_ms(wait).filter(|wake_ms| *wake_ms <= now_ms)?;
        let heap = &mut self.lane_mut(wait).heap;
        if heap.len() < heap.capacity() / 4 {
            heap.shrink_to(2 * heap.len());
        }
        heap.pop().map(|Reverse((_, entry))| entry)
    }

    /// Returns the blocks to write. If writing fails, pass them to [`Self::restore`].
    pub(crate) fn spill(&mut self) -> Vec<(Block, Bytes)> {
        WAITS.into_iter().flat_map(|wait| self.spill_lane(wait)).collect()
    }

    fn spill_lane(&mut self, wait: Wait) -> Vec<(Block, Bytes)> {
        if self.lane(wait).heap.len() < self.spill_limit() {
            return Vec::new();
        }
        let mut entries = std::mem::take(&mut self.lane_mut(wait).heap).into_vec();
        entries.sort_unstable_by_key(|Reverse((wake_ms, entry))| (*wake_ms, entry.offset));
        let spilled = (entries.len() - self.spill_limit() / 2) / self.block_entries * self.block_entries;
        let (kept, spilled) = entries.split_at(entries.len() - spilled);
        self.lane_mut(wait).heap = kept.to_vec().into();
        let mut blocks = Vec::new();
        for chunk in spilled.chunks(self.block_entries) {
            let mut data = Vec::with_capacity(chunk.len() * Entry::ENCODED_LEN);
            chunk.iter().for_each(|Reverse((_, entry))| entry.encode(&mut data));
            let Reverse((wake_ms, Entry { offset, .. })) = chunk[0];
            let slot = self.free_slots.pop().unwrap_or(self.block_count() as u32);
            self.lane_mut(wait).blocks.insert((wake_ms, offset), (slot, crc32c::crc32c(&data)));
            blocks.push((self.block(wait, (wake_ms, offset), slot), data.into()));
        }
        blocks
    }

    /// Returns a block to read, if one holds the earliest entry of its lane.
    pub(crate) fn next_read(&self) -> Option<Block> {
        WAITS.into_iter().find_map(|wait| self.next_read_of(wait))
    }

    fn next_read_of(&self, wait: Wait) -> Option<Block> {
        let Lane { heap, blocks } = self.lane(wait);
        let (first, (slot, _)) = blocks.first_key_value()?;
        let is_earliest = heap.peek().is_none_or(|Reverse((wake_ms, entry))| *first < (*wake_ms, entry.offset));
        is_earliest.then(|| self.block(wait, *first, *slot))
    }

    /// Moves a block back into its heap. Returns false if `data` is not what was written.
    pub(crate) fn restore(&mut self, block: Block, data: &[u8]) -> bool {
        let blocks = &mut self.lane_mut(block.wait).blocks;
        let stored = blocks.get(&block.first).filter(|(_, crc)| *crc == crc32c::crc32c(data));
        let Some(&(slot, _)) = stored else { return false };
        blocks.remove(&block.first);
        self.free_slots.push(slot);
        if !self.has_blocks() {
            self.free_slots = Vec::new();
        }
        data.chunks(Entry::ENCODED_LEN).flat_map(Entry::decode).for_each(|entry| self.push(block.wait, entry));
        true
    }

    fn block(&self, wait: Wait, first: (i64, i64), slot: u32) -> Block {
        let len = self.block_entries * Entry::ENCODED_LEN;
        Block { wait, first, position: u64::from(slot) * len as u64, len }
    }
}
