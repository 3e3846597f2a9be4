//! The broker lifecycle: registration, heartbeats and controlled shutdown.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use goatq_controller::Controller;
use goatq_controller::liveness::{BrokerHeartbeat, HeartbeatOutcome};
use goatq_controller::service::{BeginHandover, DeposedLeader};
use goatq_metadata::SubmitError;
use goatq_metadata::decide::alter_partition::AlterPartition;
use goatq_metadata::decide::brokers::{RegisterBroker, RegisterBrokerError, UnknownBroker};
use goatq_metadata::decide::directories::{AssignDirectories, PlacedReplica};
use goatq_metadata::decide::losses::{ReportLosses, ShortReplica};
use goatq_metadata::decide::successors::IncompleteDrain;
use goatq_metadata::image::{MetadataImage, PartitionImage};
use goatq_partition::directories::Directories;
use goatq_partition::{PartitionRegistry, PlannedHandover, begin_handover_to};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::health::{Health, Phase};
use goatq_runtime::threads::offload::Offload;
use goatq_storage::log::Log;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::metadata::applied::AppliedMetadata;

/// Backoff between attempts while the quorum is unreachable.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(250, 1_000);
/// Maximum replicas reported in one request.
const MAX_REPLICAS_PER_REQUEST: usize = 1_000;
/// Number of failed attempts per logged warning.
const ATTEMPTS_PER_WARNING: u32 = 40;
/// How long an on-demand heartbeat waits for pending metadata to be applied.
const APPLY_TIMEOUT: Duration = Duration::from_millis(100);
/// Heartbeat interval during controlled shutdown.
const SHUTDOWN_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);
/// How long a broker tries to hand over its leaderships, unless the election timeout is longer than its default.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker's registration, shared by all tasks that need the broker epoch.
#[derive(Debug, Clone)]
pub struct Registration {
    controller: Controller,
    applied: AppliedMetadata,
    command: RegisterBroker,
    interval: Duration,
    directories: Arc<Directories>,
    epoch: Arc<AtomicI64>,
    /// Set when shutdown begins. Every later heartbeat requests shutdown, with these reports.
    shutting_down: Arc<OnceLock<Vec<IncompleteDrain>>>,
}

/// A replica that lost acknowledged records, with its log, which keeps a loss marker until the controller has been
/// notified.
#[derive(Debug)]
pub struct DetectedLoss {
    /// The report for the controller.
    pub replica: ShortReplica,
    /// The log.
    pub(crate) log: Arc<Log>,
}

/// Why a broker could not join or stay in the cluster.
#[derive(Debug, thiserror::Error)]
pub enum RegisterFailure {
    /// The controller rejected the registration.
    #[error(transparent)]
    Refused(#[from] RegisterBrokerError),
    /// Another process registered with the same broker id.
    #[error("another process has registered as broker {id}: its epoch is {current}, not {given}")]
    Replaced {
        /// The broker id.
        id: i32,
        /// The epoch of this process.
        given: i64,
        /// The epoch of the other process.
        current: i64,
    },
    /// The local quorum service has stopped.
    #[error(transparent)]
    Stopped(SubmitError),
}

impl Registration {
    /// Creates the state of an unregistered broker. `applied` tracks the applied metadata; `interval` is
    /// `broker.heartbeat.interval.ms`.
    pub fn new(
        controller: Controller,
        applied: AppliedMetadata,
        command: RegisterBroker,
        interval: Duration,
        directories: Arc<Directories>,
    ) -> Self {
        let epoch = Arc::new(AtomicI64::new(-1));
        let shutting_down = Arc::default();
        Self { controller, applied, command, interval, directories, epoch, shutting_down }
    }

    /// Returns the broker epoch, or -1 before registration.
    pub fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Waits briefly for received metadata to be applied, since the requester of the heartbeat may be waiting for that.
    async fn wait_applied(&self) {
        let index = self.controller.image().applied_index;
        tokio::time::timeout(APPLY_TIMEOUT, self.applied.wait_for(index)).await.ok();
    }

    /// Handles an unrecognized broker epoch by registering again, unless another process has replaced this one.
    async fn renew(&self, unknown: UnknownBroker) -> Result<(), RegisterFailure> {
        match unknown {
            UnknownBroker::NotRegistered(_) => register(self).await,
            UnknownBroker::StaleEpoch { id, given, current } if current > given && given == self.epoch() => {
                Err(RegisterFailure::Replaced { id, given, current })
            }
            // The request predates the latest registration, or the controller has not seen that registration yet.
            UnknownBroker::StaleEpoch { .. } => {
                tokio::time::sleep(BACKOFF.initial).await;
                Ok(())
            }
        }
    }

    async fn heartbeat(&self) -> Result<Result<HeartbeatOutcome, UnknownBroker>, SubmitError> {
        let drains = self.shutting_down.get();
        let applied = self.applied.image().applied_index;
        let heartbeat = BrokerHeartbeat {
            id: self.command.id,
            epoch: self.epoch(),
            ready: true,
            want_shut_down: drains.is_some(),
            applied,
            directories: Some(self.directories.online()),
            cordoned: self.directories.cordoned(),
        };
        self.controller.heartbeat_after_drain(heartbeat, drains.cloned().unwrap_or_default()).await
    }
}

/// Registers the broker, retrying indefinitely. On success, the local metadata contains the registration.
///
/// # Errors
/// Returns [`RegisterFailure`] if retrying cannot help.
pub async fn register(registration: &Registration) -> Result<(), RegisterFailure> {
    let mut attempts = 0_u32;
    let mut backoff = BACKOFF;
    let mut command = registration.command.clone();
    let known = registration.controller.image().brokers.get(command.id).map_or(-1, |broker| broker.epoch);
    command.replaces = Some(known);
    loop {
        match registration.controller.submit(command.clone()).await {
            Ok(Ok(epoch)) => {
                registration.epoch.store(epoch, Ordering::Release);
                break;
            }
            // The local metadata predates this broker's previous incarnation.
            Ok(Err(RegisterBrokerError::Duplicate { current, .. })) => command.replaces = Some(current),
            Ok(Err(refused)) => return Err(refused.into()),
            Err(SubmitError::Stopped) => return Err(RegisterFailure::Stopped(SubmitError::Stopped)),
            Err(error) => {
                if attempts.is_multiple_of(ATTEMPTS_PER_WARNING) {
                    tracing::warn!(%error, "broker registration failed: metadata quorum unreachable; retrying");
                }
                attempts = attempts.wrapping_add(1);
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
    }
    let mut images = registration.controller.watch();
    let id = registration.command.id;
    let epoch = registration.epoch();
    let registered = images.wait_for(|image| image.brokers.get(id).is_some_and(|broker| broker.epoch >= epoch)).await;
    registered.map(drop).map_err(|_| RegisterFailure::Stopped(SubmitError::Stopped))
}

/// Sends heartbeats until the controller unfences the broker.
///
/// # Errors
/// Returns [`RegisterFailure`] if retrying cannot help.
pub async fn wait_unfenced(registration: &Registration) -> Result<(), RegisterFailure> {
    let mut backoff = BACKOFF;
    let is_applied = || registration.applied.image().brokers.get(registration.command.id).is_some_and(|it| !it.fenced);
    loop {
        match registration.heartbeat().await {
            Ok(Ok(response)) if !response.fenced => {
                registration.wait_applied().await;
                if is_applied() {
                    return Ok(());
                }
            }
            Ok(Err(unknown)) => registration.renew(unknown).await?,
            _ => {}
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Sends heartbeats until cancelled. Fails the node if another process registers with its id.
pub async fn send_heartbeats(registration: Registration, health: Arc<Health>, cancel: CancellationToken) {
    let mut wait = registration.interval;
    let mut backoff = BACKOFF;
    let mut requested = registration.controller.heartbeats_wanted();
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = tokio::time::sleep(wait) => {}
            Ok(()) = requested.changed() => registration.wait_applied().await,
        }
        let response = tokio::select! {
            () = cancel.cancelled() => return,
            response = registration.heartbeat() => response,
        };
        wait = registration.interval;
        match response {
            Ok(Ok(_)) => backoff.reset(),
            Ok(Err(unknown)) => {
                if let Err(error) = registration.renew(unknown).await {
                    return health.enter(Phase::Failed(error.to_string()));
                }
            }
            Err(SubmitError::Stopped) => return,
            Err(error) => {
                tracing::debug!(%error, "heartbeat to the active controller failed; retrying");
                wait = wait.min(backoff.next_delay());
            }
        }
    }
}

/// Waits until this broker has applied all that the active controller has decided so far.
pub async fn refresh_metadata(registration: Registration) {
    let controller = &registration.controller;
    let mut backoff = BACKOFF;
    loop {
        // The heartbeat ends any suspicion. The empty change then queues behind a fencing that is not committed yet.
        let empty = AlterPartition {
            broker_id: registration.command.id,
            broker_epoch: registration.epoch(),
            partitions: Vec::new(),
        };
        if registration.heartbeat().await.is_ok() && controller.submit(empty).await.is_ok() {
            break;
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
    let index = controller.image().applied_index;
    registration.applied.watch().wait_for(|image| image.applied_index >= index).await.ok();
}

/// Waits until every local replica that has a leader is in the ISR, then marks the node as caught up. Ignores replicas
/// being added by a reassignment.
pub async fn catch_up(
    mut images: watch::Receiver<Arc<MetadataImage>>,
    node: i32,
    health: Arc<Health>,
    cancel: CancellationToken,
) {
    let lags = |partition: &Arc<PartitionImage>| {
        let is_local = partition.replicas.contains(&node) && !partition.adding_replicas.contains(&node);
        is_local && !partition.is_lost(node) && partition.has_leader() && !partition.isr.contains(&node)
    };
    let all_in_sync = |image: &Arc<MetadataImage>| !image.topics.all().any(|topic| topic.partitions.iter().any(lags));
    tokio::select! {
        () = cancel.cancelled() => {}
        caught_up = images.wait_for(all_in_sync) => if caught_up.is_ok() { health.caught_up() },
    }
}

/// Reports the log directory of each replica whose assignment in the metadata is wrong or missing. Runs until
/// cancelled.
pub async fn report_directories(
    registration: Registration,
    mut misplaced: UnboundedReceiver<PlacedReplica>,
    cancel: CancellationToken,
) {
    let mut batch: Vec<PlacedReplica> = Vec::new();
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            received = misplaced.recv_many(&mut batch, MAX_REPLICAS_PER_REQUEST) => if received == 0 { return },
        }
        let mut backoff = BACKOFF;
        loop {
            let id = registration.command.id;
            let epoch = registration.epoch();
            let replicas = batch.clone();
            let result = tokio::select! {
                () = cancel.cancelled() => return,
                result = registration.controller.submit(AssignDirectories { id, epoch, replicas }) => result,
            };
            match result {
                Ok(Ok(())) => break,
                Err(SubmitError::Stopped) => return,
                // The controller is unreachable, or the broker is about to register again.
                Ok(Err(_)) | Err(_) => tokio::time::sleep(backoff.next_delay()).await,
            }
        }
        batch.clear();
    }
}

/// Drains the data losses detected so far.
pub fn drain_losses(losses: &mut UnboundedReceiver<DetectedLoss>) -> Vec<DetectedLoss> {
    std::iter::from_fn(|| losses.try_recv().ok()).collect()
}

/// Reports replicas that lost data to the controller, retrying until it succeeds. They must not lead before then.
///
/// # Errors
/// Returns [`RegisterFailure`] if the broker is no longer in the cluster.
pub async fn report_losses(
    registration: &Registration,
    found: Vec<DetectedLoss>,
    offload: Offload,
) -> Result<(), RegisterFailure> {
    let mut backoff = BACKOFF;
    for chunk in found.chunks(MAX_REPLICAS_PER_REQUEST) {
        loop {
            let id = registration.command.id;
            let epoch = registration.epoch();
            let replicas = chunk.iter().map(|found| found.replica).collect();
            match registration.controller.submit(ReportLosses { id, epoch, replicas }).await {
                Ok(Ok(())) => break,
                Ok(Err(unknown)) => registration.renew(unknown).await?,
                Err(SubmitError::Stopped) => return Err(RegisterFailure::Stopped(SubmitError::Stopped)),
                Err(_) => tokio::time::sleep(backoff.next_delay()).await,
            }
        }
    }
    clear_loss_markers(found, offload).await;
    Ok(())
}

/// Clears the loss markers of logs whose loss the controller has recorded.
pub async fn clear_loss_markers(found: Vec<DetectedLoss>, offload: Offload) {
    let forget = move || {
        for DetectedLoss { log, .. } in found {
            if let Err(error) = log.forget_loss() {
                tracing::warn!(log = log.name(), %error, "failed to remove the data loss marker; the loss will be reported again at the next startup");
            }
        }
    };
    offload.run(forget).await;
}

/// Reports losses detected after startup, until cancelled.
pub async fn report_later_losses(
    registration: Registration,
    mut losses: UnboundedReceiver<DetectedLoss>,
    offload: Offload,
    cancel: CancellationToken,
) {
    loop {
        let found = tokio::select! {
            () = cancel.cancelled() => return,
            found = losses.recv() => found,
        };
        let Some(found) = found else { return };
        tokio::select! {
            () = cancel.cancelled() => return,
            result = report_losses(&registration, vec![found], offload) => if result.is_err() { return },
        }
    }
}

/// Drains the partitions whose leadership the active controller is about to move.
pub fn serve_handovers(controller: &Controller, partitions: &Arc<PartitionRegistry>) {
    let partitions = Arc::downgrade(partitions);
    controller.on_handover(Box::new(move |BeginHandover(requested), limit| {
        let find = |DeposedLeader { topic_id, partition: index, leader_epoch, successor, cause }| {
            let partition = partitions.upgrade()?.get_by_id(topic_id, index)?;
            (partition.leader_epoch() == leader_epoch).then_some(PlannedHandover { partition, successor, cause })
        };
        Box::pin(begin_handover_to(requested.into_iter().filter_map(find).collect(), limit))
    }));
}

/// Hands over every leadership that another replica can take, so that clients do not wait on a stopped broker.
pub async fn controlled_shutdown(
    registration: &Registration,
    drains: Vec<IncompleteDrain>,
    election_timeout: Duration,
) {
    registration.shutting_down.get_or_init(|| drains);
    let handed_over = async {
        while !registration
            .heartbeat()
            .await
            .is_ok_and(|response| response.is_ok_and(|response| response.may_shut_down))
        {
            tokio::time::sleep(SHUTDOWN_HEARTBEAT_INTERVAL).await;
        }
    };
    if tokio::time::timeout(CONTROLLED_SHUTDOWN_TIMEOUT.max(election_timeout * 5), handed_over).await.is_err() {
        tracing::warn!(
            "controlled shutdown timed out before the controller moved this broker's leaderships; stopping anyway"
        );
    }
}

/// Returns once a handover has no use: the quorum is gone, and no other broker could take over if it came back.
pub async fn left_alone(controller: &Controller, node: i32) {
    let successors = || -> Vec<i32> {
        let image = controller.image();
        image.brokers.iter().filter(|broker| broker.id != node && broker.may_lead()).map(|broker| broker.id).collect()
    };
    controller.majority_unreachable().await;
    if !successors().is_empty() {
        tracing::info!(
            "waiting for the metadata quorum to hand over this node's leaderships; most voters do not respond"
        );
    }
    // The metadata does not show which brokers have stopped since the quorum was lost.
    while !controller.have_stopped(successors()).await {
        controller.majority_unreachable().await;
    }
}
