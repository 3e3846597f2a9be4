//! Deliveries: how members acquire records, and how their locks end.

use std::time::Duration;

use bytestring::ByteString;
use goatq_coordinator::own::own;
use goatq_coordinator::runtime::machine::Now;
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::state::DeliveryState;

use super::Scheduler;
use super::entry::Entry;
use super::ledger::{Attempt, Phase};
use crate::share::dead_letters::Cause;
use crate::share::partition::{AcknowledgeType, InvalidAcknowledgement};

/// An acquisition lock.
#[derive(Debug)]
pub(super) struct Lock {
    /// `None` if an earlier leader granted the lock.
    pub(super) member: Option<ByteString>,
    pub(super) until: Duration,
    /// Includes this delivery.
    pub(super) deliveries: i16,
}

impl Lock {
    fn is_of(&self, member: &ByteString) -> bool {
        self.member.as_ref() == Some(member)
    }
}

/// What a response still has room for. Its first record may be of any size.
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    pub records: i64,
    pub max_bytes: usize,
    pub used_bytes: usize,
}

/// A record that a member has acquired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    pub offset: i64,
    pub deliveries: i16,
    /// The most bytes that the record adds to a response.
    pub size: usize,
}

impl Scheduler {
    /// Locks the next records for a member, and returns them in offset order. If locks are durable, the ledger must be
    /// written before the member gets the records.
    pub(crate) fn acquire(&mut self, member: &ByteString, allowance: &mut Allowance, now: Now) -> Vec<Grant> {
        self.tick(now);
        let mut grants = Vec::new();
        if !self.activate(member, now) {
            return grants;
        }
        let (member, limit) = (own(member), self.rules.share.max_deliveries);
        while allowance.records > 0
            && !self.is_at_lock_limit()
            && let Some(entry) = self.window.peek()
        {
            let (deliveries, size) = (self.ledger.deliveries(entry.offset).saturating_add(1), entry.size as usize);
            // A record that crashes its consumer must not take others with it on their last attempt.
            let goes_alone = entry.is_suspect && deliveries >= limit;
            if allowance.used_bytes > 0 && (goes_alone || allowance.used_bytes + size > allowance.max_bytes) {
                break;
            }
            allowance.records = if goes_alone { 0 } else { allowance.records - 1 };
            allowance.used_bytes += size;
            self.window.take(&entry);
            self.lock(entry.offset, Some(member.clone()), deliveries, now);
            grants.push(Grant { offset: entry.offset, deliveries, size });
        }
        grants.sort_unstable_by_key(|grant| grant.offset);
        grants
    }

    /// Whether the member still has the lock of a grant.
    pub(crate) fn holds(&self, member: &ByteString, grant: &Grant) -> bool {
        self.locks.get(&grant.offset).is_some_and(|lock| lock.is_of(member) && lock.deliveries == grant.deliveries)
    }

    /// Takes back records that were never sent. Their deliveries do not count.
    pub(crate) fn revoke(&mut self, member: &ByteString, grants: &[Grant], now: Now) {
        for grant in grants {
            if self.holds(member, grant) {
                self.unlock(grant.offset);
                self.retry(grant.offset, (grant.deliveries - 1, i64::MIN), false, now);
            }
        }
    }

    /// Applies all of a member's acknowledgements, or none.
    pub(crate) fn acknowledge(
        &mut self,
        member: &ByteString,
        acks: &[Run<AcknowledgeType>],
        log_start: i64,
        now: Now,
    ) -> Result<(), InvalidAcknowledgement> {
        self.expire_locks(now);
        // Ignore records that have since been deleted from the log.
        let acks = acks.iter().flat_map(|run| (run.first.max(log_start)..=run.last).map(|offset| (offset, run.value)));
        for (offset, ack) in acks.clone() {
            if ack == AcknowledgeType::Renew && !self.rules.share.renews {
                return Err(InvalidAcknowledgement::NoRenewal);
            }
            if !self.locks.get(&offset).is_some_and(|lock| lock.is_of(member)) {
                return Err(InvalidAcknowledgement::NotHeld);
            }
        }
        // An acknowledgement keeps a member active, but does not make it so: it may have lost the partition.
        if self.active.is_some() {
            self.activate(member, now);
        }
        for (offset, ack) in acks {
            let Some(Lock { member, deliveries, .. }) = self.unlock(offset) else { continue };
            match ack {
                AcknowledgeType::Renew => self.lock(offset, member, deliveries, now),
                AcknowledgeType::Resolve(DeliveryState::Acknowledged) => self.finish(offset, now),
                AcknowledgeType::Resolve(DeliveryState::Available) => self.fail(offset, deliveries, false, now),
                AcknowledgeType::Resolve(DeliveryState::Archived) => {
                    self.archive(offset, deliveries, Cause::Rejected, now);
                }
            }
        }
        Ok(())
    }

    /// Handles the end of a member's session. A member that only lost its connection may still be working, so its
    /// durable locks last until they expire.
    pub(crate) fn release(&mut self, member: &ByteString, is_closed: bool, now: Now) {
        self.deactivate(member);
        if is_closed || !self.rules.has_durable_locks() {
            self.abandon(|lock| lock.is_of(member), now);
        }
    }

    /// Ends a member's time as the single active consumer.
    pub(crate) fn deactivate(&mut self, member: &ByteString) {
        self.events.available |= self.active.take_if(|(active, _)| active == member).is_some();
    }

    /// Returns whether a member may acquire records, and makes it the single active consumer if there must be one.
    fn activate(&mut self, member: &ByteString, now: Now) -> bool {
        if !self.rules.group.single_active_consumer {
            return true;
        }
        let may_acquire = match &self.active {
            Some((active, _)) => active == member,
            None => self.locks.values().all(|lock| lock.is_of(member)),
        };
        if may_acquire {
            self.active = Some((own(member), now.monotonic.saturating_add(self.rules.share.lock)));
        }
        may_acquire
    }

    pub(super) fn expire_locks(&mut self, now: Now) {
        self.events.available |= self.active.take_if(|(_, until)| *until <= now.monotonic).is_some();
        if self.next_lock_expiry.is_some_and(|expiry| expiry <= now.monotonic) {
            self.abandon(|lock| lock.until <= now.monotonic, now);
            self.next_lock_expiry = self.locks.values().map(|lock| lock.until).min();
        }
    }

    fn is_at_lock_limit(&self) -> bool {
        self.locks.len() as i64 >= self.rules.share.max_records
    }

    fn lock(&mut self, offset: i64, member: Option<ByteString>, deliveries: i16, now: Now) {
        let until = now.monotonic.saturating_add(self.rules.share.lock);
        self.next_lock_expiry = Some(self.next_lock_expiry.map_or(until, |expiry| expiry.min(until)));
        self.locks.insert(offset, Lock { member, until, deliveries });
        if self.rules.has_durable_locks() {
            self.ledger.set(offset, Attempt { deliveries, phase: Phase::Locked });
        }
    }

    pub(super) fn unlock(&mut self, offset: i64) -> Option<Lock> {
        let blocked_others = self.is_at_lock_limit() || self.rules.group.single_active_consumer;
        let lock = self.locks.remove(&offset)?;
        self.events.available |= blocked_others;
        Some(lock)
    }

    /// Ends deliveries that were not acknowledged.
    fn abandon(&mut self, is_over: impl Fn(&Lock) -> bool, now: Now) {
        let over: Vec<i64> = self.locks.iter().filter(|(_, lock)| is_over(lock)).map(|(offset, _)| *offset).collect();
        for offset in over {
            let Some(lock) = self.unlock(offset) else { continue };
            lock.member.iter().for_each(|member| self.deactivate(member));
            self.fail(offset, lock.deliveries, true, now);
        }
    }

    /// Retries a record after its backoff, or archives it at the delivery limit.
    fn fail(&mut self, offset: i64, deliveries: i16, is_suspect: bool, now: Now) {
        if deliveries >= self.rules.share.max_deliveries {
            self.events.must_write = true;
            return self.archive(offset, deliveries, Cause::DeliveryLimit, now);
        }
        let retry_ms = self.backoff_ms(deliveries).map_or(i64::MIN, |wait_ms| now.wall_ms.saturating_add(wait_ms));
        self.retry(offset, (deliveries, retry_ms), is_suspect, now);
    }

    fn retry(&mut self, offset: i64, (deliveries, retry_ms): (i16, i64), is_suspect: bool, now: Now) {
        self.ledger.set(offset, Attempt { deliveries, phase: Phase::Retry(retry_ms) });
        self.events.must_write = true;
        // During a rebuild, the scan may not have reached the record yet.
        if let Some(entry) = self.window.entries().get(&offset) {
            self.place(Entry { is_suspect: is_suspect || entry.is_suspect, ..*entry }, now);
        }
    }
}
