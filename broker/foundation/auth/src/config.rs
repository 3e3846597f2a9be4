//! Settings for authentication, encryption and authorization.

use std::collections::BTreeMap;
use std::time::Duration;

use super::authorizer::AccessConfig;
use super::scram::Hash;
use super::tls::KeyStore;
use super::{Mechanism, Secret};

/// A node's SASL, TLS and authorizer settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SecurityConfig {
    /// The password mechanisms in `sasl.enabled.mechanisms`. A listener may have other mechanisms and users.
    pub mechanisms: Vec<Mechanism>,
    /// SASL/PLAIN users, from `sasl.jaas.config`.
    pub plain_users: BTreeMap<String, Secret>,
    /// The bootstrap SCRAM user, from `sasl.jaas.config`.
    pub first_user: Option<(String, Secret)>,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay: Duration,
    /// `ssl.keystore.*`.
    pub key_store: Option<KeyStore>,
    /// `authorizer.class.name` and related settings; `None` disables authorization.
    pub access: Option<AccessConfig>,
}

impl SecurityConfig {
    /// Returns the hashes of the enabled SCRAM mechanisms.
    pub fn scram(&self) -> impl Iterator<Item = Hash> + '_ {
        self.mechanisms.iter().filter_map(|mechanism| match mechanism {
            Mechanism::Scram(hash) => Some(*hash),
            Mechanism::Plain => None,
        })
    }
}
