//! Client security: TLS encryption and SASL authentication (KIP-12, KIP-84, KIP-152).
//!
//! A listener's security protocol selects which of them apply. [`login`] holds a connection's authentication state,
//! `users` checks credentials, and `scram` implements the exchange that verifies a password without transmitting it.

pub mod access_keys;
pub mod audit;
pub mod authorizer;
mod config;
pub mod groups;
pub mod keyring;
pub mod login;
pub mod mechanisms;
pub mod owners;
pub mod pairs;
pub mod quotas;
pub mod revocations;
pub mod scram;
pub mod tls;
pub mod tokens;
pub mod users;

pub use config::SecurityConfig;

use std::fmt;
use std::str::FromStr;

/// A password, redacted from all messages and logs.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// A SASL mechanism that uses passwords.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// The client sends its password (RFC 4616).
    Plain,
    /// The client proves that it knows the password without sending it (RFC 5802, RFC 7677).
    Scram(scram::Hash),
}

impl Mechanism {
    /// All supported mechanisms.
    pub(crate) const ALL: [Self; 3] = [Self::Plain, Self::Scram(scram::Hash::Sha256), Self::Scram(scram::Hash::Sha512)];

    /// Returns the registered mechanism name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
        }
    }
}

/// An unsupported mechanism name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unsupported SASL mechanism {0:?}: supported mechanisms are PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512")]
pub struct UnknownMechanism(String);

impl FromStr for Mechanism {
    type Err = UnknownMechanism;

    fn from_str(name: &str) -> Result<Self, UnknownMechanism> {
        let found = Self::ALL.into_iter().find(|mechanism| mechanism.name() == name);
        found.ok_or_else(|| UnknownMechanism(name.to_owned()))
    }
}
