//! Method names of earlier releases, kept so that programs written against them still compile.

use std::sync::Arc;
use std::time::Duration;

use goatq_protocol::ApiKey;

use crate::purgatory::watch::{Watch, Watched};
use crate::purgatory::{OffsetGate, Purgatory};
use crate::telemetry::metrics::requests::RequestMetrics;
use crate::throttle::Throttle;

impl Purgatory {
    #[deprecated(note = "use `watchers`")]
    pub fn places(&self) -> usize {
        self.watchers()
    }

    #[deprecated(note = "use `total_registered`")]
    pub fn taken(&self) -> u64 {
        self.total_registered()
    }
}

impl Watch {
    #[deprecated(note = "use `register`")]
    pub fn place(&mut self, tag: u64, gate: &Arc<OffsetGate>, target: i64, purgatory: &Arc<Purgatory>) -> Watched {
        self.register(tag, gate, target, purgatory)
    }

    #[deprecated(note = "use `watchers`")]
    pub fn places(&self) -> usize {
        self.watchers()
    }
}

impl Throttle {
    #[deprecated(note = "use `throttle_time`")]
    pub fn rest(&self, now: Duration) -> Duration {
        self.throttle_time(now)
    }
}

impl RequestMetrics {
    #[deprecated(note = "use `record_completed`")]
    pub fn answered(&self, key: ApiKey, version: i16, local: Duration, remote: Duration) {
        self.record_completed(key, version, local, remote)
    }
}
