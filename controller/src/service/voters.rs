//! Dynamic voter changes (KIP-853). They run one at a time, each after the previous one is committed.

use std::collections::BTreeSet;
use std::time::Duration;

use bytestring::ByteString;
use goatq_metadata::feature::KRAFT_VERSION;
use goatq_protocol::Uuid;
use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver};
use serde::{Deserialize, Serialize};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::calls::LeaderRequest;
use super::leader::RECENT_CONTACT_MS;
use super::writer::submit_error;
use super::{Controller, QuorumNode, SubmitError};
use crate::raft::{
    Membership,
    membership::JointChange,
    voters::{self, VoterError},
};

/// How long a change waits for the node or the previous change. Shorter than the timeout of a forwarded request.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(8);
/// Timeout of the leadership transfer before the leader is removed as a voter.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the nodes that a change depends on may take to respond to a heartbeat.
const ROLL_CALL_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Backoff between auto-join attempts.
const JOIN_RETRY_BACKOFF: Duration = Duration::from_secs(1);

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

/// Removes a voter. If it is still running, it becomes an observer. Fails with [`VoterError::InUse`] unless a majority
/// of the other voters respond.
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
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        loop {
            let Ok(_guard) = timeout_at(deadline, controller.running.membership_lock.lock()).await else {
                return Ok(Err(VoterError::Busy));
            };
            let status = controller.status();
            let caught_up = status.replicated.get(&id).is_some_and(|index| *index >= status.committed_index);
            let allowed = match controller.stable_membership()? {
                Some(membership) => voters::add(&membership, id, directory_id, caught_up),
                None => Err(VoterError::Busy),
            };
            match allowed {
                // In an idle cluster, a node that has died still has every entry.
                Ok(node) if !controller.roll_call(|responds| responds(node)).await => {
                    return Ok(Err(VoterError::Lagging { id, directory: directory_id }));
                }
                Ok(node) => {
                    tracing::info!(node = id, directory = %directory_id, "adding voter to the quorum");
                    return controller.change_members(ChangeMembers::AddVoterIds(BTreeSet::from([node])), true).await;
                }
                Err(VoterError::Busy | VoterError::Lagging { .. }) if Instant::now() + POLL_INTERVAL < deadline => {}
                Err(error) => return Ok(Err(error)),
            }
            // Release the lock: the node may need it to announce itself.
            drop(_guard);
            sleep(POLL_INTERVAL).await;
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
        let is_alive = controller.is_alive(id).await;
        let Some((_guard, membership)) = controller.lock_membership().await? else {
            return Ok(Err(VoterError::Busy));
        };
        let node = match voters::remove(&membership, id, directory_id) {
            Ok(node) => node,
            Err(error) => return Ok(Err(error)),
        };
        if !controller.roll_call(|responds| voters::has_majority_without(&membership, node, responds)).await {
            return if controller.running.is_leader() {
                Ok(Err(VoterError::InUse(id)))
            } else {
                Err(controller.not_leader())
            };
        }
        if node == *controller.running.raft.node_id() {
            // The caller retries on the new leader, which removes this voter.
            controller.resign(TRANSFER_TIMEOUT).await;
            if !controller.running.is_leader() {
                return Err(controller.not_leader());
            }
        }
        tracing::info!(node = id, directory = %directory_id, "removing voter from the quorum");
        controller.change_members(ChangeMembers::RemoveVoters(BTreeSet::from([node])), is_alive).await
    }
}

impl LeaderRequest for ForgetNode {
    const NAME: &'static str = "ForgetNode";
    type Answer = Result<(), VoterError>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        let is_alive = controller.is_alive(self.id).await;
        let Some((_guard, membership)) = controller.lock_membership().await? else {
            return Ok(Err(VoterError::Busy));
        };
        match voters::forget(&membership, self.id, is_alive) {
            Ok(node) => controller.change_members(ChangeMembers::RemoveNodes(BTreeSet::from([node])), true).await,
            Err(error) => Ok(Err(error)),
        }
    }
}

type Changed = Result<Result<(), VoterError>, SubmitError>;

impl Controller {
    /// Whether this node is the only voter, and so commits alone and has the whole log.
    pub fn votes_alone(&self) -> bool {
        let metrics = self.running.server_metrics();
        metrics.membership_config.voter_ids().eq([metrics.id]) && self.may_lead()
    }

    /// Checks that this node may change the voters of the given cluster.
    fn may_change_voters(&self, cluster_id: Option<ByteString>) -> Changed {
        let image = self.image();
        if !self.running.is_leader() || image.cluster_id.is_empty() {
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
    async fn lock_membership(&self) -> Result<Option<(MutexGuard<'_, ()>, Membership)>, SubmitError> {
        let guard = timeout(CHANGE_TIMEOUT, self.running.membership_lock.lock()).await.ok();
        let membership = self.stable_membership()?;
        Ok(guard.zip(membership))
    }

    /// Returns the membership if this node leads and no change is in progress.
    pub(super) fn stable_membership(&self) -> Result<Option<Membership>, SubmitError> {
        if !self.running.is_leader() {
            return Err(self.not_leader());
        }
        let metrics = self.running.server_metrics();
        let stable = metrics.membership_config == metrics.committed_membership_config
            && metrics.membership_config.membership().get_joint_config().len() == 1;
        Ok(stable.then(|| metrics.membership_config.membership().clone()))
    }

    /// Whether the leader had recent contact with a node.
    fn has_recent_contact(&self, id: i32) -> bool {
        let status = self.status();
        status.node_id == id || status.heard_ms.get(&id).is_some_and(|ago| *ago < RECENT_CONTACT_MS)
    }

    /// Whether a node is running. A new leader has had no contact with any node yet, so this waits before concluding
    /// that it is down.
    async fn is_alive(&self, id: i32) -> bool {
        if !self.has_recent_contact(id) {
            sleep(Duration::from_millis(RECENT_CONTACT_MS)).await;
        }
        self.has_recent_contact(id)
    }

    /// Sends heartbeats, and waits until the nodes that have responded since then are `enough`. Returns `false` after
    /// the timeout. Earlier contact does not count, because a node may have just died.
    async fn roll_call(&self, enough: impl Fn(&dyn Fn(u64) -> bool) -> bool) -> bool {
        let started = Instant::now();
        let mut metrics = self.running.raft.metrics();
        let deadline = started + ROLL_CALL_TIMEOUT;
        self.running.raft.trigger().heartbeat().await.ok();
        loop {
            let status = self.status();
            let elapsed = started.elapsed().as_millis();
            let heard =
                |id| id == status.node_id || status.heard_ms.get(&id).is_some_and(|ago| u128::from(*ago) <= elapsed);
            if enough(&|id| i32::try_from(id).is_ok_and(heard)) {
                return true;
            }
            if !matches!(timeout_at(deadline, metrics.changed()).await, Ok(Ok(()))) {
                return false;
            }
        }
    }

    pub(super) async fn change_members(&self, change: ChangeMembers<u64, QuorumNode>, retain: bool) -> Changed {
        // Raft refuses a change until an entry of this leader's term is committed.
        self.confirm_leadership().await?;
        let raft = &self.running.raft;
        let mut written = raft.change_membership(JointChange(change), retain).await;
        let membership = written.as_ref().ok().and_then(|written| written.membership.as_ref());
        if membership.is_some_and(|membership| membership.get_joint_config().len() > 1) {
            written = raft.change_membership(JointChange(ChangeMembers::AddVoterIds(BTreeSet::new())), retain).await;
        }
        match written {
            Ok(_) => Ok(Ok(())),
            Err(error) => match submit_error(error) {
                SubmitError::Defect(_) => Ok(Err(VoterError::Busy)),
                other => Err(other),
            },
        }
    }

    /// Whenever this node leads, completes any voter change that a previous leader left unfinished. Until then, commits
    /// need majorities of both old and new voters, and no other voter change is possible.
    pub(super) async fn complete_interrupted_changes(self) {
        let mut stop = self.running.stop.subscribe();
        let mut metrics = self.running.raft.server_metrics();
        loop {
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                () = self.leave_joint_consensus() => {}
            }
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                changed = metrics.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn leave_joint_consensus(&self) {
        while self.in_joint_consensus() {
            let guard = self.running.membership_lock.lock().await;
            // The previous lock holder may have just completed the change.
            if self.in_joint_consensus() {
                tracing::info!("completing a voter change started by a previous quorum leader");
                let result = self.change_members(ChangeMembers::AddVoterIds(BTreeSet::new()), true).await;
                if !matches!(result, Ok(Ok(()))) {
                    tracing::warn!(?result, "failed to complete the voter change; retrying");
                }
            }
            drop(guard);
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether this node leads and a joint configuration is committed.
    fn in_joint_consensus(&self) -> bool {
        let metrics = self.running.server_metrics();
        metrics.state.is_leader()
            && metrics.membership_config == metrics.committed_membership_config
            && metrics.membership_config.membership().get_joint_config().len() > 1
    }

    /// Adds this node as a voter, retrying indefinitely (KIP-1186). The node must have announced itself.
    pub(super) async fn join_voters(self, directory_id: Uuid) {
        let id = i32::try_from(*self.running.raft.node_id()).unwrap_or(i32::MAX);
        let mut stop = self.running.stop.subscribe();
        loop {
            let add = self.call(AddVoter { cluster_id: None, id, directory_id });
            let response = tokio::select! {
                response = add => response,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            match response {
                Ok(Ok(()) | Err(VoterError::Duplicate(_))) => return,
                Ok(Err(error @ (VoterError::Unsupported | VoterError::Invalid))) => {
                    return tracing::error!(%error, "quorum auto-join failed; this node remains an observer");
                }
                Err(SubmitError::Stopped) => return,
                Ok(Err(error)) => tracing::debug!(%error, "quorum auto-join was rejected; retrying"),
                Err(error) => tracing::debug!(%error, "quorum auto-join request failed; retrying"),
            }
            tokio::select! {
                () = sleep(JOIN_RETRY_BACKOFF) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
    }
}
