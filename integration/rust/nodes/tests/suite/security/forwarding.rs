//! The private API with which the console acts for its users. broker/console/tests covers the HTTP side.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::ErrorCode;
use goatq_protocol::frame::{PREFIX_LEN, decode_response, encode_request};
use goatq_protocol::message::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use goatq_protocol::wire::{Message, Request};

pub(super) const VERSION: i16 = 10_001;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10001", flexible = "10001+")]
pub(super) struct ForwardRequest {
    principal: ByteString,
    peer: ByteString,
    listener: ByteString,
    frame: Bytes,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10001", flexible = "10001+")]
pub(super) struct ForwardResponse {
    error_code: i16,
    user_throttle_ms: i64,
    pub(super) frame: Bytes,
}

pub(super) fn wrap(principal: &str, request: &impl Request, version: i16) -> ForwardRequest {
    let frame = Bytes::from(encode_request(1, None, request, version).unwrap().concat()).slice(PREFIX_LEN..);
    ForwardRequest { principal: principal.into(), peer: "192.0.2.1:1".into(), listener: "PLAINTEXT".into(), frame }
}

/// Returns the error code of the forwarded request, or else that of the refusal to run it.
fn forward(peer: &mut Peer, principal: &str) -> Result<i16, i16> {
    let request = wrap(principal, &ListPartitionReassignmentsRequest::default(), 0);
    let response = peer.request(&request, VERSION).unwrap().unwrap();
    let inner = decode_response::<ListPartitionReassignmentsResponse>(response.frame, 0);
    inner.map(|(_, inner)| inner.error_code).map_err(|_| response.error_code)
}

#[test]
fn only_nodes_forward_and_users_do_not_gain_their_rights() {
    let denied = ErrorCode::ClusterAuthorizationFailed.code();
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = [authorizer, "super.users=User:root", "listener.name.plaintext.super.users=User:ANONYMOUS"];
    let node = Node::start(&settings).unwrap();
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(forward(&mut peer, "User:root"), Ok(0));
    assert_eq!(forward(&mut peer, "User:ANONYMOUS"), Ok(denied));
    let nested = wrap("User:root", &wrap("User:root", &ListPartitionReassignmentsRequest::default(), 0), VERSION);
    assert_eq!(peer.request(&nested, VERSION).unwrap(), None);

    let node = Node::start(&settings[..2]).unwrap();
    assert_eq!(forward(&mut Peer::connect(node.address()).unwrap(), "User:root"), Err(denied));
}
