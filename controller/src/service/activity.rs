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
    /// The unclean leader elections in them.
    pub unclean_elections: u64,
}

impl CommitTotals {
    pub(super) fn record(&mut self, latency: Duration) {
        self.entries += 1;
        self.latency += latency;
    }
}

/// This node's part in elections and commits.
#[derive(Clone, Copy, Debug)]
pub struct QuorumActivity {
    /// The node that this one voted for, or accepted as leader, in the current term.
    pub voted_for: Option<i32>,
    /// Whether this node is requesting votes.
    pub is_candidate: bool,
    /// What this node has committed as leader.
    pub commits: CommitTotals,
    /// How often another node's beacons stopped for half of `node.silence.timeout.ms`.
    pub late_nodes: u64,
    /// How often they stopped for the whole timeout.
    pub missed_nodes: u64,
}

impl Controller {
    /// Returns this node's vote and commit totals.
    pub fn activity(&self) -> QuorumActivity {
        let metrics = self.running.server_metrics();
        let vote = metrics.vote.leader_id();
        let detector = self.running.beacons.detector.lock();
        QuorumActivity {
            voted_for: i32::try_from(vote.voted_for).ok().filter(|_| vote.term > 0),
            is_candidate: metrics.state == ServerState::Candidate,
            commits: *self.running.commits.lock(),
            late_nodes: detector.late_count,
            missed_nodes: detector.missed_count,
        }
    }
}
