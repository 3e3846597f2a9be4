//! Applies the thread settings, at start-up and whenever they change.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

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
    for (key, setting) in
        [("network.thread.linger.us", &tuning.linger_us), ("fetch.catchup.max.bytes.per.second", &tuning.catch_up_rate)]
    {
        setting.store(config.setting_or_default(key), Ordering::Relaxed);
    }
    tuning.max_in_flight_ms.store(config.setting_or_default("max.in.flight.ms.per.connection"), Ordering::Relaxed);
    if workers.are_threads() {
        let slice_us = config.setting_or_default("network.thread.time.slice.us");
        (0..workers.count()).for_each(|worker| workers.activity(worker).turns.set_slice_us(slice_us));
    }
    let interval: Option<u64> = config.setting("log.group.commit.interval.us").ok();
    *tuning.commit_interval.lock() = interval.map(Duration::from_micros);
}
