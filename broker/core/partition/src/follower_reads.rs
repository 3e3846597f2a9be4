//! Consumers that read from a follower (KIP-392), and when they must return to the leader.
//!
//! A client asks the leader again only after minutes. A follower that may fall behind therefore sends it back.

use std::sync::atomic::Ordering;

use crate::Partition;

/// The value of [`Partition::lost_leader`] while the follower reaches its leader.
pub(crate) const NO_LOST_LEADER: i32 = -1;

impl Partition {
    /// Records that a consumer fetches from this follower.
    pub fn record_follower_read(&self) {
        self.has_follower_reads.store(true, Ordering::Relaxed);
    }

    /// Returns whether a consumer has fetched from this follower in the current leader epoch.
    pub fn has_follower_reads(&self) -> bool {
        self.has_follower_reads.load(Ordering::Relaxed)
    }

    /// Records whether the metadata lets the leader send consumers to this replica.
    pub fn set_takes_consumers(&self, takes: bool) {
        if self.takes_consumers.swap(takes, Ordering::SeqCst) && !takes {
            self.nudge_readers();
        }
    }

    /// Records that this follower cannot fetch from a broker.
    pub fn on_leader_lost(&self, leader: i32) {
        if self.leader().0 == leader && self.lost_leader.swap(leader, Ordering::SeqCst) != leader {
            self.nudge_readers();
        }
    }

    /// Undoes [`Self::on_leader_lost`] for that broker.
    pub fn forget_lost_leader(&self, leader: i32) {
        _ = self.lost_leader.compare_exchange(leader, NO_LOST_LEADER, Ordering::SeqCst, Ordering::SeqCst);
    }

    /// Returns the leader if this follower's consumers must return to it. Readers are nudged when that begins.
    pub fn leader_to_return_to(&self) -> Option<i32> {
        let (leader, _) = self.leader();
        let may_stay = self.takes_consumers.load(Ordering::SeqCst) && self.lost_leader.load(Ordering::SeqCst) != leader;
        (!may_stay && leader >= 0 && leader != self.context.node_id).then_some(leader)
    }
}
