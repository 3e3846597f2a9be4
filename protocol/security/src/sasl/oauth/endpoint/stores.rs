//! The TLS settings for a provider. Each request uses the current content of the files that they name.

use std::time::Duration;

use parking_lot::Mutex;
use rustls::ClientConfig;

use crate::Properties;
use crate::sasl::SaslError;
use crate::sasl::renewal::{Credential, Description, Renewed, Source, Timing};
use crate::tls::{https_config, trusted_certificates};

/// How often the files are checked between requests.
const INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Stores(Inner);

enum Inner {
    Fixed(Box<ClientConfig>),
    Files(Renewed<Files>),
}

struct Files {
    key: &'static str,
    ssl: Properties,
    config: Mutex<Option<ClientConfig>>,
}

fn build(key: &str, ssl: &Properties) -> Result<ClientConfig, SaslError> {
    let config = trusted_certificates(ssl).and_then(|trusted| https_config(ssl, trusted));
    config.map_err(|error| SaslError::Config(format!("{key}: {error}")))
}

impl Source for Files {
    fn renew(&self) -> Result<Duration, SaslError> {
        let config = build(self.key, &self.ssl)?;
        *self.config.lock() = Some(config);
        Ok(INTERVAL)
    }
}

impl Stores {
    /// Reads the `ssl.*` settings for the URL in the setting `key`.
    pub(super) fn new(key: &'static str, ssl: Properties, is_https: bool) -> Result<Self, SaslError> {
        if is_https && ssl.keys().any(|name| name.ends_with(".location")) {
            let description = Description {
                credential: Credential::ProviderStores,
                name: format!("the TLS stores for {key}"),
                settings: format!("{ssl:?}"),
                timing: Timing::FILE,
            };
            let files = Renewed::new(description, Files { key, ssl, config: Mutex::default() })?;
            files.load()?;
            return Ok(Self(Inner::Files(files)));
        }
        let config = match build(key, &ssl) {
            // Only a redirect would need these settings.
            Err(error) if !is_https => https_config(&Properties::new(), Vec::new()).or(Err(error)),
            config => config,
        };
        Ok(Self(Inner::Fixed(Box::new(config?))))
    }

    /// Returns the last usable settings. Blocks.
    pub(super) fn current(&self) -> Result<ClientConfig, SaslError> {
        match &self.0 {
            Inner::Fixed(config) => Ok(ClientConfig::clone(config)),
            Inner::Files(files) => {
                files.reread();
                files.obtain_blocking(|files| files.config.lock().clone())
            }
        }
    }
}
