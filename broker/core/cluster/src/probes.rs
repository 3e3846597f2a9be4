//! Finds the brokers that this one cannot reach on the inter-broker listener, and reports them to the voters.
//!
//! The controller hears from a broker over other connections, so it cannot see that replication to or from the broker
//! fails. It compares the reports of all brokers instead. A healthy broker is probed once after each start.
//! A leader also learns of the reports about itself, and removes those followers from its ISRs.

mod targets;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_controller::Controller;
use tokio::time::{Instant, sleep, timeout};

use crate::lost::LostBrokers;
use crate::peers::{PeerError, TcpPeers};
use targets::{Broker, ProbeTargets};

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a round in which a probe failed.
const BACKOFF: Duration = Duration::from_secs(1);

/// Probes the brokers that have started, or whose connections have failed as `lost` records it, until dropped. `peers`
/// must record its own failures elsewhere.
pub async fn run(node_id: i32, controller: Controller, lost: LostBrokers, peers: TcpPeers) {
    let mut targets = ProbeTargets::default();
    let origin = Instant::now();
    // Clients have only the names of these brokers, so the names are probed again once the addresses have expired.
    let mut reached_by_address = BTreeSet::new();
    let addresses = controller.recent_addresses();
    loop {
        let image = peers.applied.image();
        let others = image.brokers.iter().filter(|broker| broker.id != node_id);
        let brokers =
            others.map(|broker| (broker.id, Broker { epoch: broker.epoch, is_fenced: broker.fenced })).collect();
        let mut failures = lost.take_failures();
        failures.extend(reached_by_address.extract_if(.., |id| addresses.get(*id).is_none()));
        let due = targets.due(&brokers, &failures, &controller.suspected_brokers());
        let started = origin.elapsed();
        let results = join_all(due.iter().map(|(id, _)| probe(&peers, *id))).await;
        for (target, reach) in due.into_iter().zip(&results) {
            targets.record(target, *reach != Reach::Failed, started);
            reached_by_address.extend((*reach == Reach::ByAddress).then_some(target.0));
        }
        controller.report_unreachable_brokers(targets.unreachable(origin.elapsed()));
        if results.is_empty() {
            // Producers may be waiting for this broker's replicas until it reports the failure.
            let _ = timeout(INTERVAL, lost.wait_for_failure()).await;
        } else {
            sleep(if results.contains(&Reach::Failed) { BACKOFF } else { INTERVAL }).await;
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    AsAdvertised,
    /// Only at the address from which the broker has connected.
    ByAddress,
    Failed,
}

/// Checks that the broker itself responds. A copied configuration can advertise another broker's address.
async fn probe(peers: &TcpPeers, broker: i32) -> Reach {
    let failed = |error: PeerError| {
        tracing::debug!(broker, %error, "failed to probe a broker");
        Reach::Failed
    };
    let mut connection = match peers.dial(broker).await {
        Ok(connection) if connection.is_by_address => return Reach::ByAddress,
        Ok(connection) => connection,
        Err(error) => return failed(error),
    };
    match connection.is_intended(peers.applied.image().cluster_id.clone()).await {
        Ok(true) => Reach::AsAdvertised,
        Ok(false) => Reach::Failed,
        Err(error) => failed(error),
    }
}
