//! The location and options of an object store, and the client that they describe.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use super::bucket::TIMEOUT;
use super::http::Connector;
use super::options::{self, Cloud, Options, is_endpoint, is_name};
use super::{Bucket, Key, ObjectError, Result, directory};

/// How long a node's client repeats a failed request. It ends before the probe's deadline, so that the probe can name
/// the cause. The node's tasks then retry on their own.
pub(super) const NODE_RETRY: Duration = Duration::from_secs(7);
/// The client signs a request once for all its attempts, and S3 and Azure accept a signature for 15 minutes.
const MAX_RETRY: Duration = Duration::from_secs(14 * 60);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// The URL schemes of goatQ and of other tools. A relative path that starts like such a URL is a typing mistake.
const SCHEMES: [&str; 14] =
    ["s3", "s3a", "s3n", "arn", "gs", "gcs", "az", "azure", "abfs", "abfss", "wasb", "wasbs", "http", "https"];

#[derive(Clone, PartialEq, Eq)]
enum Location {
    Directory(String),
    Cloud { cloud: Cloud, bucket: String, prefix: Key },
}

/// Where objects are stored. Formatting shows no option's value.
#[derive(Clone, PartialEq, Eq)]
pub struct StoreSettings {
    url: String,
    location: Location,
    options: Options,
    /// The TLS options, by their Kafka names.
    ssl: Options,
    retry: Duration,
}

impl StoreSettings {
    /// Checks a directory or URL and the client's options, without I/O. An empty option counts as unset.
    pub fn new(url: &str, options: impl IntoIterator<Item = (String, String)>) -> Result<Self> {
        let url = url.trim();
        let location = parse_location(url)?;
        let mut explicit = Options::new();
        let mut ssl = Options::new();
        for (name, value) in options.into_iter().filter(|(_, value)| !value.trim().is_empty()) {
            let unknown = || ObjectError::settings(format!("{url} has no option \"{name:.100}\""));
            let Location::Cloud { cloud, bucket, .. } = &location else { return Err(unknown()) };
            if let Some(name) = options::tls_option(&name) {
                ssl.insert(name, value);
                continue;
            }
            let name = cloud.option(&name).ok_or_else(unknown)?;
            options::check_explicit(&name, value.trim(), bucket)?;
            explicit.insert(name, value.trim().to_owned());
        }
        Ok(Self { url: url.to_owned(), location, options: explicit, ssl, retry: NODE_RETRY })
    }

    /// Sets how long the client repeats a request while a server is busy or unreachable.
    pub fn with_retry(self, retry: Duration) -> Self {
        Self { retry: retry.min(MAX_RETRY), ..self }
    }

    /// Returns the path, if the store is a local directory.
    pub fn directory(&self) -> Option<&std::path::Path> {
        match &self.location {
            Location::Directory(path) => Some(path.as_ref()),
            Location::Cloud { .. } => None,
        }
    }

    /// Builds the client.
    pub(super) fn build(&self) -> Result<Bucket> {
        let (cloud, prefix) = match &self.location {
            Location::Directory(path) => {
                let (store, root) = directory::open(path)?;
                return Ok(Bucket::local(store, root).with_timeout(TIMEOUT + self.retry));
            }
            Location::Cloud { cloud, prefix, .. } => (*cloud, prefix.clone()),
        };
        let mut options = options::merge(&self.options, cloud.environment());
        options.iter().try_for_each(|(name, value)| options::check(name, value))?;
        options::check_container(&options)?;
        if options.iter().any(|(name, value)| is_endpoint(name) && value.starts_with("http://")) {
            options.entry("allow_http".to_owned()).or_insert_with(|| "true".to_owned());
        }
        inline_service_account(&mut options)?;
        let secrets = Secrets::of(&options);
        let failed = |error: object_store::Error| ObjectError::settings(secrets.describe(&error));
        let retry = retry_for(self.retry);
        let connector = Connector::new(cloud, self.ssl.clone(), self.retry);
        // The builders have the same methods but share no trait.
        macro_rules! build {
            ($builder:ty) => {{
                let mut builder =
                    <$builder>::new().with_url(&self.url).with_retry(retry).with_http_connector(connector);
                for (name, value) in options {
                    builder = builder.with_config(name.parse().map_err(failed)?, value);
                }
                Arc::new(PrefixStore::new(builder.build().map_err(failed)?, prefix))
            }};
        }
        let store: Arc<dyn ObjectStore> = match cloud {
            Cloud::S3 => build!(AmazonS3Builder),
            Cloud::Gcs => build!(GoogleCloudStorageBuilder),
            Cloud::Azure => build!(MicrosoftAzureBuilder),
        };
        Ok(Bucket::cloud(store, secrets))
    }
}

pub(super) fn retry_for(retry_timeout: Duration) -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: MAX_BACKOFF, ..BackoffConfig::default() };
    // The default of 10 retries would end after about 3 seconds.
    RetryConfig { backoff, max_retries: usize::MAX, retry_timeout }
}

/// Passes a Google service account file by content if it has a byte order mark or is UTF-16, which the client cannot
/// read. The client reports the errors of the file other than its encoding.
fn inline_service_account(options: &mut Options) -> Result<()> {
    let [path, key] = [GoogleConfigKey::ServiceAccount, GoogleConfigKey::ServiceAccountKey];
    let content = options.get(path.as_ref()).and_then(|file| goatq_security::providers::read_file(file.as_ref()).ok());
    let Some(content) = content else { return Ok(()) };
    let text = goatq_text::encoding::decode(&content)
        .map_err(|error| ObjectError::settings(format!("cannot read the file of {}: {error}", path.as_ref())))?;
    if text.as_bytes() != content && !options.contains_key(key.as_ref()) {
        options.remove(path.as_ref());
        options.insert(key.as_ref().to_owned(), text);
    }
    Ok(())
}

impl fmt::Display for StoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl fmt::Debug for StoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreSettings").field("url", &self.url).field("options", &self.options.keys()).finish()
    }
}

/// No error repeats the URL, in which a user may have put credentials.
fn parse_location(url: &str) -> Result<Location> {
    const FORMS: &str = "give a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX";
    if is_mistyped(url) {
        return Err(ObjectError::settings(format!(
            "the location looks like a mistyped URL; {FORMS}. Start the path of a directory with / or ./"
        )));
    }
    let (scheme, rest) = url.split_once("://").unwrap_or(("file", url.strip_prefix("file:").unwrap_or(url)));
    let cloud = match scheme.to_ascii_lowercase().as_str() {
        _ if rest.is_empty() => return Err(ObjectError::settings(format!("the location is empty; {FORMS}"))),
        "file" => return Ok(Location::Directory(rest.to_owned())),
        "s3" | "s3a" => Cloud::S3,
        "gs" => Cloud::Gcs,
        "az" | "azure" => Cloud::Azure,
        _ => {
            return Err(ObjectError::settings(format!(
                "unknown URL scheme; {FORMS}, and a server's address as the endpoint"
            )));
        }
    };
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if !is_name(bucket) || prefix.contains(['?', '#']) {
        return Err(ObjectError::settings("the URL may hold only a bucket and a prefix; give the rest as options"));
    }
    Ok(Location::Cloud { cloud, bucket: bucket.to_owned(), prefix: Key::parse(prefix).map_err(ObjectError::settings)? })
}

/// Recognizes what would otherwise be a relative path, such as `s3:/bucket`, `s3//bucket` or `host:/path`.
fn is_mistyped(url: &str) -> bool {
    let url = url.trim_start_matches(['"', '\'']).to_ascii_lowercase();
    let (word, rest) = url.split_at(url.find([':', ';', '/', '\\']).unwrap_or(url.len()));
    match (word, rest.strip_prefix("://")) {
        // In a file URL, a host follows the two slashes.
        ("file", Some(path)) => !path.is_empty() && !path.starts_with(['/', '.']),
        ("file", None) => rest.starts_with("//"),
        (_, Some(_)) => false,
        (_, None) if SCHEMES.contains(&word) => rest.starts_with([':', ';', '\\']) || rest.starts_with("//"),
        (_, None) => rest.starts_with(":/"),
    }
}

/// The values that error messages must not show. Servers repeat tokens in their responses.
#[derive(Default)]
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    pub(super) fn of(options: &Options) -> Self {
        const ENDINGS: [&str; 5] = ["key", "secret", "token", "base64", "proxy_url"];
        let secret = options.iter().filter(|(name, _)| ENDINGS.iter().any(|ending| name.ends_with(ending)));
        Self(secret.map(|(_, value)| value.clone()).collect())
    }

    /// Formats an error and its root cause on one line, without secrets or the query strings that carry signatures.
    pub(super) fn describe(&self, error: &dyn std::error::Error) -> String {
        let mut text = error.to_string();
        let root = std::iter::successors(error.source(), |cause| cause.source()).last().map(ToString::to_string);
        if let Some(root) = root.filter(|root| !text.contains(root)) {
            text = format!("{text}: {root}");
        }
        let text = self.0.iter().fold(text, |text, secret| text.replace(secret, "[hidden]"));
        // After its message, S3 repeats the request's headers, with any token that the client obtained by itself.
        let text = text.split_inclusive("</Message>").next().unwrap_or_default();
        let words = text.split_whitespace().map(|word| match word.split_once('?') {
            Some((url, _)) if url.contains("://") => url,
            _ => word,
        });
        format!("{:.1000}", words.collect::<Vec<_>>().join(" "))
    }
}
