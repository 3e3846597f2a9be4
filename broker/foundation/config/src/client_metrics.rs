//! The config keys of a client metrics subscription (KIP-714).

use std::collections::BTreeMap;

use goatq_runtime::telemetry::clients::subscription::Subscription;

use super::check::check;
use super::key::Valid::{Any, Between};
use super::key::{Key, keys};

keys! { pub KEYS:
    "interval.ms" Int Some("300000"), Medium Cluster Between(100, 3_600_000), Honoured
        "Time between the pushes of a client.";
    "match" List Some(""), Medium Cluster Any, Honoured
        "Conditions that a client must all meet, each as selector=regex. An empty list selects all clients.";
    "metrics" List Some(""), Medium Cluster Any, Honoured
        "Prefixes of the metric names that clients push, or * for all metrics.";
}

/// Looks up a key by name.
fn key(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

/// Validates a subscription's configs.
pub(super) fn validate(values: &BTreeMap<String, String>) -> Result<(), String> {
    for (name, value) in values {
        let unknown = || format!("Unknown client metrics config {name:.100}; use metrics, interval.ms or match.");
        check(key(name).ok_or_else(unknown)?, value).map_err(|error| error.to_string())?;
    }
    Subscription::parse(values).map(drop)
}
