//! Judges a client's certificate chain as Java's PKIX trust manager does. docs/reference/compatibility.md lists the
//! differences.
//!
//! webpki builds the path and checks signatures, validity, the issuers' basic constraints and critical extensions. It
//! applies the rules of the web to a few extensions, and has no setting for that. It therefore gets copies in which
//! those extensions are masked, and this module checks them.
//!
//! Invariant: a signature and the masked extensions are checked on the same certificate, which [`Chain::original`]
//! returns.

use std::sync::Arc;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, TrustAnchor, UnixTime,
};
use rustls::{CertificateError, Error, OtherError};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::name_constraints::{Names, permits};
use super::store;
use super::trust::{Trust, may_sign_certificates, parse};

/// The last arcs of extensions under id-ce (2.5.29).
const BASIC_CONSTRAINTS: u8 = 19;
const NAME_CONSTRAINTS: u8 = 30;
const CERTIFICATE_POLICIES: u8 = 32;
const POLICY_MAPPINGS: u8 = 33;
const EXTENDED_KEY_USAGE: u8 = 37;
const INHIBIT_ANY_POLICY: u8 = 54;
const UNASSIGNED: u8 = 127;
/// Masked in all certificates. Java ignores an issuer's extended key usage, and demands no policy by itself.
const MASKED: [u8; 5] =
    [NAME_CONSTRAINTS, CERTIFICATE_POLICIES, POLICY_MAPPINGS, EXTENDED_KEY_USAGE, INHIBIT_ANY_POLICY];

/// Why Java refuses a chain that webpki accepts.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the certificate's key usage lacks digitalSignature")]
    KeyUsageLacksDigitalSignature,
    #[error("the certificate's extended key usage lacks clientAuth")]
    ExtendedKeyUsageLacksClientAuth,
    #[error("the certificate's Netscape type lacks client")]
    NetscapeTypeLacksClient,
}

/// A certificate that the client sent, and its copy for webpki.
#[derive(Debug)]
struct Presented<'a> {
    original: X509Certificate<'a>,
    masked: CertificateDer<'static>,
    /// The part of `masked` that a signature covers.
    masked_tbs: Vec<u8>,
}

impl<'a> Presented<'a> {
    /// Renames extensions to an unassigned id and makes them non-critical. No length changes.
    fn new(der: &'a [u8], is_leaf: bool) -> Option<Self> {
        let original = store::parse(der)?;
        let mut masked = der.to_vec();
        for extension in original.extensions() {
            let [0x55, 0x1d, arc] = extension.oid.as_bytes() else { continue };
            if !(MASKED.contains(arc) || is_leaf && *arc == BASIC_CONSTRAINTS) {
                continue;
            }
            // The parsed id borrows from `der`.
            let at = std::ptr::from_ref(arc).addr().checked_sub(der.as_ptr().addr())?;
            match masked.get_mut(at..)? {
                [arc, 0x01, 0x01, critical, ..] => (*arc, *critical) = (UNASSIGNED, 0),
                [arc, ..] => *arc = UNASSIGNED,
                [] => return None,
            }
        }
        let masked_tbs = store::parse(&masked)?.tbs_certificate.as_ref().to_vec();
        Some(Self { original, masked: masked.into(), masked_tbs })
    }
}

/// The client's own certificate, and then the others that it sent.
#[derive(Debug)]
struct Chain<'a>(Vec<Presented<'a>>);

impl<'a> Chain<'a> {
    /// Returns the certificate for which webpki sees these signed bytes. Of several, the first counts.
    fn original(&self, masked_tbs: &[u8]) -> Option<&X509Certificate<'a>> {
        self.0.iter().find(|presented| presented.masked_tbs == masked_tbs).map(|presented| &presented.original)
    }

    /// Checks the issuers' key usage and name constraints in a path whose signatures are valid.
    fn check_path(&self, path: &VerifiedPath<'_>, trust: &Trust) -> Result<(), webpki::Error> {
        let mut below = Vec::new();
        for der in std::iter::once(path.end_entity().der()).chain(path.intermediate_certificates().map(|it| it.der())) {
            let presented = self.0.iter().find(|presented| presented.masked == der);
            let certificate = presented.and_then(|it| self.original(&it.masked_tbs)).ok_or(webpki::Error::BadDer)?;
            if !below.is_empty() && !may_sign_certificates(certificate) {
                return Err(webpki::Error::EndEntityUsedAsCa);
            }
            if !permits(certificate, &below, Names::All) {
                return Err(webpki::Error::NameConstraintViolation);
            }
            // Constraints do not apply to a CA's certificate for its own new key.
            if below.is_empty() || certificate.subject().as_raw() != certificate.issuer().as_raw() {
                below.push(certificate);
            }
        }
        let mut anchors = trust.certificates_of(path.anchor());
        let is_permitted = anchors.any(|anchor| permits(&anchor, &below, Names::Declared));
        is_permitted.then_some(()).ok_or(webpki::Error::NameConstraintViolation)
    }
}

/// A signature algorithm that verifies the original of the masked bytes that it is given.
#[derive(Debug)]
struct OverOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    chain: &'a Chain<'a>,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], masked_tbs: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let original = self.chain.original(masked_tbs).ok_or(InvalidSignature)?;
        self.algorithm.verify_signature(key, original.tbs_certificate.as_ref(), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

/// Verifies that a client's certificate leads to a trusted CA and may authenticate a client.
pub(super) fn verify(trust: &Trust, der: &[u8], issuers: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
    let leaf = Presented::new(der, true).ok_or(CertificateError::BadEncoding)?;
    let others = issuers.iter().filter_map(|der| Presented::new(der, false));
    let chain = Chain(std::iter::once(leaf).chain(others).collect());
    let masked: Vec<_> = chain.0.iter().map(|presented| presented.masked.clone()).collect();
    let (leaf, others) = masked.split_first().ok_or(Error::NoCertificatesPresented)?;
    let adapters: Vec<_> =
        trust.algorithms.all.iter().map(|algorithm| OverOriginal { algorithm: *algorithm, chain: &chain }).collect();
    let algorithms: Vec<&dyn SignatureVerificationAlgorithm> = adapters.iter().map(|it| it as _).collect();
    let anchors = trust.roots.roots.iter().map(|root| TrustAnchor {
        subject: root.subject.as_ref().into(),
        subject_public_key_info: root.subject_public_key_info.as_ref().into(),
        name_constraints: None,
    });
    let anchors = anchors.collect::<Vec<_>>();
    let leaf = EndEntityCert::try_from(leaf).map_err(tls_error)?;
    let check_path = |path: &VerifiedPath<'_>| chain.check_path(path, trust);
    leaf.verify_for_usage(&algorithms, &anchors, others, now, KeyUsage::client_auth(), None, Some(&check_path))
        .map_err(tls_error)?;
    check_purpose(&parse(der)?).map_err(other)
}

fn check_purpose(leaf: &X509Certificate<'_>) -> Result<(), Refusal> {
    if !leaf.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.digital_signature())) {
        return Err(Refusal::KeyUsageLacksDigitalSignature);
    }
    if !leaf.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.client_auth || it.value.any)) {
        return Err(Refusal::ExtendedKeyUsageLacksClientAuth);
    }
    let mut extensions = leaf.extensions().iter().map(|extension| extension.parsed_extension());
    if extensions.any(|extension| matches!(extension, ParsedExtension::NSCertType(kind) if !kind.ssl_client())) {
        return Err(Refusal::NetscapeTypeLacksClient);
    }
    Ok(())
}

fn other(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    CertificateError::Other(OtherError(Arc::new(error))).into()
}

/// Keeps apart the errors that have a TLS alert of their own.
fn tls_error(error: webpki::Error) -> Error {
    use webpki::Error as Pki;
    Error::InvalidCertificate(match error {
        Pki::BadDer | Pki::BadDerTime | Pki::TrailingData(_) => CertificateError::BadEncoding,
        Pki::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        Pki::CertNotValidYet { time, not_before } => CertificateError::NotValidYetContext { time, not_before },
        Pki::InvalidCertValidity => CertificateError::Expired,
        Pki::UnknownIssuer => CertificateError::UnknownIssuer,
        Pki::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        error => return other(error),
    })
}

#[cfg(test)]
mod tests;
