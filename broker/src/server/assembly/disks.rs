//! Reports the problems of the log directories, also while the start waits for a quorum.

use std::sync::Arc;
use std::time::Duration;

use goatq_storage::health::DirHealth;

use super::start::StartupContext;
use super::storage::OpenDirs;
use crate::telemetry::health::{Health, Problem};

/// How often the health output is refreshed.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn start(starting: &StartupContext, dirs: &OpenDirs) {
    let disks = dirs.all().iter().map(|dir| dir.health().clone()).collect();
    let report = report_problems(disks, starting.health.clone());
    starting.tracker.spawn(starting.cancel.clone().run_until_cancelled_owned(report));
}

async fn report_problems(disks: Vec<Arc<DirHealth>>, health: Arc<Health>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let full = disks.iter().filter(|disk| !disk.has_space()).map(|disk| {
            format!("disk full: produce requests to {} fail. Add space or lower retention", disk.path().display())
        });
        health.set_problems("disks", full.map(Problem::degraded).collect());
    }
}
