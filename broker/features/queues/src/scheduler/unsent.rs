//! The time from the grant of a lock until its record is in a response. A lock that ends in that time is no delivery.

use goatq_coordinator::runtime::machine::Now;

use super::delivery::{AT_ONCE, Lock};
use super::{Grant, Holder, Scheduler};

impl Scheduler {
    /// Keeps the grants whose locks have not ended. The caller sends their records.
    pub(crate) fn confirm(&mut self, holder: Holder, grants: &mut Vec<Grant>) {
        grants.retain(|grant| self.holds(holder, grant));
        for grant in grants {
            self.unsent.remove(&grant.offset);
        }
    }

    /// Takes back grants that will not be sent. A lock stays if another response has carried its record.
    pub(crate) fn revoke(&mut self, holder: Holder, grants: &[Grant], now: Now) {
        for grant in grants {
            if self.holds(holder, grant) && grant.is_return {
                self.returns.insert((holder, grant.offset));
            } else if self.holds(holder, grant) && self.unsent.contains(&grant.offset) {
                self.give_back(grant.offset, now);
            }
        }
    }

    /// Takes back all records that are not in a response. Returns their number.
    pub(crate) fn recall_all(&mut self, now: Now) -> usize {
        let unsent = self.unsent.len();
        self.recall(|_| true, now);
        debug_assert!(self.unsent.is_empty(), "every unsent record has a lock");
        unsent
    }

    pub(super) fn recall(&mut self, is_over: impl Fn(&Lock) -> bool, now: Now) {
        let over = self.unsent.iter().copied().filter(|offset| self.locks.get(offset).is_some_and(&is_over));
        for offset in Vec::from_iter(over) {
            self.give_back(offset, now);
        }
    }

    /// Ends a lock as if it had never been granted.
    pub(super) fn give_back(&mut self, offset: i64, now: Now) {
        let Some(deliveries) = self.locks.get(&offset).map(|lock| lock.deliveries - 1) else { return };
        if deliveries == 0 {
            self.first_received.remove(&offset);
        }
        self.unlock(offset);
        self.retry(offset, deliveries, AT_ONCE, self.is_suspect(offset), now);
    }

    fn holds(&self, holder: Holder, grant: &Grant) -> bool {
        let lock = self.locks.get(&grant.offset);
        lock.is_some_and(|lock| lock.holder == Some(holder) && lock.deliveries == grant.deliveries)
    }
}
