//! The identity provider's public keys, and when to fetch them again.

use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use parking_lot::Mutex;
use serde_json::Value;

use super::endpoint::Endpoint;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::{SaslError, parsed};

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// How long keys from a file are used before the file is read again.
const FILE_REFRESH_MS: u64 = 1_000;
/// How long a login with an unknown key waits for a fetch that another login started.
const FETCH_WAIT: Duration = Duration::from_secs(2);

pub(super) struct PublicKey {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    pub(super) key: DecodingKey,
}

impl PublicKey {
    /// Returns `None` for an encryption key, a symmetric key or an unknown type.
    fn parse(json: &Value) -> Option<Self> {
        let key = DecodingKey::from_jwk(&serde_json::from_value(json.clone()).ok()?).ok()?;
        let algorithm = json["alg"].as_str().map(str::parse).transpose().ok()?;
        let is_usable = key.family() != AlgorithmFamily::Hmac && json["use"].as_str().is_none_or(|uses| uses == "sig");
        is_usable.then(|| Self { id: json["kid"].as_str().map(str::to_owned), algorithm, key })
    }

    pub(super) fn matches(&self, header: &Header) -> bool {
        (header.kid.is_none() || header.kid == self.id)
            && self.key.family() == header.alg.family()
            && self.algorithm.is_none_or(|algorithm| algorithm == header.alg)
    }
}

pub(super) struct KeySet {
    endpoint: Endpoint,
    refresh_ms: u64,
    min_backoff_ms: u64,
    max_backoff_ms: u64,
    keys: Mutex<Arc<[PublicKey]>>,
    /// Locked during a fetch.
    schedule: Mutex<Schedule>,
}

#[derive(Default)]
struct Schedule {
    attempted_ms: i64,
    succeeded_ms: i64,
    /// The minimum time between attempts, so that invalid tokens cannot flood the provider. It doubles while they
    /// follow each other closely.
    backoff_ms: u64,
}

impl KeySet {
    pub(super) fn new(properties: &Properties, module: &LoginModule) -> Result<Self, SaslError> {
        let endpoint = Endpoint::new(properties, URL, module)?;
        let limit = if endpoint.is_file() { FILE_REFRESH_MS } else { u64::MAX };
        let ms = |key: &str, default: u64| parsed(properties, key, default).map(|ms| ms.min(limit));
        Ok(Self {
            endpoint,
            refresh_ms: ms("sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000)?,
            min_backoff_ms: ms("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", 100)?,
            max_backoff_ms: ms("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", 10_000)?,
            keys: Mutex::default(),
            schedule: Mutex::default(),
        })
    }

    /// Replaces the keys and returns their number. On an error the previous keys stay.
    fn fetch(&self) -> Result<usize, SaslError> {
        let document: Value = serde_json::from_str(&self.endpoint.read(None)?).unwrap_or_default();
        let keys = document["keys"].as_array();
        let keys = keys.ok_or_else(|| SaslError::Config(format!("{URL} does not name a JSON Web Key Set")))?;
        let keys: Arc<[_]> = keys.iter().filter_map(PublicKey::parse).collect();
        *self.keys.lock() = keys.clone();
        Ok(keys.len())
    }

    pub(super) fn load(&self) -> Result<(), SaslError> {
        match self.fetch()? {
            0 => Err(SaslError::Config(format!("the key set of {URL} has no RSA, EC or Ed25519 signing key"))),
            _ => Ok(()),
        }
    }

    /// Returns the keys. Fetches them first if they are old or a token's key `is_missing`, subject to the backoff.
    pub(super) fn current(&self, now_ms: i64, is_missing: bool) -> Arc<[PublicKey]> {
        let schedule = if is_missing { self.schedule.try_lock_for(FETCH_WAIT) } else { self.schedule.try_lock() };
        if let Some(mut schedule) = schedule
            && (is_missing || now_ms.abs_diff(schedule.succeeded_ms) >= self.refresh_ms)
            && now_ms.abs_diff(schedule.attempted_ms) >= schedule.backoff_ms
        {
            let was_quiet = now_ms.abs_diff(schedule.attempted_ms) / 2 > self.max_backoff_ms;
            let doubled = if was_quiet { 0 } else { schedule.backoff_ms.saturating_mul(2) };
            schedule.backoff_ms = doubled.max(self.min_backoff_ms).min(self.max_backoff_ms);
            schedule.attempted_ms = now_ms;
            match self.fetch() {
                Ok(_) => schedule.succeeded_ms = now_ms,
                Err(error) => tracing::warn!(%error, "failed to refresh the JWKS; keeping the previous keys"),
            }
        }
        self.keys.lock().clone()
    }
}
