//! A JWKS or token endpoint: an HTTP URL or a file.

mod routes;
mod stores;

use std::error::Error;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, LOCATION};
use reqwest::{RequestBuilder, StatusCode};

use self::routes::Routes;
use self::stores::Stores;
use super::excerpt;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::renewal::Timing;
use crate::sasl::{MAX_DOCUMENT_BYTES, SaslError, parsed, read_text, setting};

/// The default for connecting and for reading. Together they fit into a connection's ten seconds to authenticate.
const TIMEOUT_MS: u32 = 4_000;
const MAX_REDIRECTS: usize = 10;

pub(super) enum Endpoint {
    File(String),
    Http(Server),
}

pub(super) struct Server {
    /// The setting that holds the URL.
    key: &'static str,
    url: String,
    is_https: bool,
    stores: Stores,
    connect_timeout: Duration,
    /// For the whole request.
    timeout: Duration,
    /// Whether the last request succeeded through the proxy. The next then does not wait for a direct connection.
    prefers_proxy: AtomicBool,
}

impl Endpoint {
    /// Reads the URL in the setting `key`. As in Kafka, the TLS settings are options of the login module.
    pub(super) fn new(properties: &Properties, key: &'static str, module: &LoginModule) -> Result<Self, SaslError> {
        let url = setting(properties, key).unwrap_or_default();
        let is_https = match url.split_once(':') {
            Some(("file", path)) => return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).replace("%20", " "))),
            Some(("https", _)) => true,
            Some(("http", _)) => false,
            _ => return Err(SaslError::Config(format!("OAUTHBEARER needs an https:, http: or file: URL in {key}"))),
        };
        let mut ssl = module.options.clone();
        if let Some(path) = setting(properties, "https.ca.location") {
            ssl.remove("ssl.truststore.location");
            ssl.remove("ssl.truststore.certificates");
            ssl.insert("ssl.ca.location".to_owned(), path.to_owned());
        } else if let Some(pem) = setting(properties, "https.ca.pem") {
            ssl.insert("ssl.ca.pem".to_owned(), pem.to_owned());
        }
        let timeout = |key| parsed(properties, key, TIMEOUT_MS).map(|ms| Duration::from_millis(ms.into()));
        let connect_timeout = timeout("sasl.login.connect.timeout.ms")?;
        Ok(Self::Http(Server {
            key,
            url: url.to_owned(),
            is_https,
            stores: Stores::new(key, ssl, is_https)?,
            connect_timeout,
            timeout: connect_timeout + timeout("sasl.login.read.timeout.ms")?,
            prefers_proxy: AtomicBool::new(false),
        }))
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    /// Returns the path or the host. The rest of a URL may hold a secret.
    pub(super) fn location(&self) -> String {
        match self {
            Self::File(path) => path.clone(),
            Self::Http(Server { key, url, .. }) => {
                let host = reqwest::Url::parse(url).ok().and_then(|url| url.host_str().map(str::to_owned));
                host.unwrap_or_else(|| (*key).to_owned())
            }
        }
    }

    /// Reads the settings of the first and the longest backoff.
    pub(super) fn timing(&self, properties: &Properties, min_key: &str, max_key: &str) -> Result<Timing, SaslError> {
        let Self::Http(server) = self else { return Ok(Timing::FILE) };
        let min_ms = parsed(properties, min_key, 100)?;
        let max_ms = parsed(properties, max_key, 10_000)?;
        // The request's own timeout comes first.
        Ok(Timing::of_server(min_ms, max_ms, server.timeout + Duration::from_secs(1)))
    }

    /// Returns the file or the response body. The request is a GET, or a POST of `form`. Blocks.
    pub(super) fn read(&self, form: Option<&Form>) -> Result<String, SaslError> {
        let server = match self {
            Self::File(path) => return read_text(path),
            Self::Http(server) => server,
        };
        let Server { key, url, timeout, .. } = server;
        let routes = Routes::new(server.stores.current()?, server);
        let routes = routes.map_err(|error| SaslError::Config(format!("{key}: {error}")))?;
        let client = routes.direct();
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
        let (status, body) = send_blocking(&routes, request, *timeout)
            .map_err(|error| SaslError::Unavailable(format!("the request to {key} failed: {}", describe(&*error))))?;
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

type Failure = Box<dyn Error + Send + Sync>;
type Response = Result<(StatusCode, String), Failure>;

fn describe(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    Vec::from_iter(causes.map(ToString::to_string)).join(": ")
}

/// Sends a request from a thread that runs no runtime.
fn send_blocking(routes: &Routes<'_>, request: RequestBuilder, timeout: Duration) -> Response {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let response = runtime.block_on(async { tokio::time::timeout(timeout, send(routes, request)).await });
    // A DNS lookup that hangs must not extend the timeout.
    runtime.shutdown_background();
    response.map_err(|_| format!("timeout after {} ms", timeout.as_millis()))?
}

/// Follows redirects with plain GET requests, so that credentials reach only the configured URL. Errors leave out the
/// URL, which may hold a secret.
async fn send(routes: &Routes<'_>, request: RequestBuilder) -> Response {
    let (client, request) = request.build_split();
    let mut request = request.map_err(reqwest::Error::without_url)?;
    for _ in 0..=MAX_REDIRECTS {
        let is_get = request.method() == reqwest::Method::GET;
        let response = routes.execute(request).await?;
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
