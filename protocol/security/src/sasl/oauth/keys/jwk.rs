//! One key of a JSON Web Key Set (RFC 7517), in the forms that providers publish.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde_json::Value;

pub(in crate::sasl::oauth) struct PublicKey {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    pub(in crate::sasl::oauth) key: DecodingKey,
}

impl PublicKey {
    /// Returns `None` for an encryption key, a symmetric key or an unknown type.
    pub(super) fn parse(json: &Value) -> Option<Self> {
        let key = DecodingKey::from_jwk(&serde_json::from_value(normalized(json)?).ok()?).ok()?;
        let algorithm = json["alg"].as_str().map(str::parse).transpose().ok()?;
        let operations = json["key_ops"].as_array().map_or(&[][..], Vec::as_slice);
        let is_for_signatures = json["use"].as_str().is_none_or(|uses| uses == "sig")
            && (operations.is_empty() || operations.iter().any(|name| name == "verify" || name == "sign"));
        let is_usable = key.family() != AlgorithmFamily::Hmac && is_for_signatures;
        is_usable.then(|| Self { id: json["kid"].as_str().map(str::to_owned), algorithm, key })
    }

    pub(in crate::sasl::oauth) fn matches(&self, header: &Header) -> bool {
        (header.kid.is_none() || header.kid == self.id)
            && self.key.family() == header.alg.family()
            && self.algorithm.is_none_or(|algorithm| algorithm == header.alg)
    }
}

/// Whether the entry is a key, even if of a kind that cannot sign tokens.
pub(super) fn is_well_formed(json: &Value) -> bool {
    normalized(json).is_some()
}

/// Rewrites the key's numbers as RFC 7518 requires. Providers also pad them, use the standard alphabet, or write them
/// as Java's `BigInteger` does: with a zero before a high first bit, and without a coordinate's leading zeros.
fn normalized(json: &Value) -> Option<Value> {
    let (fields, length): (&[&str], usize) = match (json["kty"].as_str()?, json["crv"].as_str()) {
        ("RSA", _) => (&["n", "e"], 1),
        ("EC", Some("P-256")) => (&["x", "y"], 32),
        ("EC", Some("P-384")) => (&["x", "y"], 48),
        ("OKP", Some("Ed25519")) => (&["x"], 32),
        _ => (&[], 0),
    };
    let mut key = json.clone();
    for field in fields {
        let text = json[field].as_str()?.trim_end_matches('=').replace('+', "-").replace('/', "_");
        let bytes = BASE64.decode(text).ok()?;
        let digits = &bytes[bytes.iter().position(|byte| *byte != 0)?..];
        let zeros = vec![0; length.saturating_sub(digits.len())];
        key[field] = BASE64.encode([&zeros, digits].concat()).into();
    }
    Some(key)
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::{STANDARD, URL_SAFE};
    use serde_json::json;

    use super::*;

    #[test]
    fn every_form_of_a_number_gives_the_strict_one() {
        let rsa = |n: String, e: &str| normalized(&json!({"kty": "RSA", "n": n, "e": e}));
        let modulus = [0xfb; 256];
        let signed = [&[0][..], &modulus].concat();
        let strict = json!({"kty": "RSA", "n": BASE64.encode(modulus), "e": "AQAB"});
        for n in [BASE64.encode(&signed), URL_SAFE.encode(modulus), URL_SAFE.encode(&signed), STANDARD.encode(modulus)]
        {
            assert_eq!(rsa(n, "AAEAAQ==").as_ref(), Some(&strict));
        }
        assert_eq!(rsa("<html>".into(), "AQAB"), None);

        let ec =
            |x: &[u8], y: &[u8]| json!({"kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y)});
        assert_eq!(normalized(&ec(&signed[..33], &modulus[..31])), Some(ec(&modulus[..32], &signed[..32])));
    }

    #[test]
    fn a_key_for_other_operations_signs_nothing() {
        for (operations, is_usable) in [(json!(["verify"]), true), (json!(null), true), (json!(["encrypt"]), false)] {
            let key = json!({"kty": "RSA", "n": BASE64.encode([0xfb; 256]), "e": "AQAB", "key_ops": operations});
            assert_eq!(PublicKey::parse(&key).is_some(), is_usable, "{key}");
        }
    }
}
