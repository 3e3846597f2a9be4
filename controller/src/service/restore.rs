//! Gets back from the other voters what a damaged node has lost. [`crate::raft::missing`] has the rules.
//!
//! Raft's replication sends the entries. This task only finds out when the node's limits may be lifted.

use std::collections::BTreeMap;

use goatq_metadata::backoff::ExponentialBackoff;
use goatq_protocol::Uuid;
use openraft::RaftLogReader;

use super::{Controller, QuorumNode};
use crate::raft::{
    LogId,
    history::LogSummary,
    log_store,
    missing::{Limits, Missing},
};

/// Pause between two rounds of probes.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(100, 1_000);

impl Controller {
    pub(super) fn limits(&self) -> Limits {
        self.running.guard.elections.lock().limits
    }

    /// Whether this node has the disk, the entries and the vote that the other voters count on.
    pub(super) fn may_lead(&self) -> bool {
        !self.is_disk_replaced() && self.limits().may_lead()
    }

    /// Whether this node leads, or is one of two voters, which commit nothing without each other.
    pub(super) fn has_all_committed(&self) -> bool {
        let server = self.running.server_metrics();
        let configs = server.membership_config.membership().get_joint_config();
        let is_one_of_two = matches!(&configs[..], [voters] if voters.len() == 2 && voters.contains(&server.id));
        self.may_lead() && (server.state.is_leader() || is_one_of_two)
    }

    /// Returns the voters of this node's log, with whichever disks they have.
    pub(super) fn voter_addresses(&self) -> BTreeMap<u64, QuorumNode> {
        let membership = self.running.server_metrics().membership_config;
        let address = |id| {
            let node = self.running.members.get(id).or_else(|| membership.membership().get_node(&id).cloned())?;
            Some((id, QuorumNode { directory_id: Uuid::ZERO, ..node }))
        };
        membership.voter_ids().filter_map(address).collect()
    }

    /// Runs until this node needs no limits.
    pub(super) async fn restore(self) {
        let mut backoff = BACKOFF;
        while !self.restore_step().await {
            tokio::time::sleep(backoff.next_delay()).await;
        }
        self.running.guard.elections.lock().limits = Limits::default();
        self.running.repairs.status.lock().restoring = None;
        tracing::info!("restored the damaged metadata log from the other voters");
    }

    async fn restore_step(&self) -> bool {
        let running = &self.running;
        if self.limits().needs_terms() {
            let Some(term) = self.highest_term().await else { return false };
            running.guard.elections.lock().limits.voted_up_to = Some(term);
        }
        if let Some(bound) = self.limits().entries_up_to {
            let bound = self.end_of_complete_log().await.map_or(bound, |end| end.min(bound));
            let last = self.own_last().await;
            let durable_end = running.log.durable_end().unsigned_abs();
            let is_reached = last.is_some_and(|last| last >= bound && durable_end > last.index.min(bound.index));
            running.guard.elections.lock().limits.entries_up_to = (!is_reached).then_some(bound);
        }
        running.raft.runtime_config().elect(self.may_lead());
        let vote = running.guard.log.clone().read_vote().await.ok().flatten();
        if !vote.is_some_and(|vote| self.limits().are_met(vote)) {
            return false;
        }
        if let Err(error) =
            self.on_disk(|storage| Missing::remove(&*storage.disk, &log_store::directory(storage))).await
        {
            tracing::warn!(%error, "cannot record that the metadata log is restored; the next start checks it again");
        }
        true
    }

    /// Probes the voters of the newest log that can be found. Returns the summaries, and whether none is absent.
    async fn probe_voters(&self) -> (BTreeMap<u64, LogSummary>, bool) {
        let running = &self.running;
        // A connection is to one disk. Naming the listed one keeps the connection that heartbeats use.
        let listed = self.voter_addresses().into_iter().map(|(id, node)| (id, running.members.get(id).unwrap_or(node)));
        let known = running.servers.iter().cloned().chain(listed).collect();
        let mut summaries = self.probe(&known).await;
        let newest = summaries.values().filter(|it| !it.lacks_entries && it.has_history()).max_by_key(|it| it.last);
        let mut voters = newest.map(|summary| summary.voters.clone()).unwrap_or_default();
        if self.limits().entries_up_to.is_none()
            && newest.and_then(|it| it.last).map(LogId::from) <= self.own_last().await
        {
            voters = self.voter_addresses();
        } else if newest.is_some() && voters.is_empty() {
            // The summaries of release 0.3 name no voters.
            let described = self.describe().await.map(|status| status.voters).unwrap_or_default();
            voters = described.into_iter().map(|(id, node)| (id.unsigned_abs().into(), node)).collect();
        }
        let are_known = !voters.is_empty();
        voters.retain(|id, _| id != running.raft.node_id() && !summaries.contains_key(id));
        summaries.extend(self.probe(&voters).await);
        let is_complete = are_known && voters.keys().all(|id| summaries.contains_key(id));
        (summaries, is_complete)
    }

    async fn own_last(&self) -> Option<LogId> {
        let log = &self.running.guard.log;
        log.last_entry_id().await.ok().flatten().or(log.purged())
    }

    /// A candidate saves its term before it asks for a vote, so no lost vote has a higher term than this.
    async fn highest_term(&self) -> Option<u64> {
        if !self.running.local.is_controller {
            return Some(0);
        }
        let (summaries, is_complete) = self.probe_voters().await;
        is_complete.then(|| summaries.values().map(|summary| summary.term).max().unwrap_or(0))
    }

    /// Returns the last entry of a node that has every entry which this node may have helped to commit.
    async fn end_of_complete_log(&self) -> Option<LogId> {
        let (summaries, _) = self.probe_voters().await;
        let server = self.running.server_metrics();
        let own_term = server.vote.leader_id.term;
        let is_complete = |(id, summary): &(u64, LogSummary)| {
            let is_own_leader = server.current_leader == Some(*id) && summary.term == own_term;
            // A deposed leader may not know it yet.
            let is_current = summary.term >= own_term && self.limits().may_follow(summary.term);
            is_current && summary.has_all_committed.unwrap_or(is_own_leader)
        };
        summaries.into_iter().filter(is_complete).filter_map(|(_, summary)| summary.last).max().map(LogId::from)
    }
}
