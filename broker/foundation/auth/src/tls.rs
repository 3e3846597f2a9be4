//! TLS types that appear in the public configuration and in startup errors.

use std::path::PathBuf;

use super::Secret;

/// The node-wide source of the key and certificates, before listener overrides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyStore {
    /// `ssl.keystore.location`: both in one file.
    File(PathBuf),
    /// `ssl.keystore.key` and `ssl.keystore.certificate.chain`, concatenated.
    Text(Secret),
}

/// A listener's TLS settings cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("listener {listener}: {cause}")]
pub struct TlsError {
    pub listener: String,
    pub cause: goatq_security::tls::TlsError,
}
