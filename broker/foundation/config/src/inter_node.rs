//! The settings with which a node connects to other nodes, and warnings where those connections are unsafe.

use std::collections::{BTreeMap, BTreeSet};

use goatq_auth::login::Login;
use goatq_security::Properties;
use goatq_security::client::ClientSecurity;

use super::LiveConfig;
use super::listener::{Listener, SecurityMap, SecurityProtocol};
use super::settings::Problem;

impl LiveConfig {
    /// Returns the protocol of one of this node's listeners or `controller.listener.names`.
    pub fn listener_protocol(&self, name: &str) -> Option<SecurityProtocol> {
        let config = self.current();
        if !self.is_controller_listener(name) {
            return config.network.listeners.iter().find(|listener| listener.name == name).map(|found| found.security);
        }
        let map = self.with_layers(|layers| {
            SecurityMap::parse(layers.list("listener.security.protocol.map"), std::iter::once(name))
        });
        map.ok()?.protocol(name)
    }

    pub fn is_controller_listener(&self, name: &str) -> bool {
        self.current().quorum.listener_names.iter().any(|known| known == name)
    }

    /// Returns the client properties for connections to another node's listener. Blocks.
    pub fn peer_properties(&self, listener: &str, protocol: SecurityProtocol) -> Result<Properties, String> {
        let mut properties = self.with_layers(|layers| {
            let mut properties = layers.listener_properties(listener);
            properties.retain(|key, _| key.starts_with("ssl."));
            let resolved = layers.settings.references.resolve_tls(&mut properties, layers.dynamic);
            resolved.map(|()| properties).map_err(|error| error.to_string())
        })?;
        if protocol.has_sasl() {
            properties.extend(self.peer_login(listener)?);
        }
        properties.insert("security.protocol".to_owned(), protocol.name().to_owned());
        Ok(properties)
    }

    /// Returns the key that selects the SASL mechanism for another node's listener, and the mechanism.
    pub fn peer_mechanism(&self, listener: &str) -> (&'static str, String) {
        let key = match self.is_controller_listener(listener) {
            true => "sasl.mechanism.controller.protocol",
            false => "sasl.mechanism.inter.broker.protocol",
        };
        let enabled = self.sasl_mechanisms(listener);
        let mechanism = match self.settings().get(key) {
            Some(name) => name.trim().to_ascii_uppercase(),
            None => enabled.iter().find(|name| *name == "GSSAPI").or(enabled.first()).cloned().unwrap_or_default(),
        };
        (key, mechanism)
    }

    fn peer_login(&self, listener: &str) -> Result<Properties, String> {
        let ((key, mechanism), enabled) = (self.peer_mechanism(listener), self.sasl_mechanisms(listener));
        if self.internal_listeners().iter().any(|own| own.name == listener) && !enabled.contains(&mechanism) {
            return Err(format!("{key} is {mechanism}, which sasl.enabled.mechanisms does not include"));
        }
        self.sasl_login(listener, &mechanism).map_err(|error| format!("{}: {}", error.key, error.why))
    }

    /// Returns the listeners on which this node serves other nodes.
    fn internal_listeners(&self) -> Vec<Listener> {
        let config = self.current();
        if config.quorum.is_standalone(config.identity.node_id) {
            return Vec::new();
        }
        let network = &config.network;
        let inter_broker = network.listeners.iter().filter(|listener| listener.name == network.inter_broker_listener);
        config.quorum.listeners.iter().chain(inter_broker).cloned().collect()
    }

    /// Loads the stores and credentials for connections to other nodes, and returns what is wrong with them. Blocks.
    pub fn check_peer_credentials(&self) -> Vec<Problem> {
        self.load_peer_credentials(|listener, protocol| {
            ClientSecurity::new(&self.peer_properties(listener, protocol)?).map(drop).map_err(|error| error.to_string())
        })
    }

    /// Calls `load` for each listener on which this node connects to others, and returns the failures.
    pub fn load_peer_credentials(&self, load: impl Fn(&str, SecurityProtocol) -> Result<(), String>) -> Vec<Problem> {
        let config = self.current();
        if config.quorum.is_standalone(config.identity.node_id) {
            return Vec::new();
        }
        let check = |(key, listener): (&str, Option<&String>)| {
            let listener = listener?;
            let cause = load(listener, self.listener_protocol(listener)?).err()?;
            Some(problem(key, format!("cannot connect to other nodes on listener {listener}: {cause}")))
        };
        let controller = ("controller.listener.names", config.quorum.listener_names.first());
        let broker = ("inter.broker.listener.name", Some(&config.network.inter_broker_listener));
        [controller, broker].into_iter().filter_map(check).collect()
    }

    fn requires_authentication(&self, listener: &Listener) -> bool {
        self.with_layers(|layers| layers.authenticates(listener))
    }

    /// Returns whether this node only polls the controllers, and accepts no connections from them.
    pub fn only_polls_controllers(&self) -> bool {
        let config = self.current();
        let mut used = config.quorum.listener_names.iter().take(1).chain([&config.network.inter_broker_listener]);
        !config.quorum.is_controller
            && used.any(|name| self.listener_protocol(name) != Some(SecurityProtocol::Plaintext))
    }

    /// Returns the principals of `listener.name.<listener>.super.users` by listener.
    pub fn listener_super_users(&self) -> BTreeMap<String, BTreeSet<String>> {
        let config = self.current();
        let users = |listener: &Listener| {
            self.with_layers(|layers| {
                let users = layers.listener_override(&listener.name, "super.users")?.split(';').map(str::trim);
                Some((listener.name.clone(), users.filter(|user| !user.is_empty()).map(str::to_owned).collect()))
            })
        };
        config.network.listeners.iter().chain(&config.quorum.listeners).filter_map(users).collect()
    }

    /// Returns warnings about settings that let clients act as nodes, or that keep nodes from reaching each other.
    pub fn inter_node_warnings(&self) -> Vec<Problem> {
        let config = self.current();
        let access = config.security.access.as_ref();
        let mut warnings = Vec::new();
        let mut warn = |key, what: String| warnings.push(problem(key, what + "; see docs/operate/security.md"));
        let is_anonymous_super_user = access.is_some_and(|access| access.super_users.contains(Login::ANONYMOUS));
        let is_open = access.is_none_or(|access| access.open_without_rules);
        for listener in self.internal_listeners() {
            let name = &listener.name;
            let authenticates = self.requires_authentication(&listener);
            if !authenticates && !listener.is_loopback() {
                let risk = "without authentication: restrict it to the nodes, or use mutual TLS or SASL_SSL";
                warn("listeners", format!("{name} accepts other nodes {risk}"));
            } else if !listener.security.has_tls() && !listener.is_loopback() {
                warn("listeners", format!("{name} carries traffic between nodes without encryption: use SASL_SSL"));
            }
            if authenticates && is_open {
                let remedy = "unless an authorizer reserves ClusterAction for the nodes";
                warn("authorizer.class.name", format!("any user of {name} can act as a node, {remedy}"));
            }
            let is_trusted = is_anonymous_super_user
                || self.listener_super_users().get(name).is_some_and(|users| users.contains(Login::ANONYMOUS))
                || (self.is_controller_listener(name) && listener.security == SecurityProtocol::Plaintext);
            if !authenticates && !is_open && !is_trusted {
                let setting = format!("listener.name.{}.super.users={}", name.to_lowercase(), Login::ANONYMOUS);
                warn("super.users", format!("nodes are anonymous on {name} and need ClusterAction: set {setting}"));
            }
        }
        for listener in config.network.listeners.iter().filter(|_| is_anonymous_super_user) {
            if listener.name != config.network.inter_broker_listener && !self.requires_authentication(listener) {
                let remedy = "move User:ANONYMOUS to listener.name.<inter-broker listener>.super.users";
                warn("super.users", format!("every anonymous client of {} is a super user: {remedy}", listener.name));
            }
        }
        warnings
    }
}

fn problem(key: &str, what: String) -> Problem {
    Problem { key: key.to_owned(), origin: None, what }
}
