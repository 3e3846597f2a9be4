//! Node startup and shutdown.
//!
//! [`start`] starts the components, and [`RunningNode::shutdown`] stops them in reverse order.

mod audit_trail;
mod ballast;
mod cluster;
mod coordinators;
mod descriptors;
mod device;
mod disks;
pub(crate) mod dry_run;
pub mod error;
mod format_marker;
mod hosts;
mod http;
mod inodes;
mod keys;
mod listeners;
mod migration;
mod mirrors;
mod network;
mod preflight;
mod private_tmp;
mod queues;
mod recovery;
mod renewals;
mod replication;
mod resources;
mod restarts;
mod sasl;
mod schemas;
mod scrub;
mod settings;
mod slow_disk;
mod spawn;
mod sqs;
pub mod start;
mod storage;
mod stored_settings;
#[cfg(test)]
pub(crate) mod testing;
mod threads;
mod tiering;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use dry_run::dry_run;
pub use error::StartError;
use futures_util::future::OptionFuture;
use goatq_cluster::lifecycle::{Registration, controlled_shutdown, left_alone};
use goatq_cluster::replica::tasks::high_watermarks::checkpoint;
use goatq_cluster::restarts::StopTurn;
use goatq_node::Node;
use goatq_runtime::telemetry::health::{Health, Phase};
use goatq_storage::log_dir::LogDir;
use listeners::Servers;
pub use recovery::recover_quorum;
pub use start::NodeOptions;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long shutdown waits for in-flight requests.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long shutdown waits for SQS calls. Long polls end at once, so a call that takes longer lacks its leader.
const SQS_DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long shutdown waits for another voter to take over as quorum leader.
const QUORUM_HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);

/// A running node and the handles needed to stop it.
pub struct RunningNode {
    node: Arc<Node>,
    servers: Servers,
    dirs: Vec<Arc<LogDir>>,
    registration: Option<Registration>,
    stop_turn: Option<StopTurn>,
    addresses: BTreeMap<String, SocketAddr>,
    quorum_addresses: BTreeMap<String, SocketAddr>,
    http_address: Option<SocketAddr>,
    schema_registry_address: Option<SocketAddr>,
    sqs: Option<sqs::SqsPort>,
    health: Arc<Health>,
    tracker: TaskTracker,
    commits: TaskTracker,
    cancel: CancellationToken,
}

impl RunningNode {
    /// Starts a node. Must be called from a Tokio runtime, on which the node's tasks then run.
    ///
    /// # Errors
    /// See [`StartError`]. Components already started are stopped, and the log directories are not marked as cleanly
    /// shut down.
    pub async fn start(options: NodeOptions) -> Result<Self, StartError> {
        let started = Self::start_until(options, CancellationToken::new()).await?;
        Ok(started.expect("only the token interrupts a start"))
    }

    /// Like [`Self::start`], but stops waiting for the quorum once `stop` is cancelled. Returns `None` if the node has
    /// then closed its directories. A node that is returned must be shut down.
    pub(crate) async fn start_until(options: NodeOptions, stop: CancellationToken) -> Result<Option<Self>, StartError> {
        start::start_until(options, stop).await
    }

    /// Returns the state shared with request handlers.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Returns the bound address of each controller listener, by listener name.
    pub(crate) fn quorum_addresses(&self) -> &BTreeMap<String, SocketAddr> {
        &self.quorum_addresses
    }

    /// Returns the bound address of each client listener, by listener name.
    pub(crate) fn addresses(&self) -> &BTreeMap<String, SocketAddr> {
        &self.addresses
    }

    /// Returns the address of the metrics and health endpoints, if enabled.
    pub(crate) fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// Returns the address of the schema registry, if enabled.
    pub(crate) fn schema_registry_address(&self) -> Option<SocketAddr> {
        self.schema_registry_address
    }

    /// Returns the address of the SQS API, if enabled.
    pub(crate) fn sqs_address(&self) -> Option<SocketAddr> {
        self.sqs.as_ref().map(|port| port.address)
    }

    /// Returns the broker epoch, or -1 on a controller-only node.
    fn broker_epoch(&self) -> i64 {
        self.registration.as_ref().map_or(-1, Registration::epoch)
    }

    /// Returns the node's health state.
    pub fn health(&self) -> &Arc<Health> {
        &self.health
    }

    /// Shuts down cleanly: stops accepting connections and requests, completes in-flight requests, flushes all data and
    /// marks the log directories as cleanly shut down. With `controlled.shutdown.max.wait.ms`, first waits for its turn.
    pub async fn shutdown(self) {
        if let Some(turn) = self.stop_turn.as_ref().filter(|_| self.health.is_serving()) {
            tokio::select! {
                biased;
                _ = self.health.failure() => {}
                () = turn.wait(self.node.id, self.broker_epoch()) => {}
            }
        }
        self.health.enter(Phase::Stopping);
        self.node.shares.stop_deliveries().await;
        tokio::select! {
            biased;
            () = self.leave_cluster() => {}
            () = left_alone(&self.node.controller, self.node.id) => {
                tracing::info!("stopping without a handover, because the other brokers and the quorum are gone");
            }
        }
        self.node.fetch.stopping.cancel();
        // Stop the coordinators while draining, or members waiting for a rebalance would keep their connections open.
        let drained = self.servers.clients.drain(DRAIN_TIMEOUT);
        let stop_coordinators = async {
            // Their stop also cancels the node's tasks and SQS calls, which may hold messages that a leader has locked.
            let drained_sqs = OptionFuture::from(self.sqs.as_ref().map(|port| port.drain(SQS_DRAIN_TIMEOUT)));
            tokio::join!(drained_sqs, tokio::time::sleep(Duration::from_millis(50)));
            self.node.groups.shut_down();
            self.node.txns.shut_down();
            self.node.share_states.shut_down();
        };
        let (force_closed, ()) = tokio::join!(drained, stop_coordinators);
        if force_closed > 0 {
            tracing::warn!(
                connections = force_closed,
                "shutdown timed out draining requests; closed connections with requests still in flight"
            );
        }
        self.node.audit_trail.finish().await;
        if let Some(nodes) = &self.servers.nodes {
            self.node.controller.deliver_last_change(QUORUM_HANDOVER_TIMEOUT).await;
            // Other nodes fail over immediately, so wait only briefly for their requests.
            nodes.drain(Duration::from_millis(200)).await;
        }
        self.node.controller.shutdown().await;
        self.cancel.cancel();
        self.tracker.close();
        self.tracker.wait().await;
        self.close_directories().await;
        self.commits.close();
        self.commits.wait().await;
    }

    /// Hands partition leadership to other brokers, and quorum leadership to another voter.
    async fn leave_cluster(&self) {
        let config = self.node.config.current();
        let controller = &self.node.controller;
        let has_successor = !config.quorum.is_standalone(self.node.id)
            && controller.image().brokers.iter().any(|broker| broker.id != self.node.id && broker.may_lead());
        if (controller.votes_alone() && !has_successor) || controller.has_other_history() {
            return;
        }
        if self.dirs.iter().any(|dir| dir.health().is_poisoned()) {
            // A failed disk may stall metadata updates. The node would then miss coordinator changes and keep serving
            // stale state.
            self.node.groups.shut_down();
            self.node.txns.shut_down();
            self.node.share_states.shut_down();
        }
        if let Some(registration) = self.registration.as_ref().filter(|_| config.quorum.controlled_shutdown) {
            let mut movable = self.node.partitions.all();
            movable.retain(|partition| !partition.is_stalled() && partition.in_sync_replicas() > 1);
            let drains = goatq_partition::begin_handover(movable).await;
            controlled_shutdown(registration, drains, config.quorum.election_timeout).await;
        }
        controller.resign(QUORUM_HANDOVER_TIMEOUT.max(config.quorum.election_timeout)).await;
    }

    async fn close_directories(&self) {
        checkpoint(&self.node.partitions, self.dirs.iter().map(|dir| &**dir));
        for partition in self.node.partitions.all() {
            partition.close();
        }
        let dirs = self.dirs.clone();
        let now_ms = self.node.clock.wall_ms();
        let epoch = self.broker_epoch();
        let close = move || {
            for dir in &dirs {
                if let Err(error) = dir.close_clean(epoch, now_ms) {
                    tracing::error!(dir = %dir.path().display(), %error, "failed to mark log directory as cleanly shut down; it will be recovered on the next start");
                }
            }
        };
        self.node.offload.run(close).await;
    }
}
