//! Moves replicas between their node's log directories, and coordinators between nodes.

use std::time::Duration;

use goatq_protocol::message::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use goatq_protocol::message::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};
use goatq_protocol::message::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use goatq_traffic::client::Client;
use goatq_traffic::{mover, random_sleep};
use rand::RngExt;
use rand::seq::SliceRandom;
use tokio::time::sleep;

use super::Ledger;
use crate::clients::churn::{self, describe};
use crate::invariants::coordinators::TOPICS as COORDINATOR_TOPICS;
use crate::machine::{DATA, SECOND_DATA};

/// How long a ShareFetch takes without a slow read.
const USUAL_DELIVERY: Duration = Duration::from_millis(50);

/// Prefers leaders, which have the most readers.
pub(crate) async fn move_logs(ledger: &Ledger) {
    let mut client = ledger.client(20).await;
    let mut others = ledger.topics();
    others.extend(COORDINATOR_TOPICS.map(str::to_owned));
    others.extend(["_schemas", crate::clients::queue::DEAD_LETTERS].map(str::to_owned));
    while ledger.is_racing.get() {
        random_sleep(&mut client.rng, 500).await;
        let name = match client.rng.random_range(0..4) {
            0 => churn::QUEUE,
            1 => churn::STREAM,
            _ => &others[client.rng.random_range(0..others.len())],
        };
        let mut partitions = describe(&mut client, name).await.unwrap_or_default().partitions;
        partitions.shuffle(&mut client.rng);
        let Some(partition) = partitions.iter().find(|partition| partition.leader_id > 0) else { continue };
        let node = if client.rng.random_bool(0.8) { partition.leader_id } else { client.random_node() };
        move_log(ledger, &mut client, node, name, partition.partition_index).await;
    }
}

/// Moves the queue's log whenever its worker waits for committed jobs, because the leader is probably reading them.
pub(crate) async fn move_awaited_log(ledger: &Ledger) {
    let mut client = ledger.client(22).await;
    while ledger.is_racing.get() {
        sleep(USUAL_DELIVERY / 2).await;
        if let Some((node, since)) = ledger.waiting_worker.get()
            && ledger.shared.now() > since + USUAL_DELIVERY
        {
            ledger.waiting_worker.set(None);
            move_log(ledger, &mut client, node, churn::QUEUE, 0).await;
        }
    }
}

async fn move_log(ledger: &Ledger, client: &mut Client, node: i32, name: &str, index: i32) {
    let Some(path) = other_dir(client, node, name, index).await else { return };
    let topics = vec![AlterReplicaLogDirTopic { name: name.into(), partitions: vec![index] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] };
    let response = client.request(node, &request, 2).await.ok();
    let code = response.and_then(|response| Some(response.results.first()?.partitions.first()?.error_code));
    ledger.note(format_args!("move {name}-{index} on node {node} to {path}: {code:?}"));
}

/// Returns the log directory that does not have a replica.
async fn other_dir(client: &mut Client, node: i32, topic: &str, index: i32) -> Option<&'static str> {
    let topics = Some(vec![DescribableLogDirTopic { topic: topic.into(), partitions: vec![index] }]);
    let dirs = client.request(node, &DescribeLogDirsRequest { topics }, 2).await.ok()?.results;
    let current =
        dirs.iter().find(|dir| dir.topics.iter().flat_map(|topic| &topic.partitions).any(|log| !log.is_future_key))?;
    Some(if &*current.log_dir == DATA { SECOND_DATA } else { DATA })
}

/// Makes running nodes load a coordinator's log, whose end they may still have in their tail caches.
pub(crate) async fn move_coordinators(ledger: &Ledger) {
    let mut client = ledger.client(21).await;
    loop {
        random_sleep(&mut client.rng, 3_000).await;
        if ledger.shared.draining() {
            return;
        }
        // The offsets topic has the largest batches.
        let topic = COORDINATOR_TOPICS[if client.rng.random() { 0 } else { client.rng.random_range(0..3) }];
        let mut replicas = ledger.shared.config.nodes.clone();
        for partition in 0..2 {
            replicas.shuffle(&mut client.rng);
            mover::reassign(&ledger.shared, &mut client, (topic, partition), replicas.clone()).await;
        }
        let topic_partitions = Some(vec![TopicPartitions { topic: topic.into(), partitions: vec![0, 1] }]);
        let request = ElectLeadersRequest { topic_partitions, timeout_ms: 1_000, ..Default::default() };
        let node = client.random_node();
        let code = client.request(node, &request, 2).await.ok().map(|response| response.error_code);
        ledger.note(format_args!("elect the leaders of {topic}: {code:?}"));
    }
}
