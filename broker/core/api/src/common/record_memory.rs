//! The memory for the records that a worker acquires. A request waits for it before it locks or reads any.

use goatq_net::ALLOWANCE;
use goatq_runtime::budget::Charge;
use goatq_runtime::resources::{Lease, Resource};
use tokio::time::{Instant, timeout_at};

use crate::RequestContext;

pub(crate) struct RecordMemory {
    lease: Lease,
    /// The records that the response has so far.
    used_bytes: usize,
    /// The size of a reservation that has failed, or 0.
    lacking_bytes: usize,
}

impl RecordMemory {
    pub(crate) fn new(cx: &RequestContext) -> Self {
        let lease = cx.node.metrics.resources.pool(Resource::Responses).force(&cx.holder(), 0);
        Self { lease, used_bytes: 0, lacking_bytes: 0 }
    }

    /// Returns the most bytes that the whole response may have now.
    pub(crate) fn max_bytes(&self) -> usize {
        self.lease.bytes().saturating_add(self.lease.pool().room(self.lease.holder())).max(ALLOWANCE)
    }

    /// Returns the limit of all responses together.
    pub(crate) fn limit(&self) -> usize {
        self.lease.pool().limit()
    }

    /// Returns whether the client alone holds more than the pool's limit.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.lease.pool().held_by(self.lease.holder()) > self.limit()
    }

    /// Reserves `bytes` for the next read, if the client has room.
    pub(crate) fn try_reserve(&mut self, bytes: usize) -> bool {
        let wanted = self.used_bytes.saturating_add(bytes);
        let has_room = wanted <= self.lease.bytes().max(ALLOWANCE) || self.lease.try_resize(wanted);
        if !has_room {
            self.lacking_bytes = bytes;
        }
        has_room
    }

    /// Counts records of the response, even beyond the limit, and releases the rest of the reservation.
    pub(crate) fn add(&mut self, bytes: usize) {
        self.used_bytes += bytes;
        self.release_unused();
    }

    pub(crate) fn release_unused(&mut self) {
        self.lease.resize(self.used_bytes);
    }

    pub(crate) fn is_lacking(&self) -> bool {
        self.lacking_bytes > 0
    }

    /// Waits for the reservation that has failed, and returns whether it came in time. The response must have no
    /// records yet, so that requests do not wait for each other's memory.
    pub(crate) async fn wait(&mut self, deadline: Instant) -> bool {
        self.used_bytes = 0;
        self.release_unused();
        let leasing = self.lease.pool().lease(self.lease.holder(), std::mem::take(&mut self.lacking_bytes));
        let Ok(lease) = Box::pin(timeout_at(deadline, leasing)).await else { return false };
        self.lease = lease;
        true
    }

    /// A reply with a charge is never refused, which would cost its records a delivery.
    pub(crate) fn into_charge(self) -> Charge {
        self.lease.into()
    }
}
