//! Applies `consumer_byte_rate` to a fetch, from the moment at which its records are chosen.

use goatq_partition::fetch::planner::Isolation;
use goatq_protocol::ApiKey;

use super::read::{FetchOperation, Target};
use crate::RequestContext;

/// The part of a quota that a fetch holds while it loads its records.
pub(super) struct QuotaHold<'a> {
    cx: &'a RequestContext,
    bytes: u64,
    pub(super) has_backlog: bool,
}

impl Drop for QuotaHold<'_> {
    fn drop(&mut self) {
        let node = &self.cx.node;
        node.quotas.release_fetch(self.cx.quota_client(), self.bytes, node.clock.monotonic());
    }
}

impl Target {
    /// The size of a read from the disk or the object store is not known yet. A reader that keeps up needs neither.
    fn has_backlog(&self, isolation: Isolation) -> bool {
        let (Ok(partition), Ok(read)) = (&self.partition, &self.read) else { return false };
        self.leaves_records(isolation)
            || read.slice.as_ref().is_some_and(|slice| slice.in_memory().is_none())
            || self.start.offset < partition.local_start_offset()
    }
}

impl<'a> FetchOperation<'a> {
    fn planned_bytes(&self) -> u64 {
        self.targets.iter().flat_map(|target| &target.read).map(|read| read.max_len() as u64).sum()
    }

    /// Leaves all records out of the response if the quota has no room for them. Offsets and errors remain.
    pub(super) fn hold_quota(&mut self) -> Option<QuotaHold<'a>> {
        let cx = self.cx;
        if self.params.follower.is_some() || !cx.node.quotas.are_set() {
            return None;
        }
        let has_backlog = self.targets.iter().any(|target| target.has_backlog(self.params.isolation));
        if has_backlog {
            let allowance = cx.fetch_quota_bytes(true);
            if allowance > 0 && self.planned_bytes() > u64::from(allowance.unsigned_abs()) {
                self.read_again(allowance);
            }
        }
        let mut bytes = self.planned_bytes();
        if !cx.node.quotas.hold_fetch(cx.quota_client(), bytes, has_backlog, cx.node.clock.monotonic()) {
            self.targets.iter_mut().flat_map(|target| &mut target.read).for_each(|read| read.slice = None);
            bytes = 0;
        }
        Some(QuotaHold { cx, bytes, has_backlog })
    }
}

impl RequestContext {
    /// Charges a consumer's response, and returns its `throttle_time_ms`.
    pub(super) fn record_fetch(&self, bytes: u64, has_backlog: bool) -> i32 {
        if !self.node.quotas.are_set() {
            return 0;
        }
        let delay = self.node.quotas.record_fetch(self.quota_client(), bytes, has_backlog, self.node.clock.monotonic());
        self.throttle(ApiKey::Fetch, delay.max(self.request_throttle_time()))
    }
}
