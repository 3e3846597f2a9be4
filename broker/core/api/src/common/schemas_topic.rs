//! Keeps retention away from the schema registry's topic.

use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::RequestContext;

const POLICY: &str = "cleanup.policy";
const REFUSAL: &str =
    "This topic needs cleanup.policy=compact, because retention would delete the only copy of the schemas.";

/// Checks changes to a resource's configs. With `replaces`, the configs that they do not name return to their defaults.
pub(crate) async fn check(
    cx: &RequestContext,
    target: &ConfigResource,
    changes: &[ConfigChange],
    replaces: bool,
) -> Result<(), WireError> {
    let keeps_records = changes.iter().find(|change| change.key == POLICY).map_or(!replaces, |change| {
        let names = |policy| change.value.as_deref().is_some_and(|policies| policies.contains(policy));
        match change.operation {
            ConfigOperation::Set => names("compact") && !names("delete"),
            ConfigOperation::Append => !names("delete"),
            ConfigOperation::Subtract => !names("compact"),
            ConfigOperation::Delete => false,
        }
    });
    if !keeps_records && target.kind == ConfigKind::Topic && cx.node.schemas.needs_topic(&target.name).await {
        return Err((ErrorCode::PolicyViolation, REFUSAL.into()));
    }
    Ok(())
}
