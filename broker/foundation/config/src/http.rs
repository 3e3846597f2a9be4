//! Settings of the HTTP port: TLS, logins and the console.

use std::net::SocketAddr;

use goatq_security::Properties;
use goatq_security::tls::STORE_SOURCES;
use goatq_text::host_port::HostPort;

use super::LiveConfig;
use super::layers::Layers;
use super::listener::{Listener, SecurityProtocol};
use super::settings::Problem;

/// The HTTP port's name in overrides, metrics and the audit log. The names of Kafka listeners are in upper case.
pub const HTTP_LISTENER: &str = "http";
pub(super) const LOGIN_LISTENER: &str = "http.login.listener.name";
/// Why a port refuses a login.
pub const NEEDS_TLS: &str = "this port takes no password or token without TLS, because Kafka clients log in over TLS; \
    set http.ssl.enable=true, or http.ssl.proxy.enable=true if a proxy ends TLS in front of the node";
const CLIENT_AUTH: &str = "ssl.client.auth";

#[derive(Debug, Clone)]
pub struct HttpConfig {
    pub has_tls: bool,
    /// Whether the operator has declared a proxy that ends TLS.
    has_tls_proxy: bool,
    pub protects_metrics: bool,
    pub max_metrics_bytes: usize,
    /// `None` enables the console on loopback only.
    console: Option<bool>,
    pub allowed_hosts: Vec<String>,
    /// The Kafka listener whose way of authenticating applies.
    pub login_listener: Listener,
    /// That listener's SASL mechanisms, if it uses SASL.
    pub mechanisms: Option<Vec<String>>,
    pub requires_certificate: bool,
}

impl HttpConfig {
    /// Returns whether the console is served, given the address that the port is bound to.
    pub fn has_console(&self, address: SocketAddr) -> bool {
        self.console.unwrap_or(address.ip().is_loopback())
    }

    /// Whether the network can read what clients send to a port that is bound to more than loopback.
    pub fn is_unencrypted(&self) -> bool {
        !self.has_tls && !self.has_tls_proxy
    }

    /// Whether such a port would expose the passwords and tokens that the login listener encrypts.
    pub fn needs_tls(&self) -> bool {
        self.is_unencrypted() && self.login_listener.security.has_tls()
    }
}

impl LiveConfig {
    /// Returns the settings of the HTTP port, which the schema registry and the SQS API share. Returns `None` if all
    /// are off.
    pub fn http(&self) -> Option<HttpConfig> {
        let config = self.current();
        let network = &config.network;
        let quorum = &config.quorum;
        let addresses =
            [network.http_listener.clone(), self.schema_registry_listener(), self.sqs().map(|it| it.address)];
        addresses.iter().flatten().next()?;
        let listeners = if quorum.is_broker { &network.listeners } else { &quorum.listeners };
        self.with_layers(|layers| {
            let named = layers.value(LOGIN_LISTENER).unwrap_or_default().trim();
            let listener = listeners.iter().rev().max_by_key(|it| {
                let (is_named, for_clients) =
                    (it.name.eq_ignore_ascii_case(named), it.name != network.inter_broker_listener);
                (is_named, layers.authenticates(it), for_clients, it.security.has_sasl(), it.security.has_tls())
            })?;
            let own_hosts = listeners
                .iter()
                .chain(network.advertised.values())
                .chain(quorum.advertised.values())
                .map(|it| &*it.host);
            let hosts = own_hosts
                .chain(addresses.iter().flatten().map(String::as_str))
                .chain(layers.list("console.allowed.hosts"));
            Some(HttpConfig {
                has_tls: layers.flag("http.ssl.enable").unwrap_or(true),
                has_tls_proxy: layers.flag("http.ssl.proxy.enable").unwrap_or(false),
                protects_metrics: layers.flag("http.authentication.enable").unwrap_or(true),
                max_metrics_bytes: layers.get("http.metrics.max.bytes").unwrap_or(usize::MAX),
                console: layers.value("console.enable").and_then(|value| value.trim().to_lowercase().parse().ok()),
                allowed_hosts: hosts.map(str::to_owned).collect(),
                login_listener: listener.clone(),
                mechanisms: listener.security.has_sasl().then(|| self.sasl_mechanisms(&listener.name)),
                requires_certificate: layers.client_auth(listener) == "required",
            })
        })
    }

    /// Returns a warning for each port that needs logins, and refuses them for lack of TLS.
    pub fn http_warnings(&self) -> Vec<Problem> {
        let Some(http) = self.http().filter(|http| http.needs_tls() && http.mechanisms.is_some()) else {
            return Vec::new();
        };
        let mut ports = vec![(super::schemas::LISTENER, self.schema_registry_listener())];
        if http.console == Some(true) || http.protects_metrics {
            ports.push(("http.listener", self.current().network.http_listener.clone()));
        }
        let warning = |(key, address): (&str, Option<String>)| {
            let port = Listener { host: HostPort::parse(&address?)?.host, ..tls_listener() };
            let origin = self.settings().origin(key).cloned();
            (!port.is_loopback()).then(|| Problem { key: key.to_owned(), origin, what: NEEDS_TLS.to_owned() })
        };
        ports.into_iter().filter_map(warning).collect()
    }
}

/// Returns the HTTP port as a TLS listener, for looking up its settings.
pub fn tls_listener() -> Listener {
    Listener { name: HTTP_LISTENER.to_owned(), host: String::new(), port: 0, security: SecurityProtocol::Ssl }
}

impl Layers<'_> {
    fn client_auth(&self, listener: &Listener) -> String {
        let mode = self.tls_properties(listener).remove(CLIENT_AUTH).filter(|_| listener.security.has_tls());
        mode.as_deref().unwrap_or("none").trim().to_lowercase()
    }

    /// Returns the TLS settings of the HTTP port: those of the `login` listener under `listener.name.http.*`. Which
    /// client certificates are trusted, and as whom, always follows the login listener.
    pub fn http_tls_properties(&self, login: &Listener) -> Properties {
        let [key_sources, ..] = STORE_SOURCES;
        let is_own = |key: &str| self.listener_override(HTTP_LISTENER, key).is_some();
        let has_own_key = key_sources.iter().any(|key| is_own(key));
        let is_replaced = |key: &str| {
            let starts_with = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
            (is_own(key) && !starts_with(&["ssl.truststore.", "ssl.ca.", "ssl.principal."]))
                || (has_own_key && starts_with(&["ssl.key", "ssl.certificate."]))
        };
        let inherited = self.tls_properties(login).into_iter().filter(|(key, _)| !is_replaced(key));
        let own = self.tls_properties(&tls_listener()).into_iter().filter(|(key, _)| is_replaced(key));
        // Probes have no certificate, so the routes require one instead of the handshake.
        let mode = self.client_auth(login).replace("required", "requested");
        inherited.chain(own).chain([(CLIENT_AUTH.to_owned(), mode)]).collect()
    }
}
