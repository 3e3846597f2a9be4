//! Encrypts the secrets that the metadata must be able to give back, with AES-256-GCM and the operator's keys.
//!
//! Each value is encrypted by itself, so a lost key costs only the secrets. A value is bound to a *context* that names
//! its purpose. Nobody can therefore have a broker decrypt it by putting it in another place.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

/// The setting with the keys.
pub const KEYS: &str = "secrets.encryption.keys";
/// Precedes the nonce, the ciphertext and the tag, in Base64.
const PREFIX: &str = "goatq-encrypted:1:";
const MIN_KEY_CHARS: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    #[error("each key needs at least {MIN_KEY_CHARS} characters; make one with `openssl rand -hex 32`")]
    ShortKey,
    #[error("{KEYS} lacks the key that encrypted the secret; add it on every node")]
    MissingKey,
    #[error("this needs {KEYS} on every node")]
    Off,
    #[error("the cryptographic library cannot encrypt")]
    Library,
}

/// The first key encrypts, and all decrypt.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keyring(Vec<Vec<u8>>);

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring({} keys)", self.0.len())
    }
}

pub fn is_encrypted(stored: &str) -> bool {
    stored.starts_with(PREFIX)
}

impl Keyring {
    /// Parses keys that commas or line breaks separate.
    pub fn parse(text: &str) -> Result<Self, KeyringError> {
        let keys = text.split([',', '\n']).map(str::trim).filter(|key| !key.is_empty());
        let derive =
            |key: &str| (key.len() >= MIN_KEY_CHARS).then(|| digest(&SHA256, key.as_bytes()).as_ref().to_vec());
        keys.map(derive).collect::<Option<_>>().map(Self).ok_or(KeyringError::ShortKey)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Fails unless new secrets get encrypted.
    pub fn require(&self) -> Result<(), KeyringError> {
        if self.is_empty() { Err(KeyringError::Off) } else { Ok(()) }
    }

    /// Returns what to store for a new or a stored secret: the secret under the first key, if there is one.
    pub fn protect(&self, context: &str, secret: &str) -> Result<String, KeyringError> {
        if self.is_empty() {
            return Ok(secret.to_owned());
        }
        self.encrypt(context, &self.reveal(context, secret)?)
    }

    fn encrypt(&self, context: &str, secret: &str) -> Result<String, KeyringError> {
        let mut bytes = secret.as_bytes().to_vec();
        let key = RandomizedNonceKey::new(&AES_256_GCM, self.0.first().ok_or(KeyringError::Off)?);
        let nonce = key.and_then(|key| key.seal_in_place_append_tag(Aad::from(context), &mut bytes));
        let nonce: [u8; NONCE_LEN] = *nonce.map_err(|_| KeyringError::Library)?.as_ref();
        Ok(format!("{PREFIX}{}", BASE64.encode([&nonce[..], &bytes].concat())))
    }

    /// Returns a stored secret, encrypted or not.
    pub fn reveal(&self, context: &str, stored: &str) -> Result<String, KeyringError> {
        let Some(encoded) = stored.strip_prefix(PREFIX) else { return Ok(stored.to_owned()) };
        let bytes = BASE64.decode(encoded).unwrap_or_default();
        let decrypt = |key: &Vec<u8>| {
            let (nonce, encrypted) = bytes.split_first_chunk::<NONCE_LEN>()?;
            let mut buffer = encrypted.to_vec();
            let key = RandomizedNonceKey::new(&AES_256_GCM, key).ok()?;
            let secret =
                key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), &mut buffer).ok()?;
            String::from_utf8(secret.to_vec()).ok()
        };
        self.0.iter().find_map(decrypt).ok_or(KeyringError::MissingKey)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_needs_its_key_and_its_context() {
        let [old, new] = ["o", "n"].map(|letter| letter.repeat(MIN_KEY_CHARS));
        let ring = |text: &str| Keyring::parse(text).unwrap();
        let stored = ring(&old).encrypt("here", "hunter2").unwrap();
        assert_ne!(stored, ring(&old).encrypt("here", "hunter2").unwrap());
        assert_eq!(ring(&format!("{new}, {old}\n")).reveal("here", &stored).unwrap(), "hunter2");
        assert_eq!(ring(&new).reveal("here", &stored), Err(KeyringError::MissingKey));
        assert_eq!(ring(&old).reveal("there", &stored), Err(KeyringError::MissingKey));
        assert_eq!(ring(&old).reveal("here", PREFIX), Err(KeyringError::MissingKey));
        assert_eq!(Keyring::default().protect("here", "without a key").unwrap(), "without a key");
        assert_eq!(Keyring::parse("short"), Err(KeyringError::ShortKey));
    }
}
