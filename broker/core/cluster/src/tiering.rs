//! Uploads segments to the object store and applies retention to both tiers. [`goatq_partition::remote`] has the invariants.
//!
//! Each tiered replica has a task for the length of a leader epoch.
//!
//! The other parts of tiered storage: the manifest's rules are in `goatq_metadata::decide::remote`, its settings in
//! `goatq_config::tiering`, reads in [`goatq_partition::remote`], and the object formats in [`goatq_objects`].

mod adopt;
mod check;
mod clean;
mod disk;
mod ledger;
mod owner;
mod probe;
mod repair;
mod retention;
mod status;
mod upload;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use goatq_config::LiveConfig;
use goatq_config::tiering::{TieringConfig, TopicTiering};
use goatq_controller::Controller;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::remote::{ChangeRemoteLog, RemoteAppend, RemoteLogError};
use goatq_metadata::entropy::Entropy;
use goatq_metadata::planted::Planted;
use goatq_metadata::record::RemoteEntry;
use goatq_objects::ObjectError;
use goatq_partition::remote::{RemoteLog, RemoteStore};
use goatq_partition::{Partition, PartitionRegistry};
use goatq_protocol::Uuid;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::health::Health;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::error::{LogError, ReadError};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::metadata::applied::AppliedMetadata;
pub use disk::DiskIdentity;

/// Most partitions that do blocking disk work at a time, and most that list their objects.
const MAX_CONCURRENT: usize = 4;
/// Most objects that are read at a time before their local copy is deleted. Each holds about 4 MiB.
const MAX_READBACKS: usize = 10;
/// How often the node looks for new replicas and leader epochs, unless the task interval is shorter.
const SUPERVISE_INTERVAL: Duration = Duration::from_secs(1);

/// Why a step of tiering failed. Every step is retried.
#[derive(Debug, thiserror::Error)]
pub enum TierError {
    #[error(transparent)]
    Store(#[from] ObjectError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Controller(#[from] SubmitError),
    #[error(transparent)]
    Rejected(#[from] RemoteLogError),
    #[error("node {0} has not written to this object store; all nodes must share one remote.log.storage.url")]
    NotShared(i32),
    /// The node's problems give the reason, if it lasts.
    #[error("the object store is not this cluster's alone")]
    NotOwner,
    #[error("another broker changed the claim to the object store meanwhile")]
    Raced,
    #[error("the claim to the object store in the metadata has an unknown format")]
    InvalidLedger,
    #[error(
        "it lacks at least {count} objects, such as {example}. Mount the store or finish copying it, or accept the loss \
         with --force"
    )]
    Incomplete { count: usize, example: String },
    #[error("the object with offset {0} is lost or damaged, so the replica keeps its copy")]
    Unrepaired(i64),
}

type Result<T> = std::result::Result<T, TierError>;

/// The work of a replica's task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Upload,
    LocalRetention,
    Retention,
    CleanUp,
    Restart,
}

/// A node's part in tiered storage.
pub struct Tiering {
    pub node_id: i32,
    pub config: Arc<LiveConfig>,
    pub clock: Arc<dyn Clock>,
    pub controller: Controller,
    pub applied: AppliedMetadata,
    pub partitions: Arc<PartitionRegistry>,
    pub store: Arc<RemoteStore>,
    pub offload: Offload,
    pub entropy: Mutex<Entropy>,
    pub planted: Option<Planted>,
    pub health: Arc<Health>,
    pub disk: Option<DiskIdentity>,
    pub state: TieringState,
}

/// The tasks of a node, and their limits.
pub struct TieringState {
    task_interval: Duration,
    tasks: Mutex<BTreeMap<(Uuid, i32), Arc<ReplicaTask>>>,
    probe: Mutex<probe::Probe>,
    ownership: Mutex<owner::Ownership>,
    /// Lock order: before `tasks`.
    damaged: Mutex<check::Damaged>,
    uploads: Semaphore,
    listings: Semaphore,
    readbacks: Semaphore,
    disk_work: Semaphore,
}

impl TieringState {
    pub fn new(task_interval: Duration) -> Self {
        let [uploads, listings, readbacks, disk_work] =
            [0, MAX_CONCURRENT, MAX_READBACKS, MAX_CONCURRENT].map(Semaphore::new);
        Self {
            task_interval,
            tasks: Mutex::default(),
            probe: Mutex::default(),
            ownership: Mutex::default(),
            damaged: Mutex::default(),
            uploads,
            listings,
            readbacks,
            disk_work,
        }
    }
}

/// One replica in one leader epoch.
struct ReplicaTask {
    partition: Arc<Partition>,
    leader_epoch: i32,
    leads: bool,
    has_leader: bool,
    stop: CancellationToken,
    /// The jobs whose last run failed.
    failures: Mutex<BTreeMap<Job, String>>,
    /// The oldest segment that retention has kept.
    oldest: Mutex<Option<RemoteEntry>>,
    covered: Mutex<owner::Covered>,
    /// The topic's copy lag holds back the segments that end after this offset.
    due_end: AtomicI64,
    /// Held while damage is confirmed and repaired, so that two checks do not both repair it.
    repairing: tokio::sync::Mutex<()>,
}

impl ReplicaTask {
    /// Returns the current remote log, if tiered storage is enabled.
    fn remote(&self) -> Option<Arc<RemoteLog>> {
        self.partition.remote().filter(|remote| remote.enabled)
    }
}

impl Tiering {
    /// Starts the node's tasks.
    pub fn start(self: &Arc<Self>) {
        self.store.background.spawn(self.clone().supervise());
        if self.store.is_configured() {
            self.store.background.spawn(self.clone().probe_store());
            self.store.background.spawn(self.clone().clean_removed_topics());
            self.store.background.spawn(self.clone().watch_store());
            for check in [check::Check::Size, check::Check::Content] {
                self.store.background.spawn(self.clone().check_objects(check));
            }
        }
    }

    async fn supervise(self: Arc<Self>) {
        let mut images = self.applied.watch();
        let mut permits = 0;
        loop {
            let config = self.config.tiering();
            self.store.maintain(&config);
            self.state.uploads.add_permits(config.max_uploads.saturating_sub(permits));
            permits = permits.max(config.max_uploads);
            permits -= self.state.uploads.forget_permits(permits - config.max_uploads);
            self.update_tasks(&config);
            self.report_problems();
            sleep(config.task_interval.min(SUPERVISE_INTERVAL)).await;
            let is_unused = !self.store.is_configured() && self.state.tasks.lock().is_empty();
            if is_unused && images.changed().await.is_err() {
                return;
            }
        }
    }

    fn update_tasks(self: &Arc<Self>, config: &TieringConfig) {
        let (mut tasks, image) = (self.state.tasks.lock(), self.applied.image());
        let mut ended = std::mem::take(&mut *tasks);
        for partition in self.partitions.snapshot().iter().filter(|partition| partition.remote().is_some()).cloned() {
            let key = (partition.topic_id(), partition.index());
            // A deleted topic that can be recovered is not found here, so it only replicates.
            let assigned = image.topics.by_id(&key.0).and_then(|topic| topic.partition(key.1));
            let (leader, leader_epoch) = assigned.map_or((-1, -1), |assigned| (assigned.leader, assigned.leader_epoch));
            let is_current =
                |task: &Arc<ReplicaTask>| task.leader_epoch == leader_epoch && Arc::ptr_eq(&task.partition, &partition);
            if ended.get(&key).is_some_and(is_current) {
                tasks.extend(ended.remove_entry(&key));
                continue;
            }
            let leads = leader == self.node_id;
            let stop = CancellationToken::new();
            let task = Arc::new(ReplicaTask {
                partition,
                leader_epoch,
                leads,
                has_leader: leader >= 0,
                stop,
                failures: Mutex::default(),
                oldest: Mutex::default(),
                covered: Mutex::default(),
                due_end: AtomicI64::new(0),
                repairing: tokio::sync::Mutex::default(),
            });
            tasks.insert(key, task.clone());
            let jobs = if leads { &[Job::Upload, Job::Retention, Job::CleanUp][..] } else { &[Job::Restart] };
            let background = self.store.background.next_thread();
            for job in jobs.iter().chain(&[Job::LocalRetention]) {
                let backoff = ExponentialBackoff::new(config.retry_backoff, config.max_retry_backoff);
                background.spawn(self.clone().repeat(task.clone(), *job, backoff));
            }
        }
        ended.values().for_each(|task| task.stop.cancel());
    }

    /// Runs a job until the task ends. A run is not interrupted, so that an upload can abort in order.
    async fn repeat(self: Arc<Self>, task: Arc<ReplicaTask>, job: Job, mut backoff: ExponentialBackoff) {
        let mut cleaned = None;
        while !task.stop.is_cancelled() {
            let changed = task.partition.tier.changed.notified();
            let result = match job {
                Job::Upload => Box::pin(self.upload_sealed(&task)).await,
                Job::LocalRetention => Box::pin(self.delete_local(&task)).await,
                Job::Retention => Box::pin(self.expire(&task)).await,
                Job::CleanUp => Box::pin(self.clean_partition(&task, &mut cleaned)).await,
                Job::Restart => Box::pin(self.restart_follower(&task)).await,
            };
            let succeeded = self.note(&task, job, result);
            if succeeded {
                backoff.reset();
            }
            tokio::select! {
                biased;
                () = task.stop.cancelled() => {}
                () = changed, if succeeded && job != Job::Upload => {}
                () = sleep(if succeeded { self.state.task_interval } else { backoff.next_delay() }) => {}
            }
        }
    }

    /// Records the result of a run, and logs the first of a series of failures. Returns whether it succeeded.
    fn note(&self, task: &ReplicaTask, job: Job, result: Result<()>) -> bool {
        let (mut failures, partition) = (task.failures.lock(), &task.partition);
        match &result {
            Ok(()) if failures.remove(&job).is_some() => {
                tracing::info!(?partition, ?job, "tiered storage has recovered")
            }
            // The leader, the config or the log start offset changed meanwhile, or the node reports the store.
            Ok(())
            | Err(
                TierError::Rejected(_)
                | TierError::NotOwner
                | TierError::Log(LogError::Closed)
                | TierError::Read(ReadError::OutOfRange { .. }),
            ) => {}
            Err(error) => {
                if let TierError::Store(error) = error {
                    self.store.count_error(error);
                }
                if failures.insert(job, error.to_string()).is_none() {
                    tracing::warn!(?partition, ?job, %error, "tiered storage failed; keeping local records and retrying");
                }
            }
        }
        result.is_ok()
    }

    fn topic_config(&self, partition: &Partition) -> TopicTiering {
        let image = self.applied.image();
        let config = self.config.topic_tiering(self.config.with_kept_letters(&image, partition.topic()).as_deref());
        // A broker default can make a tiered topic compacted.
        TopicTiering { copy_disabled: config.copy_disabled || partition.config().compact, ..config }
    }

    /// Runs blocking work on a partition, with the wall time.
    async fn on_disk<T: Send + 'static>(
        &self,
        task: &ReplicaTask,
        work: impl FnOnce(&Partition, i64) -> std::result::Result<T, LogError> + Send + 'static,
    ) -> Result<T> {
        let _permit = self.state.disk_work.acquire().await;
        let partition = task.partition.clone();
        let now_ms = self.clock.wall_ms();
        Ok(self.offload.run(move || work(&partition, now_ms)).await?)
    }

    /// Changes the manifest as the leader of `leader_epoch`, and waits until this node has applied that.
    pub async fn change(
        &self,
        partition: &Partition,
        leader_epoch: i32,
        start_offset: i64,
        append: Option<RemoteAppend>,
    ) -> Result<()> {
        let topic_id = partition.topic_id();
        let partition = partition.index();
        self.controller.submit(ChangeRemoteLog { topic_id, partition, leader_epoch, start_offset, append }).await??;
        self.applied.wait_for(self.controller.image().applied_index).await;
        Ok(())
    }

    /// Lets a follower continue after records in the object store. After a failure, it copies what the leader has.
    async fn restart_follower(&self, task: &ReplicaTask) -> Result<()> {
        let result = self.skip_remote_records(task).await;
        task.partition.tier.has_skip_failed.fetch_or(result.is_err(), Ordering::Relaxed);
        result
    }

    async fn skip_remote_records(&self, task: &ReplicaTask) -> Result<()> {
        let moved = *task.partition.tier.moved.lock();
        let moved = moved.filter(|(requested, _)| requested.offset == task.partition.log_end_offset());
        let Some(((requested, local_start), remote)) = moved.zip(task.partition.remote()) else { return Ok(()) };
        // If the manifest has no such segment, this node's metadata is behind the leader's.
        let Some(segment) = remote.segment_at(local_start.saturating_sub(1)).await? else { return Ok(()) };
        let footer = remote.open(&segment).await?;
        let now = self.clock.monotonic();
        self.on_disk(task, move |partition, _| {
            partition.restart_after_remote(&requested, segment.end_offset, &footer.state().producer_snapshot, now)
        })
        .await?;
        task.partition.tier.moved.lock().take_if(|(latest, _)| *latest == requested);
        Ok(())
    }
}
