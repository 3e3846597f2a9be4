//! Lets a partition's queues take part in a [handover](crate::leading::handover).

use std::sync::Weak;

use futures_util::future::{BoxFuture, join_all};

use crate::Partition;

/// A queue that is loaded on the partition's leader.
pub trait HandoverListener: Send + Sync {
    /// Stores what the next leader must know. It completes in a limited time.
    fn drain(&self) -> BoxFuture<'_, ()>;
}

impl Partition {
    pub fn add_handover_listener(&self, listener: Weak<dyn HandoverListener>) {
        let mut listeners = self.queue.listeners.lock();
        listeners.retain(|known| known.strong_count() > 0);
        listeners.push(listener);
    }

    /// Returns whether a queue of this leader epoch may grant locks. That ends before the listeners are called, and
    /// begins again only if the leader stays.
    pub fn may_grant_locks(&self, leader_epoch: i32) -> bool {
        // In this order: the end of the epoch also ends its handover.
        let is_handing_over = self.permits.lock().handover == Some(leader_epoch);
        !is_handing_over && self.leads_in(leader_epoch)
    }

    pub(crate) async fn drain_queues(&self) {
        let listeners: Vec<_> = self.queue.listeners.lock().iter().filter_map(Weak::upgrade).collect();
        let mut drains = Vec::new();
        for listener in &listeners {
            drains.push(listener.drain());
        }
        join_all(drains).await;
    }
}
