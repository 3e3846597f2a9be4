//! Deliveries to workers without a session, as in SQS: each receive sets its own lock duration, and a later request
//! names the record and its holder.

use std::time::Duration;

use goatq_config::queue::registry::NO_DELIVERY_LIMIT;
use goatq_coordinator::runtime::machine::Now;

use super::attempt::{Holder, Phase};
use super::delivery::Delivery;
use super::entry::Entry;
use super::{Allowance, Grant, MAX_ATTEMPTS, Scheduler};

/// What a worker without a session asks for.
#[derive(Debug, Clone, Copy)]
pub struct Receive {
    pub holder: Holder,
    pub lock: Duration,
    /// Whether the holder gets the records that it holds again, instead of new ones.
    pub is_repeatable: bool,
    /// Whether the holder processes several records of a key in order, and may therefore take them together.
    pub keeps_order: bool,
}

/// What a worker does with a record that it has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Delete,
    /// Ends the lock after this time.
    Relock(Duration),
    /// Takes back a delivery that never reached the worker.
    Revoke,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeError {
    NotLocked,
    /// The record is ordered by key, so its next record must wait for the worker that holds it now.
    HeldByOther,
}

impl Scheduler {
    /// Locks the next records, and returns them in offset order. The ledger must be written before the worker gets them.
    pub(crate) fn receive(&mut self, request: Receive, allowance: &mut Allowance, now: Now) -> Vec<Grant> {
        self.tick(now);
        let mut grants = if request.is_repeatable { self.repeat(request, allowance, now) } else { Vec::new() };
        if !grants.is_empty() {
            return grants;
        }
        let mut next = self.window.peek().filter(|_| self.has_ready());
        while let Some(entry) =
            next.filter(|entry| !self.is_at_lock_limit() && allowance.take(entry.size as usize, false))
        {
            let deliveries = self.ledger.deliveries(entry.offset).saturating_add(1);
            self.window.take(&entry);
            self.lapsed.remove(&entry.offset);
            self.lock_for(entry.offset, request.holder, Delivery::new(deliveries), request.lock, now);
            self.unsent.insert(entry.offset);
            if self.first_received.len() < MAX_ATTEMPTS {
                self.first_received.entry(entry.offset).or_insert(now.wall_ms);
            }
            grants.push(Grant { offset: entry.offset, deliveries, size: entry.size as usize, is_return: false });
            let may_lead = request.keeps_order && !self.goes_alone(deliveries - 1);
            let follower = may_lead.then(|| self.follower(&entry, now)).flatten();
            next = follower.or_else(|| self.window.peek());
        }
        grants.sort_unstable_by_key(|grant| grant.offset);
        grants
    }

    /// A record that has failed goes alone, or its followers would reach the delivery limit with it.
    fn goes_alone(&self, failures: i16) -> bool {
        failures > 0 && self.rules.share.max_deliveries != NO_DELIVERY_LIMIT
    }

    fn follower(&self, entry: &Entry, now: Now) -> Option<Entry> {
        self.window
            .follower(entry)
            .filter(|next| next.due_ms <= now.wall_ms && !self.locks.contains_key(&next.offset))
            .filter(|next| !self.goes_alone(self.ledger.deliveries(next.offset)) && !self.is_held_back(next.offset))
    }

    /// Renews the holder's locks, and returns their records as the same deliveries.
    fn repeat(&mut self, request: Receive, allowance: &mut Allowance, now: Now) -> Vec<Grant> {
        let held = self.locks.iter().filter(|(_, lock)| lock.holder == Some(request.holder));
        let held = held.take_while(|(offset, _)| !self.is_held_back(**offset));
        let grants = held.filter_map(|(&offset, lock)| {
            let size = self.window.entries().get(&offset)?.size as usize;
            Some(Grant { offset, deliveries: lock.deliveries, size, is_return: true })
        });
        let grants: Vec<_> = grants.take_while(|grant| allowance.take(grant.size, false)).collect();
        for grant in &grants {
            self.lock_for(grant.offset, request.holder, Delivery::returned(grant.deliveries), request.lock, now);
        }
        grants
    }

    pub(crate) fn next_size(&self) -> usize {
        if self.has_ready() { self.window.peek().map_or(0, |entry| entry.size as usize) } else { 0 }
    }

    /// Returns whether [`Self::receive`] would find a record.
    pub(crate) fn has_ready(&self) -> bool {
        !self.is_paused && !self.must_rebuild && self.window.ready_count() > 0 && !self.is_at_lock_limit()
    }

    /// Returns whether the scan could add to the ready records below `end`, while there are fewer than `wanted`.
    pub(crate) fn is_behind(&self, end: i64, wanted: usize) -> bool {
        self.must_rebuild || (self.window.ready_count() < wanted && self.next_scan().is_some_and(|next| next < end))
    }

    /// Returns when this leader first gave a record to a worker without a session.
    pub(crate) fn first_received_ms(&self, offset: i64) -> Option<i64> {
        self.first_received.get(&offset).copied()
    }

    /// Changes a record that `holder` has received. A former holder can delete it, and can make its lock last longer.
    pub(crate) fn change(&mut self, offset: i64, holder: Holder, change: Change, now: Now) -> Result<(), ChangeError> {
        self.expire_locks(now);
        let result = self.apply(offset, holder, change, now);
        self.ledger.require_commit();
        result
    }

    fn apply(&mut self, offset: i64, holder: Holder, change: Change, now: Now) -> Result<(), ChangeError> {
        let Some(lock) = self.locks.get(&offset).copied() else {
            return match change {
                Change::Relock(duration) => self.lock_again(offset, holder, duration, now),
                Change::Revoke => Ok(()),
                Change::Delete => {
                    if self.awaits_retry(offset) {
                        self.delete(offset, now);
                    }
                    Ok(())
                }
            };
        };
        let is_own = lock.holder == Some(holder);
        match change {
            _ if !is_own && self.rules.group.key_order => return Err(ChangeError::HeldByOther),
            Change::Delete => self.delete(offset, now),
            Change::Revoke if is_own => self.give_back(offset, now),
            Change::Revoke => {}
            Change::Relock(Duration::ZERO) if is_own => {
                self.unlock(offset);
                self.fail(offset, lock.deliveries, false, now);
            }
            Change::Relock(duration) => {
                let applies = is_own || now.monotonic.saturating_add(duration) > lock.until;
                if let Some(current) = lock.holder.filter(|_| applies) {
                    self.lock_for(offset, current, Delivery::new(lock.deliveries), duration, now);
                }
            }
        }
        Ok(())
    }

    /// Returns whether a record waits for another delivery. One that was never delivered is not the worker's: the
    /// group's offsets were reset, or the log was truncated.
    fn awaits_retry(&self, offset: i64) -> bool {
        self.ledger.attempts().get(&offset).is_some_and(|attempt| matches!(attempt.phase, Phase::Retry(_)))
    }

    fn delete(&mut self, offset: i64, now: Now) {
        self.stale_entries += usize::from(self.is_indexed(offset));
        self.finish(offset, now);
    }

    /// Continues a delivery whose lock has ended.
    fn lock_again(&mut self, offset: i64, holder: Holder, duration: Duration, now: Now) -> Result<(), ChangeError> {
        if !self.awaits_retry(offset) || self.is_at_lock_limit() {
            return Err(ChangeError::NotLocked);
        }
        if !duration.is_zero() {
            let is_held_by_other = |offset| self.locks.get(&offset).is_some_and(|lock| lock.holder != Some(holder));
            if self.window.predecessors(offset).any(is_held_by_other) {
                return Err(ChangeError::HeldByOther);
            }
            if let Some(entry) = self.window.entries().get(&offset).copied() {
                self.window.unschedule(&entry);
            }
            self.lapsed.remove(&offset);
            self.lock_for(offset, holder, Delivery::new(self.ledger.deliveries(offset)), duration, now);
        }
        Ok(())
    }

    /// Like [`Self::purge`], but also finishes the records that workers hold, and those that await their dead letters.
    pub(crate) fn purge_all(&mut self, end: i64) -> i64 {
        self.locks.clear();
        self.unsent.clear();
        self.returns.clear();
        self.archiving.clear();
        self.exits.clear();
        self.purge(end)
    }
}
