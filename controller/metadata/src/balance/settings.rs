//! Balancer settings. Dynamic cluster-wide config overrides the node's static config.

use std::{collections::BTreeSet, str::FromStr, time::Duration};

use crate::image::{ConfigResource, ConfigsImage, MetadataImage};

/// The dynamic cluster-wide config key that lists the ids of brokers to drain.
pub const DRAIN: &str = "balancer.drain";

/// The dynamic cluster-wide config key that lists the ids of brokers in maintenance.
pub const MAINTENANCE: &str = "balancer.maintenance";

/// What the balancer does automatically.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BalanceMode {
    /// Nothing.
    Off,
    /// Replaces the replicas of lost brokers, empties drained brokers, and reorders replicas for their leader rack.
    Repair,
    /// Also keeps the brokers balanced.
    #[default]
    Even,
}

impl FromStr for BalanceMode {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        match name {
            "off" => Ok(BalanceMode::Off),
            "repair" => Ok(BalanceMode::Repair),
            "even" => Ok(BalanceMode::Even),
            other => Err(format!("invalid balancer mode {other:?}: expected off, repair or even")),
        }
    }
}

/// The balancer's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalanceSettings {
    /// `balancer.mode`.
    pub mode: BalanceMode,
    /// `balancer.repair.delay.ms`: a broker that is down for longer counts as lost.
    pub repair_delay: Duration,
    /// `balancer.interval.ms`: how often the balancer checks for imbalance.
    pub interval: Duration,
    /// `balancer.moves.per.broker`: the maximum concurrent incoming replicas per broker.
    pub moves_per_broker: usize,
    /// `balancer.drain`: the brokers to drain of all replicas.
    pub drain: BTreeSet<i32>,
    /// `auto.leader.rebalance.enable`: whether leadership returns to preferred replicas.
    pub restore_leaders: bool,
    /// `leader.imbalance.check.interval.seconds`: how often preferred leaders are restored.
    pub leader_interval: Duration,
}

impl Default for BalanceSettings {
    fn default() -> Self {
        BalanceSettings {
            mode: BalanceMode::Even,
            repair_delay: Duration::from_secs(600),
            interval: Duration::from_secs(300),
            moves_per_broker: 10,
            drain: BTreeSet::new(),
            restore_leaders: true,
            leader_interval: Duration::from_secs(300),
        }
    }
}

impl BalanceSettings {
    /// Returns these settings with dynamic overrides applied. Ignores values that do not parse.
    #[must_use]
    pub fn at_run_time(&self, configs: &ConfigsImage) -> Self {
        let value = |key| configs.value(&ConfigResource::all_brokers(), key);
        let time = |key, otherwise| value(key).and_then(|ms| ms.parse().ok()).map_or(otherwise, Duration::from_millis);
        let mut drain = self.drain.clone();
        drain.extend(drained(configs));
        BalanceSettings {
            mode: value("balancer.mode").and_then(|mode| mode.parse().ok()).unwrap_or(self.mode),
            repair_delay: time("balancer.repair.delay.ms", self.repair_delay),
            interval: time("balancer.interval.ms", self.interval),
            moves_per_broker: value("balancer.moves.per.broker")
                .and_then(|moves| moves.parse().ok())
                .unwrap_or(self.moves_per_broker),
            drain,
            restore_leaders: self.restore_leaders,
            leader_interval: self.leader_interval,
        }
    }
}

/// Returns the brokers that the dynamic config marks for draining.
pub(crate) fn drained(configs: &ConfigsImage) -> BTreeSet<i32> {
    broker_ids(configs, DRAIN)
}

/// Returns the brokers that lead only where no other replica can, and that keep their replicas however long they are
/// down.
pub fn in_maintenance(configs: &ConfigsImage) -> BTreeSet<i32> {
    broker_ids(configs, MAINTENANCE)
}

/// Returns whether consumers may be sent to a broker's followers: it is neither fenced, stopping nor in maintenance.
pub fn takes_consumers(image: &MetadataImage, broker: i32) -> bool {
    image.brokers.may_lead(broker) && !in_maintenance(&image.configs).contains(&broker)
}

fn broker_ids(configs: &ConfigsImage, key: &str) -> BTreeSet<i32> {
    let value = configs.value(&ConfigResource::all_brokers(), key).unwrap_or_default();
    value.split(',').filter_map(|id| id.trim().parse().ok()).collect()
}
