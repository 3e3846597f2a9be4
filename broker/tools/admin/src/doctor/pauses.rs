//! Finds the paused queues among the groups whose configs the user may describe.
//!
//! Nodes do not report a pause among their problems, because it does not make them unhealthy.

use goatq_config::queue::pause::{self, PAUSED};
use goatq_metadata::image::ConfigKind;
use goatq_protocol::message::ListConfigResourcesRequest;

use super::{Finding, Severity};
use crate::configs::{MAX_TOPICS_PER_REQUEST, Resource, describe_request, entries, value_of};
use crate::plan::configs::is_on;
use crate::queue_setup::configs::if_allowed;
use crate::{Admin, Result, Target};

pub(super) const CHECK: &str = "queues";

pub(super) async fn check(admin: &Admin) -> Result<Vec<Finding>> {
    if pause::require_level(admin.format_levels().await?.0).is_err() {
        return Ok(Vec::new());
    }
    let request = ListConfigResourcesRequest { resource_types: vec![ConfigKind::Group.id()] };
    let listed = admin.send(Target::Any, &request, 1).await?;
    crate::check(listed.error_code, None).map_err(|error| error.needing("DescribeConfigs"))?;
    let groups = Vec::from_iter(listed.config_resources.iter().map(|it| Resource::Group(it.resource_name.to_string())));
    let mut paused = Vec::new();
    for groups in groups.chunks(MAX_TOPICS_PER_REQUEST) {
        for result in admin.send(Target::Any, &describe_request(groups, &[PAUSED]), 4).await?.results {
            let configs = if_allowed(entries(&result))?.unwrap_or_default();
            if is_on(value_of(&configs, PAUSED)) {
                paused.push(result.resource_name);
            }
        }
    }
    let remedy = "Run `goatq queue resume QUEUE` when its workers may go on.";
    Ok(Vec::from_iter(Finding::new(Severity::Warning, CHECK, "queues are paused", remedy).affecting(paused.iter())))
}
