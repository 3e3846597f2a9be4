//! Evicts across all logs: one pass samples the entries' ranks, and a second removes the lowest.

use std::sync::Weak;

use goatq_storage::producer_account::{ENTRY_BYTES, ProducerAccount, ProducerEntry};

use super::ProducerMemory;

/// The time between runs while the pool is within its limit.
const INTERVAL_SECS: u64 = 30;
/// About how many entries a run samples, which bounds its memory.
const SAMPLES: usize = 32_768;

#[derive(Debug, Default)]
pub(super) struct LastRun {
    at_secs: u64,
    /// What the pool held afterwards.
    left_bytes: usize,
}

/// The order of eviction. The first two kinds are past the retry window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The producer is idle in all logs.
    IdleProducer { is_of_smaller_client: bool, active_secs: u64, id: i64 },
    /// The producer writes to other logs.
    IdleEntry { active_secs: u64, id: i64 },
    /// Loaded and copied entries all look recent, so record timestamps must order them.
    Recent { has_several_batches: bool, is_local_client: bool, timestamp: i64, id: i64 },
}

/// Returns the highest rank to evict. Each sample has the bytes that it stands for.
fn last_evicted(mut samples: Vec<(Rank, usize)>, idle_limit: usize, limit: usize, is_over: bool) -> Option<Rank> {
    samples.sort_unstable();
    let mut left: usize = samples.iter().map(|(_, bytes)| bytes).sum();
    let recent: usize =
        samples.iter().filter(|(rank, _)| matches!(rank, Rank::Recent { .. })).map(|(_, bytes)| bytes).sum();
    let eighth = limit / 8;
    let idle_target = idle_limit / 4 * 3;
    let mut last = None;
    for (rank, bytes) in samples {
        let target = match rank {
            Rank::IdleProducer { .. } => idle_target,
            Rank::IdleEntry { .. } if is_over => idle_target,
            // Slow producers keep a part beside any churn.
            Rank::IdleEntry { .. } => idle_target.max(recent + idle_limit / 4),
            Rank::Recent { .. } if is_over && recent > 7 * eighth => 6 * eighth,
            Rank::Recent { .. } => break,
        };
        if left <= target {
            break;
        }
        left -= bytes;
        last = Some(rank);
    }
    last
}

impl ProducerMemory {
    pub(super) fn is_eviction_due(&self) -> bool {
        let Some(last) = self.eviction.try_lock() else { return false };
        let used = self.pool().used();
        let limit = self.hard_limit();
        used > limit.max(last.left_bytes)
            || (used > self.idle_limit() && self.now_secs() >= last.at_secs + INTERVAL_SECS)
    }

    /// Evicts what the rules allow. Blocks.
    pub fn evict(&self) {
        self.run_eviction(&mut self.eviction.lock());
    }

    /// Evicts on the caller's thread, which slows down a recovery or a follower that outruns the periodic runs.
    pub(super) fn evict_if_far_over(&self) {
        let limit = self.hard_limit();
        let is_far_over = |bytes: usize| self.pool().used() > bytes.saturating_add(limit / 8);
        if is_far_over(limit) {
            let mut last = self.eviction.lock();
            if is_far_over(limit.max(last.left_bytes)) {
                self.run_eviction(&mut last);
            }
        }
    }

    fn run_eviction(&self, last_run: &mut LastRun) {
        self.forget_unused();
        let used = self.pool().used();
        let limit = self.hard_limit();
        let largest = self.pool().largest();
        let rank = |entry: ProducerEntry| {
            let producers = self.producers.lock();
            let producer = producers.get(&entry.id)?;
            let id = entry.id;
            let holder = producer.lease.holder();
            let rank = if self.is_past_retries(producer.active_secs) {
                let is_of_smaller_client = holder.is_client() && Some(holder) != largest.as_ref();
                Rank::IdleProducer { is_of_smaller_client, active_secs: producer.active_secs, id }
            } else if self.is_past_retries(entry.active_secs) {
                Rank::IdleEntry { active_secs: entry.active_secs, id }
            } else {
                let has_several_batches = producer.has_several_batches;
                let timestamp = producer.timestamp;
                Rank::Recent { has_several_batches, is_local_client: holder.is_client(), timestamp, id }
            };
            Some((rank, producer.lease.bytes() / producer.entries.max(1)))
        };
        let stride = used / ENTRY_BYTES / SAMPLES + 1;
        let mut samples = Vec::new();
        let mut seen = 0_usize;
        self.evict_where(|entry| {
            seen += 1;
            if seen.is_multiple_of(stride) {
                samples.extend(rank(entry).map(|(rank, bytes)| (rank, bytes * stride)));
            }
            false
        });
        if let Some(last) = last_evicted(samples, self.idle_limit(), limit, used > limit) {
            let evicted = self.evict_where(|entry| rank(entry).is_some_and(|(rank, _)| rank <= last));
            self.count_evictions(evicted);
            if matches!(last, Rank::Recent { .. }) {
                tracing::warn!(
                    evicted,
                    limit,
                    "replicated or loaded producer state exceeds its memory; evicted recent entries, \
                 whose retries may be stored twice; add memory, or raise producers in memory.limits"
                );
            }
        }
        *last_run = LastRun { at_secs: self.now_secs(), left_bytes: self.pool().used() };
    }

    fn evict_where(&self, mut select: impl FnMut(ProducerEntry) -> bool) -> usize {
        self.dirs.iter().filter_map(Weak::upgrade).map(|dir| dir.evict_producers(&mut select)).sum()
    }
}
