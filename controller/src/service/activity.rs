//! Election state and commit latency, for metrics.

use std::time::Duration;

use openraft::ServerState;

use super::Controller;

/// The entries that this node has committed as leader since it started.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitTotals {
    /// Their number.
    pub entries: u64,
    /// The sum of their times from proposal to application.
    pub latency: Duration,
}

impl CommitTotals {
    pub(super) fn record(&mut self, latency: Duration) {
        self.entries += 1;
        self.latency += latency;
    }
}

/// This node's part in elections and commits.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct QuorumActivity {
    /// The node that this one voted for, or accepted as leader, in the current term.
    pub voted_for: Option<i32>,
    /// Whether this node is requesting votes.
    pub is_candidate: bool,
    /// What this node has committed as leader.
    pub commits: CommitTotals,
}

impl Controller {
    /// Returns this node's vote and commit totals.
    pub fn activity(&self) -> QuorumActivity {
        let metrics = self.running.server_metrics();
        let vote = metrics.vote.leader_id();
        QuorumActivity {
            voted_for: i32::try_from(vote.voted_for).ok().filter(|_| vote.term > 0),
            is_candidate: metrics.state == ServerState::Candidate,
            commits: *self.running.commits.lock(),
        }
    }
}
