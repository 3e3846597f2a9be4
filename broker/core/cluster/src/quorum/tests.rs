//! Tests quorum framing with valid and malformed input, and a lane against a scripted peer.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use goatq_config::machine::Machine;
use goatq_config::{LiveConfig, Settings};
use goatq_controller::raft::wire::RequestKind;
use goatq_controller::service::QuorumNode;
use goatq_metadata::image::Endpoint;
use goatq_net::Transport;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Versioned;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use super::frame::{
    FrameFault, HelloResponse, Key, MAX_RESPONSE, decode_request, encode_request, encode_response, is_quorum_frame,
    next_response,
};
use super::identity::Identity;
use super::lane::{FailureLog, Lane, Outgoing, QUEUE, Shared};
use crate::dialer::NodeDialer;

fn request(key: Key, id: i32, body: &'static [u8]) -> Bytes {
    let body = Bytes::from_static(body);
    let head = encode_request(key, id, &body).unwrap();
    let mut whole = BytesMut::from(&head[..]);
    whole.extend_from_slice(&body);
    let size = whole.get_i32();
    assert_eq!(usize::try_from(size), Ok(whole.len()));
    whole.freeze()
}

#[test]
fn requests_round_trip() {
    for key in [Key::Hello, Key::Quorum(RequestKind::Append), Key::Quorum(RequestKind::Call)] {
        let frame = request(key, 77, b"body");
        assert!(is_quorum_frame(&frame));
        let read = decode_request(frame).unwrap();
        assert_eq!((read.key, read.correlation_id, &read.body[..]), (key, 77, &b"body"[..]));
    }
    // A client's ApiVersions request.
    assert!(!is_quorum_frame(&[0, 18, 0, 3]));
    assert!(!is_quorum_frame(&[0x7f]));
    let mut other = request(Key::Hello, 1, b"").to_vec();
    other[3] = 9;
    assert_eq!(decode_request(other.into()).unwrap_err(), FrameFault::Unknown { key: 30_000, version: 9 });
}

#[test]
fn responses_are_decoded_in_order() {
    let mut received = BytesMut::new();
    for chunk in encode_response(1, Ok(Bytes::from_static(b"first"))).iter().chain(&encode_response(2, Err("no"))) {
        received.extend_from_slice(chunk);
    }
    let mut truncated = BytesMut::from(&received[..received.len() - 1]);
    assert_eq!(next_response(&mut received), Ok(Some((1, Ok(Bytes::from_static(b"first"))))));
    assert_eq!(next_response(&mut received), Ok(Some((2, Err("no".to_owned())))));
    assert_eq!(next_response(&mut received), Ok(None));
    next_response(&mut truncated).unwrap();
    assert_eq!(next_response(&mut truncated), Ok(None));
    for size in [-1, 0, 4, i32::try_from(MAX_RESPONSE).unwrap() + 6, i32::MAX] {
        let fault = next_response(&mut BytesMut::from(&size.to_be_bytes()[..])).unwrap_err();
        assert_eq!(fault, FrameFault::TooLong(size.into()));
    }
}

proptest! {
    #[test]
    fn arbitrary_frames_are_decoded_or_rejected(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
        decode_request(bytes.clone().into()).ok();
        let mut received = BytesMut::from(&bytes[..]);
        while let Ok(Some(_)) = next_response(&mut received) {}
    }
}

/// Accepts one connection as node 2, completes the handshake and echoes every request.
async fn echo(listener: TcpListener, directory_id: Uuid) {
    let hello = HelloResponse { refused: None, cluster_id: "goats".into(), node_id: 2, directory_id };
    let (mut stream, _) = listener.accept().await.unwrap();
    while let Ok(size) = stream.read_u32().await {
        let mut frame = vec![0_u8; size as usize];
        stream.read_exact(&mut frame).await.unwrap();
        let request = decode_request(frame.into()).unwrap();
        let body = if request.key == Key::Hello { hello.to_bytes(0).unwrap() } else { request.body };
        for chunk in encode_response(request.correlation_id, Ok(body)) {
            stream.write_all(&chunk).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_lane_keeps_its_connection_when_the_directory_id_becomes_known() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let endpoint = Endpoint { listener: "PLAINTEXT".into(), host: "127.0.0.1".into(), port, ..Endpoint::default() };
    let peer_directory = Uuid::from_u128(1_002);
    tokio::spawn(echo(listener, peer_directory));

    let config = LiveConfig::new(Settings::new(Vec::new()).unwrap(), Machine::default()).unwrap();
    let dialer = NodeDialer::new(Transport::System, Arc::new(config));
    let own = Identity { cluster_id: "goats".to_owned(), node_id: 1, directory_id: Uuid::from_u128(1_001) };
    let deadline = Duration::from_secs(60);
    let shared = Arc::new(Shared::new(own, dialer, deadline, [0; 32]));
    let (sender, queue) = mpsc::channel(QUEUE);
    tokio::spawn(Lane { target: 2, shared, queue, failure_log: FailureLog::default() }.run());

    let body = Bytes::from_static(b"call");
    let call = |directory_id: Uuid| {
        let (reply, response) = oneshot::channel();
        let node = QuorumNode { directory_id, endpoints: vec![endpoint.clone()] };
        let outgoing = Outgoing { key: Key::Quorum(RequestKind::Call), body: body.clone(), node, deadline, reply };
        sender.try_send(outgoing).unwrap();
        response
    };
    for response in [call(Uuid::ZERO), call(peer_directory), call(Uuid::ZERO)] {
        assert_eq!(response.await.unwrap().unwrap(), body);
    }
    let error = call(Uuid::from_u128(1_003)).await.unwrap().unwrap_err();
    assert!(!error.sent, "a call for another disk must not use the connection");
}
