//! Avoids defects of the pinned openraft, which its version 0.10.2 no longer has.

use std::{pin::pin, time::Duration};

use openraft::{
    Snapshot,
    raft::{AppendEntriesRequest, SnapshotResponse, VoteRequest},
};
use tokio::time::{sleep, timeout};

use super::{Controller, SubmitError, start::spawn_until_stopped};
use crate::raft::{LogId, MetadataRaft, SnapshotMeta, Vote, log_id, network::QuorumRequest, snapshot::SnapshotData};

/// Election timeouts within which the voters replace a silent leader, if they can. That takes them a lease and a
/// randomized timeout, up to four times the setting.
pub(super) const REPLACEMENT_TIMEOUTS: u32 = 6;
/// Rare enough to cost nothing, and far below the hours in which ticks fill Raft's queue.
const BLOCKED_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Whether a deposed leader's task has combined its old vote with what a later term committed. Raft would apply the
/// entries that this term has replaced, or panic at the snapshot.
pub(super) fn commits_past_its_term(request: &QuorumRequest) -> bool {
    let is_past = |id: Option<LogId>, vote: &Vote| id.is_some_and(|id| id.leader_id.term > vote.leader_id.term);
    match request {
        QuorumRequest::Append(append) => is_past(append.leader_commit, &append.vote),
        QuorumRequest::Snapshot { vote, meta, .. } => is_past(meta.last_log_id, vote),
        _ => false,
    }
}

impl Controller {
    /// Starts a leadership transfer, and steps down later if no other voter has taken over. Raft would stay a leader
    /// that neither writes nor campaigns, even if it is the only voter that can win.
    pub(super) async fn transfer_leadership(&self, successor: u64) -> Result<(), SubmitError> {
        let vote = self.running.server_metrics().vote;
        self.running.raft.trigger().transfer_leader(successor).await.map_err(|_| SubmitError::Stopped)?;
        spawn_until_stopped(self, self.clone().end_failed_transfer(vote, successor));
        Ok(())
    }

    async fn end_failed_transfer(self, vote: Vote, successor: u64) {
        let running = &self.running;
        sleep(running.election_timeout.saturating_mul(REPLACEMENT_TIMEOUTS)).await;
        if !running.is_leader() || running.server_metrics().vote != vote {
            return;
        }
        // Raft steps down only for a higher vote, so this stands in for the successor's request. Nobody counts the
        // response, and a real request still has its log checked.
        let term = vote.leader_id.term.saturating_add(1);
        let last_log_id = Some(log_id(term, 0));
        let request = VoteRequest { vote: Vote::new(term, successor), last_log_id, leadership_transfer: true };
        if let Ok(Ok(response)) = timeout(running.election_timeout, running.raft.vote(request)).await
            && response.vote_granted
        {
            tracing::warn!(successor, "no voter took over as the active controller; this node may campaign again");
        }
    }

    /// Installs a leader's snapshot, after an empty append that commits the local entries which it covers and waits
    /// for all writes. If a snapshot overtakes those, Raft can confirm it too early, stop applying entries, or panic.
    pub(super) async fn install_snapshot(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        data: SnapshotData,
    ) -> Result<SnapshotResponse<MetadataRaft>, SubmitError> {
        let raft = &self.running.raft;
        let barrier =
            AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: meta.last_log_id };
        raft.append_entries(barrier).await.map_err(|_| SubmitError::Stopped)?;
        raft.install_full_snapshot(vote, Snapshot { meta, snapshot: data }).await.map_err(|_| SubmitError::Stopped)
    }

    /// Stops Raft's timer while a hung disk blocks Raft. The ticks would fill a queue to which Raft itself sends after
    /// saving a vote, so it would deadlock when the disk recovers.
    pub(super) async fn pause_ticks_while_blocked(self) {
        let raft = &self.running.raft;
        loop {
            sleep(BLOCKED_CHECK_INTERVAL).await;
            let mut probe = pin!(raft.is_initialized());
            if timeout(BLOCKED_CHECK_INTERVAL, &mut probe).await.is_err() {
                raft.runtime_config().tick(false);
                probe.await.ok();
                raft.runtime_config().tick(true);
            }
        }
    }
}
