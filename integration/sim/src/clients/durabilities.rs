//! Changes live topics, and the cluster's default, between `fsync`, `fsync-majority` and the derived default. It also
//! changes what that default follows: the minimum ISR and the format level.

use goatq_metadata::format::{FORMAT_FEATURE, LATEST_FORMAT_LEVEL};
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::update_features::FeatureUpdateKey;
use goatq_protocol::message::{IncrementalAlterConfigsRequest, UpdateFeaturesRequest};
use goatq_traffic::client::Client;
use goatq_traffic::{Shared, random_sleep};
use rand::RngExt;
use rand::rngs::StdRng;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// `None` deletes the config.
const VALUES: [Option<&str>; 5] = [Some("fsync-majority"), Some("fsync-majority"), Some("fsync"), None, None];
/// The files say 2. With 1, no durability survives the faults of a run.
const MINIMUMS: [Option<&str>; 4] = [Some("3"), Some("2"), None, None];
const UPGRADE: i8 = 1;

/// Runs until the faults end. The topics need not exist.
pub(crate) async fn change(shared: &Shared, topics: &[&str], rng: StdRng) {
    let mut client = Client::once_ready(shared, rng).await;
    while !shared.draining() {
        let topic = topics.get(client.rng.random_range(0..=topics.len())).copied();
        let name = topic.unwrap_or("the cluster");
        let node = client.random_node();
        let event = match client.rng.random_range(0..10) {
            0 => format!("raise the format level: {}", raise_level(&mut client, node).await),
            1..=3 => {
                let value = MINIMUMS[client.rng.random_range(0..MINIMUMS.len())];
                let is_changed = alter(&mut client, node, topic, "min.insync.replicas", value).await;
                format!("set the minimum ISR of {name} to {value:?}: {is_changed}")
            }
            _ => {
                let value = VALUES[client.rng.random_range(0..VALUES.len())];
                format!("set the durability of {name} to {value:?}: {}", set(&mut client, node, topic, value).await)
            }
        };
        shared.history.borrow_mut().trace.note(shared.now(), format_args!("{event}"));
        random_sleep(&mut client.rng, 800).await;
    }
}

pub(crate) async fn raise_level(client: &mut Client, node: i32) -> bool {
    let update = FeatureUpdateKey {
        feature: FORMAT_FEATURE.into(),
        max_version_level: LATEST_FORMAT_LEVEL,
        upgrade_type: UPGRADE,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { timeout_ms: 1_000, feature_updates: vec![update], validate_only: false };
    client.request(node, &request, 2).await.is_ok_and(|response| response.error_code == 0)
}

/// Sets the durability of a topic, or else the cluster's default. Returns whether that was acknowledged.
pub(crate) async fn set(client: &mut Client, node: i32, topic: Option<&str>, value: Option<&str>) -> bool {
    alter(client, node, topic, if topic.is_some() { "durability" } else { "log.durability" }, value).await
}

/// Like [`set`], for any config.
pub(crate) async fn alter(
    client: &mut Client,
    node: i32,
    topic: Option<&str>,
    name: &str,
    value: Option<&str>,
) -> bool {
    let config = AlterableConfig {
        name: name.into(),
        config_operation: i8::from(value.is_none()),
        value: value.map(Into::into),
    };
    let resource = AlterConfigsResource {
        resource_type: if topic.is_some() { TOPIC } else { BROKER },
        resource_name: topic.unwrap_or_default().into(),
        configs: vec![config],
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let response = client.request(node, &request, 1).await;
    response.is_ok_and(|response| response.responses.iter().all(|resource| resource.error_code == 0))
}
