//! Runs each log directory's group commit on a thread of its own.

use std::sync::Arc;

use goatq_storage::commit::group_commit::Pacing;
use goatq_storage::log_dir::LogDir;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::tuning::{Tuning, sleep};
use super::workers::Workers;

/// Starts each directory's group commit loop, which ends when the directory is closed. If `workers` are not threads,
/// the loops are tasks of the current runtime.
pub fn run_commits(dirs: &[Arc<LogDir>], workers: &Workers, tracker: &TaskTracker) {
    for (number, dir) in dirs.iter().cloned().enumerate() {
        if workers.are_threads() {
            let (dir, runtime) = (dir.clone(), Handle::current());
            let pacing = CommitInterval { tuning: workers.tuning().clone(), last_round: Instant::now() };
            let commits = tracker.track_future(async move { dir.run(pacing).await });
            match std::thread::Builder::new().name(format!("commit-{number}")).spawn(move || runtime.block_on(commits))
            {
                Ok(_) => continue,
                Err(error) => tracing::warn!(%error, "failed to start a group commit thread; using the main thread"),
            }
        }
        tracker.spawn(async move { dir.run(()).await });
    }
}

/// Starts rounds at least `log.group.commit.interval.us` apart.
struct CommitInterval {
    tuning: Arc<Tuning>,
    last_round: Instant,
}

impl Pacing for CommitInterval {
    async fn rest(&mut self) {
        sleep(self.tuning.commit_interval().saturating_sub(self.last_round.elapsed()));
        self.last_round = Instant::now();
    }
}
