//! The AWS credentials of this process, found as for S3, for logins to Amazon MSK.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use goatq_security::sasl::iam::{AwsKeySource, AwsKeys};
use object_store::aws::{AmazonS3Builder, AwsCredentialProvider};

use super::ObjectError;
use super::http::Connector;
use super::options::{self, Cloud, Options, parse_flag};
use super::settings::{NODE_RETRY, Secrets, retry_for};

const REMEDY: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or run with a role of the pod, task or \
    instance. For a profile, run: eval \"$(aws configure export-credentials --format env)\"";

struct AmbientKeys {
    provider: AwsCredentialProvider,
    region: Option<String>,
    secrets: Secrets,
}

/// Reads the environment. The keys themselves are requested at the first login, and again before they expire.
pub fn ambient_aws_keys() -> Result<Arc<dyn AwsKeySource>, String> {
    let mut options = Cloud::S3.environment();
    options.remove("aws_skip_signature");
    let checked = options.iter().try_for_each(|(name, value)| options::check(name, value));
    if let Err(ObjectError::Settings(reason)) = checked.and_then(|()| options::check_container(&options)) {
        return Err(reason);
    }
    // AWS's own clients would not use the instance's role with either of these.
    let variable = |name| std::env::var(name).unwrap_or_default();
    let avoids_instance =
        !variable("AWS_PROFILE").is_empty() || parse_flag(&variable("AWS_EC2_METADATA_DISABLED")) == Some(true);
    if avoids_instance && options::uses_instance_role(&options) {
        return Err(format!("goatQ finds no AWS credentials, and reads no profiles; {REMEDY}"));
    }
    let secrets = Secrets::of(&options);
    let provider = provider(&options).map_err(|error| secrets.describe(&error))?;
    let region = options.remove("aws_region").or(options.remove("aws_default_region"));
    Ok(Arc::new(AmbientKeys { provider, region, secrets }))
}

/// `object_store` chooses a provider only for a bucket's client, which here sends no request.
fn provider(options: &Options) -> object_store::Result<AwsCredentialProvider> {
    let connector = Connector::new(Cloud::S3, Options::new(), NODE_RETRY);
    let mut builder = AmazonS3Builder::new().with_retry(retry_for(NODE_RETRY)).with_http_connector(connector);
    for (name, value) in options {
        builder = builder.with_config(name.parse()?, value);
    }
    Ok(builder.with_bucket_name("unused").with_s3_express(false).build()?.credentials().clone())
}

impl AwsKeySource for AmbientKeys {
    fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }

    fn keys(&self) -> BoxFuture<'_, Result<AwsKeys, String>> {
        Box::pin(async move {
            let found = self.provider.get_credential().await;
            let found = found.map_err(|error| format!("{}; {REMEDY}", self.secrets.describe(&error)))?;
            Ok(AwsKeys { id: found.key_id.clone(), secret: found.secret_key.clone(), token: found.token.clone() })
        })
    }
}
