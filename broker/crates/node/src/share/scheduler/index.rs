//! The index of waiting records: a priority queue by time that keeps its later entries on disk.
//!
//! When the heap is full, its later half is sorted and cut into blocks, and only each block's first time stays in
//! memory. A block returns to the heap when it holds the earliest entry. The caller writes and reads the blocks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use bytes::Bytes;

use super::entry::Entry;
use super::memory::map_bytes;

/// The most entries in the heap before it spills, and in a block.
const MAX_HEAP: usize = 16_384;
const MAX_BLOCK: usize = 128;

/// A block's place in the index file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Block {
    /// The time and offset of the first entry.
    first: (i64, i64),
    pub(crate) position: u64,
    pub(crate) len: usize,
}

#[derive(Debug)]
pub(crate) struct Index {
    heap: BinaryHeap<Reverse<(i64, Entry)>>,
    /// The slot and CRC of each block, by its first entry.
    blocks: BTreeMap<(i64, i64), (u32, u32)>,
    free_slots: Vec<u32>,
    heap_limit: usize,
    block_entries: usize,
    /// Whether the heap may hold only a few blocks, to save memory.
    pub(super) spills_early: bool,
}

impl Index {
    /// Creates an index that spills at no more than `lookahead` entries.
    pub(super) fn new(lookahead: usize) -> Self {
        let heap_limit = lookahead.clamp(2, MAX_HEAP);
        let block_entries = (heap_limit / 4).clamp(1, MAX_BLOCK);
        Self {
            heap: BinaryHeap::new(),
            blocks: BTreeMap::new(),
            free_slots: Vec::new(),
            heap_limit,
            block_entries,
            spills_early: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.heap.len() + self.blocks.len() * self.block_entries
    }

    pub(super) fn bytes(&self) -> usize {
        self.heap.capacity() * size_of::<(i64, Entry)>() + map_bytes(&self.blocks) + size_of_val(&self.free_slots[..])
    }

    fn spill_limit(&self) -> usize {
        if self.spills_early { self.heap_limit.min(4 * MAX_BLOCK) } else { self.heap_limit }
    }

    pub(super) fn needs_spill(&self) -> bool {
        self.heap.len() >= self.spill_limit()
    }

    pub(crate) fn has_blocks(&self) -> bool {
        !self.blocks.is_empty()
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.heap.push(Reverse((entry.wake_ms(), entry)));
    }

    /// Returns the time of the earliest entry, unless that entry is on disk.
    pub(super) fn next_ms(&self) -> Option<i64> {
        self.heap.peek().filter(|_| self.next_read().is_none()).map(|Reverse((wake_ms, _))| *wake_ms)
    }

    /// Removes the earliest entry if its time has come.
    pub(super) fn pop(&mut self, now_ms: i64) -> Option<Entry> {
        self.next_ms().filter(|wake_ms| *wake_ms <= now_ms)?;
        if self.heap.len() < self.heap.capacity() / 4 {
            self.heap.shrink_to(2 * self.heap.len());
        }
        self.heap.pop().map(|Reverse((_, entry))| entry)
    }

    /// Returns the blocks to write. If writing fails, pass them to [`Self::restore`].
    pub(crate) fn spill(&mut self) -> Vec<(Block, Bytes)> {
        if !self.needs_spill() {
            return Vec::new();
        }
        let mut entries = std::mem::take(&mut self.heap).into_vec();
        entries.sort_unstable_by_key(|Reverse((wake_ms, entry))| (*wake_ms, entry.offset));
        let spilled = (entries.len() - self.spill_limit() / 2) / self.block_entries * self.block_entries;
        let (kept, spilled) = entries.split_at(entries.len() - spilled);
        self.heap = kept.to_vec().into();
        let mut blocks = Vec::new();
        for chunk in spilled.chunks(self.block_entries) {
            let mut data = Vec::with_capacity(chunk.len() * Entry::ENCODED_LEN);
            chunk.iter().for_each(|Reverse((_, entry))| entry.encode(&mut data));
            let Reverse((wake_ms, Entry { offset, .. })) = chunk[0];
            let slot = self.free_slots.pop().unwrap_or(self.blocks.len() as u32);
            self.blocks.insert((wake_ms, offset), (slot, crc32c::crc32c(&data)));
            blocks.push((self.block((wake_ms, offset), slot), data.into()));
        }
        blocks
    }

    /// Returns the block to read, if one holds the earliest entry.
    pub(crate) fn next_read(&self) -> Option<Block> {
        let (first, (slot, _)) = self.blocks.first_key_value()?;
        let is_earliest = self.heap.peek().is_none_or(|Reverse((wake_ms, entry))| *first < (*wake_ms, entry.offset));
        is_earliest.then(|| self.block(*first, *slot))
    }

    /// Moves a block back into the heap. Returns false if `data` is not what was written.
    pub(crate) fn restore(&mut self, block: Block, data: &[u8]) -> bool {
        let stored = self.blocks.get(&block.first).filter(|(_, crc)| *crc == crc32c::crc32c(data));
        let Some(&(slot, _)) = stored else { return false };
        self.blocks.remove(&block.first);
        self.free_slots.push(slot);
        if self.blocks.is_empty() {
            self.free_slots = Vec::new();
        }
        data.chunks(Entry::ENCODED_LEN).flat_map(Entry::decode).for_each(|entry| self.push(entry));
        true
    }

    fn block(&self, first: (i64, i64), slot: u32) -> Block {
        let len = self.block_entries * Entry::ENCODED_LEN;
        Block { first, position: u64::from(slot) * len as u64, len }
    }
}
