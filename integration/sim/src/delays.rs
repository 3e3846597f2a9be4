//! Delays every disk read and every blocking job by a time that the seed decides.
//!
//! Most delays are short. Some reads of a partition take long enough for its log to change meanwhile.

use std::cell::RefCell;
use std::future::{pending, poll_fn, ready};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_storage::io::sim::SimDisk;
use goatq_storage::io::sim::delays::{Delays, Job, JobOutput};
use goatq_traffic::history::PartitionKey;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::clients::churn;

const QUICK_MS: u64 = 2;
const SLOW_JOB_MS: u64 = 50;
const SLOW_READ_MS: u64 = 400;
const SLOW_SHARE: f64 = 0.02;
/// The share of slow reads in the topics that change most.
const SLOW_SHARE_IN_CHURN: f64 = 0.3;

/// A read of a partition's file.
pub(crate) struct DelayedRead {
    pub(crate) disk: SimDisk,
    pub(crate) partition: PartitionKey,
    /// The simulation time at which it completes.
    pub(crate) due: Duration,
}

struct Schedule {
    rng: StdRng,
    /// Whether all delays are short.
    is_healed: bool,
    /// The reads since the last [`take_reads`]. Each is gone once its reader no longer waits.
    started: Vec<Weak<DelayedRead>>,
}

thread_local! {
    static SCHEDULE: RefCell<Schedule> = RefCell::new(Schedule::new(0));
}

impl Schedule {
    fn new(seed: u64) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), is_healed: false, started: Vec::new() }
    }

    fn draw(&mut self, slow_share: f64, slow_ms: u64) -> Duration {
        let is_slow = !self.is_healed && self.rng.random_bool(slow_share);
        Duration::from_millis(self.rng.random_range(0..=if is_slow { slow_ms } else { QUICK_MS }))
    }
}

/// Starts without delays. The disks then know that no write completes while this thread blocks.
pub fn init() {
    Delays { read: |_, _| ready(()).boxed(), job: |job| ready(job()).boxed() }.install();
}

/// Delays the reads and jobs of all nodes from now on.
pub(crate) fn start(seed: u64) {
    SCHEDULE.set(Schedule::new(seed));
    Delays { read: delay_read, job: delay_job }.install();
}

/// Keeps all further delays short.
pub(crate) fn heal() {
    SCHEDULE.with_borrow_mut(|schedule| schedule.is_healed = true);
}

/// Returns the reads that have started since the last call.
pub(crate) fn take_reads() -> Vec<Weak<DelayedRead>> {
    SCHEDULE.with_borrow_mut(|schedule| std::mem::take(&mut schedule.started))
}

/// Whether the caller is a check between two steps, for which no time passes.
fn is_check() -> bool {
    Handle::try_current().is_err()
}

fn delay_read(disk: &SimDisk, path: &Path) -> BoxFuture<'static, ()> {
    if is_check() {
        return ready(()).boxed();
    }
    let partition = partition_of(path);
    let slow_share = match &partition {
        Some((topic, _)) if churn::TOPICS.contains(&topic.as_str()) => SLOW_SHARE_IN_CHURN,
        Some((topic, _)) if !topic.ends_with("metadata") => SLOW_SHARE,
        _ => 0.0,
    };
    let delay = SCHEDULE.with_borrow_mut(|schedule| schedule.draw(slow_share, SLOW_READ_MS));
    let due = turmoil::sim_elapsed().unwrap_or_default() + delay;
    let read = partition.map(|partition| Arc::new(DelayedRead { disk: disk.clone(), partition, due }));
    SCHEDULE.with_borrow_mut(|schedule| schedule.started.extend(read.as_ref().map(Arc::downgrade)));
    let mut timer = Box::pin(sleep(delay));
    // A check may take over a read-ahead.
    poll_fn(move |cx| if is_check() { Poll::Ready(()) } else { timer.poll_unpin(cx) }).map(|()| drop(read)).boxed()
}

/// Other tasks run both before the job and between its end and its caller's next step.
fn delay_job(job: Job) -> BoxFuture<'static, JobOutput> {
    if is_check() {
        return ready(job()).boxed();
    }
    let pause = || sleep(SCHEDULE.with_borrow_mut(|schedule| schedule.draw(SLOW_SHARE, SLOW_JOB_MS)));
    let task = tokio::spawn(async move {
        pause().await;
        let output = job();
        pause().await;
        output
    });
    Box::pin(async move {
        match task.await {
            Ok(output) => output,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The machine has crashed.
            Err(_) => pending().await,
        }
    })
}

fn partition_of(path: &Path) -> Option<PartitionKey> {
    let mut folder = path.parent()?.file_name()?.to_str()?;
    // A simulated file keeps the path under which a move created it.
    if folder.ends_with("-future") {
        folder = folder.rsplit_once('.')?.0;
    }
    let (topic, index) = folder.rsplit_once('-')?;
    Some((topic.to_owned(), index.parse().ok()?))
}
