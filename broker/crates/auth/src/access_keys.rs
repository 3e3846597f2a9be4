//! Access keys, with which clients of the SQS API sign their requests.
//!
//! Checking a signature takes the secret itself, so the metadata stores it.

use goatq_controller::decide::sqs::{SqsSubject, SwapSqsValue};
use goatq_controller::image::MetadataImage;
use serde::{Deserialize, Serialize};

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

    pub fn find(image: &MetadataImage, id: &str) -> Option<Self> {
        serde_json::from_str(SqsSubject::AccessKeys.get(image, id)?).ok()
    }

    /// Iterates over the ids and keys.
    pub fn all(image: &MetadataImage) -> impl Iterator<Item = (&str, Self)> {
        SqsSubject::AccessKeys.all(image).filter_map(|(id, json)| Some((id, serde_json::from_str(json).ok()?)))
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
