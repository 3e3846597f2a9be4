//! Handles quorum requests on the controller listeners and passes all other requests to the client service.
//!
//! It starts before the rest of the node, because no quorum can form without it and no node can start without a quorum.
//! It serves SASL in the meantime; other client requests wait, as they would in a listener's backlog.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_config::listener::SecurityProtocol;
use goatq_controller::Controller;
use goatq_controller::raft::network::Loss;
use goatq_controller::raft::wire;
use goatq_net::service::Peer;
use goatq_net::{CloseReason, ConnectionInfo, Outcome, Reply, Service, Started};
use goatq_protocol::Uuid;
use goatq_protocol::wire::Versioned;
use goatq_runtime::telemetry::log_limiter::LogLimiter;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::access::PeerAccess;
use super::frame::{self, HelloRequest, HelloResponse, Key, PollRequest, PollResponse, Request};
use super::handler::RequestHandler;
use super::identity::{self, Identity, IdentityError};
use super::lane::Shared;
use super::transport::Peers;

/// Provides the client service once it has started.
pub type Ready = watch::Receiver<Option<Arc<dyn Service>>>;

/// Handles quorum requests and delegates client requests.
pub struct PeerService {
    quorum: Arc<Quorum>,
    /// The listeners that accept quorum requests.
    listeners: BTreeSet<String>,
    clients: Ready,
}

struct Quorum {
    shared: Arc<Shared>,
    access: PeerAccess,
    controller: Controller,
    handler: RequestHandler,
    refusals: Mutex<LogLimiter>,
    started: Instant,
}

impl PeerService {
    /// Creates the service for the local `controller` and its transport.
    pub fn new(
        peers: &Peers,
        controller: Controller,
        access: PeerAccess,
        listeners: BTreeSet<String>,
        clients: Ready,
    ) -> Self {
        let shared = peers.shared();
        let handler = RequestHandler::new(controller.clone());
        let quorum =
            Quorum { shared, access, controller, handler, refusals: Mutex::default(), started: Instant::now() };
        Self { quorum: Arc::new(quorum), listeners, clients }
    }

    /// Returns whether the frame is a quorum request on a listener that accepts those.
    fn is_quorum_request(&self, frame: &[u8], connection: &ConnectionInfo) -> bool {
        frame::is_quorum_frame(frame)
            && self.listeners.contains(&connection.listener)
            && !connection.login.expects_raw_token()
    }
}

impl Service for PeerService {
    fn is_pipelined(&self, frame: &[u8]) -> bool {
        if frame::is_quorum_frame(frame) {
            return true;
        }
        self.clients.borrow().as_ref().is_some_and(|clients| clients.is_pipelined(frame))
    }

    fn waits_for_memory(&self, frame: &[u8]) -> bool {
        frame::is_quorum_frame(frame)
            || self.clients.borrow().as_ref().is_some_and(|clients| clients.waits_for_memory(frame))
    }

    fn identify(&self, connection: &Arc<ConnectionInfo>, frame: &[u8]) -> Option<Peer> {
        if frame::is_quorum_frame(frame) {
            return connection.node.get().map(|_| Peer::Node);
        }
        let clients = self.clients.borrow().clone();
        clients?.identify(connection, frame)
    }

    fn call(&self, connection: &Arc<ConnectionInfo>, frame: Bytes) -> Started {
        let clients = self.clients.borrow().clone();
        if self.is_quorum_request(&frame, connection) {
            return self.quorum.start(connection, frame, clients.is_some());
        }
        if let Some(clients) = clients {
            return clients.call(connection, frame);
        }
        if self.listeners.contains(&connection.listener)
            && let Some(started) = self.quorum.access.sasl.serve(connection, &frame, self.quorum.controller.image())
        {
            return started;
        }
        let mut clients = self.clients.clone();
        let connection = connection.clone();
        let later = async move {
            let Ok(clients) = clients.wait_for(Option::is_some).await.map(|clients| clients.clone()) else {
                return Outcome::Close(CloseReason::Shutdown);
            };
            match clients.map(|clients| clients.call(&connection, frame)) {
                Some(Started::Done(outcome)) => outcome,
                Some(Started::Running(running) | Started::Alone(running)) => running.await,
                None => Outcome::Close(CloseReason::Shutdown),
            }
        };
        Started::Running(later.boxed())
    }
}

fn reply(correlation_id: i32, response: Result<Bytes, &str>) -> Outcome {
    let chunks = frame::encode_response(correlation_id, response).into_iter().filter(|chunk| !chunk.is_empty());
    Outcome::Reply(Reply { chunks: chunks.map(Into::into).collect(), charge: None, cold: false })
}

fn invalid(reason: impl ToString) -> Started {
    Started::Done(Outcome::Close(CloseReason::InvalidRequest(reason.to_string())))
}

impl Quorum {
    fn start(self: &Arc<Self>, connection: &Arc<ConnectionInfo>, frame: Bytes, has_acls: bool) -> Started {
        if !self.access.sasl.has_session(connection) {
            return invalid("quorum request received without SASL authentication");
        }
        let Request { key, correlation_id, body } = match frame::decode_request(frame) {
            Ok(request) => request,
            Err(fault) => return invalid(fault),
        };
        if let Err(reason) = self.access.authorize(connection, has_acls) {
            return Started::Done(reply(correlation_id, Err(&reason)));
        }
        let kind = match (key, connection.node.get()) {
            (Key::Hello, _) => return self.hello(connection, correlation_id, body),
            (_, None) => return invalid("quorum request received before the handshake"),
            (Key::Poll, Some(node)) => return self.poll(connection, *node, correlation_id, body),
            (Key::Quorum(kind), Some(_)) => kind,
        };
        let request = match wire::decode_request(kind, body) {
            Ok(request) => request,
            Err(fault) => return invalid(fault),
        };
        let quorum = self.clone();
        let response = async move {
            match quorum.handler.respond(kind, request).await {
                Ok(body) => reply(correlation_id, Ok(body)),
                Err(reason) => reply(correlation_id, Err(&reason)),
            }
        };
        Started::Running(response.boxed())
    }

    fn hello(&self, connection: &ConnectionInfo, correlation_id: i32, body: Bytes) -> Started {
        let hello = match HelloRequest::from_bytes(body, 0) {
            Ok(hello) => hello,
            Err(error) => return invalid(error),
        };
        let other = Identity {
            cluster_id: hello.cluster_id.to_string(),
            node_id: hello.node_id,
            directory_id: hello.directory_id,
        };
        let checked = self.check(&other, hello.target, hello.checks_history);
        let checked = checked.and_then(|()| self.controller.check_history_claim(other.node_id, &hello.history));
        if let Err(refused) = &checked {
            let suppressed = self.refusals.lock().on_line("refused", self.started.elapsed());
            if let Some(suppressed) = suppressed {
                tracing::warn!(peer = %connection.peer, reason = refused, suppressed, "quorum handshake rejected");
            }
        } else {
            connection.node.set(other.node_id).ok();
            self.controller.recent_addresses().record(other.node_id, connection.peer.ip().to_canonical());
        }
        let own = &self.shared.own;
        let response = HelloResponse {
            refused: None,
            cluster_id: own.cluster_id.as_str().into(),
            node_id: own.node_id,
            directory_id: own.directory_id,
        };
        // A rejected peer does not learn the cluster id.
        let refusal = |reason: String| HelloResponse { refused: Some(reason.into()), ..HelloResponse::default() };
        match checked.err().map_or(response, refusal).to_bytes(0) {
            Ok(body) => Started::Done(reply(correlation_id, Ok(body))),
            Err(error) => invalid(error),
        }
    }

    /// A voter may connect with a new disk only if it checks histories; it then has to regain its vote. Its former
    /// vote never counts, because requests to a voter go only to the disk that the membership lists.
    fn check(&self, other: &Identity, target: i32, checks_history: bool) -> Result<(), String> {
        let known = self.controller.member(other.node_id).filter(|(_, voter)| *voter && !checks_history);
        let known = known.map_or(Uuid::ZERO, |(node, _)| node.directory_id);
        if target >= 0 && target != self.shared.own.node_id {
            return Err(format!(
                "the connection was meant for node {target}, but this is node {}",
                self.shared.own.node_id
            ));
        }
        identity::check(&self.shared.own, other, None, known).map_err(|error| match error {
            IdentityError::Cluster { node, given, .. } => {
                format!("INCONSISTENT_CLUSTER_ID: node {node} belongs to cluster {given}, and its peer to another")
            }
            error => error.to_string(),
        })
    }

    fn poll(self: &Arc<Self>, connection: &ConnectionInfo, node: i32, correlation_id: i32, body: Bytes) -> Started {
        let (Ok(poll), Ok(node)) = (PollRequest::from_bytes(body, 0), u64::try_from(node)) else {
            return invalid("malformed Poll request");
        };
        let mailbox = self.shared.mailboxes.open(node, connection.id, &poll);
        let is_plaintext = self.access.open_listeners.contains(&connection.listener);
        let guard = || MailboxGuard { shared: self.shared.clone(), node, connection: connection.id, is_plaintext };
        connection.extensions.keep(guard);
        let quorum = self.clone();
        let listener = connection.listener.clone();
        let response = async move {
            let response = match mailbox.exchange(poll).await {
                Some((key, request)) => PollResponse { key: key.id(), request, ..PollResponse::default() },
                None => quorum.name_leader(&listener).unwrap_or_default(),
            };
            reply(correlation_id, response.to_bytes(0).map_err(|_| "failed to encode the Poll response"))
        };
        Started::Running(response.boxed())
    }

    fn name_leader(&self, listener: &str) -> Option<PollResponse> {
        let leader_id = self.controller.status().leader?;
        let (leader, _) = self.controller.member(leader_id)?;
        let endpoint = leader.endpoints.into_iter().find(|endpoint| endpoint.listener == listener)?;
        let leader_host = endpoint.host;
        let leader_port = endpoint.port.into();
        Some(PollResponse { leader_id, leader_host, leader_port, ..PollResponse::default() })
    }
}

/// Closes a mailbox with its connection, and checks whether the broker's port is closed. In a secured cluster, the
/// end of the connection alone proves nothing: a broker reconnects to renew its SASL session, and cannot be asked for a
/// heartbeat meanwhile.
struct MailboxGuard {
    shared: Arc<Shared>,
    node: u64,
    connection: u64,
    is_plaintext: bool,
}

impl Drop for MailboxGuard {
    fn drop(&mut self) {
        let Some(closed) = self.shared.mailboxes.close(self.node, self.connection) else { return };
        let node = closed.node;
        let is_plaintext =
            self.is_plaintext && node.endpoints.iter().all(|it| it.security == SecurityProtocol::Plaintext);
        if is_plaintext && !closed.may_have_timed_out {
            self.shared.lost(self.node, &node, Loss::Ended);
        } else {
            self.shared.runtime.spawn(self.shared.clone().probe(self.node, node));
        }
    }
}
