//! Reads Java's JKS format.
//!
//! The `jks` crate decrypts keys. This module reads the framing, because the crate's loader allocates whatever a corrupt
//! length asks for and accepts only ASCII passwords.

use bytes::Buf;
use pkcs8::der::Decode;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use sha1::{Digest, Sha1};

pub(super) const MAGIC: [u8; 4] = jks::common::MAGIC.to_be_bytes();
const DIGEST_BYTES: usize = 20;

/// A private key with its chain, or one trusted certificate.
pub(super) struct Entry<'a> {
    pub(super) encrypted_key: Option<&'a [u8]>,
    pub(super) certificates: Vec<&'a [u8]>,
}

/// Returns the entries, or `None` if the store is corrupt.
pub(super) fn entries(store: &[u8]) -> Option<Vec<Entry<'_>>> {
    let input = &mut store.strip_prefix(&MAGIC)?;
    let version = input.try_get_u32().ok().filter(|version| matches!(version, 1 | 2))?;
    let entries = (0..input.try_get_u32().ok()?).map(|_| entry(input, version)).collect::<Option<_>>()?;
    (input.len() == DIGEST_BYTES).then_some(entries)
}

fn entry<'a>(input: &mut &'a [u8], version: u32) -> Option<Entry<'a>> {
    let (tag, _alias, _created) = (input.try_get_u32().ok()?, field(input, 2)?, input.try_get_u64().ok()?);
    let (encrypted_key, count) = match tag {
        jks::common::PRIVATE_KEY_TAG => (Some(field(input, 4)?), input.try_get_u32().ok()?),
        jks::common::TRUSTED_CERT_TAG => (None, 1),
        _ => return None,
    };
    let certificate = |_| {
        if version == 2 {
            let _certificate_type = field(input, 2)?;
        }
        field(input, 4)
    };
    Some(Entry { encrypted_key, certificates: (0..count).map(certificate).collect::<Option<_>>()? })
}

fn field<'a>(input: &mut &'a [u8], length_bytes: usize) -> Option<&'a [u8]> {
    let length = usize::try_from(input.try_get_uint(length_bytes).ok()?).ok()?;
    input.split_off(..length)
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Checks the digest at the end of the store.
pub(super) fn has_password(store: &[u8], password: &str) -> bool {
    store.split_last_chunk::<DIGEST_BYTES>().is_some_and(|(content, digest)| {
        Sha1::digest([&utf16(password), jks::common::WHITENER_MESSAGE, content].concat())[..] == digest[..]
    })
}

/// Returns the key as PKCS#8, or `None` if the password is wrong.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Option<Vec<u8>> {
    // The crate panics on malformed DER.
    EncryptedPrivateKeyInfo::from_der(encrypted).ok()?;
    jks::keyprotector::decrypt(encrypted, &utf16(password), <[u8]>::to_vec).ok()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn stores_round_trip_and_damage_is_detected(
            key in vec(any::<u8>(), 1..200),
            chain in vec(vec(any::<u8>(), 1..50), 0..4),
            at: prop::sample::Index,
            flip in 1..=u8::MAX,
        ) {
            let certificate = |der: &Vec<u8>| jks::Certificate { cert_type: "X.509".to_owned(), content: der.clone() };
            let entry = jks::PrivateKeyEntry {
                creation_time: std::time::UNIX_EPOCH,
                private_key: key.clone(),
                certificate_chain: chain.iter().map(certificate).collect(),
            };
            let (mut store, mut bytes) = (jks::KeyStore::new(), Vec::new());
            store.set_private_key_entry("alias", entry, b"key-password").unwrap();
            store.store(&mut bytes, b"store-password").unwrap();
            prop_assert!(has_password(&bytes, "store-password"));
            let read = entries(&bytes).unwrap();
            prop_assert_eq!(&read[0].certificates, &chain);
            prop_assert_eq!(decrypt_key(read[0].encrypted_key.unwrap(), "key-password"), Some(key.clone()));

            let at = at.index(bytes.len());
            prop_assert!(entries(&bytes[..at]).is_none());
            bytes[at] ^= flip;
            prop_assert!(!has_password(&bytes, "store-password"));
            for encrypted in entries(&bytes).into_iter().flatten().filter_map(|entry| entry.encrypted_key) {
                prop_assert!(decrypt_key(encrypted, "key-password").is_none_or(|decrypted| decrypted == key));
            }
        }
    }
}
