//! A policy for adaptive batching delays, kept only for programs written against the last release.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The candidate delays. The first is preferred unless it reduces throughput.
#[derive(Debug, Clone, Copy)]
pub struct BatchingDelays(pub [Duration; 2]);

/// The delays for a network thread.
impl Default for BatchingDelays {
    fn default() -> Self {
        Self([Duration::from_micros(500), Duration::from_micros(300)])
    }
}

/// The measurement window.
const WINDOW: Duration = Duration::from_millis(100);
/// The first window for an unvalidated delay. Short, because any backlog takes time to clear.
const TRIAL_WINDOW: Duration = Duration::from_millis(20);
/// Maximum consecutive windows with delays, after which one window runs without.
const MAX_RUN_WINDOWS: u32 = 50;
/// The same limit for an unvalidated delay.
const FIRST_RUN_WINDOWS: u32 = 5;
/// Requests per second below which no delay is used.
const MIN_REQUEST_RATE: f64 = 3_000.0;
/// Wake-ups per second below which most requests are already batched.
const MIN_WAKE_RATE: f64 = 1_500.0;
/// Requests per wake-up at which batching is already sufficient.
const MAX_REQUESTS_PER_WAKE: f64 = 8.0;
/// Average bytes per request, including its response, above which a request justifies its own wake-up.
const SMALL_REQUEST_BYTES: f64 = 8_192.0;
/// A single write of this size or more counts as bulk traffic.
const BULK_WRITE_BYTES: u64 = 64 << 10;
/// A thread that receives this many small requests without parking is saturated.
const SATURATION_REQUESTS: u64 = 32;
/// The fraction of baseline throughput that must be sustained with delays.
const MIN_THROUGHPUT_RATIO: f64 = 0.95;
/// A window below this fraction of baseline throughput ends the run immediately.
const ABORT_THROUGHPUT_RATIO: f64 = 0.75;
/// How long a delay is disabled after it reduced throughput; doubles each time. Starts short, because a brief machine
/// stall looks the same.
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
/// The upper bound for that backoff.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// Cumulative traffic counters of one thread. Only that thread increments them, but a wait may end on another thread.
#[derive(Debug, Default)]
pub struct Flow {
    requests: AtomicU64,
    pipelined: AtomicU64,
    bytes: AtomicU64,
    /// The part of `bytes` sent in bulk writes.
    bulk: AtomicU64,
    waiting: AtomicU64,
    /// Small requests since the thread last parked.
    run: AtomicU64,
}

/// Counts a request as waiting for a disk or for replicas, until dropped.
#[derive(Debug)]
pub struct Wait(Arc<Flow>);

/// A snapshot of a [`Flow`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FlowSnapshot {
    /// Requests of all kinds.
    pub requests: u64,
    /// Pipelined requests, which are not triggered by a response. Long polls are excluded: each follows the previous
    /// one, so their rate falls as batching improves.
    pub pipelined: u64,
    /// Request and response bytes.
    pub bytes: u64,
    /// Response bytes sent in bulk writes.
    pub bulk: u64,
}

/// Chooses the batching delay for one thread or one disk.
#[derive(Debug, Default)]
pub struct Pace {
    delays: BatchingDelays,
    started_at: Duration,
    at_start: FlowSnapshot,
    wakes: u32,
    /// The current run of windows with delays, if any.
    run: Option<Run>,
    /// The throughput of the last window without delays.
    baseline: Rates,
    /// The delay index and throughput of the last run, until it is evaluated.
    delayed: Option<(usize, Rates)>,
    /// The history of each candidate delay.
    history: [DelayHistory; 2],
}

/// The history of one candidate delay.
#[derive(Debug, Default)]
struct DelayHistory {
    /// Whether the last run sustained throughput.
    validated: bool,
    not_before: Duration,
    backoff: Option<Duration>,
}

#[derive(Debug)]
struct Run {
    /// Index of the delay in use.
    delay_index: usize,
    started_at: Duration,
    at_start: FlowSnapshot,
    windows: u32,
}

/// Per-second rates.
#[derive(Debug, Clone, Copy, Default)]
struct Rates {
    requests: f64,
    pipelined: f64,
    bytes: f64,
    bulk: f64,
}

impl Flow {
    /// Records a request of the given size.
    pub fn record_request(&self, bytes: usize, pipelined: bool) {
        Self::add(&self.requests, 1);
        Self::add(&self.pipelined, u64::from(pipelined));
        Self::add(&self.bytes, bytes as u64);
        Self::add(&self.run, u64::from(bytes as f64 <= SMALL_REQUEST_BYTES));
    }

    /// Records that the thread ran out of work.
    pub fn parked(&self) {
        self.run.store(0, Ordering::Relaxed);
    }

    /// Returns whether small requests are arriving faster than the thread serves them. A connection may then yield
    /// before writing, to coalesce more responses.
    pub fn is_saturated(&self) -> bool {
        self.run.load(Ordering::Relaxed) >= SATURATION_REQUESTS
    }

    /// Records response bytes sent.
    pub fn sent(&self, bytes: u64) {
        Self::add(&self.bytes, bytes);
        if bytes >= BULK_WRITE_BYTES {
            Self::add(&self.bulk, bytes);
        }
    }

    /// Sums the counters of several threads.
    pub fn done_by(flows: &[Arc<Self>]) -> FlowSnapshot {
        flows.iter().map(|flow| flow.done()).fold(FlowSnapshot::default(), |all, one| FlowSnapshot {
            requests: all.requests.wrapping_add(one.requests),
            pipelined: all.pipelined.wrapping_add(one.pipelined),
            bytes: all.bytes.wrapping_add(one.bytes),
            bulk: all.bulk.wrapping_add(one.bulk),
        })
    }

    /// Returns a snapshot of the counters.
    pub fn done(&self) -> FlowSnapshot {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        FlowSnapshot {
            requests: load(&self.requests),
            pipelined: load(&self.pipelined),
            bytes: load(&self.bytes),
            bulk: load(&self.bulk),
        }
    }

    /// Records that a pipelined request has started waiting for its acknowledgement.
    pub fn wait(self: &Arc<Self>) -> Wait {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        Wait(Arc::clone(self))
    }

    /// Returns whether any request is waiting for its acknowledgement.
    pub fn is_awaited(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    fn add(count: &AtomicU64, more: u64) {
        // This thread is the only writer.
        count.store(count.load(Ordering::Relaxed).wrapping_add(more), Ordering::Relaxed);
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Rates {
    fn between(from: FlowSnapshot, to: FlowSnapshot, time: Duration) -> Self {
        let seconds = time.as_secs_f64().max(1e-6);
        let rate = |from: u64, to: u64| to.wrapping_sub(from) as f64 / seconds;
        Self {
            requests: rate(from.requests, to.requests),
            pipelined: rate(from.pipelined, to.pipelined),
            bytes: rate(from.bytes, to.bytes),
            bulk: rate(from.bulk, to.bulk),
        }
    }

    fn reach(&self, share: f64, of: &Self) -> bool {
        self.pipelined >= share * of.pipelined && self.bytes >= share * of.bytes
    }

    /// Returns whether requests are frequent and, with their responses, small on average. Bulk writes are excluded,
    /// since they are no reason to wake for each small request.
    fn are_many_and_small(&self) -> bool {
        self.requests >= MIN_REQUEST_RATE && self.bytes - self.bulk <= SMALL_REQUEST_BYTES * self.requests
    }
}

impl Pace {
    /// Creates a policy with these candidate delays.
    pub fn with(delays: BatchingDelays) -> Self {
        Self { delays, ..Self::default() }
    }

    /// Called when the thread runs out of work at `now` (monotonic), with its cumulative counters. Returns how long to
    /// sleep before waiting for work.
    pub fn on_park(&mut self, now: Duration, done: FlowSnapshot) -> Option<Duration> {
        self.wakes = self.wakes.saturating_add(1);
        let elapsed = now.saturating_sub(self.started_at);
        let in_trial =
            self.run.as_ref().is_some_and(|run| run.windows == 0 && !self.history[run.delay_index].validated);
        if elapsed >= if in_trial { TRIAL_WINDOW } else { WINDOW } {
            let rates = Rates::between(self.at_start, done, elapsed);
            let wakes = f64::from(self.wakes) / elapsed.as_secs_f64();
            (self.started_at, self.at_start, self.wakes) = (now, done, 0);
            self.evaluate(now, done, rates, wakes);
        }
        self.run.as_ref().map(|run| self.delays.0[run.delay_index])
    }

    fn evaluate(&mut self, now: Duration, done: FlowSnapshot, rates: Rates, wakes: f64) {
        if let Some(run) = &mut self.run {
            run.windows += 1;
            let longer = self.history[..run.delay_index].iter().any(|history| now >= history.not_before);
            let max_windows =
                if self.history[run.delay_index].validated && !longer { MAX_RUN_WINDOWS } else { FIRST_RUN_WINDOWS };
            if run.windows >= max_windows || !rates.reach(ABORT_THROUGHPUT_RATIO, &self.baseline) {
                let delayed = Rates::between(run.at_start, done, now.saturating_sub(run.started_at));
                self.delayed = Some((run.delay_index, delayed));
                self.run = None;
            }
            return;
        }
        if let Some((delay_index, delayed)) = self.delayed.take() {
            // Load fluctuates, so blame the delay only if throughput was higher both before and after the run.
            let harmless =
                delayed.reach(MIN_THROUGHPUT_RATIO, &rates) || delayed.reach(MIN_THROUGHPUT_RATIO, &self.baseline);
            self.history[delay_index].record_outcome(harmless, now);
        }
        self.baseline = rates;
        if wakes >= MIN_WAKE_RATE && rates.requests < MAX_REQUESTS_PER_WAKE * wakes && rates.are_many_and_small() {
            let delay_index = self.history.iter().position(|history| now >= history.not_before);
            self.run = delay_index.map(|delay_index| Run { delay_index, started_at: now, at_start: done, windows: 0 });
        }
    }
}

impl DelayHistory {
    fn record_outcome(&mut self, harmless: bool, now: Duration) {
        self.validated = harmless;
        if harmless {
            self.backoff = None;
        } else {
            let backoff = self.backoff.map_or(INITIAL_BACKOFF, |before| (before * 2).min(MAX_BACKOFF));
            self.backoff = Some(backoff);
            self.not_before = now + backoff;
        }
    }
}

// Names of the last release.
pub use self::BatchingDelays as Rests;
pub use self::FlowSnapshot as Done;
impl Flow {
    pub fn took(&self, bytes: usize, pipelined: bool) {
        self.record_request(bytes, pipelined)
    }

    pub fn is_crowded(&self) -> bool {
        self.is_saturated()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MICRO: Duration = Duration::from_micros(1);
    const SECOND: Duration = Duration::from_secs(1);

    /// The simulated clients.
    struct Senders {
        /// Open-loop requests per second.
        open: f64,
        /// Maximum open-loop requests in flight.
        in_flight: u64,
        /// The number of closed-loop clients, which wait for each response, and their think time.
        closed: u64,
        think: Duration,
        bytes: u64,
    }

    /// Simulates a thread with a fixed cost per request. Returns the fraction of time spent in delays and the requests
    /// served per second.
    fn serve(senders: &Senders, for_each: Duration, time: Duration) -> (f64, f64) {
        let (mut pace, mut now, mut done) = (Pace::default(), Duration::ZERO, FlowSnapshot::default());
        let (mut delays, mut arrived) = (Duration::ZERO, 0_u64);
        let mut ready: Vec<Duration> = vec![Duration::ZERO; usize::try_from(senders.closed).unwrap()];
        while now < time {
            let due = (now.as_secs_f64() * senders.open) as u64;
            let mut work = (due - arrived).min(senders.in_flight);
            arrived += work;
            let waiting: Vec<usize> = (0..ready.len()).filter(|at| ready[*at] <= now).collect();
            work += waiting.len() as u64;
            now += for_each * u32::try_from(work).unwrap() + 10 * MICRO;
            waiting.into_iter().for_each(|at| ready[at] = now + senders.think);
            done.requests += work;
            done.pipelined += work;
            done.bytes += work * senders.bytes;
            if let Some(delay) = pace.on_park(now, done) {
                now += delay;
                delays += delay;
            }
            // Asleep until the next request.
            let next = if senders.open > 0.0 { (arrived + 1) as f64 / senders.open } else { f64::MAX };
            let next = next.max((now + senders.think).as_secs_f64());
            let next = ready.iter().map(Duration::as_secs_f64).fold(next, f64::min);
            now = now.max(Duration::from_secs_f64(next.min(now.as_secs_f64() + 1.0)));
        }
        (delays.as_secs_f64() / now.as_secs_f64(), done.requests as f64 / now.as_secs_f64())
    }

    #[test]
    fn stream_of_small_requests_is_batched() {
        for open in [5_000.0, 20_000.0] {
            let senders = Senders { open, in_flight: u64::MAX, closed: 0, think: Duration::ZERO, bytes: 1_200 };
            let (delayed, served) = serve(&senders, 20 * MICRO, 30 * SECOND);
            assert!(delayed > 0.4, "{delayed}");
            assert!(served > 0.99 * open, "{served}");
        }
    }

    #[test]
    fn closed_loop_clients_are_rarely_delayed() {
        for closed in [1, 8] {
            let senders = Senders { open: 0.0, in_flight: u64::MAX, closed, think: 60 * MICRO, bytes: 1_200 };
            let (delayed, _) = serve(&senders, 20 * MICRO, 60 * SECOND);
            assert!(delayed < 0.02, "{delayed}");
            // The same holds alongside an open-loop stream.
            let beside = Senders { open: 3_000.0, ..senders };
            let (delayed, _) = serve(&beside, 20 * MICRO, 60 * SECOND);
            assert!(delayed < 0.02, "{delayed}");
        }
    }

    #[test]
    fn delay_adapts_to_the_in_flight_limit() {
        let senders = Senders { open: 5_000.0, in_flight: 5, closed: 0, think: 60 * MICRO, bytes: 1_200 };
        let (delayed, served) = serve(&senders, 20 * MICRO, 60 * SECOND);
        assert!(served > 0.99 * senders.open, "{served}");
        assert!((0.5..0.8).contains(&delayed), "{delayed}");
    }

    #[test]
    fn few_and_large_requests_are_served_as_they_come() {
        for (open, bytes) in [(2_000.0, 1_200), (6_000.0, 65_536)] {
            let senders = Senders { open, in_flight: u64::MAX, closed: 0, think: Duration::ZERO, bytes };
            assert_eq!(serve(&senders, 20 * MICRO, 10 * SECOND).0, 0.0);
        }
    }

    #[test]
    fn already_batched_requests_are_not_delayed() {
        let uses_delays = |found: u64| {
            let (mut pace, mut done) = (Pace::default(), FlowSnapshot::default());
            for at in 0..5_000_u32 {
                done.requests += found;
                done.pipelined += found;
                pace.on_park(200 * MICRO * at, done);
            }
            pace.run.is_some()
        };
        assert!(uses_delays(4));
        assert!(!uses_delays(10));
    }

    #[test]
    fn long_delay_is_retried_after_a_stall() {
        let (mut pace, mut done, mut delays) = (Pace::default(), FlowSnapshot::default(), Vec::new());
        for at in 0..20_000_u32 {
            // The machine stalls during the first trial of the long delay.
            let stalls = (550..700).contains(&at);
            done.requests += u64::from(!stalls);
            done.pipelined += u64::from(!stalls);
            delays.extend(pace.on_park(200 * MICRO * at, done));
            delays.dedup();
        }
        let [long, short] = BatchingDelays::default().0;
        assert_eq!(delays, [long, short, long]);
    }

    #[test]
    fn many_small_requests_without_parking_mean_saturation() {
        let flow = Flow::default();
        (1..SATURATION_REQUESTS).for_each(|_| flow.record_request(1_200, true));
        flow.record_request(65_536, true);
        assert!(!flow.is_saturated());
        flow.record_request(100, false);
        assert!(flow.is_saturated());
        flow.parked();
        assert!(!flow.is_saturated());
    }

    #[test]
    fn bulk_writes_do_not_disable_batching() {
        let flow = Flow::default();
        let mut pace = Pace::default();
        for at in 0..2_000_u32 {
            flow.record_request(1_200, true);
            flow.sent(60);
            if at.is_multiple_of(10) {
                flow.sent(1 << 20);
            }
            pace.on_park(200 * MICRO * at, flow.done());
        }
        assert!(pace.run.is_some());
        let (flow, mut pace) = (Flow::default(), Pace::default());
        for at in 0..1_000_u32 {
            flow.sent(1 << 20);
            pace.on_park(MICRO * 1_000 * at, flow.done());
        }
        assert!(pace.run.is_none(), "bulk alone");
    }

    #[test]
    fn delays_stop_when_the_stream_ends() {
        let (mut pace, mut done) = (Pace::default(), FlowSnapshot::default());
        for at in 0..1_000_u32 {
            done = FlowSnapshot {
                requests: done.requests + 1,
                pipelined: done.pipelined + 1,
                bytes: done.bytes + 100,
                bulk: 0,
            };
            pace.on_park(200 * MICRO * at, done);
        }
        assert!(pace.run.is_some());
        assert_eq!(pace.on_park(5 * SECOND, done), None);
    }
}
