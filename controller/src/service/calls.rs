//! Request forwarding. Any node can submit a request: it goes to the quorum leader, and the call returns once the local
//! image includes its effect.
//!
//! A request that may have reached a leader but got no response is never resent, because it may have been applied. It
//! fails with [`SubmitError::Unknown`]. A request rejected by a non-leader is retried on the next node.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt};
use goatq_metadata::{
    backoff::ExponentialBackoff,
    decide::{
        Command,
        acls::{CreateAcls, DeleteAcls, EndMemberships},
        alter_partition::AlterPartition,
        backups::RecordBackup,
        brokers::{ChangeBroker, RegisterBroker, UnknownBroker, UnregisterBroker},
        configs::{AlterConfigs, IncrementalAlterConfigs},
        directories::AssignDirectories,
        elect_leaders::{ElectLeaders, ElectLongest},
        features::UpdateFeatures,
        guardrails::{ChangeGuardrails, Guarded},
        log_starts::RecordLogStarts,
        losses::ReportLosses,
        mirrors::{ChangeMirror, CreateMirror},
        owners::{ConfigureWithOwner, SetMirrorOwner},
        partitions::CreatePartitions,
        producer_ids::AllocateProducerIds,
        reassign::AlterPartitionReassignments,
        remote::{ChangeRemoteLog, RemoveRemoteLogs, SwapStoreAnnotation},
        settings::ReportSettings,
        sqs::SwapSqsValue,
        successors::AfterDrain,
        syncs::ConfirmSyncs,
        tokens::{AlterToken, CreateToken, RemoveExpiredTokens},
        topics::{CreateTopics, DeleteTopics},
        undelete::{HideTopics, PurgeTopics, UndeleteWithGrace},
    },
};
use goatq_protocol::Uuid;
use openraft::async_runtime::watch::WatchReceiver;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use super::{
    BeginHandover, CompareClock, Controller, QuorumStatus, SubmitError,
    audit_events::AuditEvents,
    beacons::BeaconCall,
    disconnects::ConfirmLoss,
    export::ReadSnapshot,
    forks::Superseded,
    format::DescribeFormat,
    identity::Identify,
    reports::{BrokerReport, DescribeUsage},
    voters::{AddVoter, ForgetNode, RemoveVoter},
};
use crate::{
    liveness::{BrokerHeartbeat, HeartbeatOutcome},
    raft::{
        QuorumNode,
        admission::Refusal,
        guard::{LogDiverged, ProbeLog},
        network::{CallResponse, LeaderCall, QuorumRequest, QuorumResponse},
    },
    stops::RequestStop,
};

/// Backoff between attempts to find the leader. It ends when the leader changes.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 400);
/// Timeout of a request to one node.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// A replaced leader that takes this long to respond to a probe is not expected to respond to a request either.
const REPLACED_LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// Registers a node's endpoints with the leader, which then replicates metadata to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Announce {
    pub(crate) node_id: i32,
    pub(crate) node: QuorumNode,
    /// Whether the node may regain a vote that it lost with its disk.
    #[serde(default)]
    pub(crate) is_controller: bool,
    /// See [`Identify`]. A node of release 0.6 has none, and may announce itself before a migration.
    #[serde(default)]
    pub(crate) process_id: Option<Uuid>,
}

/// Prompts any node to send its broker's heartbeat to the leader immediately.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WantHeartbeat;

/// Requests the quorum status.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Describe;

/// A request that is forwarded to the leader: most commands, and queries of leader-only state.
pub trait LeaderRequest: Clone + Send + Sync + Serialize + DeserializeOwned + 'static {
    /// The request name on the wire.
    const NAME: &'static str;
    /// The response type.
    type Answer: Serialize + DeserializeOwned + Send;

    /// Handles the request locally if this node is the leader.
    fn answer(self, controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send;
}

impl LeaderRequest for Announce {
    const NAME: &'static str = "Announce";
    type Answer = Result<(), Refusal>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        if let Err(refusal) = controller.check_identity(&self).await? {
            return Ok(Err(refusal));
        }
        if controller.has_wrong_address(&self).await {
            // The voter announces itself again if the leader does not reach its old address either.
            return Ok(Ok(()));
        }
        controller.advance_rejoin(&self).await?;
        controller.admit(self).await
    }
}

impl LeaderRequest for BrokerHeartbeat {
    const NAME: &'static str = "BrokerHeartbeat";
    type Answer = Result<HeartbeatOutcome, UnknownBroker>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        controller.handle_heartbeat(self, Vec::new()).await
    }
}

impl LeaderRequest for AfterDrain<BrokerHeartbeat> {
    const NAME: &'static str = BrokerHeartbeat::NAME;
    type Answer = Result<HeartbeatOutcome, UnknownBroker>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        controller.handle_heartbeat(self.request, self.drains).await
    }
}

impl LeaderRequest for WantHeartbeat {
    const NAME: &'static str = "WantHeartbeat";
    type Answer = ();

    async fn answer(self, controller: &Controller) -> Result<(), SubmitError> {
        controller.want_heartbeat();
        Ok(())
    }
}

impl LeaderRequest for Describe {
    const NAME: &'static str = "Describe";
    type Answer = QuorumStatus;

    async fn answer(self, controller: &Controller) -> Result<QuorumStatus, SubmitError> {
        let status = controller.status();
        if status.leader == Some(status.node_id) { Ok(status) } else { Err(controller.not_leader()) }
    }
}

/// Whether the named call is a heartbeat or heartbeat probe.
pub(crate) fn is_heartbeat(name: &str) -> bool {
    [BrokerHeartbeat::NAME, WantHeartbeat::NAME, ProbeLog::NAME].contains(&name)
}

/// Whether the named call is a beacon.
pub(crate) fn is_beacon(name: &str) -> bool {
    name == BeaconCall::NAME
}

macro_rules! calls {
    ($($command:ident),*; $($guarded:ident),*; $($other:ident),*) => {
        $(impl LeaderRequest for $command {
            const NAME: &'static str = stringify!($command);
            type Answer = <$command as Command>::Response;

            fn answer(self, controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send {
                // Boxed, so that it compiles here and not in each crate that submits the command.
                controller.submit_here(self).boxed()
            }
        })*

        /// Whether the named call is an urgent command.
        pub(crate) fn is_urgent(name: &str) -> bool {
            [RegisterBroker::NAME, AlterPartition::NAME].contains(&name)
                || [$((stringify!($command), <$command as Command>::IS_URGENT)),*].contains(&(name, true))
        }

        /// Dispatches another node's call by name.
        async fn dispatch_call(controller: &Controller, call: &LeaderCall) -> Result<Bytes, SubmitError> {
            match &*call.name {
                AlterPartition::NAME => handle_json::<AfterDrain<AlterPartition>>(controller, &call.body).await,
                BrokerHeartbeat::NAME => handle_json::<AfterDrain<BrokerHeartbeat>>(controller, &call.body).await,
                $(<$command as LeaderRequest>::NAME => handle_json::<$command>(controller, &call.body).await,)*
                $(<$guarded as LeaderRequest>::NAME => handle_json::<Guarded<$guarded>>(controller, &call.body).await,)*
                $(<$other as LeaderRequest>::NAME => handle_json::<$other>(controller, &call.body).await,)*
                #[cfg(feature = "planted")]
                <super::stale_controller::Decree as LeaderRequest>::NAME => {
                    handle_json::<super::stale_controller::Decree>(controller, &call.body).await
                }
                other => Err(SubmitError::Defect(format!("unknown controller request {other:?}"))),
            }
        }
    };
}

calls! {
    HideTopics, PurgeTopics,
    ChangeRemoteLog, RecordLogStarts, RemoveRemoteLogs, SwapStoreAnnotation,
    AlterToken, CreateToken, RemoveExpiredTokens, RecordBackup,
    SetMirrorOwner, SwapSqsValue,
    ChangeGuardrails, ChangeMirror, CreateMirror,
    AllocateProducerIds, AssignDirectories, ChangeBroker, CreateAcls,
    DeleteAcls, EndMemberships, DeleteTopics, ElectLongest, ReportLosses, UnregisterBroker;
    AlterConfigs, ConfigureWithOwner, CreatePartitions, CreateTopics, IncrementalAlterConfigs, UndeleteWithGrace;
    CompareClock, DescribeUsage, ReadSnapshot,
    AlterPartitionReassignments, BeginHandover, ConfirmSyncs, ElectLeaders, BrokerReport,
    AddVoter, Announce, Describe, DescribeFormat, ForgetNode, LogDiverged, ProbeLog,
    AuditEvents, Identify, ReportSettings,
    BeaconCall, ConfirmLoss, RegisterBroker, RemoveVoter, RequestStop, Superseded, UpdateFeatures, WantHeartbeat
}

async fn handle_json<C: LeaderRequest>(controller: &Controller, body: &[u8]) -> Result<Bytes, SubmitError> {
    let call: C = serde_json::from_slice(body).map_err(json_error)?;
    let response = call.answer(controller).await?;
    serde_json::to_vec(&response).map(Bytes::from).map_err(json_error)
}

fn json_error(error: serde_json::Error) -> SubmitError {
    SubmitError::Defect(format!("malformed controller message: {error}"))
}

/// The outcome of sending a request to another node.
enum SendOutcome {
    /// A response arrived.
    Response(CallResponse),
    /// The request was not delivered.
    NotSent,
    /// The request may have been delivered.
    Lost,
}

impl Controller {
    /// Handles a call locally or forwards it to the leader.
    pub(crate) async fn call<C: LeaderRequest>(&self, call: C) -> Result<C::Answer, SubmitError> {
        let mut body = None;
        let mut backoff = BACKOFF;
        let deadline = Instant::now() + self.running.request_timeout;
        loop {
            let not_leader = match call.clone().answer(self).await {
                Err(SubmitError::NotLeader { leader }) => SubmitError::NotLeader { leader },
                other => return other,
            };
            if !self.running.has_peers() {
                return Err(not_leader);
            }
            let body = match &body {
                Some(body) => Bytes::clone(body),
                None => body.insert(serde_json::to_vec(&call).map(Bytes::from).map_err(json_error)?).clone(),
            };
            if let Some(response) = self.forward_or_back_off(C::NAME, body, deadline, &mut backoff, not_leader).await? {
                return serde_json::from_slice(&response).map_err(json_error);
            }
        }
    }

    /// Forwards an encoded call once. Returns the response, or `None` after a backoff if the call may be tried again.
    /// Fails with `not_leader` if no time is left for that.
    fn forward_or_back_off<'a>(
        &'a self,
        name: &'static str,
        body: Bytes,
        deadline: Instant,
        backoff: &'a mut ExponentialBackoff,
        not_leader: SubmitError,
    ) -> BoxFuture<'a, Result<Option<Bytes>, SubmitError>> {
        Box::pin(async move {
            // One lost heartbeat must not cost the session, and a broker that gets no metadata must show that it runs.
            let heartbeat_limit = (name == BrokerHeartbeat::NAME).then_some(self.running.election_timeout * 2);
            let timeout =
                deadline.saturating_duration_since(Instant::now()).min(heartbeat_limit.unwrap_or(ATTEMPT_TIMEOUT));
            let call = LeaderCall { name: name.into(), body, deadline: timeout, relayed: false };
            match self.forward(call).await {
                SendOutcome::Response(CallResponse { result: Ok(body), applied }) => {
                    // A node that the leader refuses never gets that metadata.
                    if self.has_joined() || ![Announce::NAME, Describe::NAME].contains(&name) {
                        let deadline = heartbeat_limit.map_or(deadline, |limit| Instant::now() + limit / 2);
                        self.wait_applied(applied, deadline).await;
                    }
                    return Ok(Some(body));
                }
                SendOutcome::Response(CallResponse { result: Err(SubmitError::NotLeader { .. }), .. })
                | SendOutcome::NotSent => {}
                // A leader that stopped may or may not have written the change.
                SendOutcome::Response(CallResponse { result: Err(SubmitError::Stopped), .. }) | SendOutcome::Lost => {
                    return Err(SubmitError::Unknown);
                }
                SendOutcome::Response(CallResponse { result: Err(error), .. }) => return Err(error),
            }
            let delay = backoff.next_delay();
            if Instant::now() + delay >= deadline {
                return Err(not_leader);
            }
            self.back_off(delay).await?;
            Ok(None)
        })
    }

    /// Handles another node's call, or forwards it to the leader at most once.
    pub(super) async fn handle_call(&self, call: LeaderCall) -> CallResponse {
        let local = tokio::time::timeout(call.deadline, dispatch_call(self, &call)).await;
        let result = local.unwrap_or(Err(SubmitError::Unknown));
        let local_id = *self.running.raft.node_id();
        // A leader that has not bootstrapped the cluster also returns NotLeader. Forwarding then would send the call
        // back here, and the two nodes would wait for each other.
        if let Err(SubmitError::NotLeader { leader: Some(leader) }) = result
            && !call.relayed
            && u64::try_from(leader) != Ok(local_id)
        {
            match self.forward(LeaderCall { relayed: true, ..call }).await {
                SendOutcome::Response(response) => return response,
                SendOutcome::Lost => return CallResponse { result: Err(SubmitError::Unknown), applied: -1 },
                SendOutcome::NotSent => {}
            }
        }
        CallResponse { result, applied: self.image().applied_index }
    }

    /// Sends a call to the leader or, if none is known, to the next bootstrap node in round-robin order.
    fn forward(&self, call: LeaderCall) -> BoxFuture<'_, SendOutcome> {
        Box::pin(async move {
            let local_id = *self.running.raft.node_id();
            let leader = self.running.leader();
            let known = leader.filter(|leader| *leader != local_id);
            let node = known.and_then(|id| Some((id, self.running.members.get(id)?)));
            // A leader with no announced endpoints may still be one of the bootstrap nodes.
            let reachable = node.filter(|(_, node)| !node.endpoints.is_empty() || self.running.servers.is_empty());
            // The leader that a node remembers may have failed, and its successor cannot call a node that has moved.
            let is_searching = call.name == Announce::NAME && self.quorum_problem().is_some();
            let chosen = if is_searching {
                self.running.next_server()
            } else {
                reachable.or_else(|| self.running.next_server())
            };
            let Some((target, node)) = chosen else {
                return SendOutcome::NotSent;
            };
            let deadline = call.deadline;
            let may_repeat = call.is_heartbeat() && known == Some(target);
            let response = tokio::select! {
                biased;
                response = self.running.transport.send(target, &node, QuorumRequest::Call(call), deadline) => response,
                () = self.until_abandoned(target, &node, may_repeat) => return SendOutcome::Lost,
            };
            match response {
                Ok(QuorumResponse::Call(response)) => SendOutcome::Response(response),
                Ok(_) => SendOutcome::Lost,
                Err(error) if error.sent => SendOutcome::Lost,
                Err(error) => {
                    tracing::debug!(%error, "failed to forward request to the active controller");
                    SendOutcome::NotSent
                }
            }
        })
    }

    /// Waits until another node than `target` leads and `target` no longer responds. A heartbeat does not wait for the
    /// second condition: it is safe to repeat, and its session on the new leader has begun.
    async fn until_abandoned(&self, target: u64, node: &QuorumNode, may_repeat: bool) {
        let mut metrics = self.running.raft.server_metrics();
        while self.running.leader().is_none_or(|leader| leader == target) {
            if metrics.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
        let mut may_respond = !may_repeat;
        while may_respond {
            let probe = self.responds(target, node, REPLACED_LEADER_TIMEOUT);
            (may_respond, ()) = tokio::join!(probe, tokio::time::sleep(REPLACED_LEADER_TIMEOUT));
        }
    }

    /// Waits until the image reaches `index` or the deadline passes.
    async fn wait_applied(&self, index: i64, deadline: Instant) {
        let mut images = self.watch();
        let reached = images.wait_for(|image| image.applied_index >= index);
        tokio::time::timeout_at(deadline, reached).await.ok();
    }

    /// Waits for the backoff or a leader change. Fails if Raft has stopped, for example after a disk failure, since no
    /// leader will ever be found.
    fn back_off(&self, backoff: Duration) -> BoxFuture<'_, Result<(), SubmitError>> {
        Box::pin(async move {
            let mut stop = self.running.stop.subscribe();
            let mut metrics = self.running.raft.server_metrics();
            let before = metrics.borrow_watched().current_leader;
            let other_leader = async {
                while metrics.changed().await.is_ok() {
                    if metrics.borrow_watched().current_leader != before {
                        return Ok(());
                    }
                }
                Err(SubmitError::Stopped)
            };
            tokio::select! {
                ended = other_leader => ended,
                () = tokio::time::sleep(backoff) => Ok(()),
                _ = stop.wait_for(|stop| *stop) => Err(SubmitError::Stopped),
            }
        })
    }

    /// Builds a `NotLeader` error with the current leader.
    pub(super) fn not_leader(&self) -> SubmitError {
        SubmitError::NotLeader { leader: self.running.leader().and_then(|id| i32::try_from(id).ok()) }
    }
}
