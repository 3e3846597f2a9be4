//! OAUTHBEARER (RFC 7628, KIP-255, KIP-768): clients obtain a signed JWT, and brokers check it against a JWKS.

mod endpoint;
mod keys;
mod source;
mod validator;

pub(super) use source::{Token, TokenSource};
pub use validator::InvalidToken;
pub use validator::{TokenValidator, ValidToken};

use super::jaas::LoginModule;
use crate::Properties;

/// Parses a client's first message into the authorization id, which may be empty, and the bearer token. Like Kafka's
/// validator, it ignores extensions.
pub fn parse_initial_response(message: &[u8]) -> Option<(String, &str)> {
    let (header, pairs) = std::str::from_utf8(message).ok()?.strip_prefix("n,")?.split_once(",\x01")?;
    let authorization_id = if header.is_empty() { header } else { header.strip_prefix("a=")? };
    let auth = pairs.strip_suffix("\x01\x01")?.split('\x01').find_map(|pair| pair.strip_prefix("auth="))?;
    let (_, token) = auth.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))?;
    Some((authorization_id.replace("=2C", ",").replace("=3D", "="), token.trim_start()))
}

/// Returns the settings on which the requests to a provider depend, secrets included.
fn settings(properties: &Properties, module: &LoginModule) -> String {
    let is_used = |key: &str| ["sasl.oauthbearer.", "sasl.login.", "https."].iter().any(|start| key.starts_with(start));
    format!("{:?} {:?}", Vec::from_iter(properties.iter().filter(|(key, _)| is_used(key))), module.options)
}

/// Shortens another program's text and removes control characters, for use in an error.
fn excerpt(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}

#[cfg(test)]
mod tests;
