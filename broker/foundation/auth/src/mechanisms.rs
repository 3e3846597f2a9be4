//! The SASL mechanisms that a node has enabled, with what each needs to verify a client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use goatq_security::sasl::gssapi::Acceptor;
use goatq_security::sasl::oauth::TokenValidator;
use tokio::sync::Semaphore;

use super::Secret;
use super::scram::{Credential, Hash};
use super::tokens::TokenConfig;

/// Maximum blocking threads that verify credentials for one mechanism of one listener.
pub const MAX_VERIFICATIONS: usize = 8;

/// A node's loaded SASL settings.
#[derive(Debug, Default)]
pub struct SaslConfig {
    /// The mechanisms of each SASL listener.
    pub listeners: BTreeMap<String, Vec<Arc<EnabledMechanism>>>,
    /// The mechanisms whose users may log in to the HTTP port.
    pub http: Vec<Arc<EnabledMechanism>>,
    /// The SCRAM credentials against which the HTTP port checks a password.
    pub http_hashes: BTreeSet<Hash>,
    /// The SCRAM users that the node creates once.
    pub bootstrap_users: BTreeMap<String, BTreeMap<Hash, Secret>>,
    /// The SCRAM users and passwords that the listeners between nodes accept, whatever the metadata says.
    pub node_logins: Vec<(String, Secret)>,
    /// `None` disables delegation tokens.
    pub tokens: Option<TokenConfig>,
}

impl SaslConfig {
    /// Returns whether the user is one of [`Self::node_logins`].
    pub fn is_node_login(&self, user: &str) -> bool {
        self.node_logins.iter().any(|(name, _)| name == user)
    }

    /// Returns whether a credential has the password that [`Self::node_logins`] gives the user.
    pub fn is_node_password(&self, user: &str, hash: Hash, credential: &Credential) -> bool {
        self.node_logins.iter().any(|(name, Secret(password))| name == user && credential.matches(hash, password))
    }
}

/// One mechanism of one listener.
#[derive(Debug)]
pub struct EnabledMechanism {
    pub verifier: Verifier,
    /// `connections.max.reauth.ms`.
    pub max_session: Option<Duration>,
    /// Separate for each mechanism, so that slow logins by one delay no others.
    pub slots: Arc<Semaphore>,
}

#[derive(Debug)]
pub enum Verifier {
    Plain(BTreeMap<String, Secret>),
    Scram {
        hash: Hash,
        /// On a listener for nodes, this node's own user. It is valid before there is any metadata.
        node_user: Option<(String, Secret)>,
    },
    Bearer(Box<TokenValidator>),
    Kerberos(Acceptor),
}

impl EnabledMechanism {
    pub fn new(verifier: Verifier, max_session: Option<Duration>) -> Arc<Self> {
        Arc::new(Self { verifier, max_session, slots: Arc::new(Semaphore::new(MAX_VERIFICATIONS)) })
    }

    pub fn name(&self) -> &'static str {
        match self.verifier {
            Verifier::Plain(_) => "PLAIN",
            Verifier::Scram { hash, .. } => hash.mechanism(),
            Verifier::Bearer(_) => "OAUTHBEARER",
            Verifier::Kerberos(_) => "GSSAPI",
        }
    }
}
