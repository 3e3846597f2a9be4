//! The private key and certificate chain of TLS listeners.
//!
//! A keystore file is reloaded when it changes, so certificates can be renewed without a restart. Open connections are
//! unaffected.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_util::sync::CancellationToken;

use super::Secret;
use crate::runtime::threads::offload::Offload;

/// How often the file is checked for changes.
const RELOAD_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The source of the PEM key and certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyStore {
    /// `ssl.keystore.location`: both in one file.
    File(PathBuf),
    /// `ssl.keystore.key` and `ssl.keystore.certificate.chain`, concatenated.
    Text(Secret),
}

/// Why the keystore could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The file cannot be read.
    #[error("ssl.keystore.location: {path} cannot be read: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The contents are not valid PEM.
    #[error(
        "ssl.keystore: {0}. The keystore must contain an unencrypted private key and its certificate chain in PEM \
     format"
    )]
    Pem(rustls::pki_types::pem::Error),
    /// The key and the certificate do not match, or their type is unsupported.
    #[error("ssl.keystore: {0}")]
    Key(#[from] rustls::Error),
}

/// The current server certificate and its source.
#[derive(Debug)]
pub(crate) struct CertResolver {
    store: KeyStore,
    provider: Arc<CryptoProvider>,
    state: Mutex<(Arc<CertifiedKey>, Option<SystemTime>)>,
}

impl ResolvesServerCert for CertResolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.state.lock().0))
    }
}

impl CertResolver {
    /// Loads the key and certificates. Blocks.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub(crate) fn read(store: KeyStore) -> Result<Arc<Self>, TlsError> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let state = Mutex::new((read(&store, &provider)?, changed_at(&store)));
        Ok(Arc::new(Self { store, provider, state }))
    }

    /// Builds the listeners' TLS config, for TLS 1.2 and 1.3.
    ///
    /// # Errors
    /// Fails if the crypto provider does not support these versions.
    pub(crate) fn server_config(self: &Arc<Self>) -> Result<Arc<ServerConfig>, TlsError> {
        let config = ServerConfig::builder_with_provider(Arc::clone(&self.provider));
        let config = config.with_safe_default_protocol_versions()?.with_no_client_auth();
        Ok(Arc::new(config.with_cert_resolver(Arc::<Self>::clone(self))))
    }

    /// Reloads the file whenever it changes. On failure, logs the error and keeps the previous certificates.
    pub(crate) async fn watch_keystore(self: Arc<Self>, offload: Offload, cancel: CancellationToken) {
        while cancel.run_until_cancelled(tokio::time::sleep(RELOAD_CHECK_INTERVAL)).await.is_some() {
            let resolver = Arc::clone(&self);
            offload.run(move || resolver.reload_if_changed()).await;
        }
    }

    fn reload_if_changed(&self) {
        let changed = changed_at(&self.store);
        if changed.is_none() || changed == self.state.lock().1 {
            return;
        }
        match read(&self.store, &self.provider) {
            Ok(key) => {
                tracing::info!("reloaded TLS certificates");
                *self.state.lock() = (key, changed);
            }
            Err(error) => {
                tracing::error!(%error, "failed to reload TLS certificates; keeping the previous ones");
                self.state.lock().1 = changed;
            }
        }
    }
}

fn changed_at(store: &KeyStore) -> Option<SystemTime> {
    let KeyStore::File(path) = store else { return None };
    fs::metadata(path).and_then(|file| file.modified()).ok()
}

fn read(store: &KeyStore, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, TlsError> {
    let pem = match store {
        KeyStore::File(path) => {
            fs::read_to_string(path).map_err(|source| TlsError::Read { path: path.clone(), source })?
        }
        KeyStore::Text(Secret(text)) => text.clone(),
    };
    let certificates =
        CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>().map_err(TlsError::Pem)?;
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(TlsError::Pem)?;
    Ok(Arc::new(CertifiedKey::from_der(certificates, key, provider)?))
}
