//! What a broker does while it is fenced.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_controller::Controller;
use goatq_protocol::message::MetadataRequest;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::health::{Health, Problem};

use crate::metadata::applied::AppliedMetadata;
use crate::peers::TcpPeers;

/// How often the health output is refreshed.
const INTERVAL: Duration = Duration::from_millis(500);
/// A broker without a quorum asks this many others whether it is fenced, with a backoff up to the maximum.
const WITNESSES: usize = 3;

/// Whether the controller has fenced this broker, although its own metadata does not say so. Other brokers then lead
/// its partitions, and records that it accepts would be truncated.
pub fn is_fenced_unaware(node_id: i32, controller: &Controller, applied: &AppliedMetadata) -> bool {
    controller.fenced_at().is_some_and(|index| {
        let image = applied.image();
        image.applied_index < index && image.brokers.may_lead(node_id)
    })
}

/// Keeps a fenced broker from reporting that it is ready. Runs until dropped.
pub async fn report(node_id: i32, controller: Controller, applied: AppliedMetadata, health: Arc<Health>) {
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

/// While no controller reaches this broker, asks other brokers whether it is fenced. Runs until dropped.
pub async fn ask_brokers(node_id: i32, controller: Controller, peers: TcpPeers) {
    let mut backoff = ExponentialBackoff::BACKGROUND_REQUEST;
    loop {
        tokio::time::sleep(backoff.next_delay()).await;
        let image = controller.image();
        let is_in_doubt = image.brokers.may_lead(node_id) && !is_fenced_unaware(node_id, &controller, &peers.applied);
        if !is_in_doubt || controller.quorum_problem().is_none() {
            backoff.reset();
            continue;
        }
        let witnesses = image.brokers.unfenced().map(|broker| broker.id).filter(|id| *id != node_id).take(WITNESSES);
        let listings = join_all(witnesses.map(|id| is_listed_by(&peers, id, node_id)).collect::<Vec<_>>()).await;
        if listings.contains(&Some(false)) && !listings.contains(&Some(true)) {
            controller.assume_fenced_after(image.applied_index);
        }
    }
}

/// Whether another broker still sends clients to this one; `None` if it does not respond.
async fn is_listed_by(peers: &TcpPeers, witness: i32, node_id: i32) -> Option<bool> {
    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
    let response = peers.dial(witness).await.ok()?.send(&request, 12).await.ok()?;
    Some(response.brokers.iter().any(|broker| broker.node_id == node_id))
}
