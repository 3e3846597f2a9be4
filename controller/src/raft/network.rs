//! Communication between quorum nodes.
//!
//! [`QuorumTransport`] delivers one [`QuorumRequest`] to a node and returns its [`QuorumResponse`]. Framing, access
//! control and authentication are up to the implementation. The receiver passes the request to
//! [`crate::Controller::handle`].

use std::{collections::BTreeMap, future::Future, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use bytestring::ByteString;
use futures_util::{Stream, TryFutureExt, future::BoxFuture, stream::BoxStream};
use goatq_metadata::SubmitError;
use goatq_metadata::image::Endpoint;
use openraft::{
    AnyError, EntryPayload, OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::{SnapshotOf, VoteOf},
};
use parking_lot::RwLock;

use super::{
    Entry, LogId, Membership, MetadataRaft, QuorumNode, SnapshotMeta, Vote,
    guard::{HistoryGuard, NodeClient},
    interrupt::interruptible,
    snapshot::{self, SnapshotData},
};
use crate::service::calls::{is_beacon, is_heartbeat, is_urgent};

/// Soft limit on the record bytes in one append request.
const APPEND_BYTES: usize = 1 << 20;
/// Least time allowed for a node to append entries, excluding transfer time. A longer election timeout raises it.
const APPEND_BASE_TIMEOUT: Duration = Duration::from_secs(1);
/// Throughput of the slowest supported link.
const MIN_BYTES_PER_MS: u64 = 100;

/// A request between quorum nodes.
#[derive(Debug)]
pub enum QuorumRequest {
    /// Appends entries, or acts as a leader heartbeat if there are none.
    Append(AppendEntriesRequest<MetadataRaft>),
    /// Requests a vote for the sender.
    Vote {
        /// The request. The wire does not carry its `leadership_transfer_from`.
        request: VoteRequest<MetadataRaft>,
        /// Whether the sender takes over from the leader, so that the receiver need not wait for the lease to end.
        is_transfer: bool,
    },
    /// Checks whether the receiver would vote for the sender.
    PreVote(VoteRequest<MetadataRaft>),
    /// Installs a snapshot in place of purged entries.
    Snapshot {
        /// The vote of the leader that sends it.
        vote: Vote,
        /// The snapshot metadata.
        meta: SnapshotMeta,
        /// The snapshot data, read in chunks.
        data: SnapshotData,
    },
    /// Transfers leadership.
    TransferLeader(TransferLeaderRequest<MetadataRaft>),
    /// A request for the quorum leader. Other nodes forward it.
    Call(LeaderCall),
}

/// A request that only the leader can handle; see [`crate::service::calls`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderCall {
    /// The request name.
    pub name: ByteString,
    /// The JSON body.
    pub body: Bytes,
    /// The timeout.
    pub deadline: Duration,
    /// Whether the request was already forwarded. It is forwarded at most once.
    pub relayed: bool,
}

impl LeaderCall {
    /// Whether this is a heartbeat or heartbeat probe. These are fast and must not queue behind slow calls.
    pub fn is_heartbeat(&self) -> bool {
        is_heartbeat(&self.name)
    }

    /// Whether this is a beacon. It must not queue behind any request that can wait for a disk, as a heartbeat can.
    pub fn is_beacon(&self) -> bool {
        is_beacon(&self.name)
    }

    /// Whether this is a command that must not queue behind those of clients, such as an ISR change.
    pub fn is_urgent(&self) -> bool {
        is_urgent(&self.name)
    }
}

/// The response to a [`LeaderCall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallResponse {
    /// The JSON response or the error.
    pub(crate) result: Result<Bytes, SubmitError>,
    /// The responder's applied index. A node that has applied this index sees the effect of the call.
    pub(crate) applied: i64,
}

/// A node's response to an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendResponse {
    /// Its log is durable up to the end of the request.
    Accepted,
    /// Its log lacks the entry that precedes the request.
    Conflict,
    /// It has this vote, which the sender's does not replace.
    HigherVote(Vote),
}

impl From<AppendResult<MetadataRaft>> for AppendResponse {
    fn from(result: AppendResult<MetadataRaft>) -> Self {
        match result {
            Ok(_) => Self::Accepted,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

/// A response from a quorum node.
#[derive(Debug)]
pub enum QuorumResponse {
    /// Response to [`QuorumRequest::Append`].
    Append(AppendResponse),
    /// Response to [`QuorumRequest::Vote`] and [`QuorumRequest::PreVote`].
    Vote(VoteResponse<MetadataRaft>),
    /// Response to [`QuorumRequest::Snapshot`].
    Snapshot(SnapshotResponse<MetadataRaft>),
    /// Response to [`QuorumRequest::TransferLeader`].
    TransferLeader(TransferLeaderResponse<MetadataRaft>),
    /// Response to [`QuorumRequest::Call`].
    Call(CallResponse),
}

/// A request that got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("quorum node {target} is unreachable: {reason}")]
pub struct TransportError {
    /// The node.
    pub target: u64,
    /// The reason.
    pub reason: String,
    /// Whether the node may still have received the request.
    pub sent: bool,
}

/// A future response.
pub type QuorumReply = Pin<Box<dyn Future<Output = Result<QuorumResponse, TransportError>> + Send>>;

/// Carries requests to other nodes of the quorum.
pub trait QuorumTransport: Send + Sync + 'static {
    /// Sends a request and returns the response, or fails after `deadline`. Requests to one node may arrive out of
    /// order.
    fn send(&self, target: u64, node: &QuorumNode, request: QuorumRequest, deadline: Duration) -> QuorumReply;

    /// Registers `listener`, which is called whenever a node closes, resets or refuses a connection, since its process
    /// may have exited. The listener must not block. By default nothing is reported, and failures are detected only by
    /// timeouts.
    fn tell_losses(&self, listener: LossListener) {
        drop(listener);
    }

    /// Has each new connection pass a claim to the other node's [`crate::Controller::check_history_claim`].
    fn send_history_claims(&self, claims: HistoryClaims) {
        drop(claims);
    }
}

/// Describes this node's metadata history to the node with the given id.
pub type HistoryClaims = Box<dyn Fn(u64) -> Option<Bytes> + Send + Sync>;

/// How a connection failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The node closed or reset it.
    Ended,
    /// The connection was refused.
    Refused,
}

/// Called with a node id when a connection to it closes or cannot be established. Repeated refusals in quick succession
/// confirm that the node is down.
pub type LossListener = Box<dyn Fn(u64, Loss) + Send + Sync>;

/// The transport of a single-node quorum. Every send fails.
#[derive(Debug, Default)]
pub struct NoTransport;

impl QuorumTransport for NoTransport {
    fn send(&self, target: u64, _node: &QuorumNode, _request: QuorumRequest, _deadline: Duration) -> QuorumReply {
        Box::pin(async move {
            Err(TransportError { target, reason: "this node has no quorum network".to_owned(), sent: false })
        })
    }
}

/// The quorum nodes according to the applied log.
#[derive(Clone, Debug, Default)]
pub struct Members {
    nodes: Arc<RwLock<BTreeMap<u64, QuorumNode>>>,
    /// Configured endpoints. They take precedence, or a cluster whose nodes all changed address could never reconnect.
    configured: Arc<BTreeMap<u64, Vec<Endpoint>>>,
}

impl Members {
    pub(crate) fn new(configured: BTreeMap<u64, Vec<Endpoint>>) -> Self {
        Members { nodes: Arc::default(), configured: Arc::new(configured) }
    }

    pub(crate) fn get(&self, id: u64) -> Option<QuorumNode> {
        let mut node = self.nodes.read().get(&id).cloned()?;
        if let Some(endpoints) = self.configured.get(&id) {
            node.endpoints.clone_from(endpoints);
        }
        Some(node)
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.nodes.read().keys().copied().collect()
    }

    pub(crate) fn set(&self, membership: &Membership) {
        *self.nodes.write() = membership.nodes().map(|(id, node)| (*id, node.clone())).collect();
    }
}

/// Creates openraft clients on top of a transport.
#[derive(Clone)]
pub(crate) struct Network {
    transport: Arc<dyn QuorumTransport>,
    members: Members,
    guard: Arc<HistoryGuard>,
}

impl Network {
    pub(crate) fn new(transport: Arc<dyn QuorumTransport>, members: Members, guard: Arc<HistoryGuard>) -> Self {
        Network { transport, members, guard }
    }
}

impl RaftNetworkFactory<MetadataRaft> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &QuorumNode) -> Peer {
        // This is the log's latest address. A restarted leader has not applied it yet.
        if let Some(applied) = self.members.nodes.write().get_mut(&target) {
            applied.endpoints.clone_from(&node.endpoints);
        }
        Peer { target, node: node.clone(), network: self.clone(), verified: false }
    }
}

/// Openraft's client for one peer.
pub(crate) struct Peer {
    target: u64,
    node: QuorumNode,
    network: Network,
    /// Whether the node's log was found to belong to this leader's history, and no request has failed since.
    verified: bool,
}

type Rpc<T> = Result<T, RPCError<MetadataRaft>>;

fn unreachable(error: &TransportError) -> Unreachable<MetadataRaft> {
    Unreachable::new(error)
}

/// Treats a peer that sends the wrong response type as unreachable.
fn unexpected_response() -> Unreachable<MetadataRaft> {
    Unreachable::new(&AnyError::error("the response type does not match the request"))
}

impl Peer {
    fn current_node(&self) -> QuorumNode {
        self.network.members.get(self.target).unwrap_or_else(|| self.node.clone())
    }

    async fn call(&mut self, request: QuorumRequest, deadline: Duration) -> Result<QuorumResponse, TransportError> {
        // After a request that failed or was cancelled, the node may have restarted with another copy of its disk.
        let verified = std::mem::take(&mut self.verified);
        let response = self.network.transport.send(self.target, &self.current_node(), request, deadline).await?;
        self.verified = verified;
        Ok(response)
    }

    /// Checks the node's history before this leader changes its log.
    async fn verify(
        &mut self,
        vote: Vote,
        committed: Option<LogId>,
        timeout: Duration,
    ) -> Result<(), Unreachable<MetadataRaft>> {
        if !self.verified {
            let transport = &*self.network.transport;
            let node = &self.current_node();
            let follower = NodeClient { transport, target: self.target, node, timeout };
            self.network.guard.verify(&follower, vote, committed).await.map_err(|error| unreachable(&error))?;
            self.verified = true;
        }
        Ok(())
    }

    fn check_campaign(&self, request: &VoteRequest<MetadataRaft>) -> Result<(), Unreachable<MetadataRaft>> {
        match self.network.guard.elections.lock().may_campaign(request) {
            true => Ok(()),
            false => Err(Unreachable::new(&AnyError::error("this node requests no votes until it has caught up"))),
        }
    }
}

fn size(entry: &Entry) -> usize {
    if let EntryPayload::Normal(data) = &entry.payload { data.records.len() } else { 0 }
}

/// Returns how many entries fit in a request: at least one, however large.
fn entries_within(entries: &[Entry], limit: usize) -> usize {
    let mut bytes = 0_usize;
    let fit = entries.iter().take_while(|entry| {
        let before = bytes;
        bytes = bytes.saturating_add(size(entry));
        before == 0 || bytes <= limit
    });
    fit.count()
}

/// Returns the timeout of an append. Openraft allows only one heartbeat interval, so on a slow link large appends would
/// time out and be resent forever.
fn append_timeout(entries: &[Entry], heartbeat: Duration) -> Duration {
    let bytes: u64 = entries.iter().map(|entry| size(entry) as u64).sum();
    let transfer = Duration::from_millis(bytes / MIN_BYTES_PER_MS);
    if entries.is_empty() { heartbeat } else { APPEND_BASE_TIMEOUT.max(heartbeat) + transfer }
}

impl RaftNetworkV2<MetadataRaft> for Peer {
    type SnapshotData = SnapshotData;

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<MetadataRaft>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<MetadataRaft>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(stream_append_sequential(self, input, option).map_ok(interruptible))
    }

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<MetadataRaft>,
        option: RPCOption,
    ) -> Rpc<AppendResult<MetadataRaft>> {
        self.verify(rpc.vote, rpc.leader_commit, APPEND_BASE_TIMEOUT.max(option.soft_ttl())).await?;
        rpc.entries.truncate(entries_within(&rpc.entries, APPEND_BYTES));
        let previous = rpc.prev_log_id;
        let last = rpc.last_log_id();
        let deadline = append_timeout(&rpc.entries, option.soft_ttl());
        match self.call(QuorumRequest::Append(rpc), deadline).await {
            Ok(QuorumResponse::Append(AppendResponse::Accepted)) => Ok(Ok(last)),
            Ok(QuorumResponse::Append(AppendResponse::Conflict)) => {
                let log_id = previous.ok_or_else(unexpected_response)?;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            Ok(QuorumResponse::Append(AppendResponse::HigherVote(vote))) => Ok(Err(AppendError::HigherVote(vote))),
            Ok(_) => Err(unexpected_response().into()),
            Err(error) => Err(unreachable(&error).into()),
        }
    }

    async fn vote(&mut self, mut rpc: VoteRequest<MetadataRaft>, option: RPCOption) -> Rpc<VoteResponse<MetadataRaft>> {
        self.check_campaign(&rpc)?;
        let is_transfer = rpc.leadership_transfer_from.take().is_some();
        match self.call(QuorumRequest::Vote { request: rpc, is_transfer }, option.hard_ttl()).await {
            Ok(QuorumResponse::Vote(response)) => Ok(response),
            Ok(_) => Err(unexpected_response().into()),
            Err(error) => Err(unreachable(&error).into()),
        }
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<MetadataRaft>, option: RPCOption) -> Rpc<VoteResponse<MetadataRaft>> {
        // A pre-vote binds nobody, so its term is not limited. A node that lost its vote raises its term this way.
        self.check_campaign(&VoteRequest::new(Vote::new(u64::MAX, rpc.vote.leader_id.voted_for), rpc.last_log_id))?;
        match self.call(QuorumRequest::PreVote(rpc), option.hard_ttl()).await {
            Ok(QuorumResponse::Vote(response)) => Ok(response),
            Ok(_) => Err(unexpected_response().into()),
            Err(error) => Err(unreachable(&error).into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<MetadataRaft>,
        snapshot: SnapshotOf<MetadataRaft, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<MetadataRaft>, StreamingError<MetadataRaft>> {
        self.verify(vote, snapshot.meta.last_log_id, APPEND_BASE_TIMEOUT).await?;
        let bytes = snapshot.snapshot.read(0, usize::try_from(snapshot.snapshot.len()).unwrap_or(usize::MAX)).await;
        if bytes.and_then(snapshot::check).ok().flatten().as_ref() != Some(&snapshot.meta) {
            self.network.guard.log.request_repair();
            return Err(Unreachable::new(&AnyError::error("the local metadata snapshot is being repaired")).into());
        }
        let request = QuorumRequest::Snapshot { vote, meta: snapshot.meta, data: snapshot.snapshot };
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            response = self.call(request, option.soft_ttl()) => match response {
                Ok(QuorumResponse::Snapshot(response)) => Ok(response),
                Ok(_) => Err(unexpected_response().into()),
                Err(error) => Err(unreachable(&error).into()),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<MetadataRaft>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<MetadataRaft>> {
        match self.call(QuorumRequest::TransferLeader(request), option.hard_ttl()).await {
            Ok(QuorumResponse::TransferLeader(response)) => Ok(response),
            Ok(_) => Err(unexpected_response().into()),
            Err(error) => Err(unreachable(&error).into()),
        }
    }
}
