//! SASL mechanisms and JAAS configuration.
//!
//! [`ClientCredentials`] logs in by any mechanism. For a broker, [`oauth`] validates bearer tokens and [`gssapi`]
//! accepts Kerberos tickets. The broker checks PLAIN and SCRAM itself, because it stores their users.

mod client;
pub mod gssapi;
pub mod iam;
pub mod jaas;
pub mod oauth;
pub mod renewal;
mod scram;

use std::io::Read;
use std::str::FromStr;

pub use client::{ClientCredentials, ClientExchange};

use crate::Properties;

/// Maximum size of a JAAS file, a keytab, a key set or a token endpoint's response.
const MAX_DOCUMENT_BYTES: u64 = 4 << 20;

/// Why a SASL operation failed. The text contains no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// A setting is missing or invalid.
    #[error("{0}")]
    Config(String),
    /// One side does not accept the other's credentials or messages.
    #[error("{0}")]
    Rejected(String),
    /// The identity provider or the KDC did not respond. A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// Returns a setting, unless it is blank.
fn setting<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
}

/// Parses a number or a boolean.
fn parsed<T: FromStr>(properties: &Properties, key: &str, default: T) -> Result<T, SaslError> {
    let Some(text) = setting(properties, key) else { return Ok(default) };
    text.to_ascii_lowercase().parse().map_err(|_| SaslError::Config(format!("invalid value {text:?} for {key}")))
}

#[expect(clippy::disallowed_methods, reason = "configuration files are not on a log disk")]
fn read_text(path: &str) -> Result<String, SaslError> {
    let _reading = crate::reads::reading(path);
    let unreadable = |error: &dyn std::error::Error| SaslError::Config(format!("cannot read {path}: {error}"));
    let mut bytes = Vec::new();
    match std::fs::File::open(path).and_then(|file| file.take(MAX_DOCUMENT_BYTES + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 > MAX_DOCUMENT_BYTES => {
            Err(SaslError::Config(format!("{path} is larger than {MAX_DOCUMENT_BYTES} bytes")))
        }
        Ok(_) => goatq_text::encoding::decode_or_latin1(&bytes).map_err(|error| unreadable(&error)),
        Err(error) => Err(unreadable(&error)),
    }
}
