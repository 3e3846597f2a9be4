//! The per-shard task, which loads the shard and then waits for its commits and timers and runs its jobs.

use std::convert::Infallible;
use std::sync::Arc;

use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::clock::Clock;

use super::background::Background;
use super::load::{self, LoadError, Loaded};
use super::load_tracker::LoadGuard;
use super::log::{CoordinatorLog, WriteError};
use super::machine::StateMachine;
use super::shard::{LeadershipLost, ShardCore, ShardLimits, Wakeup};
use super::{MakeMachine, Shard, now};

/// Backoff after a failed log read.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(1_000, 30_000);

pub(super) struct Driver<M: StateMachine> {
    pub(super) name: &'static str,
    pub(super) shard: Arc<Shard<M>>,
    pub(super) log: Arc<dyn CoordinatorLog>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) limits: ShardLimits,
    pub(super) background: Background,
    pub(super) make: MakeMachine<M>,
}

#[derive(Debug, thiserror::Error)]
enum DriveError {
    #[error("stopped: {0}")]
    Log(#[from] WriteError),
    #[error("lost partition leadership")]
    Lost,
}

impl From<LeadershipLost> for DriveError {
    fn from(_: LeadershipLost) -> Self {
        Self::Lost
    }
}

impl<M: StateMachine> Driver<M> {
    /// Runs until the shard is closed. Closes it if the log fails or leadership is lost.
    pub(super) async fn run(self, loading: LoadGuard) {
        let cancel = self.shard.cancel.clone();
        let ended = cancel.run_until_cancelled(self.drive(loading)).await;
        let name = self.name;
        let partition = self.shard.partition;
        let epoch = self.shard.epoch;
        match ended {
            None => tracing::debug!(name, partition, epoch, "unloaded coordinator partition"),
            Some(error) => {
                tracing::warn!(name, partition, epoch, %error, "coordinator partition stopped; its requests fail with NOT_COORDINATOR until the next leader \
             election")
            }
        }
        self.shard.close();
    }

    async fn drive(&self, loading: LoadGuard) -> DriveError {
        match self.try_drive(loading).await {
            Ok(never) => match never {},
            Err(error) => error,
        }
    }

    /// Replays the log, retrying read errors because a corrupt segment may be repaired.
    async fn load(&self) -> Result<(M, Loaded), WriteError> {
        let name = self.name;
        let partition = self.shard.partition;
        let epoch = self.shard.epoch;
        let mut backoff = BACKOFF;
        loop {
            let empty = (self.make)(partition, epoch);
            match load::load(empty, &*self.log, self.limits.load_bytes).await {
                Ok(loaded) => return Ok(loaded),
                Err(LoadError::Log(error)) => return Err(error),
                Err(LoadError::Read(error)) => {
                    tracing::warn!(name, partition, epoch, %error, "failed to load coordinator partition; retrying");
                }
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    async fn try_drive(&self, loading: LoadGuard) -> Result<Infallible, DriveError> {
        let started = self.clock.monotonic();
        let (machine, loaded) = self.load().await?;
        let took_ms = u64::try_from(self.clock.monotonic().saturating_sub(started).as_millis()).unwrap_or(u64::MAX);
        let name = self.name;
        let partition = self.shard.partition;
        let epoch = self.shard.epoch;
        let records = loaded.records;
        let corrupt = loaded.corrupt;
        tracing::debug!(name, partition, epoch, records, corrupt, took_ms, "loaded coordinator partition");
        let permit = self.log.clone().permit().await;
        loading.done(&loaded);
        let core = ShardCore::new(machine, self.log.clone(), self.limits, loaded.end);
        self.shard.activate(core, &*permit, now(&*self.clock))?;
        drop(permit);
        tokio::select! {
            biased;
            ended = self.run_ticks() => ended,
            ended = self.run_jobs() => ended,
        }
    }

    /// Runs one job at a time, so that the shards take turns on the background threads.
    async fn run_jobs(&self) -> Result<Infallible, DriveError> {
        loop {
            match self.shard.next_job() {
                Some(job) => self.shard.finish_job(self.background.run(job).await, &*self.clock)?,
                None => self.shard.has_jobs.notified().await,
            }
        }
    }

    async fn run_ticks(&self) -> Result<Infallible, DriveError> {
        loop {
            let wakeup = self.shard.tick(now(&*self.clock))?;
            self.wait(wakeup).await?;
        }
    }

    async fn wait(&self, wakeup: Wakeup) -> Result<(), WriteError> {
        if wakeup.permit {
            self.log.clone().permit().await;
            return Ok(());
        }
        let sleep = async {
            match wakeup.deadline {
                Some(at) => tokio::time::sleep(at.saturating_sub(self.clock.monotonic())).await,
                None => std::future::pending().await,
            }
        };
        let committed = async {
            match wakeup.commit {
                Some(end) => self.log.committed(end).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.shard.wake.notified() => Ok(()),
            () = sleep => Ok(()),
            result = committed => result,
        }
    }
}
