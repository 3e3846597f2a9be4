//! Replica fetchers, which keep this node's follower replicas caught up with their leaders.
//!
//! Each leader broker has [several fetchers](assignment), which are spread over the network threads. A fetcher has
//! one connection, one session and one request in flight. It [fetches while it syncs](syncing).
//!
//! A request delayed at the leader does not include partitions assigned after it was sent. Producers are waiting on
//! those partitions, so the fetcher reconnects instead of waiting. It never gives up a response that has begun.
//!
//! A partition whose directory cannot store records is fetched with a limit of 0 bytes, which takes it out of the ISR.
//!
//! [`goatq_partition::replication::follower`] decides what to fetch and how to handle responses; [`crate::peers`]
//! connects to leaders.

mod active;
pub mod assignment;
mod contact;
mod declining;
mod flow;
mod response;
mod session;
mod syncing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use goatq_config::LiveConfig;
use goatq_net::timer::LazyTimer;
use goatq_partition::replication::follower::{FetchPosition, WouldBlock};
use goatq_partition::{Partition, PartitionRegistry};
use goatq_protocol::ErrorCode;
use goatq_protocol::PartitionId;
use goatq_protocol::message::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, ReplicaState,
};
use goatq_protocol::wire::Records;
use goatq_rpc::fetch_ahead::SyncingPartition;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};
use goatq_runtime::telemetry::metrics::replication::ReplicationCounts;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::workers::Workers;
use goatq_runtime::throttle::Throttles;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::metadata::applied::AppliedMetadata;
use crate::peers::{LeaderConnection, PeerError, Peers};
use active::ActivePartitions;
pub use assignment::ReplicaFetchers;
use contact::LeaderContact;
use flow::{BUSY_INTERVAL, Flow, partition_share};
use response::Responses;
use session::{FetchSession, SessionDelta};

/// Initial backoff after a connection failure or a rejected request; doubles up to `replica.fetch.backoff.ms`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
/// Minimum age of a connection before it is dropped to pick up new partitions. Limits reconnects when many partitions
/// are assigned one by one.
const MIN_CONNECTION_AGE: Duration = Duration::from_millis(100);
/// Minimum sleep when there is nothing to fetch, and how often a partition is tried while another thread works on it.
const MIN_BACKOFF: Duration = Duration::from_millis(5);

/// Replica fetcher settings.
#[derive(Debug, Clone)]
pub struct FetcherConfig {
    /// `node.id`.
    pub node_id: i32,
    /// `replica.fetch.wait.max.ms`.
    pub max_wait: Duration,
    /// `replica.fetch.min.bytes`.
    pub min_bytes: i32,
    /// `replica.fetch.max.bytes`, for each partition.
    pub partition_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub response_bytes: i32,
    /// `replica.fetch.backoff.ms`.
    pub max_backoff: Duration,
}

/// Dependencies of the fetchers.
#[derive(Clone)]
pub struct FetcherParts {
    pub config: FetcherConfig,
    pub live_config: Arc<LiveConfig>,
    pub workers: Arc<Workers>,
    pub partitions: Arc<PartitionRegistry>,
    pub applied: AppliedMetadata,
    pub peers: Arc<dyn Peers>,
    pub clock: Arc<dyn Clock>,
    /// Runs log truncation, which blocks.
    pub offload: Offload,
    pub throttles: Arc<Throttles>,
    pub counts: Arc<ReplicationCounts>,
}

/// The partitions assigned to one fetcher.
pub type Followed = BTreeMap<PartitionId, Arc<Partition>>;

/// The outcome of one fetch round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Round {
    /// A response arrived, or there was nothing to fetch.
    Completed,
    /// The request was abandoned because there are new partitions to fetch.
    Abandoned,
    /// The leader rejected the whole request.
    Rejected,
}

type Positions = BTreeMap<PartitionId, FetchPosition>;

/// What a round can fetch.
#[derive(Default)]
struct Fetchable {
    positions: Positions,
    /// Those of them that are not durable yet.
    syncing: Vec<SyncingPartition>,
    /// When the first partition may have more to request or to report.
    resumes: Option<Duration>,
}

/// Fetches from one leader.
pub struct LeaderFetcher {
    parts: FetcherParts,
    leader: i32,
    partitions: watch::Receiver<Arc<Followed>>,
    session: FetchSession,
    responses: Responses,
    flow: Flow,
    /// The memory for fetching more than `replica.fetch.max.bytes` per partition, shared with one fetcher of each other
    /// leader. It is 0 if that key is set.
    spare_bytes: u64,
    /// Set by a round that got a response.
    active: Option<ActivePartitions>,
    sync_timer: LazyTimer,
    started: Duration,
    /// Partitions that the session fetches with a limit of 0 bytes.
    declining: BTreeSet<PartitionId>,
    next_stall_notice: Duration,
    log_limiter: SharedLogLimiter,
}

impl LeaderFetcher {
    pub fn new(parts: FetcherParts, leader: i32, partitions: watch::Receiver<Arc<Followed>>) -> Self {
        let live = &parts.live_config;
        let key = "replica.fetch.max.bytes";
        let is_set = live.settings().get(key).is_some()
            || live.current().replication.fetch_partition_bytes != parts.config.partition_bytes;
        let spare_bytes = match is_set {
            true => 0,
            false => live.machine().memory / 32 / u64::from(live.current().replication.fetchers),
        };
        Self {
            responses: Responses::new(parts.offload),
            started: parts.clock.monotonic(),
            parts,
            leader,
            partitions,
            session: FetchSession::default(),
            flow: Flow::default(),
            spare_bytes,
            active: None,
            sync_timer: LazyTimer::default(),
            declining: BTreeSet::new(),
            next_stall_notice: Duration::ZERO,
            log_limiter: SharedLogLimiter::default(),
        }
    }

    pub async fn run(mut self) {
        let mut backoff = ExponentialBackoff::new(INITIAL_BACKOFF, self.parts.config.max_backoff.max(INITIAL_BACKOFF));
        // A leader whose disk or link is full may need longer for every response.
        let mut timeout_factor = 1;
        let mut contact = LeaderContact::new(self.leader);
        loop {
            match self.parts.peers.connect(self.leader).await {
                Ok(mut connection) => {
                    connection.extend_timeout(timeout_factor);
                    // Keep the session id so that the leader closes the old session.
                    self.session.reset();
                    let keep_until = Instant::now() + MIN_CONNECTION_AGE;
                    let error = loop {
                        match self.round(connection.as_mut(), keep_until).await {
                            Ok(Round::Completed) => {
                                contact.on_response();
                                backoff.reset();
                                timeout_factor = 1;
                            }
                            Ok(Round::Rejected) => sleep(backoff.next_delay()).await,
                            Ok(Round::Abandoned) => break None,
                            Err(error) => break Some(error),
                        }
                    };
                    match error {
                        Some(error) => {
                            contact.on_failure(self.partitions.borrow().clone());
                            if matches!(error, PeerError::Timeout) {
                                timeout_factor = timeout_factor.saturating_mul(2);
                            }
                            log_limited!(self.log_limiter, info, leader = self.leader, %error, "replica fetcher lost its connection to the leader; reconnecting");
                        }
                        None => continue,
                    }
                }
                Err(error) => {
                    contact.on_failure(self.partitions.borrow().clone());
                    tracing::debug!(leader = self.leader, %error, "replica fetcher failed to connect to the leader; retrying")
                }
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Sends one request and processes the response.
    pub async fn round(
        &mut self,
        connection: &mut dyn LeaderConnection,
        keep_until: Instant,
    ) -> Result<Round, PeerError> {
        let followed = self.partitions.borrow_and_update().clone();
        let active = self.active_partitions(&followed);
        let visited = active.partitions();
        self.wait_for_syncs(visited).await;
        let now = self.parts.clock.monotonic();
        self.responses.forget_finished();
        let Fetchable { positions: mut fetch_positions, syncing, resumes } = self.fetch_positions(visited, now);
        self.add_stall_notices(visited, &mut fetch_positions, now);
        if fetch_positions.is_empty() && active.is_all() {
            // All partitions are backing off; a new assignment may end that early.
            let backoff = resumes.map_or(self.parts.config.max_backoff, |at| at.saturating_sub(now));
            let _ = tokio::time::timeout(backoff.max(MIN_BACKOFF), changed(&mut self.partitions)).await;
            return Ok(Round::Completed);
        }
        // A request delayed at the leader holds up partitions whose backoff or sync ends in the meantime.
        let max_wait = resumes.map_or(self.parts.config.max_wait, |at| self.parts.config.max_wait.min(at - now));
        let (awaited, wait_limit) = self.awaited_high_watermarks(visited, &fetch_positions);
        let max_wait = max_wait.min(wait_limit).min(self.flow.wait_limit());
        awaited.keys().for_each(|key| self.session.resend(*key));
        self.update_declining(&followed, &fetch_positions);
        let mut revisit = active.unfinished(&fetch_positions);
        revisit.extend(syncing.iter().map(|it| (it.topic_id, it.partition)));
        revisit.extend(with_unreported_start(visited, &fetch_positions));
        let delta = match active.is_all() {
            true => self.session.next_request(fetch_positions),
            false => self.session.update(visited.keys().copied(), fetch_positions),
        };
        let request = self.request(delta, &awaited, max_wait);
        let Some(response) = connection.fetch(request, syncing, self.new_partitions(keep_until).boxed()).await? else {
            self.flow.on_abandoned();
            return Ok(Round::Abandoned);
        };
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {
                self.session.on_response(response.session_id);
                for topic in &response.responses {
                    revisit.extend(topic.partitions.iter().map(|data| (topic.topic_id, data.partition_index)));
                }
                self.active = Some(active.narrow_to(revisit));
                self.process_response(&followed, response);
            }
            code => {
                tracing::debug!(
                    leader = self.leader,
                    ?code,
                    "leader rejected the fetch session; retrying with a new session"
                );
                self.session.reset();
                return Ok(Round::Rejected);
            }
        }
        Ok(Round::Completed)
    }

    /// Chooses the partitions of a round. A new session and an exceeded throttle concern all of them.
    fn active_partitions(&mut self, followed: &Arc<Followed>) -> ActivePartitions {
        let now = self.parts.clock.monotonic();
        if self.session.is_new() || self.parts.throttles.follower().is_exceeded(now) {
            self.active = None;
        }
        ActivePartitions::for_round(self.active.take(), followed, now)
    }

    /// Returns the positions to fetch now. Skips partitions that exceed the replication throttle.
    fn fetch_positions(&self, followed: &Followed, now: Duration) -> Fetchable {
        let exceeded = self.parts.throttles.follower().is_exceeded(now);
        let is_held_back =
            |partition: &Partition| exceeded && self.is_throttled(partition) && partition.lag() != Some(0);
        let mut fetchable = Fetchable::default();
        for (key, partition) in followed.iter().filter(|(_, partition)| !is_held_back(partition)) {
            // Ask first, because a sync that ends meanwhile must not be overlooked.
            let next_report = partition.has_undurable().then(|| self.next_report(partition, now));
            let next = if self.responses.is_deferred(key) { Err(WouldBlock) } else { partition.try_next_fetch(now) };
            let resumes = match next {
                Ok(Some((position, durable_end))) if durable_end >= position.offset => {
                    fetchable.positions.insert(*key, position);
                    None
                }
                Ok(Some((position, durable_end))) => {
                    fetchable.positions.insert(*key, position);
                    fetchable.syncing.push(SyncingPartition { topic_id: key.0, partition: key.1, durable_end });
                    next_report.or(Some(now))
                }
                Ok(None) => partition.fetch_paused_until().filter(|at| *at > now).or(next_report),
                Err(WouldBlock) => Some(now + MIN_BACKOFF),
            };
            fetchable.resumes = fetchable.resumes.into_iter().chain(resumes).min();
        }
        fetchable
    }

    /// Returns the high watermarks whose advance the leader must send at once (KIP-1166), and how long the others may
    /// wait. From a busy leader, that takes a round trip of its own only for partitions with consumers on this node.
    fn awaited_high_watermarks(
        &self,
        followed: &Followed,
        positions: &Positions,
    ) -> (BTreeMap<PartitionId, i64>, Duration) {
        let mut awaited = BTreeMap::new();
        let mut wait_limit = Duration::MAX;
        for (key, position) in positions {
            let Some(partition) = followed.get(key).filter(|it| it.high_watermark() < position.offset) else {
                continue;
            };
            if self.flow.is_busy() && !partition.has_follower_reads() {
                wait_limit = BUSY_INTERVAL;
            } else {
                awaited.insert(*key, partition.high_watermark());
            }
        }
        (awaited, wait_limit)
    }

    fn is_throttled(&self, partition: &Partition) -> bool {
        partition.config().follower_throttled.has(partition.index(), self.parts.config.node_id)
    }

    /// Records bytes received from the leader in the metrics and the throttle.
    fn record_bytes_in(&self, partition: &Partition, bytes: usize, now: Duration) {
        let counts = &self.parts.counts;
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        counts.bytes_in.add(bytes);
        if partition.is_arriving() {
            counts.reassignment_bytes_in.add(bytes);
        }
        if bytes > 0 && self.is_throttled(partition) {
            self.parts.throttles.follower().record(bytes, now);
        }
    }

    /// Completes when a fetchable partition, at its current leader epoch, is missing from a request that may wait.
    async fn new_partitions(&self, keep_until: Instant) {
        if self.flow.expects_response() {
            return std::future::pending().await;
        }
        let mut partitions = self.partitions.clone();
        loop {
            changed(&mut partitions).await;
            let followed = partitions.borrow_and_update().clone();
            let now = self.parts.clock.monotonic();
            let is_new = |(key, partition): (&PartitionId, &Arc<Partition>)| {
                let requested = self.session.requested(*key).map(|requested| requested.leader_epoch);
                let is_fetchable = || partition.try_next_fetch(now) != Ok(None);
                requested != Some(partition.leader_epoch()) && !self.responses.is_deferred(key) && is_fetchable()
            };
            if followed.iter().any(is_new) {
                return sleep_until(keep_until).await;
            }
        }
    }

    /// Builds a request. `max_wait` is how long the leader may wait for data.
    fn request(&self, delta: SessionDelta, awaited: &BTreeMap<PartitionId, i64>, max_wait: Duration) -> FetchRequest {
        let config = &self.parts.config;
        let image = self.parts.applied.image();
        let replica_epoch = image.brokers.get(config.node_id).map_or(-1, |broker| broker.epoch);
        let followed = self.partitions.borrow().clone();
        let leaders = image.brokers.unfenced().count().saturating_sub(1);
        let share = partition_share(config.response_bytes, self.spare_bytes, leaders, followed.len());
        let mut request = FetchRequest {
            replica_state: ReplicaState { replica_id: config.node_id, replica_epoch },
            max_wait_ms: i32::try_from(max_wait.as_micros().div_ceil(1000)).unwrap_or(i32::MAX),
            min_bytes: config.min_bytes,
            max_bytes: config.response_bytes,
            session_id: delta.id,
            session_epoch: delta.epoch,
            ..FetchRequest::default()
        };
        for ((topic_id, partition), position) in delta.partitions {
            if request.topics.last().is_none_or(|topic| topic.topic_id != topic_id) {
                request.topics.push(FetchTopic { topic_id, ..FetchTopic::default() });
            }
            let declines = self.declining.contains(&(topic_id, partition));
            // Large responses would overshoot a throttle.
            let is_throttled = followed
                .get(&(topic_id, partition))
                .is_some_and(|it| self.is_throttled(it) || it.config().leader_throttled.has(partition, self.leader));
            let limit = if is_throttled { config.partition_bytes } else { config.partition_bytes.max(share) };
            let partition = FetchPartition {
                partition,
                current_leader_epoch: position.leader_epoch,
                fetch_offset: position.offset,
                last_fetched_epoch: position.last_epoch,
                log_start_offset: position.log_start,
                partition_max_bytes: if declines { 0 } else { limit.max(1) },
                high_watermark: awaited.get(&(topic_id, partition)).copied().unwrap_or(i64::MAX),
                ..FetchPartition::default()
            };
            if let Some(topic) = request.topics.last_mut() {
                topic.partitions.push(partition);
            }
        }
        for (topic_id, partition) in delta.forgotten {
            let forgotten = ForgottenTopic { topic_id, partitions: vec![partition], ..ForgottenTopic::default() };
            request.forgotten_topics_data.push(forgotten);
        }
        request
    }

    /// Appends the records in a response.
    fn process_response(&mut self, followed: &Followed, response: FetchResponse) {
        let now = self.parts.clock.monotonic();
        let now_ms = self.parts.clock.wall_ms();
        let mut total_bytes = 0;
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let (Some(partition), Some(requested)) = (followed.get(&key), self.session.requested(key)) else {
                    continue;
                };
                let bytes = data.records.as_ref().map_or(0, Records::len);
                total_bytes += bytes;
                self.record_bytes_in(partition, bytes, now);
                self.responses.apply(partition, requested, data, now, now_ms);
            }
        }
        self.flow.on_response(total_bytes, usize::try_from(self.parts.config.partition_bytes).unwrap_or(0), now);
    }
}

/// Waits for a new assignment. Never completes if the sender is dropped, because the manager then cancels this fetcher.
async fn changed(partitions: &mut watch::Receiver<Arc<Followed>>) {
    if partitions.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Returns the partitions whose log start offset is beyond the saved one, which they report.
fn with_unreported_start(followed: &Followed, positions: &Positions) -> impl Iterator<Item = PartitionId> {
    let start = |key| followed.get(key).map_or(0, |partition| partition.log().log_start_offset());
    positions.iter().filter(move |(key, position)| position.log_start < start(*key)).map(|(key, _)| *key)
}
