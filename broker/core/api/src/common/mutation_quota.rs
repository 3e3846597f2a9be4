//! Applies `controller_mutation_rate` to a request that creates or deletes partitions (KIP-599).
//!
//! Kafka meters on the active controller. Here each broker meters the requests it receives, like other quotas.

use std::collections::BTreeMap;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::{ApiKey, ErrorCode};

use super::submit::WireError;
use crate::RequestContext;

/// The mutations of one request.
pub(crate) struct MutationQuota<'a> {
    cx: &'a RequestContext,
    key: ApiKey,
    /// Whether the client knows THROTTLING_QUOTA_EXCEEDED. Older clients are only delayed.
    is_strict: bool,
    has_rejected: bool,
    charged: BTreeMap<ByteString, f64>,
}

impl<'a> MutationQuota<'a> {
    pub(crate) fn new(cx: &'a RequestContext, key: ApiKey, is_strict: bool) -> Self {
        Self { cx, key, is_strict, has_rejected: false, charged: BTreeMap::new() }
    }

    fn record(&self, partitions: f64, may_reject: bool) -> Option<Duration> {
        let node = &self.cx.node;
        node.quotas.record_mutations(self.cx.quota_client(), partitions, may_reject, node.clock.monotonic())
    }

    /// Charges for the partitions that a topic would gain or lose, unless the quota is already exceeded.
    pub(crate) fn charge(&mut self, topic: &ByteString, partitions: usize) -> Result<(), WireError> {
        if self.record(partitions as f64, self.is_strict && partitions > 0).is_none() {
            self.has_rejected = true;
            return Err((ErrorCode::ThrottlingQuotaExceeded, "The controller mutation quota is exceeded.".into()));
        }
        self.charged.insert(topic.clone(), partitions as f64);
        Ok(())
    }

    /// Refunds the topics that failed, given each topic's error code. Returns `throttle_time_ms`.
    pub(crate) fn finish<'b>(mut self, results: impl Iterator<Item = (&'b ByteString, i16)>) -> i32 {
        let failed = results.filter(|(_, code)| *code != 0 && *code != ErrorCode::RequestTimedOut.code());
        let refund: f64 = failed.filter_map(|(topic, _)| self.charged.remove(topic)).sum();
        let time = self.record(-refund, false).filter(|_| self.has_rejected || !self.is_strict);
        self.cx.throttle(self.key, time.unwrap_or_default())
    }
}
