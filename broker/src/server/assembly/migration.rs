//! Holds back a node whose cluster is below the lowest format level that it serves, and tells the operator why.
//!
//! [`goatq_controller::migration`] has the rules.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use goatq_config::queue::GroupQueue;
use goatq_controller::Controller;
use goatq_controller::migration::{Obstacle, Obstacles};
use goatq_metadata::format::{Gate, MIN_FORMAT_LEVEL};
use goatq_metadata::image::{ConfigKind, MetadataImage};
use goatq_runtime::telemetry::health::{FORMAT_CHECK, Health, Problem};

use super::error::StartError;
use super::start::StartupContext;

/// A wait is reported after this long. Nodes that start together need no operator.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// Waits until this node may serve. Returns `false` if it was told to stop meanwhile.
///
/// `local_image` is the metadata on this node's disk. Nothing here opens a partition or registers the broker.
pub(super) async fn wait(
    starting: &StartupContext,
    controller: &Controller,
    local_image: &MetadataImage,
) -> Result<bool, StartError> {
    let level = local_image.features.format_level();
    if level >= MIN_FORMAT_LEVEL {
        return Ok(true);
    }
    let lost_voters = starting.config.current().quorum.lost_voters.clone();
    starting.spawn_until_cancelled(report_wait(controller.clone(), starting.health.clone(), lost_voters));
    let has_old_data = local_image.needs_migration();
    if has_old_data {
        starting.enter("format migration");
        tracing::info!(
            "this node's data is at format level {level}, and this release serves only at level {MIN_FORMAT_LEVEL} or \
             higher. The cluster raises its level once all voters and all running brokers have this release. That \
             cannot be undone"
        );
    } else if !starting.config.current().quorum.is_broker {
        // A new controller serves before its quorum has formed.
        return Ok(true);
    }
    let migrated = async {
        controller.joined().await?;
        controller.until_migrated().await;
        Ok::<_, StartError>(())
    };
    tokio::select! {
        biased;
        migrated = migrated => migrated?,
        refusal = controller.refused() => return Err(refusal.into()),
        () = starting.stop.cancelled() => return Ok(false),
    }
    if has_old_data {
        log_result(level, &controller.image());
    }
    Ok(true)
}

async fn report_wait(controller: Controller, health: Arc<Health>, lost_voters: BTreeSet<i32>) {
    let mut obstacles = controller.migration_obstacles();
    let report = async {
        loop {
            tokio::time::sleep(REPORT_DELAY).await;
            let level = controller.image().features.format_level();
            let voters = Vec::from_iter(controller.status().voters.into_keys().filter(|id| !lost_voters.contains(id)));
            let majority = controller.status().voters.len() / 2 + 1;
            let text = obstacles.borrow_and_update().as_ref().map(|obstacles| {
                let responding = voters.iter().filter(|id| obstacles.get(id) != Some(&Obstacle::SilentVoter));
                describe(level, obstacles, responding.count() >= majority)
            });
            health
                .set_problems(FORMAT_CHECK, Vec::from_iter(text.map(|text| Problem { text, blocks_readiness: true })));
        }
    };
    tokio::select! {
        biased;
        () = controller.until_migrated() => {}
        () = report => {}
    }
    health.set_problems(FORMAT_CHECK, Vec::new());
}

fn describe(level: i16, obstacles: &Obstacles, has_majority: bool) -> String {
    let nodes = |wanted: Obstacle| {
        let ids = obstacles.iter().filter(|(_, obstacle)| **obstacle == wanted).map(|(id, _)| id.to_string());
        Some(ids.collect::<Vec<_>>().join(",")).filter(|ids| !ids.is_empty())
    };
    let mut text =
        format!("the cluster is at format level {level}, and this node serves only at {MIN_FORMAT_LEVEL} or higher.");
    if let Some(ids) = nodes(Obstacle::EarlierRelease) {
        let _ = write!(
            text,
            " It waits for the nodes that run an earlier release: {ids}. Do not continue a rolling upgrade. Either \
             return this node to its former release, or stop all nodes and start them with this one."
        );
    }
    if let Some(ids) = nodes(Obstacle::SilentVoter) {
        let _ = write!(text, " It waits for the voters that do not respond: {ids}. Start them with this release.");
        if has_majority {
            let _ =
                write!(text, " If they are gone for good, restart this node with format.migration.lost.voters={ids}.");
        }
    }
    if let Some(ids) = nodes(Obstacle::SilentBroker) {
        let _ = write!(text, " It waits one session timeout for the other nodes that do not respond: {ids}.");
    }
    if obstacles.is_empty() {
        text += " It waits for an active controller to raise the level.";
    }
    if !has_majority {
        text += " If half of the voters or more are gone for good, run `goatq cluster recover`.";
    }
    text
}

fn log_result(former_level: i16, image: &MetadataImage) {
    let level = image.features.format_level();
    tracing::info!(
        "the cluster has raised its format level from {former_level} to {level}. That cannot be undone: no node may \
         return to a release that lacks this level"
    );
    if former_level >= Gate::KeptJobs.level() {
        return;
    }
    for (group, configs) in image.configs.of_kind(ConfigKind::Group) {
        if !GroupQueue::build(configs).is_plain() {
            tracing::warn!(
                queue = group.name,
                "this queue now keeps its unfinished jobs, however old they are. If nobody reads it, delete it with \
                 `goatq queue delete`"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_names_each_node_with_its_remedy() {
        let obstacles = [(1, Obstacle::EarlierRelease), (2, Obstacle::SilentVoter), (4, Obstacle::EarlierRelease)];
        let text = describe(3, &obstacles.into(), true);
        for part in ["level 3", "earlier release: 1,4.", "former release", "stop all nodes", "lost.voters=2."] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn only_a_lost_majority_calls_for_a_recovery() {
        assert!(!describe(3, &Obstacles::new(), true).contains("recover"));
        let text = describe(3, &[(2, Obstacle::SilentVoter), (3, Obstacle::SilentVoter)].into(), false);
        assert!(text.contains("goatq cluster recover") && !text.contains("lost.voters"), "{text}");
    }
}
