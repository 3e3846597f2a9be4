//! Tells a fetcher's partitions when it cannot reach their leader. A follower that is cut off from the other nodes
//! never learns that it has left the ISR, and would keep its consumers.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Followed;

/// How long a leader may be silent. A dead one is replaced sooner, and consumers would only lose time on it.
const SILENCE_LIMIT: Duration = Duration::from_secs(2);

pub(super) struct LeaderContact {
    leader: i32,
    last_response: Instant,
    /// The partitions that have been told.
    told: Option<Arc<Followed>>,
}

impl LeaderContact {
    pub(super) fn new(leader: i32) -> Self {
        Self { leader, last_response: Instant::now(), told: None }
    }

    pub(super) fn on_failure(&mut self, followed: Arc<Followed>) {
        let is_told = self.told.as_ref().is_some_and(|told| Arc::ptr_eq(told, &followed));
        if self.last_response.elapsed() >= SILENCE_LIMIT && !is_told {
            self.withdraw();
            followed.values().for_each(|partition| partition.on_leader_lost(self.leader));
            self.told = Some(followed);
        }
    }

    pub(super) fn on_response(&mut self) {
        self.last_response = Instant::now();
        self.withdraw();
    }

    fn withdraw(&mut self) {
        if let Some(told) = self.told.take() {
            told.values().for_each(|partition| partition.forget_lost_leader(self.leader));
        }
    }
}

impl Drop for LeaderContact {
    fn drop(&mut self) {
        self.withdraw();
    }
}
