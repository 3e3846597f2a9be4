//! Sends the controller's requests to other nodes. Responses on a connection are ordered, so a slow request blocks
//! later ones. Raft, heartbeats, beacons and urgent commands therefore each have their own connection, and other
//! requests to the leader use the least loaded of a small pool.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use goatq_controller::raft::network::{
    HistoryClaims, LossListener, QuorumReply, QuorumRequest, QuorumResponse, QuorumTransport, TransportError,
};
use goatq_controller::raft::pieces::{PIECE, Piece, PieceResponse};
use goatq_controller::raft::snapshot::SnapshotData;
use goatq_controller::raft::wire::{self, RequestKind, WireResponse};
use goatq_controller::raft::{SnapshotMeta, Vote};
use goatq_controller::service::QuorumNode;
use goatq_runtime::telemetry::metrics::quorum::QuorumTraffic;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::frame::Key;
use super::identity::Identity;
use super::lane::{FailureLog, Lane, Outgoing, QUEUE, RequestError, Shared};
use super::mailbox::Traffic;
use crate::dialer::NodeDialer;

/// Maximum number of peer nodes.
const MAX_NODES: usize = 20_000;
/// Timeout for one snapshot chunk.
const SNAPSHOT_CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum LaneKind {
    Raft,
    Heartbeats,
    Beacons,
    Urgent,
    Calls(u8),
}

/// Connections per node for potentially slow calls.
const CALLS: u8 = 3;
/// Total connections per node.
const LANES: usize = 4 + CALLS as usize;

impl LaneKind {
    /// Returns the lanes that may carry a request.
    fn for_request(request: &QuorumRequest) -> Vec<Self> {
        match request {
            QuorumRequest::Call(call) if call.is_beacon() => vec![Self::Beacons],
            QuorumRequest::Call(call) if call.is_heartbeat() => vec![Self::Heartbeats],
            QuorumRequest::Call(call) if call.is_urgent() => vec![Self::Urgent],
            // On a slow link, log entries must not delay the leader's heartbeats.
            QuorumRequest::Append(append) if append.entries.is_empty() => vec![Self::Heartbeats],
            QuorumRequest::Call(_) => (0..CALLS).map(Self::Calls).collect(),
            _ => vec![Self::Raft],
        }
    }
}

/// A handle to a connection's task.
#[derive(Clone)]
struct LaneHandle {
    sender: mpsc::Sender<Outgoing>,
    /// Number of in-flight requests.
    in_flight: Arc<AtomicUsize>,
}

/// Counts a request as in flight until dropped.
struct InFlightGuard(Arc<AtomicUsize>);

impl InFlightGuard {
    fn on(handle: &LaneHandle) -> Self {
        handle.in_flight.fetch_add(1, Ordering::Relaxed);
        Self(handle.in_flight.clone())
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The transport to all other nodes. Connects on demand.
pub struct Peers {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    lanes: Mutex<HashMap<(u64, LaneKind), LaneHandle>>,
    traffic: Arc<QuorumTraffic>,
}

impl Peers {
    /// Creates the transport. Must be called on the runtime that will run the connections.
    pub fn new(own: Identity, dialer: NodeDialer, overdue: Duration, seed: [u8; 32]) -> Self {
        let shared = Arc::new(Shared::new(own, dialer, overdue, seed));
        Self { inner: Arc::new(Inner { shared, lanes: Mutex::default(), traffic: Arc::default() }) }
    }

    pub(super) fn shared(&self) -> Arc<Shared> {
        self.inner.shared.clone()
    }

    /// Returns the runtime of the connections.
    pub fn runtime(&self) -> &Handle {
        &self.inner.shared.runtime
    }

    /// Returns the request and response counters.
    pub fn traffic(&self) -> Arc<QuorumTraffic> {
        self.inner.traffic.clone()
    }
}

impl Inner {
    /// Picks the candidate lane with the fewest in-flight requests, creating it if needed. Returns its sender and a
    /// guard that counts the new request.
    fn lane(&self, target: u64, candidates: &[LaneKind]) -> Option<(mpsc::Sender<Outgoing>, InFlightGuard)> {
        let mut lanes = self.lanes.lock();
        let in_flight = |kind: &LaneKind| {
            let handle = lanes.get(&(target, *kind));
            handle.map_or(0, |handle| handle.in_flight.load(Ordering::Relaxed))
        };
        let kind = *candidates.iter().min_by_key(|kind| in_flight(kind))?;
        if let Some(handle) = lanes.get(&(target, kind)) {
            return Some((handle.sender.clone(), InFlightGuard::on(handle)));
        }
        if lanes.len() >= LANES * MAX_NODES {
            return None;
        }
        let (sender, queue) = mpsc::channel(QUEUE);
        let lane = Lane { target, shared: self.shared.clone(), queue, failure_log: FailureLog::default() };
        self.shared.runtime.spawn(lane.run());
        let handle = LaneHandle { sender, in_flight: Arc::default() };
        let selected = (handle.sender.clone(), InFlightGuard::on(&handle));
        lanes.insert((target, kind), handle);
        Some(selected)
    }

    async fn round_trip(
        &self,
        target: u64,
        node: &QuorumNode,
        (kind, body, candidates): (RequestKind, Bytes, &[LaneKind]),
        deadline: Duration,
    ) -> Result<WireResponse, RequestError> {
        let not_sent = |reason: &str| RequestError { reason: reason.to_owned(), sent: false };
        let traffic = match candidates {
            [LaneKind::Raft] => Traffic::Log,
            [LaneKind::Heartbeats] => Traffic::Heartbeats,
            _ => Traffic::Calls,
        };
        let mailbox = self.shared.mailboxes.sender(target, node, traffic).map(|queue| (queue, None));
        let lane = mailbox.or_else(|| self.lane(target, candidates).map(|(queue, guard)| (queue, Some(guard))));
        let (lane, _in_flight) = lane.ok_or_else(|| not_sent("too many peer nodes"))?;
        let (reply, response) = oneshot::channel();
        self.traffic.on_request(&body);
        let outgoing = Outgoing { key: Key::Quorum(kind), body, node: node.clone(), deadline, reply };
        lane.try_send(outgoing).map_err(|_| not_sent("the request queue for the node is full"))?;
        let lost = |reason: &str| RequestError { reason: reason.to_owned(), sent: true };
        let response = tokio::time::timeout(deadline, response).await.map_err(|_| lost("request timed out"))?;
        let body = response.map_err(|_| lost("the connection closed"))??;
        self.traffic.on_response(&body);
        wire::decode_response(kind, body).map_err(|fault| lost(&fault.to_string()))
    }

    async fn send(
        &self,
        target: u64,
        node: &QuorumNode,
        request: QuorumRequest,
        deadline: Duration,
    ) -> Result<QuorumResponse, RequestError> {
        let unexpected =
            |sent| RequestError { reason: "the response type does not match the request".to_owned(), sent };
        if let QuorumRequest::Snapshot { vote, meta, data } = request {
            return self.send_snapshot(target, node, (vote, meta, data), deadline).await;
        }
        // A Poll takes one request per round trip. Probes are repeated anyway, and must not crowd out heartbeats.
        if matches!(&request, QuorumRequest::Call(call) if &*call.name == "WantHeartbeat")
            && self.shared.mailboxes.sender(target, node, Traffic::Heartbeats).is_some_and(|it| it.capacity() < QUEUE)
        {
            return Err(RequestError { reason: "another request waits for the next Poll".to_owned(), sent: false });
        }
        let encoded = wire::encode_request(&request);
        let (kind, body) = encoded.map_err(|fault| RequestError { reason: fault.to_string(), sent: false })?;
        match self.round_trip(target, node, (kind, body, &LaneKind::for_request(&request)), deadline).await? {
            WireResponse::Whole(response) => Ok(response),
            WireResponse::Piece(_) => Err(unexpected(true)),
        }
    }

    /// Sends a snapshot in chunks, continuing from the offset that the receiver requests.
    async fn send_snapshot(
        &self,
        target: u64,
        node: &QuorumNode,
        (vote, meta, data): (Vote, SnapshotMeta, SnapshotData),
        deadline: Duration,
    ) -> Result<QuorumResponse, RequestError> {
        let failed = |reason: String| RequestError { reason, sent: true };
        let total = data.len();
        let mut offset = 0;
        // The receiver may request a chunk again, but only a bounded number of times.
        let mut attempts = 16 + 2 * (total / PIECE as u64);
        while attempts > 0 {
            attempts -= 1;
            let bytes = data.read(offset, PIECE).await.map_err(|error| failed(error.to_string()))?;
            let piece = Piece { vote, meta: meta.clone(), offset, total, bytes };
            let body = wire::encode_piece(&piece).map_err(|fault| failed(fault.to_string()))?;
            let time = deadline.max(SNAPSHOT_CHUNK_TIMEOUT);
            match self.round_trip(target, node, (RequestKind::SnapshotPiece, body, &[LaneKind::Raft]), time).await? {
                WireResponse::Whole(response) => return Ok(response),
                WireResponse::Piece(PieceResponse::Next(next)) if next < total => offset = next,
                WireResponse::Piece(PieceResponse::Next(next)) => {
                    return Err(failed(format!("the peer requested offset {next} of a {total}-byte snapshot")));
                }
            }
        }
        Err(failed("snapshot transfer is not progressing: the peer keeps requesting the same chunks".to_owned()))
    }
}

impl QuorumTransport for Peers {
    fn send(&self, target: u64, node: &QuorumNode, request: QuorumRequest, deadline: Duration) -> QuorumReply {
        let inner = self.inner.clone();
        let node = node.clone();
        Box::pin(async move {
            let response = inner.send(target, &node, request, deadline).await;
            response.map_err(|RequestError { reason, sent }| TransportError { target, reason, sent })
        })
    }

    fn send_history_claims(&self, claims: HistoryClaims) {
        self.inner.shared.history.set(claims).ok();
    }

    fn tell_losses(&self, listener: LossListener) {
        // The node's only controller sets this once.
        self.inner.shared.losses.set(listener).ok();
    }
}

#[cfg(test)]
mod tests {
    use goatq_controller::raft::network::LeaderCall;

    use super::*;

    #[test]
    fn isr_changes_share_no_connection_with_the_commands_of_clients() {
        let lanes = |name: &str| {
            let call = LeaderCall { name: name.into(), body: Bytes::new(), deadline: Duration::ZERO, relayed: false };
            LaneKind::for_request(&QuorumRequest::Call(call))
        };
        assert_eq!(lanes("AlterPartition"), [LaneKind::Urgent]);
        assert!(["CreateTopics", "CreateAcls"].into_iter().all(|name| !lanes(name).contains(&LaneKind::Urgent)));
    }
}
