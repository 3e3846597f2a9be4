//! Decrypts PEM private keys.
//!
//! The `pkcs8` crate handles PBES2, OpenSSL's default. Older Java versions read only the schemes before it, so Kafka
//! installations still use those.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use md5::{Digest, Md5};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::der::{AnyRef, Decode};
use pkcs8::pkcs5::pbes2::Kdf;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use sha1::Sha1;

/// Bounds the time that a key derivation takes. Java has the same limit.
const MAX_ITERATIONS: u32 = 5_000_000;

const PBE_MD5_DES: &str = "1.2.840.113549.1.5.3";
const PBE_SHA1_3DES: &str = "1.2.840.113549.1.12.1.3";
const PBE_SHA1_RC2_128: &str = "1.2.840.113549.1.12.1.5";
const PBE_SHA1_RC2_40: &str = "1.2.840.113549.1.12.1.6";

/// Why a key could not be decrypted.
pub(super) enum DecryptError {
    WrongPassword,
    Unsupported,
}

use DecryptError::{Unsupported, WrongPassword};

/// Decrypts an `ENCRYPTED PRIVATE KEY` block.
pub(super) fn decrypt_pkcs8(der: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    if let Ok(info) = EncryptedPrivateKeyInfoRef::from_der(der)
        && let Some(parameters) = info.encryption_algorithm.pbes2()
    {
        if !matches!(&parameters.kdf, Kdf::Pbkdf2(kdf) if kdf.iteration_count <= MAX_ITERATIONS) {
            return Err(Unsupported);
        }
        return info.decrypt(password).map(|key| key.as_bytes().to_vec()).map_err(|_| WrongPassword);
    }
    let info = EncryptedPrivateKeyInfo::from_der(der).map_err(|_| Unsupported)?;
    let parameters = info.encryption_algorithm.parameters.and_then(|any| any.decode_as().ok());
    let Pkcs12PbeParams { salt, iterations } = parameters.ok_or(Unsupported)?;
    if !(1..=MAX_ITERATIONS as i32).contains(&iterations) {
        return Err(Unsupported);
    }
    let salt = salt.as_bytes();
    let data = info.encrypted_data.as_bytes();
    let derive = |kind, len| derive_key_utf8::<Sha1>(password, salt, kind, iterations, len).map_err(|_| WrongPassword);
    let key = |len| derive(Pkcs12KeyType::EncryptionKey, len);
    let iv = || derive(Pkcs12KeyType::Iv, 8);
    match info.encryption_algorithm.oid.to_string().as_str() {
        PBE_SHA1_3DES => decrypt_cbc::<des::TdesEde3>(&key(24)?, &iv()?, data),
        PBE_SHA1_RC2_128 => decrypt_cbc::<rc2::Rc2>(&key(16)?, &iv()?, data),
        PBE_SHA1_RC2_40 => decrypt_cbc::<rc2::Rc2>(&key(5)?, &iv()?, data),
        PBE_MD5_DES => {
            let first = Md5::digest([password.as_bytes(), salt].concat());
            let derived = (1..iterations).fold(first, |hash, _| Md5::digest(hash));
            decrypt_cbc::<des::Des>(&derived[..8], &derived[8..], data)
        }
        _ => Err(Unsupported),
    }
}

/// Decrypts a block with the header `DEK-Info: cipher,iv` (RFC 1423).
pub(super) fn decrypt_traditional(dek_info: &str, data: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let (cipher, iv) = dek_info.split_once(',').filter(|(_, iv)| matches!(iv.len(), 16 | 32)).ok_or(Unsupported)?;
    let iv = &hex::decode(iv).map_err(|_| Unsupported)?[..];
    let mut key = Vec::new();
    while key.len() < 32 {
        key.extend(Md5::digest([&key[..], password.as_bytes(), &iv[..8]].concat()));
    }
    match cipher {
        "AES-128-CBC" => decrypt_cbc::<aes::Aes128>(&key[..16], iv, data),
        "AES-192-CBC" => decrypt_cbc::<aes::Aes192>(&key[..24], iv, data),
        "AES-256-CBC" => decrypt_cbc::<aes::Aes256>(&key, iv, data),
        "DES-EDE3-CBC" => decrypt_cbc::<des::TdesEde3>(&key[..24], iv, data),
        _ => Err(Unsupported),
    }
}

fn decrypt_cbc<C: KeyInit + BlockCipherDecrypt>(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, DecryptError> {
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).map_err(|_| Unsupported)?;
    // One wrong password in 256 yields valid padding.
    cipher.decrypt_padded_vec::<Pkcs7>(data).ok().filter(|key| AnyRef::from_der(key).is_ok()).ok_or(WrongPassword)
}
