//! A client's bearer token: from a file, or from a token endpoint by the `client_credentials` grant.
//!
//! It is renewed in the background halfway through its lifetime. The token that a broker last accepted stays as long as
//! it is valid, in case brokers reject its successor.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use jsonwebtoken::get_current_timestamp;
use parking_lot::Mutex;
use serde_json::Value;

use super::endpoint::{Endpoint, Form};
use super::excerpt;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::renewal::{Credential, Description, FILE_INTERVAL, Renewed, Source};
use crate::sasl::{SaslError, parsed, setting};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// How often a token is renewed whose lifetime is unknown.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(60);
/// The least time between renewals. A provider may return the same token until it expires.
const MIN_INTERVAL: Duration = Duration::from_millis(500);

pub(in crate::sasl) struct TokenSource {
    renewed: Renewed<Provider>,
    /// SASL extensions, each followed by its separator.
    extensions: String,
}

struct Provider {
    endpoint: Endpoint,
    form: Option<Form>,
    tokens: Mutex<Tokens>,
}

/// A token. Times are in seconds since 1970.
pub(in crate::sasl) struct Token {
    value: String,
    /// The claim `exp`, or zero. The broker checks the signature.
    claimed_expiry: u64,
    /// When the client stops sending it. Without such a time, the broker decides.
    expires_at: Option<u64>,
    /// How often brokers have rejected it since one accepted it.
    rejections: AtomicU32,
    /// Set while a login with it has no response. A broker that lacks its key may be waiting for the provider.
    avoided_until: AtomicU64,
}

impl Token {
    fn new(value: &str) -> Result<Self, SaslError> {
        let value = value.trim();
        if value.is_empty() || value.contains(char::is_control) {
            return Err(SaslError::Rejected(format!("the token of {URL} is empty, or has control characters")));
        }
        let claims: Value = jsonwebtoken::dangerous::insecure_decode_claims(value).unwrap_or_default();
        let claimed_expiry = claims["exp"].as_f64().unwrap_or(0.0) as u64;
        Ok(Self {
            value: value.to_owned(),
            claimed_expiry,
            expires_at: None,
            rejections: AtomicU32::new(0),
            avoided_until: AtomicU64::new(0),
        })
    }

    /// Parses a token endpoint's response. An expiry time that has passed may only mean that this clock is wrong.
    fn of_response(text: &str, now: u64) -> Result<Self, SaslError> {
        let response: Value = serde_json::from_str(text).unwrap_or_default();
        let value = response["access_token"].as_str().or(response["id_token"].as_str());
        let missing = || SaslError::Unavailable(format!("the response of {URL} has no access_token"));
        let token = Self::new(value.ok_or_else(missing)?)?;
        let lifetime = &response["expires_in"];
        let lifetime = lifetime.as_u64().or_else(|| lifetime.as_str()?.parse().ok()).unwrap_or(0);
        let times = [token.claimed_expiry, now.saturating_add(lifetime)];
        Ok(Self { expires_at: times.into_iter().filter(|time| *time > now).min(), ..token })
    }

    fn half_of_remaining_life(&self, now: u64) -> Duration {
        let half = |time: u64| Duration::from_secs(time.saturating_sub(now)) / 2;
        self.expires_at.map_or(DEFAULT_INTERVAL, half).max(MIN_INTERVAL)
    }
}

#[derive(Default)]
struct Tokens {
    newest: Option<Arc<Token>>,
    /// The last one that a broker has accepted.
    accepted: Option<Arc<Token>>,
}

impl Tokens {
    /// Returns the valid token with the fewest rejections. A rejected one still counts, because one broker may only
    /// lack its key.
    fn best(&self, now: u64) -> Option<Arc<Token>> {
        let tokens = self.newest.iter().chain(&self.accepted);
        let valid = tokens.filter(|token| token.expires_at.is_none_or(|time| now < time));
        valid.min_by_key(|token| (token.rejections.load(Relaxed), now < token.avoided_until.load(Relaxed))).cloned()
    }

    /// Until a broker responds to a new token, logins use the accepted one for half of its remaining lifetime.
    fn on_send(&self, token: &Arc<Token>, now: u64) {
        if let Some(accepted) = self.accepted.as_ref().filter(|accepted| !Arc::ptr_eq(accepted, token)) {
            token.avoided_until.store(now.midpoint(accepted.claimed_expiry), Relaxed);
        }
    }

    fn add(&mut self, token: Token, now: u64) -> Result<(), SaslError> {
        let is_good = |held: &Arc<Token>| held.claimed_expiry > now && held.rejections.load(Relaxed) == 0;
        if token.claimed_expiry <= now && self.accepted.as_ref().is_some_and(is_good) {
            return Err(SaslError::Rejected(format!("the new token of {URL} has expired, or is not a JWT")));
        }
        let is_same = |held: &Arc<Token>| held.value == token.value && held.expires_at == token.expires_at;
        if !self.newest.as_ref().is_some_and(is_same) {
            self.newest = Some(Arc::new(token));
        }
        Ok(())
    }
}

impl Provider {
    fn token(&self) -> Option<Arc<Token>> {
        self.tokens.lock().best(get_current_timestamp())
    }
}

impl Source for Provider {
    fn renew(&self) -> Result<Duration, SaslError> {
        let text = self.endpoint.read(self.form.as_ref())?;
        let now = get_current_timestamp();
        if self.endpoint.is_file() {
            return self.tokens.lock().add(Token::new(&text)?, now).map(|()| FILE_INTERVAL);
        }
        let token = Token::of_response(&text, now)?;
        let interval = token.half_of_remaining_life(now);
        self.tokens.lock().add(token, now).map(|()| interval)
    }
}

fn form(properties: &Properties, module: &LoginModule) -> Result<Form, SaslError> {
    let is_encoded = parsed(properties, "sasl.oauthbearer.header.urlencode", false)?;
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.*".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let credential = |key: &str, option: &str| {
        let librdkafka_key = key.replace("client.credentials.", "");
        let value = setting(properties, key).or(module.option(option)).or(setting(properties, &librdkafka_key));
        let value = value.ok_or_else(|| SaslError::Config(format!("{URL} needs {key}, or the JAAS option {option}")));
        value.map(|value| if is_encoded { value.bytes().map(encode).collect() } else { value.to_owned() })
    };
    let id = credential("sasl.oauthbearer.client.credentials.client.id", "clientId")?;
    let secret = credential("sasl.oauthbearer.client.credentials.client.secret", "clientSecret")?;
    let basic = BASE64.encode([id, secret].join(":"));
    let scope = setting(properties, "sasl.oauthbearer.scope").or(module.option("scope"));
    let mut fields = vec![("grant_type", "client_credentials".to_owned())];
    fields.extend(scope.map(|scope| ("scope", scope.to_owned())));
    Ok(Form { authorization: format!("Basic {basic}"), fields })
}

impl TokenSource {
    pub(in crate::sasl) fn new(properties: &Properties, module: &LoginModule) -> Result<Self, SaslError> {
        let endpoint = Endpoint::new(properties, URL, module)?;
        let form = if endpoint.is_file() { None } else { Some(form(properties, module)?) };
        let description = Description {
            credential: Credential::Token,
            name: format!("the token from {}", endpoint.location()),
            settings: super::settings(properties, module),
            timing: endpoint.timing(properties, "sasl.login.retry.backoff.ms", "sasl.login.retry.backoff.max.ms")?,
        };
        let renewed = Renewed::new(description, Provider { endpoint, form, tokens: Mutex::default() })?;
        if renewed.source.endpoint.is_file() {
            renewed.load()?;
        }
        let java = module.options.iter().filter_map(|(name, value)| Some((name.strip_prefix("extension_")?, &**value)));
        let librdkafka = setting(properties, "sasl.oauthbearer.extensions").unwrap_or_default().split(',');
        let pairs = java.chain(librdkafka.filter_map(|pair| pair.trim().split_once('=')));
        let extensions = pairs.flat_map(|(name, value)| [name, "=", value, "\x01"]).collect();
        Ok(Self { renewed, extensions })
    }

    /// Waits until there is a valid token.
    pub(in crate::sasl) async fn prepare(&self) -> Result<(), SaslError> {
        self.renewed.obtain(Provider::token).await.map(drop)
    }

    /// Returns the client's first message, and the token in it. Blocks while there is no valid token.
    pub(in crate::sasl) fn initial_response(&self) -> Result<(String, Arc<Token>), SaslError> {
        if self.renewed.source.endpoint.is_file() {
            self.renewed.reread();
        }
        let token = self.renewed.obtain_blocking(Provider::token)?;
        self.renewed.source.tokens.lock().on_send(&token, get_current_timestamp());
        Ok((format!("n,,\x01auth=Bearer {}\x01{}\x01", token.value, self.extensions), token))
    }

    /// Takes the broker's response to `token`, which is empty if the broker accepts it.
    pub(in crate::sasl) fn on_response(&self, token: Arc<Token>, challenge: &[u8]) -> Result<(), SaslError> {
        token.avoided_until.store(0, Relaxed);
        if challenge.is_empty() {
            token.rejections.store(0, Relaxed);
            self.renewed.source.tokens.lock().accepted = Some(token);
            return Ok(());
        }
        token.rejections.fetch_add(1, Relaxed);
        // Another token that brokers accept has time, and its successor would probably be rejected too.
        let other = self.renewed.source.token().filter(|other| other.rejections.load(Relaxed) == 0);
        let delay = other.map_or(Duration::ZERO, |other| other.half_of_remaining_life(get_current_timestamp()));
        self.renewed.request_in(delay);
        let status = excerpt(&String::from_utf8_lossy(challenge));
        Err(SaslError::Rejected(format!("the broker rejected the bearer token: {status}")))
    }
}

#[cfg(test)]
mod tests;
