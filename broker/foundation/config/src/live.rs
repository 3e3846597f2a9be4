//! A running node's configuration: static settings plus dynamic configs.

mod diagnose;
pub mod hosts;
mod stored;
mod unusable;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::watch;

use super::build::{ConfigBuilder, listener_hosts_are_loopback};
use super::key::Status;
use super::layers::{Dynamic, Layers};
use super::machine::Machine;
use super::settings::{ConfigErrors, Problem, Settings};
use super::{BrokerConfig, GroupSettings, TopicConfig, rules, table, tiering};
use goatq_auth::keyring::Keyring;
use goatq_storage::io::lanes;

/// The current [`BrokerConfig`], replaced as a whole when a dynamic key changes.
#[derive(Debug)]
pub struct LiveConfig {
    settings: Settings,
    machine: Machine,
    current: RwLock<Current>,
    changes: watch::Sender<()>,
}

#[derive(Debug)]
struct Current {
    /// The static settings, with the stored values that overrule them.
    settings: Arc<Settings>,
    dynamic: Arc<Dynamic>,
    config: Arc<BrokerConfig>,
    /// Settings for groups with no overrides.
    groups: GroupSettings,
    /// Why stored dynamic configs are not in effect, by name.
    unusable: BTreeMap<String, String>,
    hosts: hosts::Hosts,
}

impl Current {
    fn new(settings: Arc<Settings>, dynamic: Dynamic, config: Arc<BrokerConfig>) -> Self {
        let groups = GroupSettings::build(&BTreeMap::new(), &Layers { settings: &settings, dynamic: &dynamic });
        Self { settings, dynamic: Arc::new(dynamic), config, groups, unusable: BTreeMap::new(), hosts: BTreeMap::new() }
    }
}

/// Sets the defaults that depend on the machine or on other settings. Each needs a rule in `table/automatic.rs`.
fn derive_defaults(settings: &mut Settings, machine: &Machine) {
    if let Some(id) = settings.get("broker.id").filter(|id| !id.trim().starts_with('-')) {
        settings.derive("node.id", id.to_owned());
    }
    settings.derive("num.network.threads", machine.cores.to_string());
    settings.derive("num.replica.fetchers", lanes(machine.cores).to_string());
    settings.derive("log.tail.cache.bytes", (machine.memory / 8).to_string());
    let buffer_bytes = |max: u64| (machine.memory / 16).clamp(32 << 20, max).to_string();
    settings.derive("log.cleaner.dedupe.buffer.size", buffer_bytes(128 << 20));
    settings.derive("remote.log.cache.bytes", buffer_bytes(1 << 30));
    if settings.get(tiering::URL).is_some() {
        settings.derive(tiering::SYSTEM_ENABLE, "true".to_owned());
    }
    let listeners = settings.get("listeners").or(settings.default_of("listeners")).unwrap_or_default();
    let names = settings.get("controller.listener.names").or(settings.default_of("controller.listener.names"));
    let controllers: Vec<_> = super::check::list_items(names.unwrap_or_default()).collect();
    let for_clients: Vec<_> = super::check::list_items(listeners)
        .filter(|item| item.split_once("://").is_none_or(|(name, _)| !controllers.contains(&name)))
        .collect();
    // On an exposed listener, a typo in any remote client should not create a topic.
    if !listener_hosts_are_loopback(&for_clients.join(",")) {
        settings.derive("auto.create.topics.enable", "false".to_owned());
    }
}

fn build(settings: &Settings, dynamic: &Dynamic, machine: &Machine) -> Result<BrokerConfig, ConfigErrors> {
    let layers = Layers { settings, dynamic };
    let problem = |key: &str, message: String| Problem {
        key: key.to_owned(),
        origin: settings.origin(key).cloned(),
        what: message,
    };
    let config = ConfigBuilder::new(&layers, machine)
        .all()
        .map_err(|error| ConfigErrors(vec![problem(&error.key, error.to_string())]))?;
    let violations = rules::violations(&layers, &config);
    if violations.is_empty() {
        return Ok(config);
    }
    Err(ConfigErrors(violations.into_iter().map(|(key, message)| problem(key, message)).collect()))
}

fn warn_about_ignored_keys(before: &Dynamic, after: &Dynamic) {
    for (before, after) in [(&before.cluster, &after.cluster), (&before.broker, &after.broker)] {
        let changed = after.keys().filter(|name| before.get(*name) != after.get(*name));
        for key in changed.filter_map(|name| table::broker_key(name)).filter(|key| key.status == Status::Inert) {
            tracing::warn!(key = key.name, "dynamic config {} has no effect. {}", key.name, key.doc);
        }
    }
}

impl LiveConfig {
    /// Builds the initial configuration, with no dynamic configs.
    ///
    /// # Errors
    /// Returns every violated cross-key constraint.
    pub fn new(mut settings: Settings, machine: Machine) -> Result<Self, ConfigErrors> {
        derive_defaults(&mut settings, &machine);
        let config = Arc::new(build(&settings, &Dynamic::default(), &machine)?);
        Ok(Self::of(settings, machine, config))
    }

    fn of(settings: Settings, machine: Machine, config: Arc<BrokerConfig>) -> Self {
        let current = RwLock::new(Current::new(Arc::new(settings.clone()), Dynamic::default(), config));
        Self { settings, machine, current, changes: watch::Sender::new(()) }
    }

    /// Returns the static settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Returns the current snapshot. This is cheap, so take one per operation rather than caching it.
    pub fn current(&self) -> Arc<BrokerConfig> {
        self.current.read().config.clone()
    }

    /// Returns how long an undeleted topic ignores `retention.ms`.
    pub fn undelete_grace_ms(&self) -> i64 {
        self.keeps_for_ms("undeleted.topic.grace.ms")
    }

    /// Returns the number of network threads that the node starts, which limits a dynamic `num.network.threads`.
    pub fn max_network_threads(&self) -> usize {
        let configured = self.settings.get("num.network.threads").and_then(|count| count.trim().parse().ok());
        self.machine.cores.max(configured.unwrap_or(1))
    }

    /// Returns `secrets.encryption.keys`.
    pub fn keyring(&self) -> &Keyring {
        &self.settings.references.keyring
    }

    /// Returns the dynamic configs.
    pub fn dynamic(&self) -> Arc<Dynamic> {
        self.current.read().dynamic.clone()
    }

    /// Validates dynamic configs without applying them. The caller has already validated each value individually.
    ///
    /// # Errors
    /// Returns the cross-key constraints they would violate.
    pub(crate) fn check(&self, dynamic: &Dynamic) -> Result<(), ConfigErrors> {
        let mut dynamic = dynamic.clone();
        self.settings.references.decrypt_dynamic(&mut dynamic).map_err(|problem| ConfigErrors(vec![problem]))?;
        build(&self.settings, &dynamic, &self.machine).map(drop)
    }

    /// Applies dynamic configs.
    ///
    /// # Errors
    /// Returns the validation errors and keeps the previous values.
    #[cfg(test)]
    pub(crate) fn apply(&self, mut dynamic: Dynamic) -> Result<Arc<BrokerConfig>, ConfigErrors> {
        self.settings.references.resolve_dynamic(&mut dynamic).map_err(|problem| ConfigErrors(vec![problem]))?;
        let config = Arc::new(build(&self.settings, &dynamic, &self.machine)?);
        self.publish(dynamic, config, BTreeMap::new());
        Ok(self.current())
    }

    fn publish(&self, dynamic: Dynamic, config: Arc<BrokerConfig>, unusable: BTreeMap<String, String>) {
        warn_about_ignored_keys(&self.dynamic(), &dynamic);
        let settings = self.current.read().settings.clone();
        let layers = Layers { settings: &settings, dynamic: &dynamic };
        for (key, value) in dynamic.broker.iter().filter(|(key, value)| layers.overrule(key, value).is_some()) {
            tracing::warn!(
                "this broker's dynamic config {key}={value} differs from the cluster's value, so the broker deletes \
                 only the records that both delete. Set it for the whole cluster, or for single topics"
            );
        }
        let next = Current::new(settings, dynamic, config);
        let mut current = self.current.write();
        *current = Current { unusable, hosts: std::mem::take(&mut current.hosts), ..next };
        current.apply_hosts();
        drop(current);
        self.changes.send_replace(());
    }

    /// Subscribes to dynamic config changes.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Calls `read` with the current layers.
    pub fn with_layers<T>(&self, read: impl FnOnce(&Layers<'_>) -> T) -> T {
        let current = self.current.read();
        let settings = current.settings.clone();
        let dynamic = current.dynamic.clone();
        drop(current);
        read(&Layers { settings: &settings, dynamic: &dynamic })
    }

    /// Returns the effective configuration of a group with these overrides.
    pub fn group(&self, overrides: Option<&BTreeMap<String, String>>) -> GroupSettings {
        match overrides {
            None => self.current.read().groups,
            Some(overrides) => self.with_layers(|layers| GroupSettings::build(overrides, layers)),
        }
    }

    /// Returns the effective configuration of a topic with these overrides, given as stored in the metadata image.
    pub fn topic(&self, overrides: Option<&BTreeMap<String, String>>) -> Arc<TopicConfig> {
        let none = BTreeMap::new();
        let overrides = overrides.unwrap_or(&none);
        let current = self.current.read();
        let mut config =
            TopicConfig::build(overrides, &Layers { settings: &current.settings, dynamic: &current.dynamic });
        if !unusable::knows_retention(overrides, &current.unusable) {
            unusable::keep_all(&mut config);
        }
        Arc::new(config)
    }
}
