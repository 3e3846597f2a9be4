//! Request forwarding. Any node can submit a request: it goes to the quorum leader, and the call returns once the local
//! image includes its effect.
//!
//! A request that may have reached a leader but got no response is never resent, because it may have been applied. It
//! fails with [`SubmitError::Unknown`]. A request rejected by a non-leader is retried on the next node.

use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use super::{
    BrokerReport, Controller, QuorumStatus, SubmitError,
    format::DescribeFormat,
    voters::{AddVoter, ForgetNode, RemoveVoter},
};
use crate::{
    decide::{
        Command,
        acls::{CreateAcls, DeleteAcls},
        alter_partition::AlterPartition,
        brokers::{ChangeBroker, RegisterBroker, UnknownBroker, UnregisterBroker},
        configs::{AlterConfigs, IncrementalAlterConfigs},
        directories::AssignDirectories,
        elect_leaders::ElectLeaders,
        features::UpdateFeatures,
        losses::ReportLosses,
        partitions::CreatePartitions,
        producer_ids::AllocateProducerIds,
        reassign::AlterPartitionReassignments,
        topics::{CreateTopics, DeleteTopics},
    },
    liveness::{BrokerHeartbeat, HeartbeatAnswer},
    raft::{
        QuorumNode,
        admission::Refusal,
        guard::{LogDiverged, ProbeLog},
        network::{CallAnswer, LeaderCall, QuorumRequest, QuorumResponse},
    },
};

/// Backoff between attempts to find the leader.
const PAUSE: Duration = Duration::from_millis(50);
/// Timeout of a request to one node.
const ONE_NODE: Duration = Duration::from_secs(10);

/// Registers a node's endpoints with the leader, which then replicates metadata to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Announce {
    pub(crate) node_id: i32,
    pub(crate) node: QuorumNode,
    /// Whether the node may regain a vote that it lost with its disk.
    #[serde(default)]
    pub(crate) is_controller: bool,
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
        controller.advance_rejoin(&self).await?;
        controller.admit(self).await
    }
}

impl LeaderRequest for BrokerHeartbeat {
    const NAME: &'static str = "BrokerHeartbeat";
    type Answer = Result<HeartbeatAnswer, UnknownBroker>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        controller.handle_heartbeat(self).await
    }
}

impl LeaderRequest for BrokerReport {
    const NAME: &'static str = "BrokerReport";
    type Answer = ();

    async fn answer(self, controller: &Controller) -> Result<(), SubmitError> {
        controller.take_report(self)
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
pub(crate) fn is_of_life(name: &str) -> bool {
    [BrokerHeartbeat::NAME, WantHeartbeat::NAME, ProbeLog::NAME].contains(&name)
}

macro_rules! calls {
    ($($command:ident),*; $($other:ident),*) => {
        $(impl LeaderRequest for $command {
            const NAME: &'static str = stringify!($command);
            type Answer = <$command as Command>::Response;

            async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
                // The first leader of a new quorum must set the cluster id before anything else.
                if controller.image().cluster_id.is_empty() {
                    return Err(controller.not_leader());
                }
                controller.submit_here(self).await
            }
        })*

        /// Dispatches another node's call by name.
        async fn answer_named(controller: &Controller, call: &LeaderCall) -> Result<Bytes, SubmitError> {
            match &*call.name {
                $(<$command as LeaderRequest>::NAME => answer_one::<$command>(controller, &call.body).await,)*
                $(<$other as LeaderRequest>::NAME => answer_one::<$other>(controller, &call.body).await,)*
                #[cfg(feature = "planted")]
                <super::deposed::Decree as LeaderRequest>::NAME => {
                    answer_one::<super::deposed::Decree>(controller, &call.body).await
                }
                other => Err(SubmitError::Defect(format!("unknown controller request {other:?}"))),
            }
        }
    };
}

calls! {
    AllocateProducerIds, AlterConfigs, AlterPartition, AlterPartitionReassignments, AssignDirectories, ChangeBroker, CreateAcls,
    CreatePartitions, CreateTopics, DeleteAcls, DeleteTopics, ElectLeaders, IncrementalAlterConfigs, RegisterBroker, ReportLosses, UnregisterBroker;
    AddVoter, Announce, BrokerHeartbeat, BrokerReport, Describe, DescribeFormat, ForgetNode, LogDiverged, ProbeLog,
    RemoveVoter, UpdateFeatures, WantHeartbeat
}

async fn answer_one<C: LeaderRequest>(controller: &Controller, body: &[u8]) -> Result<Bytes, SubmitError> {
    let call: C = serde_json::from_slice(body).map_err(strange)?;
    let answer = call.answer(controller).await?;
    serde_json::to_vec(&answer).map(Bytes::from).map_err(strange)
}

fn strange(error: serde_json::Error) -> SubmitError {
    SubmitError::Defect(format!("malformed controller message: {error}"))
}

/// The outcome of sending a request to another node.
enum Asked {
    /// A response arrived.
    Answer(CallAnswer),
    /// The request was not delivered.
    NotSent,
    /// The request may have been delivered.
    Lost,
}

impl Controller {
    /// Handles a call locally or forwards it to the leader.
    pub(crate) async fn call<C: LeaderRequest>(&self, call: C) -> Result<C::Answer, SubmitError> {
        let mut body = None;
        let deadline = Instant::now() + self.running.patience;
        loop {
            let not_leader = match call.clone().answer(self).await {
                Err(SubmitError::NotLeader { leader }) => SubmitError::NotLeader { leader },
                other => return other,
            };
            if !self.running.in_quorum() {
                return Err(not_leader);
            }
            let body = match &body {
                Some(body) => Bytes::clone(body),
                None => body.insert(serde_json::to_vec(&call).map(Bytes::from).map_err(strange)?).clone(),
            };
            let time = deadline.saturating_duration_since(Instant::now()).min(ONE_NODE);
            let call = LeaderCall { name: C::NAME.into(), body, deadline: time, relayed: false };
            match self.ask(call).await {
                Asked::Answer(CallAnswer { result: Ok(body), applied }) => {
                    let answer = serde_json::from_slice(&body).map_err(strange)?;
                    self.until_applied(applied, deadline).await;
                    return Ok(answer);
                }
                Asked::Answer(CallAnswer { result: Err(SubmitError::NotLeader { .. }), .. }) | Asked::NotSent => {}
                // A leader that stopped may or may not have written the change.
                Asked::Answer(CallAnswer { result: Err(SubmitError::Stopped), .. }) | Asked::Lost => {
                    return Err(SubmitError::Unknown);
                }
                Asked::Answer(CallAnswer { result: Err(error), .. }) => return Err(error),
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(not_leader);
            }
            self.pause().await?;
        }
    }

    /// Handles another node's call, or forwards it to the leader at most once.
    pub(super) async fn answer_call(&self, call: LeaderCall) -> CallAnswer {
        let here = tokio::time::timeout(call.deadline, answer_named(self, &call)).await;
        let result = here.unwrap_or(Err(SubmitError::Unknown));
        let own = *self.running.raft.node_id();
        // A leader that has not bootstrapped the cluster also returns NotLeader. Forwarding then would send the call
        // back here, and the two nodes would wait for each other.
        if let Err(SubmitError::NotLeader { leader: Some(leader) }) = result
            && !call.relayed
            && u64::try_from(leader) != Ok(own)
        {
            match self.ask(LeaderCall { relayed: true, ..call }).await {
                Asked::Answer(answer) => return answer,
                Asked::Lost => return CallAnswer { result: Err(SubmitError::Unknown), applied: -1 },
                Asked::NotSent => {}
            }
        }
        CallAnswer { result, applied: self.image().applied_index }
    }

    /// Sends a call to the leader or, if none is known, to the next bootstrap node in round-robin order.
    async fn ask(&self, call: LeaderCall) -> Asked {
        let (own, leader) = (*self.running.raft.node_id(), self.running.leader());
        let known = leader.filter(|leader| *leader != own);
        let node = known.and_then(|id| Some((id, self.running.members.get(id)?)));
        // A leader with no announced endpoints may still be one of the bootstrap nodes.
        let reachable = node.filter(|(_, node)| !node.endpoints.is_empty() || self.running.servers.is_empty());
        let Some((target, node)) = reachable.or_else(|| self.running.next_server()) else { return Asked::NotSent };
        let deadline = call.deadline;
        match self.running.transport.send(target, &node, QuorumRequest::Call(call), deadline).await {
            Ok(QuorumResponse::Call(answer)) => Asked::Answer(answer),
            Ok(_) => Asked::Lost,
            Err(error) if error.sent => Asked::Lost,
            Err(error) => {
                tracing::debug!(%error, "failed to forward request to the active controller");
                Asked::NotSent
            }
        }
    }

    /// Waits until the image reaches `index` or the deadline passes.
    async fn until_applied(&self, index: i64, deadline: Instant) {
        let mut images = self.watch();
        let reached = images.wait_for(|image| image.applied_index >= index);
        tokio::time::timeout_at(deadline, reached).await.ok();
    }

    /// Waits for the backoff or a leader change. Fails if Raft has stopped, for example after a disk failure, since no
    /// leader will ever be found.
    async fn pause(&self) -> Result<(), SubmitError> {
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
            () = tokio::time::sleep(PAUSE) => Ok(()),
            _ = stop.wait_for(|stop| *stop) => Err(SubmitError::Stopped),
        }
    }

    /// Builds a `NotLeader` error with the current leader.
    pub(super) fn not_leader(&self) -> SubmitError {
        SubmitError::NotLeader { leader: self.running.leader().and_then(|id| i32::try_from(id).ok()) }
    }
}
