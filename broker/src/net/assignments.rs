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

use crate::runtime::threads::balance::{Balance, Load};
use crate::runtime::threads::idle::idle_time;
use crate::runtime::threads::workers::{Busy, Workers};

/// How often thread load is sampled while there is traffic.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// How often thread load is sampled while idle.
const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A connection counts as a catch-up consumer for this many samples after its last cold response.
const COLD_SAMPLES: u32 = 10;
/// Larger requests do not indicate a latency-sensitive client.
const SMALL_REQUEST_BYTES: usize = 8 << 10;
/// Small requests per second at which catch-up consumers are paced to protect other clients.
const PACING_REQUEST_RATE: f64 = 500.0;

/// The thread assignment of one connection.
#[derive(Debug)]
pub(super) struct ThreadAssignment {
    worker: AtomicUsize,
    target: AtomicUsize,
    work: AtomicU64,
    small: AtomicU64,
    /// Whether a response needed a disk read since the last sample.
    cold: AtomicBool,
    pace_cold: Arc<AtomicBool>,
}

impl ThreadAssignment {
    /// Records a request of the given size.
    pub(super) fn record_request(&self, bytes: usize) {
        // The connection is the only writer of these counters.
        let add =
            |count: &AtomicU64, more| count.store(count.load(Ordering::Relaxed).wrapping_add(more), Ordering::Relaxed);
        // The fixed cost of a request is about that of 16 KiB of payload.
        add(&self.work, 1 + (bytes / 16_384) as u64);
        add(&self.small, u64::from(bytes <= SMALL_REQUEST_BYTES));
    }

    /// Records a response whose data had to be read from disk.
    pub(super) fn record_cold_read(&self) {
        self.cold.store(true, Ordering::Relaxed);
    }

    /// Returns whether the last sample saw many small requests from connections other than catch-up consumers.
    pub(super) fn should_pace_cold_reads(&self) -> bool {
        self.pace_cold.load(Ordering::Relaxed)
    }

    /// Returns the thread to migrate to, if any, and records it as the current thread.
    pub(super) fn take_migration(&self) -> Option<usize> {
        let target = self.target.load(Ordering::Relaxed);
        if target == self.worker() {
            return None;
        }
        self.worker.store(target, Ordering::Relaxed);
        Some(target)
    }

    /// Returns the thread that serves the connection.
    pub(super) fn worker(&self) -> usize {
        self.worker.load(Ordering::Relaxed)
    }
}

/// The thread assignments of all connections of a server.
#[derive(Debug)]
pub(super) struct ThreadAssignments {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    assignments: BTreeMap<u64, Tracked>,
    balance: Balance,
    /// Round-robin cursor over the threads in use.
    next: usize,
    pace_cold: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Tracked {
    assignment: Arc<ThreadAssignment>,
    /// The work and small-request counters at the last sample.
    seen: (u64, u64),
    /// Remaining samples for which the connection counts as a catch-up consumer.
    cold: u32,
}

impl ThreadAssignments {
    pub(super) fn new() -> Self {
        Self { inner: Mutex::new(Inner::default()) }
    }

    /// Assigns a new connection to a thread.
    pub(super) fn assign(&self, connection: u64) -> Arc<ThreadAssignment> {
        let mut inner = self.inner.lock();
        let worker = inner.next % inner.balance.used();
        inner.next = inner.next.wrapping_add(1);
        let (at, target) = (AtomicUsize::new(worker), AtomicUsize::new(worker));
        let ([work, small], cold) = ([0; 2].map(AtomicU64::new), AtomicBool::new(false));
        let assignment = Arc::new(ThreadAssignment {
            worker: at,
            target,
            work,
            small,
            cold,
            pace_cold: Arc::clone(&inner.pace_cold),
        });
        inner.assignments.insert(connection, Tracked { assignment: Arc::clone(&assignment), seen: (0, 0), cold: 0 });
        assignment
    }

    /// Removes a closed connection.
    pub(super) fn free(&self, connection: u64) {
        self.inner.lock().assignments.remove(&connection);
    }

    /// Periodically samples thread load and migrates connections. Runs until dropped; returns immediately on a test
    /// runtime.
    pub(super) async fn keep_balanced(&self, workers: &Workers) {
        if !workers.are_threads() {
            return;
        }
        let mut sampler = LoadSampler::new(workers.busy());
        let mut period = IDLE_SAMPLE_INTERVAL;
        loop {
            tokio::time::sleep(period).await;
            let (elapsed, utilization, idle_cores) = sampler.sample();
            let active = self.tick(elapsed, &utilization, idle_cores);
            period = if active { SAMPLE_INTERVAL } else { IDLE_SAMPLE_INTERVAL };
        }
    }

    /// Marks every connection as active.
    #[cfg(test)]
    pub(super) fn touch(&self) {
        self.inner.lock().assignments.values().for_each(|tracked| tracked.assignment.record_request(0));
    }

    /// Processes one sample, taken `elapsed` seconds after the previous one. Returns whether any connection was active.
    pub(super) fn tick(&self, elapsed: f64, busy: &[f64], idle_cores: f64) -> bool {
        let mut inner = self.inner.lock();
        let Inner { assignments, balance, pace_cold, .. } = &mut *inner;
        let mut requests = 0;
        let loads: Vec<Load> = assignments
            .iter_mut()
            .map(|(connection, tracked)| {
                let (work, small) = tracked.sample();
                requests += if tracked.cold > 0 { 0 } else { small };
                // Use the target thread, so that a pending migration is not requested again.
                // A connection leaves a thread that a lower num.network.threads has retired.
                let worker = tracked.assignment.target.load(Ordering::Relaxed) % busy.len().max(1);
                tracked.assignment.target.store(worker, Ordering::Relaxed);
                Load { connection: *connection, worker, work, cold: tracked.cold > 0 }
            })
            .filter(|load| load.work > 0)
            .collect();
        pace_cold.store(requests as f64 >= PACING_REQUEST_RATE * elapsed, Ordering::Relaxed);
        for step in balance.on_tick(busy, idle_cores, &loads) {
            if let Some(tracked) = assignments.get(&step.connection) {
                tracked.assignment.target.store(step.to, Ordering::Relaxed);
            }
        }
        !loads.is_empty()
    }
}

impl Tracked {
    /// Returns the work done and the small requests received since the last sample.
    fn sample(&mut self) -> (u64, u64) {
        self.cold = if self.assignment.cold.swap(false, Ordering::Relaxed) {
            COLD_SAMPLES
        } else {
            self.cold.saturating_sub(1)
        };
        let done = [&self.assignment.work, &self.assignment.small].map(|count| count.load(Ordering::Relaxed));
        let seen = std::mem::replace(&mut self.seen, done.into());
        (done[0].wrapping_sub(seen.0), done[1].wrapping_sub(seen.1))
    }
}

/// Converts cumulative busy and idle times into utilization.
struct LoadSampler {
    busy: Busy,
    last: Vec<Duration>,
    idle: Option<Duration>,
    at: Instant,
}

impl LoadSampler {
    fn new(busy: Busy) -> Self {
        Self { last: busy.each(), busy, idle: idle_time(), at: Instant::now() }
    }

    /// Returns the seconds since the last sample, each thread's utilization, and the number of idle cores.
    fn sample(&mut self) -> (f64, Vec<f64>, f64) {
        let (now, each, idle) = (Instant::now(), self.busy.each(), idle_time());
        let elapsed = now.duration_since(self.at).as_secs_f64().max(1e-6);
        let utilization =
            each.iter().zip(&self.last).map(|(new, old)| new.saturating_sub(*old).as_secs_f64() / elapsed);
        let utilization = utilization.take(self.busy.threads()).map(|share| share.min(1.0)).collect();
        // If the OS does not report idle time, assume one idle core.
        let idle_cores = idle.zip(self.idle).map_or(1.0, |(new, old)| new.saturating_sub(old).as_secs_f64() / elapsed);
        (self.last, self.idle, self.at) = (each, idle, now);
        (elapsed, utilization, idle_cores)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_connections_migrate_once_and_idle_ones_never() {
        let assignments = ThreadAssignments::new();
        let tracked: Vec<_> = (0..5).map(|id| assignments.assign(id)).collect();
        assert!(tracked.iter().all(|assignment| assignment.worker() == 0));
        for _ in 0..3 {
            assert!(
                tracked.iter().all(|assignment| assignment.take_migration().is_none()),
                "a brief overload causes no migration"
            );
            tracked[..4].iter().for_each(|assignment| assignment.record_request(100));
            assert!(assignments.tick(0.1, &[1.0, 0.0], 1.0));
        }
        let left: Vec<_> = tracked.iter().filter_map(|assignment| assignment.take_migration()).collect();
        assert_eq!(left, [1, 1]);
        assert_eq!(tracked[4].worker(), 0);
        assert!(tracked.iter().all(|assignment| assignment.take_migration().is_none()), "a migrated connection stays");
        assert!(!assignments.tick(0.1, &[0.0, 0.0], 2.0), "no connection was active");
        let workers: Vec<_> = (5..7).map(|id| assignments.assign(id).worker()).collect();
        assert_eq!(workers, [1, 0], "new connections now use both threads");
        assignments.tick(0.1, &[1.0], 1.0);
        let returned: Vec<_> = tracked.iter().filter_map(|assignment| assignment.take_migration()).collect();
        assert_eq!(returned, [0, 0], "connections leave a retired thread");
        assignments.free(0);
        assert_eq!(assignments.inner.lock().assignments.len(), 6);
    }

    #[test]
    fn catch_up_consumers_are_isolated_and_paced() {
        let assignments = ThreadAssignments::new();
        let [quick, slow] = [0, 1].map(|id| assignments.assign(id));
        slow.record_cold_read();
        (0..80).for_each(|_| slow.record_request(100));
        (0..40).for_each(|_| quick.record_request(100));
        (0..40).for_each(|_| quick.record_request(65_536));
        assert!(assignments.tick(0.1, &[0.5, 0.0], 1.0));
        assert_eq!(
            (slow.take_migration(), quick.take_migration(), slow.should_pace_cold_reads()),
            (Some(1), None, false)
        );
        (0..60).for_each(|_| quick.record_request(100));
        assert!(assignments.tick(0.1, &[0.5, 0.0], 1.0));
        assert!(slow.should_pace_cold_reads());
        let mut samples = 1;
        while slow.take_migration().is_none() {
            slow.record_request(100);
            assignments.tick(0.1, &[0.5, 0.0], 1.0);
            samples += 1;
        }
        assert_eq!((samples, slow.worker(), slow.should_pace_cold_reads()), (COLD_SAMPLES, 0, false));
    }
}
