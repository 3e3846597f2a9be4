//! A JWKS or token endpoint: an HTTP URL or a file.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, LOCATION};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, StatusCode};
use rustls::{ClientConfig, RootCertStore};

use super::excerpt;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::{MAX_DOCUMENT_BYTES, SaslError, parsed, read_text, setting};

/// The default for connecting and for reading. Together they fit into a connection's ten seconds to authenticate.
const TIMEOUT_MS: u32 = 4_000;
const MAX_REDIRECTS: usize = 10;

pub(super) enum Endpoint {
    File(String),
    Http { key: &'static str, url: String, client: Client, timeout: Duration },
}

impl Endpoint {
    /// Reads the URL in the setting `key`. As in Kafka, the trust store is in the options of the login module.
    pub(super) fn new(properties: &Properties, key: &'static str, module: &LoginModule) -> Result<Self, SaslError> {
        let url = setting(properties, key).unwrap_or_default();
        // Each request has its own runtime, which its connection cannot outlive.
        let mut client =
            Client::builder().no_proxy().pool_max_idle_per_host(0).user_agent("goatq").redirect(Policy::none());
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
        let client = client.connect_timeout(connect).build().map_err(|error| invalid(&error))?;
        Ok(Self::Http { key, url: url.to_owned(), client, timeout: connect + read })
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    /// Returns the file or the response body. The request is a GET, or a POST of `form`. Blocks.
    pub(super) fn read(&self, form: Option<&Form>) -> Result<String, SaslError> {
        let (key, url, client, timeout) = match self {
            Self::File(path) => return read_text(path),
            Self::Http { key, url, client, timeout } => (key, url, client, *timeout),
        };
        let request = match form {
            Some(form) => {
                let credentials = HeaderValue::from_str(&form.authorization);
                let credentials = credentials.map_err(|error| SaslError::Config(format!("{key}: {error}")))?;
                // Replaces the credentials of the URL, if it has any.
                let request = client.post(url).headers(HeaderMap::from_iter([(AUTHORIZATION, credentials)]));
                request.header("Accept", "application/json").form(&form.fields)
            }
            None => client.get(url),
        };
        let (status, body) = send_blocking(request, timeout).map_err(|error| {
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
fn send_blocking(request: RequestBuilder, timeout: Duration) -> Response {
    let thread = std::thread::Builder::new().name("oauth".into()).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let response = runtime.block_on(async { tokio::time::timeout(timeout, send(request)).await });
        // A DNS lookup that hangs must not extend the timeout.
        runtime.shutdown_background();
        response.map_err(|_| format!("timeout after {} ms", timeout.as_millis()))?
    })?;
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Follows redirects with plain GET requests, so that credentials reach only the configured URL. Errors leave out the
/// URL, which may hold a secret.
async fn send(request: RequestBuilder) -> Response {
    let (client, request) = request.build_split();
    let mut request = request.map_err(reqwest::Error::without_url)?;
    for _ in 0..=MAX_REDIRECTS {
        let is_get = request.method() == reqwest::Method::GET;
        let response = client.execute(request).await.map_err(reqwest::Error::without_url)?;
        let is_followed = match response.status().as_u16() {
            301..=303 => true,
            307 | 308 => is_get,
            _ => false,
        };
        let Some(location) = response.headers().get(LOCATION).filter(|_| is_followed) else {
            return read_body(response).await;
        };
        let next = client.get(response.url().join(location.to_str()?)?);
        request = next.build().map_err(reqwest::Error::without_url)?;
    }
    Err("too many redirects".into())
}

async fn read_body(mut response: reqwest::Response) -> Response {
    let mut body = Vec::new();
    loop {
        match response.chunk().await {
            Ok(Some(chunk)) if (body.len() + chunk.len()) as u64 > MAX_DOCUMENT_BYTES => {
                return Err(format!("the response exceeds the limit of {MAX_DOCUMENT_BYTES} bytes").into());
            }
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Ok(None) => break,
            // Some servers end a response by closing the socket without TLS's close_notify. A JSON object shows by
            // itself that it is complete.
            Err(_) if !response.status().is_success() || is_json_object(&body) => break,
            Err(error) => return Err(error.without_url().into()),
        }
    }
    Ok((response.status(), String::from_utf8_lossy(&body).into_owned()))
}

fn is_json_object(body: &[u8]) -> bool {
    serde_json::from_slice::<serde_json::Value>(body).is_ok_and(|value| value.is_object())
}

/// A request to a token endpoint.
pub(super) struct Form {
    pub(super) authorization: String,
    pub(super) fields: Vec<(&'static str, String)>,
}

#[cfg(test)]
mod tests;
