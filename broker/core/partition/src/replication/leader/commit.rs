//! The commit rule: every member of the *maximal* ISR has the record, and enough of them have synced it.
//!
//! | `durability` | Members that must have synced |
//! |---|---|
//! | `fsync` | All |
//! | `fsync-majority` | A majority of the replicas, with or without the leader |
//! | `page-cache` | All, but their logs count a write to the page cache as a sync |
//!
//! The maximal ISR is the committed ISR plus any replica that this leader has proposed to add, which the controller may
//! already have accepted (KIP-497). The high watermark never decreases (invariant 4). It does not advance while the ISR
//! is below its minimum, so the last in-sync replicas still have all committed records (KIP-966). It also waits for the
//! syncs of replicas that keep up and are about to join, which otherwise never could.
//!
//! As in Raft, a majority commits the records of earlier leaders only along with one of this epoch. Otherwise a replica
//! that recovers from a crash could prefer another log, whose last epoch is later than theirs.

use super::Leader;
use super::progress::Follower;

impl Leader {
    /// Sets how many members must have synced a record, from the next event on. A new leader waits for all.
    pub(crate) fn set_needed_syncs(&mut self, needed_syncs: usize) {
        self.needed_syncs = needed_syncs;
    }

    /// Returns the end of the records that every member of the maximal ISR has synced.
    pub(crate) fn synced_by_all(&self) -> i64 {
        self.synced_ends().fold(i64::MAX, i64::min)
    }

    /// Returns the end of the records that every member has, at least in memory, and that this leader has synced or
    /// committed. So `acks=1` is never slower than `acks=all`, whose majority need not include the leader.
    pub(crate) fn received_by_all(&self) -> i64 {
        self.members()
            .map(|follower| follower.received.unwrap_or(-1))
            .fold(self.durable_end, i64::min)
            .max(self.high_watermark)
    }

    /// Returns the high watermark if it has moved.
    pub(super) fn advance(&mut self) -> Option<i64> {
        if self.in_sync() < self.needed_in_sync() {
            return None;
        }
        let committed = self.end_without_last_sync().unwrap_or_else(|| self.synced_by_all());
        let joining = self.followers.iter().filter(|(id, follower)| follower.joining && !self.isr.may_contain(**id));
        let end = joining.map(|(_, follower)| follower.end.unwrap_or(-1)).fold(committed, i64::min);
        if end <= self.high_watermark {
            return None;
        }
        debug_assert!(
            self.members().all(|follower| follower.received >= Some(end)),
            "offset {end} would be committed without a replica of the maximal ISR: {self:?}"
        );
        self.high_watermark = end;
        Some(end)
    }

    /// Returns the end of the records that all members have and enough have synced, unless all must sync them.
    fn end_without_last_sync(&self) -> Option<i64> {
        // A topic that needs no sync still waits until the records are in the page cache, and for `flush.messages`.
        if !(1..self.isr.maximal_len()).contains(&self.needed_syncs) {
            return None;
        }
        let has_enough = |end: &i64| self.synced_ends().filter(|other| other >= end).count() >= self.needed_syncs;
        let synced = self.synced_ends().filter(has_enough).max()?;
        let end = self.members().map(|follower| follower.received.unwrap_or(-1)).fold(synced, i64::min);
        (end > self.epoch_start).then_some(end)
    }

    /// Returns the followers in the maximal ISR.
    fn members(&self) -> impl Iterator<Item = &Follower> {
        self.followers.iter().filter(|(id, _)| self.isr.may_contain(**id)).map(|(_, follower)| follower)
    }

    fn synced_ends(&self) -> impl Iterator<Item = i64> {
        self.members().map(|follower| follower.end.unwrap_or(-1)).chain([self.durable_end])
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use goatq_metadata::durability::ALL_SYNCS;

    use super::super::{BrokerStatus, Effects, FollowerFetch, LeaderStart, Replicas};
    use super::*;

    const KNOWN: Option<BrokerStatus> = Some(BrokerStatus { epoch: 5, may_join: true });
    const MAX_LAG: Duration = Duration::from_secs(30);

    /// Returns a leader whose epoch starts at offset 10.
    fn leader(needed_syncs: usize, isr: &[i32], durable_end: i64) -> Leader {
        let start = LeaderStart {
            node: 1,
            epoch: 1,
            log_end: 10,
            durable_end,
            high_watermark: 0,
            min_insync: 2,
            max_lag: MAX_LAG,
        };
        let mut leader =
            Leader::new(start, Replicas { partition_epoch: 0, replicas: &[1, 2, 3], isr }, Duration::ZERO).0;
        leader.set_needed_syncs(needed_syncs);
        leader
    }

    fn fetch(leader: &mut Leader, node: i32, [received, synced]: [i64; 2], now: Duration) -> Effects {
        let fetch = FollowerFetch { node, broker_epoch: 5, offset: synced, log_start: 0 };
        leader.on_fetch_from(received, fetch, 50, KNOWN, now).unwrap()
    }

    #[test]
    fn all_members_have_a_committed_record_and_enough_have_synced_it() {
        for (case, needed_syncs, isr, own, second, third, expected) in [
            ("fsync", ALL_SYNCS, &[1, 2, 3][..], 40, [50, 30], [50, 20], 20),
            ("page-cache", 0, &[1, 2, 3], 40, [50, 30], [50, 20], 20),
            ("a slow follower", 2, &[1, 2, 3], 40, [50, 30], [50, 20], 30),
            ("a slow leader", 2, &[1, 2, 3], 15, [50, 40], [50, 30], 30),
            ("a follower that lacks records", 2, &[1, 2, 3], 40, [50, 40], [25, 20], 25),
            ("a sync outside the ISR", 2, &[1, 2], 40, [50, 20], [40, 40], 20),
            ("only records of earlier leaders", 2, &[1, 2, 3], 10, [50, 10], [50, 5], 5),
            ("one record of this leader", 2, &[1, 2, 3], 11, [50, 11], [50, 5], 11),
        ] {
            let mut leader = leader(needed_syncs, isr, own);
            drop(fetch(&mut leader, 2, second, Duration::ZERO));
            drop(fetch(&mut leader, 3, third, Duration::ZERO));
            assert_eq!(leader.high_watermark(), expected, "{case}");
        }
    }

    #[test]
    fn a_follower_that_fetches_but_does_not_sync_leaves_the_isr_and_stays_out() {
        let mut leader = leader(2, &[1, 2, 3], 50);
        let late = MAX_LAG * 2;
        drop(fetch(&mut leader, 2, [50, 50], late));
        assert_eq!(fetch(&mut leader, 3, [50, 20], late).high_watermark, Some(50));
        assert_eq!(leader.on_tick(50, |_| KNOWN, late).proposal.unwrap().isr.len(), 2);
        drop(leader.on_replicas(Replicas { partition_epoch: 1, replicas: &[1, 2, 3], isr: &[1, 2] }, late));
        assert_eq!(fetch(&mut leader, 3, [50, 49], late).proposal, None);
        assert!(fetch(&mut leader, 3, [50, 50], late).proposal.is_some());
    }
}
