//! The identity provider's public keys. They are fetched in the background, and stay until a key set omits them.

mod jwk;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;

use self::jwk::PublicKey;
use super::endpoint::Endpoint;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::renewal::{Credential, Description, FILE_INTERVAL, Renewed, Source, Wait};
use crate::sasl::{SaslError, parsed};

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const MIN_REFRESH_MS: u64 = 100;
/// How many unknown key ids in [`MISSING_ID_MS`] get a fetch in spite of the backoff.
const MAX_MISSING_IDS: usize = 16;
const MISSING_ID_MS: u64 = 60_000;

pub(super) struct KeySet {
    renewed: Renewed<Provider>,
    min_backoff: Duration,
    /// The key ids that have recently caused a fetch, and when.
    missing_ids: Mutex<Vec<(Option<String>, i64)>>,
}

struct Provider {
    endpoint: Endpoint,
    interval: Duration,
    keys: Mutex<Arc<[PublicKey]>>,
}

impl Source for Provider {
    fn renew(&self) -> Result<Duration, SaslError> {
        let malformed = || SaslError::Config(format!("{URL} does not name a JSON Web Key Set"));
        let document: Value = serde_json::from_str(&self.endpoint.read(None)?).unwrap_or_default();
        let entries = document["keys"].as_array().ok_or_else(malformed)?;
        let keys: Arc<[_]> = entries.iter().filter_map(PublicKey::parse).collect();
        if keys.is_empty() && !entries.iter().all(jwk::is_well_formed) {
            return Err(malformed());
        }
        *self.keys.lock() = keys.clone();
        if keys.is_empty() {
            return Err(SaslError::Config(format!("the key set of {URL} has no RSA, EC or Ed25519 signing key")));
        }
        Ok(self.interval)
    }
}

impl KeySet {
    pub(super) fn new(properties: &Properties, module: &LoginModule) -> Result<Self, SaslError> {
        let endpoint = Endpoint::new(properties, URL, module)?;
        let refresh_ms: u64 = parsed(properties, "sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000)?;
        let mut interval = Duration::from_millis(refresh_ms.max(MIN_REFRESH_MS));
        if endpoint.is_file() {
            interval = interval.min(FILE_INTERVAL);
        }
        let timing = endpoint.timing(
            properties,
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        )?;
        let description = Description {
            credential: Credential::KeySet,
            name: format!("the key set from {}", endpoint.location()),
            settings: super::settings(properties, module),
            timing,
        };
        let renewed = Renewed::new(description, Provider { endpoint, interval, keys: Mutex::default() })?;
        Ok(Self { renewed, min_backoff: timing.min_backoff, missing_ids: Mutex::default() })
    }

    /// Fetches the keys. Blocks.
    pub(super) fn load(&self) -> Result<(), SaslError> {
        self.renewed.renew()
    }

    /// Begins to fetch the keys. Waits only for a file, to report one that is wrong.
    pub(super) fn start(&self) -> Result<(), SaslError> {
        if self.renewed.source.endpoint.is_file() {
            return self.renewed.load();
        }
        self.renewed.request_in(Duration::ZERO);
        Ok(())
    }

    pub(super) fn current(&self) -> Arc<[PublicKey]> {
        self.renewed.source.keys.lock().clone()
    }

    /// Asks for a fetch, because no key has signed a token with this key id. The first login with an id passes the
    /// backoff, so that clients with a retired key cannot keep out a new one.
    pub(super) fn look_for(&self, id: Option<String>, now_ms: i64) -> Wait {
        let mut missing = self.missing_ids.lock();
        missing.retain(|(_, time_ms)| now_ms.abs_diff(*time_ms) < MISSING_ID_MS);
        if missing.len() >= MAX_MISSING_IDS || missing.iter().any(|(other, _)| *other == id) {
            return self.renewed.request();
        }
        missing.push((id, now_ms));
        self.renewed.hurry(self.min_backoff)
    }
}
