//! Handles quorum requests on the controller listeners and passes all other requests to the client service.
//!
//! It starts before the rest of the node, because no quorum can form without it and no node can start without a quorum.
//! Client requests wait in the meantime, as they would in a listener's backlog.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_controller::Controller;
use goatq_controller::raft::network::QuorumRequest;
use goatq_controller::raft::pieces::{Assembled, Assembly, Piece, PieceResponse};
use goatq_controller::raft::snapshot::SnapshotData;
use goatq_controller::raft::wire::{self, RequestKind, WireRequest, WireResponse};
use goatq_protocol::Uuid;
use goatq_protocol::wire::Versioned;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::frame::{self, HelloRequest, HelloResponse, Key, Request};
use super::identity;
use super::identity::Identity;
use crate::net::{CloseReason, ConnectionInfo, Outcome, Reply, Service, Started};
use crate::telemetry::log_limiter::LogLimiter;

/// Provides the client service once it has started.
pub(crate) type Ready = watch::Receiver<Option<Arc<dyn Service>>>;

/// Handles quorum requests and delegates client requests.
pub(crate) struct PeerService {
    quorum: Arc<Quorum>,
    /// The listeners that accept quorum requests.
    listeners: BTreeSet<String>,
    clients: Ready,
}

struct Quorum {
    own: Identity,
    controller: Controller,
    /// A snapshot that is being received.
    assembly: Mutex<Assembly>,
    refusals: Mutex<LogLimiter>,
    started: Instant,
}

impl PeerService {
    /// Creates the service for the local node `own` and its `controller`.
    pub(crate) fn new(own: Identity, controller: Controller, listeners: BTreeSet<String>, clients: Ready) -> Self {
        let (assembly, refusals) = (Mutex::default(), Mutex::default());
        let quorum = Quorum { own, controller, assembly, refusals, started: Instant::now() };
        Self { quorum: Arc::new(quorum), listeners, clients }
    }

    /// Returns whether the frame is a quorum request on a listener that accepts those.
    fn is_quorum_request(&self, frame: &[u8], listener: &str) -> bool {
        frame::is_quorum_frame(frame) && self.listeners.contains(listener)
    }
}

impl Service for PeerService {
    fn is_pipelined(&self, frame: &[u8]) -> bool {
        if frame::is_quorum_frame(frame) {
            return true;
        }
        self.clients.borrow().as_ref().is_some_and(|clients| clients.is_pipelined(frame))
    }

    fn call(&self, connection: &Arc<ConnectionInfo>, frame: Bytes) -> Started {
        if self.is_quorum_request(&frame, &connection.listener) {
            return self.quorum.start(connection, frame);
        }
        let clients = self.clients.borrow().clone();
        if let Some(clients) = clients {
            return clients.call(connection, frame);
        }
        let (mut clients, connection) = (self.clients.clone(), connection.clone());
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
    fn start(self: &Arc<Self>, connection: &Arc<ConnectionInfo>, frame: Bytes) -> Started {
        let Request { key, correlation_id, body } = match frame::decode_request(frame) {
            Ok(request) => request,
            Err(fault) => return invalid(fault),
        };
        let kind = match key {
            Key::Hello => return self.hello(connection, correlation_id, body),
            Key::Quorum(kind) => kind,
        };
        if connection.node.get().is_none() {
            return invalid("quorum request received before the handshake");
        }
        let request = match wire::decode_request(kind, body) {
            Ok(request) => request,
            Err(fault) => return invalid(fault),
        };
        let quorum = self.clone();
        let response = async move {
            match quorum.respond(kind, request).await {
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
        if let Err(refused) = &checked {
            let suppressed = self.refusals.lock().on_line("refused", self.started.elapsed());
            if let Some(suppressed) = suppressed {
                tracing::warn!(peer = %connection.peer, reason = refused, suppressed, "quorum handshake rejected");
            }
        } else {
            connection.node.set(other.node_id).ok();
        }
        let own = &self.own;
        let response = HelloResponse {
            refused: checked.err().map(Into::into),
            cluster_id: own.cluster_id.as_str().into(),
            node_id: own.node_id,
            directory_id: own.directory_id,
        };
        match response.to_bytes(0) {
            Ok(body) => Started::Done(reply(correlation_id, Ok(body))),
            Err(error) => invalid(error),
        }
    }

    /// A voter may connect with a new disk only if it checks histories; it then has to regain its vote. Its former
    /// vote never counts, because requests to a voter go only to the disk that the membership lists.
    fn check(&self, other: &Identity, target: i32, checks_history: bool) -> Result<(), String> {
        let known = self.controller.member(other.node_id).filter(|(_, voter)| *voter && !checks_history);
        let known = known.map_or(Uuid::ZERO, |(node, _)| node.directory_id);
        if target >= 0 && target != self.own.node_id {
            return Err(format!("the connection was meant for node {target}, but this is node {}", self.own.node_id));
        }
        identity::check(&self.own, other, None, known).map_err(|error| error.to_string())
    }

    async fn respond(&self, kind: RequestKind, request: WireRequest) -> Result<Bytes, String> {
        let response = match request {
            WireRequest::Whole(request) => WireResponse::Whole(self.handle(request).await?),
            WireRequest::Piece(piece) => self.receive_snapshot_chunk(piece).await?,
        };
        wire::encode_response(&response).map_err(|fault| format!("failed to encode the {kind:?} response: {fault}"))
    }

    async fn handle(&self, request: QuorumRequest) -> Result<goatq_controller::raft::network::QuorumResponse, String> {
        self.controller.handle(request).await.map_err(|error| error.to_string())
    }

    async fn receive_snapshot_chunk(&self, piece: Piece) -> Result<WireResponse, String> {
        let assembled = self.assembly.lock().take(&piece).map_err(|error| error.to_string())?;
        match assembled {
            Assembled::Next(next) => Ok(WireResponse::Piece(PieceResponse::Next(next))),
            Assembled::Whole(bytes) => {
                let data = SnapshotData::Memory(bytes);
                let request = QuorumRequest::Snapshot { vote: piece.vote, meta: piece.meta, data };
                Ok(WireResponse::Whole(self.handle(request).await?))
            }
        }
    }
}
