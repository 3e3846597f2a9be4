//! SASL framing and the order of its steps.

use std::net::SocketAddr;

use goatq_integration::cluster::wait_until;
use goatq_integration::peer::Peer;
use goatq_protocol::ErrorCode;
use goatq_protocol::frame::encode_request;
use goatq_protocol::message::{MetadataRequest, MetadataResponse, SaslHandshakeRequest, SaslHandshakeResponse};

use crate::security::{log_in, start};

fn handshake(address: SocketAddr, mechanism: &str, version: i16) -> Peer {
    let mut peer = Peer::connect(address).unwrap();
    let response = peer.request(&SaslHandshakeRequest { mechanism: mechanism.into() }, version).unwrap().unwrap();
    assert_eq!(response.error_code, 0);
    peer
}

fn frame(token: &str) -> Vec<u8> {
    [&u32::try_from(token.len()).unwrap().to_be_bytes(), token.as_bytes()].concat()
}

/// Sends a token without a header. Returns the broker's token, or `None` if it closes the connection.
fn exchange(peer: &mut Peer, token: &str) -> Option<String> {
    peer.write(&frame(token)).unwrap();
    peer.receive().unwrap().map(|token| String::from_utf8(token.to_vec()).unwrap())
}

#[test]
fn tokens_follow_handshake_v0_without_headers() {
    let (_node, address) = start();
    // The second token is shorter than a request header.
    for token in ["\0ada\0secret", "\0a\0b"] {
        let mut peer = handshake(address, "PLAIN", 0);
        assert_eq!(exchange(&mut peer, token).as_deref(), Some(""));
        let metadata = peer.request(&MetadataRequest::default(), 12).unwrap().unwrap();
        assert_eq!(metadata.topics.len(), 0, "the user has no ACLs");
    }
    for token in ["\0ada\0wrong", "", "\0\0"] {
        assert_eq!(exchange(&mut handshake(address, "PLAIN", 0), token), None, "{token:?}");
    }
    assert!(handshake(address, "PLAIN", 0).request(&MetadataRequest::default(), 12).unwrap().is_none());
    let mut scram = handshake(address, "SCRAM-SHA-256", 0);
    assert!(exchange(&mut scram, "n,,n=root,r=abc").unwrap().starts_with("r=abc"));
    assert_eq!(exchange(&mut scram, "c=biws,r=abc,p=AAAA"), None);
}

#[test]
fn a_request_in_the_same_write_as_the_token_is_served_only_after_success() {
    let (_node, address) = start();
    let handshake = encode_request(1, None, &SaslHandshakeRequest { mechanism: "PLAIN".into() }, 0).unwrap();
    let metadata = encode_request(2, None, &MetadataRequest::default(), 12).unwrap();
    for (token, accepted) in [("\0a\0b", true), ("\0a\0c", false)] {
        let mut peer = Peer::connect(address).unwrap();
        peer.write(&[handshake.concat(), frame(token), metadata.concat()].concat()).unwrap();
        assert_eq!(peer.read_response::<SaslHandshakeResponse>(1, 0).unwrap().unwrap().error_code, 0);
        assert_eq!(peer.receive().unwrap().is_some(), accepted);
        assert_eq!(peer.read_response::<MetadataResponse>(2, 12).unwrap().is_some(), accepted);
    }
}

#[test]
fn the_broker_closes_the_connection_after_a_failure() {
    let (node, address) = start();
    let mut peer = Peer::connect(address).unwrap();
    assert_eq!(log_in(&mut peer, "PLAIN", "\0ada\0wrong").1, Some(ErrorCode::SaslAuthenticationFailed));
    assert_eq!(peer.receive().unwrap(), None);
    let mut peer = handshake(address, "PLAIN", 1);
    assert_eq!(log_in(&mut peer, "PLAIN", "\0ada\0secret"), (ErrorCode::IllegalSaslState, None));
    assert!(!node.log().contains("did not complete within"), "a timeout closed it instead");
}

/// The delay after a failure stands for an identity provider that hangs.
#[test]
fn a_stop_does_not_wait_for_a_login() {
    let (mut node, address) = start();
    node.kill().unwrap();
    node.restart_with("connection.failed.authentication.delay.ms=60000").unwrap();
    let mut peer = handshake(address, "PLAIN", 0);
    peer.write(&frame("\0ada\0wrong")).unwrap();
    wait_until("the login has failed", || Ok(node.log().contains("login_failed").then_some(()))).unwrap();
    assert!(node.terminate().unwrap().success());
    assert!(!node.log().contains("shutdown timed out"), "{}", node.log());
}
