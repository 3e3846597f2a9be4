//! Loads the TLS and SASL settings for a source.
//!
//! They come from a client, which also chooses the source. So that it cannot have the broker's files or identity sent
//! there, a setting may name a secret on the broker, or a URL, only if the broker's static config lists it. That
//! includes the broker's AWS identity, and references to its config providers, which the metadata keeps and each
//! broker resolves.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_auth::keyring::Keyring;
use goatq_config::LiveConfig;
use goatq_metadata::record::MirrorRecord;
use goatq_net::credentials::{ClientSettings, Credentials};
use goatq_net::reloads::{Name, Reloads};
use goatq_protocol::ErrorCode;
use goatq_rpc::mirror::{MirrorError, is_secret};
use goatq_security::Properties;
use goatq_security::client::{ClientSecurity, ClientSecurityError};
use goatq_security::providers::PROVIDERS_KEY;
use goatq_security::sasl::{iam, jaas};
use parking_lot::Mutex;

const ALLOWED: &str = "mirror.allowed.credentials";
/// Needs listing by itself, because Kerberos falls back to the broker's own keytab and ticket cache.
const KERBEROS: &str = "GSSAPI";
const MAX_RESOLVED_BYTES: usize = 4 << 20;

fn invalid(message: impl std::fmt::Display) -> MirrorError {
    MirrorError::new(ErrorCode::InvalidConfig, message)
}

/// Splits a value after each `}`, as the providers do. With each piece come its reference and that one's provider.
fn pieces(value: &str) -> impl Iterator<Item = (&str, Option<(&str, &str)>)> {
    value.split_inclusive('}').map(|piece| {
        let reference =
            piece.strip_suffix('}').and_then(|piece| piece.split_once("${")).map(|(_, reference)| reference);
        (piece, reference.and_then(|reference| Some((reference, reference.split_once(':')?.0))))
    })
}

/// Refuses a reference that this broker would leave as text, and so send as a password.
pub(crate) fn check_references(mirror: &MirrorRecord, config: &LiveConfig) -> Result<(), MirrorError> {
    let own = mirror.properties.iter().find(|entry| entry.key == PROVIDERS_KEY).map_or("", |entry| &entry.value);
    for entry in &mirror.properties {
        for (_, provider) in pieces(&entry.value).filter_map(|(_, reference)| reference) {
            let key = &entry.key;
            let is_declared = config.settings().references.declares(provider);
            if is_declared && !is_secret(key) {
                return Err(invalid(format!("{key:.100}: the brokers resolve references only in passwords and keys")));
            } else if !is_declared && own.split(',').any(|name| name.trim() == provider) {
                return Err(invalid(format!(
                    "{key:.100}: the brokers resolve this reference, so declare the provider {provider:.100} on every \
                     broker; or write the secret itself, which the metadata log then holds"
                )));
            }
        }
    }
    Ok(())
}

/// Binds a secret to the servers that may receive it.
fn context(source: &str, key: &str) -> String {
    format!("mirror/{key}/{source}")
}

pub(crate) fn encrypt(mirror: &mut MirrorRecord, keyring: &Keyring) -> Result<(), MirrorError> {
    for entry in mirror.properties.iter_mut().filter(|entry| is_secret(&entry.key)) {
        entry.value = keyring.protect(&context(&mirror.source, &entry.key), &entry.value).map_err(invalid)?.into();
    }
    Ok(())
}

/// The stores and credentials of one mirror.
pub(crate) struct SourceCredentials {
    mirror: Arc<MirrorRecord>,
    config: Arc<LiveConfig>,
    reloads: Arc<Reloads>,
    /// For each host that [`ALLOWED`] names, and for all others together.
    by_host: Mutex<BTreeMap<Option<String>, Arc<Credentials>>>,
}

impl SourceCredentials {
    pub(crate) fn new(mirror: Arc<MirrorRecord>, config: Arc<LiveConfig>, reloads: Arc<Reloads>) -> Self {
        Self { mirror, config, reloads, by_host: Mutex::default() }
    }

    /// Returns those for a connection to `host`.
    pub(crate) async fn get(&self, host: &str) -> Result<Arc<ClientSecurity>, MirrorError> {
        let names_host = |entry: &str| entry.rsplit_once('@').is_some_and(|(_, named)| named == host);
        let named = self.config.with_layers(|layers| layers.list(ALLOWED).any(names_host)).then(|| host.to_owned());
        let create = || {
            let mirror = self.mirror.clone();
            let name = Name {
                label: format!("mirror:{}", mirror.name),
                user: format!("mirror {}", mirror.name),
                settings: mirror.properties.iter().map(|entry| entry.value.to_string()).collect(),
            };
            let settings = SourceSettings { mirror, config: self.config.clone(), host: host.to_owned() };
            Arc::new(Credentials::new(name, settings, self.reloads.clone()))
        };
        let credentials = self.by_host.lock().entry(named).or_insert_with(create).clone();
        credentials.get().await.map_err(invalid)
    }
}

struct SourceSettings {
    mirror: Arc<MirrorRecord>,
    config: Arc<LiveConfig>,
    host: String,
}

impl ClientSettings for SourceSettings {
    fn properties(&self) -> Result<Properties, String> {
        resolve(&self.mirror, &self.config, &self.host).map_err(|error| error.message)
    }

    fn load(&self, properties: &Properties) -> Result<ClientSecurity, ClientSecurityError> {
        ClientSecurity::with_aws(properties, &|| {
            if !is_listed(&self.config, iam::MECHANISM, &self.host) {
                return Err(unlisted(iam::MECHANISM, &self.host).message);
            }
            goatq_objects::ambient_aws_keys()
        })
    }

    fn explain(&self, error: &ClientSecurityError) -> String {
        let is_declared = |(_, provider): (&str, &str)| self.config.settings().references.declares(provider);
        let has_references = self.mirror.properties.iter().filter(|entry| is_secret(&entry.key)).any(|entry| {
            let revealed = self.config.keyring().reveal(&context(&self.mirror.source, &entry.key), &entry.value);
            revealed.is_ok_and(|text| pieces(&text).any(|(_, reference)| reference.is_some_and(is_declared)))
        });
        let hidden = "the reason could quote a provider's secret; try the settings with `goatq topic list`";
        let reason = if has_references { hidden.to_owned() } else { error.to_string() };
        format!("the broker cannot use the source's settings: {reason}")
    }
}

fn is_listed(config: &LiveConfig, value: &str, host: &str) -> bool {
    let allows = |entry: &str| entry == value || entry.rsplit_once('@') == Some((value, host));
    config.with_layers(|layers| layers.list(ALLOWED).any(allows))
}

fn unlisted(what: &str, host: &str) -> MirrorError {
    invalid(format!("{what} must be listed in {ALLOWED} on every broker, for {host}"))
}

/// Returns the client properties for a connection to `host`. Blocks.
fn resolve(mirror: &MirrorRecord, config: &LiveConfig, host: &str) -> Result<Properties, MirrorError> {
    let is_listed = |value: &str| is_listed(config, value, host);
    let unlisted = |what: &str| unlisted(what, host);
    let mut properties = Properties::new();
    for entry in &mirror.properties {
        let key = &*entry.key;
        let mut value = String::new();
        let revealed = config.keyring().reveal(&context(&mirror.source, key), &entry.value).map_err(invalid)?;
        for (piece, reference) in pieces(&revealed) {
            let references = &config.settings().references;
            let Some((reference, _)) =
                reference.filter(|(_, provider)| is_secret(key) && references.declares(provider))
            else {
                value += piece;
                continue;
            };
            let path = reference.split_once(':').and_then(|(_, target)| target.split_once(':'));
            if !is_listed(reference) && !path.is_some_and(|(path, _)| !path.is_empty() && is_listed(path)) {
                return Err(unlisted(&format!("{key:.100}: the reference {reference:.300}")));
            }
            value += &references.substitute(key, piece).map_err(invalid)?;
            if value.len() > MAX_RESOLVED_BYTES {
                return Err(invalid(format!("{key:.100}: the resolved value exceeds {MAX_RESOLVED_BYTES} bytes")));
            }
        }
        properties.insert(key.to_owned(), value);
    }
    // Without this key, missing credentials would be taken from the broker's own JAAS file.
    properties.entry("sasl.username".to_owned()).or_default();
    if let Some((what, _)) = restricted(&properties).iter().find(|(_, value)| !is_listed(value.trim())) {
        return Err(unlisted(what));
    }
    Ok(properties)
}

/// Returns the values that need listing, each after a description that does not reveal it.
fn restricted(properties: &Properties) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let kerberos = || (KERBEROS.to_owned(), KERBEROS.to_owned());
    for (key, value) in properties.iter().filter(|(_, value)| !value.trim().is_empty()) {
        if [".url", ".file", ".keytab", ".keystore.location", ".key.location"].iter().any(|end| key.ends_with(end)) {
            found.push((format!("the value of {key}"), value.clone()));
        } else if key.starts_with("sasl.mechanism") && value.trim().eq_ignore_ascii_case(KERBEROS) {
            found.push(kerberos());
        }
    }
    // Text that does not parse is rejected when the credentials are loaded.
    for module in properties.get("sasl.jaas.config").and_then(|text| jaas::parse(text.trim()).ok()).unwrap_or_default()
    {
        for option in ["keyTab", "ticketCache", "ssl.keystore.location", "ssl.key.location"] {
            found.extend(module.option(option).map(|path| (format!("the value of {option}"), path.to_owned())));
        }
        found.extend(module.mechanisms().contains(&KERBEROS).then(kerberos));
    }
    found
}
