//! A JWKS or token endpoint: an HTTP URL or a file.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use reqwest::{Client, RequestBuilder, StatusCode};
use rustls::{ClientConfig, RootCertStore};

use super::excerpt;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::{MAX_DOCUMENT_BYTES, SaslError, parsed, read_text, setting};

/// The default for connecting and for reading. Together they fit into a connection's ten seconds to authenticate.
const TIMEOUT_MS: u32 = 4_000;

pub(super) enum Endpoint {
    File(String),
    Http { key: &'static str, url: String, client: Client },
}

impl Endpoint {
    /// Reads the URL in the setting `key`. As in Kafka, the trust store is in the options of the login module.
    pub(super) fn new(properties: &Properties, key: &'static str, module: &LoginModule) -> Result<Self, SaslError> {
        let url = setting(properties, key).unwrap_or_default();
        // Each request has its own runtime, which its connection cannot outlive.
        let mut client = Client::builder().no_proxy().pool_max_idle_per_host(0).user_agent("goatq").referer(false);
        match url.split_once(':') {
            Some(("file", path)) => return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).replace("%20", " "))),
            Some(("https", _)) => client = client.https_only(true),
            Some(("http", _)) => {}
            _ => return Err(SaslError::Config(format!("OAUTHBEARER needs an https:, http: or file: URL in {key}"))),
        }
        let mut trust = module.options.clone();
        if let Some(path) = setting(properties, "https.ca.location") {
            trust.insert("ssl.truststore.location".to_owned(), path.to_owned());
        }
        let invalid = |error: &dyn Error| SaslError::Config(format!("{key}: {error}"));
        let mut roots = RootCertStore::empty();
        match crate::tls::trusted_certificates(&trust) {
            Ok(certificates) => _ = roots.add_parsable_certificates(certificates),
            Err(error) if url.starts_with("https") => return Err(invalid(&error)),
            Err(_) => {}
        }
        let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let tls = tls.with_safe_default_protocol_versions().map_err(|error| invalid(&error))?;
        let client = client.tls_backend_preconfigured(tls.with_root_certificates(roots).with_no_client_auth());
        let timeout = |key| parsed(properties, key, TIMEOUT_MS).map(|ms| Duration::from_millis(ms.into()));
        let (connect, read) = (timeout("sasl.login.connect.timeout.ms")?, timeout("sasl.login.read.timeout.ms")?);
        let client =
            client.connect_timeout(connect).timeout(connect + read).build().map_err(|error| invalid(&error))?;
        Ok(Self::Http { key, url: url.to_owned(), client })
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    /// Returns the file or the response body. The request is a GET, or a POST of `form`. Blocks.
    pub(super) fn read(&self, form: Option<&Form>) -> Result<String, SaslError> {
        let (key, url, client) = match self {
            Self::File(path) => return read_text(path),
            Self::Http { key, url, client } => (key, url, client),
        };
        let request = match form {
            Some(form) => {
                let request = client.post(url).header("Accept", "application/json");
                request.header("Authorization", &form.authorization).form(&form.fields)
            }
            None => client.get(url),
        };
        let (status, body) = send_blocking(request).map_err(|error| {
            let causes = std::iter::successors(Some::<&dyn Error>(&*error), |&error| error.source());
            let causes = Vec::from_iter(causes.map(ToString::to_string)).join(": ");
            SaslError::Unavailable(format!("the request to {key} failed: {causes}"))
        })?;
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

type Response = Result<(StatusCode, String), Box<dyn Error + Send + Sync>>;

/// Sends a request from a new thread, because the caller's thread may already run a runtime.
fn send_blocking(request: RequestBuilder) -> Response {
    let thread = std::thread::Builder::new().name("oauth".into()).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let response = runtime.block_on(send(request));
        // A DNS lookup that hangs must not extend the timeout.
        runtime.shutdown_background();
        response
    })?;
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Errors leave out the URL, which may hold a secret.
async fn send(request: RequestBuilder) -> Response {
    let mut response = request.send().await.map_err(reqwest::Error::without_url)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)? {
        if (body.len() + chunk.len()) as u64 > MAX_DOCUMENT_BYTES {
            return Err(format!("the response exceeds the limit of {MAX_DOCUMENT_BYTES} bytes").into());
        }
        body.extend_from_slice(&chunk);
    }
    Ok((response.status(), String::from_utf8_lossy(&body).into_owned()))
}

/// A request to a token endpoint.
pub(super) struct Form {
    pub(super) authorization: String,
    pub(super) fields: Vec<(&'static str, String)>,
}
