//! Changes live topics, and the cluster's default, between `fsync` and `fsync-majority`.

use goatq_protocol::message::IncrementalAlterConfigsRequest;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_traffic::client::Client;
use goatq_traffic::{Shared, random_sleep};
use rand::RngExt;
use rand::rngs::StdRng;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// `None` deletes the config.
const VALUES: [Option<&str>; 4] = [Some("fsync-majority"), Some("fsync-majority"), Some("fsync"), None];

/// Runs until the faults end. The topics need not exist.
pub(crate) async fn change(shared: &Shared, topics: &[&str], rng: StdRng) {
    let mut client = Client::once_ready(shared, rng).await;
    while !shared.draining() {
        let topic = topics.get(client.rng.random_range(0..=topics.len())).copied();
        let value = VALUES[client.rng.random_range(0..VALUES.len())];
        let node = client.random_node();
        let is_changed = set(&mut client, node, topic, value).await;
        let name = topic.unwrap_or("the cluster");
        let event = format!("set the durability of {name} to {value:?}: {is_changed}");
        shared.history.borrow_mut().trace.note(shared.now(), format_args!("{event}"));
        random_sleep(&mut client.rng, 800).await;
    }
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
