//! Runs each log directory's commits, write-back and cache growth on threads of their own.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use goatq_storage::commit::group_commit::{GroupCommit, Pacing};
use goatq_storage::log_dir::LogDir;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::pacer::Pacer;
use super::tuning::{Tuning, sleep};
use super::workers::Workers;

/// Starts each directory's group commit loop, which ends when the directory is closed. If `workers` are not threads,
/// the loops are tasks of the current runtime.
pub fn run_commits(dirs: &[Arc<LogDir>], workers: &Workers, tracker: &TaskTracker) {
    for (number, dir) in dirs.iter().cloned().enumerate() {
        if !workers.are_threads() {
            tracker.spawn(async move { dir.run(()).await });
            continue;
        }
        let pacing = ThreadPacing::new(dir.commit(), workers.tuning());
        let commit = dir.commit().clone();
        if !spawn(format!("commit-{number}"), &dir, tracker, async move { commit.run_commits(pacing).await }) {
            tracker.spawn(async move { dir.run(()).await });
            continue;
        }
        let write_back = |commit: GroupCommit| async move { commit.run_write_back().await };
        if !spawn(format!("write-back-{number}"), &dir, tracker, write_back(dir.commit().clone())) {
            tracker.spawn(write_back(dir.commit().clone()));
        }
        if !spawn(format!("cache-{number}"), &dir, tracker, dir.run_cache()) {
            tracker.spawn(dir.run_cache());
        }
    }
}

/// Runs `work` on a new thread, which keeps the directory locked. Returns whether the thread has started.
fn spawn(
    name: String,
    dir: &Arc<LogDir>,
    tracker: &TaskTracker,
    work: impl Future<Output = ()> + Send + 'static,
) -> bool {
    let (dir, runtime, token) = (dir.clone(), Handle::current(), tracker.token());
    let run = move || {
        let _context = runtime.enter();
        dir.disk().block_on(pin!(super::heap::collect_during(work)));
        drop(dir);
        drop(token);
    };
    let spawned = std::thread::Builder::new().name(name).spawn(run);
    spawned
        .inspect_err(|error| tracing::warn!(%error, "failed to start a group commit thread; using the main thread"))
        .is_ok()
}

/// Paces the rounds of a thread that may sleep: by [`Pacer`], or by `log.group.commit.interval.us` if that is set.
struct ThreadPacing {
    commit: GroupCommit,
    tuning: Arc<Tuning>,
    pacer: Pacer,
    origin: Instant,
    /// The bytes that had arrived when the last round started.
    committed: u64,
}

impl ThreadPacing {
    fn new(commit: &GroupCommit, tuning: &Arc<Tuning>) -> Self {
        let (commit, tuning) = (commit.clone(), tuning.clone());
        Self { commit, tuning, pacer: Pacer::default(), origin: Instant::now(), committed: 0 }
    }

    fn delay(&self) -> Duration {
        match *self.tuning.commit_interval.lock() {
            Some(interval) => self.pacer.left_of(interval, self.origin.elapsed()),
            None => self.pacer.delay(self.commit.arrived_bytes() - self.committed, self.origin.elapsed()),
        }
    }
}

impl Pacing for ThreadPacing {
    async fn rest(&mut self) {
        if !self.delay().is_zero() {
            // The last round's writes to segments start before the thread sleeps.
            tokio::task::yield_now().await;
            sleep(self.delay() / 2);
            let (halfway, rest) = (self.commit.arrived_bytes(), self.delay());
            if !rest.is_zero() {
                sleep(rest);
                self.pacer.on_waited(self.commit.arrived_bytes() > halfway, self.origin.elapsed());
            }
        }
        self.committed = self.commit.arrived_bytes();
        self.pacer.on_round(self.origin.elapsed());
    }
}
