//! The tail cache keeps the most recently appended batches in memory. Direct writes leave nothing in the page cache,
//! so this takes its place.
//!
//! All logs of a directory share one budget. Each cached batch is stamped with its position in the stream of all
//! appended bytes ([`TailBudget`]). A batch that falls too far behind the head of that stream is evicted, either by
//! its own log on the next append or read, or by a sweep over all logs. Buffers that arrived together (and may share an
//! allocation) are therefore evicted together.
//!
//! Batches in the [`Arena`] may use the whole budget until their log's [`Readers`] have them. Fresh memory costs CPU
//! time, so others reuse a small part. Batches outside the arena are in the page cache too, or came during a light
//! load. They stay in the producers' buffers, and only serve readers near the log end.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use goatq_protocol::record::Batch;
use parking_lot::Mutex;

use super::readers::Readers;
use crate::io::arena::{Arena, ArenaCopy, MAX_AGE_TICKS};

/// Batches up to this size are copied into their own allocation, so that a small slice does not pin a large request
/// buffer.
const COPY_BYTES: usize = 4096;

/// Outside the arena, a log keeps this many bytes, and none once as many have been appended without a read.
const NEAR_END_BYTES: u64 = 4 << 20;

/// Approximate bookkeeping overhead of a cached batch, in bytes.
pub(crate) const OVERHEAD: u64 = 160;

/// Batches outside the arena or that no reader awaits may use a quarter of the budget, up to this size. Memory pressure
/// leaves as much.
const BASE_BYTES: u64 = 64 << 20;

/// Batches in the arena wait this many ticks for a reader that has paused. Others go after [`MAX_AGE_TICKS`].
const MAX_PAUSE_TICKS: usize = 600;

/// The bytes of a batch, in the memory where they may stay.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    pub(crate) chunks: [Bytes; 2],
    is_in_arena: bool,
    /// The bytes of the arena that were skipped to align it.
    gap: usize,
}

/// The memory budget shared by all tail caches of a directory, tracked as a position in the stream of appended bytes.
#[derive(Debug)]
pub(crate) struct TailBudget {
    pub(crate) arena: Arena,
    configured: u64,
    limit: AtomicU64,
    front: AtomicU64,
    /// The front at each of the last ticks, newest first.
    fronts: Mutex<VecDeque<u64>>,
    /// Batches up to this stamp are too old, unless a reader awaits them.
    expired: AtomicU64,
    /// Batches and reads up to this stamp are too old in any case.
    abandoned: AtomicU64,
}

impl TailBudget {
    pub(crate) fn new(limit: u64) -> TailBudget {
        let arena = Arena::default();
        arena.set_limit(limit);
        let [front, expired, abandoned] = [0; 3].map(AtomicU64::new);
        TailBudget {
            arena,
            configured: limit,
            limit: limit.into(),
            front,
            fronts: Mutex::default(),
            expired,
            abandoned,
        }
    }

    fn base(&self) -> u64 {
        (self.configured / 4).min(BASE_BYTES)
    }

    pub(crate) fn limit(&self) -> u64 {
        self.limit.load(Ordering::Relaxed)
    }

    /// Sets the limit to the memory in use plus `spare`. Returns whether a sweep of all tail caches is due.
    pub(crate) fn resize(&self, spare: i64) -> bool {
        let limit = self.arena.bytes().saturating_add_signed(spare).clamp(self.base(), self.configured);
        self.arena.set_limit(limit);
        self.limit.swap(limit, Ordering::Relaxed) > limit
    }

    /// Prepares a batch for staging and caching. It goes to `position` in its segment.
    pub(crate) fn hold(&self, batch: &Batch, position: u64, uses_page_cache: bool) -> Held {
        match if uses_page_cache { None } else { self.arena.copy(batch.chunks(), position) } {
            Some(ArenaCopy { parts, gap }) => Held { chunks: parts, is_in_arena: true, gap },
            None => owned(batch.to_chunks()),
        }
    }

    /// Returns the bytes that have been appended to all logs.
    fn front(&self) -> u64 {
        self.front.load(Ordering::Relaxed)
    }

    /// Returns the stamp up to which a log's batches must be evicted.
    fn floor(&self, uses_whole_budget: bool) -> u64 {
        let (depth, too_old) =
            if uses_whole_budget { (self.limit(), &self.abandoned) } else { (self.base(), &self.expired) };
        self.front().saturating_sub(depth).max(too_old.load(Ordering::Relaxed))
    }

    /// Ages the cached batches. Called about once a second. Returns whether a sweep of all tail caches is due.
    pub(crate) fn tick(&self) -> bool {
        let mut fronts = self.fronts.lock();
        fronts.push_front(self.front());
        fronts.truncate(MAX_PAUSE_TICKS + 1);
        let floor = self.front().saturating_sub(self.limit());
        let advance = |stamp: &AtomicU64, age: usize| {
            fronts.get(age).is_some_and(|&front| stamp.swap(front, Ordering::Relaxed).max(floor) < front)
        };
        advance(&self.expired, MAX_AGE_TICKS) | advance(&self.abandoned, MAX_PAUSE_TICKS)
    }

    /// Charges `cost` bytes to the budget. Returns their stamp and whether a sweep of all tail caches is due.
    pub(crate) fn charge(&self, cost: u64) -> (u64, bool) {
        let before = self.front.fetch_add(cost, Ordering::Relaxed);
        let quarter = (self.base() / 4).max(1);
        let after = before + cost;
        (after, before / quarter != after / quarter)
    }
}

/// Prepares a batch's header and body for caching. A small batch is copied into its own allocation.
fn owned([head, body]: [Bytes; 2]) -> Held {
    if body.len() > COPY_BYTES {
        return Held { chunks: [head, body], is_in_arena: false, gap: 0 };
    }
    let mut whole = Vec::with_capacity(head.len() + body.len());
    whole.extend_from_slice(&head);
    whole.extend_from_slice(&body);
    Held { chunks: [Bytes::from(whole), Bytes::new()], is_in_arena: false, gap: 0 }
}

#[derive(Clone, Debug)]
struct CachedBatch {
    base_offset: i64,
    last_offset: i64,
    stamp: u64,
    /// The log's total appended bytes, up to and including this batch.
    appended_bytes: u64,
    reads: u16,
    chunks: [Bytes; 2],
    is_in_arena: bool,
}

impl CachedBatch {
    fn len(&self) -> usize {
        self.chunks[0].len() + self.chunks[1].len()
    }
}

/// Whole batches from the tail cache.
#[derive(Debug, Default)]
pub(crate) struct TailRead {
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) len: usize,
    /// The log has no other record between the requested offset and this one.
    pub(crate) next_offset: i64,
    /// The next batch is below the upper bound, but does not fit.
    pub(crate) is_partial: bool,
}

/// The tail cache of one log: consecutive batches up to the log end.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    batches: VecDeque<CachedBatch>,
    /// Bytes that were appended since the log was last read.
    unread: u64,
    /// The budget's front at that read.
    read_at: Option<u64>,
    readers: Readers,
    /// Total bytes appended, including the per-batch overhead.
    appended_bytes: u64,
}

impl Tail {
    /// Records a read of the log, at any offset.
    pub(crate) fn record_read(&mut self, budget: &TailBudget) {
        self.unread = 0;
        self.read_at = Some(budget.front());
    }

    /// Caches a newly appended batch, given its first and last offset.
    /// Batches at or after offset `pinned` are always kept. Returns true if a sweep of all tail caches is due.
    pub(crate) fn push(
        &mut self,
        budget: &TailBudget,
        (base_offset, last_offset): (i64, i64),
        Held { chunks, is_in_arena, gap }: Held,
        pinned: i64,
    ) -> bool {
        let len = (chunks[0].len() + chunks[1].len()) as u64;
        self.unread = self.unread.saturating_add(len);
        // Charge uncached batches too: they may share an allocation with batches that other logs cache.
        let (stamp, sweep) = budget.charge(len + OVERHEAD + gap as u64);
        self.appended_bytes += len + OVERHEAD;
        self.batches.push_back(CachedBatch {
            base_offset,
            last_offset,
            stamp,
            appended_bytes: self.appended_bytes,
            reads: 0,
            chunks,
            is_in_arena,
        });
        self.trim(budget, pinned);
        sweep
    }

    /// Evicts the batches below offset `pinned` that are over budget or that no reader needs.
    pub(crate) fn trim(&mut self, budget: &TailBudget, pinned: i64) {
        let near_end =
            if self.unread > NEAR_END_BYTES { u64::MAX } else { self.appended_bytes.saturating_sub(NEAR_END_BYTES) };
        let has_reader = self.read_at.is_some_and(|at| at >= budget.abandoned.load(Ordering::Relaxed));
        let is_evictable = |cached: &CachedBatch, readers: &Readers| {
            let is_unwanted = !cached.is_in_arena && cached.appended_bytes <= near_end;
            let is_oversized = cached.len() as u64 + OVERHEAD > budget.limit();
            let is_awaited = has_reader && !readers.have_all_read(cached.reads);
            let is_old = cached.stamp <= budget.floor(cached.is_in_arena && is_awaited);
            cached.base_offset < pinned && (is_unwanted || is_oversized || is_old)
        };
        while let Some(oldest) = self.batches.front()
            && is_evictable(oldest, &self.readers)
        {
            self.readers.on_eviction(oldest.reads, oldest.stamp, budget.base());
            self.batches.pop_front();
        }
        if self.batches.len() < self.batches.capacity() / 4 {
            self.batches.shrink_to((2 * self.batches.len()).max(16));
        }
    }

    /// Evicts the batches below `offset`, after they have been compacted.
    pub(crate) fn drop_before(&mut self, offset: i64) {
        while self.batches.front().is_some_and(|cached| cached.base_offset < offset) {
            self.batches.pop_front();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Evicts everything, after the log has been truncated or closed.
    pub(crate) fn clear(&mut self) {
        self.batches = VecDeque::new();
    }

    /// Returns whole batches below `upper_bound`, starting with the one that contains `offset`. They total at most
    /// `max_bytes`, except that `min_one_batch` admits a larger first batch. Returns `None` if the cache does not reach
    /// back to `offset`; it always covers `pinned` and later offsets.
    pub(crate) fn read(
        &mut self,
        offset: i64,
        max_bytes: usize,
        upper_bound: i64,
        min_one_batch: bool,
        pinned: i64,
    ) -> Option<TailRead> {
        if offset < pinned && self.batches.front().is_none_or(|first| first.base_offset > offset) {
            self.readers.on_miss();
            return None;
        }
        let start = self.batches.partition_point(|cached| cached.last_offset < offset);
        let first_offset = self.batches.get(start).map_or(upper_bound, |first| first.base_offset.min(upper_bound));
        let mut read = TailRead { next_offset: first_offset.max(offset), ..TailRead::default() };
        for cached in self.batches.range_mut(start..).take_while(|cached| cached.last_offset < upper_bound) {
            let fits = read.len + cached.len() <= max_bytes || (read.len == 0 && min_one_batch);
            if !fits {
                read.is_partial = true;
                break;
            }
            cached.reads = cached.reads.saturating_add(1);
            read.len += cached.len();
            read.next_offset = cached.last_offset + 1;
            read.chunks.extend(cached.chunks.iter().filter(|chunk| !chunk.is_empty()).cloned());
        }
        Some(read)
    }

    /// Returns the number of cached batches.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.batches.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(len: usize) -> Held {
        owned([Bytes::from(vec![1; 61]), Bytes::from(vec![2; len])])
    }

    #[test]
    fn serves_whole_batches_within_bounds() {
        let budget = TailBudget::new(1 << 20);
        let mut tail = Tail::default();
        for i in 0..10 {
            tail.push(&budget, (100 + i * 10, 109 + i * 10), batch(1000), i64::MAX);
        }
        assert!(tail.read(99, 1 << 20, 1000, true, i64::MAX).is_none(), "before the tail");
        let read = tail.read(115, 3000, 1000, true, i64::MAX).unwrap();
        assert_eq!(
            (read.chunks.len(), read.len, read.next_offset),
            (2, 2122, 130),
            "a third batch would exceed max_bytes"
        );
        assert_eq!(tail.read(115, 10, 1000, true, i64::MAX).unwrap().len, 1061, "the first batch ignores max_bytes");
        assert_eq!(tail.read(115, 10, 1000, false, i64::MAX).unwrap().len, 0);
        let mut is_partial =
            |upper_bound, max_bytes| tail.read(180, max_bytes, upper_bound, true, i64::MAX).unwrap().is_partial;
        assert!(is_partial(200, 1061) && !is_partial(190, 1061) && !is_partial(200, 2122));
        assert_eq!(tail.read(180, 1 << 20, 190, true, i64::MAX).unwrap().len, 1061, "190 is beyond the bound");
        assert_eq!(
            tail.read(180, 1 << 20, 189, true, i64::MAX).unwrap().len,
            0,
            "a batch across the bound is not served"
        );
        assert_eq!(tail.read(200, 1 << 20, 1000, true, i64::MAX).unwrap().len, 0, "the end of the log");
    }

    #[test]
    fn shared_budget_evicts_oldest_bytes_first() {
        let budget = TailBudget::new(400_000);
        let (mut idle, mut busy) = (Tail::default(), Tail::default());
        idle.push(&budget, (0, 0), batch(5000), i64::MAX);
        let mut sweeps = 0;
        for i in 0..40 {
            sweeps += usize::from(busy.push(&budget, (i, i), batch(5000), i64::MAX));
        }
        assert!(busy.len() <= 20, "{}", busy.len());
        assert!((7..=9).contains(&sweeps), "expected one sweep per quarter of the budget, got {sweeps}");
        idle.trim(&budget, i64::MAX);
        assert_eq!(idle.len(), 0);
        busy.push(&budget, (40, 40), batch(500_000), i64::MAX);
        assert_eq!(busy.len(), 0, "a batch larger than the budget is not cached and evicts the earlier ones");
    }

    #[test]
    fn uncached_appends_evict_batches_of_other_logs() {
        let budget = TailBudget::new(8 << 20);
        let (mut quiet, mut unread) = (Tail::default(), Tail::default());
        quiet.push(&budget, (0, 0), batch(5000), i64::MAX);
        for at in 0..20 {
            unread.push(&budget, (at, at), batch(1 << 20), i64::MAX);
        }
        quiet.trim(&budget, i64::MAX);
        assert_eq!((quiet.len(), unread.len()), (0, 0), "the batches may share a request buffer");
    }

    #[test]
    fn unread_batches_are_evicted() {
        const SIZE: usize = 1 << 20;
        let budget = TailBudget::new(64 << 20);
        let mut tail = Tail::default();
        let push = |tail: &mut Tail, at: i64, pinned| {
            tail.push(&budget, (at, at), batch(SIZE), pinned);
        };
        (0..3).for_each(|at| push(&mut tail, at, i64::MAX));
        assert_eq!(tail.len(), 3, "a reader may still arrive");
        tail.record_read(&budget);
        assert!(tail.read(0, SIZE, 3, true, i64::MAX).is_some());
        (3..6).for_each(|at| push(&mut tail, at, i64::MAX));
        assert_eq!(tail.len(), 4);
        (6..8).for_each(|at| push(&mut tail, at, i64::MAX));
        assert_eq!(tail.len(), 0);
        push(&mut tail, 8, 8);
        assert_eq!(tail.len(), 1, "an unwritten batch is pinned");
        tail.trim(&budget, i64::MAX);
        assert_eq!(tail.len(), 0);
        tail.record_read(&budget);
        push(&mut tail, 9, i64::MAX);
        assert_eq!(tail.read(9, SIZE * 2, 10, false, i64::MAX).map(|read| read.len), Some(SIZE + 61));
    }

    #[test]
    fn the_arena_serves_a_reader_until_memory_is_short_or_time_has_passed() {
        let (budget, mut tail) = (TailBudget::new(1 << 30), Tail::default());
        let megabyte = Held { is_in_arena: true, ..batch(1 << 20) };
        (0..200).for_each(|at| _ = tail.push(&budget, (at, at), megabyte.clone(), i64::MAX));
        assert_eq!(tail.len(), 64, "the log has no reader");
        tail.record_read(&budget);
        (200..336).for_each(|at| _ = tail.push(&budget, (at, at), megabyte.clone(), i64::MAX));
        let mut kept = || {
            tail.trim(&budget, i64::MAX);
            tail.len()
        };
        assert_eq!(kept(), 200);
        assert!(budget.resize(100 << 20));
        assert_eq!(kept(), 100);
        assert!(budget.resize(-1));
        assert!((0..MAX_AGE_TICKS).all(|_| !budget.tick()));
        assert_eq!(kept(), 64);
        assert!(budget.tick());
        assert!((MAX_AGE_TICKS + 1..MAX_PAUSE_TICKS).all(|_| !budget.tick()));
        assert_eq!(kept(), 64, "the reader may return");
        assert!(budget.tick() && !budget.tick());
        assert_eq!(kept(), 0);
    }

    #[test]
    fn batches_that_no_reader_awaits_go_sooner() {
        let budget = TailBudget::new(1 << 30);
        let mut tail = Tail::default();
        tail.push(&budget, (0, 0), Held { is_in_arena: true, ..batch(1 << 20) }, i64::MAX);
        assert!((0..MAX_AGE_TICKS).all(|_| !budget.tick()) && budget.tick());
        tail.trim(&budget, i64::MAX);
        assert!(tail.is_empty());
    }

    #[test]
    fn the_arena_keeps_only_what_a_reader_still_needs() {
        let budget = TailBudget::new(1 << 30);
        let megabyte = Held { is_in_arena: true, ..batch(1 << 20) };
        let read = |tail: &mut Tail, offsets: std::ops::Range<i64>| {
            tail.record_read(&budget);
            tail.read(offsets.start, usize::MAX, offsets.end, true, i64::MAX).is_some()
        };
        let run = |tail: &mut Tail, offsets: std::ops::Range<i64>, readers| {
            for at in offsets {
                tail.push(&budget, (at, at), megabyte.clone(), i64::MAX);
                assert!((0..readers).all(|_| read(tail, at..at + 1)));
            }
            tail.len()
        };
        let young = &mut Tail::default();
        run(young, 0..10, 3);
        assert_eq!(run(young, 10..200, 2), 190, "one reader pauses before the first eviction");
        let tail = &mut Tail::default();
        assert_eq!(run(tail, 0..400, 3), 64);
        assert!(read(tail, 390..400));
        assert_eq!(run(tail, 400..600, 3), 64, "a repeated fetch is no further reader");
        assert_eq!(run(tail, 600..900, 2), 300, "one reader pauses");
        assert!(read(tail, 600..900));
        assert_eq!(run(tail, 900..1000, 3), 64);
        assert!(!read(tail, 0..1));
        assert_eq!(run(tail, 1000..1200, 3), 264, "a fourth reader is behind the cache");
        assert_eq!(run(tail, 1200..1970, 3), 1024, "the budget takes only its oldest batches");
        assert_eq!(run(tail, 1970..2500, 3), 64, "it has left");
    }

    #[test]
    fn unwritten_batches_stay_pinned() {
        let budget = TailBudget::new(20_000);
        let mut tail = Tail::default();
        tail.push(&budget, (0, 9), batch(3000), i64::MAX);
        for i in 1..10 {
            tail.push(&budget, (i * 10 + 5, i * 10 + 9), batch(3000), 10);
        }
        tail.push(&budget, (100, 109), batch(20_000), 10);
        assert_eq!(tail.len(), 10, "only batches below the pinned offset are evicted");
        assert!(tail.read(9, 1 << 20, 1000, true, 10).is_none());
        assert_eq!(tail.read(10, 10, 1000, true, 10).unwrap().len, 3061, "an offset in a gap between batches");
        tail.trim(&budget, 100);
        assert_eq!(tail.len(), 1);
    }
}
