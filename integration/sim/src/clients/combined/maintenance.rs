//! Puts changing brokers into maintenance, and finally leaves one there.

use goatq_protocol::message::IncrementalAlterConfigsRequest;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use rand::seq::IndexedRandom;

use super::Ledger;
use goatq_traffic::client::Client;
use goatq_traffic::{creator, random_sleep};

/// The broker that stays in maintenance.
pub(crate) const LAST: i32 = 2;
const CHOICES: [&str; 6] = ["", "1", "2", "3", "1,3", "1,2,3"];

pub(crate) async fn run(ledger: &Ledger) {
    let mut client = ledger.client(9).await;
    while let Some(ids) = CHOICES.choose(&mut client.rng).filter(|_| !ledger.shared.draining()) {
        let node = client.random_node();
        let response = client.request(node, &request(ids), 1).await.ok();
        let code = response.and_then(|response| Some(response.responses.first()?.error_code));
        ledger.note(format_args!("maintenance of {ids:?}: {code:?}"));
        random_sleep(&mut client.rng, 2_000).await;
    }
    set(&mut client, &LAST.to_string()).await;
}

/// Retries until these brokers, and no others, are in maintenance.
pub(crate) async fn set(client: &mut Client, ids: &str) {
    creator::retry_until(client, &request(ids), 1, |_, response| {
        response.is_some_and(|response| response.responses.iter().all(|resource| resource.error_code == 0))
    })
    .await;
}

pub(crate) fn request(ids: &str) -> IncrementalAlterConfigsRequest {
    let config = AlterableConfig { name: "balancer.maintenance".into(), config_operation: 0, value: Some(ids.into()) };
    let resource = AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs: vec![config] };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}
