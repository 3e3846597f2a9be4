//! Extracts the private key, its chain and trusted certificates from PEM, PKCS12 and JKS stores.

use std::sync::Arc;

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error as Pkcs12Error;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::certificate::X509Certificate;

use super::encrypted_key::{DecryptError, decrypt_pkcs8, decrypt_traditional};
use super::inputs::{CHAIN, Inputs, KEY, Source, TRUST};
use super::trust_settings::{self, Peers};
use super::{TlsError, java_store, pem};

const KEY_PASSWORD: &str = "ssl.key.password";
const KEY_STORE_PASSWORD: &str = "ssl.keystore.password";
const TRUST_STORE_PASSWORD: &str = "ssl.truststore.password";

pub(super) type Certificates = Vec<CertificateDer<'static>>;

/// Parses a certificate without verifying it.
pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(der).ok().filter(|(rest, _)| rest.is_empty()).map(|(_, parsed)| parsed)
}

enum Store<'a> {
    Pem(Vec<pem::Block>),
    Pkcs12(Pkcs12Archive),
    Jks(Vec<java_store::Entry<'a>>),
}

fn password_error(inputs: &Inputs, source: &Source, key: &'static str) -> TlsError {
    let cause = if inputs.get(key).is_some() { "is incorrect" } else { "is not set" };
    source.blame(key, format_args!("cannot be decrypted: the password {cause}"))
}

impl<'a> Store<'a> {
    fn open(inputs: &Inputs, source: &'a Source, password_key: &'static str) -> Result<Self, TlsError> {
        let bytes = &source.bytes;
        let password = inputs.get(password_key);
        if bytes.starts_with(&java_store::MAGIC) {
            let entries = java_store::entries(bytes).ok_or_else(|| source.error("is a corrupt JKS store"))?;
            // As in Java, reading certificates needs no password.
            if password.is_some_and(|password| !java_store::has_password(bytes, password)) {
                return Err(password_error(inputs, source, password_key));
            }
            return Ok(Self::Jks(entries));
        }
        // A DER sequence of more than 127 bytes, which cannot be the start of text.
        if matches!(bytes[..], [0x30, 0x80..=0x84, ..]) {
            return match Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default()) {
                Ok(archive) => Ok(Self::Pkcs12(archive)),
                Err(Pkcs12Error::MacError(_)) => Err(password_error(inputs, source, password_key)),
                Err(error) => Err(source.error(format_args!("cannot be read as PKCS12 ({error}); convert it to PEM"))),
            };
        }
        match pem::blocks(&String::from_utf8_lossy(bytes)).map_err(|reason| source.error(reason))? {
            blocks if blocks.is_empty() => Err(source.error("is not in PEM, PKCS12 or JKS format")),
            blocks => Ok(Self::Pem(blocks)),
        }
    }

    /// Returns the first private key.
    fn key(&self, inputs: &Inputs, source: &Source) -> Result<Vec<u8>, TlsError> {
        let missing = || source.error("contains no private key");
        let wrong_password = || password_error(inputs, source, KEY_PASSWORD);
        let password = inputs.get(KEY_PASSWORD).or(inputs.get(KEY_STORE_PASSWORD)).unwrap_or_default();
        match self {
            Self::Pkcs12(archive) => Ok(archive.keys.first().ok_or_else(missing)?.key.as_der().to_vec()),
            Self::Jks(entries) => {
                let encrypted = entries.iter().find_map(|entry| entry.encrypted_key).ok_or_else(missing)?;
                java_store::decrypt_key(encrypted, password).ok_or_else(wrong_password)
            }
            Self::Pem(blocks) => {
                let block = blocks.iter().find(|block| block.label.ends_with("PRIVATE KEY")).ok_or_else(missing)?;
                let key = match &block.dek_info {
                    Some(dek_info) => decrypt_traditional(dek_info, &block.der, password),
                    None if block.label.starts_with("ENCRYPTED") => decrypt_pkcs8(&block.der, password),
                    None => Ok(block.der.clone()),
                };
                key.map_err(|error| match error {
                    DecryptError::WrongPassword => wrong_password(),
                    DecryptError::Unsupported => source
                        .error("uses an unsupported encryption; convert the key with: openssl pkcs8 -topk8 -v2 aes256"),
                })
            }
        }
    }

    /// Returns the certificates that may belong to the first key's chain.
    fn chain(&self) -> Vec<&[u8]> {
        match self {
            Self::Pem(blocks) => pem_certificates(blocks).map(|(certificate, _)| certificate).collect(),
            Self::Pkcs12(archive) => archive.certs.iter().map(|bag| bag.cert.as_der()).collect(),
            Self::Jks(entries) => {
                let entry = entries.iter().find(|entry| entry.encrypted_key.is_some());
                entry.map(|entry| entry.certificates.clone()).unwrap_or_default()
            }
        }
    }

    /// Returns the trusted certificates. As in Java, these include a key's certificate but not the rest of its chain.
    fn trusted(&self) -> Vec<&[u8]> {
        match self {
            Self::Pkcs12(archive) if !archive.keys.is_empty() => {
                let trusted = archive.certs.iter().filter(|bag| bag.trusted || bag.local_key_id.is_some());
                trusted.map(|bag| bag.cert.as_der()).collect()
            }
            Self::Pem(_) | Self::Pkcs12(_) => self.chain(),
            Self::Jks(entries) => entries.iter().filter_map(|entry| entry.certificates.first().copied()).collect(),
        }
    }
}

/// Returns the certificates, each with its [`trust_settings`].
fn pem_certificates(blocks: &[pem::Block]) -> impl Iterator<Item = (&[u8], &[u8])> {
    blocks.iter().filter(|block| block.label.ends_with("CERTIFICATE")).map(|block| match &*block.label {
        "TRUSTED CERTIFICATE" => trust_settings::split(&block.der),
        _ => (&block.der[..], &[][..]),
    })
}

type Parsed<'a> = (&'a [u8], X509Certificate<'a>);

fn parse_all<'a>(source: &Source, certificates: Vec<&'a [u8]>) -> Result<Vec<Parsed<'a>>, TlsError> {
    if certificates.is_empty() {
        return Err(source.error("contains no certificate"));
    }
    let parsed: Option<_> = certificates.into_iter().map(|der| Some((der, parse(der)?))).collect();
    parsed.ok_or_else(|| source.error("contains a malformed certificate"))
}

fn owned(certificates: Vec<Parsed<'_>>) -> Certificates {
    certificates.into_iter().map(|(der, _)| der.to_vec().into()).collect()
}

/// Loads the private key and its chain, if configured.
pub(super) fn identity(inputs: &Inputs) -> Result<Option<Arc<CertifiedKey>>, TlsError> {
    let Some(mut source) = inputs.source(KEY) else {
        let reason = "has no private key; set ssl.key.location or ssl.keystore.key";
        return inputs.source(CHAIN).map_or(Ok(None), |chain| Err(chain.error(reason)));
    };
    let mut store = Store::open(inputs, source, KEY_STORE_PASSWORD)?;
    let key = PrivateKeyDer::try_from(store.key(inputs, source)?).ok().and_then(|key| any_supported_type(&key).ok());
    let key = key.ok_or_else(|| {
        source.error("has an unusable private key; use RSA (2048 to 8192 bits), ECDSA (P-256, P-384, P-521) or Ed25519")
    })?;
    let is_complete = source.key == "ssl.keystore.location" && !store.chain().is_empty();
    if let Some(chain) = inputs.source(CHAIN).filter(|_| !is_complete) {
        (source, store) = (chain, Store::open(inputs, chain, KEY_STORE_PASSWORD)?);
    }
    let mut others = parse_all(source, store.chain())?;
    let public_key = key.public_key();
    let leaf = others.iter().position(|(_, parsed)| Some(parsed.public_key().raw) == public_key.as_deref());
    let leaf = leaf.ok_or_else(|| source.error("contains no certificate that matches the private key"))?;
    let mut chain = vec![others.remove(leaf)];
    // Stores list certificates in any order, and may contain unrelated ones.
    while let Some(issuer) = others.iter().position(|(der, parsed)| {
        chain.iter().any(|(_, child)| child.issuer().to_string().eq_ignore_ascii_case(&parsed.subject().to_string()))
            && chain.iter().all(|(included, _)| included != der)
    }) {
        chain.push(others.remove(issuer));
    }
    Ok(Some(Arc::new(CertifiedKey::new(owned(chain), key))))
}

/// Loads the certificates that are trusted to verify `peers`, if configured.
pub(super) fn trusted(inputs: &Inputs, peers: Peers) -> Result<Option<Certificates>, TlsError> {
    let Some(source) = inputs.source(TRUST) else { return Ok(None) };
    let store = Store::open(inputs, source, TRUST_STORE_PASSWORD)?;
    let mut trusted = parse_all(source, store.trusted())?;
    if let Store::Pem(blocks) = &store {
        for (certificate, settings) in pem_certificates(blocks) {
            let is_allowed = trust_settings::allows(settings, peers);
            if !is_allowed.ok_or_else(|| source.error("contains a certificate with malformed trust settings"))? {
                trusted.retain(|(der, _)| *der != certificate);
            }
        }
    }
    Ok(Some(owned(trusted)))
}
