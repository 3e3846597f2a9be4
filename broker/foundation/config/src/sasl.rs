//! Each listener's SASL mechanisms and login modules.
//!
//! A mechanism's login modules come from the first of these that has one: `listener.name.X.MECHANISM.sasl.jaas.config`
//! or else `sasl.jaas.config`; and the JAAS file's section `x.KafkaServer` or else `KafkaServer`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use goatq_auth::mechanisms::{EnabledMechanism, SaslConfig, Verifier};
use goatq_auth::scram::Hash;
use goatq_auth::tokens::TokenConfig;
use goatq_auth::{Mechanism, Secret};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_security::Properties;
use goatq_security::sasl::SaslError;
use goatq_security::sasl::gssapi::Acceptor;
use goatq_security::sasl::jaas::{self, FILE_PROPERTY, LoginModule};
use goatq_security::sasl::oauth::TokenValidator;

use super::check::{InvalidValue, list_items};
use super::layers::Layers;
use super::listener::{Listener, SecurityProtocol};
use super::rules::Violation;
use super::{BrokerConfig, LiveConfig};

pub(super) const JAAS: &str = "sasl.jaas.config";
pub(super) const MECHANISMS: &str = "sasl.enabled.mechanisms";
/// The listener name under which the HTTP port takes overrides.
const HTTP: &str = "HTTP";
const HTTP_MECHANISMS: &str = "listener.name.http.sasl.enabled.mechanisms";

fn invalid(key: &str, value: &str, why: impl ToString) -> InvalidValue {
    InvalidValue { key: key.to_owned(), value: value.to_owned(), why: why.to_string() }
}

fn check_modules(modules: Vec<LoginModule>) -> Result<Vec<LoginModule>, String> {
    for module in &modules {
        if module.mechanisms().is_empty() {
            // After a stray semicolon, part of a password could stand in place of the class.
            let class = if module.class.ends_with("Module") { &module.class } else { "the login module" };
            return Err(format!(
                "{class} is not supported; use PlainLoginModule, ScramLoginModule, OAuthBearerLoginModule or \
                 Krb5LoginModule"
            ));
        }
        let has = |option| module.option(option).is_some();
        if module.class == "ScramLoginModule" && has("username") != has("password") {
            return Err("username or password is missing".to_owned());
        }
    }
    Ok(modules)
}

/// Parses a value of `sasl.jaas.config`.
pub(super) fn inline_modules(text: &str) -> Result<Vec<LoginModule>, InvalidValue> {
    let modules = jaas::parse(text).map_err(|error| error.to_string());
    modules.and_then(check_modules).map_err(|why| invalid(JAAS, "[hidden]", why))
}

/// Returns the options `user_NAME="password"`.
pub(super) fn listed_users(module: &LoginModule) -> impl Iterator<Item = (String, Secret)> {
    let options = module.options.iter();
    options.filter_map(|(name, password)| Some((name.strip_prefix("user_")?.to_owned(), Secret(password.clone()))))
}

/// Returns the options `username` and `password`.
pub(super) fn own_user(module: &LoginModule) -> Option<(String, Secret)> {
    Some((module.option("username")?.to_owned(), Secret(module.option("password")?.to_owned())))
}

fn enabled(layers: &Layers<'_>, listener: &str) -> Vec<String> {
    let properties = layers.listener_properties(listener);
    let text = properties.get(MECHANISMS).map(String::as_str).or(layers.value(MECHANISMS));
    list_items(text.unwrap_or_default()).map(str::to_owned).collect()
}

fn jaas_file<'a>(layers: &Layers<'a>) -> Option<&'a str> {
    layers.value(FILE_PROPERTY).map(str::trim).filter(|path| !path.is_empty())
}

fn sasl_listeners(config: &BrokerConfig) -> impl Iterator<Item = &Listener> {
    config.network.listeners.iter().chain(&config.quorum.listeners).filter(|listener| listener.security.has_sasl())
}

/// Whether other nodes connect to the listener.
fn is_internal(config: &BrokerConfig, listener: &str) -> bool {
    config.quorum.listener_names.iter().any(|name| name == listener)
        || (listener == config.network.inter_broker_listener && !config.quorum.is_standalone(config.identity.node_id))
}

/// The users of a node's static config.
#[derive(Debug, Clone, Default)]
pub struct ConfiguredUsers {
    /// The logins of the nodes themselves, and the bootstrap user. Each cluster has its own passwords for them.
    pub nodes: BTreeSet<String>,
    /// Those of `nodes` with which this node really logs in to others. Their credentials never leave the cluster.
    pub(crate) inter_node: BTreeSet<String>,
    /// Those of the options `user_NAME`.
    pub listed: BTreeSet<String>,
}

impl ConfiguredUsers {
    /// Whether the resource holds credentials that backups and mirrors must not carry.
    pub fn is_inter_node(&self, resource: &ConfigResource) -> bool {
        resource.kind == ConfigKind::ScramUser && self.inter_node.contains(&resource.name)
    }
}

/// The settings of one mechanism on one listener.
struct Entry<'a> {
    listener: &'a str,
    mechanism: &'a str,
    properties: Properties,
    modules: Vec<LoginModule>,
}

impl<'a> Entry<'a> {
    /// Blocks if there is a JAAS file.
    fn read(layers: &Layers<'_>, listener: &'a str, mechanism: &'a str) -> Result<Self, InvalidValue> {
        let properties = layers.mechanism_properties(listener, mechanism);
        let mut modules = inline_modules(properties.get(JAAS).map_or("", String::as_str)).map_err(|error| {
            InvalidValue { why: format!("{mechanism} on listener {listener}: {}", error.why), ..error }
        })?;
        let serves = |module: &LoginModule| module.mechanisms().contains(&mechanism);
        if let Some(path) = jaas_file(layers).filter(|_| !modules.iter().any(serves)) {
            let own_section = format!("{}.KafkaServer", listener.to_ascii_lowercase());
            let section = jaas::read_section(path, &[&own_section, "KafkaServer"]).map_err(|error| error.to_string());
            modules = section.and_then(check_modules).map_err(|why| invalid(FILE_PROPERTY, path, why))?;
        }
        modules.retain(serves);
        Ok(Self { listener, mechanism, properties, modules })
    }

    fn error(&self, error: SaslError) -> InvalidValue {
        invalid(MECHANISMS, self.mechanism, format!("on listener {}: {error}", self.listener))
    }

    fn own_user(&self) -> Option<(String, Secret)> {
        self.modules.iter().filter_map(own_user).find(|(_, Secret(password))| !password.is_empty())
    }

    fn plain_users(&self, is_internal: bool) -> Result<BTreeMap<String, Secret>, InvalidValue> {
        let mut users: BTreeMap<_, _> = self.modules.iter().flat_map(listed_users).collect();
        let problem = match self.own_user().filter(|_| is_internal) {
            Some((user, password)) if *users.entry(user.clone()).or_insert(password.clone()) != password => {
                format!("the password of {user} differs from user_{user}, so nodes cannot log in")
            }
            None if users.is_empty() => "must include a PlainLoginModule with users (user_ada=\"password\")".to_owned(),
            _ => return Ok(users),
        };
        Err(invalid(JAAS, "[hidden]", format!("{problem} for PLAIN on listener {}", self.listener)))
    }

    /// With `is_check`, an identity provider that is down is an error. A node does not wait for it.
    fn enable(&self, is_internal: bool, is_check: bool) -> Result<Arc<EnabledMechanism>, InvalidValue> {
        let module = self.modules.first().cloned().unwrap_or_default();
        let verifier = match self.mechanism.parse() {
            Ok(Mechanism::Plain) => Verifier::Plain(self.plain_users(is_internal)?),
            Ok(Mechanism::Scram(hash)) => Verifier::Scram { hash, node_user: self.own_user().filter(|_| is_internal) },
            Err(_) if self.mechanism == "GSSAPI" => {
                Acceptor::new(&self.properties, &module).map(Verifier::Kerberos).map_err(|error| self.error(error))?
            }
            Err(_) => {
                let validator = TokenValidator::new(&self.properties, &module).map_err(|error| self.error(error))?;
                let loaded = if is_check { validator.load_keys() } else { validator.start_fetching_keys() };
                loaded.map_err(|error| self.error(error))?;
                Verifier::Bearer(Box::new(validator))
            }
        };
        let max_session = self.properties.get("connections.max.reauth.ms").and_then(|ms| ms.trim().parse().ok());
        Ok(EnabledMechanism::new(verifier, max_session.filter(|ms| *ms > 0).map(Duration::from_millis)))
    }
}

/// Returns the violated SASL constraints that can be checked without reading a file.
pub(super) fn violations(layers: &Layers<'_>, config: &BrokerConfig) -> Vec<Violation> {
    let mut found = Vec::new();
    for listener in sasl_listeners(config) {
        let mechanisms = enabled(layers, &listener.name);
        if mechanisms.is_empty() {
            found.push((MECHANISMS, format!("must name a mechanism for listener {}", listener.name)));
        }
        let is_exposed = listener.security == SecurityProtocol::SaslPlaintext
            && !listener.is_loopback()
            && !layers.flag("allow.insecure.listeners").unwrap_or(false);
        for (mechanism, secrets) in [("PLAIN", "passwords"), ("OAUTHBEARER", "tokens")] {
            if is_exposed && mechanisms.iter().any(|name| name == mechanism) {
                let remedy = "use SASL_SSL or SCRAM, or set allow.insecure.listeners=true if the network is trusted";
                found.push((MECHANISMS, format!("{mechanism} sends {secrets} unencrypted on {listener}: {remedy}")));
            }
        }
        for mechanism in mechanisms.iter().filter(|_| jaas_file(layers).is_none()) {
            let checked = Entry::read(layers, &listener.name, mechanism).and_then(|entry| match entry.mechanism {
                "PLAIN" => entry.plain_users(is_internal(config, &listener.name)).map(drop),
                _ => Ok(()),
            });
            found.extend(checked.err().map(|error| (JAAS, error.why)));
        }
    }
    found
}

fn token_config(layers: &Layers<'_>) -> Result<Option<TokenConfig>, InvalidValue> {
    let secret = layers.value("delegation.token.secret.key").map(str::trim).filter(|secret| !secret.is_empty());
    let Some(secret) = secret else { return Ok(None) };
    Ok(Some(TokenConfig {
        secret: Secret(secret.to_owned()),
        renew_period_ms: layers.get("delegation.token.expiry.time.ms")?,
        max_lifetime_ms: layers.get("delegation.token.max.lifetime.ms")?,
        check_interval: Duration::from_millis(layers.get("delegation.token.expiry.check.interval.ms")?),
    }))
}

fn load(layers: &Layers<'_>, config: &BrokerConfig, is_check: bool) -> Result<SaslConfig, InvalidValue> {
    let mut sasl = SaslConfig { tokens: token_config(layers)?, ..SaslConfig::default() };
    let mut hashes: Vec<Hash> = config.security.scram().collect();
    for Listener { name, .. } in sasl_listeners(config) {
        let is_internal = is_internal(config, name);
        let is_controller = config.quorum.listener_names.contains(name);
        let is_for_clients = !is_controller && (!is_internal || config.network.listeners.len() == 1);
        for mechanism in enabled(layers, name) {
            let entry = Entry::read(layers, name, &mechanism)?;
            // A SCRAM user that was deleted stays deleted on a listener that nodes share with clients.
            let enabled = entry.enable(is_internal && (!is_for_clients || mechanism == "PLAIN"), is_check)?;
            if let Verifier::Scram { hash, ref node_user } = enabled.verifier {
                hashes.push(hash);
                sasl.node_logins.extend(node_user.clone());
                // Kafka ignores the user name of other listeners, so it is often a placeholder.
                let own = entry.own_user().filter(|_| *name == config.network.inter_broker_listener);
                for (user, password) in entry.modules.iter().flat_map(listed_users).chain(own) {
                    sasl.bootstrap_users.entry(user).or_default().insert(hash, password);
                }
            }
            if is_for_clients {
                sasl.http.push(enabled.clone());
            }
            sasl.listeners.entry(name.clone()).or_default().push(enabled);
        }
    }
    let modules = inline_modules(layers.value(JAAS).unwrap_or_default())?;
    let listed = modules.iter().filter(|module| module.class == "ScramLoginModule").flat_map(listed_users);
    for (user, password) in listed.chain(config.security.first_user.clone()) {
        sasl.bootstrap_users.entry(user).or_default().extend(hashes.iter().map(|hash| (*hash, password.clone())));
    }
    // The HTTP port can have users or an identity provider when no Kafka listener has.
    for (mechanism, key) in [("PLAIN", JAAS), ("OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url")] {
        let own = layers.mechanism_properties(HTTP, mechanism).remove(key);
        let is_only_for_http = enabled(layers, HTTP).iter().any(|name| name == mechanism)
            && sasl.listeners.values().flatten().all(|enabled| enabled.name() != mechanism);
        if own.is_some_and(|own| is_only_for_http || layers.value(key).map(str::trim) != Some(own.trim())) {
            let entry = Entry::read(layers, HTTP, mechanism)?;
            if mechanism != "PLAIN" || entry.plain_users(false).is_ok() {
                sasl.http.push(entry.enable(false, is_check)?);
            }
        }
    }
    Ok(sasl)
}

impl LiveConfig {
    /// Returns the users that this node's login modules name. Blocks.
    pub fn configured_users(&self) -> ConfiguredUsers {
        let config = self.current();
        let mut users = ConfiguredUsers::default();
        users.nodes.extend(config.security.first_user.iter().map(|(name, _)| name.clone()));
        let between_nodes: Vec<_> =
            config.quorum.listener_names.iter().chain([&config.network.inter_broker_listener]).collect();
        for listener in sasl_listeners(&config).map(|it| &it.name).chain(between_nodes.iter().copied()) {
            let mut mechanisms = self.sasl_mechanisms(listener);
            mechanisms.push(self.peer_mechanism(listener).1);
            for mechanism in &mechanisms {
                // A node does not start if it cannot read a module that it uses.
                let Ok(entry) = self.with_layers(|layers| Entry::read(layers, listener, mechanism)) else { continue };
                users
                    .nodes
                    .extend(entry.own_user().filter(|_| between_nodes.contains(&listener)).map(|(name, _)| name));
                users.listed.extend(entry.modules.iter().flat_map(listed_users).map(|(name, _)| name));
            }
        }
        for listener in between_nodes {
            let has_sasl = self.listener_protocol(listener).is_some_and(|protocol| protocol.has_sasl());
            if has_sasl && !config.quorum.is_standalone(config.identity.node_id) {
                let (_, mechanism) = self.peer_mechanism(listener);
                let own = self.with_layers(|layers| Entry::read(layers, listener, &mechanism).ok()?.own_user());
                users.inter_node.extend(own.map(|(name, _)| name));
            }
        }
        users
    }

    /// Loads the JAAS file and keytabs, and begins to fetch key sets. Blocks.
    pub fn load_sasl(&self) -> Result<SaslConfig, InvalidValue> {
        let mut sasl = self.with_layers(|layers| load(layers, &self.current(), false))?;
        sasl.http_hashes = self.http_hashes(&sasl);
        // A broker has no controller listener, but logs in to one.
        for listener in &self.current().quorum.listener_names {
            let (_, mechanism) = self.peer_mechanism(listener);
            let has_sasl = self.listener_protocol(listener).is_some_and(|protocol| protocol.has_sasl());
            if has_sasl && matches!(mechanism.parse(), Ok(Mechanism::Scram(_))) {
                sasl.node_logins
                    .extend(self.with_layers(|layers| Entry::read(layers, listener, &mechanism))?.own_user());
            }
        }
        sasl.node_logins.dedup();
        Ok(sasl)
    }

    /// Returns the SCRAM mechanisms that are on for clients, and therefore for the HTTP port.
    fn http_hashes(&self, sasl: &SaslConfig) -> BTreeSet<Hash> {
        let config = self.current();
        let mut names = self.http().and_then(|http| http.mechanisms).unwrap_or_default();
        names.extend(sasl.http.iter().map(|enabled| enabled.name().to_owned()));
        // A node that is only a controller has no client listeners, so its general setting stands for them.
        if !config.quorum.is_broker || self.settings().get(HTTP_MECHANISMS).is_some() {
            names.extend(self.sasl_mechanisms(HTTP));
        }
        let is_on = |hash: &Hash| names.iter().any(|name| name == hash.mechanism());
        let hashes: BTreeSet<Hash> = Hash::ALL.into_iter().filter(is_on).collect();
        // Where Kafka clients do not use SCRAM at all, stored users exist for the HTTP port.
        if hashes.is_empty() { BTreeSet::from(Hash::ALL) } else { hashes }
    }

    /// Like [`Self::load_sasl`], but an unreachable identity provider is an error too.
    pub fn check_sasl(&self) -> Result<(), InvalidValue> {
        self.with_layers(|layers| load(layers, &self.current(), true)).map(drop)
    }

    /// Returns a listener's `sasl.enabled.mechanisms`.
    pub(crate) fn sasl_mechanisms(&self, listener: &str) -> Vec<String> {
        self.with_layers(|layers| enabled(layers, listener))
    }

    /// Returns the client properties with which this node logs in to a listener of other nodes. Blocks.
    ///
    /// # Errors
    /// The JAAS configuration is invalid, or has no login module for the mechanism.
    pub(crate) fn sasl_login(&self, listener: &str, mechanism: &str) -> Result<Properties, InvalidValue> {
        let Entry { mut properties, modules, .. } =
            self.with_layers(|layers| Entry::read(layers, listener, mechanism))?;
        let module = modules.iter().find(|module| own_user(module).is_some()).or(modules.first()).ok_or_else(|| {
            let key = format!("listener.name.{listener}.{mechanism}.{JAAS}").to_ascii_lowercase();
            invalid(&key, "null", "must have the login module with which this node logs in to other nodes")
        })?;
        properties.insert(JAAS.to_owned(), module.to_config());
        properties.insert("sasl.mechanism".to_owned(), mechanism.to_owned());
        Ok(properties)
    }
}
