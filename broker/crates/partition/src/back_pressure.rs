//! What makes a partition's writers wait: a full staging memory, and a follower that
//! [catches up](crate::replication::catch_up).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use goatq_controller::planted::Planted;
use goatq_storage::health::StagedBytes;
use parking_lot::Mutex;

use crate::Partition;
use crate::disk::STALL_CHECK_INTERVAL;
use crate::replication::catch_up::CatchUp;
use crate::replication::leader::FollowerState;

/// A follower that catches up. All partitions in which it lags share its rule.
#[derive(Debug)]
pub struct LaggingFollower {
    pub node: i32,
    pub rule: Mutex<CatchUp>,
}

#[doc(hidden)]
impl Partition {
    /// Returns whether an append of `bytes` must first [wait](Self::wait_for_room).
    pub fn lacks_room(&self, bytes: usize) -> bool {
        self.is_writing() && !self.log().has_room(bytes as u64) && !self.refuses_when_behind()
    }

    /// Returns whether a refusal is planted in place of that wait.
    pub(crate) fn refuses_when_behind(&self) -> bool {
        self.context.planted.is_some_and(Planted::refuses_when_behind) && self.is_leader()
    }

    /// Waits in turn for memory to stage `bytes`. Keep the result until the append. Returns `None` once the disk frees
    /// no memory any more, which the append then reports. Cancel-safe.
    pub async fn wait_for_room(&self, bytes: usize) -> Option<StagedBytes> {
        let log = self.log();
        let mut reserved = pin!(log.wait_for_room(bytes as u64));
        while self.is_writing() {
            if let Ok(reserved) = tokio::time::timeout(STALL_CHECK_INTERVAL, &mut reserved).await {
                return Some(reserved);
            }
        }
        None
    }

    fn is_writing(&self) -> bool {
        !self.durable.is_closed() && !self.is_stalled() && self.log.read().health().has_space()
    }

    /// Returns this leader's followers that copy a backlog as fast as they can, without a replication throttle.
    pub fn followers_catching_up(&self) -> Vec<FollowerState> {
        let summary = *self.isr_summary.lock();
        if summary.in_sync == summary.replicas || self.is_stalled() {
            return Vec::new();
        }
        let config = self.config();
        if config.leader_throttled.has(self.index(), self.context.node_id) {
            return Vec::new();
        }
        let Some(leader) = self.leader.try_lock_for(STALL_CHECK_INTERVAL) else { return Vec::new() };
        let followers = leader.iter().flat_map(|leader| leader.catching_up());
        followers.filter(|follower| !config.follower_throttled.has(self.index(), follower.node)).collect()
    }

    pub fn set_lagging_followers(&self, followers: Vec<Arc<LaggingFollower>>) {
        *self.lagging_followers.write() = followers;
    }

    pub(crate) fn record_produced(&self, bytes: u64) {
        self.lagging_followers.read().iter().for_each(|follower| follower.rule.lock().on_written(bytes));
    }

    pub fn record_sent_to(&self, node: i32, bytes: u64) {
        if let Some(follower) = self.lagging_followers.read().iter().find(|follower| follower.node == node) {
            follower.rule.lock().on_sent(bytes);
        }
    }

    /// Returns how long a producer must pause after an append, if a follower limits it.
    pub fn produce_pause(&self, now: impl Fn() -> Duration) -> Option<Duration> {
        self.lagging_followers.read().iter().filter_map(|follower| follower.rule.lock().pause(now())).max()
    }
}
