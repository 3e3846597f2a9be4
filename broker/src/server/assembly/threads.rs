//! Applies the thread settings, at start-up and whenever they change.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use goatq_config::LiveConfig;
use goatq_runtime::threads::workers::Workers;

/// Keeps the number of network threads in use and their tuning in step with `config`.
pub(super) fn follow_config(config: Arc<LiveConfig>, workers: Arc<Workers>) -> impl Future<Output = ()> {
    let mut changes = config.changes();
    let mut count = config.current().network.threads;
    tune(&config, &workers);
    async move {
        while changes.changed().await.is_ok() {
            tune(&config, &workers);
            if std::mem::replace(&mut count, config.current().network.threads) != count {
                let threads = workers.set_limit(count);
                tracing::info!(requested = count, threads, "changed the number of network threads");
            }
        }
    }
}

fn tune(config: &LiveConfig, workers: &Workers) {
    let tuning = workers.tuning();
    let config = config.current();
    tuning.linger_us.store(config.network.linger_us, Ordering::Relaxed);
    tuning.catch_up_rate.store(config.fetch.catch_up_rate, Ordering::Relaxed);
    tuning.max_in_flight_ms.store(config.network.max_in_flight_ms, Ordering::Relaxed);
    if workers.are_threads() {
        let slice_us = config.network.time_slice_us;
        (0..workers.count()).for_each(|worker| workers.activity(worker).turns.set_slice_us(slice_us));
    }
    *tuning.commit_interval.lock() = config.log.commit_interval;
}
