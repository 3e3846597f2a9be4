//! Refuses the requests that a defect of release 0.8's openraft produces.

use crate::raft::{LogId, Vote, network::QuorumRequest};

/// Whether a deposed leader's task has combined its old vote with what a later term committed. Raft would panic at such
/// a snapshot.
pub(super) fn commits_past_its_term(request: &QuorumRequest) -> bool {
    let is_past = |id: Option<LogId>, vote: &Vote| id.is_some_and(|id| id.leader_id.term > vote.leader_id.term);
    match request {
        QuorumRequest::Append(append) => is_past(append.leader_commit, &append.vote),
        QuorumRequest::Snapshot { vote, meta, .. } => is_past(meta.last_log_id, vote),
        _ => false,
    }
}
