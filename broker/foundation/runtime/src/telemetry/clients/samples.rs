//! Converts pushed metrics to Prometheus samples. Clients choose the names and labels, so all are bounded and escaped.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::sync::Arc;

use super::Client;
use super::otlp::{CUMULATIVE, KeyValue, Metric, MetricsData, Scalar};
use super::subscription::ClientSubscription;

/// Keeps the names of pushed metrics apart from the broker's.
const NAME_PREFIX: &str = "kafka_client_";
/// Maximum size of the samples of one instance.
const MAX_BYTES: usize = 2 << 20;
/// The memory of a sample besides its text.
const SAMPLE_OVERHEAD_BYTES: usize = 64;
/// Maximum attributes taken from a resource, and from a data point.
const MAX_ATTRIBUTES: usize = 16;
/// Names and label values are truncated to this many characters.
const MAX_CHARS: usize = 255;

/// The samples of one push.
#[derive(Debug, Default)]
pub struct Samples {
    /// Values by metric name and encoded labels.
    values: BTreeMap<(String, String), f64>,
    pub(super) bytes: usize,
    /// Samples that were repeated or exceeded [`MAX_BYTES`].
    pub(super) dropped: usize,
}

impl Samples {
    /// Converts the metrics that the subscription includes.
    pub fn new(data: &MetricsData, client: &Client, subscription: &ClientSubscription) -> Self {
        let mut samples = Self::default();
        for source in &data.resource_metrics {
            let attributes = source.resource.as_ref().map_or(&[][..], |resource| &resource.attributes);
            let metrics = source.scope_metrics.iter().flat_map(|scope| &scope.metrics);
            for metric in metrics.filter(|metric| subscription.includes(&metric.name)) {
                samples.add(metric, client, attributes);
            }
        }
        samples
    }

    pub(super) fn count(&self) -> usize {
        self.values.len()
    }

    fn add(&mut self, metric: &Metric, client: &Client, resource: &[KeyValue]) {
        let Some(points) = metric.sum.as_ref().or(metric.gauge.as_ref()) else { return };
        let mut name = NAME_PREFIX.to_owned() + &identifier(metric.name.trim_start_matches("org.apache.kafka."));
        if points.is_monotonic && points.aggregation_temporality == CUMULATIVE && !name.ends_with("_total") {
            name.push_str("_total");
        }
        for point in &points.data_points {
            let Some(value) = point.as_double.or(point.as_int.map(|value| value as f64)) else { continue };
            if self.bytes >= MAX_BYTES {
                self.dropped += 1;
                continue;
            }
            let labels = encode_labels(client, [resource, &point.attributes]);
            self.bytes += name.len() + labels.len() + SAMPLE_OVERHEAD_BYTES;
            self.dropped += usize::from(self.values.insert((name.clone(), labels), value).is_some());
        }
    }
}

fn identifier(name: &str) -> String {
    name.chars().take(MAX_CHARS).map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect()
}

fn escape(value: &str) -> String {
    format!("{value:.MAX_CHARS$}").replace('\\', "\\\\").replace('"', "\\\"").replace(char::is_control, " ")
}

/// Encodes the attributes and the client's identity, which no attribute can override.
fn encode_labels(client: &Client, attributes: [&[KeyValue]; 2]) -> String {
    let mut labels = BTreeMap::new();
    for KeyValue { key, value } in attributes.iter().flat_map(|attributes| attributes.iter().take(MAX_ATTRIBUTES)) {
        let value = match value.as_ref().and_then(|value| value.scalar.as_ref()) {
            Some(Scalar::Text(text)) => escape(text),
            Some(Scalar::Bool(value)) => value.to_string(),
            Some(Scalar::Int(value)) => value.to_string(),
            Some(Scalar::Double(value)) => format!("{value:?}"),
            None => continue,
        };
        // Prometheus treats an empty label as absent, and reserves names with leading underscores.
        if !value.is_empty() && key.starts_with(|c: char| c.is_ascii_alphabetic()) {
            labels.insert(identifier(key), value);
        }
    }
    labels.insert("client_id".to_owned(), escape(&client.client_id));
    labels.insert("client_instance_id".to_owned(), client.instance_id.to_string());
    labels.insert("principal".to_owned(), escape(&client.principal));
    labels.iter().map(|(name, value)| format!("{name}=\"{value}\"")).collect::<Vec<_>>().join(",")
}

/// Removes the largest pushes until the text of the others fits in `max_bytes`. Returns how many samples they had.
pub(super) fn truncate(pushes: &mut Vec<Arc<Samples>>, max_bytes: usize) -> usize {
    /// The most that a line has besides a name and labels.
    const LINE_BYTES: usize = 28;
    pushes.sort_by_key(|samples| samples.bytes);
    let mut names = std::collections::BTreeSet::new();
    let mut bytes = 0;
    let first_omitted = pushes.iter().position(|samples| {
        for (name, labels) in samples.values.keys() {
            let lines = 1 + usize::from(names.insert(name));
            bytes += lines * (name.len() + LINE_BYTES) + labels.len();
        }
        bytes > max_bytes
    });
    first_omitted.map_or(0, |first| pushes.drain(first..).map(|samples| samples.count()).sum())
}

/// Appends the samples of all pushes, grouped by metric name.
pub(super) fn encode(pushes: &[Arc<Samples>], text: &mut String) -> fmt::Result {
    let mut families: BTreeMap<&str, Vec<(&str, f64)>> = BTreeMap::new();
    for ((name, labels), value) in pushes.iter().flat_map(|samples| &samples.values) {
        families.entry(name).or_default().push((labels, *value));
    }
    for (name, samples) in families {
        writeln!(text, "# TYPE {name} {}", if name.ends_with("_total") { "counter" } else { "gauge" })?;
        samples.iter().try_for_each(|(labels, value)| writeln!(text, "{name}{{{labels}}} {value:?}"))?;
    }
    Ok(())
}
