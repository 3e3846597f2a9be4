//! Validation of a JWT's signature and claims.

use std::fmt;

use jsonwebtoken::{Header, Validation};
use serde_json::Value;

use super::excerpt;
use super::keys::KeySet;
use crate::Properties;
use crate::sasl::jaas::LoginModule;
use crate::sasl::renewal::Wait;
use crate::sasl::{SaslError, parsed, setting};

/// Maximum length of a token.
const MAX_TOKEN_BYTES: usize = 64 << 10;
/// Maximum total length of a token's groups, as JSON. The metadata stores them with what the client creates.
const MAX_GROUP_BYTES: usize = 16 << 10;
/// The setting that names the claim with the groups.
const GROUPS_CLAIM: &str = "sasl.oauthbearer.groups.claim.name";

/// The identity in a valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidToken {
    /// The user name, from the claim `sasl.oauthbearer.sub.claim.name`.
    pub subject: String,
    /// The names in the claim `sasl.oauthbearer.groups.claim.name`.
    pub groups: Vec<String>,
    /// The `exp` claim, plus the allowed clock skew if it has already passed.
    pub expiry_ms: i64,
}

/// Why a token is not valid with the keys that a validator holds.
#[derive(Debug)]
pub enum InvalidToken {
    /// No key has signed the token, whose header has this key id. The provider may have a new one.
    UnknownKey(Option<String>),
    /// Another check fails.
    Rejected(SaslError),
}

impl From<InvalidToken> for SaslError {
    fn from(error: InvalidToken) -> Self {
        match error {
            InvalidToken::UnknownKey(_) => rejected("is not signed by a key in the JWKS"),
            InvalidToken::Rejected(error) => error,
        }
    }
}

/// Checks bearer tokens for one listener.
pub struct TokenValidator {
    keys: KeySet,
    issuer: Option<String>,
    /// Comma-separated.
    audiences: Option<String>,
    subject_claim: String,
    groups_claim: Option<String>,
    skew_ms: i64,
}

impl fmt::Debug for TokenValidator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenValidator").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}

fn rejected(reason: impl fmt::Display) -> SaslError {
    SaslError::Rejected(format!("the bearer token {reason}"))
}

impl TokenValidator {
    /// Reads the `sasl.oauthbearer.*` settings. Does not fetch keys.
    ///
    /// # Errors
    /// A setting is missing or invalid.
    pub fn new(properties: &Properties, module: &LoginModule) -> Result<Self, SaslError> {
        let expected = |key: &str, waiver: &str| match setting(properties, key) {
            None if !parsed(properties, waiver, false)? => {
                Err(SaslError::Config(format!("set {key}, or {waiver}=true to accept any value")))
            }
            value => Ok(value.map(str::to_owned)),
        };
        Ok(Self {
            keys: KeySet::new(properties, module)?,
            issuer: expected("sasl.oauthbearer.expected.issuer", "sasl.oauthbearer.allow.unverified.issuer")?,
            audiences: expected("sasl.oauthbearer.expected.audience", "sasl.oauthbearer.allow.unverified.audience")?,
            subject_claim: setting(properties, "sasl.oauthbearer.sub.claim.name").unwrap_or("sub").to_owned(),
            groups_claim: setting(properties, GROUPS_CLAIM).map(str::to_owned),
            skew_ms: i64::from(parsed(properties, "sasl.oauthbearer.clock.skew.seconds", 30_u32)?) * 1000,
        })
    }

    /// Whether a token can bring groups.
    pub fn reads_groups(&self) -> bool {
        self.groups_claim.is_some()
    }

    /// Fetches the keys, which are then kept current in the background. Blocks.
    ///
    /// # Errors
    /// The endpoint is unavailable or has no usable key.
    pub fn load_keys(&self) -> Result<(), SaslError> {
        self.keys.load()
    }

    /// Like [`Self::load_keys`], but waits only for a file, and fails only if that is wrong.
    pub fn start_fetching_keys(&self) -> Result<(), SaslError> {
        self.keys.start()
    }

    /// Asks for a fetch after [`InvalidToken::UnknownKey`].
    pub fn look_for_key(&self, id: Option<String>, now_ms: i64) -> Wait {
        self.keys.look_for(id, now_ms)
    }

    /// Validates a token. If its key is unknown, blocks while the keys are fetched.
    ///
    /// # Errors
    /// Names the check that the token fails.
    pub fn validate(&self, token: &str, now_ms: i64) -> Result<ValidToken, SaslError> {
        let mut fetch = None;
        loop {
            let result = self.validate_with_held_keys(token, now_ms);
            let Err(InvalidToken::UnknownKey(id)) = &result else { return Ok(result?) };
            if !fetch.get_or_insert_with(|| self.look_for_key(id.clone(), now_ms)).next_blocking() {
                return Ok(result?);
            }
        }
    }

    /// Like [`Self::validate`], but never waits.
    pub fn validate_with_held_keys(&self, token: &str, now_ms: i64) -> Result<ValidToken, InvalidToken> {
        let header = header(token).map_err(InvalidToken::Rejected)?;
        let Some(claims) = self.signed_claims(token, &header) else { return Err(InvalidToken::UnknownKey(header.kid)) };
        self.check_claims(&claims, now_ms).map_err(InvalidToken::Rejected)
    }

    fn check_claims(&self, claims: &Value, now_ms: i64) -> Result<ValidToken, SaslError> {
        let time_ms = |claim: &Value| claim.as_f64().map(|seconds| (seconds * 1000.0) as i64);
        let expiry_ms = time_ms(&claims["exp"]).ok_or_else(|| rejected("has no exp claim"))?;
        if expiry_ms.saturating_add(self.skew_ms) <= now_ms {
            return Err(rejected("has expired"));
        }
        let latest_start = now_ms.saturating_add(self.skew_ms);
        if !claims["nbf"].is_null() && time_ms(&claims["nbf"]).is_none_or(|start| start > latest_start) {
            return Err(rejected("is not valid yet"));
        }
        let unexpected = |name: &str, claim: &Value| {
            rejected(format!("has the {name} {}; see sasl.oauthbearer.expected.{name}", excerpt(&claim.to_string())))
        };
        if self.issuer.as_ref().is_some_and(|issuer| claims["iss"] != *issuer) {
            return Err(unexpected("issuer", &claims["iss"]));
        }
        let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        let is_named = |expected: &str| !expected.is_empty() && audiences.iter().any(|audience| audience == expected);
        if self.audiences.as_ref().is_some_and(|expected| !expected.split(',').map(str::trim).any(is_named)) {
            return Err(unexpected("audience", &claims["aud"]));
        }
        let subject = claims[&self.subject_claim].as_str().filter(|subject| !subject.trim().is_empty());
        let subject = subject.ok_or_else(|| rejected(format!("has no {} claim", self.subject_claim)))?;
        let expiry_ms = if expiry_ms > now_ms { expiry_ms } else { expiry_ms.saturating_add(self.skew_ms) };
        let groups = self.groups_claim.as_deref().map_or(Ok(Vec::new()), |name| groups(claims, name))?;
        Ok(ValidToken { subject: subject.to_owned(), groups, expiry_ms })
    }

    fn signed_claims(&self, token: &str, header: &Header) -> Option<Value> {
        // The library would check the claims against the system clock.
        let mut signature_only = Validation::new(header.alg);
        (signature_only.validate_exp, signature_only.validate_aud) = (false, false);
        signature_only.required_spec_claims.clear();
        let keys = self.keys.current();
        let mut candidates = keys.iter().filter(|key| key.matches(header));
        candidates.find_map(|key| Some(jsonwebtoken::decode::<Value>(token, &key.key, &signature_only).ok()?.claims))
    }
}

/// Reads a claim, or a path such as `realm_access.roles`. It rejects a token whose groups it cannot all read, because a
/// DENY may name one of them.
fn groups(claims: &Value, name: &str) -> Result<Vec<String>, SaslError> {
    let claim = claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |value, key| &value[key]));
    let bytes = claim.to_string().len();
    if bytes > MAX_GROUP_BYTES {
        return Err(rejected(format!("has {bytes} bytes in its {name} claim; the limit is {MAX_GROUP_BYTES}")));
    }
    let names = match claim {
        // OpenID Connect's distributed claims, which Entra ID uses beyond 200 groups.
        Value::Null if !claims["_claim_names"][name].is_null() => {
            return Err(rejected(format!("only links to its {name} claim; have the provider send fewer groups")));
        }
        Value::Null => &[],
        Value::Array(names) => names.as_slice(),
        single => std::slice::from_ref(single),
    };
    let texts: Option<_> = names.iter().map(|name| name.as_str().map(str::to_owned)).collect();
    texts
        .ok_or_else(|| rejected(format!("has a {name} claim that is no string or list of strings; see {GROUPS_CLAIM}")))
}

fn header(token: &str) -> Result<Header, SaslError> {
    if token.len() > MAX_TOKEN_BYTES {
        return Err(rejected(format!("has {} bytes; the limit is {MAX_TOKEN_BYTES}", token.len())));
    }
    let header = jsonwebtoken::decode_header(token).ok().filter(|header| header.crit.is_none());
    header.ok_or_else(|| rejected("is not a JWT that is signed by a supported algorithm"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn groups_are_read_whole_or_the_token_is_rejected() {
        for (claims, name, expected) in [
            (json!({ "groups": ["a", "b c"] }), "groups", Ok("a|b c")),
            (json!({ "groups": "CN=a,OU=b" }), "groups", Ok("CN=a,OU=b")),
            (json!({ "realm_access": { "roles": ["a"] } }), "realm_access.roles", Ok("a")),
            (json!({ "https://example.com/groups": ["a"] }), "https://example.com/groups", Ok("a")),
            (json!({ "sub": "ada" }), "sub.groups", Ok("")),
            (json!({ "groups": ["a", 7] }), "groups", Err("no string")),
            (json!({ "_claim_names": { "groups": "src1" } }), "groups", Err("only links")),
            (json!({ "groups": vec!["a"; 5_000] }), "groups", Err("the limit is")),
        ] {
            match (groups(&claims, name), expected) {
                (Ok(found), Ok(expected)) => assert_eq!(found.join("|"), expected),
                (Err(error), Err(expected)) => assert!(error.to_string().contains(expected), "{error}"),
                (found, _) => panic!("{name}: {found:?}"),
            }
        }
    }
}
