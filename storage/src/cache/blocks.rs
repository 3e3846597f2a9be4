//! A bounded cache of index blocks. A lookup in a sealed segment's index reads a few blocks, mostly the same ones as
//! the previous lookup.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
};

use bytes::Bytes;
use parking_lot::Mutex;

/// A block's key: the file's content id ([`super::files::FileSlot::content_id`]) and the block number.
pub(crate) type BlockKey = (u64, u64);

/// The approximate bookkeeping cost of a cached block, in bytes.
const OVERHEAD: usize = 128;

#[derive(Default)]
struct Blocks {
    map: HashMap<BlockKey, (Bytes, bool)>,
    clock: VecDeque<BlockKey>,
    bytes: usize,
}

/// Index blocks of all logs of a directory.
pub(crate) struct BlockCache {
    limit: usize,
    blocks: Mutex<Blocks>,
}

impl fmt::Debug for BlockCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockCache").field("limit", &self.limit).field("bytes", &self.bytes()).finish()
    }
}

impl BlockCache {
    /// Creates a cache that holds up to `limit` bytes.
    pub(crate) fn new(limit: usize) -> BlockCache {
        BlockCache { limit, blocks: Mutex::default() }
    }

    pub(crate) fn get(&self, key: BlockKey) -> Option<Bytes> {
        let mut blocks = self.blocks.lock();
        let (content, used) = blocks.map.get_mut(&key)?;
        *used = true;
        Some(content.clone())
    }

    pub(crate) fn insert(&self, key: BlockKey, content: Bytes) {
        let cost = content.len() + OVERHEAD;
        let mut blocks = self.blocks.lock();
        if cost > self.limit || blocks.map.contains_key(&key) {
            return;
        }
        blocks.map.insert(key, (content, false));
        blocks.clock.push_back(key);
        blocks.bytes += cost;
        // CLOCK eviction needs at most two passes: the first clears the reference bits.
        for _ in 0..2 * blocks.clock.len() {
            if blocks.bytes <= self.limit {
                return;
            }
            let Some(candidate) = blocks.clock.pop_front() else { return };
            match blocks.map.get_mut(&candidate) {
                Some((_, used)) if *used => {
                    *used = false;
                    blocks.clock.push_back(candidate);
                }
                _ => {
                    if let Some((content, _)) = blocks.map.remove(&candidate) {
                        blocks.bytes -= content.len() + OVERHEAD;
                    }
                }
            }
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.blocks.lock().bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_within_its_limit_and_keeps_used_blocks() {
        let cache = BlockCache::new(10 * (100 + OVERHEAD));
        for block in 0..10 {
            cache.insert((1, block), Bytes::from(vec![0; 100]));
        }
        assert!(cache.get((1, 0)).is_some());
        for block in 10..19 {
            cache.insert((1, block), Bytes::from(vec![0; 100]));
            assert!(cache.bytes() <= 10 * (100 + OVERHEAD));
        }
        assert!(cache.get((1, 0)).is_some(), "a recently used block gets a second chance");
        assert!(cache.get((1, 1)).is_none());
        cache.insert((2, 0), Bytes::from(vec![0; 4000]));
        assert!(cache.get((2, 0)).is_none(), "bigger than the cache");
    }
}
