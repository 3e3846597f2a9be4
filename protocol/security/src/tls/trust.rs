//! Decides whether a peer's certificate is trusted.
//!
//! webpki validates certification paths. Java also accepts two kinds of certificate that webpki rejects and that Kafka
//! installations commonly have:
//!
//! 1. A certificate that is itself in the trust store, such as a self-signed one.
//! 2. An X.509 version 1 certificate, which `openssl x509 -req` issued before OpenSSL 3.2. Here its issuer must be in
//!    the trust store.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime,
};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use super::rsa_pss;
use super::store::{self, Certificates};

/// The content of a trust store.
#[derive(Debug)]
pub(super) struct Trust {
    certificates: Certificates,
    /// The certificates that may issue others.
    pub(super) roots: Arc<RootCertStore>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    store::parse(der).ok_or(CertificateError::BadEncoding.into())
}

fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    let is_old_root = certificate.version() == X509Version::V1 && certificate.subject() == certificate.issuer();
    is_old_root || certificate.is_ca() && may_sign_certificates(certificate)
}

pub(super) fn may_sign_certificates(certificate: &X509Certificate<'_>) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

pub(super) fn is_unconstrained(certificate: &X509Certificate<'_>) -> bool {
    matches!(certificate.name_constraints(), Ok(None))
}

fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key().raw);
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

fn check_validity(certificate: &X509Certificate<'_>, time: UnixTime) -> Result<(), Error> {
    let unix = |at: ASN1Time| UnixTime::since_unix_epoch(Duration::from_secs(at.timestamp().try_into().unwrap_or(0)));
    let not_before = unix(certificate.validity().not_before);
    let not_after = unix(certificate.validity().not_after);
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after }.into());
    }
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before }.into());
    }
    Ok(())
}

impl Trust {
    pub(super) fn new(certificates: Certificates, provider: &CryptoProvider) -> Self {
        let mut roots = RootCertStore::empty();
        let authorities = certificates.iter().filter(|der| parse(der).is_ok_and(|parsed| is_authority(&parsed)));
        roots.add_parsable_certificates(authorities.cloned());
        let all = rsa_pss::certificate_algorithms();
        let algorithms = WebPkiSupportedAlgorithms { all, ..provider.signature_verification_algorithms };
        Self { certificates, roots: Arc::new(roots), algorithms }
    }

    /// Lets every trusted certificate issue others, even without a CA's extensions. Released HTTPS clients do so.
    pub(super) fn with_any_issuer(certificates: Certificates, provider: &CryptoProvider) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self { roots: Arc::new(roots), ..Self::new(certificates, provider) }
    }

    fn parsed(&self) -> impl Iterator<Item = X509Certificate<'_>> {
        self.certificates.iter().filter_map(|der| store::parse(der))
    }

    /// Returns the trusted CA certificates with the subject and key of an anchor.
    pub(super) fn certificates_of(&self, anchor: &TrustAnchor<'_>) -> impl Iterator<Item = X509Certificate<'_>> {
        let is_same = |other: TrustAnchor<'_>| {
            other.subject == anchor.subject && other.subject_public_key_info == anchor.subject_public_key_info
        };
        let same = self.certificates.iter().filter(move |der| webpki::anchor_from_trusted_cert(der).is_ok_and(is_same));
        same.filter_map(|der| store::parse(der)).filter(is_authority)
    }

    /// Returns the issuers of acceptable certificates. A Java client offers only a certificate from one of them.
    pub(super) fn issuers(&self) -> Vec<DistinguishedName> {
        let name = |trusted: X509Certificate<'_>| {
            if is_authority(&trusted) { trusted.subject() } else { trusted.issuer() }.as_raw().to_vec().into()
        };
        self.parsed().map(name).collect()
    }

    /// Verifies a peer's certificate, calling `verify_path` for all but the two special kinds.
    pub(super) fn verify(
        &self,
        der: &CertificateDer<'_>,
        now: UnixTime,
        verify_path: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let peer = parse(der)?;
        if self.certificates.contains(der) {
            return check_validity(&peer, now);
        }
        if peer.version() != X509Version::V1 || !peer.extensions().is_empty() {
            return verify_path();
        }
        let is_issuer = |trusted: X509Certificate<'_>| {
            trusted.subject().as_raw() == peer.issuer().as_raw()
                && is_authority(&trusted)
                && is_unconstrained(&trusted)
                && has_signed(&trusted, self.algorithms.all, peer.tbs_certificate.as_ref(), &peer.signature_value.data)
        };
        if self.parsed().any(is_issuer) {
            check_validity(&peer, now)
        } else {
            Err(CertificateError::UnknownIssuer.into())
        }
    }

    /// Verifies that the peer of a TLS 1.2 handshake has the certificate's private key.
    pub(super) fn verify_tls12(
        &self,
        message: &[u8],
        der: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let peer = parse(der)?;
        match self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme) {
            Some((_, algorithms)) if has_signed(&peer, algorithms, message, signed.signature()) => {
                Ok(HandshakeSignatureValid::assertion())
            }
            _ => Err(CertificateError::BadSignature.into()),
        }
    }

    /// Like [`Self::verify_tls12`], for TLS 1.3.
    pub(super) fn verify_tls13(
        &self,
        message: &[u8],
        der: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &parse(der)?.public_key().raw.into(), signed, &self.algorithms)
    }
}
