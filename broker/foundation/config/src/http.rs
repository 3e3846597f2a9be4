//! Settings of the HTTP port: TLS, logins and the console.

use std::net::SocketAddr;

use goatq_security::Properties;
use goatq_security::tls::STORE_SOURCES;

use super::LiveConfig;
use super::layers::Layers;
use super::listener::{Listener, SecurityProtocol};

/// The HTTP port's name in overrides, metrics and the audit log. The names of Kafka listeners are in upper case.
pub const HTTP_LISTENER: &str = "http";
pub(super) const LOGIN_LISTENER: &str = "http.login.listener.name";
const CLIENT_AUTH: &str = "ssl.client.auth";

#[derive(Debug, Clone)]
pub struct HttpConfig {
    pub has_tls: bool,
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
