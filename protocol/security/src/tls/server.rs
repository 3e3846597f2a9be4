//! The server side of TLS.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{
    ClientConnection, Connection, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, ServerConnection,
    SignatureScheme,
};

use super::expiries::Expiries;
use super::inputs::{Inputs, Reloadable};
use super::principal_rules::RULES;
use super::store::Certificates;
use super::trust::Trust;
use super::trust_settings::Peers;
use super::{ClientTls, Expiry, PrincipalRules, TlsError, client_chain, distinguished_name, protocols, store};
use crate::Properties;

/// Above this size the server names no issuers to clients. Java rejects handshake messages over 32 KiB.
const MAX_ISSUER_BYTES: usize = 30_000;

/// The TLS settings of a listener.
#[derive(Debug)]
pub struct ServerTls(Reloadable<Context>);

struct Context {
    config: Arc<ServerConfig>,
    expiries: Expiries,
    subject: Option<String>,
    alternative_names: BTreeSet<String>,
    rules: PrincipalRules,
}

impl ServerTls {
    /// Reads the `ssl.*` settings and the files they name. Blocks.
    ///
    /// # Errors
    /// Names the setting that is wrong.
    pub fn new(properties: &Properties) -> Result<Self, TlsError> {
        Reloadable::new(properties, Inputs::read, build).map(Self)
    }

    /// Returns the configuration for the next connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.0.current().config.clone()
    }

    #[cfg(test)]
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        self.0.reload(None)
    }

    /// Reads the files again, with settings that may be new, and returns whether they changed. Blocks.
    ///
    /// # Errors
    /// Fails for as long as the files are unusable. The last valid configuration stays in use.
    pub fn update(&self, properties: &Properties) -> Result<bool, TlsError> {
        self.0.reload(Some(properties))
    }

    /// Returns when the certificates in use expire.
    pub fn expiry(&self) -> Expiry {
        self.0.current().expiries.at(UnixTime::now())
    }

    /// Returns the distinguished name of this side's certificate.
    pub fn subject(&self) -> Option<String> {
        self.0.current().subject.clone()
    }

    /// Returns the subject alternative names of the server's certificate.
    pub fn alternative_names(&self) -> BTreeSet<String> {
        self.0.current().alternative_names.clone()
    }

    /// Returns the user name for a client's verified chain, or `None` if the client sent no certificate.
    ///
    /// # Errors
    /// Fails if no mapping rule applies.
    pub fn principal(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<Option<String>, TlsError> {
        let Some([der, ..]) = chain else { return Ok(None) };
        let subject =
            distinguished_name::subject(der).ok_or_else(|| TlsError::new(RULES, "the subject is malformed"))?;
        let name = self.0.current().rules.apply(&subject);
        name.map(Some).ok_or_else(|| TlsError::new(RULES, format_args!("no rule applies to {subject}")))
    }

    /// Runs a handshake in memory with a client that connects to `host`, and returns the server's side of it.
    ///
    /// # Errors
    /// Returns the error of the side that rejects the other.
    pub fn try_handshake(&self, client: &ClientTls, host: &str) -> Result<Connection, Error> {
        let host = host.to_owned().try_into().map_err(|_| Error::UnsupportedNameType)?;
        handshake(ClientConnection::new(client.config(), host)?.into(), ServerConnection::new(self.config())?.into())
    }
}

pub(super) fn handshake(mut client: Connection, mut server: Connection) -> Result<Connection, Error> {
    while client.wants_write() {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
    }
    if server.is_handshaking() { Err(Error::HandshakeNotComplete) } else { Ok(server) }
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::General(error.to_string());
    let mut records = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut records).map_err(failed)?;
    }
    let mut unread = &records[..];
    while !unread.is_empty() {
        to.read_tls(&mut unread).map_err(failed)?;
        to.process_new_packets()?;
    }
    Ok(())
}

fn build(inputs: &Inputs) -> Result<Context, TlsError> {
    let rules = inputs.get(RULES).unwrap_or("DEFAULT").parse()?;
    let mut versions = protocols::versions(inputs)?;
    let provider = protocols::provider(inputs, &mut versions)?;
    let identity = store::identity(inputs)?.ok_or_else(|| {
        TlsError::new("ssl.keystore.location", "must name a file with the private key and certificate chain")
    })?;
    if !provider.cipher_suites.iter().any(|suite| suite.usable_for_signature_algorithm(identity.key.algorithm())) {
        let reason = format!("has no suite for the server's {:?} key", identity.key.algorithm());
        return Err(TlsError::new(protocols::CIPHER_SUITES, reason));
    }
    let chain = &identity.cert;
    let trusted = store::trusted(inputs, Peers::Clients)?;
    let subject = chain.first().and_then(|der| distinguished_name::subject(der));
    let leaf = chain.first().and_then(|der| store::parse(der));
    let alternative_names =
        leaf.iter().flat_map(distinguished_name::alternative_names).map(ToString::to_string).collect();
    let expiries = Expiries::new(chain, trusted.as_deref().unwrap_or_default());
    let verifier = verifier(inputs, trusted, chain, &provider)?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(|error| TlsError::new(protocols::PROTOCOLS, error))?
        .with_client_cert_verifier(verifier.clone())
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone())));
    config.ignore_client_order = inputs.get(protocols::CIPHER_SUITES).is_some();
    if verifier.offer_client_auth() {
        // A resumed session would outlive the client's certificate.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(Context { config: Arc::new(config), expiries, subject, alternative_names, rules })
}

fn verifier(
    inputs: &Inputs,
    trusted: Option<Certificates>,
    own_chain: &[CertificateDer<'static>],
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let key = "ssl.client.auth";
    let is_required = match inputs.get(key).unwrap_or("none").to_ascii_lowercase().as_str() {
        "none" => return Ok(WebPkiClientVerifier::no_client_auth()),
        "requested" => false,
        "required" => true,
        other => return Err(TlsError::new(key, format_args!("{other:?} is not required, requested or none"))),
    };
    // Java would fall back to the public CAs, which issue certificates to anyone.
    let trusted = trusted.unwrap_or_else(|| {
        tracing::warn!(
            "ssl.client.auth is set without ssl.truststore.location; trusting only the server's certificate"
        );
        own_chain.iter().take(1).cloned().collect()
    });
    let trust = Trust::new(trusted, provider);
    let mut issuers = trust.issuers();
    if issuers.iter().map(|name| name.as_ref().len() + 2).sum::<usize>() > MAX_ISSUER_BYTES {
        issuers.clear();
    }
    Ok(Arc::new(Verifier { trust, issuers, is_required }))
}

#[derive(Debug)]
struct Verifier {
    trust: Trust,
    issuers: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(der, now, || client_chain::verify(&self.trust, der, issuers, now))?;
        Ok(ClientCertVerified::assertion())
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
