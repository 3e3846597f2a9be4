//! Forwards a log's durability and failure events to its partition.

use std::sync::{Arc, Weak};

use goatq_storage::commit::group_commit::DurableListener;

use crate::Partition;

/// Weak, because the partition holds the log and the log holds its listener.
#[derive(Debug)]
struct Listener(Weak<Partition>);

impl DurableListener for Listener {
    fn on_durable(&self, _durable_end: i64) {
        if let Some(partition) = self.0.upgrade() {
            partition.on_durable();
        }
    }

    fn on_damage(&self, segment: i64) {
        if let Some(partition) = self.0.upgrade() {
            partition.request_repair(segment);
        }
    }

    fn on_poisoned(&self, reason: &str) {
        if let Some(partition) = self.0.upgrade() {
            tracing::error!(
                ?partition,
                reason,
                "partition is offline: its log directory failed, so this replica no longer acknowledges writes"
            );
            partition.on_poisoned();
        }
    }
}

pub(crate) fn listen(partition: &Arc<Partition>) {
    partition.log().set_listener(Arc::new(Listener(Arc::downgrade(partition))));
    // Pick up anything that became durable before the listener was attached.
    partition.on_durable();
    if partition.log().is_damaged() {
        partition.request_repair(partition.local_start_offset());
    }
}
