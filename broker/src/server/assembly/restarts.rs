//! Starts the tasks for rolling restarts, and ends a start that a signal has interrupted.

use std::time::Duration;

use goatq_cluster::restarts::{StopTurn, hold_readiness};
use goatq_controller::Controller;
use goatq_node::Node;
use goatq_runtime::telemetry::health::Phase;
use goatq_storage::log_dir::LastShutdown;

use super::cluster::PeerServers;
use super::start::StartupContext;
use super::storage::OpenDirs;

/// Must run before the node enters [`Phase::Serving`]. Returns the wait for a turn to stop, if the broker has one.
pub(super) fn start(starting: &StartupContext, node: &Node) -> Option<StopTurn> {
    let config = node.config.current();
    let controller = &node.controller;
    if !controller.votes_alone() {
        let hold = hold_readiness(controller.clone(), config.quorum.auto_join, starting.health.clone());
        starting.spawn_until_cancelled(hold);
    }
    let max_wait = node.config.current().quorum.max_stop_wait;
    if max_wait.is_zero() || !config.quorum.is_broker {
        return None;
    }
    let turn = StopTurn::new(controller.clone(), max_wait, node.config.current().quorum.dns_cache_time);
    starting.spawn_until_cancelled(turn.clone().watch_brokers());
    Some(turn)
}

/// Stops a node that has opened no partition. The next start sees the last shutdown as this one did.
pub(super) async fn abandon_start(
    starting: &StartupContext,
    controller: &Controller,
    peers: PeerServers,
    dirs: &OpenDirs,
) {
    starting.health.enter(Phase::Stopping);
    for server in peers.nodes.iter().chain(&peers.clients) {
        server.drain(Duration::ZERO).await;
    }
    controller.shutdown().await;
    starting.cancel.cancel();
    starting.tracker.close();
    starting.tracker.wait().await;
    let dirs = dirs.all();
    let now_ms = starting.clock.wall_ms();
    let close = move || {
        for dir in dirs {
            let LastShutdown::Clean { broker_epoch } = dir.last_shutdown() else {
                dir.commit().close();
                continue;
            };
            if let Err(error) = dir.close_clean(broker_epoch.unwrap_or(-1), now_ms) {
                tracing::error!(dir = %dir.path().display(), %error, "failed to mark log directory as cleanly shut down; it will be recovered on the next start");
            }
        }
    };
    starting.offload.run(close).await;
    starting.commits.close();
    starting.commits.wait().await;
}
