//! A JWKS or token endpoint: an HTTP URL or a file.

use std::sync::Arc;
use std::time::Duration;

use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::excerpt;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::{MAX_DOCUMENT_BYTES, SaslError, parsed, read_text, setting};

/// The default for connecting and for reading. Together they fit into a connection's ten seconds to authenticate.
const TIMEOUT_MS: u32 = 4_000;

pub(super) enum Endpoint {
    File(String),
    Http { key: &'static str, url: String, agent: ureq::Agent },
}

impl Endpoint {
    /// Reads the URL in the setting `key`. As in Kafka, the trust store is in the options of the login module.
    pub(super) fn new(properties: &Properties, key: &'static str, module: &LoginModule) -> Result<Self, SaslError> {
        let url = setting(properties, key).unwrap_or_default();
        let mut config = ureq::Agent::config_builder().http_status_as_error(false).proxy(None).max_idle_connections(0);
        match url.split_once(':') {
            Some(("file", path)) => return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).replace("%20", " "))),
            Some(("https", _)) => config = config.https_only(true),
            Some(("http", _)) => {}
            _ => return Err(SaslError::Config(format!("OAUTHBEARER needs an https:, http: or file: URL in {key}"))),
        }
        let mut trust = module.options.clone();
        if let Some(path) = setting(properties, "https.ca.location") {
            trust.insert("ssl.truststore.location".to_owned(), path.to_owned());
        }
        let roots = match crate::tls::trusted_certificates(&trust) {
            Ok(roots) => roots.iter().map(|root| Certificate::from_der(root).to_owned()).collect(),
            Err(error) if url.starts_with("https") => return Err(SaslError::Config(format!("{key}: {error}"))),
            Err(_) => Vec::new(),
        };
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .root_certs(RootCerts::new_with_certs(&roots));
        let timeout = |key| parsed(properties, key, TIMEOUT_MS).map(|ms| Duration::from_millis(ms.into()));
        let (connect, read) = (timeout("sasl.login.connect.timeout.ms")?, timeout("sasl.login.read.timeout.ms")?);
        let config = config.tls_config(tls.build()).timeout_connect(Some(connect)).timeout_global(Some(connect + read));
        Ok(Self::Http { key, url: url.to_owned(), agent: config.build().into() })
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    /// Returns the file or the response body. The request is a GET, or a POST of `form`. Blocks.
    pub(super) fn read(&self, form: Option<&Form>) -> Result<String, SaslError> {
        let (key, url, agent) = match self {
            Self::File(path) => return read_text(path),
            Self::Http { key, url, agent } => (key, url, agent),
        };
        let response = match form {
            Some(form) => {
                let request = agent.post(url).header("Accept", "application/json");
                request.header("Authorization", &form.authorization).send_form(form.fields.iter().cloned())
            }
            None => agent.get(url).call(),
        };
        let unavailable = |error| SaslError::Unavailable(format!("the request to {key} failed: {error}"));
        let mut response = response.map_err(unavailable)?;
        let body = response.body_mut().with_config().limit(MAX_DOCUMENT_BYTES).read_to_string().map_err(unavailable)?;
        let status = response.status();
        if status.is_success() {
            return Ok(body);
        }
        let error: serde_json::Value = serde_json::from_str(&body).unwrap_or_default();
        let code = error["error"].as_str().map(|code| format!(" ({})", excerpt(code))).unwrap_or_default();
        let reason = format!("{key} returned HTTP {status}{code}");
        Err(match status.as_u16() {
            400..=403 if form.is_some() => SaslError::Rejected(reason),
            _ => SaslError::Unavailable(reason),
        })
    }
}

/// A request to a token endpoint.
pub(super) struct Form {
    pub(super) authorization: String,
    pub(super) fields: Vec<(&'static str, String)>,
}
