//! Fast failure detection: closed connections reveal a dead process long before a timeout does.
//!
//! The leader probes disconnected brokers and fences those that send no heartbeat within a short lease. Voters watch
//! the leader in the same way: if it disconnects and stays silent for that lease, they elect another without waiting
//! for the election timeout. A false positive costs a leader change but loses no records.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::raft::TransferLeaderRequest;
use tokio::{sync::watch, time::Instant};

use super::{Controller, calls::LeaderRequest, calls::WantHeartbeat};
use crate::raft::network::{LeaderCall, QuorumRequest};

/// Interval between probes of a disconnected broker, and the stagger between voters starting an election.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Timeout of a heartbeat probe.
const ASKED: Duration = Duration::from_secs(1);

impl Controller {
    /// Subscribes to a counter that increments whenever the local broker should send a heartbeat immediately.
    pub fn heartbeats_wanted(&self) -> watch::Receiver<u64> {
        self.running.beats_wanted.subscribe()
    }

    /// Triggers an immediate heartbeat from the local broker.
    pub fn want_heartbeat(&self) {
        self.running.beats_wanted.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Subscribes to the transport's disconnect events.
    pub(super) fn hear_losses(&self) {
        let running = Arc::downgrade(&self.running);
        self.running.transport.tell_losses(Box::new(move |node, loss| {
            let (Some(running), Ok(node)) = (running.upgrade(), i32::try_from(node)) else { return };
            let now = running.started.elapsed();
            if running.lost.lock().lost(node, loss, now) {
                running.losses.send_modify(|count| *count = count.wrapping_add(1));
            }
        }));
    }

    /// Records contact from the quorum leader.
    pub(super) fn heard_leader(&self, leader: Option<u64>) {
        if let Some(leader) = leader.and_then(|leader| i32::try_from(leader).ok()) {
            self.running.lost.lock().heard(leader);
            *self.running.heard.lock() = Instant::now();
        }
    }

    /// Requests heartbeats from brokers. Each probe runs in its own task, with a one-second timeout.
    pub(super) fn ask_for_heartbeats(&self, brokers: impl Iterator<Item = i32>) {
        let own = *self.running.raft.node_id();
        for target in brokers.filter_map(|broker| u64::try_from(broker).ok()) {
            if target == own {
                self.want_heartbeat();
                continue;
            }
            let Some(node) = self.running.members.get(target) else { continue };
            let name = WantHeartbeat::NAME.into();
            let call = LeaderCall { name, body: Bytes::from_static(b"null"), deadline: ASKED, relayed: true };
            let asked = self.running.transport.send(target, &node, QuorumRequest::Call(call), ASKED);
            tokio::spawn(async move {
                if let Err(error) = asked.await {
                    tracing::debug!(%error, "failed to send heartbeat probe to broker");
                }
            });
        }
    }

    /// On a following voter, starts an election after this voter's stagger delay if the leader is dead. Returns when to
    /// check again.
    pub(super) async fn succeed_leader(&self) -> Option<Duration> {
        let running = &self.running;
        let leader = running.leader().and_then(|leader| i32::try_from(leader).ok());
        if leader.is_some() {
            *running.last_leader.lock() = leader;
        }
        let leader = leader?;
        let (vote, turn) = {
            let now = running.server();
            let own = *running.raft.node_id();
            let others = now.membership_config.voter_ids().filter(|id| i32::try_from(*id) != Ok(leader));
            (now.vote, u32::try_from(others.collect::<Vec<_>>().iter().position(|id| *id == own)?).unwrap_or(u32::MAX))
        };
        let turn = ASK_AGAIN.saturating_mul(turn);
        let now = running.started.elapsed();
        let end = running.lost.lock().end(leader)?.saturating_add(turn);
        if now < end {
            return Some(end);
        }
        tracing::warn!(leader, "quorum leader disconnected; starting an election");
        // Act as if the leader had transferred leadership, so that voters need not wait for its lease to expire.
        let handed_over = TransferLeaderRequest::new(vote, *running.raft.node_id(), None);
        if let Err(error) = running.raft.handle_transfer_leader(handed_over).await {
            tracing::debug!(%error, "failed to start a quorum election");
        }
        Some(now.saturating_add(running.election_timeout))
    }
}
