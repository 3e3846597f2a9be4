//! Starts replication: ISR management and the replica fetchers.

use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::confirmations::Failover;
use goatq_cluster::dialer::NodeDialer;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lifecycle::{Registration, refresh_metadata, serve_handovers};
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_cluster::peers::{PeerConfig, Peers, TcpPeers};
use goatq_cluster::replica::confirm::SyncConfirmer;
use goatq_cluster::replica::fetcher::{FetcherConfig, FetcherParts, ReplicaFetchers};
use goatq_cluster::replica::in_sync::IsrUpdater;
use goatq_cluster::replica::moves::Mover;
use goatq_cluster::replica::repair::SegmentRepairer;
use goatq_cluster::replica::repair::recovery::CrashRecovery;
use goatq_cluster::{fencing, probes};
use goatq_config::{BrokerConfig, LiveConfig};
use goatq_metadata::decide::directories::PlacedReplica;
use goatq_metadata::entropy::Entropy;
use goatq_node::Node;
use goatq_partition::{Corruption, PartitionContext, PartitionProposal};
use goatq_runtime::threads::workers::Workers;
use goatq_runtime::throttle::Throttles;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio_util::sync::CancellationToken;

use super::start::StartupContext;

/// How long a leader may stay silent beyond the requested wait before the connection is replaced. After an outage, TCP
/// backoff can stall an old connection for as long again, whereas a new one sends immediately. A longer
/// `controller.quorum.request.timeout.ms` replaces it.
const RESPONSE_GRACE: Duration = Duration::from_secs(3);

/// Builds the context shared by all partitions.
pub(super) fn context(
    starting: &StartupContext,
    config: &BrokerConfig,
    (proposals, corruptions): (UnboundedSender<PartitionProposal>, UnboundedSender<Corruption>),
) -> PartitionContext {
    PartitionContext {
        node_id: config.identity.node_id,
        commits: starting.commit_purgatory.clone(),
        max_lag: config.replication.max_lag,
        fetch_backoff: config.replication.fetch_backoff,
        proposals,
        damages: corruptions,
        planted: starting.injected_bug,
        counts: starting.metrics.replication.clone(),
    }
}

/// Starts the replication tasks.
pub(super) fn start(
    starting: &StartupContext,
    node: &Arc<Node>,
    workers: &Arc<Workers>,
    (proposed, corruptions): (UnboundedReceiver<PartitionProposal>, UnboundedReceiver<Corruption>),
) -> Arc<SegmentRepairer> {
    let cancel = &starting.cancel;
    serve_handovers(&node.controller, &node.partitions);
    let in_sync = IsrUpdater {
        node_id: node.id,
        controller: node.controller.clone(),
        partitions: node.partitions.clone(),
        applied: node.applied.clone(),
        clock: node.clock.clone(),
        lost: node.lost_brokers.clone(),
        health: starting.health.clone(),
        max_lag: node.config.current().replication.max_lag,
        injected_bug: starting.injected_bug,
    };
    starting.spawn(in_sync.run(proposed, cancel.clone()));
    let routing = (starting.dialer.clone(), node.applied.clone(), node.lost_brokers.clone());
    // A repair that fails must not make its source count as lost.
    let repair_routing = (starting.dialer.clone(), node.applied.clone(), LostBrokers::default());
    let repair_client =
        InterBrokerClient::new(peers(&node.config.current(), repair_routing, ("repair", Duration::ZERO)));
    let peers: Arc<dyn Peers> =
        Arc::new(peers(&node.config.current(), routing, ("fetcher", node.config.current().replication.fetch_max_wait)));
    starting.spawn(fetchers(node, peers, workers.clone()).run(cancel.clone()));
    let repairer = Arc::new(SegmentRepairer {
        node_id: node.id,
        controller: node.controller.clone(),
        partitions: node.partitions.clone(),
        client: repair_client,
        clock: node.clock.clone(),
        offload: node.offload,
        counts: node.metrics.replication.clone(),
    });
    starting.spawn(repairer.clone().run(corruptions, cancel.clone()));
    starting.spawn(watch_throttle_rates(node.config.clone(), node.throttles.clone(), cancel.clone()));
    repairer
}

/// Starts the task that confirms changes of the durability and of the replicas.
pub(super) fn start_confirmer(starting: &StartupContext, node: &Node, registration: Registration) {
    let confirmer = Arc::new(SyncConfirmer {
        node_id: node.id,
        controller: node.controller.clone(),
        registration,
        applied: node.applied.clone(),
        partitions: node.partitions.clone(),
        offload: node.offload,
    });
    starting.spawn_until_cancelled(confirmer.run());
}

/// Starts the tasks that complete this broker's logs from other replicas, for partitions that have no leader.
pub(super) fn start_recoveries(
    starting: &StartupContext,
    node: &Node,
    registration: Registration,
    repairer: Arc<SegmentRepairer>,
) {
    starting.spawn_until_cancelled(repairer.clone().restore_lost_ends());
    let counts = node.metrics.replication.clone();
    let recovery = CrashRecovery { repairer, registration, health: starting.health.clone(), counts };
    starting.spawn_until_cancelled(recovery.run());
}

/// Starts the tasks that report unreachable brokers to the voters, and this broker's fencing to the operator.
pub(super) fn start_fault_reports(starting: &StartupContext, node: &Node) {
    let probe_peers = || {
        let routing = (starting.dialer.clone(), node.applied.clone(), LostBrokers::default());
        peers(&node.config.current(), routing, ("probe", Duration::ZERO))
    };
    let probes = probes::run(node.id, node.controller.clone(), node.lost_brokers.clone(), probe_peers());
    starting.spawn_until_cancelled(probes);
    let asking = fencing::ask_brokers(node.id, node.controller.clone(), probe_peers());
    starting.spawn_until_cancelled(asking);
    let report = fencing::report(node.id, node.controller.clone(), node.applied.clone(), starting.health.clone());
    starting.spawn_until_cancelled(report);
}

/// Starts the task that confirms this broker's leaderships, on the thread that sends its beacons.
pub(super) fn confirm_leaderships(
    starting: &StartupContext,
    node: &Node,
    registration: Registration,
    runtime: &Handle,
) {
    let quorum = &node.config.current().quorum;
    let session = quorum.session_timeout;
    // The last beacon was sent some time before the pause. Without beacons, the controller can still fence this broker
    // together with another, after two election timeouts.
    let silence = quorum.silence.map_or(Duration::MAX, |silence| silence.timeout / 5 * 4);
    let limit = silence.min(quorum.election_timeout).min(session / 2);
    let failover = Failover { limit, session, is_fast: quorum.silence.is_some_and(|silence| silence.fences) };
    let watch = node.applied.confirmations().clone().run(failover, move || refresh_metadata(registration.clone()));
    let _context = runtime.enter();
    starting.spawn_until_cancelled(watch);
}

/// Starts the task that moves replicas between log directories. It reports their new locations on `misplaced`.
pub(super) fn start_moves(starting: &mut StartupContext, node: &Node, misplaced: UnboundedSender<PlacedReplica>) {
    let mover = Mover {
        directories: node.directories.clone(),
        partitions: node.partitions.clone(),
        throttles: node.throttles.clone(),
        clock: node.clock.clone(),
        offload: node.offload,
        misplaced,
        health: starting.health.clone(),
        entropy: Mutex::new(Entropy::from_seed(starting.seed())),
        max_concurrent: node.config.current().replication.moves_at_once,
    };
    starting.spawn(mover.run(starting.cancel.clone()));
}

/// Applies dynamic changes to the replication throttle rates.
async fn watch_throttle_rates(config: Arc<LiveConfig>, throttles: Arc<Throttles>, cancel: CancellationToken) {
    let mut changes = config.changes();
    loop {
        let replication = &config.current().replication;
        throttles.leader().set_rate(replication.leader_throttle.rate);
        throttles.follower().set_rate(replication.follower_throttle.rate);
        throttles.moves().set_rate(replication.move_throttle.rate);
        tokio::select! {
            () = cancel.cancelled() => return,
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

/// Builds a connector to other brokers. `purpose` goes into the client id, and `max_wait` is how long a broker may hold
/// a request.
pub(super) fn peers(
    config: &BrokerConfig,
    (dialer, applied, lost): (NodeDialer, AppliedMetadata, LostBrokers),
    (purpose, max_wait): (&str, Duration),
) -> TcpPeers {
    let replication = &config.replication;
    let batch = config.network.request_max_bytes;
    let config = PeerConfig {
        listener: config.network.inter_broker_listener.clone(),
        timeout: replication.socket_timeout.min(max_wait + RESPONSE_GRACE.max(config.quorum.request_timeout)),
        request_timeout: replication.socket_timeout,
        max_response_bytes: usize::try_from(replication.fetch_response_bytes).unwrap_or(0).saturating_add(batch),
        client_id: format!("broker-{}-{purpose}", config.identity.node_id).into(),
    };
    TcpPeers { dialer, applied, lost, config }
}

fn fetchers(node: &Node, peers: Arc<dyn Peers>, workers: Arc<Workers>) -> ReplicaFetchers {
    let replication = &node.config.current().replication;
    ReplicaFetchers::new(FetcherParts {
        config: FetcherConfig {
            node_id: node.id,
            max_wait: replication.fetch_max_wait,
            min_bytes: replication.fetch_min_bytes,
            partition_bytes: replication.fetch_partition_bytes,
            response_bytes: replication.fetch_response_bytes,
            max_backoff: replication.fetch_backoff,
        },
        partitions: node.partitions.clone(),
        applied: node.applied.clone(),
        peers,
        clock: node.clock.clone(),
        workers,
        live_config: node.config.clone(),
        offload: node.offload,
        throttles: node.throttles.clone(),
        counts: node.metrics.replication.clone(),
    })
}
