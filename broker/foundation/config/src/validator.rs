//! Validates dynamic config changes against the key table on behalf of the controller.
//!
//! The messages follow Kafka's wording.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_auth::quotas::entity::Entity;
use goatq_metadata::capacity::Capacity;
use goatq_metadata::decide::{ConfigValidator, InvalidConfig};
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};

use super::group::streams::StreamsSettings;
use super::key::{Key, Kind, Scope, Status};
use super::layers::{Dynamic, Layers};
use super::{GroupSettings, LiveConfig, check, client_metrics, overrides, queue, safeguards, schemas, table, tiering};

/// Validates changes against one node's configuration. All nodes in a cluster use the same table.
#[derive(Debug)]
pub struct TableValidator {
    config: Arc<LiveConfig>,
}

/// The memory that a broker needs for each replica, unless `max.replicas.per.broker` is set.
const MEMORY_PER_REPLICA: usize = 16 << 10;

type Checked = Result<(), InvalidConfig>;

/// Keys that must be identical on all brokers, because the controller relies on them to infer what leaders have
/// acknowledged (KIP-966).
pub const CLUSTER_WIDE_ONLY: [&str; 2] = ["min.insync.replicas", "log.durability"];

fn reject<T>(text: impl Into<String>) -> Result<T, InvalidConfig> {
    Err(InvalidConfig(text.into()))
}

/// Checks a value's type and range, and that the broker supports it.
fn check_value(key: &Key, value: &str) -> Checked {
    check::check(key, value).map_err(|error| InvalidConfig(error.to_string()))?;
    if key.status == Status::Refused && !check::is_default(key, value) {
        return reject(format!("Configuration {} is not supported. {}", key.name, key.doc));
    }
    Ok(())
}

fn check_topic(values: &BTreeMap<String, String>, changed: &[&str]) -> Checked {
    for name in changed {
        let key = table::topic_key(name);
        let key = key.ok_or_else(|| {
            let remedy = schemas::replacement(name).map(|config| format!("; set {config} instead")).unwrap_or_default();
            InvalidConfig(format!("Unknown topic config name: {name}{remedy}"))
        })?;
        let value = values.get(*name).map(String::as_str).unwrap_or_default();
        check_value(key, value)?;
    }
    let number = |name: &str| values.get(name).and_then(|value| value.trim().parse::<i64>().ok());
    let low = "min.compaction.lag.ms";
    let high = "max.compaction.lag.ms";
    match (number(low), number(high)) {
        (Some(min), Some(max)) if min > max => {
            reject(format!("conflict topic config setting {low} ({min}) > {high} ({max})"))
        }
        _ => Ok(()),
    }
}

/// Validates a group's overrides, including against the broker-level bounds.
fn check_group(values: &BTreeMap<String, String>, changed: &[&str], layers: &Layers<'_>) -> Checked {
    for name in changed {
        let key = table::group_key(name);
        let key = key.ok_or_else(|| InvalidConfig(format!("Unknown group config name: {name}")))?;
        let value = values.get(*name).map(String::as_str).unwrap_or_default();
        if let Some((min, max)) = queue::registry::wider_range(name, values) {
            if value.trim().parse().is_ok_and(|number| (min..=max).contains(&number)) {
                continue;
            }
            return reject(format!("{name} is {value:.40}, but must be a number from {min} to {max} in a queue"));
        }
        check_value(key, value)?;
        // The key's own check would also discard the lists that earlier releases have stored.
        let has_empty_item = value.contains(',') && value.split(',').any(|item| item.trim().is_empty());
        if *name == "streams.rack.aware.assignment.tags" && has_empty_item {
            return reject(format!("{name} is {value:.100}, which has an empty tag; name it or remove its comma"));
        }
        let Some(bounds) = table::group_bounds(name) else { continue };
        let number = value.trim().parse::<i64>().unwrap_or_default();
        let remedy =
            if queue::registry::has_wider_range(name) { "; a queue with queue.topics allows more" } else { "" };
        if let Some(min) = layers.get(bounds.min).ok().filter(|min: &i64| number < *min) {
            return reject(format!("{name} must be greater than or equal to {} ({min}){remedy}", bounds.min));
        }
        if let Some(max) = layers.get(bounds.max).ok().filter(|max: &i64| number > *max) {
            return reject(format!("{name} must be less than or equal to {} ({max}){remedy}", bounds.max));
        }
    }
    let settings = GroupSettings::build(values, layers);
    let streams = StreamsSettings::build(Some(values), layers).timeouts;
    for (kind, timeouts) in [("consumer", settings.consumers), ("share", settings.sharers), ("streams", streams)] {
        if timeouts.session_timeout.as_millis() <= u128::try_from(timeouts.heartbeat_interval_ms).unwrap_or(0) {
            return reject(format!("{kind}.session.timeout.ms must be greater than {kind}.heartbeat.interval.ms"));
        }
    }
    Ok(())
}

/// Validates the quotas of one entity.
fn check_quota(resource: &ConfigResource, values: &BTreeMap<String, String>, changed: &[&str]) -> Checked {
    let is_ip = Entity::from_resource(resource).is_some_and(|entity| entity.ip.is_some());
    for name in changed {
        let value: f64 = values.get(*name).and_then(|value| value.parse().ok()).unwrap_or_default();
        let is_whole = |highest: f64| value.fract() == 0.0 && value <= highest;
        let (is_valid, expected) = match (*name, is_ip) {
            // Quotas are doubles on the wire, where the largest long is rounded up.
            ("producer_byte_rate" | "consumer_byte_rate", false) => {
                (is_whole(i64::MAX as f64), "a whole number of bytes a second, from 1 to 2^63")
            }
            ("request_percentage" | "controller_mutation_rate", false) => (!value.is_nan(), "a number above 0"),
            ("connection_creation_rate", true) => (is_whole(i32::MAX.into()), "a whole number from 1 to 2^31 - 1"),
            _ => return reject(format!("Invalid configuration key {name:.100}")),
        };
        if !is_valid || value <= 0.0 {
            return reject(format!("{name} is {expected}"));
        }
    }
    Ok(())
}

/// Checks Kafka's rules for where a listener's settings can be changed.
fn check_listener_scope(name: &str, key: &Key, is_cluster_wide: bool) -> Checked {
    let has_prefix = name != key.name;
    let is_store = ["ssl.key.", "ssl.keystore.", "ssl.certificate.", "ssl.truststore."]
        .iter()
        .any(|start| name.starts_with(start));
    if has_prefix && !overrides::is_per_listener(key.name) {
        reject(format!("{} applies to all listeners; set it without the prefix", key.name))
    } else if is_store {
        reject(format!("{name} can be updated only for one listener; use listener.name.LISTENER.{name}"))
    } else if is_cluster_wide && key.name.starts_with("ssl.") {
        reject(format!("{name} cannot be a cluster-wide default; specify a broker id"))
    } else {
        Ok(())
    }
}

impl TableValidator {
    /// Creates a validator for this node's configuration.
    pub fn new(config: Arc<LiveConfig>) -> Self {
        Self { config }
    }

    fn check_broker(&self, name: &str, values: &BTreeMap<String, String>, changed: &[&str]) -> Checked {
        for changed in changed {
            let Some(key) = overrides::definition(changed) else {
                return reject(format!("Unknown broker config name: {changed}"));
            };
            if key.scope == Scope::ReadOnly {
                return reject(format!("Cannot update these configs dynamically: [{changed}]"));
            }
            check_listener_scope(changed, key, name.is_empty())?;
            if !name.is_empty() && CLUSTER_WIDE_ONLY.contains(&key.name) {
                return reject(format!(
                    "{changed} cannot be set per broker, because all brokers must agree on it. Set it as a \
                     cluster-wide default."
                ));
            }
            check_value(key, values.get(*changed).map(String::as_str).unwrap_or_default())?;
        }
        // A password whose key is lost blocks no other change.
        let mut values = values.clone();
        values.retain(|key, value| changed.contains(&key.as_str()) || self.config.keyring().reveal(key, value).is_ok());
        let mut dynamic = Dynamic::clone(&self.config.dynamic());
        if name.is_empty() {
            dynamic.cluster = values;
        } else {
            dynamic.broker = values;
        }
        self.config.check(&dynamic).map_err(|errors| InvalidConfig(errors.to_string()))
    }
}

impl ConfigValidator for TableValidator {
    fn validate(&self, resource: &ConfigResource, values: &BTreeMap<String, String>, changed: &[&str]) -> Checked {
        match resource.kind {
            ConfigKind::Topic => {
                check_topic(values, changed)?;
                self.config
                    .with_layers(|layers| tiering::validate(&resource.name, values, layers))
                    .map_err(InvalidConfig)
            }
            ConfigKind::Broker => self.check_broker(&resource.name, values, changed),
            ConfigKind::Group => self.config.with_layers(|layers| check_group(values, changed, layers)),
            ConfigKind::ClientMetrics => client_metrics::validate(values).map_err(InvalidConfig),
            ConfigKind::ClientQuota => check_quota(resource, values, changed),
            // Generated only by nodes, from AlterUserScramCredentials requests.
            ConfigKind::ScramUser => Ok(()),
        }
    }

    fn validate_in(
        &self,
        image: &MetadataImage,
        resource: &ConfigResource,
        values: &BTreeMap<String, String>,
        changed: &[&str],
    ) -> Checked {
        self.validate(resource, values, changed)?;
        let inter_broker = &self.config.current().network.inter_broker_listener;
        safeguards::validate(image, inter_broker, resource, values).map_err(InvalidConfig)?;
        if resource.kind == ConfigKind::Group {
            queue::registry::check_loop(image, &resource.name, values).map_err(InvalidConfig)?;
            if changed.contains(&queue::pause::PAUSED) && queue::pause::is_set(values) {
                queue::pause::require_level(image.features.format_level()).map_err(InvalidConfig)?;
            }
        }
        if resource.kind == ConfigKind::Topic {
            schemas::validate(&resource.name, values).map_err(InvalidConfig)?;
        }
        self.config.with_layers(|layers| queue::validate(resource.kind, values, layers)).map_err(InvalidConfig)
    }

    fn dead_letter_prefix(&self) -> String {
        self.config.with_layers(queue::DeadLetterPolicy::build).name_prefix
    }

    fn keeps_dead_letters(&self, image: &MetadataImage, topic: &str, configs: &BTreeMap<String, String>) -> bool {
        self.config.keeps_dead_letters(image, topic, Some(configs))
    }

    fn capacity(&self) -> Capacity {
        let configured = |key| self.config.with_layers(|layers| layers.get::<usize>(key).ok());
        let memory = usize::try_from(self.config.machine().memory).unwrap_or(usize::MAX);
        // The memory of a dedicated controller says nothing about the brokers.
        let replicas = if self.config.current().quorum.is_broker { memory / MEMORY_PER_REPLICA } else { usize::MAX };
        Capacity {
            bytes: configured("max.metadata.bytes").unwrap_or(memory / 8),
            replicas_per_broker: configured("max.replicas.per.broker").unwrap_or(replicas),
        }
    }

    fn list_base(&self, resource: &ConfigResource, key: &str) -> Option<String> {
        let definition = match resource.kind {
            ConfigKind::Topic => table::topic_key(key),
            ConfigKind::Broker => overrides::definition(key),
            ConfigKind::Group => table::group_key(key),
            ConfigKind::ClientMetrics | ConfigKind::ClientQuota | ConfigKind::ScramUser => None,
        };
        let definition = definition.filter(|definition| definition.kind == Kind::List)?;
        self.config.with_layers(|layers| match resource.kind {
            ConfigKind::Topic => layers.topic_default(definition).map(|text| text.into_owned()),
            ConfigKind::Group => definition.default.map(str::to_owned),
            _ => Some(layers.inherited(key).unwrap_or_default().to_owned()),
        })
    }

    fn is_sensitive(&self, kind: ConfigKind, key: &str) -> bool {
        is_sensitive(kind, key)
    }
}

/// Returns whether a broker config holds a password.
pub fn is_password(name: &str) -> bool {
    overrides::definition(name).is_some_and(|key| key.kind == Kind::Password)
}

/// Returns whether a config's value is a secret.
pub fn is_sensitive(kind: ConfigKind, key: &str) -> bool {
    let key = match kind {
        ConfigKind::Topic => table::topic_key(key),
        ConfigKind::Broker => overrides::definition(key),
        ConfigKind::Group => table::group_key(key),
        ConfigKind::ScramUser => return true,
        ConfigKind::ClientMetrics | ConfigKind::ClientQuota => return false,
    };
    // As in Kafka, unknown keys are treated as sensitive.
    key.is_none_or(|key| key.kind == Kind::Password)
}
