//! Method names of earlier releases, kept so that programs written against them still compile.

use std::sync::Arc;
use std::time::Duration;

use goatq_protocol::ApiKey;

use crate::runtime::purgatory::watch::{Watch, Watched};
use crate::runtime::purgatory::{OffsetGate, Purgatory};
use crate::runtime::throttle::Throttle;
use crate::telemetry::metrics::requests::RequestMetrics;

#[doc(hidden)]
impl Purgatory {
    pub fn places(&self) -> usize {
        self.watchers()
    }

    pub fn taken(&self) -> u64 {
        self.total_registered()
    }
}

#[doc(hidden)]
impl Watch {
    pub fn place(&mut self, tag: u64, gate: &Arc<OffsetGate>, target: i64, purgatory: &Arc<Purgatory>) -> Watched {
        self.register(tag, gate, target, purgatory)
    }

    pub fn places(&self) -> usize {
        self.watchers()
    }
}

#[doc(hidden)]
impl Throttle {
    pub fn rest(&self, now: Duration) -> Duration {
        self.throttle_time(now)
    }
}

#[doc(hidden)]
impl RequestMetrics {
    pub fn answered(&self, key: ApiKey, version: i16, local: Duration, remote: Duration) {
        self.record_completed(key, version, local, remote)
    }
}
