//! Selects protocol versions and cipher suites.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::TlsError;
use super::inputs::Inputs;

pub(super) const PROTOCOLS: &str = "ssl.enabled.protocols";
pub(super) const CIPHER_SUITES: &str = "ssl.cipher.suites";

type Versions = Vec<&'static SupportedProtocolVersion>;

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ':', ' ']).map(str::trim).filter(|item| !item.is_empty())
}

/// Returns the enabled versions.
pub(super) fn versions(inputs: &Inputs) -> Result<Versions, TlsError> {
    let mut versions = Vec::new();
    for name in items(inputs.get(PROTOCOLS).unwrap_or("TLSv1.2,TLSv1.3")) {
        match name {
            "TLSv1.3" => versions.push(&TLS13),
            "TLSv1.2" => versions.push(&TLS12),
            // Old configurations list these. Java disables them too.
            "TLSv1.1" | "TLSv1" | "SSLv3" | "SSLv2Hello" => {}
            _ => return Err(TlsError::new(PROTOCOLS, format_args!("{name:?} is unknown; use TLSv1.2 or TLSv1.3"))),
        }
    }
    if versions.is_empty() {
        return Err(TlsError::new(PROTOCOLS, "must include TLSv1.2 or TLSv1.3"));
    }
    Ok(versions)
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

fn openssl_name(suite: &SupportedCipherSuite) -> String {
    let edits = [("TLS_", ""), ("WITH_", ""), ("AES_", "AES"), ("POLY1305_SHA256", "POLY1305"), ("_", "-")];
    edits.iter().fold(java_name(suite), |name, (from, to)| name.replace(from, to))
}

/// Returns a provider with the enabled cipher suites, and removes the versions that are left without one.
pub(super) fn provider(inputs: &Inputs, versions: &mut Versions) -> Result<Arc<CryptoProvider>, TlsError> {
    let provider = aws_lc_rs::default_provider();
    let Some(list) = inputs.get(CIPHER_SUITES) else { return Ok(Arc::new(provider)) };
    let supported = || provider.cipher_suites.iter();
    let mut cipher_suites: Vec<SupportedCipherSuite> = Vec::new();
    for name in items(list) {
        match supported().find(|suite| name == java_name(suite) || name == openssl_name(suite)) {
            Some(suite) => cipher_suites.push(*suite),
            None => tracing::warn!(suite = name, "ignoring an unsupported entry of {CIPHER_SUITES}"),
        }
    }
    // OpenSSL's cipher lists do not apply to TLS 1.3.
    if !cipher_suites.is_empty() && !list.contains("TLS_") {
        cipher_suites.extend(supported().filter(|suite| suite.version() == &TLS13));
    }
    if !cipher_suites.iter().any(|suite| versions.contains(&suite.version())) {
        let usable: Vec<_> = supported().filter(|suite| versions.contains(&suite.version())).map(java_name).collect();
        return Err(TlsError::new(CIPHER_SUITES, format_args!("must include one of {}", usable.join(", "))));
    }
    versions.retain(|version| cipher_suites.iter().any(|suite| suite.version() == *version));
    Ok(Arc::new(CryptoProvider { cipher_suites, ..provider }))
}
