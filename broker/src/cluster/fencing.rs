//! What a broker does while it is fenced.

use std::sync::Arc;
use std::time::Duration;

use goatq_controller::Controller;

use super::metadata::applied::AppliedMetadata;
use crate::telemetry::health::{Health, Problem};

/// How often the health output is refreshed.
const INTERVAL: Duration = Duration::from_millis(500);

/// Whether the controller has fenced this broker, although its own metadata does not say so. Other brokers then lead
/// its partitions, and records that it accepts would be truncated.
pub(crate) fn is_fenced_unaware(node_id: i32, controller: &Controller, applied: &AppliedMetadata) -> bool {
    controller.fenced_at().is_some_and(|index| {
        let image = applied.image();
        image.applied_index < index && image.brokers.may_lead(node_id)
    })
}

/// Keeps a fenced broker from reporting that it is ready. Runs until dropped.
pub(crate) async fn report(node_id: i32, controller: Controller, applied: AppliedMetadata, health: Arc<Health>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let is_fenced = applied.image().brokers.get(node_id).is_some_and(|broker| broker.fenced)
            || is_fenced_unaware(node_id, &controller, &applied);
        let problem = (is_fenced && health.is_serving()).then(|| Problem {
            text: format!("node {node_id} is fenced, and leads no partition until it is well"),
            blocks_readiness: true,
        });
        health.set_problems("replication", Vec::from_iter(problem));
    }
}
