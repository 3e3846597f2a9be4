//! Loads the TLS and SASL settings for a source.
//!
//! They come from a client, which also chooses the source. So that it cannot have the broker's files or identity sent
//! there, a setting may name a secret on the broker, or a URL, only if the broker's static config lists it.

use goatq_controller::record::MirrorRecord;
use goatq_protocol::ErrorCode;
use goatq_security::Properties;
use goatq_security::client::ClientSecurity;
use goatq_security::sasl::jaas;

use super::wire::MirrorError;
use crate::config::LiveConfig;

const ALLOWED: &str = "mirror.allowed.credentials";
/// Needs listing by itself, because Kerberos falls back to the broker's own keytab and ticket cache.
const KERBEROS: &str = "GSSAPI";

/// Reads the stores and credentials. Blocks.
pub(super) fn load(mirror: &MirrorRecord, config: &LiveConfig) -> Result<ClientSecurity, MirrorError> {
    let mut properties: Properties =
        mirror.properties.iter().map(|entry| (entry.key.to_string(), entry.value.to_string())).collect();
    // Without this key, missing credentials would be taken from the broker's own JAAS file.
    properties.entry("sasl.username".to_owned()).or_default();
    for (what, value) in restricted(&properties) {
        if !config.with_layers(|layers| layers.list(ALLOWED).any(|allowed| allowed == value.trim())) {
            return Err(MirrorError::new(
                ErrorCode::InvalidConfig,
                format!("{what} must be listed in {ALLOWED} on every broker"),
            ));
        }
    }
    ClientSecurity::new(&properties).map_err(|error| {
        MirrorError::new(ErrorCode::InvalidConfig, format!("the broker cannot use the source's settings: {error}"))
    })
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
        for option in ["keyTab", "ticketCache"] {
            found.extend(module.option(option).map(|path| (format!("the value of {option}"), path.to_owned())));
        }
        found.extend(module.mechanisms().contains(&KERBEROS).then(kerberos));
    }
    found
}
