//! A client's security settings: Kafka's `security.protocol` with its `ssl.*` and `sasl.*` properties.

mod authenticate;
mod session;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use authenticate::RequestChannel;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
pub use session::Renewal;

use crate::sasl::iam::OpenAwsKeys;
use crate::sasl::{ClientCredentials, SaslError};
use crate::tls::{ClientTls, TlsError};
use crate::{Properties, properties, providers};

/// Why a client's security settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ClientSecurityError {
    /// The properties file cannot be read or parsed.
    #[error("cannot read the client properties in {path}: {reason}")]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// `security.protocol` has an unknown value.
    #[error("security.protocol: {0:?} is not PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")]
    Protocol(String),
    /// An `ssl.*` setting is wrong.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A `sasl.*` setting is wrong.
    #[error(transparent)]
    Sasl(#[from] SaslError),
}

/// How a client encrypts and authenticates its connections. The default is plaintext.
#[derive(Debug, Default)]
pub struct ClientSecurity {
    tls: Option<ClientTls>,
    sasl: Option<ClientCredentials>,
}

impl ClientSecurity {
    /// Loads the stores and credentials that `security.protocol` needs, and ignores other properties. Blocks.
    ///
    /// # Errors
    /// See [`ClientSecurityError`].
    pub fn new(properties: &Properties) -> Result<Self, ClientSecurityError> {
        Self::load(properties, || ClientCredentials::new(properties))
    }

    /// Like [`Self::new`], for a client that may log in to Amazon MSK with IAM. Only such a login calls `open`.
    ///
    /// # Errors
    /// See [`ClientSecurityError`].
    pub fn with_aws(properties: &Properties, open: OpenAwsKeys<'_>) -> Result<Self, ClientSecurityError> {
        Self::load(properties, || ClientCredentials::with_aws(properties, open))
    }

    fn load(
        properties: &Properties,
        credentials: impl FnOnce() -> Result<ClientCredentials, SaslError>,
    ) -> Result<Self, ClientSecurityError> {
        let protocol = properties.get("security.protocol").map_or("PLAINTEXT", |name| name.trim());
        let (has_tls, has_sasl) = match protocol.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => return Err(ClientSecurityError::Protocol(protocol.to_owned())),
        };
        Ok(Self {
            tls: has_tls.then(|| ClientTls::new(properties)).transpose()?,
            sasl: has_sasl.then(credentials).transpose()?,
        })
    }

    /// Loads the settings of a `--command-config` file. Blocks.
    ///
    /// # Errors
    /// See [`ClientSecurityError`].
    pub fn from_file(path: &Path) -> Result<Self, ClientSecurityError> {
        Self::new(&read_properties(path)?)
    }

    /// Reads the TLS stores again and returns whether they changed. Blocks.
    ///
    /// # Errors
    /// Fails if a store is unusable; the previous ones then stay in use.
    pub fn reload(&self) -> Result<bool, ClientSecurityError> {
        Ok(self.tls.as_ref().map_or(Ok(false), ClientTls::reload)?)
    }

    /// Returns the TLS config and server name for a connection to `host`, or `None` without TLS.
    ///
    /// # Errors
    /// Fails if `host` is neither a DNS name nor an IP address.
    pub fn tls_for(&self, host: &str) -> io::Result<Option<(Arc<ClientConfig>, ServerName<'static>)>> {
        let Some(tls) = &self.tls else { return Ok(None) };
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is not a valid TLS server name"))
        })?;
        Ok(Some((tls.config(), name)))
    }
}

/// Reads a client properties file and resolves its `config.providers` variables. Blocks.
///
/// # Errors
/// Fails if the file is unreadable, malformed or too large.
pub(crate) fn read_properties(path: &Path) -> Result<Properties, ClientSecurityError> {
    let read = || -> Result<Properties, Box<dyn std::error::Error>> {
        let mut properties = properties::parse(&providers::read_file(path)?)?;
        providers::resolve(&mut properties)?;
        Ok(properties)
    };
    read().map_err(|error| ClientSecurityError::File { path: path.to_owned(), reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> Result<ClientSecurity, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        io::Write::write_all(&mut file.as_file(), text.as_bytes()).unwrap();
        ClientSecurity::from_file(file.path()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_protocol_selects_the_settings_that_are_read() {
        let unused = load("ssl.truststore.location=/missing\nacks=all").unwrap();
        assert!(unused.tls.is_none() && unused.sasl.is_none());
        assert!(load("security.protocol=SSL\nssl.truststore.location=/missing").unwrap_err().contains("/missing"));
        assert!(load("security.protocol=TLS").unwrap_err().contains("\"TLS\" is not PLAINTEXT"));
    }

    #[test]
    fn debug_output_has_no_password() {
        let text =
            "security.protocol=sasl_plaintext \r\nsasl.mechanism=PLAIN\r\nsasl.username=app\r\nsasl.password=s3cret";
        let security = load(text).unwrap();
        assert!(security.sasl.is_some() && !format!("{security:?}").contains("s3cret"));
    }
}
