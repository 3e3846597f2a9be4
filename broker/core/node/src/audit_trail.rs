//! Stores a node's audit events in the trail, which is the one partition of an internal topic.
//!
//! The node sends its events to that partition's leader, and resends them until they are committed. The leader drops
//! those beyond their principal's [share](Shares). A marker file exists while the node may have events that are not
//! stored, so that its next run can report a gap. A dedicated controller gives its events to a broker instead, over the
//! quorum's connections.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use goatq_auth::audit::shares::{Retention, Shares};
use goatq_auth::audit::{AuditLog, Event, EventKind};
use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_config::internal_topic::InternalTopic;
use goatq_controller::Controller;
use goatq_metadata::format::Gate;
use goatq_metadata::topic_name::AUDIT_TOPIC;
use goatq_partition::{Partition, PartitionRegistry, Writer};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_rpc::audit_events::{AuditEventsRequest, VERSION};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::threads::offload::Offload;
use goatq_storage::io::{Disk, replace_file};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

/// How long the leader waits for its disk and its followers.
pub const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
/// The name of the marker in the metadata directory.
pub const MARKER_FILE: &str = ".goatq-audit";
const BATCH_BYTES: usize = 256 << 10;
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 5_000);
/// How long events may wait before the node reports a problem.
const PROBLEM_DELAY: Duration = Duration::from_secs(60);
/// How long a stopping node tries to store its last events.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// What the shares are computed from if the topic keeps its events for ever.
const UNLIMITED_TIME: Duration = Duration::from_hours(365 * 24);

/// What the trail needs of its node.
pub struct TrailParts {
    pub node_id: i32,
    pub is_broker: bool,
    pub controller: Controller,
    pub audit: Arc<AuditLog>,
    pub clock: Arc<dyn Clock>,
    pub applied: AppliedMetadata,
    pub partitions: Arc<PartitionRegistry>,
    pub auto_create: AutoCreate,
    pub peers: InterBrokerClient,
    pub health: Arc<Health>,
    pub offload: Offload,
    pub disk: Arc<dyn Disk>,
    pub marker: PathBuf,
}

pub struct AuditTrail {
    parts: TrailParts,
    sender: Mutex<Sender>,
    shares: Mutex<Shares>,
}

struct Sender {
    /// Whether this run has reported the previous one's gap, and written its own marker.
    has_begun: bool,
    /// Taken from the audit log, and not known to be stored.
    unconfirmed: AuditEventsRequest,
}

/// Why events are not known to be stored.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotStored(String);

fn not_stored(reason: impl ToString) -> NotStored {
    NotStored(reason.to_string())
}

impl AuditTrail {
    /// With an authorizer, the caller must also spawn [`Self::run`].
    pub fn new(parts: TrailParts) -> Arc<Self> {
        let sender = Sender { has_begun: false, unconfirmed: AuditEventsRequest { events: Vec::new() } };
        Arc::new(Self { parts, sender: Mutex::new(sender), shares: Mutex::default() })
    }

    /// Stores the node's events as they come.
    pub async fn run(self: Arc<Self>) {
        let audit = &self.parts.audit;
        while !self.parts.applied.image().features.allows(Gate::AuditTrail) {
            audit.take_events(usize::MAX, false);
            // The event of the upgrade itself ends this wait, and stays.
            let mut images = self.parts.applied.watch();
            tokio::select! {
                biased;
                _ = images.wait_for(|image| image.features.allows(Gate::AuditTrail)) => {}
                () = audit.wait_for_events() => {}
            }
        }
        self.begin().await;
        if self.parts.is_broker {
            let audit = audit.clone();
            let health = self.parts.health.clone();
            // A node that stops may have stored its last events already.
            self.parts.controller.take_audit_events(Box::new(move |events| health.is_serving() && audit.adopt(events)));
        }
        loop {
            let first_attempt = Instant::now();
            let mut backoff = BACKOFF;
            while let Err(error) = self.flush(false).await {
                if first_attempt.elapsed() >= PROBLEM_DELAY {
                    let problem = format!("audit events wait in memory, because {AUDIT_TOPIC} takes none: {error}");
                    self.parts.health.set_problems("audit", vec![Problem::degraded(problem)]);
                }
                sleep(backoff.next_delay()).await;
            }
            self.parts.health.set_problems("audit", Vec::new());
            audit.wait_for_events().await;
        }
    }

    async fn begin(self: &Arc<Self>) {
        let mut sender = self.sender.lock().await;
        self.with_marker(|TrailParts { audit, disk, marker, .. }| {
            if disk.exists(marker)? {
                audit.keep_gap();
                return Ok(());
            }
            replace_file(&**disk, marker, b"")
        })
        .await;
        sender.has_begun = true;
    }

    /// Stores the last events of a stopping node, once [`Self::run`] has been cancelled.
    pub async fn finish(self: &Arc<Self>) {
        if !self.sender.lock().await.has_begun {
            return;
        }
        let flush = async {
            let mut backoff = BACKOFF;
            while self.flush(true).await.is_err() {
                sleep(backoff.next_delay()).await;
            }
        };
        match timeout(STOP_TIMEOUT, flush).await {
            Ok(()) => self.with_marker(|parts| parts.disk.remove_file(&parts.marker)).await,
            Err(_) => {
                tracing::warn!("stopping with audit events that are not in the trail; the next start marks the gap")
            }
        }
    }

    async fn with_marker(self: &Arc<Self>, work: fn(&TrailParts) -> io::Result<()>) {
        let trail = self.clone();
        if let Err(error) = self.parts.offload.run(move || work(&trail.parts)).await {
            let file = self.parts.marker.display();
            tracing::warn!(%file, %error, "cannot update the file with which the audit trail notices a crash");
        }
    }

    /// Sends events until none is left.
    async fn flush(&self, is_last: bool) -> Result<(), NotStored> {
        let request = &mut self.sender.lock().await.unconfirmed;
        loop {
            if request.events.is_empty() {
                request.events.extend(self.parts.audit.take_events(BATCH_BYTES, is_last).into_iter().map(Into::into));
            }
            if request.events.is_empty() {
                return Ok(());
            }
            self.send(request).await?;
            request.events.clear();
        }
    }

    async fn send(&self, request: &AuditEventsRequest) -> Result<(), NotStored> {
        let TrailParts { node_id, is_broker, applied, auto_create, peers, .. } = &self.parts;
        if !is_broker {
            return self.give_to_broker(request).await;
        }
        if applied.image().topics.by_name(AUDIT_TOPIC).is_none() {
            auto_create.internal(InternalTopic::Audit).await.map_err(not_stored)?;
        }
        let leader = applied.image().topics.by_name(AUDIT_TOPIC).and_then(|topic| Some(topic.partition(0)?.leader));
        match leader {
            None | Some(..0) => Err(not_stored("it has no leader")),
            Some(leader) if leader == *node_id => self.append(request).await,
            Some(leader) => match peers.send(leader, request, VERSION).await.map_err(not_stored)? {
                response if response.error_code == 0 => Ok(()),
                response => Err(not_stored(response.error_message.unwrap_or_default())),
            },
        }
    }

    async fn give_to_broker(&self, request: &AuditEventsRequest) -> Result<(), NotStored> {
        let brokers = Vec::from_iter(self.parts.applied.image().brokers.unfenced().map(|broker| broker.id));
        for broker in brokers {
            let events = request.events.iter().map(ToString::to_string).collect();
            if self.parts.controller.send_audit_events(broker, events).await {
                return Ok(());
            }
        }
        Err(not_stored("no broker is online and has room for them"))
    }

    /// Appends a node's events on the leader, and waits until they are committed.
    pub async fn append(&self, request: &AuditEventsRequest) -> Result<(), NotStored> {
        let partition = self.parts.partitions.get(AUDIT_TOPIC, 0).filter(|partition| partition.is_leader());
        let partition = partition.ok_or_else(|| not_stored("its leader is changing"))?;
        let appended = timeout(APPEND_TIMEOUT, self.append_to(&partition, request)).await;
        let dropped = appended.map_err(|_| not_stored("its replicas are too slow"))??;
        dropped.iter().for_each(|principal| self.parts.audit.count_dropped(principal));
        Ok(())
    }

    /// Returns the principal of each event that it has dropped.
    async fn append_to(
        &self,
        partition: &Arc<Partition>,
        request: &AuditEventsRequest,
    ) -> Result<Vec<String>, NotStored> {
        let permit = partition.permit(Writer::Internal).await.map_err(not_stored)?;
        let retention = retention(partition);
        let timestamp = self.parts.clock.wall_ms();
        let now = self.parts.clock.monotonic();
        let mut shares = self.shares.lock().await;
        // A refused append must not use up the shares.
        let mut charged = shares.clone();
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let mut dropped = Vec::new();
        for json in &request.events {
            let event = Event::decode(json.as_bytes()).ok_or_else(|| not_stored("its leader cannot read an event"))?;
            if event.kind != EventKind::Change || charged.admit(&event.principal, json.len(), retention, now) {
                let record = NewRecord { timestamp, value: Some(json.as_bytes()), ..NewRecord::default() };
                builder.push(record).map_err(not_stored)?;
            } else {
                dropped.push(event.principal);
            }
        }
        if dropped.len() < request.events.len() {
            let appended = permit.append_internal(builder.build().map_err(not_stored)?, None, timestamp);
            let appended = appended.map_err(not_stored)?;
            *shares = charged;
            drop((shares, permit));
            partition.wait_committed(appended.last_offset, appended.leader_epoch).await.map_err(not_stored)?;
        }
        Ok(dropped)
    }
}

fn retention(partition: &Partition) -> Retention {
    let config = &partition.config().log;
    Retention {
        time: u64::try_from(config.retention_ms).map_or(UNLIMITED_TIME, Duration::from_millis).min(UNLIMITED_TIME),
        bytes: u64::try_from(config.retention_bytes).unwrap_or(u64::MAX),
    }
}
