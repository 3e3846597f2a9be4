//! The options of a cloud's client: their names, their checks, and what the environment adds to them.

use std::collections::BTreeMap;

use axum::http::Uri;
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;

use super::{ObjectError, Result};

/// Values by the client's own name of each option.
pub(super) type Options = BTreeMap<String, String>;

/// Pairs of an option and one that the client prefers to it.
const OUTRANKED: [(&str, &str); 4] = [
    ("aws_endpoint", "aws_endpoint_url_s3"),
    ("aws_default_region", "aws_region"),
    ("azure_storage_endpoint", "azure_storage_use_emulator"),
    // A session token belongs to one secret key.
    ("aws_secret_access_key", "aws_session_token"),
];

/// The ways to authenticate, each with the options that only it needs. The client picks one in an order of its own.
const CREDENTIALS: [&[&str]; 17] = [
    &["aws_access_key_id", "aws_secret_access_key"],
    &["aws_web_identity_token_file", "aws_role_arn"],
    &["aws_container_credentials_relative_uri"],
    &["aws_container_credentials_full_uri", "aws_container_authorization_token_file"],
    &["azure_fabric_session_token"],
    &["azure_storage_token"],
    &["azure_storage_account_key"],
    &["azure_federated_token_file"],
    &["azure_storage_client_secret"],
    &["azure_storage_sas_key"],
    &["azure_use_azure_cli"],
    &["azure_object_id"],
    &["azure_msi_resource_id"],
    &["google_bearer_token"],
    &["google_service_account"],
    &["google_service_account_key"],
    &["google_application_credentials"],
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cloud {
    S3,
    Gcs,
    Azure,
}

impl Cloud {
    /// Returns the client's own name for an option, if it has that option.
    pub(super) fn option(self, name: &str) -> Option<String> {
        let name = name.trim().to_ascii_lowercase().replace(['.', '-'], "_");
        Some(match self {
            Self::S3 => name.parse::<AmazonS3ConfigKey>().ok()?.as_ref().to_owned(),
            Self::Gcs => name.parse::<GoogleConfigKey>().ok()?.as_ref().to_owned(),
            Self::Azure => name.parse::<AzureConfigKey>().ok()?.as_ref().to_owned(),
        })
    }

    /// Returns the options in this cloud's environment variables.
    pub(super) fn environment(self) -> Options {
        let prefix = match self {
            Self::S3 => "AWS_",
            Self::Gcs => "GOOGLE_",
            Self::Azure => "AZURE_",
        };
        let options = std::env::vars_os().filter_map(move |(name, value)| {
            let name = name.to_str().filter(|name| name.starts_with(prefix) || *name == "IDENTITY_ENDPOINT")?;
            Some((self.option(name)?, value.to_str()?.trim().to_owned())).filter(|(_, value)| !value.is_empty())
        });
        options.collect()
    }
}

/// Returns the Kafka name of a TLS option, which may be written like the client's own options.
pub(super) fn tls_option(name: &str) -> Option<String> {
    let name = name.trim().to_ascii_lowercase().replace(['_', '-'], ".");
    goatq_security::tls::is_client_setting(&name).then_some(name)
}

/// Reads a boolean as the client does.
pub(super) fn parse_flag(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "y" | "1" => Some(true),
        "false" | "off" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}

/// Adds the environment's options to the explicit ones, except those that would override an explicit one.
pub(super) fn merge(explicit: &Options, mut environment: Options) -> Options {
    let is_on = |value: &String| parse_flag(value) != Some(false);
    let is_explicit = |name: &&str| explicit.get(*name).is_some_and(is_on);
    let is_set = |name: &&str| explicit.contains_key(*name) || environment.contains_key(*name);
    let (chosen, others): (Vec<&[&str]>, Vec<_>) =
        CREDENTIALS.iter().partition(|names| names.iter().any(is_explicit) && names.iter().all(is_set));
    if !chosen.is_empty() {
        environment.retain(|name, _| {
            let overrides_credentials = name.ends_with("skip_signature") || name == "azure_credential_type";
            !overrides_credentials && !others.iter().any(|names| names.contains(&name.as_str()))
        });
    }
    for (_, preferred) in OUTRANKED.iter().filter(|(name, _)| is_explicit(name)) {
        environment.remove(*preferred);
    }
    environment.extend(explicit.clone());
    environment
}

pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

pub(super) fn is_endpoint(option: &str) -> bool {
    matches!(option, "aws_endpoint" | "aws_endpoint_url_s3" | "azure_storage_endpoint" | "google_base_url")
}

fn is_server(value: &str) -> bool {
    let is_valid = |uri: Uri| {
        let host = uri.host().unwrap_or_default();
        let has_valid_port = uri.port_u16().is_some() || uri.authority().is_some_and(|authority| authority == host);
        matches!(uri.scheme_str(), Some("http" | "https")) && !host.is_empty() && has_valid_port
    };
    !value.contains('@') && value.parse().is_ok_and(is_valid)
}

/// Rejects the values on which the client would panic when it builds a request.
pub(super) fn check(name: &str, value: &str) -> Result<()> {
    if is_endpoint(name) && !is_server(value) {
        return Err(ObjectError::settings("the endpoint must look like https://HOST or http://HOST:PORT"));
    }
    let may_have_lines = value.starts_with('{') || name.ends_with("proxy_ca_certificate");
    if (name.ends_with("region") && !is_name(value)) || (!may_have_lines && value.contains(char::is_control)) {
        return Err(ObjectError::settings(format!("option {name} contains an invalid character")));
    }
    Ok(())
}

/// Like [`check`], and also rejects what may be unused in the environment but is a mistake in an option.
pub(super) fn check_explicit(name: &str, value: &str, bucket: &str) -> Result<()> {
    check(name, value)?;
    match name {
        "aws_bucket" | "google_bucket" | "azure_container_name" if value != bucket => Err(ObjectError::settings(
            format!("option {name} differs from the URL's bucket {bucket}; remove the option or correct the URL"),
        )),
        "aws_metadata_endpoint"
        | "aws_endpoint_url_sts"
        | "aws_container_credentials_full_uri"
        | "azure_msi_endpoint"
        | "azure_storage_authority_host"
            if !is_server(value) =>
        {
            Err(ObjectError::settings(format!("option {name} must look like https://HOST or http://HOST:PORT")))
        }
        _ => Ok(()),
    }
}

/// Returns whether the S3 client would ask the instance for its role's credentials.
pub(super) fn uses_instance_role(options: &Options) -> bool {
    let is_unsigned = options.get("aws_skip_signature").is_some_and(|value| parse_flag(value) == Some(true));
    !is_unsigned && !CREDENTIALS.iter().any(|names| names.iter().all(|name| options.contains_key(*name)))
}

/// Rejects a container's credentials that the client would pass over, and so act as the instance.
pub(super) fn check_container(options: &Options) -> Result<()> {
    if options.contains_key("aws_container_credentials_full_uri") && uses_instance_role(options) {
        return Err(ObjectError::settings(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI needs a token in a file; write AWS_CONTAINER_AUTHORIZATION_TOKEN to \
             one, and name it in AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        ));
    }
    Ok(())
}
