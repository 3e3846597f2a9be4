//! Deliveries: how workers acquire records, and how their locks end.
//!
//! A lock ends with an acknowledgement, at its deadline, or when its holder closes its session. Nothing else ends it
//! once its record has been [sent](super::unsent).

use std::time::Duration;

use goatq_config::queue::registry::NO_DELIVERY_LIMIT;
use goatq_coordinator::runtime::machine::Now;
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::state::DeliveryState;
use goatq_rpc::queue_messages::JobExit;

use super::Scheduler;
use super::attempt::{Attempt, Holder, Phase, Terms};
use crate::dead_letters::Cause;
use crate::partition::{AcknowledgeType, HeldLock, InvalidAcknowledgement};

/// A new leader keeps a lock this much longer than its deadline, because the clocks of brokers differ.
const CLOCK_ALLOWANCE_MS: i64 = 5_000;
/// While workers acknowledge this quickly, one of them may take all ready records: the others are not idle for long.
const QUICK_WORK: Duration = Duration::from_millis(100);

/// The retry time of a record without a backoff.
pub(super) const AT_ONCE: i64 = i64::MIN;

/// An acquisition lock.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lock {
    /// `None` if an earlier leader granted the lock at format level 2.
    pub(super) holder: Option<Holder>,
    since: Duration,
    pub(super) until: Duration,
    /// Includes this delivery.
    pub(super) deliveries: i16,
    /// Whether the holder has been sent the record again.
    was_returned: bool,
}

/// The delivery that a lock is for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Delivery {
    /// Includes this one.
    deliveries: i16,
    was_returned: bool,
}

impl Delivery {
    pub(super) fn new(deliveries: i16) -> Self {
        Self { deliveries, was_returned: false }
    }

    /// The holder has been sent the record again.
    pub(super) fn returned(deliveries: i16) -> Self {
        Self { deliveries, was_returned: true }
    }
}

/// What a response still has room for. Its first record may be of any size.
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    pub records: i64,
    pub max_bytes: usize,
    pub used_bytes: usize,
}

impl Allowance {
    /// Makes room for a record, which may have to go alone. Returns false if there is none.
    pub(super) fn take(&mut self, size: usize, goes_alone: bool) -> bool {
        if self.records <= 0 || (self.used_bytes > 0 && (goes_alone || self.used_bytes + size > self.max_bytes)) {
            return false;
        }
        self.records = if goes_alone { 0 } else { self.records - 1 };
        self.used_bytes += size;
        true
    }
}

/// A record that a worker has acquired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    pub offset: i64,
    pub deliveries: i16,
    /// The most bytes that the record adds to a response.
    pub(crate) size: usize,
    /// Whether the worker held it before.
    pub(super) is_return: bool,
}

impl Scheduler {
    /// Continues a lock of an earlier leader. No clock makes it last longer than one duration from now.
    pub(super) fn inherit(&mut self, offset: i64, deliveries: i16, terms: Option<Terms>, now: Now) {
        let left = terms.map_or(self.rules.share.lock, |Terms { until_ms, duration_ms, .. }| {
            let left_ms = until_ms.saturating_sub(now.wall_ms).saturating_add(CLOCK_ALLOWANCE_MS);
            let left_ms =
                if now.expiry_delay_ms == Some(0) { left_ms.clamp(0, duration_ms.into()) } else { duration_ms.into() };
            Duration::from_millis(left_ms.unsigned_abs())
        });
        let holder = terms.map(|terms| terms.holder);
        let until = now.monotonic.saturating_add(left);
        self.add_lock(offset, Lock { holder, since: Duration::ZERO, until, deliveries, was_returned: false });
        // Kafka's clients discard an acknowledgement for another broker than the one that sent the record.
        self.returns
            .extend(terms.filter(|terms| terms.broker != self.rules.broker).map(|terms| (terms.holder, offset)));
    }

    /// Continues the locks of a plain share partition that has become this queue. The scan must not have begun.
    pub(crate) fn adopt(&mut self, locks: &[Run<HeldLock>], now: Now) {
        for Run { first, last, value: lock } in locks {
            let unknown = self.ledger.end()..last + 1;
            self.ledger.skip_to(unknown.end);
            self.events.lost += self.ledger.reopen(unknown);
            self.events.must_write = true;
            let holder = Holder::of(&lock.member);
            let left = lock.until.saturating_sub(now.monotonic);
            for offset in *first..=*last {
                if self.ledger.is_unfinished(offset) {
                    self.lock_for(offset, holder, Delivery::new(lock.deliveries), left, now);
                }
            }
        }
    }

    /// Locks the next records for one of `idle` waiting workers, and returns them in offset order. If locks are durable,
    /// the ledger must be written before the worker gets the records.
    pub(crate) fn acquire(&mut self, holder: Holder, idle: usize, allowance: &mut Allowance, now: Now) -> Vec<Grant> {
        self.tick(now);
        if self.must_rebuild || !self.activate(holder, now) {
            return Vec::new();
        }
        let mut grants = self.return_held(holder, allowance, now);
        let is_shared = !self.is_work_quick && !self.rules.group.single_active_consumer;
        let workers = if is_shared { idle.max(1) } else { 1 };
        let available = if self.is_paused || self.backoff_until_ms.is_some() { 0 } else { self.window.ready_count() };
        for _ in 0..available.div_ceil(workers) {
            let Some(entry) = self.window.peek() else { break };
            if self.is_at_lock_limit() || self.is_held_back(entry.offset) {
                break;
            }
            debug_assert!(!self.locks.contains_key(&entry.offset), "a ready record has no lock");
            debug_assert!(self.ledger.is_unfinished(entry.offset), "a finished record is never delivered");
            let before = self.ledger.attempts().get(&entry.offset);
            let size = entry.size as usize;
            // A record that crashes its consumer must not take others with it.
            if !allowance.take(size, before.is_some_and(|before| before.is_suspect)) {
                break;
            }
            let deliveries = before.map_or(0, |before| before.deliveries).saturating_add(1);
            self.window.take(&entry);
            self.lapsed.remove(&entry.offset);
            self.lock(entry.offset, holder, Delivery::new(deliveries), now);
            self.unsent.insert(entry.offset);
            grants.push(Grant { offset: entry.offset, deliveries, size, is_return: false });
        }
        grants.sort_unstable_by_key(|grant| grant.offset);
        grants
    }

    /// Sends a worker the records that it holds but can no longer acknowledge, as the same deliveries.
    fn return_held(&mut self, holder: Holder, allowance: &mut Allowance, now: Now) -> Vec<Grant> {
        let held = self.returns.range((holder, i64::MIN)..=(holder, i64::MAX));
        let held = held.filter(|(_, offset)| !self.is_held_back(*offset));
        let held = held.filter_map(|(_, offset)| Some((self.window.entries().get(offset)?, self.locks.get(offset)?)));
        let grants = held.map(|(entry, lock)| {
            let offset = entry.offset;
            let size = entry.size as usize;
            (Grant { offset, deliveries: lock.deliveries, size, is_return: true }, lock.was_returned)
        });
        let grants: Vec<_> = grants.take_while(|(grant, _)| allowance.take(grant.size, false)).collect();
        for (grant, was_returned) in &grants {
            self.returns.remove(&(holder, grant.offset));
            // Only the first return renews the lock, so that it ends even if the record breaks every connection.
            if !was_returned {
                self.lock(grant.offset, holder, Delivery::returned(grant.deliveries), now);
            }
        }
        grants.into_iter().map(|(grant, _)| grant).collect()
    }

    /// Notes that a worker's client has started over, and has thereby forgotten the records that it holds.
    pub(crate) fn on_new_session(&mut self, holder: Holder) {
        let held = self.locks.iter().filter(|(_, lock)| lock.holder == Some(holder));
        self.returns.extend(held.map(|(offset, _)| (holder, *offset)));
    }

    pub(crate) fn note_exit(&mut self, offset: i64, holder: Holder, exit: JobExit) {
        if self.locks.get(&offset).is_some_and(|lock| lock.holder == Some(holder)) {
            self.exits.insert(offset, exit);
        }
    }

    /// Applies a worker's acknowledgements. One for a lock that has expired counts until another worker has the record.
    ///
    /// # Errors
    /// The worker does not hold some of the records. The others are acknowledged nevertheless.
    pub(crate) fn acknowledge(
        &mut self,
        holder: Holder,
        acks: &[Run<AcknowledgeType>],
        log_start: i64,
        now: Now,
    ) -> Result<(), InvalidAcknowledgement> {
        self.expire_locks(now);
        if !self.rules.share.renews && acks.iter().any(|run| run.value == AcknowledgeType::Renew) {
            return Err(InvalidAcknowledgement::NoRenewal);
        }
        // An acknowledgement keeps a worker active, but does not make it so: it may have lost the partition.
        if self.active.is_some() {
            self.activate(holder, now);
        }
        let mut is_whole = true;
        // Ignore records that have since been deleted from the log.
        for run in acks.iter().filter(|run| run.last >= log_start) {
            let offsets = run.first.max(log_start)..=run.last;
            let held = self.locks.range(offsets.clone()).filter(|(_, lock)| lock.holder == Some(holder));
            let held: Vec<_> = held.map(|(offset, lock)| (*offset, *lock)).collect();
            let late = self.lapsed.range(offsets.clone()).filter(|(_, last)| **last == holder);
            let late: Vec<_> =
                late.map(|(offset, _)| *offset).filter(|_| run.value != AcknowledgeType::Renew).collect();
            is_whole &= (held.len() + late.len()) as u64 > offsets.end().abs_diff(*offsets.start());
            held.into_iter().for_each(|(offset, lock)| self.resolve(offset, holder, lock, run.value, now));
            late.into_iter().for_each(|offset| self.resolve_late(offset, run.value, now));
        }
        if is_whole { Ok(()) } else { Err(InvalidAcknowledgement::NotHeld) }
    }

    fn resolve(&mut self, offset: i64, holder: Holder, lock: Lock, ack: AcknowledgeType, now: Now) {
        self.is_work_quick = now.monotonic.saturating_sub(lock.since) < QUICK_WORK && ack != AcknowledgeType::Renew;
        self.unlock(offset);
        match ack {
            AcknowledgeType::Renew => self.lock(offset, holder, Delivery::new(lock.deliveries), now),
            AcknowledgeType::Resolve(DeliveryState::Acknowledged) => self.finish(offset, now),
            AcknowledgeType::Resolve(DeliveryState::Available) => self.fail(offset, lock.deliveries, false, now),
            AcknowledgeType::Resolve(DeliveryState::Archived) => {
                self.archive(offset, Cause::Rejected, lock.deliveries, now)
            }
        }
    }

    fn resolve_late(&mut self, offset: i64, ack: AcknowledgeType, now: Now) {
        self.lapsed.remove(&offset);
        self.stale_entries += usize::from(!self.window.entries().contains_key(&offset));
        match ack {
            AcknowledgeType::Resolve(DeliveryState::Acknowledged) => self.finish(offset, now),
            AcknowledgeType::Resolve(DeliveryState::Archived) => {
                self.archive(offset, Cause::Rejected, self.ledger.deliveries(offset), now);
            }
            // The expiry has released the record.
            _ => self.stale_entries -= usize::from(!self.window.entries().contains_key(&offset)),
        }
    }

    /// Handles a worker that has closed its session. It may not have started its records, so they are free at once and
    /// without a delivery. They go out alone from now on, and then every delivery counts.
    pub(crate) fn on_close(&mut self, holder: Holder, now: Now) {
        self.deactivate(holder);
        for (offset, lock) in self.take_locks(|lock| lock.holder == Some(holder), now) {
            match self.is_suspect(offset) {
                true => self.fail(offset, lock.deliveries, true, now),
                false => self.retry(offset, lock.deliveries - 1, AT_ONCE, true, now),
            }
        }
    }

    /// Ends a worker's time as the single active consumer. Its locks last, because it may still be working.
    pub(crate) fn deactivate(&mut self, holder: Holder) {
        self.events.available |= self.active.take_if(|(active, _)| *active == holder).is_some();
    }

    /// Returns whether a worker may acquire records, and makes it the single active consumer if there must be one.
    fn activate(&mut self, holder: Holder, now: Now) -> bool {
        if !self.rules.group.single_active_consumer {
            return true;
        }
        let may_acquire = match self.active {
            Some((active, _)) => active == holder,
            None => self.locks.values().all(|lock| lock.holder == Some(holder)),
        };
        if may_acquire {
            self.active = Some((holder, now.monotonic.saturating_add(self.rules.share.lock)));
        }
        may_acquire
    }

    pub(crate) fn expire_locks(&mut self, now: Now) {
        self.events.available |= self.active.take_if(|(_, until)| *until <= now.monotonic).is_some();
        if self.next_lock_expiry.is_some_and(|expiry| expiry <= now.monotonic) {
            self.abandon(|lock| lock.until <= now.monotonic, now);
            self.next_lock_expiry = self.locks.values().map(|lock| lock.until).min();
        }
    }

    /// Ends all locks, for a planted defect.
    pub(crate) fn forget_locks(&mut self, now: Now) {
        self.abandon(|_| true, now);
    }

    pub(crate) fn is_at_lock_limit(&self) -> bool {
        self.locks.len() as i64 >= self.rules.share.max_records
    }

    pub(super) fn is_suspect(&self, offset: i64) -> bool {
        self.ledger.attempts().get(&offset).is_some_and(|attempt| attempt.is_suspect)
    }

    fn lock(&mut self, offset: i64, holder: Holder, delivery: Delivery, now: Now) {
        self.lock_for(offset, holder, delivery, self.rules.share.lock, now);
    }

    pub(super) fn lock_for(&mut self, offset: i64, holder: Holder, delivery: Delivery, duration: Duration, now: Now) {
        let Delivery { deliveries, was_returned } = delivery;
        let since = now.monotonic;
        let until = since.saturating_add(duration);
        self.add_lock(offset, Lock { holder: Some(holder), since, until, deliveries, was_returned });
        let duration_ms = u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
        let until_ms = now.wall_ms.saturating_add(duration_ms.into());
        let phase = Phase::Locked(Some(Terms { holder, broker: self.rules.broker, until_ms, duration_ms }));
        self.ledger.set(offset, Attempt { deliveries, is_suspect: self.is_suspect(offset), phase });
    }

    fn add_lock(&mut self, offset: i64, lock: Lock) {
        self.next_lock_expiry = Some(self.next_lock_expiry.map_or(lock.until, |expiry| expiry.min(lock.until)));
        self.locks.insert(offset, lock);
    }

    pub(super) fn unlock(&mut self, offset: i64) {
        let blocked_others = self.is_at_lock_limit() || self.rules.group.single_active_consumer;
        if let Some(lock) = self.locks.remove(&offset) {
            self.events.available |= blocked_others;
            self.unsent.remove(&offset);
            lock.holder.iter().for_each(|holder| _ = self.returns.remove(&(*holder, offset)));
        }
    }

    /// Ends locks, and returns those that were deliveries.
    fn take_locks(&mut self, is_over: impl Fn(&Lock) -> bool, now: Now) -> Vec<(i64, Lock)> {
        self.recall(&is_over, now);
        let over: Vec<_> = self.locks.iter().filter(|(_, lock)| is_over(lock)).map(|(at, lock)| (*at, *lock)).collect();
        over.iter().for_each(|(offset, _)| self.unlock(*offset));
        over
    }

    /// Ends deliveries that were not acknowledged.
    fn abandon(&mut self, is_over: impl Fn(&Lock) -> bool, now: Now) {
        for (offset, lock) in self.take_locks(is_over, now) {
            if let Some(holder) = lock.holder {
                self.deactivate(holder);
                self.lapsed.insert(offset, holder);
            }
            self.fail(offset, lock.deliveries, true, now);
        }
    }

    /// Retries a record after its backoff, or archives it at the delivery limit.
    pub(super) fn fail(&mut self, offset: i64, deliveries: i16, is_suspect: bool, now: Now) {
        let limit = self.rules.share.max_deliveries;
        if deliveries >= limit && limit != NO_DELIVERY_LIMIT {
            self.events.must_write = true;
            return self.archive(offset, Cause::DeliveryLimit, deliveries, now);
        }
        let retry_ms = self.retry_ms(deliveries, now);
        self.retry(offset, deliveries, retry_ms, is_suspect, now);
    }

    pub(super) fn retry(&mut self, offset: i64, deliveries: i16, retry_ms: i64, is_suspect: bool, now: Now) {
        self.exits.remove(&offset);
        self.ledger.set(offset, Attempt { deliveries, is_suspect, phase: Phase::Retry(retry_ms) });
        self.events.must_write = true;
        // During a rebuild, the scan may not have reached the record yet.
        let Some(entry) = self.window.entries().get(&offset).copied() else { return };
        self.place(entry, now);
    }
}
