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
use crate::replication::leader::FollowerState;

/// The longest pause after one request. Five of them fit into a client's default request timeout.
const MAX_PAUSE: Duration = Duration::from_secs(4);

/// A limit on the rate of a partition's producers.
#[derive(Debug, Clone)]
pub struct ProduceLimit {
    pub seconds_per_record: f64,
    /// When the records so far are paid for. Partitions that wait for the same follower share it.
    pub free_at: Arc<Mutex<Duration>>,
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

    pub fn set_produce_limit(&self, limit: Option<ProduceLimit>) {
        *self.produce_limit.write() = limit;
    }

    /// Charges appended records to the limit, if there is one. Returns how long their connection must pause.
    pub fn charge_produce_limit(&self, records: i64, now: impl FnOnce() -> Duration) -> Option<Duration> {
        let limit = self.produce_limit.read();
        let limit = limit.as_ref()?;
        let cost = Duration::try_from_secs_f64(limit.seconds_per_record * records as f64).unwrap_or_default();
        let now = now();
        let mut free_at = limit.free_at.lock();
        let pause = free_at.saturating_sub(now).saturating_add(cost).min(MAX_PAUSE);
        *free_at = now + pause;
        Some(pause)
    }
}
