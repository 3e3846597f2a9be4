//! Session lifetimes, re-authentication, delegation tokens and bootstrap users.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use goatq_integration::node::{Node, free_port};
use goatq_integration::peer::Peer;
use goatq_metadata::image::{MetadataImage, records};
use goatq_metadata::record::{DelegationTokenRecord, FormatLevelRecord};
use goatq_metadata::replay::replay;
use goatq_protocol::ErrorCode;
use goatq_protocol::frame::encode_request;
use goatq_protocol::message::alter_user_scram_credentials::ScramCredentialDeletion;
use goatq_protocol::message::create_delegation_token::TokenPrincipal;
use goatq_protocol::message::*;
use goatq_security::sasl::ClientCredentials;

use super::{log_in, logged_in};

const REFUSED: Result<i64, ErrorCode> = Err(ErrorCode::SaslAuthenticationFailed);
const TOKENS: &str = "delegation.token.secret.key=secret";

fn start(settings: &[&str]) -> (Node, SocketAddr) {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
    let common = [
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        "sasl.jaas.config=PlainLoginModule required user_ada=secret user_eve=secret;",
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=ScramLoginModule required user_ada=secret \
         username=placeholder password=secret;",
    ];
    let listener = format!("SASL_PLAINTEXT://{address}");
    (Node::start_with_listener(Some(&listener), &[&common, settings].concat()).unwrap(), address)
}

/// Logs in by SCRAM with these JAAS options. Returns the session lifetime.
fn scram(peer: &mut Peer, options: &str) -> Result<i64, ErrorCode> {
    let properties = [("sasl.jaas.config".to_owned(), format!("ScramLoginModule required {options};"))].into();
    let mut exchange = ClientCredentials::new(&properties).unwrap().start("").unwrap();
    let check = |code| if code == 0 { Ok(()) } else { Err(ErrorCode::from_code(code).unwrap()) };
    check(peer.request(&SaslHandshakeRequest { mechanism: "SCRAM-SHA-512".into() }, 1).unwrap().unwrap().error_code)?;
    let mut response = SaslAuthenticateResponse::default();
    while let Some(token) = exchange.step(&response.auth_bytes).unwrap() {
        response = peer.request(&SaslAuthenticateRequest { auth_bytes: token.into() }, 2).unwrap().unwrap();
        check(response.error_code)?;
    }
    Ok(response.session_lifetime_ms)
}

fn token_options(token: &CreateDelegationTokenResponse) -> String {
    format!("tokenauth=true username='{}' password='{}'", token.token_id, BASE64_STANDARD.encode(&token.hmac))
}

fn create(peer: &mut Peer, max_lifetime_ms: i64) -> CreateDelegationTokenResponse {
    peer.request(&CreateDelegationTokenRequest { max_lifetime_ms, ..Default::default() }, 3).unwrap().unwrap()
}

fn is_served(peer: &mut Peer) -> bool {
    matches!(peer.request(&MetadataRequest::default(), 12), Ok(Some(_)))
}

fn wait_until(mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < Duration::from_secs(60), "timed out");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_user_can_log_in_between_the_changes_to_its_own_pair() {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
    let login = "username=root password=secret";
    let jaas = format!("sasl.jaas.config=ScramLoginModule required {login};");
    let settings = ["sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512", &jaas];
    let _node = Node::start_with_listener(Some(&format!("SASL_PLAINTEXT://{address}")), &settings).unwrap();
    wait_until(|| scram(&mut Peer::connect(address).unwrap(), login).is_ok());
    // SCRAM-SHA-256 first, while the logins use SCRAM-SHA-512.
    for mechanism in [1, 2] {
        let mut peer = Peer::connect(address).unwrap();
        assert_eq!(scram(&mut peer, login), Ok(0));
        let deletions = vec![ScramCredentialDeletion { name: "root".into(), mechanism }];
        let request = AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() };
        assert_eq!(peer.request(&request, 0).unwrap().unwrap().results[0].error_code, 0);
    }
    assert_eq!(scram(&mut Peer::connect(address).unwrap(), login), REFUSED);
}

#[test]
fn an_expired_session_allows_only_reauthentication() {
    let (node, address) = start(&["listener.name.sasl_plaintext.plain.connections.max.reauth.ms=50"]);
    let (mut idle, mut busy) = (logged_in(address, "ada"), logged_in(address, "ada"));
    wait_until(|| !is_served(&mut busy));
    wait_until(|| node.log().contains("SASL session expired"));
    assert_eq!(log_in(&mut idle, "PLAIN", "\0ada\0secret").1, Some(ErrorCode::None));
    assert_eq!(scram(&mut Peer::connect(address).unwrap(), "username=ada password=secret"), Ok(0));
}

#[test]
fn reauthentication_needs_the_same_principal_and_mechanism() {
    let (_node, address) = start(&["connections.max.reauth.ms=600000"]);
    for (token, is_accepted) in [("\0ada\0secret", true), ("\0eve\0secret", false), ("\0ada\0wrong", false)] {
        let mut peer = logged_in(address, "ada");
        assert_eq!(log_in(&mut peer, "PLAIN", token).1 == Some(ErrorCode::None), is_accepted);
        assert_eq!(is_served(&mut peer), is_accepted);
    }
    assert_eq!(scram(&mut logged_in(address, "ada"), "username=ada password=secret"), REFUSED);
    let mut unfinished = logged_in(address, "ada");
    unfinished.request(&SaslHandshakeRequest { mechanism: "PLAIN".into() }, 1).unwrap();
    assert!(!is_served(&mut unfinished));
}

#[test]
fn the_jaas_user_name_of_a_client_listener_is_not_a_user() {
    let (_node, address) = start(&[]);
    assert_eq!(scram(&mut Peer::connect(address).unwrap(), "username=placeholder password=secret"), REFUSED);
}

#[test]
fn a_token_survives_a_restart_and_ends_at_its_expiry_time() {
    let (mut node, address) = start(&[TOKENS]);
    let token = create(&mut logged_in(address, "eve"), 600_000);
    assert_eq!(token.expiry_timestamp_ms - token.issue_timestamp_ms, 600_000);
    node.kill().unwrap();
    node.restart().unwrap();
    let present = |token| scram(&mut Peer::connect(address).unwrap(), &token_options(token));
    assert!((1..=600_000).contains(&present(&token).unwrap()));
    let wrong = CreateDelegationTokenResponse { hmac: "wrong".into(), ..token.clone() };
    assert_eq!(present(&wrong), REFUSED);

    let (mut owner, hmac) = (logged_in(address, "eve"), token.hmac.clone());
    let renewal = RenewDelegationTokenRequest { hmac: hmac.clone(), renew_period_ms: i64::MAX };
    assert_eq!(owner.request(&renewal, 2).unwrap().unwrap().expiry_timestamp_ms, token.max_timestamp_ms);
    owner.request(&ExpireDelegationTokenRequest { hmac, expiry_time_period_ms: 0 }, 2).unwrap();
    wait_until(|| present(&token) == REFUSED);
}

#[test]
fn deleting_a_user_ends_its_scram_sessions_and_its_tokens() {
    let (_node, address) = start(&[TOKENS]);
    let log_in_with = |options: &str| {
        let mut peer = Peer::connect(address).unwrap();
        scram(&mut peer, options).map(|_| peer)
    };
    let mut session = log_in_with("username=ada password=secret").unwrap();
    let mut as_broker = log_in_with("username=ada password=secret").unwrap();
    let frame = encode_request(1, Some(&"broker-1-fetcher".into()), &MetadataRequest::default(), 12).unwrap();
    as_broker.write(&frame.concat()).unwrap();
    assert!(as_broker.receive().unwrap().is_some());
    let mut by_plain = logged_in(address, "ada");
    let token = token_options(&create(&mut session, 600_000));
    let mut by_token = log_in_with(&token).unwrap();
    let mut other = log_in_with(&token_options(&create(&mut logged_in(address, "eve"), 600_000))).unwrap();

    let deletions = vec![ScramCredentialDeletion { name: "ada".into(), mechanism: 2 }];
    let request = AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() };
    assert_eq!(by_plain.call(&request, 0).unwrap().results[0].error_code, 0);
    wait_until(|| !is_served(&mut session) && !is_served(&mut by_token) && !is_served(&mut as_broker));
    assert!(log_in_with(&token).is_err());
    assert!(is_served(&mut by_plain) && is_served(&mut other));
}

#[test]
fn tokens_need_format_level_2_and_are_in_snapshots() {
    let token = DelegationTokenRecord { token_id: "t".into(), renewers: vec!["User:a".into()], ..Default::default() };
    let (mut image, mut loaded) = (MetadataImage::default(), MetadataImage::default());
    assert!(replay(&mut image, &token.clone().into()).is_err());
    replay(&mut image, &FormatLevelRecord { level: 2 }.into()).unwrap();
    replay(&mut image, &token.clone().into()).unwrap();
    records(&image).for_each(|record| replay(&mut loaded, &record).unwrap());
    assert_eq!(**loaded.delegation_tokens().get("t").unwrap(), token);
}

#[test]
fn only_expired_tokens_are_deleted() {
    let (_node, address) = start(&[TOKENS, "delegation.token.expiry.check.interval.ms=20"]);
    let mut owner = logged_in(address, "eve");
    let kept = create(&mut owner, -1);
    assert_eq!(create(&mut owner, 1).error_code, 0);
    wait_until(|| {
        let listed = owner.request(&DescribeDelegationTokenRequest { owners: None }, 3).unwrap().unwrap();
        listed.tokens.iter().map(|token| &token.token_id).eq([&kept.token_id])
    });
}

#[test]
fn tokens_need_a_secret_key_a_login_and_a_bounded_size() {
    let (_disabled, address) = start(&[]);
    assert_eq!(create(&mut logged_in(address, "eve"), -1).error_code, ErrorCode::DelegationTokenAuthDisabled.code());
    let (node, address) = start(&[TOKENS]);
    let anonymous = create(&mut Peer::connect(node.address()).unwrap(), -1);
    assert_eq!(anonymous.error_code, ErrorCode::DelegationTokenRequestNotAllowed.code());
    let renewers = vec![TokenPrincipal { principal_type: "User".into(), principal_name: "a".into() }; 1000];
    let large = logged_in(address, "eve").request(&CreateDelegationTokenRequest { renewers, ..Default::default() }, 3);
    assert_eq!(large.unwrap().unwrap().error_code, ErrorCode::PolicyViolation.code());
}
