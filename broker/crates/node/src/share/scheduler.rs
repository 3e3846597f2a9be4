//! The queue scheduler: decides which record of a share partition goes to which member, and when. Pure: the caller
//! passes in the time, the log's records and the index's blocks.
//!
//! ```text
//! log --scan--> window --acquire--> locked --accept--> finished
//!    \           ^   \               |   \                ^
//!     \      due |    \-- expiry ----|----+-> archiving --/  (dead letter durable)
//!      \-----> index <--- backoff ---/
//! ```
//!
//! Only the [`ledger`] is durable. Scanning its unfinished offsets rebuilds the [`window`] and the [`index`].
//!
//! 1. An unfinished offset below the scan's cursor is in exactly one of the window, the index and the archiving set.
//! 2. A record that is ordered by key stays in the window until it is finished or archiving. The scan is in offset
//!    order, so the window knows the first record of each of its keys.
//! 3. Nothing is rolled back. After a failed write, the next write carries the same changes.

mod delivery;
pub(crate) mod entry;
pub(crate) mod index;
pub(crate) mod ledger;
#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::ShareRules;
use goatq_config::queue::{GroupQueue, TopicQueue};
use goatq_coordinator::runtime::machine::Now;
use rand::RngExt;
use rand::rngs::StdRng;

use super::dead_letters::{Cause, DeadLetter};
use super::stats::QueueStats;
pub use delivery::Allowance;
pub use delivery::Grant;
use delivery::Lock;
use entry::Entry;
use index::Index;
use ledger::{Attempt, Ledger, Phase};
use window::Window;

/// Beyond this many attempts in the ledger, records that back off stay in the window, which stops the intake.
const MAX_ATTEMPTS: usize = 1_000_000;
/// The number of unwritten dead letters that stops the intake.
const MAX_ARCHIVING: usize = 100_000;
/// How often to check whether the clock may decide on expiry again.
const DEFERRED_EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// All settings that apply to a queue.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct QueueRules {
    pub(crate) share: ShareRules,
    pub(crate) group: GroupQueue,
    pub(crate) topic: Option<TopicQueue>,
    /// `queue.lookahead.records`.
    pub(crate) lookahead: usize,
}

impl QueueRules {
    /// Whether a lock excludes other members from more than its record. Such a lock must outlive leaders and
    /// connections.
    pub(crate) fn has_durable_locks(&self) -> bool {
        self.group.key_order || self.group.single_active_consumer
    }

    /// Returns the settings that entries depend on.
    fn scanned(&self) -> impl PartialEq {
        let topic = self.topic.map(|topic| (topic.delay_ms, topic.ttl_ms));
        (topic, self.share.read_committed, self.group.key_order, &self.group.fairness_header, &self.group.filter)
    }
}

/// What has happened since the caller last looked.
#[derive(Debug, Default)]
pub(crate) struct Events {
    /// A waiting fetch may now get records.
    pub(crate) available: bool,
    /// The ledger has a change that a new scan would not repeat.
    pub(crate) must_write: bool,
    /// There are new dead letters to write.
    pub(crate) archiving: bool,
    pub(crate) expired: u64,
    pub(crate) filtered: u64,
    /// Unfinished offsets that were deleted from the log.
    pub(crate) lost: u64,
}

/// The delivery state of one partition for one share group with queue settings.
#[derive(Debug)]
pub(crate) struct Scheduler {
    pub(crate) ledger: Ledger,
    pub(crate) index: Index,
    pub(crate) events: Events,
    rules: Arc<QueueRules>,
    /// The scan has covered the offsets below this one.
    cursor: i64,
    /// At most twice the look-ahead, or the look-ahead and one scan.
    window: Window,
    archiving: BTreeSet<i64>,
    /// At most `share.partition.max.record.locks`.
    locks: BTreeMap<i64, Lock>,
    /// No lock expires before this time.
    next_lock_expiry: Option<Duration>,
    /// The single active consumer, and until when it may be silent.
    active: Option<(ByteString, Duration)>,
    jitter: StdRng,
}

impl Scheduler {
    /// Creates a scheduler from a restored ledger. Locks that an earlier leader granted last for `inherited_lock`.
    pub(crate) fn new(ledger: Ledger, rules: QueueRules, inherited_lock: Duration, jitter: StdRng, now: Now) -> Self {
        let until = now.monotonic.saturating_add(inherited_lock);
        let (mut locks, mut archiving) = (BTreeMap::new(), BTreeSet::new());
        for (offset, Attempt { deliveries, phase }) in ledger.attempts() {
            if *phase == Phase::Locked {
                locks.insert(*offset, Lock { member: None, until, deliveries: *deliveries });
            } else if matches!(phase, Phase::Archiving(_)) {
                archiving.insert(*offset);
            }
        }
        Self {
            events: Events { must_write: ledger.is_dirty(), ..Events::default() },
            ledger,
            index: Index::new(rules.lookahead),
            rules: Arc::new(rules),
            cursor: 0,
            window: Window::default(),
            archiving,
            next_lock_expiry: (!locks.is_empty()).then_some(until),
            locks,
            active: None,
            jitter,
        }
    }

    pub(crate) fn rules(&self) -> &Arc<QueueRules> {
        &self.rules
    }

    /// Applies new settings to all unfinished records. No scan or block may be in flight.
    pub(crate) fn set_rules(&mut self, rules: QueueRules) {
        if rules != *self.rules {
            let rescans = rules.scanned() != self.rules.scanned();
            self.rules = Arc::new(rules);
            self.events.available = true;
            if rescans {
                self.rebuild();
            }
        }
    }

    /// Discards the window and the index, and restarts the scan. Locks remain.
    pub(crate) fn rebuild(&mut self) {
        (self.cursor, self.window, self.index) = (0, Window::default(), Index::new(self.rules.lookahead));
    }

    /// Returns the offset from which to read the log, unless there is no room for more records.
    pub(crate) fn next_scan(&self) -> Option<i64> {
        if !self.has_room(self.rules.lookahead) || self.index.needs_spill() {
            return None;
        }
        self.ledger.next_unfinished(self.cursor).or((!self.ledger.is_full()).then_some(self.ledger.end()))
    }

    /// Takes in the records of a range that starts at [`Self::next_scan`]. Its other offsets have no deliverable record.
    pub(crate) fn on_scanned(&mut self, range: Range<i64>, entries: &[Entry], now: Now) {
        let mut next = range.start;
        for entry in entries {
            let offset = entry.offset;
            self.finish_range(next..offset, now);
            next = offset + 1;
            if offset >= self.ledger.end() {
                self.ledger.append(offset);
            } else if !self.ledger.is_unfinished(offset) || self.archiving.contains(&offset) {
                continue;
            }
            if self.locks.contains_key(&offset) {
                self.window.insert(*entry);
            } else if entry.is_filtered {
                self.events.filtered += 1;
                self.ledger.finish(offset);
            } else {
                self.place(*entry, now);
            }
        }
        self.finish_range(next..range.end, now);
        self.ledger.skip_to(range.end);
        self.cursor = range.end;
        self.events.available |= self.window.peek().is_some();
    }

    /// Drops the records below the log start offset. No scan or block may be in flight.
    pub(crate) fn on_log_start(&mut self, log_start: i64, now: Now) {
        let unscanned = u64::try_from(log_start - self.ledger.end()).unwrap_or(0);
        let (before, in_memory) = (self.ledger.unfinished(), self.in_memory());
        let is_scanned = self.cursor >= log_start.min(self.ledger.end());
        self.finish_range(0..log_start, now);
        self.ledger.skip_to(log_start);
        let dropped = before.abs_diff(self.ledger.unfinished());
        self.events.lost += unscanned + dropped;
        // The index cannot remove entries. They are skipped when due, but would count as delayed until then.
        if is_scanned && dropped - (in_memory - self.in_memory()) as u64 > self.index.len() as u64 / 10 {
            self.rebuild();
        }
    }

    /// Ends the locks, delays and lifetimes that have run out.
    pub(crate) fn tick(&mut self, now: Now) {
        self.expire_locks(now);
        // Records that fall due have room of their own, so that a backlog does not make them late.
        while self.has_room(2 * self.rules.lookahead)
            && let Some(entry) = self.index.pop(now.wall_ms)
        {
            if self.ledger.is_unfinished(entry.offset) {
                self.place(entry, now);
            }
        }
        if now.may_expire {
            self.window.resume_expiry();
        }
        while let Some(entry) = self.window.pop_alarm(now.wall_ms) {
            if entry.expires_ms <= now.wall_ms && !now.may_expire {
                self.events.available |= self.window.defer_expiry(&entry, now.wall_ms);
            } else if entry.expires_ms <= now.wall_ms {
                self.events.expired += 1;
                self.archive(entry.offset, self.ledger.deliveries(entry.offset), Cause::Expired, now);
            } else {
                self.events.available |= self.window.schedule(&entry, now.wall_ms);
            }
        }
    }

    /// Returns whether a record has expired by a clock that may not decide that.
    pub(crate) fn has_doubtful_expiry(&mut self, now: Now) -> bool {
        self.tick(now);
        self.window.has_deferred_expiry()
    }

    /// Returns the time until [`Self::tick`] has work.
    pub(crate) fn next_tick(&self, now: Now) -> Option<Duration> {
        let indexed = self.index.next_ms().filter(|_| self.has_room(2 * self.rules.lookahead));
        let wall = indexed.into_iter().chain(self.window.next_alarm_ms());
        let wall = wall.map(|at_ms| Duration::from_millis(at_ms.saturating_sub(now.wall_ms).try_into().unwrap_or(0)));
        let monotonic = self.next_lock_expiry.into_iter().chain(self.active.as_ref().map(|(_, until)| *until));
        let deferred = self.window.has_deferred_expiry().then_some(DEFERRED_EXPIRY_INTERVAL);
        wall.chain(deferred).chain(monotonic.map(|until| until.saturating_sub(now.monotonic))).min()
    }

    /// Returns up to `max` dead letters to write, in offset order.
    pub(crate) fn dead_letters(&self, max: usize) -> Vec<DeadLetter> {
        let letter = |&offset: &i64| match *self.ledger.attempts().get(&offset)? {
            Attempt { deliveries, phase: Phase::Archiving(cause) } => Some(DeadLetter { offset, deliveries, cause }),
            _ => None,
        };
        self.archiving.iter().take(max).filter_map(letter).collect()
    }

    /// Finishes the records whose dead letters are durable.
    pub(crate) fn on_dead_lettered(&mut self, letters: &[DeadLetter], now: Now) {
        for letter in letters {
            if self.rules.group.dead_letters.is_some() {
                self.ledger.count_dead_letter();
            }
            self.finish(letter.offset, now);
            self.events.must_write = true;
        }
    }

    /// Whether every record that was taken in is finished.
    pub(crate) fn is_drained(&self) -> bool {
        self.ledger.unfinished() == 0
    }

    /// Counts the records of a log that ends at `log_end`.
    pub(crate) fn stats(&self, log_end: i64, now: Now) -> QueueStats {
        let due = self.window.entries().values().filter(|entry| entry.due_ms <= now.wall_ms);
        let delayed = self.index.len() + self.window.entries().len() - due.clone().count();
        QueueStats {
            depth: self.ledger.unfinished() + (log_end - self.ledger.end()).max(0),
            in_flight: self.locks.len() as i64,
            delayed: self.ledger.unfinished().min(delayed as i64),
            dead_lettered: self.ledger.dead_lettered(),
            oldest_ms: due.map(|entry| entry.timestamp_ms.max(entry.due_ms)).filter(|at_ms| *at_ms >= 0).min(),
        }
    }

    fn backoff_ms(&mut self, deliveries: i16) -> Option<i64> {
        Some(self.rules.group.backoff?.delay_ms(deliveries, self.jitter.random()))
    }

    fn in_memory(&self) -> usize {
        self.window.entries().len() + self.archiving.len()
    }

    fn has_room(&self, limit: usize) -> bool {
        self.window.entries().len() < limit && self.archiving.len() < MAX_ARCHIVING
    }

    /// Puts an unlocked record where it waits for delivery.
    fn place(&mut self, mut entry: Entry, now: Now) {
        let attempts = self.ledger.attempts();
        let mut may_leave_window = entry.key.is_none();
        if let Some(Attempt { phase: Phase::Retry(retry_ms), .. }) = attempts.get(&entry.offset) {
            entry.due_ms = entry.due_ms.max(*retry_ms);
            may_leave_window &= attempts.len() <= MAX_ATTEMPTS;
        }
        if may_leave_window && entry.wake_ms() > now.wall_ms {
            self.window.remove(entry.offset);
            self.index.push(entry);
        } else {
            self.window.insert(entry);
            self.events.available |= self.window.schedule(&entry, now.wall_ms);
        }
    }

    /// Gives up on a record.
    fn archive(&mut self, offset: i64, deliveries: i16, cause: Cause, now: Now) {
        if self.rules.group.dead_letters.is_none() {
            return self.finish(offset, now);
        }
        self.leave_window(offset, now);
        self.ledger.set(offset, Attempt { deliveries, phase: Phase::Archiving(cause) });
        self.archiving.insert(offset);
        self.events.archiving = true;
    }

    /// Finishes a record, in whatever state it is.
    pub(crate) fn finish(&mut self, offset: i64, now: Now) {
        self.unlock(offset);
        self.leave_window(offset, now);
        self.archiving.remove(&offset);
        self.ledger.finish(offset);
    }

    fn finish_range(&mut self, range: Range<i64>, now: Now) {
        while !range.is_empty()
            && let Some(offset) = self.ledger.next_unfinished(range.start).filter(|offset| *offset < range.end)
        {
            self.finish(offset, now);
        }
    }

    fn leave_window(&mut self, offset: i64, now: Now) {
        if let Some(next) = self.window.remove(offset).filter(|next| !self.locks.contains_key(&next.offset)) {
            self.events.available |= self.window.schedule(&next, now.wall_ms);
        }
    }
}
