//! Pure rules that keep a cluster to one metadata history.
//!
//! Raft assumes that a disk never loses what it has synced. An operator breaks that assumption by wiping a disk or
//! restoring an older copy, so nodes also compare [`LogSummary`] values:
//!
//! 1. Voters form a new cluster only if every one of them is empty ([`formation_blocker`]).
//! 2. A leader replicates to a node only if both logs belong to one history ([`divergence`]).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{LogId, QuorumNode, log_id};

/// Term and index of an entry, ordered as Raft orders logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

impl From<LogId> for Position {
    fn from(id: LogId) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<Position> for LogId {
    fn from(position: Position) -> Self {
        log_id(position.term, position.index)
    }
}

/// Identifies the content of one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EntryDigest {
    pub(crate) term: u64,
    pub(crate) crc: u32,
    pub(crate) committed: bool,
}

/// A node's description of its metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogSummary {
    /// The highest term that the node has seen.
    pub(crate) term: u64,
    pub(crate) last: Option<Position>,
    pub(crate) committed: Option<Position>,
    /// Digests of a few entries, by index.
    pub(crate) entries: BTreeMap<u64, EntryDigest>,
    /// The ids in `controller.quorum.voters`.
    pub(crate) configured_voters: BTreeSet<u64>,
    /// Whether the node's log directories held partitions at start-up.
    pub(crate) has_partitions: bool,
    /// The voters of the node's log. Release 0.3 sends neither this field nor the following ones.
    #[serde(default)]
    pub(crate) voters: BTreeMap<u64, QuorumNode>,
    /// Whether damage has cost the node entries that it has not got back yet.
    #[serde(default)]
    pub(crate) lacks_entries: bool,
    /// Whether the log is sure to hold every entry that was committed up to `term`.
    pub(crate) has_all_committed: Option<bool>,
}

impl LogSummary {
    /// Whether a leader has written to this log. Each voter writes entry 0, the initial membership, by itself.
    pub(crate) fn has_history(&self) -> bool {
        self.lacks_entries || self.last.is_some_and(|last| last.index > 0)
    }
}

/// Why voters may not form a new cluster. The most conclusive reason sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum FormationBlocker {
    #[error(
        "this node has no metadata log, but node {0} has one; waiting for the active controller to admit this node. If \
         a majority of the voters have lost their disks, run `goatq cluster recover` on a survivor"
    )]
    ClusterExists(u64),
    #[error(
        "node {0} has partitions but no metadata log, so no new cluster is formed. Check metadata.log.dir, or start a \
         voter that has the metadata log"
    )]
    HasPartitions(u64),
    #[error(
        "node {0} lists different ids in controller.quorum.voters; a new cluster needs the same list on every voter"
    )]
    VotersDiffer(u64),
    #[error("voter {0} has not responded; a new cluster forms only after every voter has confirmed that it is empty")]
    NoResponse(u64),
}

/// Returns what prevents `voters` from forming a new cluster, given the summaries of those that responded.
pub(crate) fn formation_blocker(
    voters: &BTreeSet<u64>,
    summaries: &BTreeMap<u64, LogSummary>,
) -> Option<FormationBlocker> {
    let blocker = |&id: &u64| match summaries.get(&id) {
        None => Some(FormationBlocker::NoResponse(id)),
        Some(summary) if summary.has_history() => Some(FormationBlocker::ClusterExists(id)),
        Some(summary) if summary.has_partitions => Some(FormationBlocker::HasPartitions(id)),
        Some(summary) if summary.configured_voters != *voters => Some(FormationBlocker::VotersDiffer(id)),
        Some(_) => None,
    };
    voters.iter().filter_map(blocker).min()
}

/// Returns an index at which the two logs contradict Raft's guarantees, which proves that they are different histories.
pub(crate) fn divergence(leader: &LogSummary, follower: &LogSummary) -> Option<u64> {
    // Leader completeness: a leader has every entry committed up to its term. A deposed leader may lack later ones.
    let complete = follower.term <= leader.term;
    let conflict = follower.entries.iter().find(|(index, theirs)| match leader.entries.get(index) {
        // Log matching: term and index determine the content.
        Some(ours) if ours.term == theirs.term => ours.crc != theirs.crc,
        Some(ours) => theirs.committed && (complete || ours.committed),
        None => false,
    });
    let end = leader.last.map_or(0, |last| last.index + 1);
    let missing = complete && follower.committed.is_some_and(|committed| committed.index >= end);
    conflict.map(|(index, _)| *index).or(missing.then_some(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log whose entries, from index 1, have these terms and checksums.
    fn log(term: u64, committed: u64, entries: &[(u64, u32)]) -> LogSummary {
        let digest = |(index, &(term, crc))| (index, EntryDigest { term, crc, committed: index <= committed });
        let entries: BTreeMap<u64, EntryDigest> = (1..).zip(entries).map(digest).collect();
        let position = |index| entries.get(&index).map(|entry| Position { term: entry.term, index });
        let (last, committed) = (position(entries.len() as u64), position(committed));
        LogSummary { term, last, committed, entries, configured_voters: [1, 2, 3].into(), ..LogSummary::default() }
    }

    #[test]
    fn a_cluster_forms_only_if_every_voter_is_empty() {
        let empty = || log(0, 0, &[]);
        let with = |third: Option<LogSummary>| {
            let summaries = (1..).zip([empty(), empty()].into_iter().chain(third)).collect();
            formation_blocker(&[1, 2, 3].into(), &summaries)
        };
        assert_eq!(with(Some(empty())), None);
        assert_eq!(with(Some(LogSummary { last: Some(Position { term: 0, index: 0 }), ..empty() })), None);
        assert_eq!(with(None), Some(FormationBlocker::NoResponse(3)));
        assert_eq!(with(Some(log(1, 0, &[(1, 0)]))), Some(FormationBlocker::ClusterExists(3)));
        let used = LogSummary { has_partitions: true, ..empty() };
        assert_eq!(with(Some(used)), Some(FormationBlocker::HasPartitions(3)));
        let other = LogSummary { configured_voters: [3, 4].into(), ..empty() };
        assert_eq!(with(Some(other)), Some(FormationBlocker::VotersDiffer(3)));
    }

    #[test]
    fn only_logs_that_raft_cannot_produce_have_diverged() {
        let leader = log(3, 2, &[(1, 10), (2, 20), (3, 30)]);
        for (case, follower, expected) in [
            ("empty", log(0, 0, &[]), None),
            ("a prefix", log(2, 2, &[(1, 10), (2, 20)]), None),
            ("an uncommitted tail", log(1, 1, &[(1, 10), (1, 11), (1, 12), (1, 13)]), None),
            ("follows a newer leader", log(4, 4, &[(1, 10), (2, 20), (4, 40), (4, 41)]), None),
            ("same term, other content", log(2, 1, &[(1, 10), (2, 21)]), Some(2)),
            ("committed in another term", log(2, 3, &[(1, 10), (2, 20), (2, 21)]), Some(3)),
            ("both committed, newer term", log(4, 2, &[(1, 10), (4, 40)]), Some(2)),
            ("committed past the leader's end", log(3, 4, &[(1, 10), (2, 20), (3, 30), (3, 31)]), Some(4)),
        ] {
            assert_eq!(divergence(&leader, &follower), expected, "{case}");
        }
    }
}
