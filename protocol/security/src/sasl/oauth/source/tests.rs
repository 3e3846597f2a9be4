#![expect(clippy::disallowed_methods, reason = "the tests write token files")]

use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;

use super::*;

const NOW: u64 = 1_000;

fn jwt(expiry: u64) -> String {
    let parts = [json!({"alg": "RS256"}), json!({ "exp": expiry }), json!("signature")];
    parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".")
}

#[test]
fn a_token_expires_at_the_first_time_that_lies_ahead() {
    for (value, lifetime, expected) in [
        (jwt(1_060), json!(null), Some(1_060)),
        (jwt(9_000), json!(60), Some(1_060)),
        (jwt(500), json!("60"), Some(1_060)),
        ("opaque".to_owned(), json!(null), None),
    ] {
        let response = json!({"access_token": value, "expires_in": lifetime}).to_string();
        assert_eq!(Token::of_response(&response, NOW).unwrap().expires_at, expected, "{response}");
    }
    for nonsense in ["<html>", "{}", r#"{"access_token": ""}"#] {
        assert!(Token::of_response(nonsense, NOW).is_err(), "{nonsense}");
    }
}

#[test]
fn an_expired_token_is_not_sent() {
    let mut tokens = Tokens::default();
    tokens.add(Token::of_response(&json!({"access_token": jwt(1_060)}).to_string(), NOW).unwrap(), NOW).unwrap();
    assert!(tokens.best(1_059).is_some() && tokens.best(1_060).is_none());
}

#[test]
fn a_valid_token_outlasts_nonsense_and_a_rejected_successor() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let first = jwt(get_current_timestamp() + 3_600);
    std::fs::write(&file, &first).unwrap();
    let properties = [(URL.to_owned(), format!("file:{}", file.path().display()))].into();
    let source = TokenSource::new(&properties, &LoginModule::default()).unwrap();
    // Returns the token that the client sent.
    let log_in = |response: &str| {
        let (_, token) = source.initial_response().unwrap();
        assert_eq!(source.on_response(token.clone(), response.as_bytes()).is_ok(), response.is_empty());
        token.value.clone()
    };
    assert_eq!(log_in("one broker lacks the key"), first);
    assert_eq!(log_in(""), first);
    for nonsense in ["", "<html>", &jwt(NOW)] {
        std::fs::write(&file, nonsense).unwrap();
        assert!(source.renewed.renew().is_err());
        assert_eq!(log_in(""), first);
    }
    let second = jwt(get_current_timestamp() + 7_200);
    std::fs::write(&file, &second).unwrap();
    source.renewed.renew().unwrap();
    assert_eq!(log_in("invalid_token"), second);
    assert_eq!(log_in(""), first);
}

#[test]
fn a_new_token_without_a_response_is_tried_again_later() {
    let mut tokens = Tokens { newest: None, accepted: Some(Arc::new(Token::new(&jwt(1_100)).unwrap())) };
    tokens.add(Token::new(&jwt(2_000)).unwrap(), NOW).unwrap();
    let sent = tokens.best(NOW).unwrap();
    tokens.on_send(&sent, NOW);
    let expiries = [sent, tokens.best(1_049).unwrap(), tokens.best(1_050).unwrap()].map(|token| token.claimed_expiry);
    assert_eq!(expiries, [2_000, 1_100, 2_000]);
}
