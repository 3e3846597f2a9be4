//! User credentials and SASL authentication.
//!
//! SCRAM users are stored in the metadata and shared by all nodes (`kafka-configs.sh --entity-type users`). PLAIN users
//! come from each node's config. An identity provider or a KDC vouches for the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};
use goatq_security::sasl::SaslError;
use goatq_security::sasl::gssapi::{Accepted, AcceptorExchange};
use goatq_security::sasl::oauth::{InvalidToken, TokenValidator, ValidToken, parse_initial_response};
use goatq_security::sasl::renewal::Wait;
use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::StdRng;

use super::Secret;
use super::groups::Groups;
use super::mechanisms::{EnabledMechanism, SaslConfig, Verifier};
use super::pairs::{SALT_BYTES, paired_salt};
use super::revocations::{Revocations, StoredCredential};
use super::scram::{Challenge, Credential, Hash, ScramError, constant_time_eq};

/// The error that a client with an invalid bearer token receives (RFC 7628).
pub const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
/// Random bytes per nonce.
const NONCE: usize = 18;

/// The state of a SASL exchange.
#[derive(Debug)]
pub struct Exchange {
    pub mechanism: Arc<EnabledMechanism>,
    /// The principal that the client has named, or an empty string. Only for the audit log.
    pub claimed: String,
    /// Set while awaiting the SCRAM proof, with whether the client named a delegation token.
    scram: Option<(Challenge, bool)>,
    /// A Kerberos context is not `Sync`.
    kerberos: Mutex<Option<AcceptorExchange>>,
    is_token_rejected: bool,
    /// Set while the bearer token's key is unknown.
    key_fetch: Option<Wait>,
}

impl Exchange {
    pub fn new(mechanism: Arc<EnabledMechanism>) -> Box<Self> {
        Box::new(Self {
            mechanism,
            claimed: String::new(),
            scram: None,
            kerberos: None.into(),
            is_token_rejected: false,
            key_fetch: None,
        })
    }

    /// Waits for the provider if the last step lacked the token's key. Returns whether to repeat the step.
    pub async fn await_key(&mut self) -> bool {
        let Some(fetch) = &mut self.key_fetch else { return false };
        let is_repeated = fetch.next().await;
        self.is_token_rejected &= !is_repeated;
        is_repeated
    }
}

/// An authenticated client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// In the form `Type:name`.
    pub principal: String,
    pub groups: Groups,
    /// When the credential expires.
    pub expiry_ms: Option<i64>,
    /// What ends the session when it is deleted.
    pub(crate) stored: Option<StoredCredential>,
}

impl Identity {
    pub fn user(name: &str) -> Self {
        Self { principal: format!("User:{name}"), groups: Groups::default(), expiry_ms: None, stored: None }
    }

    fn of_token(token: &ValidToken) -> Self {
        Self { groups: Groups::of_token(&token.groups), expiry_ms: Some(token.expiry_ms), ..Self::user(&token.subject) }
    }
}

/// The result of one SASL step.
#[derive(Debug, PartialEq, Eq)]
pub enum SaslStep {
    /// The broker sends this token and awaits another.
    Challenge(Bytes),
    /// The broker sends this token, and the client is authenticated.
    Complete(Bytes, Identity),
    /// The broker sends [`INVALID_TOKEN`], which the client acknowledges before authentication fails.
    TokenRejected(SaslError),
    RejectionAcknowledged,
}

/// Why authentication failed. The details are logged but not sent to the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthenticationError {
    #[error(transparent)]
    Scram(#[from] ScramError),
    #[error(transparent)]
    Kerberos(#[from] SaslError),
    #[error("malformed SASL message")]
    Malformed,
    #[error("unknown user or wrong password")]
    InvalidCredentials,
    #[error("the authorization id differs from the bearer token's subject")]
    AuthorizationId,
    #[error("the delegation token is unknown or has expired")]
    DelegationToken,
}

pub type StepResult = Result<SaslStep, AuthenticationError>;

/// Authenticates clients against the known users.
#[derive(Debug)]
pub struct Users {
    pub config: SaslConfig,
    /// How long to delay the response after a failed authentication.
    pub failure_delay: Duration,
    pub revocations: Revocations,
    /// Derives the salts of names that have no stored credential. Generated per process.
    key: hmac::Key,
    rng: Mutex<StdRng>,
}

impl Users {
    pub fn new(config: SaslConfig, failure_delay: Duration, mut rng: StdRng) -> Self {
        let mut secret = [0; 32];
        rng.fill_bytes(&mut secret);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &secret);
        Self { config, failure_delay, revocations: Revocations::default(), key, rng: Mutex::new(rng) }
    }

    /// Processes the client's next token. May block.
    pub fn authenticate(
        &self,
        exchange: &mut Exchange,
        token: &[u8],
        image: &MetadataImage,
        now_ms: i64,
    ) -> StepResult {
        match &exchange.mechanism.clone().verifier {
            Verifier::Plain(users) => plain(exchange, users, token),
            Verifier::Scram { hash, node_user } => match exchange.scram.take() {
                None => self.scram_challenge(exchange, *hash, token, image),
                Some((challenge, true)) => self.delegation_proof(&challenge, token, image, now_ms),
                Some((challenge, false)) => scram_proof(&challenge, node_user.as_ref(), token),
            },
            Verifier::Bearer(validator) => bearer(exchange, validator, token, now_ms),
            Verifier::Kerberos(acceptor) => Ok(match acceptor.step(exchange.kerberos.get_mut(), token)? {
                Accepted::Challenge(challenge) => SaslStep::Challenge(challenge.into()),
                Accepted::User(user) => SaslStep::Complete(Bytes::new(), Identity::user(&user)),
            }),
        }
    }

    fn scram_challenge(&self, exchange: &mut Exchange, hash: Hash, first: &[u8], image: &MetadataImage) -> StepResult {
        let mut names_token = false;
        let find = |user: &str, is_token: bool| {
            names_token = is_token;
            exchange.claimed = format!("{}:{user}", if is_token { "DelegationToken" } else { "User" });
            credential(image, hash, user)
                .filter(|_| !is_token)
                .unwrap_or_else(|| self.dummy_credential(&exchange.claimed))
        };
        let (challenge, response) = Challenge::new(hash, first, &BASE64.encode(self.random::<NONCE>()), find)?;
        exchange.scram = Some((challenge, names_token));
        Ok(SaslStep::Challenge(response.into()))
    }

    fn delegation_proof(&self, challenge: &Challenge, proof: &[u8], image: &MetadataImage, now_ms: i64) -> StepResult {
        let token = image.delegation_tokens().get(challenge.user()).filter(|token| !token.is_expired(now_ms));
        let (token, config) = token.zip(self.config.tokens.as_ref()).ok_or(AuthenticationError::DelegationToken)?;
        let (_, response) = challenge.with_password(&BASE64.encode(config.hmac(&token.token_id))).finish(proof)?;
        let principal = token.owner.to_string();
        let expiry_ms = Some(token.expiry_timestamp_ms);
        let stored = Some(StoredCredential::Token(token.token_id.to_string()));
        let groups = Groups::new(&token.groups, true);
        Ok(SaslStep::Complete(response.into(), Identity { principal, groups, expiry_ms, stored }))
    }

    /// Whether the user has this password for one of the HTTP port's mechanisms.
    pub fn has_password(&self, user: &str, password: &str, image: &MetadataImage) -> bool {
        let in_config = |enabled: &Arc<EnabledMechanism>| match &enabled.verifier {
            Verifier::Plain(users) => is_plain_password(users, user, password),
            _ => false,
        };
        let in_metadata =
            |hash| credential(image, hash, user).unwrap_or_else(|| self.dummy_credential(user)).matches(hash, password);
        self.config.http.iter().any(in_config) || self.config.http_hashes.iter().copied().any(in_metadata)
    }

    /// Returns the client of a bearer token that is valid for the HTTP port. Otherwise, with `may_fetch`, returns the
    /// fetches that could bring its key.
    pub fn bearer_identity(&self, token: &str, now_ms: i64, may_fetch: bool) -> Result<Identity, Vec<Wait>> {
        let mut lacking = Vec::new();
        for enabled in &self.config.http {
            let Verifier::Bearer(validator) = &enabled.verifier else { continue };
            match validator.validate_with_held_keys(token, now_ms) {
                Ok(token) => return Ok(Identity::of_token(&token)),
                Err(InvalidToken::UnknownKey(id)) if may_fetch => lacking.push((validator, id)),
                Err(_) => {}
            }
        }
        Err(lacking.into_iter().map(|(validator, id)| validator.look_for_key(id, now_ms)).collect())
    }

    /// Whether a listener takes groups from bearer tokens.
    pub fn reads_groups(&self) -> bool {
        let mut enabled = self.config.listeners.values().flatten().chain(&self.config.http);
        enabled.any(|enabled| matches!(&enabled.verifier, Verifier::Bearer(validator) if validator.reads_groups()))
    }

    /// Builds the config changes that create a bootstrap user. One password for both mechanisms becomes a pair.
    pub fn store_passwords(&self, passwords: &BTreeMap<Hash, Secret>) -> Vec<ConfigChange> {
        let random = self.random::<SALT_BYTES>();
        let is_pair = passwords.get(&Hash::Sha256) == passwords.get(&Hash::Sha512);
        let salt = if is_pair { paired_salt(&random) } else { random.to_vec() };
        let change = |(&hash, Secret(password)): (&Hash, &Secret)| {
            store_credential(hash, &Credential::from_password(hash, password, salt.clone()))
        };
        passwords.iter().map(change).collect()
    }

    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.rng.lock().fill_bytes(&mut bytes);
        bytes
    }

    /// Its salt looks like that of a user from `goatq user create`.
    fn dummy_credential(&self, name: &str) -> Credential {
        let tag = hmac::sign(&self.key, name.as_bytes());
        let random: Vec<u8> = tag.as_ref().iter().copied().take(SALT_BYTES).collect();
        Credential::dummy(paired_salt(&random))
    }
}

/// Accepts the stored password and, for the node's own user, the configured one.
fn scram_proof(challenge: &Challenge, node_user: Option<&(String, Secret)>, proof: &[u8]) -> StepResult {
    let (user, response) = challenge.clone().finish(proof).or_else(|error| match node_user {
        Some((user, Secret(password))) if user == challenge.user() => challenge.with_password(password).finish(proof),
        _ => Err(error),
    })?;
    let is_node_user = node_user.is_some_and(|(name, _)| *name == user);
    let stored = (!is_node_user).then(|| StoredCredential::User(user.clone()));
    Ok(SaslStep::Complete(response.into(), Identity { stored, ..Identity::user(&user) }))
}

fn plain(exchange: &mut Exchange, users: &BTreeMap<String, Secret>, token: &[u8]) -> StepResult {
    let token = std::str::from_utf8(token).map_err(|_| AuthenticationError::Malformed)?;
    let parts: Vec<&str> = token.splitn(4, '\0').collect();
    let [authzid, user, password] = parts[..] else { return Err(AuthenticationError::Malformed) };
    exchange.claimed = format!("User:{user}");
    if is_plain_password(users, user, password) && (authzid.is_empty() || authzid == user) {
        Ok(SaslStep::Complete(Bytes::new(), Identity::user(user)))
    } else {
        Err(AuthenticationError::InvalidCredentials)
    }
}

/// Does the same work for an unknown user, so that timing reveals nothing.
fn is_plain_password(users: &BTreeMap<String, Secret>, user: &str, password: &str) -> bool {
    let expected = users.get(user).map_or("", |Secret(expected)| expected);
    constant_time_eq(password.as_bytes(), expected.as_bytes()) && !expected.is_empty()
}

fn bearer(exchange: &mut Exchange, validator: &TokenValidator, message: &[u8], now_ms: i64) -> StepResult {
    if exchange.is_token_rejected {
        return Ok(SaslStep::RejectionAcknowledged);
    }
    let (authzid, token) = parse_initial_response(message).ok_or(AuthenticationError::Malformed)?;
    let validated = validator.validate_with_held_keys(token, now_ms);
    match &validated {
        Err(InvalidToken::UnknownKey(id)) => {
            exchange.key_fetch.get_or_insert_with(|| validator.look_for_key(id.clone(), now_ms));
        }
        _ => exchange.key_fetch = None,
    }
    match validated {
        Ok(token) if authzid.is_empty() || authzid == token.subject => {
            Ok(SaslStep::Complete(Bytes::new(), Identity::of_token(&token)))
        }
        Ok(_) => Err(AuthenticationError::AuthorizationId),
        Err(reason) => {
            exchange.is_token_rejected = true;
            Ok(SaslStep::TokenRejected(reason.into()))
        }
    }
}

/// Returns the config resource that holds a user's credentials, keyed by mechanism.
pub fn resource(user: &str) -> ConfigResource {
    ConfigResource { kind: ConfigKind::ScramUser, name: user.to_owned() }
}

/// Builds the config change that stores a credential.
pub fn store_credential(hash: Hash, credential: &Credential) -> ConfigChange {
    let value = Some(credential.to_text().into());
    ConfigChange { key: hash.mechanism().into(), operation: ConfigOperation::Set, value }
}

/// Looks up a user's stored credential.
pub fn credential(image: &MetadataImage, hash: Hash, user: &str) -> Option<Credential> {
    Credential::from_text(image.configs.value(&resource(user), hash.mechanism())?)
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn first_step(verifier: Verifier, token: &str) -> StepResult {
        let users = Users::new(SaslConfig::default(), Duration::ZERO, StdRng::seed_from_u64(1));
        let mut exchange = Exchange::new(EnabledMechanism::new(verifier, None));
        users.authenticate(&mut exchange, token.as_bytes(), &MetadataImage::default(), 0)
    }

    #[test]
    fn plain_passwords() {
        let users = BTreeMap::from([("ada".to_owned(), Secret("secret".to_owned()))]);
        let authenticate = |token| first_step(Verifier::Plain(users.clone()), token);
        for right in ["\0ada\0secret", "ada\0ada\0secret"] {
            assert_eq!(authenticate(right), Ok(SaslStep::Complete(Bytes::new(), Identity::user("ada"))));
        }
        for wrong in ["bob\0ada\0secret", "\0ada\0Secret", "\0ada\0", "\0bob\0secret", "\0\0", "\0bob\0"] {
            assert_eq!(authenticate(wrong), Err(AuthenticationError::InvalidCredentials), "{wrong:?}");
        }
        for bad in ["", "ada", "\0ada", "\0ada\0secret\0"] {
            assert_eq!(authenticate(bad), Err(AuthenticationError::Malformed), "{bad:?}");
        }
    }

    #[test]
    fn unknown_user_gets_a_stable_salt() {
        let authenticate = |first: &str| {
            let step = first_step(Verifier::Scram { hash: Hash::Sha512, node_user: None }, first);
            let Ok(SaslStep::Challenge(response)) = step else { panic!("{step:?}") };
            String::from_utf8(response.to_vec()).unwrap().split_once(",s=").unwrap().1.to_owned()
        };
        assert_eq!(authenticate("n,,n=eve,r=a"), authenticate("n,,n=eve,r=b"));
        assert_ne!(authenticate("n,,n=eve,r=a"), authenticate("n,,n=eva,r=a"));
    }
}
