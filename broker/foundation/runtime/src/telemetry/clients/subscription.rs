//! Client metrics subscriptions, and the clients that they select.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_metadata::image::{ConfigKind, MetadataImage};

use super::Client;
use crate::re2::{Alphabet, Pattern};

/// Also how often a client without a subscription checks for one.
const DEFAULT_INTERVAL_MS: u32 = 300_000;
const ALL_METRICS: &str = "*";

type Selector = fn(&Client) -> String;
type Configs = BTreeMap<String, String>;

const SELECTORS: [(&str, Selector); 6] = [
    ("client_id", |client| client.client_id.clone()),
    ("client_instance_id", |client| client.instance_id.to_string()),
    ("client_software_name", |client| client.software.name.clone()),
    ("client_software_version", |client| client.software.version.clone()),
    ("client_source_address", |client| client.peer.ip().to_canonical().to_string()),
    ("client_source_port", |client| client.peer.port().to_string()),
];

/// One CLIENT_METRICS config resource.
#[derive(Debug)]
pub struct Subscription {
    prefixes: Vec<String>,
    interval_ms: u32,
    conditions: Vec<(Selector, Pattern)>,
}

impl Subscription {
    /// Parses the configs of a resource. Fails if `match` is invalid.
    pub fn parse(configs: &Configs) -> Result<Self, String> {
        let value = |key: &str| configs.get(key).map_or("", |value| value.trim());
        let list = |key| value(key).split(',').map(str::trim).filter(|item| !item.is_empty());
        // As in Kafka, the last condition on a selector counts.
        let mut conditions = BTreeMap::new();
        for condition in list("match") {
            let (name, regex) = condition.split_once('=').unwrap_or_default();
            let known = SELECTORS.iter().find(|(known, _)| *known == name.trim() && !regex.is_empty());
            let (name, selector) = known.ok_or_else(|| {
                let names = SELECTORS.map(|(name, _)| name).join(", ");
                format!("Invalid match condition '{condition:.200}'. Write selector=regex, with one of {names}.")
            })?;
            conditions.insert(*name, (*selector, regex.trim()));
        }
        let compiled = conditions.into_iter().map(|(name, (selector, regex))| {
            let invalid = |error| format!("Invalid regular expression for {name} in match: {error}");
            Pattern::new(regex, Alphabet::Unicode).map(|pattern| (selector, pattern)).map_err(invalid)
        });
        Ok(Self {
            prefixes: list("metrics").map(str::to_owned).collect(),
            interval_ms: value("interval.ms").parse().unwrap_or(DEFAULT_INTERVAL_MS),
            conditions: compiled.collect::<Result<_, _>>()?,
        })
    }

    fn selects(&self, client: &Client) -> bool {
        self.conditions.iter().all(|(selector, pattern)| pattern.matches(&selector(client)))
    }
}

/// What one client should push.
#[derive(Debug, Clone)]
pub struct ClientSubscription {
    /// A checksum of the instance id and the other fields, or 0 in a cluster without subscriptions.
    pub id: i32,
    pub prefixes: BTreeSet<String>,
    pub interval_ms: u32,
}

impl ClientSubscription {
    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.into())
    }

    pub(super) fn includes(&self, metric: &str) -> bool {
        self.prefixes.iter().any(|prefix| prefix == ALL_METRICS || metric.starts_with(prefix))
    }
}

/// The cluster's subscriptions, compiled when they change.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    metadata_index: Option<i64>,
    configs: Vec<Configs>,
    compiled: Vec<Subscription>,
}

impl Subscriptions {
    pub(super) fn refresh(&mut self, image: &MetadataImage) {
        if self.metadata_index >= Some(image.changed_index) {
            return;
        }
        self.metadata_index = Some(image.changed_index);
        let resources = image.configs.of_kind(ConfigKind::ClientMetrics);
        let configs: Vec<Configs> = resources.map(|(_, configs)| configs.clone()).collect();
        if configs != self.configs {
            // The controller has validated them.
            self.compiled = configs.iter().filter_map(|configs| Subscription::parse(configs).ok()).collect();
            self.configs = configs;
        }
    }

    /// Returns the metrics of all subscriptions that select the client, at the shortest of their intervals.
    pub(super) fn for_client(&self, client: &Client) -> ClientSubscription {
        let matching: Vec<_> = self.compiled.iter().filter(|subscription| subscription.selects(client)).collect();
        let interval_ms = matching.iter().map(|it| it.interval_ms).min().unwrap_or(DEFAULT_INTERVAL_MS);
        let mut prefixes: BTreeSet<String> = matching.iter().flat_map(|it| it.prefixes.clone()).collect();
        if prefixes.contains(ALL_METRICS) {
            prefixes.retain(|prefix| prefix == ALL_METRICS);
        }
        let text =
            prefixes.iter().fold(format!("{} {interval_ms}", client.instance_id), |text, prefix| text + "," + prefix);
        // librdkafka prints a line about its new instance id, unless the subscription id is 0.
        let id = if self.compiled.is_empty() { 0 } else { crc32c::crc32c(text.as_bytes()).cast_signed() };
        ClientSubscription { id, prefixes, interval_ms }
    }
}
