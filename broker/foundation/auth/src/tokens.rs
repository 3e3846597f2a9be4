//! The secrets of delegation tokens (KIP-48). A token's password is the HMAC of its id, so no node stores it.

use std::time::Duration;

use aws_lc_rs::{digest, hmac};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use bytestring::ByteString;

use super::Secret;

/// The `delegation.token.*` settings.
#[derive(Debug)]
pub struct TokenConfig {
    pub secret: Secret,
    /// The default and maximum time from creation or renewal until expiry.
    pub renew_period_ms: i64,
    pub max_lifetime_ms: i64,
    pub check_interval: Duration,
}

impl TokenConfig {
    pub fn hmac(&self, token_id: &str) -> Bytes {
        let key = hmac::Key::new(hmac::HMAC_SHA512, self.secret.0.as_bytes());
        Bytes::copy_from_slice(hmac::sign(&key, token_id.as_bytes()).as_ref())
    }
}

/// Returns the value by which the controller finds a token without learning its HMAC.
pub fn fingerprint(hmac: &[u8]) -> ByteString {
    BASE64.encode(digest::digest(&digest::SHA256, hmac)).into()
}
