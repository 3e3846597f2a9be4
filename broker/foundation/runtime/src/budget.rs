//! A [`Pool`] as connections use it for requests and responses: with an overdraft, so that each gets its turn.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::resources::{Holder, Lease, Pool, Resource};

/// Bytes that may be in use at a time. Clones share the budget.
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    pool: Pool,
    holder: Holder,
    overdraft: Arc<Semaphore>,
}

/// Bytes reserved from a budget, released on drop.
#[derive(Debug)]
pub struct Charge {
    lease: Lease,
    overdraft: Option<OwnedSemaphorePermit>,
}

impl MemoryBudget {
    /// Creates a budget that follows the pool's limit and order.
    pub fn of(pool: &Pool) -> Self {
        Self { pool: pool.clone(), holder: Holder::default(), overdraft: Arc::new(Semaphore::new(1)) }
    }

    /// Returns the same budget, with its charges in this client's name.
    pub fn for_holder(&self, holder: &Holder) -> Self {
        Self { pool: self.pool.clone(), holder: holder.clone(), overdraft: self.overdraft.clone() }
    }

    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    pub fn empty_charge(&self) -> Charge {
        self.pool.force(&self.holder, 0).into()
    }

    /// Like [`Self::grow`], for a new charge. Smaller charges can therefore not starve it. A FIFO budget starves
    /// nobody, so it keeps to its limit.
    pub async fn charge_or_overdraw(&self, bytes: usize) -> Charge {
        if self.pool.is_fifo() {
            // Boxed for the same reason as in `grow`.
            return Box::pin(self.charge(bytes)).await;
        }
        let mut charge = self.empty_charge();
        self.grow(&mut charge, bytes).await;
        charge
    }
}

impl MemoryBudget {
    /// Creates a budget of `bytes` (at least 1).
    pub fn new(bytes: usize) -> Self {
        Self::of(&Pool::fifo(Resource::Requests, bytes.max(1)))
    }

    /// Returns the size of the budget in bytes.
    pub(crate) fn total(&self) -> usize {
        self.pool.limit()
    }

    /// Returns the bytes currently free.
    pub fn available(&self) -> usize {
        self.pool.room(&self.holder)
    }

    /// Reserves `bytes` if they are free. A charge larger than the budget is clamped to it, so that a single large
    /// request can always be served.
    pub fn try_charge(&self, bytes: usize) -> Option<Charge> {
        self.pool.try_lease(&self.holder, bytes.min(self.total())).map(Charge::from)
    }

    /// Reserves as many free bytes as possible up to `max`. Returns `None` if fewer than `min` are free.
    pub fn try_charge_between(&self, min: usize, max: usize) -> Option<(usize, Charge)> {
        let mut bytes = max.min(self.total());
        let min = min.min(self.total());
        loop {
            if let Some(charge) = self.try_charge(bytes) {
                return Some((bytes, charge));
            }
            let available = self.available();
            if available < min || bytes == min {
                return None;
            }
            // Strictly smaller on each iteration, so the loop terminates.
            bytes = available.min(bytes - 1).max(min);
        }
    }

    /// Waits in FIFO order until `bytes` are free and reserves them. Cancel-safe.
    pub(crate) async fn charge(&self, bytes: usize) -> Charge {
        self.pool.lease(&self.holder, bytes.min(self.total())).await.into()
    }

    /// Adds `bytes` to `charge`, waiting if necessary. While the budget is exhausted, one charge at a time may overdraw
    /// it; otherwise partially read frames that together hold the whole budget would deadlock. Cancel-safe: bytes not
    /// added stay in the budget.
    pub async fn grow(&self, charge: &mut Charge, bytes: usize) {
        let wanted = charge.bytes().saturating_add(bytes);
        if charge.overdraft.is_none() && !charge.lease.try_resize(wanted) {
            // Boxed, because every connection would otherwise carry the state of this rare wait.
            Box::pin(async {
                tokio::select! {
                    biased;
                    more = self.charge(bytes) => charge.add(more),
                    permit = Arc::clone(&self.overdraft).acquire_owned() => charge.overdraft = permit.ok(),
                }
            })
            .await;
        }
        charge.lease.resize(wanted);
    }
}

impl From<Lease> for Charge {
    fn from(lease: Lease) -> Self {
        Self { lease, overdraft: None }
    }
}

impl Charge {
    /// Merges another charge from the same budget into this one.
    pub(crate) fn add(&mut self, more: Charge) {
        self.lease.merge(more.lease);
    }

    /// Returns the bytes reserved by this charge.
    pub fn bytes(&self) -> usize {
        self.lease.bytes()
    }

    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    pub fn lease_mut(&mut self) -> &mut Lease {
        &mut self.lease
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn releases_on_drop() {
        let budget = MemoryBudget::new(100);
        let charge = budget.try_charge(60).expect("60 of 100");
        assert_eq!(charge.bytes(), 60);
        assert!(budget.try_charge(41).is_none());
        drop(charge);
        assert_eq!(budget.available(), 100);
    }

    #[test]
    fn a_charge_above_the_total_takes_everything() {
        let budget = MemoryBudget::new(100);
        let charge = budget.try_charge(1_000_000).expect("clamped");
        assert_eq!(charge.bytes(), 100);
    }

    #[test]
    fn between_takes_what_is_left() {
        let budget = MemoryBudget::new(100);
        let first = budget.try_charge(70).expect("fits");
        let (bytes, second) = budget.try_charge_between(10, 90).expect("30 are left");
        assert_eq!((bytes, second.bytes()), (30, 30));
        assert!(budget.try_charge_between(1, 90).is_none());
        drop((first, second));
    }

    #[test]
    fn partial_frames_do_not_deadlock() {
        let budget = MemoryBudget::new(100);
        let mut first = budget.try_charge(50).expect("fits");
        let mut second = budget.try_charge(50).expect("fits");
        // One may overdraw, the other waits until it is done.
        budget.grow(&mut first, 10).now_or_never().expect("overdraws");
        assert!(budget.grow(&mut second, 10).now_or_never().is_none());
        // Further growth uses the same overdraft.
        budget.grow(&mut first, 10).now_or_never().expect("keeps the lease");
        drop(first);
        budget.grow(&mut second, 10).now_or_never().expect("bytes were released");
        assert_eq!(second.bytes(), 60);
    }
}
