//! Forward, a private request: runs an HTTP user's request, like Kafka's Envelope.
//!
//! The request is dispatched with the user's principal and address, so it is authorized, throttled and audited as if
//! the user had connected. The sender vouches for both. It must use the inter-broker listener and have ClusterAction.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use goatq_auth::groups::Groups;
use goatq_auth::login::Login;
use goatq_auth::users::Identity;
use goatq_metadata::image::AclOperation;
use goatq_net::{Chunk, CloseReason, ConnectionInfo, Outcome, Service, Started};
use goatq_node::Node;
use goatq_protocol::frame::PREFIX_LEN;
use goatq_protocol::header::RequestHeader;
use goatq_protocol::wire::Versioned;
use goatq_protocol::{ApiKey, ErrorCode};
use goatq_rpc::forward::{ForwardRequest, ForwardResponse, VERSION};
use goatq_rpc::{access_keys, audit_events};
use goatq_runtime::budget::Charge;

use super::{Dispatcher, RequestContext};

/// Marks a connection on which another node forwards its users' requests.
#[derive(Clone)]
pub(super) struct Relaying;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    if !cx.is_from_node() {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return cx.reply(&ForwardResponse { error_code, ..Default::default() });
    }
    cx.connection.extensions.keep(|| Relaying);
    let result = match ForwardRequest::from_bytes(body, VERSION) {
        Ok(request) => dispatch(&cx.node, request).await,
        Err(error) => Err(io::Error::other(error)),
    };
    match result {
        Ok((response, charge)) => cx.reply_with_files(&response, Vec::new(), charge),
        Err(error) => Outcome::Close(CloseReason::InvalidRequest(format!("forwarded request: {error}"))),
    }
}

/// Runs the user's request on this broker. Also returns the memory that the request has reserved for its response.
pub(super) async fn dispatch(
    node: &Arc<Node>,
    request: ForwardRequest,
) -> io::Result<(ForwardResponse, Option<Charge>)> {
    let (header, _) = RequestHeader::decode(request.frame.clone()).map_err(io::Error::other)?;
    if !is_forwardable(&header) {
        return Err(io::Error::other(format!("{} cannot be forwarded", header.api_key)));
    }
    let peer = request.peer.parse().map_err(io::Error::other)?;
    let login = Login::vouched_for(&request.principal, Groups::new(&request.groups, false));
    let connection = connection(node, login, peer, &request.listener);
    let outcome = match Dispatcher::new(node.clone()).call(&connection, request.frame) {
        Started::Done(outcome) => outcome,
        Started::Running(running) | Started::Alone(running) => running.await,
    };
    let reply = match outcome {
        Outcome::Reply(reply) => reply,
        Outcome::NoReply => return Err(io::Error::other("the request has no response")),
        Outcome::Close(reason) => return Err(io::Error::other(reason.to_string())),
    };
    let mut chunks = Vec::new();
    for chunk in reply.chunks {
        chunks.push(match chunk {
            Chunk::Memory(bytes) => bytes,
            Chunk::File(range) => range.load().await?,
        });
    }
    let response = ForwardResponse {
        user_throttle_ms: i64::try_from(connection.throttle_time.take().unwrap_or_default().as_millis())
            .unwrap_or(i64::MAX),
        frame: Bytes::from(chunks.concat()).slice(PREFIX_LEN..),
        ..Default::default()
    };
    Ok((response, reply.charge))
}

/// Returns whether an HTTP client may describe the cluster, and audits a denial.
pub fn may_describe_cluster(node: Arc<Node>, user: Identity, peer: SocketAddr, listener: &str) -> bool {
    context(node, Login::vouched_for(&user.principal, user.groups), peer, listener)
        .check_cluster(AclOperation::Describe)
        .is_ok()
}

/// Returns a context for checking an HTTP client's rights outside a request.
pub(super) fn context(node: Arc<Node>, login: Login, peer: SocketAddr, listener: &str) -> RequestContext {
    let connection = connection(&node, login, peer, listener);
    RequestContext { node, connection, api_version: 0, correlation_id: 0, client_id: None, size: 0 }
}

/// Excludes nesting, APIs that belong to a connection, and APIs that would hand the user's credentials to the sender.
fn is_forwardable(header: &RequestHeader) -> bool {
    match header.api_key {
        ApiKey::Envelope => ![VERSION, access_keys::VERSION, audit_events::VERSION].contains(&header.api_version),
        ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate
        | ApiKey::ShareFetch
        | ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => false,
        _ => true,
    }
}

fn connection(node: &Node, login: Login, peer: SocketAddr, listener: &str) -> Arc<ConnectionInfo> {
    let network = &node.config.current().network;
    let is_known = network.listeners.iter().any(|known| known.name == listener);
    let listener = if is_known { listener } else { &network.inter_broker_listener };
    Arc::new(ConnectionInfo::new(ConnectionInfo::FORWARDED_ID, listener.to_owned(), peer, login))
}
