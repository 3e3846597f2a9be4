//! The location and options of an object store, and the client that they describe.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Uri;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};

use super::{Key, ObjectError, Result};

/// How long the client repeats a failed request.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cloud {
    S3,
    Gcs,
    Azure,
}

impl Cloud {
    /// Returns the client's own name for an option, if it has that option.
    fn option(self, name: &str) -> Option<String> {
        let name = name.trim().to_ascii_lowercase().replace(['.', '-'], "_");
        Some(match self {
            Self::S3 => name.parse::<AmazonS3ConfigKey>().ok()?.as_ref().to_owned(),
            Self::Gcs => name.parse::<GoogleConfigKey>().ok()?.as_ref().to_owned(),
            Self::Azure => name.parse::<AzureConfigKey>().ok()?.as_ref().to_owned(),
        })
    }

    /// Returns the options in this cloud's environment variables.
    fn environment(self) -> impl Iterator<Item = (String, String)> {
        let prefix = match self {
            Self::S3 => "AWS_",
            Self::Gcs => "GOOGLE_",
            Self::Azure => "AZURE_",
        };
        std::env::vars_os().filter_map(move |(name, value)| {
            let name = name.to_str().filter(|name| name.starts_with(prefix) || *name == "IDENTITY_ENDPOINT")?;
            Some((self.option(name)?, value.to_str()?.trim().to_owned())).filter(|(_, value)| !value.is_empty())
        })
    }
}

#[derive(Clone, PartialEq, Eq)]
enum Location {
    Directory(String),
    Cloud { cloud: Cloud, prefix: Key },
}

/// Where objects are stored. Formatting shows no option's value.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct StoreSettings {
    url: String,
    location: Location,
    options: BTreeMap<String, String>,
}

impl StoreSettings {
    /// Checks a directory or URL and the client's options, without I/O. An empty option counts as unset.
    pub(crate) fn new(url: &str, options: impl IntoIterator<Item = (String, String)>) -> Result<Self> {
        let url = url.trim();
        let mut settings = Self { url: url.to_owned(), location: parse_location(url)?, options: BTreeMap::new() };
        for (name, value) in options.into_iter().filter(|(_, value)| !value.trim().is_empty()) {
            let known = match settings.location {
                Location::Directory(_) => None,
                Location::Cloud { cloud, .. } => cloud.option(&name),
            };
            let name = known.ok_or_else(|| invalid(format!("{url} has no option \"{name:.100}\"")))?;
            check_option(&name, value.trim())?;
            settings.options.insert(name, value.trim().to_owned());
        }
        Ok(settings)
    }

    /// Returns the path, if the store is a local directory.
    pub(crate) fn directory(&self) -> Option<&std::path::Path> {
        match &self.location {
            Location::Directory(path) => Some(path.as_ref()),
            Location::Cloud { .. } => None,
        }
    }

    /// Builds the client. Also returns the secrets that it holds, which errors must not show.
    pub(super) fn build(&self) -> Result<(Arc<dyn ObjectStore>, Secrets)> {
        let (cloud, prefix) = match &self.location {
            Location::Directory(path) => return Ok((open_directory(path)?, Secrets::default())),
            Location::Cloud { cloud, prefix } => (*cloud, prefix.clone()),
        };
        let mut options: BTreeMap<_, _> = cloud.environment().chain(self.options.clone()).collect();
        options.iter().try_for_each(|(name, value)| check_option(name, value))?;
        if options.iter().any(|(name, value)| is_endpoint(name) && value.starts_with("http://")) {
            options.entry("allow_http".to_owned()).or_insert_with(|| "true".to_owned());
        }
        inline_service_account(&mut options);
        let secrets = Secrets::of(&options);
        let failed = |error: object_store::Error| invalid(secrets.describe(&error));
        let retry = RetryConfig { retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() };
        // The builders have the same methods but share no trait.
        macro_rules! build {
            ($builder:ty) => {{
                let mut builder = <$builder>::new().with_url(&self.url).with_retry(retry);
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
        Ok((store, secrets))
    }
}

/// Passes a Google service account file by content if it has a byte order mark or is UTF-16, which the client cannot
/// read. The client reports all other errors of the file.
fn inline_service_account(options: &mut BTreeMap<String, String>) {
    let [path, key] = [GoogleConfigKey::ServiceAccount, GoogleConfigKey::ServiceAccountKey];
    let content = options.get(path.as_ref()).and_then(|file| goatq_security::providers::read_file(file.as_ref()).ok());
    let decoded =
        content.and_then(|bytes| goatq_protocol::text::decode(&bytes).ok().filter(|text| text.as_bytes() != bytes));
    if let Some(text) = decoded.filter(|_| !options.contains_key(key.as_ref())) {
        options.remove(path.as_ref());
        options.insert(key.as_ref().to_owned(), text);
    }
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

fn invalid(reason: impl ToString) -> ObjectError {
    ObjectError::Settings(reason.to_string())
}

/// No error repeats the URL, in which a user may have put credentials.
fn parse_location(url: &str) -> Result<Location> {
    const FORMS: &str = "give a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX";
    let (scheme, rest) = url.split_once("://").unwrap_or(("file", url.strip_prefix("file:").unwrap_or(url)));
    let cloud = match scheme.to_ascii_lowercase().as_str() {
        _ if rest.is_empty() => return Err(invalid(format!("the location is empty; {FORMS}"))),
        "file" => return Ok(Location::Directory(rest.to_owned())),
        "s3" | "s3a" => Cloud::S3,
        "gs" => Cloud::Gcs,
        "az" | "azure" => Cloud::Azure,
        _ => return Err(invalid(format!("unknown URL scheme; {FORMS}, and a server's address as the endpoint"))),
    };
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if !is_name(bucket) || prefix.contains(['?', '#']) {
        return Err(invalid("the URL may hold only a bucket and a prefix; give the rest as options"));
    }
    Ok(Location::Cloud { cloud, prefix: Key::parse(prefix).map_err(invalid)? })
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

fn is_endpoint(option: &str) -> bool {
    matches!(option, "aws_endpoint" | "aws_endpoint_url_s3" | "azure_storage_endpoint" | "google_base_url")
}

/// Rejects the values on which the client would panic when it builds a request.
fn check_option(name: &str, value: &str) -> Result<()> {
    let is_server = |uri: Uri| {
        let host = uri.host().unwrap_or_default();
        let has_valid_port = uri.port_u16().is_some() || uri.authority().is_some_and(|authority| authority == host);
        matches!(uri.scheme_str(), Some("http" | "https")) && !host.is_empty() && has_valid_port
    };
    if is_endpoint(name) && (value.contains('@') || !value.parse().is_ok_and(is_server)) {
        return Err(invalid("the endpoint must look like https://HOST or http://HOST:PORT"));
    }
    if (name.ends_with("region") && !is_name(value)) || (!value.starts_with('{') && value.contains(char::is_control)) {
        return Err(invalid(format!("option {name} contains an invalid character")));
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "the simulator passes in its own store")]
fn open_directory(path: &str) -> Result<Arc<dyn ObjectStore>> {
    let create = || {
        let path = std::path::absolute(path)?;
        let missing = path.ancestors().take_while(|folder| !folder.exists()).count();
        std::fs::create_dir_all(&path)?;
        path.ancestors().skip(1).take(missing).try_for_each(|parent| std::fs::File::open(parent)?.sync_all())
    };
    create().map_err(|error| invalid(format!("cannot create {path}: {error}")))?;
    Ok(Arc::new(LocalFileSystem::new_with_prefix(path).map_err(invalid)?.with_fsync(true)))
}

/// The values that error messages must not show. Servers repeat tokens in their responses.
#[derive(Default)]
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    pub(super) fn of(options: &BTreeMap<String, String>) -> Self {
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
