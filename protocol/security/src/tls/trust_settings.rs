//! OpenSSL's `TRUSTED CERTIFICATE`: a certificate, followed by the purposes for which it is trusted or rejected.

use x509_parser::asn1_rs::{Any, Class, FromDer, Tag};

/// The encoded identifier of `anyExtendedKeyUsage`.
const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 0x25, 0];

/// Whose certificates a trust store verifies.
#[derive(Debug, Clone, Copy)]
pub(super) enum Peers {
    Servers,
    Clients,
}

impl Peers {
    /// Returns the encoded identifier of `serverAuth` or `clientAuth`.
    fn purpose(self) -> &'static [u8] {
        match self {
            Self::Servers => &[0x2b, 6, 1, 5, 5, 7, 3, 1],
            Self::Clients => &[0x2b, 6, 1, 5, 5, 7, 3, 2],
        }
    }
}

/// Splits the content of a block into the certificate and its settings, which may be empty.
pub(super) fn split(der: &[u8]) -> (&[u8], &[u8]) {
    let settings = Any::from_der(der).map_or(0, |(rest, _)| rest.len());
    der.split_at(der.len() - settings)
}

/// Returns whether the settings let the certificate verify `peers`, or `None` if they are malformed.
pub(super) fn allows(settings: &[u8], peers: Peers) -> Option<bool> {
    if settings.is_empty() {
        return Some(true);
    }
    let (_, settings) = Any::from_der(settings).ok()?;
    let has_purpose = |list: &Any<'_>| {
        Some(elements(list.data)?.iter().any(|purpose| [peers.purpose(), ANY_PURPOSE].contains(&purpose.data)))
    };
    let mut is_allowed = true;
    for field in elements(settings.data)? {
        match (field.class(), field.tag()) {
            // The trusted purposes, and the rejected ones.
            (Class::Universal, Tag::Sequence) => is_allowed &= has_purpose(&field)?,
            (Class::ContextSpecific, Tag(0)) => is_allowed &= !has_purpose(&field)?,
            _ => {}
        }
    }
    Some(is_allowed)
}

fn elements(mut content: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut found = Vec::new();
    while !content.is_empty() {
        let (rest, element) = Any::from_der(content).ok()?;
        found.push(element);
        content = rest;
    }
    Some(found)
}
