//! Finds log directories that are running out of inodes. The reserve counts only bytes, so nothing else notices that.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use goatq_runtime::telemetry::health::Problem;
use goatq_runtime::threads::offload::Offload;
use parking_lot::Mutex;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Kubernetes evicts pods below the same share.
const MIN_FREE_PERCENT: u64 = 5;

/// Keeps a problem in `found` for each such directory.
pub(super) async fn watch(node_id: i32, dirs: Vec<PathBuf>, found: Arc<Mutex<Vec<Problem>>>) {
    loop {
        let mut scarce = dirs.clone();
        let check = move || {
            scarce.retain(|dir| rustix::fs::statvfs(dir).is_ok_and(|stat| are_scarce(stat.f_favail, stat.f_files)));
            scarce
        };
        let scarce = Offload::Threads.run(check).await;
        let problems = scarce.iter().map(|dir| {
            Problem::degraded(format!(
                "few inodes: {} on node {node_id} has under {MIN_FREE_PERCENT}% of its inodes free. Without any, it \
                 cannot create segments or start after a crash. Delete files or enlarge the file system; see `df -i`",
                dir.display()
            ))
        });
        *found.lock() = problems.collect();
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// A file system without a limit, such as Btrfs, reports a total of 0.
fn are_scarce(free: u64, total: u64) -> bool {
    u128::from(free) * 100 < u128::from(total) * u128::from(MIN_FREE_PERCENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_system_with_a_limit_runs_out() {
        assert!(are_scarce(0, 200) && are_scarce(9, 200));
        assert!(!are_scarce(10, 200) && !are_scarce(0, 0) && !are_scarce(u64::MAX, u64::MAX));
    }
}
