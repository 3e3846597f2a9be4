//! Finds the brokers that this one cannot reach on the inter-broker listener, and reports them to the voters.
//!
//! The controller hears from a broker over other connections, so it cannot see that replication to or from the broker
//! fails. It compares the reports of all brokers instead. A healthy broker is probed once after each start.

mod targets;

use std::time::Duration;

use futures_util::future::join_all;
use goatq_controller::Controller;
use goatq_protocol::message::ApiVersionsRequest;
use tokio::time::{Instant, sleep};

use super::lost::LostBrokers;
use super::peers::TcpPeers;
use targets::{Broker, ProbeTargets};

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a round in which a probe failed.
const BACKOFF: Duration = Duration::from_secs(1);

/// Probes the brokers that have started, or whose connections have failed as `lost` records it, until dropped. `peers`
/// must record its own failures elsewhere.
pub(crate) async fn run(node_id: i32, controller: Controller, lost: LostBrokers, peers: TcpPeers) {
    let (mut targets, origin) = (ProbeTargets::default(), Instant::now());
    loop {
        let image = peers.applied.image();
        let others = image.brokers.iter().filter(|broker| broker.id != node_id);
        let brokers =
            others.map(|broker| (broker.id, Broker { epoch: broker.epoch, is_fenced: broker.fenced })).collect();
        let due = targets.due(&brokers, &lost.take_failures(), &controller.suspected_brokers());
        let started = origin.elapsed();
        let results = join_all(due.iter().map(|(id, _)| responds(&peers, *id))).await;
        for (target, responded) in due.into_iter().zip(&results) {
            targets.record(target, *responded, started);
        }
        controller.report_unreachable_brokers(targets.unreachable(origin.elapsed()));
        sleep(if results.contains(&false) { BACKOFF } else { INTERVAL }).await;
    }
}

async fn responds(peers: &TcpPeers, broker: i32) -> bool {
    let response = async { peers.dial(broker).await?.send(&ApiVersionsRequest::default(), 0).await };
    response.await.inspect_err(|error| tracing::debug!(broker, %error, "failed to probe a broker")).is_ok()
}
