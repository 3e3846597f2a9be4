#![expect(clippy::disallowed_methods, reason = "the tests write key sets")]

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use proptest::prelude::*;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::*;

const NOW_MS: i64 = 1_000_000;

fn key(id: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[id; 32]).unwrap()
}

fn publish(file: &NamedTempFile, ids: &[u8]) {
    let jwk = |id: &u8| json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key(*id).public_key())});
    let unusable = [json!({"kty": "oct", "k": BASE64.encode([7; 32])}), json!({"kty": "future"})];
    let keys: Vec<_> = ids.iter().map(jwk).chain(unusable).collect();
    std::fs::write(file, json!({ "keys": keys }).to_string()).unwrap();
}

fn validator() -> (TokenValidator, NamedTempFile) {
    let file = NamedTempFile::new().unwrap();
    publish(&file, &[1]);
    let url = format!("file://{}", file.path().display());
    let settings = [("jwks.endpoint.url", &*url), ("expected.issuer", "idp"), ("expected.audience", "other, kafka")];
    let properties = settings.map(|(key, value)| (format!("sasl.oauthbearer.{key}"), value.to_owned())).into();
    (TokenValidator::new(&properties, &Default::default()).unwrap(), file)
}

fn claims() -> Value {
    json!({"iss": "idp", "aud": ["account", "kafka"], "sub": "ada", "exp": 2_000})
}

fn unsigned(algorithm: &str, claims: &Value) -> String {
    [&json!({ "alg": algorithm }), claims].map(|part| BASE64.encode(part.to_string())).join(".")
}

fn signed(id: u8, claims: &Value) -> String {
    let message = unsigned("EdDSA", claims);
    format!("{message}.{}", BASE64.encode(key(id).sign(message.as_bytes())))
}

#[test]
fn every_claim_is_checked() {
    let (validator, _file) = validator();
    for (claim, value, expected) in [
        ("aud", Some(json!("kafka")), "ada"),
        ("aud", Some(json!("kafka2")), "has the audience"),
        ("aud", None, "has the audience"),
        ("iss", Some(json!("idp/")), "has the issuer"),
        ("iss", None, "has the issuer"),
        ("exp", Some(json!(970.5)), "ada"),
        ("exp", Some(json!(970)), "has expired"),
        ("exp", None, "has no exp"),
        ("nbf", Some(json!(1_030)), "ada"),
        ("nbf", Some(json!(1_031)), "not valid yet"),
        ("nbf", Some(json!(null)), "ada"),
        ("nbf", Some(json!("soon")), "not valid yet"),
        ("sub", Some(json!(" ")), "has no sub"),
    ] {
        let mut claims = claims();
        match value {
            Some(value) => claims[claim] = value,
            None => drop(claims.as_object_mut().unwrap().remove(claim)),
        }
        let result = validator.validate(&signed(1, &claims), NOW_MS);
        let result = result.map_or_else(|error| error.to_string(), |token| token.subject);
        assert!(result.contains(expected), "{claims}: {result}");
    }
}

#[test]
fn only_published_public_keys_sign_tokens() {
    let (validator, _file) = validator();
    let message = unsigned("HS256", &claims());
    let shared = aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA256, &[7; 32]);
    let symmetric = format!("{message}.{}", BASE64.encode(aws_lc_rs::hmac::sign(&shared, message.as_bytes())));
    for token in
        [unsigned("none", &claims()) + ".", unsigned("EdDSA", &claims()) + ".", signed(2, &claims()), symmetric]
    {
        assert!(validator.validate(&token, NOW_MS).is_err(), "{token}");
    }
}

#[test]
fn keys_rotate_and_outlast_a_broken_endpoint() {
    let (validator, file) = validator();
    let accepts = |id| validator.validate(&signed(id, &claims()), NOW_MS).is_ok();
    assert!(accepts(1));
    publish(&file, &[1, 2]);
    assert!(accepts(2), "a new key works at its first login");
    publish(&file, &[2]);
    while accepts(1) {
        std::thread::yield_now();
    }
    for nonsense in ["<html>", "{}", r#"{"keys": [7]}"#, r#"{"keys": [{"kty": "RSA", "n": "<", "e": ">"}]}"#] {
        std::fs::write(&file, nonsense).unwrap();
        assert!(validator.load_keys().is_err() && accepts(2), "{nonsense}");
    }
    publish(&file, &[]);
    assert!(validator.load_keys().unwrap_err().to_string().contains("has no RSA"));
    assert!(validator.validate_with_held_keys(&signed(2, &claims()), NOW_MS).is_err());
}

proptest! {
    #[test]
    fn initial_responses_parse_only_when_whole(id in "[a-z,=2C3D]{1,6}", token in "[a-zA-Z0-9._-]{1,20}", cut in 1..20_usize) {
        let escaped = id.replace('=', "=3D").replace(',', "=2C");
        let message = format!("n,a={escaped},\x01host=h\x01auth=bearer {token}\x01\x01").into_bytes();
        prop_assert_eq!(parse_initial_response(&message), Some((id, &*token)));
        prop_assert_eq!(parse_initial_response(&message[..message.len() - cut]), None);
    }
}
