//! The result of one probe, shown as one table row: totals, elapsed time and CPU time.

use std::fmt;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::clock::Clock;
use crate::stats::{Latencies, Quantiles};

/// The table header.
pub(crate) const HEADER: &str = "\
| Line | MB/s | CPU s/GB | operations/s | CPU µs each | p50 µs | p99 µs | max µs |
|---|---|---|---|---|---|---|---|";

/// A probe's result. Fields that do not apply to the probe are `None`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ProbeResult {
    pub(crate) name: String,
    pub(crate) seconds: f64,
    pub(crate) operations: u64,
    pub(crate) mb_per_s: Option<f64>,
    pub(crate) cpu_s_per_gb: Option<f64>,
    pub(crate) operations_per_s: f64,
    /// CPU time of the serving thread per operation.
    pub(crate) cpu_us: f64,
    pub(crate) latency: Option<Quantiles>,
    /// Why the probe could not run.
    pub(crate) impossible: Option<String>,
}

/// The raw totals of a probe.
#[derive(Debug, Clone)]
pub(crate) struct Totals {
    pub(crate) time: Duration,
    /// CPU time of the serving threads.
    pub(crate) cpu: Duration,
    pub(crate) bytes: u64,
    pub(crate) operations: u64,
    pub(crate) latency: Option<Latencies>,
}

/// Measures elapsed time and this thread's CPU time.
#[derive(Debug)]
pub(crate) struct Meter {
    clock: Clock,
    cpu: Duration,
}

impl Meter {
    pub(crate) fn start() -> Self {
        Self { clock: Clock::start(), cpu: thread_cpu() }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.clock.now()
    }

    pub(crate) fn totals(&self, bytes: u64, operations: u64) -> Totals {
        Totals { time: self.elapsed(), cpu: self.cpu(), bytes, operations, latency: None }
    }

    /// Returns the CPU time used by the calling thread, which must be the one that started the meter.
    pub(crate) fn cpu(&self) -> Duration {
        thread_cpu().saturating_sub(self.cpu)
    }
}

fn thread_cpu() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or(0))
}

impl ProbeResult {
    pub(crate) fn of(name: &str, totals: Totals) -> Self {
        let Totals { time, cpu, bytes, operations, latency } = totals;
        let seconds = time.as_secs_f64();
        let cpu = cpu.as_secs_f64();
        let sized = (bytes > 0 && seconds > 0.0).then_some(bytes as f64);
        Self {
            name: name.to_owned(),
            seconds,
            operations,
            mb_per_s: sized.map(|bytes| bytes / 1e6 / seconds),
            cpu_s_per_gb: sized.map(|bytes| cpu / (bytes / 1e9)),
            operations_per_s: if seconds > 0.0 { operations as f64 / seconds } else { 0.0 },
            cpu_us: if operations > 0 { cpu * 1e6 / operations as f64 } else { 0.0 },
            latency: latency.and_then(|latency| latency.quantiles()),
            impossible: None,
        }
    }

    pub(crate) fn impossible(name: &str, reason: &anyhow::Error) -> Self {
        let nothing = Totals { time: Duration::ZERO, cpu: Duration::ZERO, bytes: 0, operations: 0, latency: None };
        Self { impossible: Some(format!("{reason:#}")), ..Self::of(name, nothing) }
    }
}

impl fmt::Display for ProbeResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(reason) = &self.impossible {
            return write!(f, "| {}: unavailable ({reason}) | – | – | – | – | – | – | – |", self.name);
        }
        let number = |value: Option<f64>| value.map_or_else(|| "–".to_owned(), crate::spread::number);
        let micros = |value: fn(&Quantiles) -> u64| number(self.latency.as_ref().map(|latency| value(latency) as f64));
        write!(
            f,
            "| {} | {} | {} | {:.0} | {} | {} | {} | {} |",
            self.name,
            number(self.mb_per_s),
            number(self.cpu_s_per_gb),
            self.operations_per_s,
            number(Some(self.cpu_us)),
            micros(|latency| latency.p50_us),
            micros(|latency| latency.p99_us),
            micros(|latency| latency.max_us),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_costs() {
        let second = Duration::from_secs(1);
        let mut latency = Latencies::new();
        latency.record(Duration::from_micros(250));
        let totals =
            Totals { time: 2 * second, cpu: second, bytes: 4_000_000_000, operations: 1000, latency: Some(latency) };
        let line = ProbeResult::of("x", totals);
        assert_eq!((line.mb_per_s, line.cpu_s_per_gb), (Some(2000.0), Some(0.25)));
        assert_eq!((line.operations_per_s, line.cpu_us), (500.0, 1000.0));
        assert_eq!(line.to_string(), "| x | 2000 | 0.25 | 500 | 1000 | 250 | 250 | 250 |");
        let line = ProbeResult::impossible("y", &anyhow::anyhow!("no"));
        assert_eq!(line.to_string(), "| y: unavailable (no) | – | – | – | – | – | – | – |");
    }

    #[test]
    fn only_this_thread_counts() {
        let meter = Meter::start();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::hint::black_box((0..5_000_000_u64).fold(0, |sum, next| sum ^ std::hint::black_box(next)))
            });
        });
        assert!(meter.cpu() <= meter.elapsed());
    }
}
