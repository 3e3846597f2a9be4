//! Dynamic voter changes (KIP-853). They run one at a time, each after the previous one is committed.

use std::collections::BTreeSet;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::Uuid;
use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver};
use serde::{Deserialize, Serialize};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Controller, QuorumNode, SubmitError, calls::LeaderRequest, lead::HEARD_LATELY, writer::submit_error};
use crate::{
    feature::KRAFT_VERSION,
    raft::{
        Membership,
        voters::{self, VoterError},
    },
};

/// How long a change waits for the node or the previous change. Shorter than the timeout of a forwarded request.
const PATIENCE: Duration = Duration::from_secs(8);
/// Timeout of the leadership transfer before the leader is removed as a voter.
const HAND_OVER: Duration = Duration::from_secs(4);
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// Backoff between auto-join attempts.
const JOIN_AGAIN: Duration = Duration::from_secs(1);

/// Promotes an observer to voter once it has caught up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AddVoter {
    /// The expected cluster id, if given.
    pub cluster_id: Option<ByteString>,
    /// The node.
    pub id: i32,
    /// The id of the responder's metadata log directory.
    pub directory_id: Uuid,
}

/// Removes a voter. If it is still running, it becomes an observer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoveVoter {
    /// The expected cluster id, if given.
    pub cluster_id: Option<ByteString>,
    /// The node.
    pub id: i32,
    /// The id of the responder's metadata log directory.
    pub directory_id: Uuid,
}

/// Removes a decommissioned observer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForgetNode {
    /// The node.
    pub id: i32,
}

impl LeaderRequest for AddVoter {
    const NAME: &'static str = "AddVoter";
    type Answer = Result<(), VoterError>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        let AddVoter { cluster_id, id, directory_id } = self;
        if let Err(error) = controller.may_change_voters(cluster_id)? {
            return Ok(Err(error));
        }
        let deadline = Instant::now() + PATIENCE;
        loop {
            let Ok(_turn) = timeout_at(deadline, controller.running.admitting.lock()).await else {
                return Ok(Err(VoterError::Busy));
            };
            let status = controller.status();
            let has_all = status.replicated.get(&id).is_some_and(|index| *index >= status.committed_index);
            let allowed = match controller.settled_membership()? {
                Some(membership) => voters::add(&membership, id, directory_id, has_all),
                None => Err(VoterError::Busy),
            };
            match allowed {
                Ok(node) => {
                    tracing::info!(node = id, directory = %directory_id, "adding voter to the quorum");
                    return controller.change_members(ChangeMembers::AddVoterIds(BTreeSet::from([node])), true).await;
                }
                Err(VoterError::Busy | VoterError::Lagging { .. }) if Instant::now() + LOOK_AGAIN < deadline => {}
                Err(error) => return Ok(Err(error)),
            }
            // Release the lock: the node may need it to announce itself.
            drop(_turn);
            sleep(LOOK_AGAIN).await;
        }
    }
}

impl LeaderRequest for RemoveVoter {
    const NAME: &'static str = "RemoveVoter";
    type Answer = Result<(), VoterError>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        let RemoveVoter { cluster_id, id, directory_id } = self;
        if let Err(error) = controller.may_change_voters(cluster_id)? {
            return Ok(Err(error));
        }
        let runs = controller.runs(id).await;
        let Some((_turn, membership)) = controller.turn_to_change().await? else {
            return Ok(Err(VoterError::Busy));
        };
        let node = match voters::remove(&membership, id, directory_id) {
            Ok(node) => node,
            Err(error) => return Ok(Err(error)),
        };
        if node == *controller.running.raft.node_id() {
            // The caller retries on the new leader, which removes this voter.
            controller.resign(HAND_OVER).await;
            if !controller.running.leads() {
                return Err(controller.not_leader());
            }
        }
        tracing::info!(node = id, directory = %directory_id, "removing voter from the quorum");
        controller.change_members(ChangeMembers::RemoveVoters(BTreeSet::from([node])), runs).await
    }
}

impl LeaderRequest for ForgetNode {
    const NAME: &'static str = "ForgetNode";
    type Answer = Result<(), VoterError>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        let runs = controller.runs(self.id).await;
        let Some((_turn, membership)) = controller.turn_to_change().await? else {
            return Ok(Err(VoterError::Busy));
        };
        match voters::forget(&membership, self.id, runs) {
            Ok(node) => controller.change_members(ChangeMembers::RemoveNodes(BTreeSet::from([node])), true).await,
            Err(error) => Ok(Err(error)),
        }
    }
}

type Changed = Result<Result<(), VoterError>, SubmitError>;

impl Controller {
    /// Whether this node is the only voter, and so commits alone and has the whole log.
    pub fn votes_alone(&self) -> bool {
        let now = self.running.server();
        now.membership_config.voter_ids().eq([now.id]) && !self.is_disk_replaced()
    }

    /// Checks that this node may change the voters of the given cluster.
    fn may_change_voters(&self, cluster_id: Option<ByteString>) -> Changed {
        let image = self.image();
        if !self.running.leads() || image.cluster_id.is_empty() {
            return Err(self.not_leader());
        }
        Ok(match cluster_id {
            Some(given) if given != image.cluster_id => {
                Err(VoterError::Cluster { expected: image.cluster_id.clone(), given })
            }
            _ if image.features.level(KRAFT_VERSION) < 1 => Err(VoterError::Unsupported),
            _ => Ok(()),
        })
    }

    /// Locks and returns the membership, or `None` if another change is still in progress.
    async fn turn_to_change(&self) -> Result<Option<(MutexGuard<'_, ()>, Membership)>, SubmitError> {
        let turn = timeout(PATIENCE, self.running.admitting.lock()).await.ok();
        let membership = self.settled_membership()?;
        Ok(turn.zip(membership))
    }

    /// Returns the membership if this node leads and no change is in progress.
    pub(super) fn settled_membership(&self) -> Result<Option<Membership>, SubmitError> {
        if !self.running.leads() {
            return Err(self.not_leader());
        }
        let now = self.running.server();
        let settled = now.membership_config == now.committed_membership_config
            && now.membership_config.membership().get_joint_config().len() == 1;
        Ok(settled.then(|| now.membership_config.membership().clone()))
    }

    /// Whether the leader had recent contact with a node.
    fn was_heard(&self, id: i32) -> bool {
        let status = self.status();
        status.node_id == id || status.heard_ms.get(&id).is_some_and(|ago| *ago < HEARD_LATELY)
    }

    /// Whether a node is running. A new leader has had no contact with any node yet, so this waits before concluding
    /// that it is down.
    async fn runs(&self, id: i32) -> bool {
        if !self.was_heard(id) {
            sleep(Duration::from_millis(HEARD_LATELY)).await;
        }
        self.was_heard(id)
    }

    pub(super) async fn change_members(&self, change: ChangeMembers<u64, QuorumNode>, retain: bool) -> Changed {
        match self.running.raft.change_membership(change, retain).await {
            Ok(_) => Ok(Ok(())),
            Err(error) => match submit_error(error) {
                SubmitError::Defect(_) => Ok(Err(VoterError::Busy)),
                other => Err(other),
            },
        }
    }

    /// Whenever this node leads, completes any voter change that a previous leader left unfinished. Until then, commits
    /// need majorities of both old and new voters, and no other voter change is possible.
    pub(super) async fn end_changes(self) {
        let (mut stop, mut metrics) = (self.running.stop.subscribe(), self.running.raft.server_metrics());
        loop {
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                () = self.end_change() => {}
            }
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                changed = metrics.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn end_change(&self) {
        while self.is_half_done() {
            let turn = self.running.admitting.lock().await;
            // The previous lock holder may have just completed the change.
            if self.is_half_done() {
                tracing::info!("completing a voter change started by a previous quorum leader");
                let ended = self.change_members(ChangeMembers::AddVoterIds(BTreeSet::new()), true).await;
                // A newly elected leader may not be allowed to change the membership yet.
                if !matches!(ended, Ok(Ok(()))) {
                    tracing::warn!(?ended, "failed to complete the voter change; retrying");
                }
            }
            drop(turn);
            sleep(LOOK_AGAIN).await;
        }
    }

    /// Whether this node leads and a joint configuration is committed.
    fn is_half_done(&self) -> bool {
        let now = self.running.server();
        now.state.is_leader()
            && now.membership_config == now.committed_membership_config
            && now.membership_config.membership().get_joint_config().len() > 1
    }

    /// Adds this node as a voter, retrying indefinitely (KIP-1186). The node must have announced itself.
    pub(super) async fn join_voters(self, directory_id: Uuid) {
        let id = i32::try_from(*self.running.raft.node_id()).unwrap_or(i32::MAX);
        let mut stop = self.running.stop.subscribe();
        loop {
            let add = self.call(AddVoter { cluster_id: None, id, directory_id });
            let answer = tokio::select! {
                answer = add => answer,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            match answer {
                Ok(Ok(()) | Err(VoterError::Duplicate(_))) => return,
                Ok(Err(error @ (VoterError::Unsupported | VoterError::Invalid))) => {
                    return tracing::error!(%error, "quorum auto-join failed; this node remains an observer");
                }
                Err(SubmitError::Stopped) => return,
                Ok(Err(error)) => tracing::debug!(%error, "quorum auto-join was rejected; retrying"),
                Err(error) => tracing::debug!(%error, "quorum auto-join request failed; retrying"),
            }
            tokio::select! {
                () = sleep(JOIN_AGAIN) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
    }
}
