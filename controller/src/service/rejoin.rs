//! A voter that returns with a new disk loses its vote, copies the metadata log and gets the vote back.
//!
//! In between, the membership lists it as a *pending voter* (see [`is_pending_voter`]), so any later leader finishes
//! the job. Each step needs a majority of the remaining voters.

use std::collections::{BTreeMap, BTreeSet};

use goatq_protocol::Uuid;
use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver};

use super::{Controller, QuorumNode, SubmitError, calls::Announce};
use crate::raft::admission::{RejoinStep, is_pending_voter, rejoin_step};

impl Controller {
    /// On the leader, takes the next step for a controller that has announced itself.
    ///
    /// Returns `Ok` when ordinary admission applies, and `NotLeader` to make the node retry.
    pub(super) async fn advance_rejoin(&self, announce: &Announce) -> Result<(), SubmitError> {
        let Announce { node_id, node, is_controller: true, .. } = announce else { return Ok(()) };
        let next_step = || {
            let membership = self.stable_membership()?.ok_or_else(|| self.not_leader())?;
            Ok(rejoin_step(&membership, *node_id, node))
        };
        let (Ok(id), Some(step)) = (u64::try_from(*node_id), next_step()?) else { return Ok(()) };
        if step == RejoinStep::Demote {
            // If a concurrent request has demoted the voter meanwhile, the responses come from the new disk.
            if self.still_responds(*node_id).await && next_step()? == Some(step) {
                return Ok(());
            }
            // Without a majority the change would stay in the log, uncommitted.
            self.confirm_leadership().await?;
        }
        let Ok(_changing) = self.running.membership_lock.try_lock() else { return Err(self.not_leader()) };
        if next_step()? != Some(step) {
            return Err(self.not_leader());
        }
        let set =
            |directory_id| ChangeMembers::SetNodes(BTreeMap::from([(id, QuorumNode { directory_id, ..node.clone() })]));
        let changes = match step {
            RejoinStep::Demote => {
                tracing::warn!(node = id, "voter returned with a new disk; suspending its vote until it has caught up");
                vec![ChangeMembers::RemoveVoters(BTreeSet::from([id])), set(Uuid::ZERO)]
            }
            RejoinStep::UpdateEndpoints => vec![set(Uuid::ZERO)],
            RejoinStep::Promote => {
                let status = self.status();
                if status.replicated.get(node_id).is_none_or(|index| *index < status.committed_index) {
                    return Err(self.not_leader());
                }
                tracing::info!(node = id, directory = %node.directory_id, "voter has caught up; restoring its vote");
                vec![set(node.directory_id), ChangeMembers::AddVoterIds(BTreeSet::from([id]))]
            }
        };
        if let Err(error) = self.change_members(ChangeMembers::Batch(changes), true).await? {
            tracing::debug!(node = id, %error, "membership change failed; the node will retry");
        }
        Err(self.not_leader())
    }

    /// Whether a voter keeps responding with the disk that the membership lists, so that a second process has its id.
    async fn still_responds(&self, id: i32) -> bool {
        let window = self.running.election_timeout;
        tokio::time::sleep(window).await;
        let status = self.status();
        status.node_id == id || status.heard_ms.get(&id).is_some_and(|ago| u128::from(*ago) < window.as_millis())
    }

    /// Waits until the membership lists this node as a pending voter. Returns `false` when Raft has stopped.
    pub(super) async fn until_pending_voter(&self) -> bool {
        let mut metrics = self.running.raft.server_metrics();
        // The entry that restored the vote may still be in flight.
        tokio::time::sleep(self.running.election_timeout).await;
        while !is_pending_voter(
            self.running.server_metrics().membership_config.membership(),
            *self.running.raft.node_id(),
        ) {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Whether the membership lists this node with another disk, as old entries do while a new disk catches up.
    pub(super) fn is_disk_replaced(&self) -> bool {
        let server = self.running.server_metrics();
        let listed = server.membership_config.membership().get_node(&server.id).map(|node| node.directory_id);
        listed.is_some_and(|listed| !listed.is_zero() && listed != self.running.directory_id)
    }

    /// Keeps this node from campaigning with the vote of its former disk.
    pub(super) async fn suppress_elections_of_replaced_disk(self) {
        let mut metrics = self.running.raft.server_metrics();
        loop {
            let replaced = self.is_disk_replaced();
            self.running.guard.elections.lock().disk_replaced = replaced;
            // A sole voter sends no vote requests, so the gate alone would not stop it.
            self.running.raft.runtime_config().elect(self.may_lead());
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }
}
