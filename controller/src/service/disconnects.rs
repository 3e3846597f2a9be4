//! Fast failure detection: closed connections reveal a dead process long before a timeout does.
//!
//! The leader probes disconnected brokers and fences those that send no heartbeat within a short lease. Voters watch
//! the leader in the same way: if it disconnects and stays silent for that lease, they elect another without waiting
//! for the election timeout. A false positive costs a leader change but loses no records.
//!
//! A firewall can close the connections of a single node, so a voter acts only once a majority has lost the node too.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use openraft::raft::TransferLeaderRequest;
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::Instant};

use super::{Controller, SubmitError, calls::LeaderRequest, calls::WantHeartbeat};
use crate::raft::{
    guard::NodeClient,
    network::{LeaderCall, QuorumRequest},
};

/// Interval between probes of a disconnected broker, and the stagger between voters starting an election.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a heartbeat probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks a voter whether it has lost a node too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ConfirmLoss {
    node_id: i32,
}

impl LeaderRequest for ConfirmLoss {
    const NAME: &'static str = "ConfirmLoss";
    type Answer = bool;

    async fn answer(self, controller: &Controller) -> Result<bool, SubmitError> {
        let running = &controller.running;
        let (deadline, timeout) = (running.lost.lock().end(self.node_id), running.election_timeout);
        // An older entry may be left from before a restart, because a follower expects no contact from most nodes.
        if deadline.is_some_and(|deadline| running.started.elapsed() < deadline.saturating_add(timeout)) {
            return Ok(true);
        }
        let Ok(target) = u64::try_from(self.node_id) else { return Ok(true) };
        let Some(node) = running.members.get(target) else { return Ok(true) };
        Ok(!controller.responds(target, &node, timeout).await)
    }
}

impl Controller {
    /// Returns whether a majority of the voters have lost a node that this voter has lost. If not, drops the suspicion
    /// until the next connection fails. A release that does not know the request counts as agreeing.
    pub(super) async fn confirm_loss(&self, node_id: i32) -> bool {
        let running = &self.running;
        let voters: Vec<u64> = running.server_metrics().membership_config.voter_ids().collect();
        let others = voters.iter().filter(|id| *id != running.raft.node_id() && i32::try_from(**id) != Ok(node_id));
        let ask =
            |&target: &u64| async move { matches!(self.has_lost(target, node_id).await, Some(None | Some(true))) };
        let (mut responses, mut needed): (FuturesUnordered<_>, _) = (others.map(ask).collect(), voters.len() / 2);
        while needed > 0
            && let Some(agrees) = responses.next().await
        {
            needed -= usize::from(agrees);
        }
        let mut lost = running.lost.lock();
        if needed > 0 {
            lost.record_contact(node_id);
        }
        // The node may have made contact meanwhile.
        lost.end(node_id).is_some()
    }

    /// Asks a voter whether it fails to reach a node. Returns `None` if the voter does not respond, and `Some(None)` if
    /// its release does not know the request.
    pub(super) async fn has_lost(&self, target: u64, node_id: i32) -> Option<Option<bool>> {
        let running = &self.running;
        let node = &running.members.get(target)?;
        let timeout = running.election_timeout * 2;
        let client = NodeClient { transport: &*running.transport, target, node, timeout };
        client.call(ConfirmLoss::NAME, &ConfirmLoss { node_id }).await.ok()
    }

    /// Subscribes to a counter that increments whenever the local broker should send a heartbeat immediately.
    pub fn heartbeats_wanted(&self) -> watch::Receiver<u64> {
        self.running.heartbeat_requests.subscribe()
    }

    /// Triggers an immediate heartbeat from the local broker.
    pub fn want_heartbeat(&self) {
        self.running.heartbeat_requests.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Subscribes to the transport's disconnect events.
    pub(super) fn watch_disconnects(&self) {
        let running = Arc::downgrade(&self.running);
        self.running.transport.tell_losses(Box::new(move |node, loss| {
            let (Some(running), Ok(node)) = (running.upgrade(), i32::try_from(node)) else { return };
            let now = running.started.elapsed();
            if running.lost.lock().lost(node, loss, now) {
                running.losses.send_modify(|count| *count = count.wrapping_add(1));
            }
        }));
    }

    /// Records a message from a node, which clears any suspicion that it is dead.
    pub(super) fn record_contact(&self, node: i32) {
        self.running.lost.lock().record_contact(node);
        self.running.beacons.detector.lock().record_contact(node);
    }

    /// Records contact from the quorum leader.
    pub(super) fn record_leader_contact(&self, leader: Option<u64>) {
        if let Some(leader) = leader.and_then(|leader| i32::try_from(leader).ok()) {
            self.record_contact(leader);
            *self.running.last_leader_contact.lock() = Instant::now();
        }
    }

    /// Requests heartbeats from brokers. Each probe runs in its own task, with a one-second timeout.
    pub(super) fn request_heartbeats(&self, brokers: impl Iterator<Item = i32>) {
        let local_id = *self.running.raft.node_id();
        for target in brokers.filter_map(|broker| u64::try_from(broker).ok()) {
            if target == local_id {
                self.want_heartbeat();
                continue;
            }
            let Some(node) = self.running.members.get(target) else { continue };
            let name = WantHeartbeat::NAME.into();
            let call = LeaderCall { name, body: Bytes::from_static(b"null"), deadline: PROBE_TIMEOUT, relayed: true };
            let probe = self.running.transport.send(target, &node, QuorumRequest::Call(call), PROBE_TIMEOUT);
            tokio::spawn(async move {
                if let Err(error) = probe.await {
                    tracing::debug!(%error, "failed to send heartbeat probe to broker");
                }
            });
        }
    }

    /// On a following voter, starts an election if the leader is silent, or after this voter's stagger delay if it has
    /// disconnected. Returns when to check again.
    pub(super) async fn elect_if_leader_dead(&self) -> Option<Duration> {
        let running = &self.running;
        let leader = running.leader().and_then(|leader| i32::try_from(leader).ok());
        if leader.is_some() {
            *running.last_leader.lock() = leader;
        }
        let leader = leader.filter(|_| self.may_lead())?;
        let (vote, stagger) = {
            let now = running.server_metrics();
            let local_id = *running.raft.node_id();
            let others = now.membership_config.voter_ids().filter(|id| i32::try_from(*id) != Ok(leader));
            (
                now.vote,
                u32::try_from(others.collect::<Vec<_>>().iter().position(|id| *id == local_id)?).unwrap_or(u32::MAX),
            )
        };
        let stagger = PROBE_INTERVAL.saturating_mul(stagger);
        let now = running.started.elapsed();
        if self.should_replace_silent(leader, vote.leader_id().term) {
            tracing::warn!(leader, "quorum leader was silent for node.silence.timeout.ms; starting an election");
        } else {
            let deadline = running.lost.lock().end(leader)?.saturating_add(stagger);
            if now < deadline {
                return Some(deadline);
            }
            if !self.confirm_loss(leader).await {
                return None;
            }
            tracing::warn!(leader, "quorum leader disconnected; starting an election");
        }
        // Act as if the leader had transferred leadership, so that voters need not wait for its lease to expire.
        let transfer = TransferLeaderRequest::new(vote, *running.raft.node_id(), None);
        if let Err(error) = running.raft.handle_transfer_leader(transfer).await {
            tracing::debug!(%error, "failed to start a quorum election");
        }
        Some(now.saturating_add(running.election_timeout))
    }
}
