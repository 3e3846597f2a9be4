//! Digests, ids and SQS's rules for text.

use aws_lc_rs::digest::{SHA256, digest};
use md5::{Digest, Md5};

pub(crate) fn md5_hex(bytes: &[u8]) -> String {
    hex::encode(Md5::digest(bytes))
}

pub(crate) fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

/// Returns 16 bytes that depend on all of `bytes`.
pub(crate) fn fingerprint(bytes: &[u8]) -> [u8; 16] {
    digest(&SHA256, bytes).as_ref().first_chunk().copied().unwrap_or_default()
}

/// Prints 16 random bytes as a UUID of version 4.
pub(crate) fn uuid(mut bytes: [u8; 16]) -> String {
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x40, bytes[8] & 0x3f | 0x80);
    let all = hex::encode(bytes);
    [&all[..8], &all[8..12], &all[12..16], &all[16..20], &all[20..]].join("-")
}

/// Returns whether SQS allows this text in a message: it has only the characters of XML.
pub(crate) fn is_allowed(text: &str) -> bool {
    text.chars().all(is_allowed_char)
}

pub(crate) fn is_allowed_char(char: char) -> bool {
    matches!(char, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

pub(crate) fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| is_allowed(text))
}

/// The rule for the names of queues and the ids of batch entries.
pub(crate) fn is_name(text: &str) -> bool {
    (1..=80).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// The rule for message group ids, deduplication ids and attempt ids.
pub(crate) fn is_token(text: &str) -> bool {
    (1..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}
