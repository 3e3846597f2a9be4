//! Key stores, trust stores and TLS contexts.
//!
//! [`ServerTls`] and [`ClientTls`] turn Kafka's `ssl.*` settings into rustls configurations, and replace them when the
//! settings or the files change. The content of a store determines its format.

mod client;
mod client_chain;
mod distinguished_name;
mod encrypted_key;
mod expiries;
mod inputs;
mod java_store;
mod name_constraints;
mod pem;
pub(crate) mod principal_rules;
mod protocols;
mod rsa_pss;
mod server;
mod store;
#[cfg(test)]
mod tests;
mod trust;
mod trust_settings;

pub use client::https_config;
pub use client::{ClientTls, trusted_certificates};
pub use principal_rules::PrincipalRules;
pub use server::ServerTls;

/// Groups of settings that are alternative sources of the key, the certificate chain and the trusted certificates.
pub const STORE_SOURCES: [&[&str]; 3] = [inputs::KEY, inputs::CHAIN, inputs::TRUST];

/// Returns whether the client side of TLS reads or deliberately ignores a setting.
pub fn is_client_setting(name: &str) -> bool {
    const OTHERS: [&str; 10] = [
        "ssl.key.password",
        "ssl.keystore.password",
        "ssl.keystore.type",
        "ssl.truststore.password",
        "ssl.truststore.type",
        "ssl.protocol",
        protocols::PROTOCOLS,
        protocols::CIPHER_SUITES,
        "ssl.endpoint.identification.algorithm",
        "enable.ssl.certificate.verification",
    ];
    OTHERS.contains(&name) || STORE_SOURCES.iter().any(|names| names.contains(&name))
}

/// A TLS setting that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct TlsError {
    /// The setting to correct.
    pub key: &'static str,
    /// The cause. It contains no secret.
    pub reason: String,
}

impl TlsError {
    fn new(key: &'static str, reason: impl ToString) -> Self {
        Self { key, reason: reason.to_string() }
    }
}

/// When the first certificate of each store expires, in Unix seconds. `None` if the store is not configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry {
    /// The certificate chain that peers see.
    pub key_store: Option<i64>,
    /// The trusted certificates. One that has expired counts only if it issued that chain, or if all have expired.
    pub trust_store: Option<i64>,
}
