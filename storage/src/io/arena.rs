//! Memory for recent batches, in huge pages outside the heap.
//!
//! Batches are copied into *chunks* in the order of their arrival, and a chunk is reused once all of them are dropped.
//! Faulting in a new chunk can take milliseconds, so a background task does that, and an append that finds no chunk
//! does without. For the same reason, a chunk goes back to the system only when it is old or exceeds the limit.
//!
//! Batches that are smaller than a block have chunks of their own. Their logs take seconds to stage enough for a write,
//! and one staged batch in each chunk would keep all that a bulk load appends meanwhile.
//!
//! A large batch has the same alignment in its chunk as in its segment. A direct write then needs no copy of its whole
//! blocks.

use std::fmt;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::direct::ALIGNMENT;
use super::syscall::Pages;

const CHUNK_BYTES: usize = 2 << 20;
/// The chunks that are kept ready under load.
const SPARE_CHUNKS: usize = 4;
/// Evictions come in steps, so an eighth more chunks may exist, and at most this many. They stay free under load.
const SLACK_CHUNKS: usize = 12;
/// The arena looks for chunks after this many bytes within a tick. A nearly idle directory therefore has none.
const SUPPLY_INTERVAL_BYTES: usize = 1 << 20;

/// The gap that aligns a batch is at most its size divided by this.
const GAP_DIVISOR: usize = 8;

/// Batches and unused chunks are kept for this many calls of [`Arena::trim`].
pub(crate) const MAX_AGE_TICKS: usize = 30;

struct Chunk {
    pages: Pages,
    /// The tick at which it was last filled.
    used_at: usize,
}

#[derive(Default)]
struct Chunks {
    /// The rests of the chunks that are being filled, by [`size_class`].
    current: [Option<Pages>; 2],
    /// The rests of the chunks that hold batches.
    filled: Vec<Chunk>,
    free: Vec<Chunk>,
    ticks: usize,
    limit: usize,
    bytes_since_supply: usize,
    is_loaded: bool,
}

impl Chunks {
    fn count(&self) -> usize {
        self.current.iter().flatten().count() + self.filled.len() + self.free.len()
    }

    fn reclaim(&mut self) {
        self.free.extend(self.filled.extract_if(.., |chunk| chunk.pages.rejoin()));
    }

    fn replace_current(&mut self, class: usize, next: Option<Pages>) {
        let previous = std::mem::replace(&mut self.current[class], next);
        self.filled.extend(previous.map(|pages| Chunk { pages, used_at: self.ticks }));
    }

    fn needs_more(&self) -> bool {
        self.free.len() < SPARE_CHUNKS && self.count() < self.limit
    }

    /// Skips to the alignment of this file position, if a batch of `len` bytes is worth the gap. Returns the gap.
    fn align(&mut self, position: u64, len: usize) -> usize {
        let Some(current) = &mut self.current[size_class(len)] else { return 0 };
        let gap = (position as usize).wrapping_sub(current.as_ptr().addr()) % ALIGNMENT;
        if gap == 0 || gap > current.len().min(len / GAP_DIVISOR) {
            return 0;
        }
        current.split_to(gap).len()
    }

    /// Takes `len` bytes from one chunk, or from two. The first part holds at least a batch header.
    fn take(&mut self, len: usize) -> Option<(Pages, Option<Pages>)> {
        let class = size_class(len);
        if let Some(current) = self.current[class].as_mut().filter(|current| current.len() >= len) {
            return Some((current.split_to(len), None));
        }
        let mut next = self.free.pop()?.pages;
        let rest =
            self.current[class].as_mut().filter(|rest| rest.len() >= ALIGNMENT).map(|rest| rest.split_to(rest.len()));
        let start = next.split_to(len - rest.as_ref().map_or(0, |rest| rest.len()));
        self.replace_current(class, Some(next));
        Some(match rest {
            Some(rest) => (rest, Some(start)),
            None => (start, None),
        })
    }
}

fn size_class(len: usize) -> usize {
    usize::from(len >= ALIGNMENT)
}

/// A batch in the arena.
pub(crate) struct ArenaCopy {
    pub(crate) parts: [Bytes; 2],
    /// The unused bytes before it.
    pub(crate) gap: usize,
}

/// The chunks of one log directory. Responses to slow consumers can hold on to chunks, which count against the limit.
#[derive(Default)]
pub(crate) struct Arena {
    chunks: Mutex<Chunks>,
    needs_chunks: Notify,
}

impl fmt::Debug for Arena {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Arena").field("bytes", &self.bytes()).finish()
    }
}

impl Arena {
    pub(crate) fn set_limit(&self, bytes: u64) {
        let chunks = usize::try_from(bytes).unwrap_or(usize::MAX) / CHUNK_BYTES;
        self.chunks.lock().limit = chunks + chunks.div_ceil(8).min(SLACK_CHUNKS);
    }

    /// Returns the memory in use.
    pub(crate) fn bytes(&self) -> u64 {
        (self.chunks.lock().count() * CHUNK_BYTES) as u64
    }

    /// Copies a batch, given in two parts, that goes to `position` in its segment. Returns `None` if no memory is ready
    /// for it.
    pub(crate) fn copy(&self, [head, body]: [&[u8]; 2], position: u64) -> Option<ArenaCopy> {
        let (gap, (mut first, mut second)) = self.allocate(head.len() + body.len(), position)?;
        let mut rests = [head, body];
        for mut target in [&mut *first].into_iter().chain(second.as_deref_mut()) {
            for rest in &mut rests {
                let count = rest.len().min(target.len());
                target[..count].copy_from_slice(&rest[..count]);
                (target, *rest) = (&mut target[count..], &rest[count..]);
            }
        }
        Some(ArenaCopy { parts: [Bytes::from_owner(first), second.map(Bytes::from_owner).unwrap_or_default()], gap })
    }

    fn allocate(&self, len: usize, position: u64) -> Option<(usize, (Pages, Option<Pages>))> {
        if len > CHUNK_BYTES {
            return None;
        }
        let mut chunks = self.chunks.lock();
        chunks.bytes_since_supply += len;
        if chunks.bytes_since_supply >= SUPPLY_INTERVAL_BYTES {
            chunks.bytes_since_supply = 0;
            chunks.is_loaded = true;
            if chunks.free.len() < SPARE_CHUNKS {
                chunks.reclaim();
            }
            if chunks.needs_more() {
                self.needs_chunks.notify_one();
            }
        }
        // A trickle would otherwise fill one chunk per tick, and keep them all.
        let is_trickle = chunks.current.iter().all(Option::is_none) && !chunks.is_loaded;
        if is_trickle { None } else { Some((chunks.align(position, len), chunks.take(len)?)) }
    }

    /// Adds chunks as they are needed. Never returns, and blocks its thread for each chunk.
    pub(crate) async fn supply_loop(&self) {
        loop {
            self.needs_chunks.notified().await;
            self.supply();
        }
    }

    fn supply(&self) {
        while self.chunks.lock().needs_more() {
            let Ok(mut pages) = Pages::new(CHUNK_BYTES) else { return };
            pages.iter_mut().step_by(ALIGNMENT).for_each(|byte| *byte = 1);
            let mut chunks = self.chunks.lock();
            let used_at = chunks.ticks;
            chunks.free.push(Chunk { pages, used_at });
        }
    }

    /// Returns unused chunks to the system. Called about once a second, before the evictions of that second, so that a
    /// steady load reuses what those free.
    pub(crate) fn trim(&self) {
        let mut chunks = self.chunks.lock();
        chunks.bytes_since_supply = 0;
        let is_loaded = std::mem::take(&mut chunks.is_loaded);
        if !is_loaded {
            (0..chunks.current.len()).for_each(|class| chunks.replace_current(class, None));
        }
        chunks.ticks += 1;
        chunks.reclaim();
        chunks.free.sort_by_key(|chunk| chunk.used_at);
        let old = chunks.free.partition_point(|chunk| chunks.ticks - chunk.used_at > MAX_AGE_TICKS);
        let excess = chunks.count().saturating_sub(chunks.limit);
        let spare = chunks.free.len().saturating_sub(if is_loaded { SLACK_CHUNKS } else { 0 });
        let unused = Vec::from_iter(chunks.free.drain(..old.max(excess).min(spare)));
        // Unmapping takes time.
        drop(chunks);
        drop(unused);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    #[test]
    fn chunks_are_reused_only_after_their_batches_and_returned_when_idle() {
        let arena = Arena::default();
        arena.set_limit(14 << 20);
        assert!(arena.copy([b"a", b"b"], 0).is_none() && arena.bytes() == 0);
        let content = |number: usize| vec![number as u8; 1 + number * 7919 % 900_000];
        assert!(arena.copy([b"", &vec![0; SUPPLY_INTERVAL_BYTES]], 0).is_none());
        let mut held = VecDeque::new();
        for number in 0..200 {
            arena.supply();
            held.push_back((number, arena.copy([b"head", &content(number)], number as u64).unwrap().parts));
            // The first batch stays, as in the response to a stalled consumer.
            if held.len() > 5 {
                held.remove(1);
            }
            for (number, parts) in &held {
                assert!(parts.concat() == [&b"head"[..], &content(*number)].concat(), "batch {number}");
            }
        }
        held.truncate(1);
        let before = arena.bytes();
        (0..2).for_each(|_| arena.trim());
        assert_eq!(arena.bytes(), before, "the next load needs no new memory");
        arena.set_limit(2 << 20);
        arena.trim();
        assert_eq!(arena.bytes(), 4 << 20);
        (0..MAX_AGE_TICKS).for_each(|_| arena.trim());
        assert_eq!(arena.bytes(), 2 << 20);
        held.clear();
        arena.trim();
        assert_eq!(arena.bytes(), 0);
    }

    #[test]
    fn large_batches_are_aligned_as_in_their_segments() {
        let arena = Arena::default();
        arena.set_limit(16 << 20);
        let copy = |len: usize, position: u64| {
            arena.supply();
            arena.copy([b"", &vec![7; len]], position).unwrap()
        };
        arena.chunks.lock().is_loaded = true;
        copy(ALIGNMENT, 0);
        let mut split_batches = 0;
        for position in (0..100).map(|number| number * 7919) {
            let ArenaCopy { parts: [first, second], gap } = copy(70_000, position);
            // A rest of less than a block is not used, and the batch then begins the next chunk.
            let used = CHUNK_BYTES - arena.chunks.lock().current[1].as_ref().unwrap().len();
            if used == first.len() && second.is_empty() {
                continue;
            }
            assert!(gap < ALIGNMENT && first.as_ptr().addr() % ALIGNMENT == position as usize % ALIGNMENT);
            if !second.is_empty() {
                assert!((position as usize + first.len()).is_multiple_of(ALIGNMENT));
                split_batches += 1;
            }
        }
        assert!(split_batches > 0);
        assert!((0..100).all(|number| copy(8000, number * 7919).gap <= 1000));
    }

    #[test]
    fn small_batches_do_not_keep_the_chunks_of_a_bulk_load() {
        let arena = Arena::default();
        arena.set_limit(1 << 30);
        let large = vec![7; 1 << 20];
        let mut staged = Vec::new();
        for _ in 0..200 {
            arena.copy([b"", &large], 0);
            // An append reclaims chunks before it asks for more.
            arena.chunks.lock().reclaim();
            arena.supply();
            staged.push(arena.copy([b"", b"commit"], 0).unwrap());
        }
        assert!(arena.bytes() <= 16 << 20, "{}", arena.bytes());
    }

    #[test]
    fn held_batches_cannot_exceed_the_limit() {
        let arena = Arena::default();
        arena.set_limit(2 << 20);
        let copy = |_| {
            arena.supply();
            arena.copy([b"", &vec![7; 1 << 20]], 0)
        };
        assert_eq!((Vec::from_iter((0..20).filter_map(copy)).len(), arena.bytes()), (4, 4 << 20));
    }
}
