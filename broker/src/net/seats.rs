//! Assigns connections to threads and migrates them between threads.
//!
//! A connection checks its assignment after each event and migrates to its target thread together with its buffered
//! input, in-flight requests and unsent responses. An idle connection stays put, since it costs its thread nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::threads::balance::{Balance, Load};
use crate::threads::idle::idle_time;
use crate::threads::workers::{Busy, Workers};

/// How often thread load is sampled while there is traffic.
const PERIOD: Duration = Duration::from_millis(100);
/// How often thread load is sampled while idle.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// A connection counts as a catch-up consumer for this many samples after its last cold response.
const COLD_LOOKS: u32 = 10;
/// Larger requests do not indicate a latency-sensitive client.
const SMALL: usize = 8 << 10;
/// Small requests per second at which catch-up consumers are paced to protect other clients.
const LIVELY: f64 = 500.0;

/// The thread assignment of one connection.
#[derive(Debug)]
pub(super) struct Seat {
    worker: AtomicUsize,
    wanted: AtomicUsize,
    work: AtomicU64,
    small: AtomicU64,
    /// Whether a response needed a disk read since the last sample.
    cold: AtomicBool,
    lively: Arc<AtomicBool>,
}

impl Seat {
    /// Records a request of the given size.
    pub(super) fn worked(&self, bytes: usize) {
        // The connection is the only writer of these counters.
        let add =
            |count: &AtomicU64, more| count.store(count.load(Ordering::Relaxed).wrapping_add(more), Ordering::Relaxed);
        // The fixed cost of a request is about that of 16 KiB of payload.
        add(&self.work, 1 + (bytes / 16_384) as u64);
        add(&self.small, u64::from(bytes <= SMALL));
    }

    /// Records a response whose data had to be read from disk.
    pub(super) fn read_cold(&self) {
        self.cold.store(true, Ordering::Relaxed);
    }

    /// Returns whether the last sample saw many small requests from connections other than catch-up consumers.
    pub(super) fn is_among_lively(&self) -> bool {
        self.lively.load(Ordering::Relaxed)
    }

    /// Returns the thread to migrate to, if any, and records it as the current thread.
    pub(super) fn leave(&self) -> Option<usize> {
        let wanted = self.wanted.load(Ordering::Relaxed);
        if wanted == self.worker() {
            return None;
        }
        self.worker.store(wanted, Ordering::Relaxed);
        Some(wanted)
    }

    /// Returns the thread that serves the connection.
    pub(super) fn worker(&self) -> usize {
        self.worker.load(Ordering::Relaxed)
    }
}

/// The thread assignments of all connections of a server.
#[derive(Debug)]
pub(super) struct Seats {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    seats: BTreeMap<u64, Taken>,
    balance: Balance,
    /// Round-robin cursor over the threads in use.
    next: usize,
    lively: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Taken {
    seat: Arc<Seat>,
    /// The work and small-request counters at the last sample.
    seen: (u64, u64),
    /// Remaining samples for which the connection counts as a catch-up consumer.
    cold: u32,
}

impl Seats {
    pub(super) fn new() -> Self {
        Self { inner: Mutex::new(Inner::default()) }
    }

    /// Assigns a new connection to a thread.
    pub(super) fn take(&self, connection: u64) -> Arc<Seat> {
        let mut inner = self.inner.lock();
        let worker = inner.next % inner.balance.used();
        inner.next = inner.next.wrapping_add(1);
        let (at, wanted) = (AtomicUsize::new(worker), AtomicUsize::new(worker));
        let ([work, small], cold) = ([0; 2].map(AtomicU64::new), AtomicBool::new(false));
        let seat = Arc::new(Seat { worker: at, wanted, work, small, cold, lively: Arc::clone(&inner.lively) });
        inner.seats.insert(connection, Taken { seat: Arc::clone(&seat), seen: (0, 0), cold: 0 });
        seat
    }

    /// Removes a closed connection.
    pub(super) fn free(&self, connection: u64) {
        self.inner.lock().seats.remove(&connection);
    }

    /// Periodically samples thread load and migrates connections. Runs until dropped; returns immediately on a test
    /// runtime.
    pub(super) async fn keep_balanced(&self, workers: &Workers) {
        if !workers.are_threads() {
            return;
        }
        let mut watch = Watch::new(workers.busy());
        let mut period = QUIET_PERIOD;
        loop {
            tokio::time::sleep(period).await;
            let (elapsed, shares, idle_cores) = watch.look();
            let worked = self.tick(elapsed, &shares, idle_cores);
            period = if worked { PERIOD } else { QUIET_PERIOD };
        }
    }

    /// Marks every connection as active.
    #[cfg(test)]
    pub(super) fn touch(&self) {
        self.inner.lock().seats.values().for_each(|taken| taken.seat.worked(0));
    }

    /// Processes one sample, taken `elapsed` seconds after the previous one. Returns whether any connection was active.
    pub(super) fn tick(&self, elapsed: f64, busy: &[f64], idle_cores: f64) -> bool {
        let mut inner = self.inner.lock();
        let Inner { seats, balance, lively, .. } = &mut *inner;
        let mut requests = 0;
        let loads: Vec<Load> = seats
            .iter_mut()
            .map(|(connection, taken)| {
                let (work, small) = taken.look();
                requests += if taken.cold > 0 { 0 } else { small };
                // Use the target thread, so that a pending migration is not requested again.
                let worker = taken.seat.wanted.load(Ordering::Relaxed);
                Load { connection: *connection, worker, work, cold: taken.cold > 0 }
            })
            .filter(|load| load.work > 0)
            .collect();
        lively.store(requests as f64 >= LIVELY * elapsed, Ordering::Relaxed);
        for step in balance.on_tick(busy, idle_cores, &loads) {
            if let Some(taken) = seats.get(&step.connection) {
                taken.seat.wanted.store(step.to, Ordering::Relaxed);
            }
        }
        !loads.is_empty()
    }
}

impl Taken {
    /// Returns the work done and the small requests received since the last sample.
    fn look(&mut self) -> (u64, u64) {
        self.cold =
            if self.seat.cold.swap(false, Ordering::Relaxed) { COLD_LOOKS } else { self.cold.saturating_sub(1) };
        let done = [&self.seat.work, &self.seat.small].map(|count| count.load(Ordering::Relaxed));
        let seen = std::mem::replace(&mut self.seen, done.into());
        (done[0].wrapping_sub(seen.0), done[1].wrapping_sub(seen.1))
    }
}

/// Converts cumulative busy and idle times into utilization.
struct Watch {
    busy: Busy,
    last: Vec<Duration>,
    idle: Option<Duration>,
    at: Instant,
}

impl Watch {
    fn new(busy: Busy) -> Self {
        Self { last: busy.each(), busy, idle: idle_time(), at: Instant::now() }
    }

    /// Returns the seconds since the last sample, each thread's utilization, and the number of idle cores.
    fn look(&mut self) -> (f64, Vec<f64>, f64) {
        let (now, each, idle) = (Instant::now(), self.busy.each(), idle_time());
        let elapsed = now.duration_since(self.at).as_secs_f64().max(1e-6);
        let shares = each.iter().zip(&self.last).map(|(new, old)| new.saturating_sub(*old).as_secs_f64() / elapsed);
        let shares = shares.map(|share| share.min(1.0)).collect();
        // If the OS does not report idle time, assume one idle core.
        let idle_cores = idle.zip(self.idle).map_or(1.0, |(new, old)| new.saturating_sub(old).as_secs_f64() / elapsed);
        (self.last, self.idle, self.at) = (each, idle, now);
        (elapsed, shares, idle_cores)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_connections_are_asked_to_move_once_and_idle_ones_never() {
        let seats = Seats::new();
        let taken: Vec<_> = (0..5).map(|id| seats.take(id)).collect();
        assert!(taken.iter().all(|seat| seat.worker() == 0));
        for _ in 0..3 {
            assert!(taken.iter().all(|seat| seat.leave().is_none()), "a brief overload causes no migration");
            taken[..4].iter().for_each(|seat| seat.worked(100));
            assert!(seats.tick(0.1, &[1.0, 0.0], 1.0));
        }
        let left: Vec<_> = taken.iter().filter_map(|seat| seat.leave()).collect();
        assert_eq!(left, [1, 1]);
        assert_eq!(taken[4].worker(), 0);
        assert!(taken.iter().all(|seat| seat.leave().is_none()), "a migrated connection stays");
        assert!(!seats.tick(0.1, &[0.0, 0.0], 2.0), "no connection was active");
        let workers: Vec<_> = (5..7).map(|id| seats.take(id).worker()).collect();
        assert_eq!(workers, [1, 0], "new connections now use both threads");
        seats.free(0);
        assert_eq!(seats.inner.lock().seats.len(), 6);
    }

    #[test]
    fn cold_readers_sit_apart_and_know_whether_others_wait() {
        let seats = Seats::new();
        let [quick, slow] = [0, 1].map(|id| seats.take(id));
        slow.read_cold();
        (0..80).for_each(|_| slow.worked(100));
        (0..40).for_each(|_| quick.worked(100));
        (0..40).for_each(|_| quick.worked(65_536));
        assert!(seats.tick(0.1, &[0.5, 0.0], 1.0));
        assert_eq!((slow.leave(), quick.leave(), slow.is_among_lively()), (Some(1), None, false));
        (0..60).for_each(|_| quick.worked(100));
        assert!(seats.tick(0.1, &[0.5, 0.0], 1.0));
        assert!(slow.is_among_lively());
        let mut looks = 1;
        while slow.leave().is_none() {
            slow.worked(100);
            seats.tick(0.1, &[0.5, 0.0], 1.0);
            looks += 1;
        }
        assert_eq!((looks, slow.worker(), slow.is_among_lively()), (COLD_LOOKS, 0, false));
    }
}
