//! Refuses a queue's dead-letter topic whose name the brokers would not write to, which would leave failed jobs stuck.
//!
//! Kafka checks the name only when it writes, and so does goatQ for a plain share group. Restores and mirrors do not
//! come this way.

use goatq_config::queue::{DeadLetterPolicy, GroupQueue};
use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::RequestContext;

/// Returns the dead-letter topic of a group that has a setting which Kafka lacks.
fn topic_of(queue: &GroupQueue) -> Option<String> {
    let mut others = queue.clone();
    let topic = others.dead_letters.take()?.topic;
    (!others.is_plain()).then_some(topic)
}

/// A queue that already has such a topic can still change its other settings.
pub(super) fn check(
    cx: &RequestContext,
    group: &str,
    before: &GroupQueue,
    after: &GroupQueue,
) -> Result<(), WireError> {
    let Some(topic) = topic_of(after) else { return Ok(()) };
    let policy = cx.node.config.with_layers(DeadLetterPolicy::build);
    if topic_of(before).as_ref() == Some(&topic) || policy.allows_name(&cx.node.image(), &topic) {
        return Ok(());
    }
    let prefix = policy.name_prefix;
    let message = format!(
        "Topic {topic} cannot get dead letters: the name of a dead-letter topic must start with {prefix:?} \
         (errors.deadletterqueue.topic.name.prefix). Use a name such as {prefix}{group}."
    );
    Err((ErrorCode::InvalidConfig, message.into()))
}
