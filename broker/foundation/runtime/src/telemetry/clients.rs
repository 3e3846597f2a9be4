//! Client telemetry (KIP-714): the client instances that push metrics to this node, and their last push.
//!
//! The state is in memory only. A subscription id is a checksum, so a client can continue on any broker.

pub mod otlp;
pub mod samples;
pub mod subscription;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;
use goatq_protocol::message::PushTelemetryRequest;
use goatq_protocol::record::Compression;
use parking_lot::Mutex;

use samples::Samples;
use subscription::{ClientSubscription, Subscriptions};

/// Maximum instances, as in Kafka. A new one replaces the one that has been silent longest.
const MAX_INSTANCES: usize = 16_384;
/// Maximum size of the samples of all instances.
const MAX_SAMPLE_BYTES: usize = 32 << 20;
/// An instance expires after three push intervals, but no sooner than this.
const MIN_EXPIRY: Duration = Duration::from_mins(1);
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The library that a connection named in ApiVersions (KIP-511).
#[derive(Debug, Clone, Default)]
pub struct ClientSoftware {
    pub name: String,
    pub version: String,
}

/// The sender of a telemetry request.
#[derive(Debug, Clone)]
pub struct Client {
    pub instance_id: Uuid,
    pub client_id: String,
    pub software: ClientSoftware,
    pub principal: String,
    pub peer: SocketAddr,
    pub connection: u64,
}

impl Client {
    /// Clients choose their instance ids, so the principal keeps one user from replacing another's metrics.
    fn key(&self) -> (Uuid, String) {
        (self.instance_id, self.principal.clone())
    }
}

/// Why a telemetry request was rejected. The text is the `result` label of the push counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum TelemetryError {
    /// The instance id is reserved, or the instance has sent its terminating push.
    #[error("invalid_instance")]
    InvalidInstance,
    #[error("too_early")]
    TooEarly,
    #[error("unknown_subscription")]
    UnknownSubscription,
    #[error("unsupported_compression")]
    UnsupportedCompression,
    #[error("too_large")]
    TooLarge,
    #[error("malformed")]
    Malformed,
}

/// When an instance may send its next request. It starts anew with each connection and subscription.
#[derive(Debug, Default)]
struct Session {
    connection: u64,
    subscription_id: i32,
    next_get: Duration,
    next_push: Duration,
    has_terminated: bool,
}

#[derive(Debug, Default)]
struct Instance {
    session: Session,
    last_seen: Duration,
    expires: Duration,
    samples: Arc<Samples>,
}

#[derive(Debug, Default)]
struct State {
    instances: BTreeMap<(Uuid, String), Instance>,
    /// The keys of `instances`, from the one that has been silent longest.
    by_last_seen: BTreeSet<(Duration, (Uuid, String))>,
    sample_bytes: usize,
    next_expiry_check: Duration,
    pushes: BTreeMap<Option<TelemetryError>, u64>,
    dropped_samples: usize,
}

/// The client telemetry of one node.
#[derive(Debug, Default)]
pub struct ClientTelemetry {
    subscriptions: Mutex<Subscriptions>,
    state: Mutex<State>,
}

impl ClientTelemetry {
    /// Returns the union of the subscriptions that match the client.
    pub fn subscription(&self, image: &MetadataImage, client: &Client) -> ClientSubscription {
        let mut subscriptions = self.subscriptions.lock();
        subscriptions.refresh(image);
        subscriptions.for_client(client)
    }

    /// Admits a GetTelemetrySubscriptions request, at most one per push interval.
    pub fn admit_get(
        &self,
        client: &Client,
        subscription: &ClientSubscription,
        now: Duration,
    ) -> Result<(), TelemetryError> {
        let mut state = self.state.lock();
        let session = state.session(client, subscription, now);
        if now < session.next_get {
            return Err(TelemetryError::TooEarly);
        }
        // Clients send their first push after a random part of the interval.
        (session.next_get, session.next_push) = (now + subscription.interval(), now);
        Ok(())
    }

    /// Admits a push, at most one per interval and a terminating one. Returns the codec of its metrics.
    pub fn admit_push(
        &self,
        client: &Client,
        subscription: &ClientSubscription,
        request: &PushTelemetryRequest,
        now: Duration,
    ) -> Result<Compression, TelemetryError> {
        if [Uuid::ZERO, Uuid::METADATA_TOPIC].contains(&client.instance_id) {
            return Err(TelemetryError::InvalidInstance);
        }
        let mut state = self.state.lock();
        let session = state.session(client, subscription, now);
        if session.has_terminated {
            return Err(TelemetryError::InvalidInstance);
        }
        if now < session.next_push && !request.terminating {
            return Err(TelemetryError::TooEarly);
        }
        let codec = match Compression::from_codec(request.compression_type.cast_unsigned()) {
            _ if request.subscription_id != subscription.id => Err(TelemetryError::UnknownSubscription),
            codec => codec.map_err(|_| TelemetryError::UnsupportedCompression),
        };
        session.has_terminated = request.terminating;
        session.next_push = now + subscription.interval();
        // After either error, the client requests its subscription at once.
        session.next_get = if codec.is_ok() { session.next_push } else { now };
        codec
    }

    /// Replaces the samples of an admitted instance. If the new ones exceed the node's limit, it has none.
    pub fn store(&self, client: &Client, mut samples: Samples) {
        let state = &mut *self.state.lock();
        let Some(instance) = state.instances.get_mut(&client.key()) else { return };
        state.sample_bytes -= instance.samples.bytes;
        state.dropped_samples += samples.dropped;
        if state.sample_bytes + samples.bytes > MAX_SAMPLE_BYTES {
            state.dropped_samples += std::mem::take(&mut samples).count();
        }
        state.sample_bytes += samples.bytes;
        instance.samples = Arc::new(samples);
    }

    pub fn count_push(&self, error: Option<TelemetryError>) {
        *self.state.lock().pushes.entry(error).or_default() += 1;
    }

    #[cfg(test)]
    pub(crate) fn encode(&self, now: Duration) -> Result<String, fmt::Error> {
        self.encode_within(now, usize::MAX)
    }

    /// Returns the samples in the Prometheus text format. Leaves out the instances with the most samples to stay within
    /// `max_bytes`.
    pub fn encode_within(&self, now: Duration, max_bytes: usize) -> Result<String, fmt::Error> {
        const OMITTED: &str = "goatq_client_telemetry_omitted_samples";
        const OMITTED_BYTES: usize = 256;
        let mut text = String::new();
        let mut state = self.state.lock();
        state.expire(now);
        state.encode_counters(&mut text)?;
        let mut pushes: Vec<_> = state.instances.values().map(|instance| instance.samples.clone()).collect();
        drop(state);
        let omitted = samples::truncate(&mut pushes, max_bytes.saturating_sub(text.len() + OMITTED_BYTES));
        writeln!(text, "# HELP {OMITTED} Samples that did not fit in http.metrics.max.bytes.")?;
        writeln!(text, "# TYPE {OMITTED} gauge\n{OMITTED} {omitted}")?;
        samples::encode(&pushes, &mut text)?;
        Ok(text)
    }
}

impl State {
    /// Returns the client's session and extends the life of its instance.
    fn session(&mut self, client: &Client, subscription: &ClientSubscription, now: Duration) -> &mut Session {
        self.expire(now);
        let key = client.key();
        if self.instances.len() >= MAX_INSTANCES && !self.instances.contains_key(&key) {
            let oldest = self.by_last_seen.pop_first().map(|(_, key)| key);
            self.sample_bytes -= oldest.and_then(|key| self.instances.remove(&key)).map_or(0, |it| it.samples.bytes);
        }
        let instance = self.instances.entry(key.clone()).or_default();
        self.by_last_seen.remove(&(instance.last_seen, key.clone()));
        self.by_last_seen.insert((now, key));
        (instance.last_seen, instance.expires) = (now, now + MIN_EXPIRY.max(3 * subscription.interval()));
        let connection = client.connection;
        let subscription_id = subscription.id;
        if instance.session.subscription_id != subscription_id {
            self.sample_bytes -= std::mem::take(&mut instance.samples).bytes;
        }
        if (instance.session.connection, instance.session.subscription_id) != (connection, subscription_id) {
            instance.session = Session { connection, subscription_id, ..Session::default() };
        }
        &mut instance.session
    }

    fn expire(&mut self, now: Duration) {
        if now >= self.next_expiry_check {
            self.next_expiry_check = now + EXPIRY_CHECK_INTERVAL;
            for (key, instance) in self.instances.extract_if(.., |_, instance| instance.expires <= now) {
                self.by_last_seen.remove(&(instance.last_seen, key));
            }
            debug_assert_eq!(self.by_last_seen.len(), self.instances.len(), "each instance is listed once");
            self.sample_bytes = self.instances.values().map(|instance| instance.samples.bytes).sum();
        }
    }

    fn encode_counters(&self, text: &mut String) -> fmt::Result {
        const PREFIX: &str = "goatq_client_telemetry";
        for (name, kind, help, value) in [
            ("instances", "gauge", "Client instances that this broker remembers.", self.instances.len()),
            ("stored_bytes", "gauge", "Memory used by the samples of clients, in bytes.", self.sample_bytes),
            ("dropped_samples_total", "counter", "Samples dropped as repeats or at a limit.", self.dropped_samples),
        ] {
            writeln!(text, "# HELP {PREFIX}_{name} {help}\n# TYPE {PREFIX}_{name} {kind}\n{PREFIX}_{name} {value}")?;
        }
        writeln!(text, "# HELP {PREFIX}_pushes_total Pushes of clients, accepted or with the reason for the refusal.")?;
        writeln!(text, "# TYPE {PREFIX}_pushes_total counter")?;
        self.pushes.iter().try_for_each(|(error, count)| {
            let result = error.map_or("accepted".to_owned(), |error| error.to_string());
            writeln!(text, "{PREFIX}_pushes_total{{result=\"{result}\"}} {count}")
        })
    }
}
