//! The client side of TLS.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS12;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use super::distinguished_name::has_dns_name;
use super::inputs::{Inputs, Reloadable};
use super::store::Certificates;
use super::trust::{Trust, is_unconstrained, parse};
use super::trust_settings::Peers;
use super::{TlsError, protocols, store};
use crate::Properties;

/// The TLS settings of outgoing connections. Without a trust store, the system's CAs are trusted.
#[derive(Debug)]
pub struct ClientTls(Reloadable<ClientConfig>);

impl ClientTls {
    /// Reads the `ssl.*` settings and the files they name. Blocks.
    ///
    /// # Errors
    /// Names the setting that is wrong.
    pub fn new(properties: &Properties) -> Result<Self, TlsError> {
        Reloadable::new(properties, Inputs::read_for_client, build).map(Self)
    }

    /// Returns the configuration for the next connection.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.0.current()
    }

    /// Reads the files again and returns whether they changed. Blocks.
    ///
    /// # Errors
    /// Fails for as long as the files are unusable. The last valid configuration stays in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        self.0.reload(None)
    }
}

/// Returns the certificates of the configured trust store, or else the system's CAs. Blocks.
///
/// # Errors
/// Names the setting that is wrong.
pub fn trusted_certificates(properties: &Properties) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let inputs = Inputs::read_for_client(properties)?;
    Ok(store::trusted(&inputs, Peers::Servers)?.unwrap_or(inputs.system))
}

/// Returns the configuration of HTTPS connections that trust `trusted`. The other `ssl.*` settings apply as they do to
/// a [`ClientTls`]. Blocks.
///
/// # Errors
/// Names the setting that is wrong.
pub fn https_config(properties: &Properties, trusted: Certificates) -> Result<ClientConfig, TlsError> {
    let inputs = Inputs::read(properties)?;
    configure(&inputs, store::identity(&inputs)?, |provider| Trust::with_any_issuer(trusted, provider))
}

fn build(inputs: &Inputs) -> Result<ClientConfig, TlsError> {
    let identity = store::identity(inputs)?;
    let trusted = store::trusted(inputs, Peers::Servers)?;
    let reason = match trusted {
        Some(_) => "has no certificate that is trusted for servers; see `openssl x509 -addtrust serverAuth`",
        None => "must be set, because the system has no CA certificates",
    };
    let trusted = trusted.unwrap_or_else(|| inputs.system.clone());
    if trusted.is_empty() && checks(inputs)? != Checks::Nothing {
        return Err(TlsError::new("ssl.truststore.location", reason));
    }
    configure(inputs, identity, |provider| Trust::new(trusted, provider))
}

fn configure(
    inputs: &Inputs,
    identity: Option<Arc<CertifiedKey>>,
    trust: impl FnOnce(&CryptoProvider) -> Trust,
) -> Result<ClientConfig, TlsError> {
    if inputs.get("ssl.crl.location").is_some() {
        return Err(TlsError::new("ssl.crl.location", "revocation lists are not supported; remove the setting"));
    }
    let mut versions = protocols::versions(inputs)?;
    if inputs.get("ssl.protocol") == Some("TLSv1.2") && versions.contains(&&TLS12) {
        versions = vec![&TLS12];
    }
    let provider = protocols::provider(inputs, &mut versions)?;
    let verifier = Arc::new(Verifier { trust: trust(&provider), checks: checks(inputs)? });
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(|error| TlsError::new(protocols::PROTOCOLS, error))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
        None => builder.with_no_client_auth(),
    };
    // A resumed session would outlive the server's certificate.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// What the client verifies about the server's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Checks {
    Nothing,
    Chain,
    ChainAndHost,
}

fn checks(inputs: &Inputs) -> Result<Checks, TlsError> {
    if inputs.get("enable.ssl.certificate.verification").is_some_and(|value| value.eq_ignore_ascii_case("false")) {
        return Ok(Checks::Nothing);
    }
    let key = "ssl.endpoint.identification.algorithm";
    match inputs.raw(key).unwrap_or("https").to_ascii_lowercase().as_str() {
        "https" => Ok(Checks::ChainAndHost),
        "" | "none" => Ok(Checks::Chain),
        other => Err(TlsError::new(key, format_args!("{other:?} is unknown; use https, or an empty value to disable"))),
    }
}

#[derive(Debug)]
struct Verifier {
    trust: Trust,
    checks: Checks,
}

impl Verifier {
    /// Checks the host name. As in Java, the common name stands in for missing DNS names.
    fn verify_host(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> Result<(), Error> {
        let server = parse(der)?;
        let has_alternative_names = !matches!(server.subject_alternative_name(), Ok(None));
        let is_dns = matches!(host, ServerName::DnsName(_));
        if has_alternative_names && (!is_dns || has_dns_name(&server)) {
            return verify_server_name(&ParsedCertificate::try_from(der)?, host);
        }
        // webpki does not apply name constraints to the common name.
        let unconstrained = self.trust.roots.roots.iter().all(|root| root.name_constraints.is_none())
            && issuers.iter().all(|issuer| parse(issuer).is_ok_and(|issuer| is_unconstrained(&issuer)));
        let name = server.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        let name = name.filter(|_| is_dns && unconstrained);
        if name.is_some_and(|name| matches_host(name, &host.to_str())) {
            return Ok(());
        }
        let presented = name.map(str::to_owned).into_iter().collect();
        Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into())
    }
}

fn matches_host(pattern: &str, host: &str) -> bool {
    match pattern.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => host.eq_ignore_ascii_case(pattern),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.checks != Checks::Nothing {
            let Trust { roots, algorithms, .. } = &self.trust;
            self.trust.verify(der, now, || {
                verify_server_cert_signed_by_trust_anchor(&der.try_into()?, roots, issuers, now, algorithms.all)
            })?;
        }
        if self.checks == Checks::ChainAndHost {
            self.verify_host(der, issuers, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
