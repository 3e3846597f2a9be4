//! The host names in `max.connections.per.ip.overrides`.
//!
//! No build of the config looks up a name. The node does that in the background, and supplies the addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::{Current, LiveConfig};
use crate::check::list_items;
use crate::layers::{Dynamic, Layers};

pub const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The last known addresses of each name.
pub(crate) type Hosts = BTreeMap<String, BTreeSet<IpAddr>>;

fn parse(item: &str) -> Option<(&str, usize)> {
    let (host, limit) = item.rsplit_once(':')?;
    let host = host.trim().trim_start_matches('[').trim_end_matches(']');
    let limit = limit.trim().parse().ok()?;
    (!host.is_empty()).then_some((host, limit))
}

/// Returns the host names in a value of the key, without its IP addresses.
pub fn host_names(value: &str) -> BTreeSet<String> {
    let hosts = list_items(value).filter_map(parse).map(|(host, _)| host);
    hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned).collect()
}

/// Returns the limit of each address, or the malformed item. A name that `hosts` lacks matches nothing.
pub(crate) fn limits<'a>(layers: &Layers<'a>, hosts: &Hosts) -> Result<BTreeMap<IpAddr, usize>, &'a str> {
    let mut limits = BTreeMap::new();
    for item in layers.list(PER_IP_OVERRIDES) {
        let (host, limit) = parse(item).ok_or(item)?;
        let named = hosts.get(host).into_iter().flatten().copied();
        limits.extend(host.parse().into_iter().chain(named).map(|address| (address, limit)));
    }
    Ok(limits)
}

impl Current {
    fn limited_hosts(&self) -> BTreeSet<String> {
        let layers = Layers { settings: &self.settings, dynamic: &self.dynamic };
        let mut names = host_names(layers.value(PER_IP_OVERRIDES).unwrap_or_default());
        if !self.config.quorum.listeners.is_empty() {
            names.extend(host_names(self.settings.get(PER_IP_OVERRIDES).unwrap_or_default()));
        }
        names
    }

    /// Gives the addresses of the names their limits, and forgets the names that are no longer configured.
    pub(super) fn apply_hosts(&mut self) {
        let names = self.limited_hosts();
        self.hosts.retain(|name, _| names.contains(name));
        let layers = Layers { settings: &self.settings, dynamic: &self.dynamic };
        if let Ok(limits) = limits(&layers, &self.hosts)
            && limits != self.config.network.max_connections_per_ip_overrides
        {
            Arc::make_mut(&mut self.config).network.max_connections_per_ip_overrides = limits;
        }
    }
}

impl LiveConfig {
    /// Returns the host names that have a connection limit of their own.
    pub fn limited_hosts(&self) -> BTreeSet<String> {
        self.current.read().limited_hosts()
    }

    /// Returns the limit of each address on the controller listeners, which dynamic configs do not change.
    pub fn controller_per_ip_overrides(&self) -> BTreeMap<IpAddr, usize> {
        let layers = Layers { settings: &self.settings, dynamic: &Dynamic::default() };
        limits(&layers, &self.current.read().hosts).unwrap_or_default()
    }

    /// Returns whether one of [`Self::limited_hosts`] has been given addresses.
    pub fn knows_host(&self, name: &str) -> bool {
        self.current.read().hosts.contains_key(name)
    }

    /// Sets the addresses of one of [`Self::limited_hosts`]. They stay until the next call.
    pub fn set_host(&self, name: &str, addresses: BTreeSet<IpAddr>) {
        let mut current = self.current.write();
        let has_changed = current.hosts.get(name) != Some(&addresses);
        current.hosts.insert(name.to_owned(), addresses);
        current.apply_hosts();
        drop(current);
        if has_changed {
            self.changes.send_replace(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;
    use crate::machine::Machine;
    use crate::settings::{Entry, Origin};

    fn live(overrides: &str) -> Option<LiveConfig> {
        live_with(&[(PER_IP_OVERRIDES, overrides), ("max.connections.per.ip", "0")])
    }

    fn live_with(pairs: &[(&str, &str)]) -> Option<LiveConfig> {
        let entries = pairs.iter().map(|&(name, value)| Entry {
            name: name.into(),
            value: value.into(),
            origin: Origin::Program,
        });
        LiveConfig::new(Settings::new(entries).unwrap(), Machine::default()).ok()
    }

    fn limits(live: &LiveConfig) -> Vec<String> {
        let limits = &live.current().network.max_connections_per_ip_overrides;
        limits.iter().map(|(address, limit)| format!("{address}:{limit}")).collect()
    }

    fn cluster_wide(name: &str, value: &str) -> Dynamic {
        Dynamic { cluster: [(name.to_owned(), value.to_owned())].into(), ..Dynamic::default() }
    }

    #[test]
    fn a_name_matches_the_addresses_that_it_was_last_given() {
        let live = live("localhost:5, 10.0.0.2:6, [::2]:7").unwrap();
        assert_eq!(Vec::from_iter(live.limited_hosts()), ["localhost"]);
        assert_eq!(limits(&live), ["10.0.0.2:6", "::2:7"]);
        let changes = live.changes();
        live.set_host("localhost", [[10, 0, 0, 1], [10, 0, 0, 2]].map(IpAddr::from).into());
        assert!(changes.has_changed().unwrap());
        live.apply_usable(cluster_wide("log.retention.ms", "7"));
        assert_eq!(limits(&live), ["10.0.0.1:5", "10.0.0.2:6", "::2:7"]);
        live.apply_usable(cluster_wide(PER_IP_OVERRIDES, "localhost:8"));
        assert_eq!(limits(&live), ["10.0.0.1:8", "10.0.0.2:8"]);
        live.apply_usable(cluster_wide(PER_IP_OVERRIDES, "other.invalid:9"));
        assert!(limits(&live).is_empty() && !live.knows_host("localhost"));
    }

    #[test]
    fn controller_listeners_keep_the_static_names() {
        let listeners = "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093";
        let live = live_with(&[(PER_IP_OVERRIDES, "node.invalid:5"), ("listeners", listeners)]).unwrap();
        live.apply_usable(cluster_wide(PER_IP_OVERRIDES, "10.0.0.2:8"));
        let address = IpAddr::from([10, 0, 0, 1]);
        live.set_host("node.invalid", [address].into());
        assert_eq!(live.controller_per_ip_overrides(), [(address, 5)].into());
        assert_eq!(limits(&live), ["10.0.0.2:8"]);
    }

    #[test]
    fn an_unknown_name_blocks_no_other_config() {
        let live = live("retired.invalid:5").unwrap();
        let change = cluster_wide("log.retention.ms", "7");
        live.check(&change).unwrap();
        live.apply_usable(change);
        assert_eq!(live.topic(None).log.retention_ms, 7);
    }

    #[test]
    fn a_malformed_item_is_refused() {
        for value in ["host", ":5", "host:many", "host:-1"] {
            assert!(live(value).is_none(), "{value}");
        }
    }
}
