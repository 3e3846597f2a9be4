//! A memory limit shared by several connections.
//!
//! In-flight requests are charged to one budget and responses waiting for slow readers to another, so that memory use
//! is determined by the configuration, not by what peers send (invariant 7).

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes that may be in use at a time. Clones share the budget.
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    permits: Arc<Semaphore>,
    overdraft: Arc<Semaphore>,
    total: usize,
}

/// Bytes reserved from a budget, released on drop.
#[derive(Debug)]
pub struct Charge {
    permit: OwnedSemaphorePermit,
    overdraft: Option<OwnedSemaphorePermit>,
}

impl MemoryBudget {
    /// Creates a budget of `bytes` (at least 1). A single charge is capped at 2^32 - 1.
    pub fn new(bytes: usize) -> Self {
        let total = bytes.clamp(1, Semaphore::MAX_PERMITS);
        Self { permits: Arc::new(Semaphore::new(total)), overdraft: Arc::new(Semaphore::new(1)), total }
    }

    /// Returns the size of the budget in bytes.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Returns the bytes currently free.
    pub fn available(&self) -> usize {
        self.permits.available_permits()
    }

    fn clamp(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.total)).unwrap_or(u32::MAX)
    }

    /// Reserves `bytes` if they are free. A charge larger than the budget is clamped to it, so that a single large
    /// request can always be served.
    pub fn try_charge(&self, bytes: usize) -> Option<Charge> {
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(self.clamp(bytes)).ok()?;
        Some(Charge { permit, overdraft: None })
    }

    /// Reserves as many free bytes as possible up to `max`. Returns `None` if fewer than `min` are free.
    pub fn try_charge_between(&self, min: usize, max: usize) -> Option<(usize, Charge)> {
        let mut bytes = max.min(self.total);
        let min = min.min(self.total);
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
    pub async fn charge(&self, bytes: usize) -> Charge {
        let permit = Arc::clone(&self.permits).acquire_many_owned(self.clamp(bytes)).await;
        Charge { permit: permit.expect("the semaphore is never closed"), overdraft: None }
    }

    /// Adds `bytes` to `charge`, waiting if necessary. While the budget is exhausted, one charge at a time may overdraw
    /// it; otherwise partially read frames that together hold the whole budget would deadlock. Cancel-safe: bytes not
    /// added stay in the budget.
    pub async fn grow(&self, charge: &mut Charge, bytes: usize) {
        if charge.overdraft.is_some() || bytes == 0 {
            return;
        }
        let max = self.total.saturating_sub(charge.permit.num_permits());
        let bytes = bytes.min(max);
        if let Some(more) = self.try_charge(bytes) {
            charge.permit.merge(more.permit);
            return;
        }
        tokio::select! {
            biased;
            more = self.charge(bytes) => charge.permit.merge(more.permit),
            lease = Arc::clone(&self.overdraft).acquire_owned() => charge.overdraft = lease.ok(),
        }
    }
}

impl Charge {
    /// Merges another charge from the same budget into this one.
    pub fn add(&mut self, more: Charge) {
        self.permit.merge(more.permit);
    }

    /// Returns the bytes reserved by this charge.
    pub fn bytes(&self) -> usize {
        self.permit.num_permits()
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
