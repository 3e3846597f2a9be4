//! Reports that the process is about to run out of file descriptors.

use std::time::Duration;

use goatq_runtime::telemetry::health::Problem;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::io::is_resource_exhausted;

use super::start::StartupContext;
use crate::server::scrape::process::{max_files, open_files};

const INTERVAL: Duration = Duration::from_secs(5);
/// The share of the limit above which the problem begins, as in the alert `GoatQFileDescriptorsLow`.
const BEGINS_PERCENT: i64 = 80;
/// The share at which it ends. Connections and journals may use this much by design.
const ENDS_PERCENT: i64 = 75;

/// Starts the check. A simulated node has no process of its own to check.
pub(super) fn watch(starting: &StartupContext) {
    let health = starting.health.clone();
    let offload = starting.offload;
    if offload != Offload::Threads {
        return;
    }
    let checks = async move {
        let mut is_low = false;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let limit = max_files().unwrap_or(i64::MAX);
            let open = offload.run(open_files).await;
            let open = open.unwrap_or_else(|error| if is_resource_exhausted(&error) { limit } else { 0 });
            is_low = is_near_limit(open, limit, is_low);
            health.set_problems("descriptors", Vec::from_iter(is_low.then(|| problem(limit))));
        }
    };
    starting.spawn_until_cancelled(checks);
}

fn is_near_limit(open: i64, limit: i64, was_near: bool) -> bool {
    open.saturating_mul(100) > limit.saturating_mul(if was_near { ENDS_PERCENT } else { BEGINS_PERCENT })
}

fn problem(limit: i64) -> Problem {
    Problem::degraded(format!(
        "file descriptors are running out: the process is near its limit of {limit} open files. Raise the limit, or \
         find the client that leaks connections"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problem_does_not_flap_around_its_threshold() {
        let mut is_near = false;
        for (open, expected) in [(800, false), (801, true), (751, true), (750, false), (790, false)] {
            is_near = is_near_limit(open, 1000, is_near);
            assert_eq!(is_near, expected, "{open}");
        }
        assert!(!is_near_limit(1 << 20, i64::MAX, false));
    }
}
