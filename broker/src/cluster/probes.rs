//! Finds the brokers that this one cannot reach on the inter-broker listener, and reports them to the voters.
//!
//! The controller hears from a broker over other connections, so it cannot see that replication to or from the broker
//! fails. It compares the reports of all brokers instead. A healthy broker is probed once after each start.

mod targets;

use std::time::Duration;

use futures_util::future::join_all;
use goatq_controller::Controller;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::ApiVersionsRequest;
use tokio::time::{Instant, sleep};

use super::lost::LostBrokers;
use super::peers::{PeerError, TcpPeers};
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

/// Whether the broker itself responds at its address. A copied configuration can advertise another broker's.
async fn responds(peers: &TcpPeers, broker: i32) -> bool {
    let request = ApiVersionsRequest {
        client_software_name: "goatq".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        cluster_id: Some(peers.applied.image().cluster_id.clone()),
        node_id: broker,
    };
    match async { peers.dial(broker).await?.send(&request, 5).await }.await {
        Ok(response) => response.error_code != ErrorCode::RebootstrapRequired.code(),
        // Release 0.1 responds in an older version.
        Err(PeerError::Protocol(_)) => true,
        Err(error) => {
            tracing::debug!(broker, %error, "failed to probe a broker");
            false
        }
    }
}
