//! Moves replicas between the log directories of this node (KIP-113).
//!
//! [`Directories`] holds the requested moves and this module executes them. A future log in the destination directory
//! copies the current log until it has caught up, then replaces it while appends are blocked. A crash leaves one of the
//! two intact (see `goatq_storage::log_dir`), and an interrupted move restarts. Compaction is paused during a move,
//! because a copy that mixes data from before and after a compaction could resurrect deleted records.

mod rule;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use goatq_metadata::decide::directories::PlacedReplica;
use goatq_metadata::entropy::Entropy;
use goatq_partition::directories::{Directories, ReplicaName};
use goatq_partition::{Partition, PartitionRegistry, Replica};
use goatq_protocol::record::{BatchError, split};
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::throttle::Throttles;
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::error::{AppendError, LogError, ReadError};
use goatq_storage::io::IoClass;
use goatq_storage::log::{AppendOptions, Log, Origin, ViewError};
use goatq_storage::log_dir::{FutureLog, LogDir, LogDirError, LogRequest, OpenLogError};
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use rule::Step;

/// Bytes copied per step.
const CHUNK_BYTES: usize = 1 << 20;
/// Sync after copying this many bytes, to keep the final sync short.
const SYNC_AFTER: usize = 32 << 20;
/// Maximum number of chunks copied while appends are blocked.
const MAX_FINAL_CHUNKS: usize = 64;
/// How long a throttled move waits before checking the throttle again.
const THROTTLE_BACKOFF: Duration = Duration::from_millis(50);
/// Backoff before a failed move is retried.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// How long a move keeps its place among the writers that wait for the target directory.
const ROOM_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a move failed.
#[derive(Debug, thiserror::Error)]
enum MoveError {
    #[error("this node no longer has the replica")]
    Gone,
    #[error("the source or destination log directory has failed")]
    Failed,
    #[error("the replica has emptied its log to copy it from the leader")]
    Restarted,
    #[error("not enough free space in the destination directory")]
    OutOfSpace,
    #[error("the future log cannot keep up with appends")]
    Behind,
    #[error("nothing to copy from offset {0}")]
    Gap(i64),
    #[error("corrupt batch: {0}")]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Open(#[from] OpenLogError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The background task that moves replicas between log directories.
pub struct Mover {
    pub directories: Arc<Directories>,
    pub partitions: Arc<PartitionRegistry>,
    pub throttles: Arc<Throttles>,
    pub clock: Arc<dyn Clock>,
    pub offload: Offload,
    /// Receives the new directory of each moved replica.
    pub misplaced: UnboundedSender<PlacedReplica>,
    /// Receives the moves that wait for disk space.
    pub health: Arc<Health>,
    pub entropy: Mutex<Entropy>,
    /// Maximum concurrent moves.
    pub max_concurrent: usize,
}

/// A move in progress.
struct Move {
    name: ReplicaName,
    partition: Arc<Partition>,
    to: usize,
    dir: Arc<LogDir>,
    future: FutureLog,
    /// The log's restart count when the move began.
    restarts: usize,
}

impl Move {
    /// Fails if the log has restarted. The copy may then lack records, although its epochs agree with the log's.
    fn check_source(&self, log: &Log) -> Result<(), MoveError> {
        if log.restart_count() == self.restarts { Ok(()) } else { Err(MoveError::Restarted) }
    }
}

impl Mover {
    /// Runs until cancelled.
    pub async fn run(self, cancel: CancellationToken) {
        let this = Arc::new(self);
        let mut in_progress = FuturesUnordered::new();
        let mut running: Vec<ReplicaName> = Vec::new();
        // The moves that lack space, with their destinations. They take no turn.
        let mut waiting: Vec<(ReplicaName, usize)> = Vec::new();
        loop {
            waiting.retain(|(name, to)| this.directories.is_move_requested(name, *to));
            this.report(&waiting);
            while in_progress.len() < this.max_concurrent {
                let mut busy = running.clone();
                busy.extend(waiting.iter().map(|(name, _)| name.clone()));
                let Some((name, to)) = this.directories.next_move(&busy) else { break };
                running.push(name.clone());
                in_progress.push(this.clone().execute(name, to));
            }
            // One resumes at a time, or two that do not fit together would fill the disk again and again.
            let may_resume = in_progress.is_empty() && !waiting.is_empty();
            tokio::select! {
                () = cancel.cancelled() => return,
                () = this.directories.moves_changed() => {}
                Some((name, full_dir)) = in_progress.next() => {
                    running.retain(|other| *other != name);
                    if let Some(to) = full_dir {
                        waiting.push((name, to));
                    }
                }
                () = sleep(RETRY_BACKOFF), if may_resume => if let Some(at) = this.first_with_space(&waiting).await {
                    let (name, to) = waiting.remove(at);
                    running.push(name.clone());
                    in_progress.push(this.clone().execute(name, to));
                },
            }
        }
    }

    fn report(&self, waiting: &[(ReplicaName, usize)]) {
        let problem = waiting.first().map(|((topic, partition), to)| {
            Problem::degraded(format!(
                "{} move(s) between log directories wait for space, such as {topic}-{partition} to {}. Free space there, \
                 or cancel a move by moving the replica to its current directory",
                waiting.len(),
                self.directories.open()[*to].path().display()
            ))
        });
        self.health.set_problems("space for moves", Vec::from_iter(problem));
    }

    /// Finds a waiting move that can go on, or that will fail for another reason.
    async fn first_with_space(self: &Arc<Self>, waiting: &[(ReplicaName, usize)]) -> Option<usize> {
        let this = self.clone();
        let waiting = waiting.to_vec();
        let find = move || {
            waiting.iter().position(|((topic, index), to)| {
                let dir = &this.directories.open()[*to];
                dir.health().is_poisoned()
                    || this.partitions.get(topic, *index).is_none_or(|it| fits(dir, it.log().size()))
            })
        };
        self.offload.run(find).await
    }

    /// Returns the replica, and its destination if the move must wait for space there.
    async fn execute(self: Arc<Self>, name: ReplicaName, to: usize) -> (ReplicaName, Option<usize>) {
        let moved = self.clone().attempt(&name, to).await;
        self.directories.unregister_future_log(&name);
        let topic = &*name.0;
        let partition = name.1;
        match moved {
            Ok(true) => tracing::info!(topic, partition, "moved replica to another log directory"),
            Ok(false) => tracing::info!(topic, partition, "replica move between log directories was cancelled"),
            Err(MoveError::OutOfSpace) => return (name, Some(to)),
            Err(error @ (MoveError::Gone | MoveError::Failed)) => {
                tracing::warn!(topic, partition, %error, "replica move between log directories failed; giving up");
                self.directories.clear_move_request(&name, to);
            }
            Err(error) => {
                tracing::warn!(topic, partition, %error, "replica move between log directories failed; retrying");
                sleep(RETRY_BACKOFF).await;
            }
        }
        (name, None)
    }

    /// Attempts a move. Returns true if it completed and false if it was cancelled.
    async fn attempt(self: Arc<Self>, name: &ReplicaName, to: usize) -> Result<bool, MoveError> {
        let partition = self.partitions.get(&name.0, name.1).ok_or(MoveError::Gone)?;
        let dir = self.directories.open().get(to).cloned().ok_or(MoveError::Failed)?;
        if dir.health().is_poisoned() || partition.is_failed() {
            return Err(MoveError::Failed);
        }
        let log = partition.log();
        let destination = dir.clone();
        let bytes = log.size();
        let replica = name.clone();
        let has_space = move || {
            // Clean up after an attempt that a restart interrupted.
            destination.remove_futures(&replica.0, replica.1)?;
            io::Result::Ok(fits(&destination, bytes))
        };
        if !self.offload.run(has_space).await? {
            return Err(MoveError::OutOfSpace);
        }
        let _compaction_pause = self.offload.run(move || log.hold_compaction()).await;
        let destination = dir.clone();
        let request = request(&partition);
        let (unique, now_ms) = (self.entropy.lock().uuid(), self.clock.wall_ms());
        let future = self.offload.run(move || destination.begin_future(request, unique, now_ms)).await?;
        self.directories.register_future_log(name, to, future.log().clone());
        let restarts = partition.log().restart_count();
        let moving = Arc::new(Move { name: name.clone(), partition, to, dir, future, restarts });
        let moved = self.copy(&moving).await;
        if !matches!(moved, Ok(true)) {
            let discarded = self.offload.run(move || moving.dir.discard_future(&moving.future)).await;
            if let Err(error) = discarded {
                tracing::warn!(%error, "failed to remove the future log of an abandoned replica move");
            }
        }
        moved
    }

    async fn copy(self: &Arc<Self>, moving: &Arc<Move>) -> Result<bool, MoveError> {
        let mut unsynced = 0;
        let mut previous_sync = usize::MAX;
        loop {
            if !self.directories.is_move_requested(&moving.name, moving.to) {
                return Ok(false);
            }
            if moving.dir.health().is_poisoned() || moving.partition.is_failed() {
                return Err(MoveError::Failed);
            }
            moving.check_source(&moving.partition.log())?;
            if !moving.dir.health().has_space() {
                return Err(MoveError::OutOfSpace);
            }
            if self.throttles.moves().is_exceeded(self.clock.monotonic()) {
                sleep(THROTTLE_BACKOFF).await;
                continue;
            }
            // The timeout repeats the checks above.
            if tokio::time::timeout(ROOM_TIMEOUT, moving.future.log().wait_for_room(0)).await.is_err() {
                continue;
            }
            let view = moving.partition.log().view();
            let log_end = view.log().log_end_offset();
            let step = rule::next(&Replica(view.log()), &Replica(moving.future.log()));
            let mut copied = None;
            if let Step::Copy(from) = step {
                match view.read(from..i64::MAX, CHUNK_BYTES, IoClass::Move).await {
                    Ok(batches) => copied = Some(batches.to_bytes()),
                    Err(ViewError::LogChanged) => continue,
                    Err(ViewError::Failed(error)) => return Err(error.into()),
                }
            }
            let bytes = copied.as_ref().map_or(0, Bytes::len);
            self.throttles.moves().record(bytes as u64, self.clock.monotonic());
            unsynced += bytes;
            let now_ms = self.clock.wall_ms();
            let copy = moving.future.log().clone();
            self.offload.run(move || advance(&copy, step, copied, now_ms)).await?;
            let may_switch = rule::may_switch(step, bytes, moving.future.log().log_end_offset(), log_end);
            if may_switch || unsynced > SYNC_AFTER {
                let copy = moving.future.log().clone();
                self.offload.run(move || copy.checkpoint(now_ms)).await?;
                if may_switch && rule::is_last_sync(unsynced, previous_sync) && self.finish(moving).await? {
                    return Ok(true);
                }
                previous_sync = std::mem::take(&mut unsynced);
            }
        }
    }

    /// Replaces the current log with the future log. Returns false if more was appended than can be copied while
    /// appends are blocked.
    async fn finish(self: &Arc<Self>, moving: &Arc<Move>) -> Result<bool, MoveError> {
        let this = self.clone();
        let work = moving.clone();
        let replace = move || {
            let source = this.directories.dir_of(&work.name)?;
            work.partition.replace_log(|log| this.replace(&work, &source, log), |log| this.retire(&work, &source, log))
        };
        let switch = moving.partition.announce_switch().await;
        let replaced = self.offload.run(replace).await;
        drop(switch);
        match replaced {
            None => return Err(MoveError::Gone),
            Some(Err(MoveError::Behind)) => return Ok(false),
            Some(replaced) => replaced?,
        }
        let dir = moving.dir.clone();
        if let Err(error) = self.offload.run(move || dir.write_checkpoint_files()).await {
            tracing::warn!(dir = %moving.dir.path().display(), %error, "failed to write checkpoint files after a replica move");
        }
        let placed = PlacedReplica {
            topic_id: moving.partition.topic_id(),
            partition: moving.partition.index(),
            directory: moving.dir.directory_id(),
            anew: false,
        };
        // The receiver is gone during shutdown; the next startup reports the directory.
        self.misplaced.send(placed).ok();
        Ok(true)
    }

    /// Copies the remaining records and promotes the future log. Appends must be blocked.
    fn replace(&self, moving: &Move, source: &LogDir, log: &Arc<Log>) -> Result<Arc<Log>, MoveError> {
        let topic = &*moving.name.0;
        let partition = moving.name.1;
        moving.check_source(log)?;
        let copy = moving.future.log();
        let now_ms = self.clock.wall_ms();
        let mut chunks = 0;
        loop {
            let step = rule::next(&Replica(log), &Replica(copy));
            let records = match step {
                Step::Complete => break,
                Step::StartOver(_) | Step::Truncate(_) => return Err(MoveError::Behind),
                Step::Copy(_) if chunks == MAX_FINAL_CHUNKS => return Err(MoveError::Behind),
                Step::Copy(from) => match log.read(from, CHUNK_BYTES, i64::MAX, true)?.batches_now() {
                    Ok(batches) => batches.to_bytes(),
                    Err(ViewError::LogChanged) => return Err(MoveError::Behind),
                    Err(ViewError::Failed(error)) => return Err(error.into()),
                },
            };
            advance(copy, step, Some(records), now_ms)?;
            chunks += 1;
        }
        if log.log_start_offset() > copy.log_start_offset() {
            copy.advance_start_offset(log.log_start_offset(), log.log_end_offset())?;
        }
        copy.store_skips(&log.skips()).map_err(LogError::Io)?;
        // The promotion saves this state, except for what only memory holds.
        copy.inherit_state(log);
        let moves = source.moves(topic, partition).saturating_add(1);
        Ok(moving.dir.promote_future(&moving.future, moves, request(&moving.partition), now_ms)?)
    }

    /// Passes the high watermark to the new directory, and deletes the original log.
    fn retire(&self, moving: &Move, source: &LogDir, log: &Log) {
        let topic = &*moving.name.0;
        let partition = moving.name.1;
        let now_ms = self.clock.wall_ms();
        if moving.partition.is_replicated() {
            // The periodic checkpoint waits for a high watermark to change.
            let moved = moving.partition.log();
            let committed = moving.partition.high_watermark().min(moved.durable_end());
            moving.dir.set_high_watermarks(std::iter::once((moved.name(), committed)));
        }
        // Failures of the source directory no longer affect the partition.
        log.set_listener(Arc::new(NoListener));
        let mut entropy = self.entropy.lock();
        let kept = source.keep_set_aside(topic, partition, || entropy.uuid()).map_err(|error| LogDirError::Io {
            path: source.path().to_owned(),
            what: "keeping the records that were set aside",
            source: error,
        });
        if let Err(error) = kept.and_then(|()| source.delete_logs(&[(topic, partition)], now_ms, || entropy.uuid())) {
            let reason = format!("failed to remove {topic}-{partition} after moving it to another directory: {error}");
            source.health().fail(&reason, error.is_transient());
        }
        self.directories.complete_move(&moving.name, moving.to);
    }
}

/// Returns whether a directory takes a replica of this size. Blocks.
fn fits(dir: &LogDir, bytes: u64) -> bool {
    dir.health().has_space_for(bytes) && dir.health().has_space()
}

/// Builds the request to open a partition's log. The partition attaches its listener later.
fn request(partition: &Partition) -> LogRequest {
    LogRequest {
        topic: partition.topic().to_owned(),
        partition: partition.index(),
        topic_id: Some(partition.topic_id()),
        config: partition.config().log.clone(),
        listener: Arc::new(NoListener),
    }
}

/// Applies a step to the future log. Blocks.
fn advance(copy: &Log, step: Step, records: Option<Bytes>, now_ms: i64) -> Result<(), MoveError> {
    let from = match step {
        Step::StartOver(offset) => return Ok(copy.truncate_fully_and_start_at(offset)?),
        Step::Truncate(offset) => return Ok(copy.truncate_to(offset)?),
        Step::Complete => return Ok(()),
        Step::Copy(from) => from,
    };
    let batches = split(&records.unwrap_or_default()).collect::<Result<Vec<_>, _>>()?;
    let Some(first) = batches.first().map(|batch| batch.header().base_offset) else { return Err(MoveError::Gap(from)) };
    for batch in &batches {
        batch.verify_crc()?;
    }
    // The log start offset may fall inside a batch.
    if first < from && copy.log_start_offset() == from {
        copy.truncate_fully_and_start_at(first)?;
    }
    let options = AppendOptions { leader_epoch: -1, origin: Origin::Replication, now_ms };
    copy.append(batches, options)?;
    Ok(())
}
