//! Reassigns the load topic's replicas and runs elections, then restores the original replicas at the end.

use std::rc::Rc;

use goatq_protocol::message::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use goatq_protocol::message::elect_leaders::ElectLeadersRequest;
use rand::RngExt;
use rand::seq::SliceRandom;

use super::client::Client;
use super::{LOAD, PARTITIONS, Shared, Task, random_sleep};

const REASSIGN: i16 = 1;
const ELECT_LEADERS: i16 = 2;
/// `min.insync.replicas`.
const MIN_REPLICAS: usize = 2;

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::once_ready(&shared, task.rng).await;
    while !shared.draining() {
        random_sleep(&mut client.rng, 2_500).await;
        if client.rng.random_bool(0.5) {
            elect(&shared, &mut client).await;
        } else {
            let partition = client.rng.random_range(0..PARTITIONS);
            let replicas = random_replicas(&shared, &mut client);
            reassign(&shared, &mut client, (LOAD, partition), replicas).await;
        }
    }
    for partition in 0..PARTITIONS {
        while !reassign(&shared, &mut client, (LOAD, partition), shared.config.nodes.clone()).await {
            random_sleep(&mut client.rng, 200).await;
        }
    }
}

/// Picks `min.insync.replicas` random nodes, or one more.
fn random_replicas(shared: &Shared, client: &mut Client) -> Vec<i32> {
    let mut nodes = shared.config.nodes.clone();
    nodes.extend(shared.config.newcomer.filter(|_| shared.joined.get()));
    nodes.shuffle(&mut client.rng);
    nodes.truncate(client.rng.random_range(MIN_REPLICAS..=MIN_REPLICAS + 1));
    nodes
}

/// Requests preferred leader elections.
async fn elect(shared: &Shared, client: &mut Client) {
    let request = ElectLeadersRequest { timeout_ms: 1_000, ..ElectLeadersRequest::default() };
    let node = client.random_node();
    let response = client.request(node, &request, ELECT_LEADERS).await;
    let code = response.ok().map(|response| response.error_code);
    shared.history.borrow_mut().trace.note(shared.now(), format_args!("elect at {node}: {code:?}"));
}

/// Requests a reassignment and returns whether it was accepted.
pub async fn reassign(
    shared: &Shared,
    client: &mut Client,
    (name, partition): (&str, i32),
    replicas: Vec<i32>,
) -> bool {
    let part = ReassignablePartition { partition_index: partition, replicas: Some(replicas.clone()) };
    let topic = ReassignableTopic { name: name.into(), partitions: vec![part] };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 1_000,
        topics: vec![topic],
        ..AlterPartitionReassignmentsRequest::default()
    };
    let node = client.random_node();
    let response = client.request(node, &request, REASSIGN).await.ok().filter(|response| response.error_code == 0);
    let response = response.and_then(|response| response.responses.into_iter().next()?.partitions.into_iter().next());
    let code = response.map(|response| response.error_code);
    let mut history = shared.history.borrow_mut();
    history.trace.note(shared.now(), format_args!("move {name}-{partition} to {replicas:?} at {node}: {code:?}"));
    code == Some(0)
}
