//! Sizes the node's memory budget, and watches its pools and the threads.

use std::sync::Arc;
use std::time::Duration;

use goatq_config::LiveConfig;
use goatq_node::Node;
use goatq_partition::fetch::session::{PARTITION_BYTES, SessionConfig};
use goatq_partition::fetch::{FetchLimits, FetchState};
use goatq_runtime::resources::{Resource, Resources, ShortageReport};
use goatq_runtime::telemetry::health::{MEMORY_CHECK, Problem};
use goatq_runtime::threads::workers::Workers;
use goatq_storage::io::lanes;

use super::start::StartupContext;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The samples in one window of the threads' longest turns.
const WINDOW_SAMPLES: usize = 30;
/// An idle replica with its log and its metadata.
const REPLICA_BYTES: usize = 8 << 10;

/// Applies the limits at once. The future keeps them in step with `config`.
pub(super) fn follow_config(config: Arc<LiveConfig>, resources: Arc<Resources>) -> impl Future<Output = ()> {
    resources.resize(config.machine().memory, 0);
    let mut changes = config.changes();
    let apply = move || resources.pools().iter().for_each(|pool| pool.set_limit(config.memory_limit(pool.resource())));
    apply();
    async move {
        while changes.changed().await.is_ok() {
            apply();
        }
    }
}

/// Keeps the budget in step with the node's replicas, and shrinks the caches that count against it.
pub(super) fn follow_usage(starting: &StartupContext, node: Arc<Node>) {
    let follow = async move {
        loop {
            let replica_bytes = node.partitions.snapshot().len() * REPLICA_BYTES;
            node.metrics.resources.resize(node.config.machine().memory, replica_bytes);
            node.fetch.shrink_sessions(node.clock.monotonic());
            node.schemas.count_memory();
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    };
    starting.spawn_until_cancelled(follow);
}

/// Keeps one network thread's part of the request queue's size current.
fn sample_request_queue(starting: &StartupContext, workers: &Workers, worker: usize) {
    let activity = workers.activity(worker);
    let network = starting.metrics.network.clone();
    let cancel = starting.cancel.clone();
    workers.spawn_connection(worker, async move {
        let mut reported = 0;
        while !cancel.is_cancelled() {
            // The first count includes idle fetches whose timers fired together with this task's.
            let first = activity.turns.waiting_connections().await;
            let waiting = activity.turns.waiting_connections().await.min(first).cast_signed();
            network.request_queue.add(waiting - reported);
            reported = waiting;
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    });
}

/// Reports exhausted pools, and measures the main and network threads.
pub(super) fn watch(starting: &StartupContext, workers: &Workers) {
    let metrics = starting.metrics.clone();
    let health = starting.health.clone();
    let clock = starting.clock.clone();
    if workers.are_threads() {
        for worker in 0..workers.count() {
            metrics.threads.add(format!("net-{worker}"), workers.activity(worker).turns.longest.clone());
            sample_request_queue(starting, workers, worker);
        }
        starting.spawn_until_cancelled(metrics.threads.sampler("main"));
    }
    let samples = async move {
        let mut reports = Resource::ALL.map(|_| ShortageReport::default());
        loop {
            for _ in 0..WINDOW_SAMPLES {
                tokio::time::sleep(SAMPLE_INTERVAL).await;
                let pools = reports.iter_mut().zip(metrics.resources.pools());
                let texts = pools.filter_map(|(report, pool)| report.on_sample(pool, clock.monotonic()));
                health.set_problems(MEMORY_CHECK, texts.map(Problem::degraded).collect());
            }
            metrics.threads.rotate();
            metrics.logs.flushes.rotate();
        }
    };
    starting.spawn_until_cancelled(samples);
}

pub(super) fn fetch_state(starting: &mut StartupContext) -> FetchState {
    let seed = starting.seed();
    let config = starting.config.current();
    let machine = starting.config.machine();
    let max_partitions = usize::try_from(machine.memory / 4).unwrap_or(usize::MAX) / PARTITION_BYTES;
    let limits = FetchLimits {
        max_bytes: config.fetch.max_bytes,
        response_memory: starting.config.memory_limit(Resource::Responses),
        sessions: SessionConfig { slots: config.fetch.session_slots, max_partitions, ..SessionConfig::default() },
    };
    FetchState::of_node(&limits, lanes(machine.cores), seed, &starting.metrics.resources, starting.injected_bug)
}
