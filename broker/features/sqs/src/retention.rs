//! The retention of a queue's topic follows its `MessageRetentionPeriod`. It only ever deletes finished messages.

use goatq_metadata::image::{AclOperation, ConfigResource, ResourceType};
use goatq_runtime::telemetry::log_limiter::log_limited;

use crate::attributes::{Changes, TTL, set, to_configs};
use crate::call::Call;
use crate::error::Result;
use crate::queue::Queue;

pub(crate) fn period_ms(changes: &Changes) -> Option<i64> {
    changes.get(TTL)?.as_ref()?.parse().ok()
}

/// Returns the topic's configs for a period, unless the broker's defaults are shorter. Retention deletes whole segments.
pub(crate) fn topic_configs(call: &Call, period_ms: i64) -> Changes {
    let defaults = call.sqs.node.config.topic(None);
    let shortened = |key, default_ms: i64| set(key, if default_ms < 0 { period_ms } else { period_ms.min(default_ms) });
    [shortened("retention.ms", defaults.log.retention_ms), shortened("segment.ms", defaults.log.segment_ms)].into()
}

/// Applies a new period to a topic whose configs match the old one.
pub(crate) async fn follow(call: &Call, queue: &Queue, changes: &Changes) -> Result<()> {
    let (Some(old_ms), Some(new_ms)) = (queue.group.ttl_ms, period_ms(changes)) else { return Ok(()) };
    let node = &call.sqs.node;
    let topic = ConfigResource::topic(&*queue.topic);
    let is_own = queue.sqs.created_ms.is_some() && queue.topic == queue.name;
    let follows =
        topic_configs(call, old_ms).iter().all(|(key, ms)| node.image().configs.value(&topic, key) == ms.as_deref());
    if old_ms == new_ms || !is_own || !follows {
        return Ok(());
    }
    if !call.user.is_authorized(AclOperation::AlterConfigs, ResourceType::Topic, &queue.topic) {
        log_limited!(node.log_limiter, warn, topic = %queue.topic, "a queue's topic keeps its retention.ms, because the user who changed MessageRetentionPeriod lacks AlterConfigs on it");
        return Ok(());
    }
    call.alter(topic, to_configs(&topic_configs(call, new_ms))).await
}
