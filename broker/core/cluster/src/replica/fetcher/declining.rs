//! Tells the leader which partitions cannot store records; see `replication/leader/declining.rs`.

use std::time::Duration;

use goatq_partition::replication::follower::FetchPosition;
use goatq_runtime::telemetry::log_limiter::log_limited;

use super::{Followed, LeaderFetcher, Positions};

/// How often a stalled partition says so. The leader responds at once, with `OFFSET_OUT_OF_RANGE`.
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);

impl LeaderFetcher {
    /// Notes which partitions of a request cannot store records, and has the session send their new limits.
    pub(super) fn update_declining(&mut self, followed: &Followed, positions: &Positions) {
        self.declining.retain(|key| followed.contains_key(key));
        for (key, position) in positions {
            let stores = position.offset >= 0 && followed.get(key).is_none_or(|partition| partition.can_store());
            let changed = if stores { self.declining.remove(key) } else { self.declining.insert(*key) };
            if changed {
                self.session.resend(*key);
            }
        }
    }

    /// Adds the partitions whose disk or log hangs, with an offset that acknowledges nothing.
    pub(super) fn add_stall_notices(&mut self, visited: &Followed, positions: &mut Positions, now: Duration) {
        if now < self.next_stall_notice {
            return;
        }
        for (key, partition) in visited {
            let hangs = partition.is_stalled() || (!positions.contains_key(key) && partition.has_hung_log(now));
            if !hangs {
                continue;
            }
            log_limited!(
                self.log_limiter,
                warn,
                ?partition,
                "follower replica cannot sync and asks to leave the ISR; check its disk"
            );
            let notice =
                FetchPosition { leader_epoch: partition.leader_epoch(), offset: -1, last_epoch: -1, log_start: -1 };
            positions.entry(*key).or_insert(notice);
            self.next_stall_notice = now + NOTICE_INTERVAL;
        }
    }
}
