//! Request metrics, by API.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use goatq_protocol::wire::Response;
use goatq_protocol::{ApiKey, ErrorCode};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;
use super::histogram::{Histogram, QUANTILES, Snapshot};

const KEYS: usize = ApiKey::ALL[ApiKey::ALL.len() - 1].code() as usize + 1;
/// No API has more versions than this.
const VERSIONS: usize = 32;
/// Error codes start at -1. The highest comes just before `NONE` in the list.
const ERRORS: usize = ErrorCode::ALL[ErrorCode::ALL.len() - 2].code() as usize + 2;

/// The sender of a Fetch. As in Kafka, a Fetch also counts as `FetchConsumer` or `FetchFollower`.
#[derive(Debug, Clone, Copy)]
pub enum Fetcher {
    Consumer,
    Follower,
}

#[derive(Debug)]
struct ApiMetrics {
    by_version: [AtomicU64; VERSIONS],
    by_error: [AtomicU64; ERRORS],
    total: Histogram,
    local: Histogram,
    remote: Histogram,
    /// Only throttled requests write to it.
    throttle: Histogram,
}

impl Default for ApiMetrics {
    fn default() -> Self {
        Self {
            by_version: std::array::from_fn(|_| AtomicU64::new(0)),
            by_error: std::array::from_fn(|_| AtomicU64::new(0)),
            total: Histogram::default(),
            local: Histogram::default(),
            remote: Histogram::default(),
            throttle: Histogram::default(),
        }
    }
}

impl ApiMetrics {
    fn record(&self, version: i16, local: Duration, remote: Duration) {
        if let Some(count) = usize::try_from(version).ok().and_then(|v| self.by_version.get(v)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        self.total.observe(local + remote);
        self.local.observe(local);
        self.remote.observe(remote);
    }

    fn histograms(&self) -> [&Histogram; 4] {
        [&self.total, &self.local, &self.remote, &self.throttle]
    }

    /// Returns Kafka's request phases, so that its dashboards work. Phases without a histogram do not exist here and
    /// report zero: one thread reads a request, handles it and writes the response.
    fn phases(&self) -> [(&'static str, Option<&Histogram>); 7] {
        [
            ("totaltimems", Some(&self.total)),
            ("requestqueuetimems", None),
            ("localtimems", Some(&self.local)),
            ("remotetimems", Some(&self.remote)),
            ("throttletimems", Some(&self.throttle)),
            ("responsequeuetimems", None),
            ("responsesendtimems", None),
        ]
    }
}

/// Request counts and latencies. A fixed amount of memory is allocated on the first use of each API. Labels are API
/// keys, versions and error codes, so clients cannot add new ones.
pub struct RequestMetrics {
    apis: [OnceLock<Box<ApiMetrics>>; KEYS],
    consumer_fetches: ApiMetrics,
    follower_fetches: ApiMetrics,
    rotated_at: Mutex<Duration>,
}

/// Quantiles cover between one and two windows.
const WINDOW: Duration = Duration::from_secs(60);

impl fmt::Debug for RequestMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestMetrics").finish_non_exhaustive()
    }
}

impl Default for RequestMetrics {
    fn default() -> Self {
        Self {
            apis: std::array::from_fn(|_| OnceLock::new()),
            consumer_fetches: ApiMetrics::default(),
            follower_fetches: ApiMetrics::default(),
            rotated_at: Mutex::new(Duration::ZERO),
        }
    }
}

impl RequestMetrics {
    fn api(&self, key: ApiKey) -> Option<&ApiMetrics> {
        let slot = self.apis.get(usize::try_from(key as i16).ok()?)?;
        Some(slot.get_or_init(Box::default))
    }

    /// Records a completed request. `local` is the processing time; `remote` is the time spent waiting for durability,
    /// other replicas, fetch data or a rebalance.
    pub fn record_times(&self, key: ApiKey, version: i16, local: Duration, remote: Duration) {
        if let Some(api) = self.api(key) {
            api.record(version, local, remote);
        }
    }

    /// Records a completed Fetch under its sender's name.
    pub fn record_fetch_times(&self, fetcher: Fetcher, version: i16, local: Duration, remote: Duration) {
        self.fetches(fetcher).record(version, local, remote);
    }

    fn fetches(&self, fetcher: Fetcher) -> &ApiMetrics {
        match fetcher {
            Fetcher::Consumer => &self.consumer_fetches,
            Fetcher::Follower => &self.follower_fetches,
        }
    }

    /// Records that a quota has throttled a request.
    pub fn record_throttle(&self, key: ApiKey, time: Duration) {
        match key {
            // Private requests have no request metrics.
            ApiKey::Envelope => return,
            ApiKey::Fetch => self.consumer_fetches.throttle.observe(time),
            _ => {}
        }
        if let Some(api) = self.api(key) {
            api.throttle.observe(time);
        }
    }

    /// Counts the error codes of a response: its own, and that of each topic, partition or group in it.
    pub fn record_error_codes<R: Response>(&self, response: &R, version: i16) {
        // Envelope carries goatQ's private requests, which have no request metrics.
        if R::KEY == ApiKey::Envelope {
            return;
        }
        let mut successes = 0;
        response.visit_error_codes(version, &mut |code| match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => successes += 1,
            error => self.count_errors(R::KEY, error.unwrap_or(ErrorCode::UnknownServerError).code(), 1),
        });
        self.count_errors(R::KEY, ErrorCode::None.code(), successes);
    }

    fn count_errors(&self, key: ApiKey, code: i16, count: u64) {
        let slot = usize::try_from(i32::from(code) + 1).ok();
        if let Some(slot) = self.api(key).zip(slot).and_then(|(api, slot)| api.by_error.get(slot)) {
            slot.fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Starts a new window of quantiles when the current one is old enough; called before a scrape.
    pub(crate) fn rotate(&self, now: Duration) {
        let mut rotated_at = self.rotated_at.lock();
        if now.saturating_sub(*rotated_at) < WINDOW {
            return;
        }
        *rotated_at = now;
        for (_, api) in self.used() {
            for histogram in api.histograms() {
                histogram.rotate();
            }
        }
    }

    /// Returns the total times of an API's requests.
    pub(super) fn total_times(&self, key: ApiKey) -> Snapshot {
        self.used().find(|(name, _)| *name == key.name()).map(|(_, api)| api.total.snapshot()).unwrap_or_default()
    }

    fn used(&self) -> impl Iterator<Item = (&'static str, &ApiMetrics)> {
        let name = |key: usize| i16::try_from(key).ok().and_then(ApiKey::from_code).map(|key| key.name());
        let apis = self.apis.iter().enumerate().filter_map(move |(key, slot)| Some((name(key)?, slot.get()?.as_ref())));
        apis.chain([("FetchConsumer", &self.consumer_fetches), ("FetchFollower", &self.follower_fetches)])
    }

    fn encode_counts(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut requests = Metric::counter(
            encoder,
            "kafka_network_requestmetrics_requests",
            "Completed requests, by API and version.",
        )?;
        for (name, api) in self.used() {
            for (version, count) in api.by_version.iter().enumerate() {
                let count = count.load(Ordering::Relaxed);
                if count > 0 {
                    requests.count(&[("request", name), ("version", &version.to_string())], count)?;
                }
            }
        }
        let mut errors = Metric::counter(
            encoder,
            "kafka_network_requestmetrics_errors",
            "Error codes in responses, by API; NONE counts successes.",
        )?;
        for (name, api) in self.used() {
            for (slot, count) in api.by_error.iter().enumerate() {
                let count = count.load(Ordering::Relaxed);
                if count > 0 {
                    let error = ErrorCode::from_code(slot as i16 - 1).map_or("UNKNOWN", |error| error.name());
                    errors.count(&[("request", name), ("error", error)], count)?;
                }
            }
        }
        Ok(())
    }

    fn encode_times(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let used: Vec<_> = self.used().collect();
        let Some((_, first)) = used.first() else { return Ok(()) };
        for (phase, (phase_name, _)) in first.phases().into_iter().enumerate() {
            let used = used.iter().map(|(name, api)| (*name, *api, api.phases()[phase].1));
            let family = format!("kafka_network_requestmetrics_{phase_name}");
            let mut gauge =
                Metric::gauge(encoder, &family, "Time that requests spent in this phase, in milliseconds.")?;
            for (name, api, histogram) in used.clone() {
                let quantiles = QUANTILES.map(|(quantile, _)| quantile);
                let values = histogram
                    .map_or([0.0; QUANTILES.len()], |histogram| histogram.quantiles_ms_among(&api.total, quantiles));
                for (value, (_, label)) in values.into_iter().zip(QUANTILES) {
                    gauge.value(&[("request", name), ("quantile", label)], value)?;
                }
            }
            let family = format!("kafka_network_requestmetrics_{phase_name}_count");
            let mut count = Metric::gauge(encoder, &family, "Requests in the histogram.")?;
            for (name, api, _) in used.clone() {
                count.value(&[("request", name)], api.total.count() as f64)?;
            }
            let family = format!("kafka_network_requestmetrics_{phase_name}_mean");
            let mut mean = Metric::gauge(encoder, &family, "Mean since startup, in milliseconds.")?;
            for (name, api, histogram) in used {
                mean.value(&[("request", name)], histogram.map_or(0.0, |times| times.mean_ms_among(&api.total)))?;
            }
        }
        Ok(())
    }
}

impl Collector for RequestMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.encode_counts(&mut encoder)?;
        self.encode_times(&mut encoder)
    }
}
