//! Followers that decline records, because their disk is full or has stalled, or their log hangs.
//!
//! Such a follower fetches with a limit of 0 bytes. It still learns the high watermark and the log start offset, which
//! lets it delete records. It cannot join the ISR, and leaves it at once if `min.insync.replicas` others remain.
//!
//! A leader that is no better off *excuses* the follower. When all disks are full, the replicas that have all records
//! therefore stay in the ISR, and one of them can take over the reads.
//!
//! A follower that cannot sync its log must acknowledge nothing, so it declines with the offset -1. One that reports
//! that it cannot reach the leader counts the same, until its next fetch.

use super::{Effects, Leader};

/// Whether a follower can store records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Intake {
    Stores,
    Declines,
    /// It declines them, and so does the leader.
    Excused,
}

impl Leader {
    /// Records whether the fetch that is handled next declines records.
    pub(crate) fn set_declines(&mut self, node: i32, declines: bool) {
        if let Some(follower) = self.followers.get_mut(&node) {
            follower.intake = if declines { Intake::Declines } else { Intake::Stores };
            follower.joining &= !declines;
        }
    }

    /// Records that a follower declines records, but is no worse off than the leader.
    pub(crate) fn excuse(&mut self, node: i32) {
        if let Some(follower) = self.followers.get_mut(&node) {
            follower.intake = Intake::Excused;
        }
    }

    /// Returns the followers that decline records, excused or not.
    pub(crate) fn declining(&self) -> impl Iterator<Item = i32> {
        self.followers.iter().filter(|(_, follower)| follower.intake != Intake::Stores).map(|(id, _)| *id)
    }

    /// Handles a follower's report of a fault that comes without a position.
    pub(crate) fn on_stalled_follower(&mut self, node: i32) -> Effects {
        self.set_declines(node, true);
        let proposal = self.shrink(self.isr().to_vec(), false);
        Effects { high_watermark: self.advance(), proposal }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::{BrokerStatus, FollowerFetch, LeaderStart, Replicas};
    use super::*;

    fn leader(isr: &[i32]) -> Leader {
        let max_lag = Duration::from_secs(30);
        let start =
            LeaderStart { node: 1, epoch: 1, log_end: 9, durable_end: 9, high_watermark: 9, min_insync: 2, max_lag };
        Leader::new(start, Replicas { partition_epoch: 0, replicas: &[1, 2, 3], isr }, Duration::ZERO).0
    }

    /// Returns the ISR that the leader proposes after a fetch at its log end.
    fn fetch(leader: &mut Leader, node: i32, declines: bool) -> Option<Vec<i32>> {
        leader.set_declines(node, declines);
        let fetch = FollowerFetch { node, broker_epoch: 5, offset: 9, log_start: 0 };
        let effects = leader.on_fetch(fetch, 9, Some(BrokerStatus { epoch: 5, may_join: true }), Duration::ZERO);
        effects.unwrap().proposal.map(|proposal| proposal.isr.iter().map(|(id, _)| *id).collect())
    }

    #[test]
    fn a_declining_follower_leaves_the_isr_only_if_enough_replicas_remain() {
        assert_eq!(fetch(&mut leader(&[1, 2, 3]), 3, false), None);
        assert_eq!(fetch(&mut leader(&[1, 2, 3]), 3, true), Some(vec![1, 2]));
        assert_eq!(fetch(&mut leader(&[1, 3]), 3, true), None);
    }

    #[test]
    fn a_follower_that_has_every_record_joins_only_once_it_takes_more() {
        let mut leader = leader(&[1, 2]);
        assert_eq!(fetch(&mut leader, 3, true), None);
        assert_eq!(fetch(&mut leader, 3, false), Some(vec![1, 2, 3]));
    }
}
