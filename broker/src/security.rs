//! Who clients are: TLS hides what is said, SASL has them prove their name (KIP-12, KIP-84, KIP-152).
//!
//! A listener asks for it by its security protocol. [`login`] is what a connection knows of its peer, `users` what the node knows of all of them;
//! `scram` is the exchange by which a password is proved and never told.

pub(crate) mod access;
mod config;
pub mod login;
pub(crate) mod scram;
pub(crate) mod tls;
pub(crate) mod users;

pub use config::SecurityConfig;

use std::fmt;
use std::str::FromStr;

/// A password. It is in no message and no log.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// How a client proves who it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// It tells the password (RFC 4616).
    Plain,
    /// It proves that it knows it (RFC 5802, RFC 7677).
    Scram(scram::Hash),
}

impl Mechanism {
    /// All there are.
    pub const ALL: [Self; 3] = [Self::Plain, Self::Scram(scram::Hash::Sha256), Self::Scram(scram::Hash::Sha512)];

    /// Its registered name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
        }
    }
}

/// The text is not the name of a mechanism.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not served: mechanisms are PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512")]
pub struct UnknownMechanism(String);

impl FromStr for Mechanism {
    type Err = UnknownMechanism;

    fn from_str(name: &str) -> Result<Self, UnknownMechanism> {
        let found = Self::ALL.into_iter().find(|mechanism| mechanism.name() == name);
        found.ok_or_else(|| UnknownMechanism(name.to_owned()))
    }
}
