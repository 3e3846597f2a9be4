//! Runs each log directory's commits, write-back, reads, and journal and cache growth on threads of their own.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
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
        let origin = Instant::now();
        let reads = dir.run_scheduler(Box::new(move || origin.elapsed()));
        if !workers.are_threads() {
            tracker.spawn(reads);
            tracker.spawn(async move { dir.run(()).await });
            continue;
        }
        let start = |name: &str, work| spawn(format!("{name}-{number}"), &dir, tracker, work);
        let start_or_share = |name, work| start(name, work).unwrap_or_else(|work| drop(tracker.spawn(work)));
        let pacing = ThreadPacing::new(dir.commit(), workers.tuning());
        let [paced, unpaced, slots, files, write_back] = [(); 5].map(|()| dir.commit().clone());
        if start("commit", Box::pin(async move { paced.run_commits(pacing).await })).is_err() {
            tracker.spawn(async move { unpaced.run_commits(()).await });
        }
        start_or_share("journal", Box::pin(async move { slots.run_slots().await }));
        start_or_share("segments", Box::pin(async move { files.run_file_commits().await }));
        start_or_share("write-back", Box::pin(async move { write_back.run_write_back().await }));
        start_or_share("reads", Box::pin(reads));
        start_or_share("cache", Box::pin(dir.run_cache()));
    }
}

type Work = BoxFuture<'static, ()>;

/// Runs `work` on a new thread, which keeps the directory locked. Returns it if the thread cannot start.
fn spawn(name: String, dir: &Arc<LogDir>, tracker: &TaskTracker, work: Work) -> Result<(), Work> {
    let dir = dir.clone();
    let runtime = Handle::current();
    let token = tracker.token();
    let (sender, receiver) = std::sync::mpsc::channel::<Work>();
    let run = move || {
        let _context = runtime.enter();
        receiver.into_iter().for_each(|work| dir.disk().block_on(pin!(super::heap::collect_during(work))));
        drop(dir);
        drop(token);
    };
    if let Err(error) = std::thread::Builder::new().name(name).spawn(run) {
        tracing::warn!(%error, "failed to start a group commit thread; using the main thread");
        return Err(work);
    }
    sender.send(work).map_err(|unsent| unsent.0)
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
        let commit = commit.clone();
        let tuning = tuning.clone();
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
            let halfway = self.commit.arrived_bytes();
            let rest = self.delay();
            if !rest.is_zero() {
                sleep(rest);
                self.pacer.on_waited(self.commit.arrived_bytes() > halfway, self.origin.elapsed());
            }
        }
        self.committed = self.commit.arrived_bytes();
        self.pacer.on_round(self.origin.elapsed());
    }
}
