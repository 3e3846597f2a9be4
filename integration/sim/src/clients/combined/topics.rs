//! Creates the run's topics, and deletes and undeletes them while the other clients use them.

use std::time::Duration;

use goatq_protocol::message::DeleteTopicsRequest;
use goatq_protocol::{ErrorCode, Uuid};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::Ledger;
use super::table::TABLE;
use crate::clients::churn::describe;
use crate::clients::undeleter::UndeleteRequest;
use goatq_traffic::client::Client;
use goatq_traffic::{LOAD, PARTITIONS, TXN_TOPIC, creator, random_sleep};

/// After the faults, a delayed request arrives or is dropped within this time.
const MAX_REQUEST_DELAY: Duration = Duration::from_secs(3);

/// Creates the topics, except the queue's.
pub(crate) async fn create(ledger: &Ledger) {
    let (shared, mut client) = (&ledger.shared, Client::new(&ledger.shared, StdRng::seed_from_u64(ledger.shared.seed)));
    for topic in [LOAD, TXN_TOPIC] {
        creator::create(shared, &mut client, (topic, &shared.config.load_configs), PARTITIONS).await;
    }
    if ledger.topics().iter().any(|topic| topic == TABLE) {
        let configs = [
            ("cleanup.policy", "compact".to_owned()),
            ("min.cleanable.dirty.ratio", "0".to_owned()),
            ("segment.ms", "300".to_owned()),
            ("delete.retention.ms", if client.rng.random() { "1000" } else { "86400000" }.to_owned()),
        ];
        creator::create(shared, &mut client, (TABLE, &configs), 1).await;
    }
}

pub(crate) async fn delete_and_undelete(ledger: &Ledger) {
    let (mut client, mut topics) = (ledger.client(3).await, Vec::new());
    for name in ledger.topics() {
        let id = loop {
            match describe(&mut client, &name).await {
                Some(topic) => break topic.topic_id,
                None => random_sleep(&mut client.rng, 200).await,
            }
        };
        topics.push((name, id));
    }
    while let Some((name, id)) = topics.choose(&mut client.rng).filter(|_| !ledger.shared.draining()) {
        random_sleep(&mut client.rng, 3_000).await;
        let topic_names = vec![name.as_str().into()];
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 1_000, ..Default::default() };
        let node = client.random_node();
        let response = client.request(node, &request, 5).await;
        ledger.note(format_args!("delete {name}: {response:?}"));
        random_sleep(&mut client.rng, 1_500).await;
        undelete(ledger, &mut client, name, *id).await;
    }
    tokio::time::sleep(MAX_REQUEST_DELAY).await;
    for (name, id) in &topics {
        undelete(ledger, &mut client, name, *id).await;
    }
}

/// Retries until the topic is not deleted. It forces the undelete, because the final checks find any loss.
async fn undelete(ledger: &Ledger, client: &mut Client, name: &str, topic_id: Uuid) {
    let request = UndeleteRequest { operation: 1, topic_id, name: name.into(), force: true };
    creator::retry_until(client, &request, 10_003, |node, response| {
        ledger.note(format_args!("undelete {name} at {node}: {response:?}"));
        let code = response.and_then(|response| ErrorCode::from_code(response.error_code));
        matches!(code, Some(ErrorCode::None | ErrorCode::ResourceNotFound))
    })
    .await;
}
