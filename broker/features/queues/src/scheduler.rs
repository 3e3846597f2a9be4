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
//!    So is one that the [`fair_scan`] has taken. One that the scan has skipped as [`unreadable`] need not be.
//! 2. The window knows the key of each such record that is ordered by key. The scan is in offset order, so the window
//!    knows the first record of each of its keys.
//! 3. Nothing is rolled back. After a failed write, the next write carries the same changes.

mod attempt;
mod backlog;
mod delivery;
pub(crate) mod entry;
mod fair_scan;
pub(crate) mod index;
pub(crate) mod ledger;
pub(crate) mod memory;
pub mod receipts;
#[cfg(test)]
mod tests;
pub(crate) mod unreadable;
mod unsent;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use goatq_config::group::{ShareRules, ShareStart};
use goatq_config::queue::{GroupQueue, TopicQueue};
use goatq_coordinator::runtime::machine::Now;
use goatq_rpc::queue_messages::JobExit;
use goatq_rpc::queue_state::QueueChange;
use rand::RngExt;
use rand::rngs::StdRng;

use super::dead_letters::{Cause, DeadLetter};
use super::stats::QueueStats;
pub use attempt::Holder;
use attempt::{Attempt, Phase};
use delivery::Lock;
pub use delivery::{Allowance, Grant};
use entry::Entry;
use fair_scan::FairScan;
use index::{Index, WAITS, Wait};
use ledger::Ledger;
use window::Window;

/// Beyond this many attempts in the ledger, records that back off stay in the window, which stops the intake.
const MAX_ATTEMPTS: usize = 1_000_000;
/// The number of unwritten dead letters that stops the intake.
const MAX_ARCHIVING: usize = 100_000;
/// While no record is ready, the window may grow by this factor to find one.
const STALLED_GROWTH: usize = 10;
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
    /// Whether the group is registered for the topic.
    pub(crate) is_registered: bool,
    /// This broker's id.
    pub(crate) broker: i32,
}

impl QueueRules {
    /// Whether retention spares the unfinished records.
    pub(crate) fn keeps_jobs(&self) -> bool {
        !self.group.is_plain()
    }

    /// Whether the queue wants all records of its topic, also those from before its first consumer.
    pub(crate) fn wants_skipped(&self) -> bool {
        self.is_registered && self.share.start == ShareStart::Earliest
    }

    /// Returns the settings that entries depend on.
    fn scanned(&self) -> impl PartialEq {
        let topic = self.topic.map(|topic| (topic.delay_ms, topic.ttl_ms));
        let GroupQueue { key_order, single_active_consumer, fairness_header, filter, backoff, .. } = &self.group;
        (topic, self.share.read_committed, key_order, single_active_consumer, fairness_header, filter, backoff)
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
    pub(crate) purged: u64,
    /// Failed records of a queue without a dead-letter topic.
    pub(crate) discarded: u64,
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
    /// The ends of the ranges below the cursor that the scan has skipped, by their starts. Each was once unreadable.
    skipped: BTreeMap<i64, i64>,
    fair_scan: FairScan,
    /// At most twice the look-ahead, times [`STALLED_GROWTH`].
    window: Window,
    /// The entries in the index whose records are no longer waiting. The index cannot remove them.
    stale_entries: usize,
    /// Set by a purge, which cannot restart a scan that is in flight.
    must_rebuild: bool,
    archiving: BTreeSet<i64>,
    /// What workers have noted about records that are locked or archiving. A new leader does not know it.
    exits: BTreeMap<i64, JobExit>,
    /// At most `share.partition.max.record.locks`.
    locks: BTreeMap<i64, Lock>,
    /// The locks whose records are not yet in a response. However such a lock ends, its delivery does not count.
    unsent: BTreeSet<i64>,
    /// The locks whose holders get their records again.
    returns: BTreeSet<(Holder, i64)>,
    /// The last holder of each record whose lock has expired, until the record is delivered again.
    lapsed: BTreeMap<i64, Holder>,
    /// When workers without a session first got their records from this leader. At most [`MAX_ATTEMPTS`].
    first_received: BTreeMap<i64, i64>,
    /// No lock expires before this time.
    next_lock_expiry: Option<Duration>,
    /// The single active consumer, and until when it may be silent.
    active: Option<(Holder, Duration)>,
    /// The end of the backoff for which a single active consumer waits, so that it gets its records in order.
    backoff_until_ms: Option<i64>,
    /// Whether the last acknowledgement came soon after its delivery.
    is_work_quick: bool,
    /// See [`Self::set_paused`].
    is_paused: bool,
    is_full: bool,
    is_short_of_memory: bool,
    jitter: StdRng,
}

impl Scheduler {
    /// Creates a scheduler from a restored ledger.
    pub(crate) fn new(ledger: Ledger, rules: QueueRules, jitter: StdRng, now: Now) -> Self {
        let open = ledger.attempts().iter().filter(|(_, attempt)| !matches!(attempt.phase, Phase::Retry(_)));
        let open: Vec<_> = open.map(|(offset, attempt)| (*offset, *attempt)).collect();
        let mut scheduler = Self {
            events: Events { must_write: ledger.is_dirty(), ..Events::default() },
            ledger,
            index: Index::new(rules.lookahead),
            rules: Arc::new(rules),
            cursor: 0,
            skipped: BTreeMap::new(),
            fair_scan: FairScan::default(),
            window: Window::default(),
            stale_entries: 0,
            must_rebuild: false,
            archiving: BTreeSet::new(),
            exits: BTreeMap::new(),
            locks: BTreeMap::new(),
            unsent: BTreeSet::new(),
            returns: BTreeSet::new(),
            lapsed: BTreeMap::new(),
            first_received: BTreeMap::new(),
            next_lock_expiry: None,
            active: None,
            backoff_until_ms: None,
            is_work_quick: false,
            is_paused: false,
            is_full: false,
            is_short_of_memory: false,
            jitter,
        };
        for (offset, attempt) in open {
            match attempt.phase {
                Phase::Locked(terms) => scheduler.inherit(offset, attempt.deliveries, terms, now),
                _ => _ = scheduler.archiving.insert(offset),
            }
        }
        scheduler
    }

    pub(crate) fn rules(&self) -> &Arc<QueueRules> {
        &self.rules
    }

    /// Returns the ledger's next write.
    pub(crate) fn next_write(&mut self) -> QueueChange {
        self.ledger.next_write()
    }

    /// Applies new settings to all unfinished records. No scan or block may be in flight.
    pub(crate) fn set_rules(&mut self, rules: QueueRules) {
        if rules != *self.rules {
            let rescans = rules.scanned() != self.rules.scanned();
            self.rules = Arc::new(rules);
            self.events.available = true;
            self.events.archiving = true;
            if rescans {
                self.rebuild();
            }
        }
    }

    /// Stops or resumes new deliveries. A pause takes back the records that are not in a response yet.
    ///
    /// A worker still gets the records that it holds again, because it could not finish them otherwise.
    pub(crate) fn set_paused(&mut self, is_paused: bool, now: Now) {
        if is_paused {
            self.recall_all(now);
        }
        self.events.available |= self.is_paused && !is_paused;
        self.is_paused = is_paused;
    }

    /// Discards the window and the index, and restarts the scan. Locks remain.
    pub(crate) fn rebuild(&mut self) {
        (self.cursor, self.window, self.index) = (0, Window::default(), Index::new(self.rules.lookahead));
        (self.stale_entries, self.must_rebuild, self.backoff_until_ms) = (0, false, None);
        self.fair_scan = FairScan::default();
        self.skipped.clear();
        self.events.archiving = true;
    }

    /// Returns the offset from which to read the log, unless there is no room for more records.
    pub(crate) fn next_scan(&self) -> Option<i64> {
        self.next_scan_in_order().or_else(|| self.scan_from(self.next_fair_scan()?))
    }

    /// Like [`Self::next_scan`], without the fair scan.
    pub(crate) fn next_scan_in_order(&self) -> Option<i64> {
        self.has_room(self.rules.lookahead)
            .then(|| self.scan_from(self.next_skipped().unwrap_or(self.cursor)))
            .flatten()
    }

    fn scan_from(&self, offset: i64) -> Option<i64> {
        if self.index.needs_spill() || self.scan_lacks_memory() {
            return None;
        }
        let next = self.ledger.next_unfinished(offset).or((!self.ledger.is_full()).then_some(self.ledger.end()));
        next.filter(|next| !self.window.unreadable.contains(*next))
    }

    /// Takes in the records of a range that starts at [`Self::next_scan`]. Its other offsets have no deliverable record.
    pub(crate) fn on_scanned(&mut self, range: Range<i64>, entries: &[Entry], now: Now) {
        if let Some(skipped) = self.skipped_at(range.start) {
            return self.on_skipped_scanned(skipped, range, entries, now);
        }
        if self.is_fair_scan(range.start) {
            return self.on_fair_scan(range, entries, now);
        }
        self.take_in(&range, entries, now, |scheduler, entry| !scheduler.fair_scan.forget(entry.offset));
        self.cursor = range.end;
        self.fair_scan.on_cursor(self.cursor);
    }

    /// Notes the records of a range in the ledger, and places those that `admits` chooses.
    fn take_in(&mut self, range: &Range<i64>, entries: &[Entry], now: Now, admits: impl Fn(&mut Self, &Entry) -> bool) {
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
            if entry.is_filtered && !self.locks.contains_key(&offset) {
                self.events.filtered += 1;
                self.finish(offset, now);
            } else if admits(self, entry) {
                self.place(*entry, now);
            }
        }
        self.finish_range(next..range.end, now);
        self.ledger.skip_to(range.end);
        self.events.available |= self.window.peek().is_some();
    }

    /// Drops the records below the log start offset. No scan or block may be in flight.
    pub(crate) fn on_log_start(&mut self, log_start: i64, now: Now) {
        let unscanned = u64::try_from(log_start - self.ledger.end()).unwrap_or(0);
        let before = self.ledger.unfinished();
        let in_memory = self.in_memory();
        let is_scanned = self.cursor >= log_start.min(self.ledger.end());
        self.finish_range(0..log_start, now);
        self.ledger.skip_to(log_start);
        let dropped = before.abs_diff(self.ledger.unfinished());
        self.events.lost += unscanned + dropped;
        if is_scanned {
            self.stale_entries += (dropped as usize).saturating_sub(in_memory - self.in_memory());
        }
        // Stale entries are skipped when they are due, but take space until then.
        if self.must_rebuild || self.stale_entries > self.index.len() / 2 + self.rules.lookahead {
            self.rebuild();
        }
    }

    /// Ends the locks, delays and lifetimes that have run out.
    pub(crate) fn tick(&mut self, now: Now) {
        self.expire_locks(now);
        for wait in WAITS {
            while self.has_room_after(wait)
                && let Some(entry) = self.index.pop(wait, now.wall_ms)
            {
                if !self.ledger.is_unfinished(entry.offset) || self.archiving.contains(&entry.offset) {
                    self.stale_entries = self.stale_entries.saturating_sub(1);
                } else if self.must_wait_for_turn(&entry) {
                    self.index.push(Wait::Turn, entry);
                } else {
                    self.place(entry, now);
                }
            }
        }
        self.events.available |= self.backoff_until_ms.take_if(|until_ms| *until_ms <= now.wall_ms).is_some();
        if let Some(expiry_ms) = now.expiry_ms() {
            self.window.resume_expiry(expiry_ms);
        }
        while let Some(entry) = self.window.pop_alarm(now.wall_ms) {
            if entry.expires_ms <= now.wall_ms && now.expiry_ms().is_none_or(|ms| ms < entry.expires_ms) {
                self.events.available |= self.window.defer_expiry(&entry, now.wall_ms);
            } else if entry.expires_ms <= now.wall_ms {
                self.events.expired += 1;
                self.archive(entry.offset, Cause::Expired, self.ledger.deliveries(entry.offset), now);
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
        let waits = WAITS.into_iter().filter(|wait| self.has_room_after(*wait));
        let indexed = waits.filter_map(|wait| self.index.next_ms(wait));
        let wall = indexed.chain(self.window.next_alarm_ms()).chain(self.backoff_until_ms);
        let wall = wall.map(|at_ms| Duration::from_millis(at_ms.saturating_sub(now.wall_ms).try_into().unwrap_or(0)));
        let monotonic = self.next_lock_expiry.into_iter().chain(self.active.as_ref().map(|(_, until)| *until));
        let deferred = self.window.has_deferred_expiry().then_some(DEFERRED_EXPIRY_INTERVAL);
        wall.chain(deferred).chain(monotonic.map(|until| until.saturating_sub(now.monotonic))).min()
    }

    /// Returns up to `max` dead letters to write, in offset order. One that copies an unreadable record waits.
    pub(crate) fn dead_letters(&self, max: usize) -> Vec<DeadLetter> {
        let letter = |&offset: &i64| match *self.ledger.attempts().get(&offset)? {
            Attempt { deliveries, phase: Phase::Archiving(cause), .. } => {
                Some(DeadLetter { offset, deliveries, cause, exit: self.exits.get(&offset).copied() })
            }
            _ => None,
        };
        let copies = self.rules.group.dead_letters.as_ref().is_some_and(|config| config.copy_record);
        let writable = self.archiving.iter().filter(|offset| !(copies && self.window.unreadable.contains(**offset)));
        writable.take(max).filter_map(letter).collect()
    }

    /// Finishes the records whose dead letters are durable.
    pub(crate) fn on_dead_lettered(&mut self, letters: &[DeadLetter], now: Now) {
        for letter in letters {
            self.ledger.count_dead_letter();
            self.finish(letter.offset, now);
            self.events.must_write = true;
        }
    }

    /// Handles the unwritten dead letters of a queue that no longer has a dead-letter topic. Those that `limit` allows
    /// another delivery wait again.
    pub(crate) fn on_dead_letter_topic_removed(&mut self, limit: i16, now: Now) {
        for DeadLetter { offset, deliveries, cause, .. } in self.dead_letters(usize::MAX) {
            self.exits.remove(&offset);
            if cause == Cause::DeliveryLimit && deliveries < limit {
                self.archiving.remove(&offset);
                self.ledger.set(offset, Attempt::new(deliveries, Phase::Retry(i64::MIN)));
                self.must_rebuild = true;
            } else {
                self.events.discarded += u64::from(cause != Cause::Expired);
                self.finish(offset, now);
            }
            self.events.must_write = true;
        }
    }

    /// Returns the priority of the record that would be delivered next.
    pub(crate) fn next_priority(&self) -> Option<u8> {
        self.window.peek().map(|entry| entry.priority)
    }

    /// Whether every record that was taken in is finished.
    pub(crate) fn is_drained(&self) -> bool {
        self.ledger.unfinished() == 0
    }

    /// Counts the records of a log that ends at `log_end`.
    pub(crate) fn stats(&self, log_end: i64, now: Now) -> QueueStats {
        let due = self.window.entries().values().filter(|entry| entry.due_ms <= now.wall_ms);
        let indexed = if self.must_rebuild { 0 } else { self.index.len().saturating_sub(self.stale_entries) };
        let delayed = indexed + self.window.entries().len() - due.clone().count();
        QueueStats {
            depth: self.depth(log_end),
            in_flight: self.locks.len() as i64,
            delayed: self.ledger.unfinished().min(delayed as i64),
            archiving: self.archiving.len() as i64,
            dead_lettered: self.ledger.dead_lettered(),
            oldest_ms: due.map(|entry| entry.timestamp_ms.max(entry.due_ms)).filter(|at_ms| *at_ms >= 0).min(),
            is_full: self.is_full,
            lost: 0,
            has_unreadable: self.window.unreadable.is_confirmed(),
            // Records behind locked ones move on by themselves.
            is_blocked: self.locks.is_empty()
                && self.window.ready_count() == 0
                && (self.window.entries().len() >= STALLED_GROWTH * self.rules.lookahead || self.scan_lacks_memory()),
        }
    }

    /// Returns when a record that fails now may be delivered again.
    fn retry_ms(&mut self, deliveries: i16, now: Now) -> i64 {
        let backoff = self.rules.group.backoff;
        backoff.map_or(i64::MIN, |it| now.wall_ms.saturating_add(it.delay_ms(deliveries, self.jitter.random())))
    }

    /// Returns the end of a record's backoff. One that is further away than the settings allow now starts again.
    fn backoff_end_ms(&mut self, offset: i64, now: Now) -> Option<i64> {
        let attempt = *self.ledger.attempts().get(&offset)?;
        let Phase::Retry(mut retry_ms) = attempt.phase else { return None };
        let longest_ms = self.rules.group.backoff.map_or(0, |it| it.delay_ms(attempt.deliveries, u64::MAX));
        if retry_ms > now.wall_ms.saturating_add(longest_ms) {
            retry_ms = self.retry_ms(attempt.deliveries, now);
            self.ledger.set(offset, Attempt { phase: Phase::Retry(retry_ms), ..attempt });
        }
        Some(retry_ms)
    }

    fn in_memory(&self) -> usize {
        self.window.entries().len() + self.archiving.len()
    }

    fn has_room(&self, limit: usize) -> bool {
        let limit = if self.window.ready_count() == 0 { STALLED_GROWTH * limit } else { limit };
        self.window.entries().len() < limit && self.archiving.len() < MAX_ARCHIVING
    }

    /// Returns whether the window takes a record from the index.
    fn has_room_after(&self, wait: Wait) -> bool {
        self.has_room_for_due() && (wait == Wait::Time || !self.is_crowded())
    }

    /// Returns whether a record that is unfinished, and awaits no dead letter, is in the index.
    fn is_indexed(&self, offset: i64) -> bool {
        self.is_scanned(offset) && !self.window.entries().contains_key(&offset)
    }

    fn is_scanned(&self, offset: i64) -> bool {
        (offset < self.cursor && self.skipped_at(offset).is_none()) || self.fair_scan.has_taken(offset)
    }

    /// Puts a record where it waits for delivery, or for the end of its lock.
    fn place(&mut self, mut entry: Entry, now: Now) {
        debug_assert!(!self.archiving.contains(&entry.offset), "invariant 1: a dead letter is in no other set");
        if self.locks.contains_key(&entry.offset) {
            self.events.available |= !self.returns.is_empty();
            return self.window.insert(entry);
        }
        let mut may_leave_window = self.window.may_park(&entry) && !(self.is_short_of_memory && entry.key.is_some());
        if let Some(retry_ms) = self.backoff_end_ms(entry.offset, now) {
            entry.due_ms = entry.due_ms.max(retry_ms);
            may_leave_window &= self.ledger.attempts().len() <= MAX_ATTEMPTS && !self.is_short_of_memory;
            if retry_ms > now.wall_ms && self.rules.group.single_active_consumer && !self.rules.group.key_order {
                self.backoff_until_ms = self.backoff_until_ms.max(Some(retry_ms));
            }
        }
        if may_leave_window && let Some(until_ms) = self.set_aside_until_ms(&entry, now) {
            entry.due_ms = entry.due_ms.max(until_ms);
        }
        if may_leave_window && entry.wake_ms() > now.wall_ms {
            self.window.park(&entry);
            self.fair_scan.on_indexed(entry.offset);
            self.index.push(Wait::Time, entry);
        } else {
            self.window.insert(entry);
            self.events.available |= self.window.schedule(&entry, now.wall_ms);
        }
    }

    /// Gives up on a record.
    fn archive(&mut self, offset: i64, cause: Cause, deliveries: i16, now: Now) {
        self.lapsed.remove(&offset);
        if self.rules.group.dead_letters.is_none() {
            self.events.discarded += u64::from(cause != Cause::Expired);
            return self.finish(offset, now);
        }
        self.leave_window(offset, now);
        self.ledger.set(offset, Attempt::new(deliveries, Phase::Archiving(cause)));
        self.archiving.insert(offset);
        self.events.archiving = true;
    }

    /// Finishes a record, in whatever state it is.
    pub(crate) fn finish(&mut self, offset: i64, now: Now) {
        self.unlock(offset);
        self.leave_window(offset, now);
        self.archiving.remove(&offset);
        self.lapsed.remove(&offset);
        self.first_received.remove(&offset);
        self.exits.remove(&offset);
        self.fair_scan.forget(offset);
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
            self.place(next, now);
        }
    }
}
