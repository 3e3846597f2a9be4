//! Whose records survive when the end of a log is lost or uncertain: one table, in which the first matching row applies.
//!
//! After a crash, corruption at the end of a log looks like an unfinished write. If that replica led, the others would
//! truncate their good copies. It therefore first copies whatever continues its log. Those records need not be
//! committed: any leader may have uncommitted records.
//!
//! The repair task gathers the facts and carries out the steps. The replication model runs the same rows, and a test
//! compares them with `docs/internals/controller.md`.

pub mod recovery;
#[cfg(test)]
pub(super) mod tests;

use goatq_metadata::image::PartitionImage;

use super::returning::MissingRecords;

/// A condition in the manual's words, the same as code, and its outcome.
type Row<Facts, Step> = (&'static str, fn(&Facts) -> bool, Step);

/// The rows for a replica that has restarted. If none matches, it waits.
const RESTARTED: [Row<RestoreFacts, RestoreStep>; 6] = [
    ("It is neither uncertain nor awaited", |it| !it.is_needed, RestoreStep::Done),
    ("Another replica's log continues its own", |it| it.has_source, RestoreStep::Copy),
    ("It is uncertain, and its broker is starting", |it| it.stage == Stage::Starting, RestoreStep::Done),
    ("It is short, and all replicas have responded", |it| it.is_short && it.has_all_copies, RestoreStep::StayOffline),
    ("It is not short, and all replicas have responded", |it| !it.is_short && it.has_all_copies, RestoreStep::Lead),
    ("It is not short, and knows its former end exactly", |it| !it.is_short && it.is_exact, RestoreStep::Lead),
];

/// The rows for records that the leader would have a follower truncate. If none matches, it fetches again.
const DIVERGED: [Row<Divergence, DivergedStep>; 5] = [
    (
        "The records are above its high watermark, and it is not uncertain",
        |it| !it.is_committed && !it.opened.may_be_committed,
        DivergedStep::Truncate,
    ),
    ("It has not compared them with the leader's", |it| it.comparison.is_none(), DivergedStep::Compare),
    (
        "The leader has the same records in another epoch",
        |it| it.comparison == Some(Comparison::SameRecords),
        DivergedStep::Replace,
    ),
    ("The records are above its high watermark", |it| !it.is_committed, DivergedStep::Truncate),
    ("The leader has other records, or none", |it| it.comparison == Some(Comparison::OtherRecords), DivergedStep::Halt),
];

fn decide<Facts, Step: Copy + Default>(rows: &[Row<Facts, Step>], facts: &Facts) -> Step {
    let row = rows.iter().find(|(_, applies, _)| applies(facts));
    #[cfg(test)]
    tests::APPLIED.with_borrow_mut(|applied| applied.extend(row.map(|(condition, ..)| *condition)));
    row.map_or_else(Step::default, |(.., step)| *step)
}

/// What a replica knew about the end of its log when it opened it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct OpenedEnd {
    /// Whether the log may have had more records than it can tell.
    pub(crate) is_uncertain: bool,
    /// The offset that the log had reached, if an eligible replica has lost records.
    pub lost_until: Option<i64>,
    /// Whether the log may have committed records above its high watermark that a leader has yet to confirm.
    pub(crate) may_be_committed: bool,
}

impl OpenedEnd {
    /// `is_eligible` holds before the replica reports its loss. An ELR member counts, because it becomes the last
    /// in-sync replica if the others have lost records too.
    pub fn new(after_crash: bool, missing: Option<MissingRecords>, is_eligible: bool) -> Self {
        let is_uncertain = after_crash || missing == Some(MissingRecords::Suspected);
        let lost_until = match missing {
            Some(MissingRecords::Until(until)) if is_eligible => Some(until),
            _ => None,
        };
        Self { is_uncertain, lost_until, may_be_committed: is_uncertain && is_eligible }
    }
}

/// Returns whether a replica may lead without an unclean election.
pub fn is_eligible(assigned: &PartitionImage, node: i32) -> bool {
    assigned.isr.contains(&node) || assigned.elr.contains(&node)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    /// The broker is still fenced.
    Starting,
    Running,
}

/// The end of the local log.
#[derive(Debug, Clone, Copy)]
pub struct OwnEnd {
    pub end: i64,
    pub durable_end: i64,
    pub last_epoch: Option<i32>,
    /// The latest epoch before recovery, including that of lost records.
    pub former_epoch: Option<i32>,
}

/// What another replica has from the end of the local log on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PeerEnd {
    pub node: i32,
    pub end: i64,
    pub last_epoch: i32,
    /// The epoch of its record before that offset, or -1.
    pub previous_epoch: i32,
    pub has_records: bool,
    /// Whether it has a gap that compaction does not explain. No CRC covers a base offset, so a replica that has
    /// crashed too may not know yet that its last batch is damaged.
    pub has_gap: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RestoreStep {
    Done,
    /// Append the records of the source, and decide again.
    Copy,
    /// Propose an ISR of this replica alone.
    Lead,
    /// Only an unclean election can bring the partition back.
    StayOffline,
    #[default]
    Wait,
}

struct RestoreFacts {
    stage: Stage,
    is_needed: bool,
    has_source: bool,
    has_all_copies: bool,
    is_short: bool,
    is_exact: bool,
}

/// One replica's attempt to get the end of its log back.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Restore {
    node: i32,
    stage: Stage,
    opened: OpenedEnd,
    /// A leader may keep appending, so its log counts only as long as it was at first.
    leader_end: Option<i64>,
}

impl Restore {
    pub fn new(node: i32, stage: Stage, opened: OpenedEnd) -> Self {
        Self { node, stage, opened, leader_end: None }
    }

    /// Returns whether the next step depends on the other replicas: this one is uncertain or awaited.
    pub fn is_needed(&self, assigned: &PartitionImage) -> bool {
        match self.stage {
            Stage::Starting => self.opened.is_uncertain && is_eligible(assigned, self.node),
            Stage::Running => {
                self.opened.lost_until.is_some() && assigned.isr.is_empty() && assigned.last_known_elr == [self.node]
            }
        }
    }

    /// Returns the next step, given the replicas that have responded, and the source for [`RestoreStep::Copy`].
    pub fn next_step(
        &mut self,
        assigned: &PartitionImage,
        own: OwnEnd,
        peers: &[PeerEnd],
    ) -> (RestoreStep, Option<i32>) {
        let peers = credible(peers);
        let leader = peers.iter().find(|peer| peer.node == assigned.leader);
        self.leader_end = self.leader_end.or(leader.map(|leader| leader.end));
        let reached_leader = self.leader_end.is_some_and(|end| own.end >= end);
        let source = if reached_leader { None } else { self.source(assigned, own, &peers) };
        let facts = RestoreFacts {
            stage: self.stage,
            is_needed: self.is_needed(assigned),
            has_source: source.is_some(),
            has_all_copies: peers.len() + 1 == assigned.replicas.len(),
            is_short: Some(own.durable_end) < self.opened.lost_until || own.last_epoch < own.former_epoch,
            is_exact: !self.opened.is_uncertain && own.former_epoch.is_some(),
        };
        let step = decide(&RESTARTED, &facts);
        if step == RestoreStep::Copy { (step, source) } else { (step, None) }
    }

    /// Chooses among logs that continue the local one. An eligible replica has the committed records. Otherwise the
    /// newest log is the most likely to. Records that an unclean election has given up stay lost.
    fn source(&self, assigned: &PartitionImage, own: OwnEnd, peers: &[&PeerEnd]) -> Option<i32> {
        let continues = |peer: &PeerEnd| match own.last_epoch {
            Some(epoch) => epoch == peer.previous_epoch,
            // An empty log has no epoch to compare.
            None => own.end == 0 || self.opened.lost_until.is_some() || is_eligible(assigned, peer.node),
        };
        peers
            .iter()
            .filter(|peer| peer.has_records && continues(peer) && peer.last_epoch >= assigned.unclean_epoch)
            .max_by_key(|peer| (is_eligible(assigned, peer.node), peer.last_epoch, peer.end))
            .map(|peer| peer.node)
    }
}

/// A log with a gap counts only if another ends the same way.
fn credible(peers: &[PeerEnd]) -> Vec<&PeerEnd> {
    let is_confirmed = |peer: &PeerEnd| {
        peers
            .iter()
            .any(|other| other.node != peer.node && (other.last_epoch, other.end) == (peer.last_epoch, peer.end))
    };
    peers.iter().filter(|peer| !peer.has_gap || is_confirmed(peer)).collect()
}

/// How a follower's batches compare with the leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// One of the replicas has corrected its epochs since the fetch.
    Equal,
    /// Only the epochs differ, which no CRC covers.
    SameRecords,
    OtherRecords,
}

/// Records that the leader would have a follower truncate, without an unclean election.
#[derive(Debug, Clone, Copy)]
pub struct Divergence {
    pub opened: OpenedEnd,
    /// Whether they begin below the follower's high watermark.
    pub is_committed: bool,
    pub comparison: Option<Comparison>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DivergedStep {
    Truncate,
    Compare,
    /// Swap in the leader's batches.
    Replace,
    Halt,
    #[default]
    FetchAgain,
}

impl Divergence {
    pub fn next_step(&self) -> DivergedStep {
        decide(&DIVERGED, self)
    }
}
