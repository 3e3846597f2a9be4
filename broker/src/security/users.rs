//! User credentials and SASL authentication.
//!
//! SCRAM users are stored in the metadata and shared by all nodes (`kafka-configs.sh --entity-type users`). PLAIN users
//! come from each node's config.

use std::collections::BTreeMap;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use goatq_controller::decide::configs::{ConfigChange, ConfigOperation};
use goatq_controller::image::{ConfigKind, ConfigResource, MetadataImage};
use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::StdRng;

use super::scram::{Challenge, Credential, Hash, ScramError};
use super::{Mechanism, Secret, SecurityConfig};
use crate::telemetry::log_limiter::LogLimiter;

/// Random bytes per nonce.
const NONCE: usize = 18;
/// Salt length in bytes.
const SALT: usize = 16;

/// The state of a SASL exchange.
#[derive(Debug)]
pub(crate) enum Exchange {
    /// Waiting for the client's first message.
    Started(Mechanism),
    /// Waiting for the client's SCRAM proof.
    Challenged(Challenge),
}

/// The result of one SASL step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SaslStep {
    /// The bytes to send to the client.
    pub(crate) response: Bytes,
    /// The user, once authenticated.
    pub(crate) user: Option<String>,
}

/// Why authentication failed. The details are logged but not sent to the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AuthenticationError {
    /// The SCRAM exchange failed.
    #[error(transparent)]
    Scram(#[from] ScramError),
    /// The message is not three NUL-separated strings.
    #[error("malformed SASL/PLAIN message")]
    Malformed,
    /// The user is unknown or the password is wrong.
    #[error("unknown user or wrong password")]
    InvalidCredentials,
}

/// Authenticates clients against the known users.
#[derive(Debug)]
pub(crate) struct Users {
    pub(crate) mechanisms: Vec<Mechanism>,
    /// How long to delay the response after a failed authentication.
    pub(crate) failure_delay: Duration,
    /// PLAIN users and their password hashes.
    plain: BTreeMap<String, hmac::Tag>,
    /// The HMAC key for those hashes, generated per process.
    key: hmac::Key,
    rng: Mutex<StdRng>,
    failure_log: Mutex<LogLimiter>,
}

impl Users {
    pub(crate) fn new(config: &SecurityConfig, mut rng: StdRng) -> Self {
        let mut secret = [0; 32];
        rng.fill_bytes(&mut secret);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &secret);
        let hashed =
            |(user, Secret(password)): (&String, &Secret)| (user.clone(), hmac::sign(&key, password.as_bytes()));
        Self {
            mechanisms: config.mechanisms.clone(),
            failure_delay: config.failure_delay,
            plain: config.plain_users.iter().map(hashed).collect(),
            key,
            rng: Mutex::new(rng),
            failure_log: Mutex::default(),
        }
    }

    /// Processes the client's next token. Returns the result and the next exchange state, which is `None` on
    /// completion.
    ///
    /// # Errors
    /// See [`AuthenticationError`].
    pub(crate) fn authenticate(
        &self,
        exchange: Exchange,
        token: &[u8],
        image: &MetadataImage,
    ) -> Result<(SaslStep, Option<Exchange>), AuthenticationError> {
        let (user, response) = match exchange {
            Exchange::Started(Mechanism::Plain) => (self.plain_user(token)?, String::new()),
            Exchange::Started(Mechanism::Scram(hash)) => {
                let nonce = BASE64.encode(self.random::<NONCE>());
                let find = |user: &str| credential(image, hash, user).unwrap_or_else(|| self.dummy_credential(user));
                let (challenge, response) = Challenge::new(hash, token, &nonce, find)?;
                return Ok((SaslStep { response: response.into(), user: None }, Some(Exchange::Challenged(challenge))));
            }
            Exchange::Challenged(challenge) => challenge.finish(token)?,
        };
        Ok((SaslStep { response: response.into(), user: Some(user) }, None))
    }

    /// Rate-limits the logging of failures. Returns the number of suppressed lines if this one should be logged.
    pub(crate) fn on_failure(&self, now: Duration) -> Option<u64> {
        self.failure_log.lock().on_line("login", now)
    }

    /// Generates a salt for a new password.
    pub(crate) fn salt(&self) -> Vec<u8> {
        self.random::<SALT>().to_vec()
    }

    fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.rng.lock().fill_bytes(&mut bytes);
        bytes
    }

    fn dummy_credential(&self, user: &str) -> Credential {
        let salt = hmac::sign(&self.key, user.as_bytes());
        Credential::dummy(salt.as_ref().iter().copied().take(SALT).collect())
    }

    fn plain_user(&self, token: &[u8]) -> Result<String, AuthenticationError> {
        let token = std::str::from_utf8(token).map_err(|_| AuthenticationError::Malformed)?;
        let parts: Vec<&str> = token.split('\0').collect();
        let [authzid, user, password] = parts[..] else { return Err(AuthenticationError::Malformed) };
        // Do the same work for an unknown user, so that timing reveals nothing.
        let unknown = hmac::sign(&self.key, &[]);
        let known = self.plain.get(user).filter(|_| !password.is_empty());
        let password_matches = hmac::verify(&self.key, password.as_bytes(), known.unwrap_or(&unknown).as_ref()).is_ok();
        let authzid_matches = authzid.is_empty() || authzid == user;
        if password_matches && authzid_matches && known.is_some() {
            Ok(user.to_owned())
        } else {
            Err(AuthenticationError::InvalidCredentials)
        }
    }
}

/// Returns the config resource that holds a user's credentials, keyed by mechanism.
pub(crate) fn resource(user: &str) -> ConfigResource {
    ConfigResource { kind: ConfigKind::ScramUser, name: user.to_owned() }
}

/// Builds the config change that stores a credential.
pub(crate) fn store_credential(hash: Hash, credential: &Credential) -> ConfigChange {
    let value = Some(credential.to_text().into());
    ConfigChange { key: hash.mechanism().into(), operation: ConfigOperation::Set, value }
}

/// Looks up a user's stored credential.
pub(crate) fn credential(image: &MetadataImage, hash: Hash, user: &str) -> Option<Credential> {
    Credential::from_text(image.configs.value(&resource(user), hash.mechanism())?)
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn users() -> Users {
        let config = SecurityConfig {
            plain_users: BTreeMap::from([("ada".to_owned(), Secret("secret".to_owned()))]),
            ..SecurityConfig::default()
        };
        Users::new(&config, StdRng::seed_from_u64(1))
    }

    #[test]
    fn plain_passwords() {
        let (users, image) = (users(), MetadataImage::default());
        let authenticate = |token: &str| {
            let step = users.authenticate(Exchange::Started(Mechanism::Plain), token.as_bytes(), &image);
            step.map(|(step, _)| step.user.unwrap_or_default())
        };
        assert_eq!(authenticate("\0ada\0secret"), Ok("ada".to_owned()));
        assert_eq!(authenticate("ada\0ada\0secret"), Ok("ada".to_owned()));
        for wrong in ["bob\0ada\0secret", "\0ada\0Secret", "\0ada\0", "\0bob\0secret", "\0\0", "\0bob\0"] {
            assert_eq!(authenticate(wrong), Err(AuthenticationError::InvalidCredentials), "{wrong:?}");
        }
        for bad in ["", "ada", "\0ada", "\0ada\0secret\0"] {
            assert_eq!(authenticate(bad), Err(AuthenticationError::Malformed), "{bad:?}");
        }
    }

    #[test]
    fn unknown_user_gets_a_stable_salt() {
        let (users, image) = (users(), MetadataImage::default());
        let authenticate = |first: &str| {
            let step = users.authenticate(Exchange::Started(Mechanism::Scram(Hash::Sha512)), first.as_bytes(), &image);
            let response = step.unwrap().0.response;
            String::from_utf8(response.to_vec()).unwrap().split_once(",s=").unwrap().1.to_owned()
        };
        assert_eq!(authenticate("n,,n=eve,r=a"), authenticate("n,,n=eve,r=b"));
        assert_ne!(authenticate("n,,n=eve,r=a"), authenticate("n,,n=eva,r=a"));
    }
}
