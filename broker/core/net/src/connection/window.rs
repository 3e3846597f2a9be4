//! Decides whether a connection may start a further request. Does no I/O.
//!
//! A connection may have as many bytes in flight as it has completed within the last *horizon*, which is
//! `max.in.flight.ms.per.connection`. One request is always allowed.
//!
//! - While requests take less than the horizon, the window doubles with each round trip.
//! - All windows together hold what the disk or link does in one horizon. A request therefore waits about that much
//!   longer than in Kafka, which takes one request of each connection.
//! - Beyond [`INITIAL_REQUESTS`], only completed bytes count. So small requests queue no deeper on a saturated disk.
//! - Late requests count for less, so under heavy overload each connection is down to one.

use std::time::Duration;

/// What a connection without recent requests may have in flight. Small requests stay within it. It is less than the
/// one request that Kafka takes from a bulk load.
const INITIAL_BYTES: f64 = (512 << 10) as f64;
/// How many requests may share those bytes.
pub(super) const INITIAL_REQUESTS: usize = 64;

#[derive(Debug)]
pub(super) struct Window {
    requests: usize,
    in_flight_bytes: usize,
    /// The bytes of completed requests, as of `updated`. They fade over one horizon.
    completed_bytes: f64,
    updated: Duration,
    /// 1 if the last request completed within the horizon, and less the later it was.
    timeliness: f64,
}

impl Default for Window {
    fn default() -> Self {
        Self { requests: 0, in_flight_bytes: 0, completed_bytes: 0.0, updated: Duration::ZERO, timeliness: 1.0 }
    }
}

impl Window {
    pub(super) fn is_open(&self) -> bool {
        let initial = if self.requests < INITIAL_REQUESTS { INITIAL_BYTES * self.timeliness } else { 0.0 };
        self.in_flight_bytes as f64 <= self.completed_bytes + initial
    }

    pub(super) fn on_start(&mut self, bytes: usize, horizon: Duration, now: Duration) {
        self.fade(horizon, now);
        self.requests += 1;
        self.in_flight_bytes += bytes;
    }

    pub(super) fn on_completion(&mut self, bytes: usize, started: Duration, horizon: Duration, now: Duration) {
        self.fade(horizon, now);
        self.requests -= 1;
        self.in_flight_bytes -= bytes;
        self.timeliness = horizon.div_duration_f64(now.saturating_sub(started)).min(1.0);
        self.completed_bytes += bytes as f64 * self.timeliness;
        debug_assert!(self.in_flight_bytes > 0 || self.is_open(), "one request is always allowed: {self:?}");
    }

    fn fade(&mut self, horizon: Duration, now: Duration) {
        self.completed_bytes *= (-now.saturating_sub(self.updated).div_duration_f64(horizon)).exp();
        self.updated = now;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const HORIZON: Duration = Duration::from_millis(500);
    const MB: usize = 1_000_000;

    /// Lets producers send all they may through one link. Returns each one's MB/s and the longest latency in seconds.
    fn run(producers: usize, bytes: usize, bandwidth: f64, round_trip_ms: u64) -> (Vec<f64>, f64) {
        let mut windows = Vec::from_iter((0..producers).map(|_| Window::default()));
        let mut rates = vec![0.0; producers];
        let mut queue = VecDeque::new();
        let [mut now, mut free_at, mut longest] = [Duration::ZERO; 3];
        while now.as_secs() < 100 {
            for (producer, window) in windows.iter_mut().enumerate() {
                while window.is_open() && window.requests < 1024 {
                    window.on_start(bytes, HORIZON, now);
                    free_at = free_at.max(now) + Duration::from_secs_f64(bytes as f64 / bandwidth);
                    queue.push_back((producer, now, free_at + Duration::from_millis(round_trip_ms)));
                }
            }
            let (producer, started, completed) = queue.pop_front().unwrap();
            now = completed;
            windows[producer].on_completion(bytes, started, HORIZON, now);
            rates[producer] += bytes as f64 / 1e6 / 100.0;
            longest = longest.max(now - started);
        }
        (rates, longest.as_secs_f64())
    }

    #[test]
    fn producers_share_a_full_link_and_wait_little_longer_than_with_one_request_each() {
        for producers in [1, 8, 200] {
            let (rates, longest) = run(producers, MB, 12.5e6, 1);
            assert!(rates.iter().all(|rate| rate * producers as f64 > 9.0), "{rates:?}");
            assert!(longest < producers as f64 / 12.5 + 1.0, "{producers} producers waited {longest} s");
        }
    }

    #[test]
    fn a_long_link_is_filled() {
        assert!(run(1, MB, 100e6, 300).0[0] > 95.0);
        assert!(run(1, 1000, 100e6, 2000).0[0] > 0.031, "64 small requests per round trip");
        assert!(run(1, 1000, 100e6, 20).0[0] > 50.0, "1,024 small requests per round trip");
    }

    #[test]
    fn small_producers_on_a_full_link_wait_no_longer_than_with_64_requests_each() {
        let (_, longest) = run(200, 1000, 1e6, 1);
        assert!(longest < 200.0 * 64.0 * 1000.0 / 1e6 + 0.1, "{longest} s");
    }

    #[test]
    fn a_burst_after_a_pause_starts_with_one_large_request() {
        let mut window = Window::default();
        window.on_start(50 * MB, HORIZON, Duration::ZERO);
        window.on_completion(50 * MB, Duration::ZERO, HORIZON, Duration::ZERO);
        window.on_start(MB, HORIZON, 10 * HORIZON);
        assert!(!window.is_open());
    }
}
