//! Starts the node's group, transaction and share coordinators.

use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_cluster::replica::internal_topics;
use goatq_config::group::streams::StreamsSettings;
use goatq_controller::Controller;
use goatq_coordinator::runtime::background::Background;
use goatq_coordinator_host::group::{GroupCoordinator, GroupParts};
use goatq_coordinator_host::placement;
use goatq_coordinator_host::producer_ids::ProducerIds;
use goatq_coordinator_host::share::{ShareCoordinator, ShareParts};
use goatq_coordinator_host::txn::markers::Markers;
use goatq_coordinator_host::txn::{TxnCoordinator, TxnParts};
use goatq_partition::PartitionRegistry;
use goatq_queues::dead_letters::DeadLetters;
use goatq_queues::setup::QueueSetup;
use goatq_queues::{Shares, SharesParts};
use goatq_runtime::resources::Resource;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::replication;
use super::start::StartupContext;

/// How long a transaction marker may take to commit before the sender gets a timeout.
const MARKER_TIMEOUT: Duration = Duration::from_secs(5);

/// The coordinator handles used by request handlers.
pub(super) struct Coordinators {
    pub(super) groups: Arc<GroupCoordinator>,
    pub(super) txns: Arc<TxnCoordinator>,
    pub(super) share_states: Arc<ShareCoordinator>,
    pub(super) shares: Arc<Shares>,
    pub(super) markers: Arc<Markers>,
    pub(super) inter_broker: Arc<InterBrokerClient>,
    pub(super) producer_ids: Arc<ProducerIds>,
}

/// Starts the coordinators. Each loads the partitions the metadata assigns to this broker.
pub(super) fn start(
    starting: &mut StartupContext,
    controller: &Controller,
    partitions: &Arc<PartitionRegistry>,
    (applied, lost): (&AppliedMetadata, &LostBrokers),
) -> Coordinators {
    let config = starting.config.current();
    let node_id = config.identity.node_id;
    let streams = starting.config.with_layers(|layers| StreamsSettings::build(None, layers));
    let threads = starting.config.current().groups.background_threads;
    let groups = Arc::new(GroupCoordinator::new(GroupParts {
        node_id,
        groups: config.groups.clone(),
        streams_session_timeout: streams.timeouts.session_timeout,
        offsets: config.offsets.clone(),
        memory: starting.metrics.resources.pool(Resource::Groups).clone(),
        background: Background::new(starting.offload, threads),
        clock: starting.clock.clone(),
        metrics: starting.metrics.groups.clone(),
        images: applied.watch(),
        rng: StdRng::from_seed(starting.seed()),
        tasks: starting.tracker.clone(),
        cancel: starting.cancel.clone(),
    }));
    let markers = Arc::new(Markers { partitions: partitions.clone(), groups: groups.clone(), timeout: MARKER_TIMEOUT });
    let routing = (starting.dialer.clone(), applied.clone(), lost.clone());
    let new_client = |purpose| Arc::new(InterBrokerClient::new(replication::peers(&config, routing.clone(), purpose)));
    // Adding partitions uses a short timeout so that a dead broker does not stall producers. Markers get the full
    // marker timeout.
    let inter_broker = new_client(("transactions", config.replication.fetch_max_wait));
    let producer_ids = Arc::new(ProducerIds::new(controller.clone(), node_id));
    starting.spawn_until_cancelled(producer_ids.clone().prefetch());
    let txns = Arc::new(TxnCoordinator::new(TxnParts {
        node_id,
        config: config.transactions.clone(),
        memory: starting.metrics.resources.pool(Resource::Transactions).clone(),
        clock: starting.clock.clone(),
        images: applied.watch(),
        producer_ids: producer_ids.clone(),
        markers: markers.clone(),
        inter_broker: new_client(("markers", MARKER_TIMEOUT)),
        tasks: starting.tracker.clone(),
        cancel: starting.cancel.clone(),
    }));
    let share_states = Arc::new(ShareCoordinator::new(ShareParts {
        node_id,
        config: config.share_states.clone(),
        memory: starting.metrics.resources.pool(Resource::Groups).clone(),
        clock: starting.clock.clone(),
        images: applied.watch(),
        inter_broker: new_client(("share groups", config.share_states.write_timeout)),
        tasks: starting.tracker.clone(),
        cancel: starting.cancel.clone(),
    }));
    let dead_letters = super::queues::dead_letters(starting, controller, partitions, applied);
    let auto_create = AutoCreate::new(controller.clone(), starting.config.clone(), applied.clone());
    let setup = QueueSetup { groups: groups.clone(), auto_create, lock: Default::default() };
    let shares = shares(starting, &share_states, applied, (dead_letters, setup));
    let cancel = &starting.cancel;
    let images = applied.watch();
    for task in placement::follow_all(groups.clone(), txns.clone(), share_states.clone(), partitions, &images, cancel) {
        starting.spawn(task);
    }
    starting.spawn(shares.clone().keep_queues_loaded(partitions.clone(), starting.health.clone()));
    let growing = internal_topics::run(controller.clone(), starting.config.clone());
    starting.spawn_until_cancelled(growing);
    Coordinators { groups, txns, share_states, shares, markers, inter_broker, producer_ids }
}

fn shares(
    starting: &mut StartupContext,
    coordinator: &Arc<ShareCoordinator>,
    applied: &AppliedMetadata,
    (dead_letters, setup): (DeadLetters, QueueSetup),
) -> Arc<Shares> {
    Arc::new(Shares::new(SharesParts {
        coordinator: coordinator.clone(),
        config: starting.config.clone(),
        images: applied.watch(),
        clock: starting.clock.clone(),
        disk: starting.disk.clone(),
        offload: starting.offload,
        rng: StdRng::from_seed(starting.seed()),
        tasks: starting.tracker.clone(),
        cancel: starting.cancel.clone(),
        metrics: starting.metrics.shares.clone(),
        resources: starting.metrics.resources.clone(),
        dead_letters,
        setup,
        planted: starting.injected_bug,
    }))
}
