//! A client's bearer token: from a file, or from a token endpoint by the `client_credentials` grant.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use parking_lot::Mutex;
use serde_json::Value;

use super::endpoint::{Endpoint, Form};
use super::excerpt;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::{SaslError, parsed, setting};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";

pub(in crate::sasl) struct TokenSource {
    endpoint: Endpoint,
    form: Option<Form>,
    /// SASL extensions, each followed by its separator.
    extensions: String,
    cached: Mutex<Option<Token>>,
}

/// A token, with times in seconds since 1970.
struct Token {
    value: String,
    refresh_at: u64,
    expires_at: u64,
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
        let form = match endpoint.is_file() {
            true => endpoint.read(None).map(|_| None)?,
            false => Some(form(properties, module)?),
        };
        let java = module.options.iter().filter_map(|(name, value)| Some((name.strip_prefix("extension_")?, &**value)));
        let librdkafka = setting(properties, "sasl.oauthbearer.extensions").unwrap_or_default().split(',');
        let pairs = java.chain(librdkafka.filter_map(|pair| pair.trim().split_once('=')));
        let extensions = pairs.flat_map(|(name, value)| [name, "=", value, "\x01"]).collect();
        Ok(Self { endpoint, form, extensions, cached: Mutex::default() })
    }

    /// Returns the client's first message. Blocks.
    pub(in crate::sasl) fn initial_response(&self) -> Result<String, SaslError> {
        let token = match self.form {
            Some(_) => self.token(jsonwebtoken::get_current_timestamp())?,
            None => self.endpoint.read(None)?,
        };
        Ok(format!("n,,\x01auth=Bearer {}\x01{}\x01", token.trim(), self.extensions))
    }

    /// Drops the token that the broker rejected with `challenge`.
    pub(in crate::sasl) fn on_rejection(&self, challenge: &[u8]) -> SaslError {
        *self.cached.lock() = None;
        let status = excerpt(&String::from_utf8_lossy(challenge));
        SaslError::Rejected(format!("the broker rejected the bearer token: {status}"))
    }

    /// Replaces the token halfway through its lifetime, and keeps it until expiry if the endpoint fails.
    fn token(&self, now: u64) -> Result<String, SaslError> {
        let mut cached = self.cached.lock();
        let token = match cached.take().filter(|token| now < token.expires_at) {
            Some(token) if now < token.refresh_at => token,
            Some(token) => self.request(now).unwrap_or(Token { refresh_at: now.midpoint(token.expires_at), ..token }),
            None => self.request(now)?,
        };
        Ok(cached.insert(token).value.clone())
    }

    fn request(&self, now: u64) -> Result<Token, SaslError> {
        let response: Value = serde_json::from_str(&self.endpoint.read(self.form.as_ref())?).unwrap_or_default();
        let value = response["access_token"].as_str().or(response["id_token"].as_str());
        let value =
            value.ok_or_else(|| SaslError::Unavailable(format!("the response of {URL} has no access_token")))?;
        // The broker checks the signature. The client only needs the expiry time.
        let claims: Value = jsonwebtoken::dangerous::insecure_decode_claims(value).unwrap_or_default();
        let lifetime = response["expires_in"].as_u64().unwrap_or(0);
        let expires_at = claims["exp"].as_u64().unwrap_or(now.saturating_add(lifetime));
        Ok(Token { value: value.to_owned(), refresh_at: now.midpoint(expires_at), expires_at })
    }
}
