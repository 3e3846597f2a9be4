//! How long the locks that many threads share have been held.

use std::fmt;

use goatq_auth::quotas::METERS_HOLD_TIME;
use goatq_partition::fetch::SESSIONS_HOLD_TIME;
use goatq_runtime::telemetry::metrics::encode::Metric;
use goatq_storage::commit::group_commit::QUEUE_HOLD_TIME;
use prometheus_client::encoding::DescriptorEncoder;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let help = "Time for which a kind of lock was held, over all its shards. Estimated from samples.";
    let mut metric = Metric::counter(encoder, "goatq_lock_hold_seconds", help)?;
    [("commit_queue", &QUEUE_HOLD_TIME), ("fetch_sessions", &SESSIONS_HOLD_TIME), ("quota_meters", &METERS_HOLD_TIME)]
        .into_iter()
        .try_for_each(|(lock, held)| metric.seconds(&[("lock", lock)], held.total()))
}
