//! Reads Java's JKS format.

use bytes::Buf;
use pkcs8::ObjectIdentifier;
use pkcs8::der::Decode;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use sha1::{Digest, Sha1};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const PRIVATE_KEY_TAG: u32 = 1;
const TRUSTED_CERTIFICATE_TAG: u32 = 2;
const DIGEST_BYTES: usize = 20;
/// The store's digest covers this text, between the password and the content.
const DIGEST_PHRASE: &[u8] = b"Mighty Aphrodite";
/// The only algorithm with which JKS encrypts keys.
const KEY_PROTECTOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");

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
        PRIVATE_KEY_TAG => (Some(field(input, 4)?), input.try_get_u32().ok()?),
        TRUSTED_CERTIFICATE_TAG => (None, 1),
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
    store
        .split_last_chunk::<DIGEST_BYTES>()
        .is_some_and(|(content, check)| digest(&utf16(password), &[DIGEST_PHRASE, content].concat()) == *check)
}

/// Returns the key as PKCS#8, or `None` if the password is wrong.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Option<Vec<u8>> {
    let info = EncryptedPrivateKeyInfo::from_der(encrypted).ok()?;
    if info.encryption_algorithm.oid != KEY_PROTECTOR {
        return None;
    }
    let (salt, rest) = info.encrypted_data.as_bytes().split_first_chunk()?;
    let (masked, check) = rest.split_last_chunk()?;
    let password = utf16(password);
    let key = mask(masked, &password, *salt);
    (digest(&password, &key) == *check).then_some(key)
}

/// Applies or removes the key stream. Each block of the stream is the digest of the password and the previous block.
fn mask(key: &[u8], password: &[u8], salt: [u8; DIGEST_BYTES]) -> Vec<u8> {
    let blocks = std::iter::successors(Some(salt), |previous| Some(digest(password, previous))).skip(1);
    key.iter().zip(blocks.flatten()).map(|(byte, stream)| byte ^ stream).collect()
}

fn digest(password: &[u8], data: &[u8]) -> [u8; DIGEST_BYTES] {
    Sha1::new().chain_update(password).chain_update(data).finalize().into()
}

#[cfg(test)]
mod tests {
    use pkcs8::der::{Encode, asn1::OctetString};
    use pkcs8::spki::AlgorithmIdentifier;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Writes a store of version 2 with one key. The tests of the parent module read stores that keytool wrote.
    fn store(key: &[u8], chain: &[Vec<u8>], key_password: &str, store_password: &str) -> Vec<u8> {
        let (password, salt) = (utf16(key_password), [7; DIGEST_BYTES]);
        let protected = [&salt[..], &mask(key, &password, salt), &digest(&password, key)].concat();
        let info = EncryptedPrivateKeyInfo {
            encryption_algorithm: AlgorithmIdentifier { oid: KEY_PROTECTOR, parameters: None },
            encrypted_data: OctetString::new(protected).unwrap(),
        };
        let sized = |value: &[u8], width: usize| [&(value.len() as u64).to_be_bytes()[8 - width..], value].concat();
        let mut bytes = MAGIC.to_vec();
        bytes.extend([2, 1, PRIVATE_KEY_TAG].map(u32::to_be_bytes).concat());
        bytes.extend([sized(b"alias", 2), vec![0; 8], sized(&info.to_der().unwrap(), 4)].concat());
        bytes.extend((chain.len() as u32).to_be_bytes());
        bytes.extend(chain.iter().flat_map(|der| [sized(b"X.509", 2), sized(der, 4)].concat()));
        bytes.extend(digest(&utf16(store_password), &[DIGEST_PHRASE, &bytes].concat()));
        bytes
    }

    proptest! {
        #[test]
        fn stores_round_trip_and_damage_is_detected(
            key in vec(any::<u8>(), 1..200),
            chain in vec(vec(any::<u8>(), 1..50), 0..4),
            at: prop::sample::Index,
            flip in 1..=u8::MAX,
        ) {
            let mut bytes = store(&key, &chain, "key-password", "store-password");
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
