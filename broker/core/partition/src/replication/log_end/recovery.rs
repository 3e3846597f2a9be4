//! How a replica with a crash mark gets back the committed records that it had only in memory.
//!
//! Its log either has all committed records or is a prefix of them. Among a quorum, the log that ends in the latest
//! epoch, and then the longest, has the rest. The replica copies nothing without a quorum: another log may continue its
//! own with records that were never committed, and the committed ones would then no longer fit.

use goatq_metadata::durability::Marks;
use goatq_metadata::image::PartitionImage;

use super::{OwnEnd, PeerEnd};

/// Another replica's response to a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Witness {
    pub log: PeerEnd,
    /// The records below this offset are committed, and are deleted or in the object store.
    pub start: i64,
    /// Whether the local log has other records in the place of its last batch, which has diverged or is damaged.
    pub is_refuted: bool,
    /// The partition epoch that it had applied before it read its log, or -1.
    pub partition_epoch: i32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveryStep {
    /// Ask again. These replicas have not responded, are not fenced yet, or cannot supply their records.
    Await(Vec<i32>),
    /// Restart the log at this offset, and ask again.
    StartAt(i64),
    /// Append this replica's records, and ask again.
    CopyFrom(i32),
    /// Sync the log, and propose an ISR of this replica alone.
    Lead,
}

/// Returns the next step of `node`, in a partition that has no leader.
pub fn next_step(node: i32, assigned: &PartitionImage, marks: &Marks, own: OwnEnd, others: &[Witness]) -> RecoveryStep {
    let usable = || others.iter().filter(|other| other.log.last_epoch <= assigned.leader_epoch);
    // The fence: in an earlier epoch, a replica could still help the former leader to commit further records.
    let fenced = || usable().filter(|other| other.partition_epoch == assigned.partition_epoch);
    let is_present = |id: i32| id == node || fenced().any(|other| other.log.node == id);
    if !marks.has_quorum(assigned, node, is_present) {
        return RecoveryStep::Await(assigned.replicas.iter().copied().filter(|id| !is_present(*id)).collect());
    }
    // Records that an unclean election has given up stay lost.
    let is_current = |log: &PeerEnd| log.last_epoch < 0 || log.last_epoch >= assigned.unclean_epoch;
    let longer = || usable().filter(|other| other.log.end > own.end && is_current(&other.log));
    if let Some(start) = longer().map(|other| other.start).max().filter(|start| *start > own.end) {
        return RecoveryStep::StartAt(start);
    }
    // A record without a known epoch has been deleted, so it was committed.
    let continues = |log: &PeerEnd| log.previous_epoch < 0 || own.last_epoch.is_none_or(|it| it == log.previous_epoch);
    let candidates = longer().filter(|other| !other.is_refuted).map(|other| other.log).filter(continues);
    // Logs that end in one epoch continue each other. One without a gap goes first, and refutes a damaged base offset.
    match candidates.max_by_key(|log| (log.last_epoch, log.has_records, !log.has_gap, log.end)) {
        Some(best) if best.has_records => RecoveryStep::CopyFrom(best.node),
        Some(best) => RecoveryStep::Await(vec![best.node]),
        None => RecoveryStep::Lead,
    }
}

#[cfg(test)]
mod tests {
    use goatq_metadata::durability::{CommitPolicy, Durability};
    use goatq_metadata::election::{Change, RestartState};
    use goatq_protocol::Uuid;

    use super::RecoveryStep::{Await, CopyFrom, Lead, StartAt};
    use super::*;

    /// Decides for replica 1 of three, whose log ends at offset 10 in epoch 2.
    fn step(others: &[Witness]) -> RecoveryStep {
        let assigned = PartitionImage {
            leader: -1,
            leader_epoch: 5,
            partition_epoch: 9,
            replicas: vec![1, 2, 3],
            isr: vec![1],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            unclean_epoch: -1,
            directories: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
        };
        let change = Change::of(&assigned, CommitPolicy::fixed(Durability::FsyncMajority, 1), Marks::default());
        let marks = change.crashed(1, RestartState::Complete, |_| false).finish(Uuid::ZERO, 0).1;
        let own = OwnEnd { end: 10, durable_end: 10, last_epoch: Some(2), former_epoch: None };
        next_step(1, &assigned, &marks, own, others)
    }

    fn witness(node: i32, last_epoch: i32, end: i64) -> Witness {
        let log = PeerEnd { node, end, last_epoch, previous_epoch: 2, has_records: end > 10, has_gap: false };
        Witness { log, start: 0, is_refuted: false, partition_epoch: 9 }
    }

    #[test]
    fn nothing_is_copied_without_a_fenced_witness() {
        let longer = witness(2, 2, 12);
        assert_eq!(step(&[]), Await(vec![2, 3]));
        assert_eq!(step(&[Witness { partition_epoch: 8, ..longer }]), Await(vec![2, 3]));
        assert_eq!(step(&[witness(2, 6, 12)]), Await(vec![2, 3]));
        assert_eq!(step(&[longer]), CopyFrom(2));
    }

    #[test]
    fn the_latest_log_that_continues_wins() {
        let longer = witness(2, 2, 20);
        assert_eq!(step(&[longer, witness(3, 3, 11)]), CopyFrom(3));
        assert_eq!(step(&[longer, witness(3, 2, 11)]), CopyFrom(2));
        assert_eq!(step(&[Witness { log: PeerEnd { previous_epoch: 1, ..longer.log }, ..longer }]), Lead);
        assert_eq!(step(&[witness(2, 2, 10)]), Lead);
    }

    /// A mirror of a compacted topic has real gaps.
    #[test]
    fn a_log_with_a_gap_counts_and_is_copied_last() {
        let longer = witness(2, 2, 20);
        let with_gap = Witness { log: PeerEnd { has_gap: true, ..longer.log }, ..longer };
        assert_eq!(step(&[with_gap]), CopyFrom(2));
        assert_eq!(step(&[with_gap, witness(3, 2, 11)]), CopyFrom(3));
        assert_eq!(step(&[Witness { is_refuted: true, ..with_gap }]), Lead);
    }

    #[test]
    fn deleted_records_are_skipped_and_unreadable_ones_are_awaited() {
        let longer = witness(2, 2, 20);
        let purged = PeerEnd { previous_epoch: -1, ..longer.log };
        assert_eq!(step(&[Witness { start: 10, log: purged, ..longer }]), CopyFrom(2));
        assert_eq!(
            step(&[Witness { start: 15, log: PeerEnd { has_records: false, ..purged }, ..longer }]),
            StartAt(15)
        );
        assert_eq!(step(&[Witness { log: PeerEnd { has_records: false, ..longer.log }, ..longer }]), Await(vec![2]));
    }
}
