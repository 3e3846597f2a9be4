//! How a starting node finds its quorum: it probes the other voters before it forms a cluster or votes.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use goatq_metadata::backoff::ExponentialBackoff;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Controller, QuorumNode, StartError, SubmitError, calls::LeaderRequest};
use crate::raft::{
    LogId,
    guard::{LOG_DIVERGED, LogDiverged, NodeClient, PROBE_LOG, ProbeLog},
    history::{FormationBlocker, LogSummary, formation_blocker},
};

/// Pause between two rounds of probes.
const PROBE_BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(100, 400);

/// How far this process has got in joining the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JoinState {
    /// No leader has contacted it yet.
    Waiting,
    /// It has no metadata log and may not form a cluster.
    Blocked(FormationBlocker),
    /// It has led, or a leader has accepted its log.
    Joined,
    /// Its log belongs to another history. Final; holds the message for the operator.
    Diverged(String),
}

impl LeaderRequest for ProbeLog {
    const NAME: &'static str = PROBE_LOG;
    type Answer = LogSummary;

    async fn answer(self, controller: &Controller) -> Result<LogSummary, SubmitError> {
        let running = &controller.running;
        if controller.waits_for_disk() {
            // Probes would queue up in Raft until the disk returns.
            return Err(SubmitError::Unknown);
        }
        // In this order: the term must be no older than the one in which the entry was committed.
        let committed = running.raft.metrics().borrow_watched().last_applied;
        let term = running.raft.with_raft_state(|state| state.vote_ref().leader_id.term).await;
        let (lacks_entries, has_all_committed) =
            (controller.limits().entries_up_to.is_some(), controller.has_all_committed());
        let summary = running.guard.summary(term.map_err(|_| SubmitError::Stopped)?, committed, self.up_to).await;
        Ok(LogSummary {
            configured_voters: running.configured_voters.clone(),
            has_partitions: running.local.has_partitions || lacks_entries,
            voters: controller.voter_addresses(),
            lacks_entries,
            has_all_committed: Some(has_all_committed),
            // A concurrent truncation or purge fails the read; the caller retries.
            ..summary.map_err(|_| SubmitError::Unknown)?
        })
    }
}

impl LeaderRequest for LogDiverged {
    const NAME: &'static str = LOG_DIVERGED;
    /// Whether this is the first notice.
    type Answer = bool;

    async fn answer(self, controller: &Controller) -> Result<bool, SubmitError> {
        let LogDiverged { leader, index } = self;
        Ok(controller.advance_join_state(JoinState::Diverged(format!(
            "this node's metadata log has diverged from that of the active controller (node {leader}) at or before \
             offset {index}: other voters were wiped, restored from an older copy or recovered without it. The node \
             stops and keeps its data. Do not empty its log directories: they may hold the only copy of some records. To \
             join the running cluster with its partitions, move only __cluster_metadata-0 and .goatq-metadata from its \
             metadata.log.dir to a safe place, and start it. To continue from this node's history instead, see \
             \"Diverged histories\" in docs/operate/recovery.md"
        ))))
    }
}

impl Controller {
    /// Waits until this node leads the quorum or the leader has accepted its metadata log.
    ///
    /// # Errors
    /// The log has diverged from the leader's, or Raft has stopped.
    pub async fn joined(&self) -> Result<(), StartError> {
        let mut states = self.running.join_state.subscribe();
        let mut metrics = self.running.raft.server_metrics();
        loop {
            let state = states.borrow_and_update().clone();
            match state {
                JoinState::Diverged(reason) => return Err(StartError::Storage(reason)),
                JoinState::Joined => return Ok(()),
                _ if self.running.is_leader() => return Ok(()),
                JoinState::Waiting | JoinState::Blocked(_) => {}
            }
            tokio::select! {
                _ = states.changed() => {}
                changed = metrics.changed() => if changed.is_err() {
                    return Err(StartError::Raft(self.status().failure.unwrap_or_else(|| "stopped".to_owned())));
                },
            }
        }
    }

    /// Whether a leader has replicated to this process.
    pub(super) fn has_joined(&self) -> bool {
        *self.running.join_state.borrow() == JoinState::Joined
    }

    /// The message for the operator, if this node's log has diverged.
    pub(super) fn divergence(&self) -> Option<String> {
        match self.running.join_state.borrow().clone() {
            JoinState::Diverged(reason) => Some(reason),
            _ => None,
        }
    }

    /// Records that the leader, which has committed up to `committed`, replicates to this node.
    pub(super) fn on_leader_contact(&self, committed: Option<LogId>) {
        let mut gate = self.running.guard.elections.lock();
        (gate.open, gate.committed) = (true, committed);
        *self.running.quorum_contact.lock() = tokio::time::Instant::now();
        self.advance_join_state(JoinState::Joined);
    }

    /// Moves to `next` unless that is a step back. Returns whether the state changed.
    pub(super) fn advance_join_state(&self, next: JoinState) -> bool {
        self.running.join_state.send_if_modified(|state| {
            let changes = match state {
                JoinState::Diverged(_) => false,
                JoinState::Joined => matches!(next, JoinState::Diverged(_)),
                JoinState::Waiting | JoinState::Blocked(_) => *state != next,
            };
            if changes {
                *state = next;
            }
            changes
        })
    }

    /// Probes the other voters until this node has joined. A configured voter without a log forms a new cluster of
    /// `configured` once all of them have confirmed that they are empty.
    pub(super) async fn find_quorum(self, configured: BTreeMap<u64, QuorumNode>) {
        let probing = async {
            let mut backoff = PROBE_BACKOFF;
            while self.probe_round(&configured).await.is_some() {
                tokio::time::sleep(backoff.next_delay()).await;
            }
        };
        tokio::select! {
            biased;
            joined = self.joined() => if joined.is_ok() {
                self.running.guard.elections.lock().open = true;
                // A probe may have met the log that this node had just begun. No leader contacts a leader to clear that.
                self.advance_join_state(JoinState::Waiting);
            },
            () = probing => {}
        }
    }

    /// Returns `None` when Raft has stopped.
    async fn probe_round(&self, configured: &BTreeMap<u64, QuorumNode>) -> Option<()> {
        let running = &self.running;
        let own = *running.raft.node_id();
        let membership = running.server_metrics().membership_config;
        let known =
            |id| Some((id, running.members.get(id).or_else(|| membership.membership().get_node(&id).cloned())?));
        let voters: BTreeMap<u64, QuorumNode> = membership.voter_ids().filter_map(known).collect();
        if !voters.is_empty() {
            let summaries = self.probe(&voters).await;
            let committed = summaries.values().filter_map(|summary| summary.committed).max();
            let mut gate = running.guard.elections.lock();
            (gate.open, gate.committed) = (true, gate.committed.max(committed.map(LogId::from)));
        } else if !self.limits().may_lead() {
            // The limits restrict the vote, and a cluster has existed.
            running.guard.elections.lock().open = true;
        } else if configured.contains_key(&own) {
            let mut summaries = self.probe(configured).await;
            summaries.insert(own, ProbeLog { up_to: 0 }.answer(self).await.ok()?);
            let ids: BTreeSet<u64> = configured.keys().copied().collect();
            match formation_blocker(&ids, &summaries).or_else(|| self.calling_cluster()) {
                None => self.initialize(configured).await,
                Some(reason) if self.advance_join_state(JoinState::Blocked(reason.clone())) => {
                    tracing::info!(%reason, "waiting to join the metadata quorum");
                }
                Some(_) => {}
            }
        }
        Some(())
    }

    async fn initialize(&self, voters: &BTreeMap<u64, QuorumNode>) {
        self.running.guard.elections.lock().open = true;
        self.advance_join_state(JoinState::Waiting);
        match self.running.raft.initialize(voters.clone()).await {
            Ok(()) => tracing::info!(voters = ?voters.keys(), "every voter is empty; forming a new cluster"),
            Err(error) => tracing::debug!(%error, "another voter has started to form the cluster"),
        }
    }

    /// Returns the summaries of the other nodes that respond within an election timeout.
    pub(super) async fn probe(&self, nodes: &BTreeMap<u64, QuorumNode>) -> BTreeMap<u64, LogSummary> {
        let running = &self.running;
        let mut probes = Vec::new();
        for (&target, node) in nodes.iter().filter(|(id, _)| *id != running.raft.node_id()) {
            let client = NodeClient { transport: &*running.transport, target, node, timeout: running.election_timeout };
            probes.push(async move { Some((target, client.probe(0).await.ok()??)) });
        }
        join_all(probes).await.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests;
