//! Partition leader election, and ISR changes when brokers leave or return.
//!
//! These are pure rules on one partition. A leader must be alive and in sync. A replica outside the ISR leads only if
//! it is an eligible leader replica (KIP-966) or an unclean election is requested.
//!
//! **Eligible leader replicas.** The high watermark does not advance while the ISR is below `min.insync.replicas`. A
//! replica that leaves the ISR in that state, or whose departure causes it, therefore has all committed records: it
//! joins the ELR and may lead. So does one that leaves a partition without a leader. The ELR is cleared once there is
//! a leader, and the ISR is large enough again.
//!
//! **A restarted replica** ([`RestartState`]) leaves the ISR. It may join the ELR if its log is complete, but not if it
//! may have lost records. In that case, if it was the last ISR member, an ELR member replaces it. With an empty ELR it
//! leads again, since no replica is known to have more. The exception is a replaced disk or an old copy of the disk:
//! other replicas may then have more, and an operator must decide.
//!
//! **A marked replica** has crashed where a majority of syncs commits. It stays eligible, but is not elected: it compares
//! its log with others, and then proposes itself.
//!
//! **Reassignment** (KIP-455). During a reassignment, the replica list holds the target replicas followed by the
//! removing ones. It completes when the new replicas are in sync. A replica that stays need not be, since it may be
//! waiting for the disk space that moves free. But a move never leaves fewer in-sync replicas than the old ones had.

mod marks;

use std::collections::BTreeSet;

use crate::{
    durability::{CommitPolicy, Marks},
    image::{LOST_DIRECTORY, NO_LEADER, PartitionImage},
    record::{NO_LEADER_CHANGE, PartitionChangeRecord},
};
use goatq_protocol::Uuid;

/// The kind of election to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// Any eligible replica, keeping the current leader if possible.
    Any,
    /// The first replica if it is eligible; otherwise like [`ElectionType::Any`].
    Preferred,
    /// Any eligible replica or, if none is alive, one that may lack acknowledged records.
    Unclean,
}

/// The result of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elected {
    /// The leader, or [`NO_LEADER`] if no replica can lead.
    pub leader: i32,
    /// Whether the leader may lack acknowledged records. If so, the ISR is reset to just the leader.
    pub(crate) unclean: bool,
}

/// Elects a leader among the replicas for which `alive` returns true.
pub fn elect(partition: &PartitionImage, alive: impl Fn(i32) -> bool, election_type: ElectionType) -> Elected {
    let alive = |replica: i32| alive(replica) && !partition.is_lost(replica);
    let elected = |leader| Elected { leader, unclean: false };
    let preferred = partition.preferred_leader();
    if election_type == ElectionType::Preferred && alive(preferred) && partition.isr.contains(&preferred) {
        return elected(preferred);
    }
    if partition.has_leader() && alive(partition.leader) && partition.isr.contains(&partition.leader) {
        return elected(partition.leader);
    }
    let first_alive = |eligible: &[i32]| {
        partition.replicas.iter().copied().find(|replica| eligible.contains(replica) && alive(*replica))
    };
    if let Some(leader) = first_alive(&partition.isr).or_else(|| first_alive(&partition.elr)) {
        return elected(leader);
    }
    // The last known ELR member restarted without its data, so prefer the other replicas.
    let others: Vec<i32> =
        partition.replicas.iter().copied().filter(|replica| !partition.last_known_elr.contains(replica)).collect();
    let unclean_candidate = first_alive(&others).or_else(|| first_alive(&partition.replicas));
    match unclean_candidate {
        Some(leader) if election_type == ElectionType::Unclean => Elected { leader, unclean: true },
        _ => elected(NO_LEADER),
    }
}

/// How much of its data a replica has after a broker restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestartState {
    /// All acknowledged records: the shutdown was clean, or records were synced before being acknowledged.
    Complete,
    /// Acknowledged but unsynced records may be missing.
    Torn,
    /// No guarantee: the disk was replaced or restored from an old copy.
    Unknown,
}

/// The replicas of a partition during or after a reassignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassigned {
    /// The target replicas in preference order, followed by the removing replicas.
    pub replicas: Vec<i32>,
    /// The replicas being added, in ascending order.
    pub(crate) adding: Vec<i32>,
    /// The replicas being removed, in ascending order.
    pub(crate) removing: Vec<i32>,
}

impl Reassigned {
    /// Returns the replicas during a reassignment to `target`. Replicas that an unfinished reassignment was adding are
    /// dropped immediately unless they are in `target`. The original replicas stay until completion.
    pub fn to(partition: &PartitionImage, target: &[i32]) -> Self {
        let original = partition.assigned_replicas();
        let without = |these: &[i32], those: &[i32]| {
            let mut left: Vec<i32> = these.iter().copied().filter(|replica| !those.contains(replica)).collect();
            left.sort_unstable();
            left
        };
        let adding = without(target, &original);
        let removing = without(&original, target);
        Reassigned { replicas: target.iter().chain(&removing).copied().collect(), adding, removing }
    }

    /// Returns the replicas after cancelling the reassignment in progress.
    pub fn cancelled(partition: &PartitionImage) -> Self {
        Reassigned { replicas: partition.assigned_replicas(), adding: Vec::new(), removing: Vec::new() }
    }
}

/// Returns the directory of each replica, calling `new` for newly added ones.
fn directories(before: &PartitionImage, replicas: &[i32], new: impl Fn(i32) -> Uuid) -> Vec<Uuid> {
    let known = |replica: &i32| {
        let index = before.replicas.iter().position(|other| other == replica)?;
        before.directories.get(index).copied()
    };
    replicas.iter().map(|replica| known(replica).unwrap_or_else(|| new(*replica))).collect()
}

/// Builds a single change record for a partition.
#[derive(Clone, Debug)]
pub struct Change<'a> {
    before: &'a PartitionImage,
    after: PartitionImage,
    policy: CommitPolicy,
    /// Bump the leader epoch even if the leader stays the same.
    force_epoch_bump: bool,
    bumps_partition_epoch: bool,
    marks_before: Marks,
    marks: Marks,
    /// The replicas that may not enter or stay in the ELR, because they may lack records for good.
    ineligible: Vec<i32>,
    /// The brokers that lead only if no other ISR member can.
    avoided: BTreeSet<i32>,
    /// The brokers that take over a leadership before other ISR members.
    favored: BTreeSet<i32>,
    unclean: bool,
}

impl<'a> Change<'a> {
    /// Starts an empty change.
    pub fn of(partition: &'a PartitionImage, policy: CommitPolicy, marks: Marks) -> Self {
        let after = partition.clone();
        Change {
            before: partition,
            after,
            policy,
            force_epoch_bump: false,
            bumps_partition_epoch: false,
            marks_before: marks.clone(),
            marks,
            ineligible: Vec::new(),
            avoided: BTreeSet::new(),
            favored: BTreeSet::new(),
            unclean: false,
        }
    }

    /// Lets these brokers lead only if no other ISR member can.
    #[must_use]
    pub(crate) fn avoiding(self, avoided: BTreeSet<i32>) -> Self {
        Self { avoided, ..self }
    }

    /// Lets these brokers take over a leadership before other ISR members.
    #[must_use]
    pub(crate) fn favoring(self, favored: BTreeSet<i32>) -> Self {
        Self { favored, ..self }
    }

    /// Takes a replica offline (fenced, shutting down or unregistered). It leaves the ISR unless it is the last member.
    /// If it was the leader, a new one is elected. `alive` must return false for this replica.
    #[must_use]
    pub fn offline(mut self, replica: i32, alive: impl Fn(i32) -> bool) -> Self {
        if self.after.isr.len() > 1 && self.after.isr.contains(&replica) {
            self.after.isr.retain(|other| *other != replica);
        }
        if self.after.leader == replica {
            self.force_epoch_bump = true;
            self.elect(alive, ElectionType::Any);
        }
        self
    }

    /// Takes a replica [offline](Self::offline) because its broker restarted, accounting for any data it may have lost.
    #[must_use]
    pub fn restarted(mut self, replica: i32, state: RestartState, alive: impl Fn(i32) -> bool) -> Self {
        if state != RestartState::Complete {
            self.ineligible.push(replica);
            self.mark_loss(replica, state);
            self.after.elr.retain(|other| *other != replica);
            if self.after.isr == [replica] {
                let eligible = self.after.replicas.iter().find(|other| self.after.elr.contains(other));
                match eligible.copied() {
                    Some(other) => {
                        self.after.isr = vec![other];
                        self.after.elr.retain(|one| *one != other);
                    }
                    None if state == RestartState::Unknown && self.after.replicas.len() > 1 => {
                        self.after.isr.clear();
                        self.after.last_known_elr = vec![replica];
                    }
                    None => {}
                }
            }
        }
        self.offline(replica, alive)
    }

    /// Assigns a replica to a log directory.
    #[must_use]
    pub(crate) fn in_directory(mut self, replica: i32, directory: Uuid) -> Self {
        let index = self.after.replicas.iter().position(|other| *other == replica);
        if let Some(known) = index.and_then(|index| self.after.directories.get_mut(index)) {
            *known = directory;
        }
        if directory == LOST_DIRECTORY {
            self.mark_crash(replica);
        }
        self
    }

    /// Marks the replica as lost and takes it [offline](Self::offline) if it is in one of the failed directories.
    #[must_use]
    pub(crate) fn directories_lost(self, replica: i32, lost: &[Uuid], alive: impl Fn(i32) -> bool) -> Self {
        match self.after.directory(replica) {
            Some(directory) if lost.contains(&directory) => {
                self.in_directory(replica, LOST_DIRECTORY).offline(replica, alive)
            }
            _ => self,
        }
    }

    /// Sets the ISR proposed by the leader. A leader that omits itself resigns, and another is elected.
    #[must_use]
    pub fn in_sync(mut self, isr: Vec<i32>, alive: impl Fn(i32) -> bool) -> Self {
        self.marks.crashed.retain(|replica, _| !isr.contains(replica));
        self.after.isr = isr;
        if self.after.has_leader() && !self.after.isr.contains(&self.after.leader) {
            self.elect(alive, ElectionType::Any);
        }
        self
    }

    /// Runs an election if the partition has no leader. Call this when a replica becomes available.
    #[must_use]
    pub fn ready(mut self, alive: impl Fn(i32) -> bool) -> Self {
        if !self.after.has_leader() {
            self.elect(alive, ElectionType::Any);
        }
        self
    }

    /// Sets new replicas; see [`Reassigned`]. `directory_of` returns the log directory of an added replica. Dropped
    /// replicas leave the ISR; the caller must ensure that it does not become empty.
    #[must_use]
    pub fn reassigned(mut self, to: Reassigned, directory_of: impl Fn(i32) -> Uuid) -> Self {
        self.after.directories = directories(self.before, &to.replicas, directory_of);
        self.after.isr.retain(|replica| to.replicas.contains(replica));
        self.after.replicas = to.replicas;
        (self.after.adding_replicas, self.after.removing_replicas) = (to.adding, to.removing);
        self.note_former_syncs(self.policy.needed_syncs(self.before));
        self
    }

    /// Whether the reassignment to `target` may drop the removing replicas.
    fn may_complete(&self, target: &[i32], alive: impl Fn(i32) -> bool) -> bool {
        let PartitionImage { isr, adding_replicas: adding, removing_replicas: removing, .. } = &self.after;
        let kept = target.iter().filter(|replica| isr.contains(replica)).count();
        let is_replaced =
            adding.len() >= removing.len() && adding.iter().all(|replica| isr.contains(replica) && alive(*replica));
        let min_insync = self.policy.min_insync(target.len());
        let is_synced = !target.iter().any(|replica| isr.contains(replica) && self.marks.relies_on_others(*replica));
        is_synced && (kept == target.len() || (is_replaced && kept >= min_insync.min(isr.len())))
    }

    /// Completes the reassignment if its replicas are ready, and replaces a leader that is no longer a replica. Call
    /// this last.
    #[must_use]
    pub fn completed(mut self, alive: impl Fn(i32) -> bool) -> Self {
        let target = self.after.target_replicas();
        if self.after.is_reassigning() && self.may_complete(&target, &alive) {
            self.after.isr.retain(|replica| target.contains(replica));
            self.after.directories = directories(&self.after, &target, |_| Uuid::ZERO);
            self.ineligible.extend(target.iter().filter(|replica| self.marks.relies_on_others(**replica)));
            // The response to a proposal does not tell the leader that its minimum has grown.
            self.force_epoch_bump |=
                self.policy.implied_min_insync(target.len()) > self.policy.implied_min_insync(self.before.factor());
            self.after.replicas = target;
            self.after.adding_replicas.clear();
            self.after.removing_replicas.clear();
        }
        if self.before.replicas.iter().any(|replica| !self.after.replicas.contains(replica)) {
            // Bump the epoch to fence the removed replicas.
            self.force_epoch_bump = true;
            if self.after.has_leader() && !self.after.isr.contains(&self.after.leader) {
                self.elect(alive, ElectionType::Any);
            }
        }
        self
    }

    /// Holds an election.
    pub(crate) fn elect(&mut self, alive: impl Fn(i32) -> bool, election_type: ElectionType) {
        let is_unmarked = |replica| alive(replica) && !self.marks.is_crashed(replica);
        let in_sync_among = |is_candidate: &dyn Fn(i32) -> bool| {
            let may_lead = |replica| is_unmarked(replica) && !self.avoided.contains(&replica) && is_candidate(replica);
            Some(elect(&self.after, may_lead, election_type)).filter(|it| self.after.isr.contains(&it.leader))
        };
        let mut elected = in_sync_among(&|_| true).unwrap_or_else(|| elect(&self.after, is_unmarked, election_type));
        if election_type == ElectionType::Unclean && (elected.unclean || elected.leader == NO_LEADER) {
            // A marked replica is likely to lack less than one that is not eligible.
            elected = Elected { unclean: true, ..elect(&self.after, &alive, election_type) };
        }
        if elected.leader != self.after.leader && election_type != ElectionType::Preferred {
            elected = in_sync_among(&|replica| self.favored.contains(&replica)).unwrap_or(elected);
        }
        self.after.leader = elected.leader;
        if elected.leader == NO_LEADER {
            return;
        }
        self.unclean |= elected.unclean;
        if !self.after.isr.contains(&elected.leader) {
            // A leader from outside the ISR means that no ISR member is alive.
            self.after.isr = vec![elected.leader];
        }
        self.after.last_known_elr.clear();
    }

    /// Returns a replica's directory after the change, or the zero id if its broker has not assigned one.
    pub(crate) fn directory(&self, replica: i32) -> Uuid {
        self.after.directory(replica).unwrap_or(Uuid::ZERO)
    }

    /// Returns the partition without the change.
    pub(crate) fn before(&self) -> &'a PartitionImage {
        self.before
    }

    /// Returns the leader after the change.
    pub fn leader(&self) -> i32 {
        self.after.leader
    }

    /// Whether the leader may lack acknowledged records.
    pub(crate) fn is_unclean(&self) -> bool {
        self.unclean
    }

    /// Returns the ISR after the change.
    pub(crate) fn isr(&self) -> &[i32] {
        &self.after.isr
    }

    /// Whether the change bumps the leader epoch, for a new or re-elected leader.
    pub(crate) fn bumps_leader_epoch(&self) -> bool {
        self.before.leader != self.after.leader || (self.force_epoch_bump && self.after.has_leader())
    }

    /// Recomputes the ELR.
    fn update_elr(&mut self) {
        let needed = self.policy.needed_in_sync(&self.after);
        if self.unclean || (self.after.has_leader() && self.after.isr.len() >= needed) {
            self.after.elr.clear();
            return;
        }
        let was_eligible = |replica: &i32| self.before.isr.contains(replica) || self.before.elr.contains(replica);
        let outside = |replica: &i32| !self.after.isr.contains(replica) && !self.ineligible.contains(replica);
        self.after.elr = self.after.replicas.iter().copied().filter(|id| was_eligible(id) && outside(id)).collect();
    }

    /// Builds the record, or returns `None` if nothing changed.
    #[cfg(test)]
    pub(crate) fn record(self, topic_id: Uuid, partition_id: i32) -> Option<PartitionChangeRecord> {
        self.finish(topic_id, partition_id).0
    }

    fn into_record(self, topic_id: Uuid, partition_id: i32) -> Option<PartitionChangeRecord> {
        let PartitionImage { leader, isr, elr, .. } = &self.after;
        debug_assert!(*leader < 0 || isr.contains(leader), "the leader is not in the ISR: {:?}", self.after);
        debug_assert!(!elr.iter().any(|id| isr.contains(id)), "the ISR and the ELR overlap: {:?}", self.after);
        let bumps_leader_epoch = self.bumps_leader_epoch();
        let changed = |before: &Vec<i32>, after: Vec<i32>| (*before != after).then_some(after);
        let moved = self.before.directories != self.after.directories;
        let replicas = changed(&self.before.replicas, self.after.replicas);
        let record = PartitionChangeRecord {
            topic_id,
            partition_id,
            leader: if bumps_leader_epoch { self.after.leader } else { NO_LEADER_CHANGE },
            isr: changed(&self.before.isr, self.after.isr),
            elr: changed(&self.before.elr, self.after.elr),
            last_known_elr: changed(&self.before.last_known_elr, self.after.last_known_elr),
            directories: (replicas.is_some() || moved).then_some(self.after.directories),
            replicas,
            unclean: self.unclean && bumps_leader_epoch,
            adding_replicas: changed(&self.before.adding_replicas, self.after.adding_replicas),
            removing_replicas: changed(&self.before.removing_replicas, self.after.removing_replicas),
        };
        let unchanged = PartitionChangeRecord { topic_id, partition_id, ..PartitionChangeRecord::default() };
        (self.bumps_partition_epoch || record != unchanged).then_some(record)
    }
}

#[cfg(test)]
mod tests;
