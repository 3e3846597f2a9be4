//! A lane is one connection to one node. Requests are pipelined, and responses return in the same order.
//!
//! A task owns the connection. It connects on demand, performs the handshake, and disconnects when a response is
//! overdue, so that later requests do not queue up for an unreachable node. After a failure it backs off exponentially;
//! during the backoff, requests fail immediately instead of queueing.
//!
//! A caller may give up before its call is overdue. Its retry then gets a new connection, in case the old one is dead.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Display;
use std::io::{self, IoSlice};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use goatq_controller::raft::network::{HistoryClaims, Loss, LossListener};
use goatq_controller::raft::wire::RequestKind;
use goatq_controller::service::{QuorumNode, UNKNOWN_NODE};
use goatq_net::transport::{ReadSide, Stream, WriteSide};
use goatq_protocol::Uuid;
use goatq_protocol::wire::Versioned;
use goatq_runtime::backoff::ExponentialBackoff;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::frame::{self, HelloRequest, HelloResponse, Key};
use super::identity::{self, Identity};
use super::mailbox::Mailboxes;
use crate::dialer::{CONNECT_TIMEOUT, NodeDialer, next_handshake_timeout};

/// Maximum queued requests, and maximum in-flight requests, per connection.
pub(super) const QUEUE: usize = 64;
/// The maximum is short, so that a restarted node rejoins the quorum quickly.
const RECONNECT_BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 1_000);
/// The interval and number of liveness probes after a node drops its connections.
const PROBE_INTERVAL: Duration = Duration::from_millis(25);
const PROBE_COUNT: usize = 8;
/// Timeout for one probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);
/// Minimum interval between identical warnings about a node.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RequestError {
    /// A human-readable description.
    pub(super) reason: String,
    /// Whether the node may have received the request.
    pub(super) sent: bool,
}

/// A request and the channel for its response.
pub(super) struct Outgoing {
    pub(super) key: Key,
    pub(super) body: Bytes,
    /// The node's endpoints and directory id, if known.
    pub(super) node: QuorumNode,
    pub(super) deadline: Duration,
    pub(super) reply: oneshot::Sender<Result<Bytes, RequestError>>,
}

impl Outgoing {
    fn fail(self, reason: impl Display, sent: bool) {
        // The caller may have stopped waiting.
        self.reply.send(Err(RequestError { reason: reason.to_string(), sent })).ok();
    }
}

/// State shared by all lanes of this node.
pub(super) struct Shared {
    pub(super) own: Identity,
    pub(super) dialer: NodeDialer,
    /// Minimum time to wait for a response before closing the connection.
    pub(super) overdue: Duration,
    pub(super) jitter_rng: Mutex<StdRng>,
    /// Notified when a node drops or refuses connections.
    pub(super) losses: OnceLock<LossListener>,
    pub(super) history: OnceLock<HistoryClaims>,
    pub(super) mailboxes: Mailboxes,
    /// The runtime for connection tasks.
    pub(super) runtime: Handle,
    /// Nodes that are currently being probed.
    probing: Mutex<BTreeSet<u64>>,
}

impl Shared {
    pub(super) fn new(own: Identity, dialer: NodeDialer, overdue: Duration, seed: [u8; 32]) -> Self {
        let jitter_rng = Mutex::new(StdRng::from_seed(seed));
        Self {
            own,
            dialer,
            overdue,
            jitter_rng,
            losses: OnceLock::new(),
            history: OnceLock::new(),
            mailboxes: Mailboxes::default(),
            runtime: Handle::current(),
            probing: Mutex::default(),
        }
    }

    fn report_loss(&self, target: u64, loss: Loss) {
        if let Some(listener) = self.losses.get() {
            listener(target, loss);
        }
    }

    /// Reports that a node closed or refused a connection and may be down. Probes it if it was connected until now.
    pub(super) fn lost(self: &Arc<Self>, target: u64, node: &QuorumNode, loss: Loss) {
        if target >= UNKNOWN_NODE {
            return;
        }
        self.report_loss(target, loss);
        if loss == Loss::Ended {
            self.runtime.spawn(self.clone().probe(target, node.clone()));
        }
    }

    /// Probes a node several times in quick succession, reporting each refused connection.
    pub(super) async fn probe(self: Arc<Self>, target: u64, node: QuorumNode) {
        if !self.probing.lock().insert(target) {
            return;
        }
        for _ in 0..PROBE_COUNT {
            tokio::time::sleep(PROBE_INTERVAL).await;
            if !tokio::time::timeout(PROBE_TIMEOUT, self.is_refused(&node)).await.unwrap_or(false) {
                break;
            }
            self.report_loss(target, Loss::Refused);
        }
        self.probing.lock().remove(&target);
    }

    /// Returns whether all of a node's endpoints refuse connections.
    async fn is_refused(&self, node: &QuorumNode) -> bool {
        for endpoint in &node.endpoints {
            if !self.dialer.is_refused(endpoint).await {
                return false;
            }
        }
        !node.endpoints.is_empty()
    }
}

/// The connection's task.
pub(super) struct Lane {
    pub(super) target: u64,
    pub(super) shared: Arc<Shared>,
    pub(super) queue: mpsc::Receiver<Outgoing>,
    pub(super) failure_log: FailureLog,
}

/// Logs connection failures, suppressing repeats for a while.
#[derive(Debug, Default)]
pub(super) struct FailureLog {
    last: Option<(String, Instant)>,
}

impl FailureLog {
    fn on_failure(&mut self, target: u64, reason: &str) {
        let now = Instant::now();
        let already_logged =
            self.last.as_ref().is_some_and(|(last, at)| last == reason && now.duration_since(*at) < WARNING_INTERVAL);
        if !already_logged {
            tracing::warn!(node = target, reason, "quorum node is unreachable; retrying");
            self.last = Some((reason.to_owned(), now));
        }
    }

    fn on_connected(&mut self, target: u64) {
        if self.last.take().is_some() {
            tracing::info!(node = target, "reconnected to quorum node");
        }
    }
}

impl Lane {
    /// Runs until all senders are dropped.
    pub(super) async fn run(mut self) {
        let mut backoff = RECONNECT_BACKOFF;
        let (mut held, mut handshake_timeout): (Option<Outgoing>, _) = (None, CONNECT_TIMEOUT);
        loop {
            let first = match held.take() {
                Some(first) => first,
                None => match self.queue.recv().await {
                    Some(first) => first,
                    None => return,
                },
            };
            let node = first.node.clone();
            let reason = match self.establish(&node, &mut handshake_timeout).await {
                Ok((stream, directory_id)) => {
                    let node = QuorumNode { directory_id, ..node.clone() };
                    let (leftover, reason) = self.exchange(stream, node, first, &mut backoff).await;
                    held = leftover;
                    match reason {
                        Some(reason) => reason,
                        None => continue,
                    }
                }
                Err(reason) => {
                    self.failure_log.on_failure(self.target, &reason);
                    first.fail(&reason, false);
                    reason
                }
            };
            let jitter = self.shared.jitter_rng.lock().next_u32();
            let moved = self.back_off(backoff.next_delay_with_jitter(jitter), &node, &reason).await;
            held = moved.or(held);
        }
    }

    /// Fails incoming requests for the duration of the backoff, unless one has another address. Returns that one.
    async fn back_off(&mut self, time: Duration, failed: &QuorumNode, reason: &str) -> Option<Outgoing> {
        let until = Instant::now() + time;
        while let Ok(Some(outgoing)) = tokio::time::timeout_at(until, self.queue.recv()).await {
            if outgoing.node.endpoints != failed.endpoints {
                return Some(outgoing);
            }
            outgoing.fail(reason, false);
        }
        None
    }

    /// Connects and performs the handshakes. Adjusts their `timeout` for the next connection. Also returns the node's
    /// directory id.
    async fn establish(&self, node: &QuorumNode, timeout: &mut Duration) -> Result<(Stream, Uuid), String> {
        let mut last_error = "the node has no known endpoint".to_owned();
        for endpoint in self.shared.dialer.select(&node.endpoints) {
            let at_endpoint = |error: io::Error| format!("{}:{}: {error}", endpoint.host, endpoint.port);
            // The handshake checks the node's identity, whichever address responds.
            let stream = match self.shared.dialer.open(i32::try_from(self.target).ok(), endpoint, CONNECT_TIMEOUT).await
            {
                Ok(opened) => opened.stream,
                Err(error) => {
                    if error.kind() == io::ErrorKind::ConnectionRefused {
                        self.shared.lost(self.target, node, Loss::Refused);
                    }
                    last_error = at_endpoint(error);
                    continue;
                }
            };
            let started = Instant::now();
            let handshakes = async {
                let mut stream = self.shared.dialer.authenticate_quorum(stream, endpoint).await.map_err(at_endpoint)?;
                self.handshake(&mut stream, node).await.map(|directory_id| (stream, directory_id))
            };
            let result = tokio::time::timeout(*timeout, handshakes).await;
            *timeout = next_handshake_timeout(started.elapsed());
            match result.unwrap_or_else(|_| Err(at_endpoint(io::Error::other("the handshake timed out")))) {
                Ok(established) => return Ok(established),
                Err(reason) => last_error = reason,
            }
        }
        Err(last_error)
    }

    async fn handshake(&self, stream: &mut Stream, node: &QuorumNode) -> Result<Uuid, String> {
        let own = &self.shared.own;
        let expected_id = (self.target < UNKNOWN_NODE).then(|| i32::try_from(self.target).unwrap_or(-1));
        let hello = HelloRequest {
            cluster_id: own.cluster_id.as_str().into(),
            node_id: own.node_id,
            directory_id: own.directory_id,
            target: expected_id.unwrap_or(-1),
            checks_history: true,
            history: self.shared.history.get().and_then(|claim| claim(self.target)).unwrap_or_default(),
        };
        let body = hello.to_bytes(0).map_err(|error| error.to_string())?;
        let (mut read, mut write) = stream.split();
        let broken = |error: io::Error| error.to_string();
        send(&mut write, Key::Hello, 0, &body).await.map_err(broken)?;
        let mut received = BytesMut::new();
        let response = loop {
            if let Some((_, response)) = frame::next_response(&mut received).map_err(|fault| fault.to_string())? {
                break response?;
            }
            received.reserve(512);
            if read.read(&mut received).await.map_err(broken)? == 0 {
                return Err("the peer closed the connection during the handshake; see its log".to_owned());
            }
        };
        let response = HelloResponse::from_bytes(response, 0).map_err(|error| error.to_string())?;
        if let Some(refused) = response.refused {
            return Err(format!("the peer rejected this node: {refused}"));
        }
        let other = Identity {
            cluster_id: response.cluster_id.to_string(),
            node_id: response.node_id,
            directory_id: response.directory_id,
        };
        identity::check(own, &other, expected_id, node.directory_id).map_err(|error| error.to_string())?;
        Ok(other.directory_id)
    }

    /// Sends and receives until an error occurs, the node's address changes, the SASL session ends, or all senders are
    /// dropped. Returns a request that needs a new connection, or the reason for the failure. Only a response ends the
    /// backoff, because a node with a stalled disk completes every handshake.
    async fn exchange(
        &mut self,
        mut stream: Stream,
        node: QuorumNode,
        first: Outgoing,
        backoff: &mut ExponentialBackoff,
    ) -> (Option<Outgoing>, Option<String>) {
        let renewal = stream.sasl_session.as_ref().map(|session| session.renewal);
        let (read, write) = stream.split();
        let mut pipeline = Pipeline { read, write, out: VecDeque::new(), in_flight: VecDeque::new(), next_id: 1 };
        let mut received = BytesMut::new();
        // Even if the session is due for renewal: after slow handshakes, the next one would be too.
        pipeline.push(first, self.shared.overdue);
        let mut next: Option<Outgoing> = None;
        let reason = loop {
            if let Some(outgoing) = next.take() {
                // A new quorum learns its voters' directory ids while calls are in flight.
                let is_same_disk = [Uuid::ZERO, node.directory_id].contains(&outgoing.node.directory_id);
                if outgoing.node.endpoints != node.endpoints || !is_same_disk {
                    pipeline.fail("the node's address changed");
                    return (Some(outgoing), None);
                }
                let is_call = outgoing.key == Key::Quorum(RequestKind::Call);
                if is_call && is_abandoned(&pipeline.in_flight, self.shared.overdue) {
                    return (Some(outgoing), None);
                }
                if renewal.is_none_or(|renewal| !renewal.is_due()) {
                    pipeline.push(outgoing, self.shared.overdue);
                } else if pipeline.in_flight.is_empty() {
                    return (Some(outgoing), None);
                } else {
                    next = Some(outgoing);
                }
            }
            received.reserve(4096);
            tokio::select! {
                read = pipeline.read.read(&mut received) => match read {
                    Ok(0) => {
                        let idle = pipeline.in_flight.is_empty();
                        self.shared.lost(self.target, &node, Loss::Ended);
                        // Closing an idle connection is not a failure.
                        if idle {
                            return (None, None);
                        }
                        break "the peer closed the connection".to_owned();
                    }
                    Ok(_) => {
                        if let Err(fault) = pipeline.dispatch_responses(&mut received) {
                            break fault.to_string();
                        }
                        backoff.reset();
                        self.failure_log.on_connected(self.target);
                    }
                    Err(error) => {
                        self.shared.lost(self.target, &node, Loss::Ended);
                        break error.to_string();
                    }
                },
                written = write_some(&mut pipeline.write, &pipeline.out), if !pipeline.out.is_empty() => match written {
                    Ok(count) => pipeline.written(count),
                    Err(error) => break error.to_string(),
                },
                outgoing = self.queue.recv(), if next.is_none() && pipeline.in_flight.len() < QUEUE => match outgoing {
                    Some(outgoing) => next = Some(outgoing),
                    None => return (None, None),
                },
                () = overdue(pipeline.in_flight.front()) => break "timed out waiting for a response".to_owned(),
            }
        };
        self.failure_log.on_failure(self.target, &reason);
        pipeline.fail(&reason);
        (next, Some(reason))
    }
}

struct InFlight {
    id: i32,
    sent_at: Instant,
    until: Instant,
    reply: oneshot::Sender<Result<Bytes, RequestError>>,
}

struct Pipeline<'a> {
    read: ReadSide<'a>,
    write: WriteSide<'a>,
    out: VecDeque<Bytes>,
    in_flight: VecDeque<InFlight>,
    next_id: i32,
}

impl Pipeline<'_> {
    fn push(&mut self, outgoing: Outgoing, overdue: Duration) {
        let id = self.next_id;
        let Some(head) = frame::encode_request(outgoing.key, id, &outgoing.body) else {
            return outgoing.fail("the request is too large", false);
        };
        self.next_id = self.next_id.wrapping_add(1);
        self.out.push_back(head);
        self.out.extend((!outgoing.body.is_empty()).then_some(outgoing.body));
        let sent_at = Instant::now();
        let until = sent_at + outgoing.deadline.max(overdue);
        self.in_flight.push_back(InFlight { id, sent_at, until, reply: outgoing.reply });
    }

    fn dispatch_responses(&mut self, received: &mut BytesMut) -> Result<(), frame::FrameFault> {
        while let Some((id, response)) = frame::next_response(received)? {
            let in_flight = self.in_flight.pop_front().filter(|in_flight| in_flight.id == id);
            let in_flight = in_flight.ok_or(frame::FrameFault::OutOfOrder)?;
            let response = response.map_err(|reason| RequestError { reason, sent: true });
            in_flight.reply.send(response).ok();
        }
        Ok(())
    }

    fn written(&mut self, mut count: usize) {
        while let Some(front) = self.out.front_mut() {
            if front.len() > count {
                front.advance(count);
                return;
            }
            count -= front.len();
            self.out.pop_front();
        }
    }

    fn fail(&mut self, reason: &str) {
        for in_flight in self.in_flight.drain(..) {
            in_flight.reply.send(Err(RequestError { reason: reason.to_owned(), sent: true })).ok();
        }
    }
}

/// Returns whether a request has had no response for `timeout`, and no caller waits for any.
fn is_abandoned(in_flight: &VecDeque<InFlight>, timeout: Duration) -> bool {
    in_flight.front().is_some_and(|oldest| oldest.sent_at.elapsed() >= timeout)
        && in_flight.iter().all(|request| request.reply.is_closed())
}

async fn overdue(oldest: Option<&InFlight>) {
    match oldest {
        Some(oldest) => tokio::time::sleep_until(oldest.until).await,
        None => std::future::pending().await,
    }
}

async fn write_some(write: &mut WriteSide<'_>, out: &VecDeque<Bytes>) -> io::Result<usize> {
    let slices: Vec<_> = out.iter().take(16).map(|bytes| IoSlice::new(bytes)).collect();
    match write.write(&slices).await? {
        0 => Err(io::ErrorKind::WriteZero.into()),
        count => Ok(count),
    }
}

async fn send(write: &mut WriteSide<'_>, key: Key, id: i32, body: &Bytes) -> io::Result<()> {
    let head = frame::encode_request(key, id, body).ok_or(io::ErrorKind::InvalidInput)?;
    let mut out = VecDeque::from([head, body.clone()]);
    while let Some(front) = out.front_mut() {
        if front.is_empty() {
            out.pop_front();
            continue;
        }
        let count = write.write(&[IoSlice::new(front)]).await?;
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        front.advance(count);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_connection_is_abandoned_with_its_last_caller() {
        assert!(!is_abandoned(&VecDeque::new(), Duration::ZERO));
        let (reply, caller) = oneshot::channel();
        let in_flight = VecDeque::from([InFlight { id: 1, sent_at: Instant::now(), until: Instant::now(), reply }]);
        assert!(!is_abandoned(&in_flight, Duration::ZERO));
        drop(caller);
        assert!(is_abandoned(&in_flight, Duration::ZERO));
        assert!(!is_abandoned(&in_flight, Duration::MAX));
    }
}
