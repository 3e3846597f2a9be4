//! The idle ratio of the network threads.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;
use crate::clock::Clock;
use crate::threads::workers::Busy;

/// More frequent scrapes get the previous value.
const MIN_WINDOW: Duration = Duration::from_secs(1);

/// Reports the idle ratio between two scrapes.
pub struct IdleCollector {
    busy: Busy,
    clock: Arc<dyn Clock>,
    last: Mutex<Window>,
}

/// The start of the current window and the result of the previous one.
struct Window {
    started_at: Duration,
    busy: Duration,
    idle: f64,
}

impl fmt::Debug for IdleCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdleCollector").finish_non_exhaustive()
    }
}

impl IdleCollector {
    /// Creates a collector for the threads that `busy` tracks.
    pub fn new(busy: Busy, clock: Arc<dyn Clock>) -> Self {
        let last = Mutex::new(Window { started_at: clock.monotonic(), busy: busy.total(), idle: 1.0 });
        Self { busy, clock, last }
    }

    fn idle(&self) -> f64 {
        self.last.lock().advance(self.clock.monotonic(), self.busy.total(), self.busy.threads())
    }
}

impl Window {
    fn advance(&mut self, now: Duration, busy: Duration, threads: usize) -> f64 {
        let elapsed = now.saturating_sub(self.started_at);
        if elapsed >= MIN_WINDOW {
            let busy_ratio =
                busy.saturating_sub(self.busy).as_secs_f64() / (elapsed.as_secs_f64() * threads.max(1) as f64);
            *self = Window { started_at: now, busy, idle: (1.0 - busy_ratio).clamp(0.0, 1.0) };
        }
        self.idle
    }
}

impl Collector for IdleCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let idle = self.idle();
        // The thread that reads a request also handles it, so both Kafka metrics have the same value.
        for name in [
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
            "kafka_network_socketserver_networkprocessoravgidle_percent",
        ] {
            let help = "Fraction of time the network threads were idle since the previous scrape, from 0 to 1.";
            Metric::gauge(&mut encoder, name, help)?.value(&[], idle)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_ratio_is_measured_between_scrapes() {
        let seconds = Duration::from_secs;
        let mut window = Window { started_at: seconds(10), busy: seconds(3), idle: 1.0 };
        assert_eq!(window.advance(seconds(14), seconds(5), 2), 0.75);
        assert_eq!(window.advance(seconds(14), seconds(9), 2), 0.75, "too soon for a new window");
        assert_eq!(window.advance(seconds(16), seconds(9), 2), 0.0);
        assert_eq!(window.advance(seconds(20), seconds(9), 2), 1.0);
    }
}
