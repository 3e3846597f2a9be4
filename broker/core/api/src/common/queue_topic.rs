//! Keeps `queue.enable` on the topic of a registered queue.
//!
//! goatQ sets it with the queue, so a tool that removes undeclared configs would let retention delete waiting jobs.

use goatq_config::queue::registry;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::RequestContext;

const ENABLE: &str = "queue.enable";

/// Checks changes to a resource's configs. With `replaces`, the configs that they do not name return to their defaults.
pub(crate) fn check(
    cx: &RequestContext,
    target: &ConfigResource,
    changes: &[ConfigChange],
    replaces: bool,
) -> Result<(), WireError> {
    let change = changes.iter().find(|change| change.key == ENABLE);
    let removes = change.map_or(replaces, |change| change.operation == ConfigOperation::Delete);
    if target.kind != ConfigKind::Topic || !removes {
        return Ok(());
    }
    let image = cx.node.image();
    let name = target.name.as_str();
    let is_enabled = image.configs.value(target, ENABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    if !is_enabled || registry::all(&image).all(|(_, topic)| topic != name) {
        return Ok(());
    }
    let message = format!(
        "A queue reads topic {name}, and without {ENABLE}=true retention would delete its waiting jobs. Declare the \
         configs that `goatq topic describe {name}` shows in the tool that manages the topic, or set {ENABLE}=false."
    );
    Err((ErrorCode::PolicyViolation, message.into()))
}
