//! Cross-key validation. Individual values are validated by [`check`](super::check).

use std::collections::BTreeSet;

use goatq_text::host_port::HostPort;

use super::BrokerConfig;
use super::http::{LOGIN_LISTENER, tls_listener};
use super::layers::Layers;
use super::listener::{Listener, SecurityProtocol};
use super::live::hosts::PER_IP_OVERRIDES;
use super::{schemas, sqs};

/// A violated constraint: the key to fix and the error message.
pub(super) type Violation = (&'static str, String);

struct Rules<'a> {
    layers: &'a Layers<'a>,
    config: &'a BrokerConfig,
    violations: Vec<Violation>,
}

/// Returns every constraint the configuration violates.
pub(super) fn violations(layers: &Layers<'_>, config: &BrokerConfig) -> Vec<Violation> {
    let mut rules = Rules { layers, config, violations: Vec::new() };
    rules.roles();
    rules.quorum();
    rules.listeners();
    rules.advertised();
    rules.exposure();
    rules.port_exposure(schemas::LISTENER, "change and delete all schemas");
    rules.port_exposure(sqs::LISTENER, "read and delete the messages of all queues");
    rules.tls();
    rules.network();
    rules.log();
    rules.cleaner();
    rules.groups();
    rules.violations.extend(super::sasl::violations(layers, config));
    rules.violations.extend(super::tiering::violation(layers));
    rules.violations.extend(super::memory::violation(layers));
    rules.violations
}

impl Rules<'_> {
    fn require(&mut self, condition: bool, key: &'static str, message: impl FnOnce() -> String) {
        if !condition {
            self.violations.push((key, message()));
        }
    }

    fn number(&self, key: &'static str) -> Option<i64> {
        self.layers.optional(key).ok().flatten()
    }

    fn roles(&mut self) {
        let node_id = self.config.identity.node_id;
        let broker_id = self.number("broker.id").unwrap_or(-1);
        self.require(broker_id == -1 || broker_id == i64::from(node_id), "broker.id", || {
            format!("differs from node.id ({node_id}); remove it")
        });
    }

    /// Checks that the quorum settings are consistent with this node's roles.
    fn quorum(&mut self) {
        let node_id = self.config.identity.node_id;
        let quorum = &self.config.quorum;
        let key = "controller.quorum.voters";
        let servers = "controller.quorum.bootstrap.servers";
        let is_voter = quorum.voters.contains_key(&node_id);
        let count = quorum.voters.len();
        if quorum.is_controller {
            self.require(is_voter || count == 0, key, || {
                format!("must include this node ({node_id}), because process.roles includes controller")
            });
            let sole_voter = count <= 1 && quorum.servers.is_empty();
            self.require(sole_voter || !quorum.listeners.is_empty(), "listeners", || {
                "must include a listener from controller.listener.names: the other controllers connect to it".to_owned()
            });
        } else {
            self.require(!is_voter, key, || {
                format!("includes this node ({node_id}), but process.roles does not include controller")
            });
            self.require(count > 0 || !quorum.servers.is_empty(), servers, || {
                format!("must be set on a broker-only node, unless {key} is set")
            });
            self.require(!quorum.auto_join, "controller.quorum.auto.join.enable", || {
                "requires the controller role in process.roles".to_owned()
            });
            self.require(quorum.listeners.is_empty(), "listeners", || {
                "must not include a listener from controller.listener.names on a broker-only node".to_owned()
            });
        }
        let multi_node = !quorum.is_sole_voter(node_id);
        self.require(!multi_node || !quorum.listener_names.is_empty(), "controller.listener.names", || {
            "must name the listener used to connect to the controllers".to_owned()
        });
        let sessions = quorum.session_timeout >= quorum.heartbeat_interval * 2;
        self.require(sessions, "broker.session.timeout.ms", || {
            "must be at least twice broker.heartbeat.interval.ms".to_owned()
        });
    }

    fn listeners(&mut self) {
        let quorum = &self.config.quorum;
        let listeners: Vec<_> = self.config.network.listeners.iter().chain(&quorum.listeners).collect();
        let names: BTreeSet<_> = listeners.iter().map(|listener| &listener.name).collect();
        let unique = names.len() == listeners.len();
        let has_client_listener = !self.config.network.listeners.is_empty();
        let is_broker = quorum.is_broker;
        let is_controller = quorum.is_controller;
        let clash = port_clash(&listeners);
        let inter_broker = &self.config.network.inter_broker_listener;
        let has_inter_broker = self.config.network.listeners.iter().any(|listener| listener.name == *inter_broker);
        let quorum_listeners = quorum.listeners.clone();
        let protocol = self.layers.value("security.inter.broker.protocol").unwrap_or("PLAINTEXT").trim().to_owned();
        let has_protocol = |listener: &Listener| listener.name == *inter_broker && listener.security.name() == protocol;
        let is_default = protocol == SecurityProtocol::Plaintext.name();
        let is_consistent = is_default || !is_broker || self.config.network.listeners.iter().any(has_protocol);
        self.require(is_consistent, "security.inter.broker.protocol", || {
            format!("the inter-broker listener {inter_broker} does not use {protocol}")
        });
        self.require(has_client_listener || !is_broker, "listeners", || {
            "must include at least one non-controller listener".to_owned()
        });
        self.require(is_broker || (is_controller && !has_client_listener), "listeners", || {
            "must all be in controller.listener.names on a controller-only node".to_owned()
        });
        self.require(is_broker || !quorum_listeners.is_empty(), "listeners", || {
            "must include a listener from controller.listener.names on a controller-only node".to_owned()
        });
        self.require(unique, "listeners", || "each listener must have a unique name".to_owned());
        self.require(clash.is_none(), "listeners", || {
            format!("each listener must have a unique port, but {} is used twice", clash.unwrap_or_default())
        });
        self.require(has_inter_broker || !has_client_listener, "inter.broker.listener.name", || {
            format!("{inter_broker} is not defined in listeners")
        });
    }

    fn advertised(&mut self) {
        let network = &self.config.network;
        let key = "advertised.listeners";
        let quorum = &self.config.quorum;
        let listeners: Vec<_> = network.listeners.iter().chain(&quorum.listeners).collect();
        for advertised in network.advertised.values().chain(quorum.advertised.values()) {
            let bound = listeners.iter().any(|listener| listener.name == advertised.name);
            self.require(bound, key, || format!("{} is not defined in listeners", advertised.name));
            self.require(!advertised.is_wildcard(), key, || {
                format!("{advertised} is a wildcard address, which clients cannot connect to")
            });
        }
        // Controller listeners are exempt, because nodes find controllers through controller.quorum.voters.
        for listener in network.listeners.iter().filter(|listener| listener.is_wildcard()) {
            self.require(network.advertised.contains_key(&listener.name), key, || {
                format!("must give a routable address for listener {listener}, which binds all interfaces")
            });
        }
    }

    /// Requires an explicit opt-in for unauthenticated listeners that are reachable from other machines.
    fn exposure(&mut self) {
        let allowed = self.layers.flag("allow.insecure.listeners").unwrap_or(false);
        let listeners = self.config.network.listeners.iter().chain(&self.config.quorum.listeners);
        let exposed =
            listeners.into_iter().find(|listener| !listener.is_loopback() && !self.layers.authenticates(listener));
        self.require(allowed || exposed.is_none(), "listeners", || {
            let listener = exposed.map(Listener::to_string).unwrap_or_default();
            format!(
                "{listener} can be reached from other machines without authentication: any client can read, \
                 change and delete all data. Use SASL_SSL, bind 127.0.0.1, or set allow.insecure.listeners=true \
                 if the network is trusted"
            )
        });
    }

    /// The same for an HTTP API, whose logins follow a listener.
    fn port_exposure(&mut self, key: &'static str, harm: &str) {
        let address = self.layers.value(key).unwrap_or_default().trim();
        if !self.config.quorum.is_broker {
            return;
        }
        let Some(HostPort { host, .. }) = HostPort::parse(address) else { return };
        let port = Listener { host, ..tls_listener() };
        let named = self.layers.value(LOGIN_LISTENER).unwrap_or_default().trim();
        let mut logins =
            self.config.network.listeners.iter().filter(|it| named.is_empty() || it.name.eq_ignore_ascii_case(named));
        let is_safe = port.is_loopback() || logins.any(|listener| self.layers.authenticates(listener));
        self.require(is_safe || self.layers.flag("allow.insecure.listeners").unwrap_or(false), key, || {
            format!(
                "{address} can be reached from other machines without authentication: any client can {harm}. Add a SASL \
                 listener, bind 127.0.0.1, or set allow.insecure.listeners=true if the network is trusted"
            )
        });
    }

    fn tls(&mut self) {
        for listener in self.config.network.listeners.iter().chain(&self.config.quorum.listeners) {
            let is_complete = !listener.security.has_tls() || self.layers.has_private_key(listener);
            self.require(is_complete, "ssl.keystore.location", || {
                format!("must name a file with the private key and certificate chain for listener {}", listener.name)
            });
        }
    }

    fn network(&mut self) {
        let network = &self.config.network;
        let queued = self.number("queued.max.request.bytes").unwrap_or(-1);
        let largest = i64::try_from(network.request_max_bytes).unwrap_or(i64::MAX);
        self.require(queued <= 0 || queued >= largest, "queued.max.request.bytes", || {
            format!("must be at least socket.request.max.bytes ({largest}), or -1")
        });
        let possible = network.max_connections_per_ip > 0 || self.layers.list(PER_IP_OVERRIDES).next().is_some();
        self.require(possible, "max.connections.per.ip", || {
            "can be 0 only if max.connections.per.ip.overrides is set; otherwise every connection is rejected"
                .to_owned()
        });
        let account = self.layers.value(sqs::ACCOUNT_ID).unwrap_or_default().trim();
        let is_account = account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit());
        self.require(is_account, sqs::ACCOUNT_ID, || format!("{account:?} is not 12 digits"));
        let apis = [schemas::LISTENER, sqs::LISTENER]
            .map(|key| (key, self.layers.value(key).map(str::trim).filter(|address| !address.is_empty())));
        for (key, address) in [("http.listener", network.http_listener.as_deref())].into_iter().chain(apis) {
            let Some(address) = address else { continue };
            let is_valid = HostPort::parse(address).is_some() && !address.contains(['/', ' ']);
            self.require(is_valid, key, || format!("{address:?} is not host:port"));
        }
        let named = self.layers.value(LOGIN_LISTENER).map(str::trim).filter(|name| !name.is_empty());
        if let Some(name) = named.filter(|_| self.config.quorum.is_broker) {
            let exists = network.listeners.iter().any(|listener| listener.name.eq_ignore_ascii_case(name));
            self.require(exists, LOGIN_LISTENER, || format!("{name} is not one of this broker's listeners"));
        }
    }

    fn log(&mut self) {
        for key in ["log.retention.ms", "log.retention.minutes", "log.retention.hours"] {
            let value = self.number(key).unwrap_or(-1);
            self.require(value != 0 && value >= -1, key, || "must be -1 or above 0".to_owned());
        }
        let roll = self.number("log.roll.ms").unwrap_or(1);
        self.require(roll >= 1, "log.roll.ms", || "must be at least 1".to_owned());
        let jitter = self.number("log.roll.jitter.ms").unwrap_or(0);
        self.require(jitter >= 0, "log.roll.jitter.ms", || "must be at least 0".to_owned());
        let flush = self.number("log.flush.interval.ms").unwrap_or(1);
        self.require(flush >= 0, "log.flush.interval.ms", || "must be at least 0".to_owned());
    }

    fn cleaner(&mut self) {
        let cleaner = &self.config.cleaner;
        let threads = u64::try_from(cleaner.threads.max(1)).unwrap_or(1);
        let enough = cleaner.dedupe_buffer_bytes / threads > 1 << 20;
        self.require(enough, "log.cleaner.dedupe.buffer.size", || {
            "must be more than 1 MiB for each of log.cleaner.threads".to_owned()
        });
        let factor = cleaner.load_factor;
        self.require(factor > 0.0 && factor <= 1.0, "log.cleaner.io.buffer.load.factor", || {
            "must be above 0 and at most 1".to_owned()
        });
        let low = "log.cleaner.min.compaction.lag.ms";
        let high = "log.cleaner.max.compaction.lag.ms";
        let ordered = self.number(low).zip(self.number(high)).is_none_or(|(low, high)| low <= high);
        self.require(ordered, high, || format!("must be at least {low}"));
    }

    fn groups(&mut self) {
        let groups = &self.config.groups;
        let key = "group.max.session.timeout.ms";
        self.require(groups.min_session_timeout <= groups.max_session_timeout, key, || {
            "must be at least group.min.session.timeout.ms".to_owned()
        });
        let codecs = [
            ("offsets.topic.compression.codec", self.config.offsets.compression_codec),
            ("share.coordinator.state.topic.compression.codec", self.config.share_states.compression_codec),
        ];
        for (key, codec) in codecs {
            self.require((0..=4).contains(&codec), key, || {
                "must be 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd)".to_owned()
            });
        }
        for (heartbeat, session) in [
            ("group.share.heartbeat.interval.ms", "group.share.session.timeout.ms"),
            ("group.streams.heartbeat.interval.ms", "group.streams.session.timeout.ms"),
        ] {
            self.require(self.number(heartbeat) < self.number(session), heartbeat, || {
                format!("must be less than {session}")
            });
        }
    }
}

/// Returns a port that two listeners would bind on the same address. Port 0 is ephemeral and never conflicts.
fn port_clash(listeners: &[&Listener]) -> Option<u16> {
    let clashes = |a: &Listener, b: &Listener| {
        a.port == b.port && a.port != 0 && (a.host == b.host || a.is_wildcard() || b.is_wildcard())
    };
    let mut rest = listeners;
    while let Some((first, others)) = rest.split_first() {
        if others.iter().any(|other| clashes(first, other)) {
            return Some(first.port);
        }
        rest = others;
    }
    None
}
