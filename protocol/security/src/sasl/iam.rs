//! Logins to Amazon MSK with IAM. Both of its mechanisms send a presigned request for `kafka-cluster:Connect`:
//! `AWS_MSK_IAM` as JSON, and OAUTHBEARER as a URL.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::BoxFuture;
use jiff::Timestamp;
use parking_lot::Mutex;

use super::jaas::LoginModule;
use super::{SaslError, setting};
use crate::Properties;
use crate::sigv4::{ALGORITHM, Signed, canonical_query};

pub const MECHANISM: &str = "AWS_MSK_IAM";
const BEARER_HANDLER: &str = "IAMOAuthBearerLoginCallbackHandler";
const USER_AGENT: &str = concat!("goatq/", env!("CARGO_PKG_VERSION"));

/// The JAAS options that would select other credentials or another region, each with its remedy.
const REFUSED: [(&str, &str); 3] = [
    ("awsProfileName", "export its keys: eval \"$(aws configure export-credentials --profile NAME --format env)\""),
    ("awsRoleArn", "give the pod, task or instance that role, or export the keys of `aws sts assume-role`"),
    ("awsMskRegionProvider", "set AWS_REGION"),
];

#[derive(Clone)]
pub struct AwsKeys {
    pub id: String,
    pub secret: String,
    /// The session token of temporary keys.
    pub token: Option<String>,
}

/// The AWS identity of a process.
pub trait AwsKeySource: Send + Sync {
    /// Returns the region that the environment names.
    fn region(&self) -> Option<&str>;

    /// Returns keys that are valid now.
    fn keys(&self) -> BoxFuture<'_, Result<AwsKeys, String>>;
}

/// Opens the identity, or says why the caller may not use it.
pub type OpenAwsKeys<'a> = &'a dyn Fn() -> Result<Arc<dyn AwsKeySource>, String>;

/// Returns whether client properties ask for a login with IAM.
pub fn is_requested(properties: &Properties) -> bool {
    let has_handler =
        setting(properties, "sasl.login.callback.handler.class").is_some_and(|class| class.ends_with(BEARER_HANDLER));
    match setting(properties, "sasl.mechanism").or(setting(properties, "sasl.mechanisms")) {
        Some(name) if !name.eq_ignore_ascii_case("OAUTHBEARER") => name.eq_ignore_ascii_case(MECHANISM),
        _ => has_handler,
    }
}

/// Returns the region in the name of an MSK broker, such as `b-1.shop.a1b2c3.c2.kafka.eu-west-1.amazonaws.com`.
pub fn msk_region(host: &str) -> Option<&str> {
    let host = host.trim_end_matches('.');
    let rest = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"].iter().find_map(|end| host.strip_suffix(end))?;
    let mut labels = rest.rsplit('.');
    let region = labels.next()?;
    labels.next()?.starts_with("kafka").then_some(region)
}

pub(super) struct IamLogin {
    source: Arc<dyn AwsKeySource>,
    /// Whether the mechanism is OAUTHBEARER.
    is_bearer: bool,
    keys: Mutex<Option<AwsKeys>>,
}

impl IamLogin {
    pub(super) fn new(mechanism: &str, module: &LoginModule, open: OpenAwsKeys<'_>) -> Result<Self, SaslError> {
        if let Some((option, remedy)) = REFUSED.iter().find(|(option, _)| module.option(option).is_some()) {
            return Err(SaslError::Config(format!("{option} is not supported. Remove it, and {remedy}")));
        }
        let source = open().map_err(SaslError::Config)?;
        Ok(Self { source, is_bearer: mechanism != MECHANISM, keys: Mutex::default() })
    }

    /// Gets the keys for the next login.
    pub(super) async fn prepare(&self) -> Result<(), SaslError> {
        let keys = self.source.keys().await;
        let keys = keys.map_err(|reason| SaslError::Unavailable(format!("cannot get AWS credentials: {reason}")))?;
        *self.keys.lock() = Some(keys);
        Ok(())
    }

    /// Returns the only message to the broker at `host`.
    pub(super) fn message(&self, host: &str, now_seconds: u64) -> Result<String, SaslError> {
        let keys = self.keys.lock().clone();
        let keys = keys.ok_or_else(|| SaslError::Unavailable("the AWS credentials are not loaded".to_owned()))?;
        let unknown = || SaslError::Config(format!("{host} names no region of MSK; set AWS_REGION"));
        let region = msk_region(host).or(self.source.region()).ok_or_else(unknown)?;
        let now = Timestamp::from_second(now_seconds as i64).unwrap_or_default();
        if self.is_bearer {
            let host = format!("kafka.{region}.amazonaws.com");
            let mut query = presign(&keys, &host, region, now);
            query.push(["User-Agent".to_owned(), USER_AGENT.to_owned()]);
            let token = URL_SAFE_NO_PAD.encode(format!("https://{host}/?{}", canonical_query(query)));
            return Ok(format!("n,,\x01auth=Bearer {token}\x01\x01"));
        }
        let query = presign(&keys, host, region, now).into_iter();
        let mut fields: BTreeMap<_, _> = query.map(|[name, value]| (name.to_lowercase(), value)).collect();
        let others = [("version", "2020_10_22"), ("host", host), ("user-agent", USER_AGENT)];
        fields.extend(others.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Ok(serde_json::json!(fields).to_string())
    }

    /// Takes the broker's response. A bearer token's is empty if it is accepted, and the other mechanism's is not.
    pub(super) fn on_response(&self, challenge: &[u8]) -> Result<(), SaslError> {
        if challenge.is_empty() == self.is_bearer {
            return Ok(());
        }
        Err(SaslError::Rejected("the broker rejected the IAM identity; allow it kafka-cluster:Connect".to_owned()))
    }
}

/// Returns the query of a request that is valid for 15 minutes.
fn presign(keys: &AwsKeys, host: &str, region: &str, now: Timestamp) -> Vec<[String; 2]> {
    let time = &now.strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = &format!("{}/{region}/kafka-cluster/aws4_request", now.strftime("%Y%m%d"));
    let credential = format!("{}/{scope}", keys.id);
    let mut query = vec![
        ["Action", "kafka-cluster:Connect"],
        ["X-Amz-Algorithm", ALGORITHM],
        ["X-Amz-Credential", &credential],
        ["X-Amz-Date", time],
        ["X-Amz-Expires", "900"],
        ["X-Amz-SignedHeaders", "host"],
    ];
    query.extend(keys.token.as_deref().map(|token| ["X-Amz-Security-Token", token]));
    let headers = vec![("host", host.into())];
    let signed =
        Signed { method: "GET", path: "/", query: &canonical_query(query.clone()), headers, body: b"", time, scope };
    let signature = signed.sign(&keys.secret);
    query.push(["X-Amz-Signature", &signature]);
    query.into_iter().map(|pair| pair.map(str::to_owned)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_comes_from_the_end_of_a_name_of_msk() {
        for (host, region) in [
            ("b-1.us-east-1.a1b2c3.c2.kafka.eu-west-1.amazonaws.com", Some("eu-west-1")),
            ("boot-a1b2.c1.kafka-serverless.us-east-2.amazonaws.com.", Some("us-east-2")),
            ("b-2.shop.a1b2c3.c3.kafka.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("proxy-1.elb.eu-west-1.amazonaws.com", None),
            ("kafka.eu-west-1.example.com", None),
        ] {
            assert_eq!(msk_region(host), region, "{host}");
        }
    }

    #[test]
    fn a_signature_is_that_of_aws_msk_iam_sasl_signer_python() {
        let keys = AwsKeys { id: "ID".into(), secret: "secret".into(), token: Some("a/b+c=".into()) };
        let now = "2027-01-08T12:00:00Z".parse().unwrap();
        let query = presign(&keys, "kafka.eu-west-1.amazonaws.com", "eu-west-1", now);
        assert_eq!(query.last().unwrap()[1], "29d124a2c4c195dfd7218ec66184b47a2717f16fc325033632caa43d10257099");
    }
}
