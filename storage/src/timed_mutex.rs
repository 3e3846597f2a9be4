//! A mutex that measures how long it is held. The time per request bounds the request rate on any number of cores.

use std::{
    ops::{Deref, DerefMut},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};

/// One in this many holds is timed. It is prime, so that a request that locks several times has each of them sampled.
const SAMPLING: u64 = 31;

/// The estimated time for which all locks of one kind in this process have been held.
#[derive(Debug)]
pub struct HoldTime(AtomicU64);

impl HoldTime {
    /// Starts at zero.
    pub const fn zero() -> Self {
        Self(AtomicU64::new(0))
    }

    /// Returns the total so far.
    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Relaxed))
    }
}

/// A mutex that adds to a [`HoldTime`].
#[derive(Debug)]
pub struct TimedMutex<T> {
    /// The number of holds, and the value.
    inner: Mutex<(u64, T)>,
    held: &'static HoldTime,
}

/// Holds a [`TimedMutex`].
#[derive(Debug)]
pub struct TimedGuard<'a, T> {
    inner: MutexGuard<'a, (u64, T)>,
    sample: Option<(Instant, &'static HoldTime)>,
}

impl<T> TimedMutex<T> {
    /// Creates an unlocked mutex.
    pub fn new(value: T, held: &'static HoldTime) -> Self {
        Self { inner: Mutex::new((0, value)), held }
    }

    /// Blocks until the mutex is free.
    pub fn lock(&self) -> TimedGuard<'_, T> {
        let mut inner = self.inner.lock();
        inner.0 += 1;
        #[expect(clippy::disallowed_methods, reason = "the time only goes into a metric")]
        let sample = inner.0.is_multiple_of(SAMPLING).then(|| (Instant::now(), self.held));
        TimedGuard { inner, sample }
    }
}

impl<T> Drop for TimedGuard<'_, T> {
    fn drop(&mut self) {
        if let Some((since, held)) = self.sample {
            let nanos = u64::try_from(since.elapsed().as_nanos()).unwrap_or(0);
            held.0.fetch_add(nanos.saturating_mul(SAMPLING), Ordering::Relaxed);
        }
    }
}

impl<T> Deref for TimedGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner.1
    }
}

impl<T> DerefMut for TimedGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sampled_hold_stands_for_all_since_the_last() {
        static HELD: HoldTime = HoldTime::zero();
        let mutex = TimedMutex::new(0, &HELD);
        (1..SAMPLING).for_each(|_| *mutex.lock() += 1);
        assert_eq!(HELD.total(), Duration::ZERO);
        let guard = mutex.lock();
        while guard.sample.unwrap().0.elapsed() < Duration::from_micros(10) {}
        drop(guard);
        assert!(HELD.total() >= Duration::from_micros(10 * SAMPLING));
    }
}
