//! Reports the settings, secrets and annotations in the metadata that this node cannot use or protect.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_admin::doctor::retention::{self, Synonym};
use goatq_auth::access_keys::AccessKey;
use goatq_auth::keyring::KEYS;
use goatq_auth::owners::Owner;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_config::{LiveConfig, table};
use goatq_metadata::decide::unreadable_annotations;
use goatq_metadata::image::{ConfigResource, MetadataImage};
use goatq_runtime::telemetry::health::Problem;
use goatq_sqs::unreadable_move_tasks;

use super::start::StartupContext;

/// The least time between two checks, each of which reads all topics and annotations.
const INTERVAL: Duration = Duration::from_secs(5);

/// Checks now, and after the metadata has changed.
pub(super) fn watch(starting: &StartupContext, applied: &AppliedMetadata) {
    let health = starting.health.clone();
    let config = starting.config.clone();
    let offload = starting.offload;
    let mut images = applied.watch();
    let checks = async move {
        loop {
            let image = images.borrow_and_update().clone();
            let config = config.clone();
            health.set_problems("settings", offload.run(move || problems(&config, &image)).await);
            tokio::time::sleep(INTERVAL).await;
            if images.changed().await.is_err() {
                return;
            }
        }
    };
    starting.spawn_until_cancelled(checks);
}

/// Logs a retention in the file that a shorter cluster-wide one overrides. The node's health is not affected.
pub(super) fn warn_of_overridden_retention(node_id: i32, config: &LiveConfig) {
    for key in retention::KEYS.into_iter().filter_map(table::broker_key) {
        let finding = config.with_layers(|layers| {
            let values = layers.synonyms(key).into_iter();
            let synonyms = values.map(|it| Synonym { name: it.name, value: it.value, source: it.source as i8 });
            retention::overridden(node_id, synonyms)
        });
        if let Some(finding) = finding {
            tracing::warn!("{}. {}", finding.summary, finding.remedy);
        }
    }
}

fn problems(config: &LiveConfig, image: &MetadataImage) -> Vec<Problem> {
    let mut texts = Vec::new();
    for (name, reason) in config.unusable() {
        texts.push(format!(
            "the dynamic config {name} is not in effect: {reason}. Correct that and restart the node, or set or delete \
             the config with `goatq cluster config`"
        ));
    }
    let none = BTreeMap::new();
    let is_unknown =
        |name: &&str| !config.knows_retention(image.config(&ConfigResource::topic(*name)).unwrap_or(&none));
    let topics: Vec<_> = image.topics.iter().map(|topic| &*topic.name).filter(is_unknown).map(str::to_owned).collect();
    texts.extend(counted(
        &topics,
        "topic(s) keep all records, because a config of their retention or compaction is unusable",
        "Set that config again",
    ));
    texts.extend(counted(
        &AccessKey::unusable(image, config.keyring()),
        "access key(s) cannot be read",
        &format!("Add the key that encrypted them to {KEYS}, or revoke them"),
    ));
    texts.extend(counted(
        &[unreadable_annotations(image), Owner::unreadable(image), unreadable_move_tasks(image)].concat(),
        "annotation(s) in the metadata cannot be read",
        "Run the release that wrote them; see docs/internals/controller.md",
    ));
    texts.into_iter().map(Problem::degraded).collect()
}

fn counted(names: &[String], what: &str, remedy: &str) -> Option<String> {
    names.first().map(|first| format!("{} {what}, such as {first}. {remedy}", names.len()))
}
