//! Access keys, with which clients of the SQS API sign their requests.
//!
//! Checking a signature takes the secret itself, so the metadata stores it. Only an encrypted one leaves the cluster.

use std::collections::BTreeMap;

use goatq_metadata::decide::sqs::{SqsSubject, SwapSqsValue};
use goatq_metadata::image::MetadataImage;
use serde::{Deserialize, Serialize};

use crate::keyring::{Keyring, KeyringError, is_encrypted};

/// The context in which the secret for receipt handles is encrypted.
pub const RECEIPT_CONTEXT: &str = "sqs-receipt-key";
const ID_PREFIX: &str = "GQAK";
/// Letters and digits need no escaping in a broker URL.
const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// A key, as the metadata stores it under its id. It has no `Debug`, because of the secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct AccessKey {
    pub principal: String,
    pub secret: String,
    pub created_ms: i64,
    pub expires_ms: Option<i64>,
}

impl AccessKey {
    /// Returns an id and a secret of the lengths that AWS uses.
    pub fn generate(random: [u8; 56]) -> (String, String) {
        let text =
            |bytes: &[u8]| bytes.iter().map(|byte| char::from(ALPHABET[usize::from(byte % 32)])).collect::<String>();
        (format!("{ID_PREFIX}{}", text(&random[..16])), text(&random[16..]))
    }

    pub fn parse(stored: &str) -> Option<Self> {
        serde_json::from_str(stored).ok()
    }

    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expires_ms.is_some_and(|at_ms| at_ms <= now_ms)
    }

    fn context(&self, id: &str) -> String {
        format!("access-key/{id}/{}/{}", self.expires_ms.unwrap_or(-1), self.principal)
    }

    /// Returns the key as the metadata should store it.
    pub fn protected(self, id: &str, keyring: &Keyring) -> Result<Self, KeyringError> {
        Ok(Self { secret: keyring.protect(&self.context(id), &self.secret)?, ..self })
    }

    /// Returns the key with the secret that its user has.
    pub fn revealed(self, id: &str, keyring: &Keyring) -> Result<Self, KeyringError> {
        Ok(Self { secret: keyring.reveal(&self.context(id), &self.secret)?, ..self })
    }

    /// Returns the stored form of each encrypted key, by id. That of an unreadable key is empty: it may show the secret,
    /// and a standby would take a missing key for revoked.
    pub fn export(image: &MetadataImage) -> BTreeMap<String, String> {
        let exported = SqsSubject::AccessKeys.all(image).filter_map(|(id, stored)| match Self::parse(stored) {
            Some(key) => is_encrypted(&key.secret).then(|| (id.to_owned(), stored.to_owned())),
            None => Some((id.to_owned(), String::new())),
        });
        exported.collect()
    }

    /// Returns the ids of the keys whose signatures this node cannot check.
    pub fn unusable(image: &MetadataImage, keyring: &Keyring) -> Vec<String> {
        let works = |id, stored| Self::parse(stored).is_some_and(|key| key.revealed(id, keyring).is_ok());
        SqsSubject::AccessKeys
            .all(image)
            .filter(|&(id, stored)| !works(id, stored))
            .map(|(id, _)| id.to_owned())
            .collect()
    }

    /// Returns an exported key as this cluster should store it.
    pub fn import(id: &str, exported: &str, keyring: &Keyring) -> Result<Self, KeyringError> {
        keyring.require()?;
        let key = Self::parse(exported).filter(|key| is_encrypted(&key.secret));
        key.ok_or(KeyringError::MissingKey)?.protected(id, keyring)
    }

    pub fn find(image: &MetadataImage, id: &str) -> Option<Self> {
        Self::parse(SqsSubject::AccessKeys.get(image, id)?)
    }

    /// Iterates over the ids and keys.
    pub fn all(image: &MetadataImage) -> impl Iterator<Item = (&str, Self)> {
        SqsSubject::AccessKeys.all(image).filter_map(|(id, json)| Some((id, Self::parse(json)?)))
    }

    /// Returns the command that stores this new key.
    pub fn creation(&self, id: &str) -> SwapSqsValue {
        let value = Some(serde_json::json!(self).to_string());
        SwapSqsValue { subject: SqsSubject::AccessKeys, key: id.to_owned(), expected: None, value }
    }

    /// Returns the command that removes a key, if it exists.
    pub fn revocation(image: &MetadataImage, id: &str) -> Option<SwapSqsValue> {
        let expected = Some(SqsSubject::AccessKeys.get(image, id)?.to_owned());
        Some(SwapSqsValue { subject: SqsSubject::AccessKeys, key: id.to_owned(), expected, value: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_key_is_valid_until_its_expiry_time() {
        let key = AccessKey::parse(r#"{"principal":"User:a","secret":"s","created_ms":1,"expires_ms":100}"#).unwrap();
        assert_eq!([99, 100].map(|now_ms| key.is_expired(now_ms)), [false, true]);
        assert!(!AccessKey { expires_ms: None, ..key }.is_expired(i64::MAX));
    }
}
