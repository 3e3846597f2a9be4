//! Polls a fetch's partitions until `min_bytes` is available or the wait expires.

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_cluster::replica::in_sync::broker_status;
use goatq_metadata::image::AclOperation;
use goatq_partition::fetch::planner::{Isolation, Planner, ReadBounds};
use goatq_partition::fetch::session::{FetchContext, Kind, PartitionKey, Position, SessionPartition, TopicKey};
use goatq_partition::replication::leader::{BrokerStatus, FollowerFetch, FollowerRefusal, has_diverged};
use goatq_partition::{FetchOrigin, Partition, PartitionRead, PartitionReadError, TopicPartitions};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::EpochEndOffset;
use goatq_runtime::purgatory::{OffsetGate, Watch, Watched, Watcher};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_storage::log::LogSlice;
use tokio::time::Instant;

use super::super::RequestContext;
use super::empty_batches::{EmptyBatchFilter, ReadStart};
use super::follower::FollowerReport;
use super::memory::FetchMemory;
use super::rack::{RETURN_DELAY, preferred_replica};
use super::response::PartitionResult;
use crate::common::partition_error::{leader_code, not_hosted_code, read_code, report_read_error};

/// Request-level fetch parameters.
#[derive(Debug, Clone, Copy)]
pub(super) struct FetchParams {
    pub(super) min_bytes: usize,
    pub(super) max_bytes: i32,
    pub(super) max_wait: Duration,
    pub(super) isolation: Isolation,
    pub(super) follower: Option<Follower>,
    /// Whether the client is a consumer that supports fetching from followers.
    pub(super) any_replica: bool,
}

/// A broker that fetches as a follower.
#[derive(Debug, Clone, Copy)]
pub(super) struct Follower {
    pub(super) node: i32,
    /// The follower's broker epoch, or -1 if it sent none.
    pub(super) broker_epoch: i64,
}

/// A follower's fetch that the leaders of its partitions have yet to record.
#[derive(Debug, Clone, Copy)]
struct FollowerArrival {
    follower: Follower,
    status: Option<BrokerStatus>,
    now: Duration,
}

/// What one pass over the partitions has found.
#[derive(Debug, Default)]
struct Polled {
    /// The bytes that count toward `min_bytes`.
    bytes: usize,
    /// An error, a divergence or a redirection must not wait.
    respond_now: bool,
}

/// One partition being fetched.
pub(super) struct Target {
    pub(super) requested: SessionPartition,
    /// The local replica, or the lookup error.
    pub(super) partition: Result<Arc<Partition>, ErrorCode>,
    /// Where the latest read began.
    pub(super) start: ReadStart,
    /// The result of the latest read.
    pub(super) read: Result<PartitionRead, ErrorCode>,
    pub(super) diverging: Option<EpochEndOffset>,
    /// The replica to redirect the consumer to.
    pub(super) preferred_replica: Option<i32>,
    /// Whether the latest read was for a consumer with a rack.
    has_rack: bool,
    /// The last read found nothing, and the watch has not fired since.
    idle: bool,
    /// The offset that this request has acknowledged to the leader.
    acknowledged: Option<i64>,
}

/// A fetch in progress.
pub(super) struct FetchOperation<'a> {
    pub(super) cx: &'a RequestContext,
    pub(super) memory: &'a FetchMemory<'a>,
    pub(super) params: FetchParams,
    started: Instant,
    pub(super) deadline: Instant,
    /// Sorted by session index.
    pub(super) targets: Vec<Target>,
    /// Watches the session's idle partitions and, while the request waits, every partition it named.
    pub(super) watch: Watch,
    pub(super) kind: Kind,
    /// Number of idle session partitions, which are not in `targets`.
    idle_count: usize,
    /// Consumed by the first poll.
    arrival: Option<FollowerArrival>,
    /// The consumer's `client.rack`.
    rack: Option<ByteString>,
    pub(super) report: FollowerReport,
    pub(super) filter: Option<EmptyBatchFilter>,
}

impl<'a> FetchOperation<'a> {
    pub(super) fn new(
        cx: &'a RequestContext,
        memory: &'a FetchMemory<'a>,
        params: FetchParams,
        rack: Option<ByteString>,
        report: FollowerReport,
        session: FetchContext<Watch>,
    ) -> Self {
        let FetchContext { partitions, quiet: idle_count, watch, kind } = session;
        let targets = targets(cx, params.follower.is_some(), partitions);
        let arrival = params.follower.map(|follower| FollowerArrival {
            follower,
            status: broker_status(&cx.node.image(), follower.node),
            now: cx.node.clock.monotonic(),
        });
        let started = Instant::now();
        Self {
            cx,
            memory,
            params,
            started,
            deadline: started + params.max_wait,
            targets,
            watch,
            kind,
            idle_count,
            arrival,
            rack,
            report,
            filter: if params.follower.is_none() { EmptyBatchFilter::for_consumer(cx) } else { None },
        }
    }

    /// Prepares another read if the last one has found only empty batches, and time remains. Returns whether it has.
    pub(super) fn continue_after_empty_batches(&mut self, results: &[(SessionPartition, PartitionResult)]) -> bool {
        let Some(filter) = &mut self.filter else { return false };
        let continues = std::mem::take(&mut filter.has_skipped)
            && !filter.has_records
            && results.iter().all(|(_, result)| result.error == ErrorCode::None)
            && Instant::now() < self.deadline;
        if continues {
            self.targets = targets(self.cx, false, results.iter().map(|(requested, _)| requested.clone()).collect());
        }
        continues
    }

    /// Polls until enough bytes are available, something else needs an immediate response, or the wait expires.
    pub(super) async fn wait_for_min_bytes(&mut self) {
        let mut done = false;
        loop {
            let Polled { bytes, respond_now } = self.poll_partitions();
            if let Some(has_records) = self.remote_progress() {
                // A remote read returns one chunk at most, so waiting would not add to it.
                done |= has_records;
                let remote_wait =
                    if bytes == 0 { self.cx.node.config.current().fetch.remote_max_wait } else { Duration::ZERO };
                self.deadline = self.started + self.params.max_wait.max(remote_wait);
                self.params.min_bytes = self.params.min_bytes.max(1);
            }
            done |= bytes >= self.params.min_bytes || respond_now || self.is_unsatisfiable();
            if done || Instant::now() >= self.deadline {
                return;
            }
            let Some(_watchers) = self.watch_high_watermarks() else { return };
            match self.register_watches() {
                Watched::Reached => {}
                Watched::Refused => return,
                Watched::Placed => done |= !self.wait_for_wakeup().await,
            }
            done |= !self.process_wakeups();
        }
    }

    /// Chooses the records anew, within a lower limit.
    pub(super) fn read_again(&mut self, max_bytes: i32) {
        self.params.max_bytes = self.params.max_bytes.min(max_bytes);
        self.poll_partitions();
    }

    /// Waits if this follower sends the consumer back.
    pub(super) async fn delay_return_to_leader(&self) {
        let is_sent_back = |target: &Target| {
            target.preferred_replica.is_some() && target.partition.as_ref().is_ok_and(|it| !it.is_leader())
        };
        if self.rack.is_some() && self.targets.iter().any(is_sent_back) {
            tokio::time::sleep_until(self.started + RETURN_DELAY).await;
        }
    }

    /// If any partition is read from the object store, returns whether one of them has records.
    fn remote_progress(&self) -> Option<bool> {
        let remote =
            self.targets.iter().filter(|target| !target.idle && self.params.follower.is_none()).filter_map(|target| {
                let partition = target.partition.as_ref().ok()?;
                let read = target.read.as_ref().ok()?;
                (target.start.offset < partition.local_start_offset()).then(|| read.slice.is_some())
            });
        remote.max()
    }

    /// Watches the high watermarks that a follower awaits. Returns `None` if one has been reached or cannot be watched.
    fn watch_high_watermarks(&self) -> Option<Vec<Watcher>> {
        let partitions = self.targets.iter().flat_map(|target| &target.partition);
        let awaited =
            partitions.filter_map(|it| Some((it.high_watermark_gate(), self.report.awaited_high_watermark(it)?)));
        awaited.map(|(gate, goal)| gate.wait_for(goal, self.watch.signal(), self.memory.purgatory)).collect()
    }

    /// Gives a follower the current high watermarks, including those of partitions that were read before the wait.
    pub(super) fn refresh_high_watermarks(&mut self) {
        if self.params.follower.is_none() {
            return;
        }
        for target in &mut self.targets {
            let (Ok(partition), Ok(read)) = (&target.partition, &mut target.read) else { continue };
            let high_watermark = partition.high_watermark();
            // Check afterwards: a high watermark of a later epoch may cover other records than the follower has.
            if partition.check_leader(target.requested.position.current_leader_epoch).is_ok() {
                read.high_watermark = high_watermark;
            }
        }
    }

    /// Returns whether waiting is pointless because none of the requested partitions is hosted here. For a follower,
    /// one missing partition is enough: this broker may not have learned yet that it is the leader, and the follower
    /// retries soon.
    fn is_unsatisfiable(&self) -> bool {
        let mut targets = self.targets.iter();
        let missing = |target: &Target| target.partition.is_err();
        if self.params.follower.is_some() { targets.any(missing) } else { self.idle_count == 0 && targets.all(missing) }
    }

    /// Waits until a watched partition advances. Returns false on timeout or shutdown.
    async fn wait_for_wakeup(&mut self) -> bool {
        let cx = self.cx;
        tokio::select! {
            woken = cx.connection.timer.limit(self.deadline, self.watch.signal().woken()) => woken.is_some(),
            () = cx.node.fetch.stopping.cancelled() => false,
        }
    }

    /// Marks the partitions whose watch fired for rereading. Returns false if the request must complete now, because
    /// one of them is gone or the request no longer owns the session.
    fn process_wakeups(&mut self) -> bool {
        let mut others = Vec::new();
        for session_index in self.watch.take_woken() {
            match self.targets.binary_search_by_key(&session_index, |target| target.requested.turn) {
                Ok(index) => self.targets[index].idle = false,
                Err(_) => others.push(session_index),
            }
        }
        if others.is_empty() {
            return true;
        }
        others.sort_unstable();
        others.dedup();
        let Some(woken) = self.cx.node.fetch.wake(self.kind, others) else { return false };
        let woken = targets(self.cx, self.params.follower.is_some(), woken);
        self.idle_count = self.idle_count.saturating_sub(woken.len());
        let all_present = woken.iter().all(|target| target.partition.is_ok());
        self.targets.extend(woken);
        self.targets.sort_by_key(|target| target.requested.turn);
        all_present
    }

    /// Rereads every partition that may have changed.
    fn poll_partitions(&mut self) -> Polled {
        let mut planner = Planner::new(self.params.max_bytes, self.cx.node.fetch.max_bytes);
        let mut polled = Polled::default();
        let mut unfillable_bytes = 0;
        let mut reads = 0;
        let arrival = self.arrival.take();
        let is_throttled = self.throttled();
        for target in self.targets.iter_mut().filter(|target| !target.idle) {
            let partition = match &target.partition {
                Ok(partition) => partition,
                Err(error) => {
                    // Respond immediately so the client can find the new leader.
                    polled.respond_now |= *error == ErrorCode::NotLeaderOrFollower;
                    continue;
                }
            };
            reads += 1;
            if self.params.any_replica && !partition.is_leader() {
                partition.record_follower_read();
            }
            target.diverging = None;
            target.preferred_replica = None;
            let position = &target.requested.position;
            if let Some(rack) = &self.rack {
                target.has_rack = true;
                target.preferred_replica = preferred_replica(self.cx, partition, position.fetch_offset, rack);
            }
            // Redirected consumers get no records, nor do followers that decline them or are throttled.
            let skip_records = target.preferred_replica.is_some()
                || (self.params.follower.is_some() && position.max_bytes == 0 && !partition.refetches_without_pause())
                || is_throttled.as_ref().is_some_and(|is_throttled| is_throttled(partition));
            let bounds = if skip_records { None } else { Some(planner.next_read(position.max_bytes)) };
            polled.respond_now |= target.preferred_replica.is_some();
            if let Some(follower) = self.params.follower
                && position.max_bytes == 0
                && position.fetch_offset < 0
            {
                partition.on_stalled_follower(follower.node, position.current_leader_epoch);
            }
            if let Some(filter) = &self.filter {
                target.start = filter.read_start(partition, position.fetch_offset);
            }
            let mut found = read(partition, position, target.start.offset, bounds.flatten(), self.params);
            if let (Ok(ReadOutcome::Records(_)), Some(arrival)) = (&found, arrival) {
                let acknowledged = record_follower_fetch(partition, position, &self.report, arrival);
                target.acknowledged = acknowledged.ok();
                found = acknowledged.and(found);
            }
            target.read = match found {
                Ok(ReadOutcome::Records(read)) => Ok(read),
                Ok(ReadOutcome::Diverging(read, end)) => {
                    target.diverging = Some(end);
                    polled.respond_now = true;
                    Ok(read)
                }
                Err(error) => {
                    polled.respond_now = true;
                    Err(error)
                }
            };
            if let Ok(read) = &target.read {
                planner.on_read(read.max_len());
                polled.bytes += read.max_len();
                unfillable_bytes += target.unfillable_bytes(bounds.flatten(), self.params.isolation);
            }
        }
        self.cx.node.fetch.record_polls(reads);
        if polled.bytes > 0 {
            polled.bytes += unfillable_bytes;
        }
        polled
    }

    /// If the leader replication quota is exceeded, returns a predicate that selects the throttled partitions.
    fn throttled(&self) -> Option<impl Fn(&Partition) -> bool + use<>> {
        let follower = self.params.follower?;
        let node = &self.cx.node;
        let exceeded = node.throttles.leader().is_exceeded(node.clock.monotonic());
        let id = node.id;
        exceeded.then_some(move |partition: &Partition| {
            partition.config().leader_throttled.has(partition.index(), id) && !partition.is_in_sync(follower.node)
        })
    }

    /// Registers a watch on each partition, to fire when it advances past the last read.
    fn register_watches(&mut self) -> Watched {
        for target in self.targets.iter_mut().filter(|target| !target.idle) {
            match target.watch(self.memory, self.params.isolation, &mut self.watch) {
                Some(Watched::Placed) => target.idle = target.is_empty(self.params.isolation),
                Some(other) => return other,
                None => {}
            }
        }
        Watched::Placed
    }
}

fn targets(cx: &RequestContext, is_follower: bool, requested: Vec<SessionPartition>) -> Vec<Target> {
    let mut topics = PartitionResolver { cx, is_follower, last: None };
    let target = |requested: SessionPartition| Target {
        partition: topics.find(&requested.key),
        start: ReadStart::at(requested.position.fetch_offset),
        requested,
        read: Err(ErrorCode::None),
        diverging: None,
        preferred_replica: None,
        has_rack: false,
        idle: false,
        acknowledged: None,
    };
    requested.into_iter().map(target).collect()
}

impl Target {
    /// Returns whether the partition had nothing to read and is being watched for new records.
    pub(super) fn is_idle(&self, memory: &FetchMemory<'_>, isolation: Isolation, watch: &mut Watch) -> bool {
        self.idle || self.is_empty(isolation) && self.watch(memory, isolation, watch) == Some(Watched::Placed)
    }

    /// Returns whether an idle follower and the leader have nothing more to exchange: the follower is in the ISR, has
    /// acknowledged its whole log, and learns from this response that all of it is committed.
    pub(super) fn is_caught_up(&self, follower: Follower) -> bool {
        let (Ok(partition), Ok(read)) = (&self.partition, &self.read) else { return false };
        let end = self.requested.position.fetch_offset;
        self.acknowledged == Some(end) && read.high_watermark >= end && partition.is_in_sync(follower.node)
    }

    /// Registers a watch for records beyond the last read. Returns `None` if the partition failed.
    fn watch(&self, memory: &FetchMemory<'_>, isolation: Isolation, watch: &mut Watch) -> Option<Watched> {
        let partition = self.partition.as_ref().ok()?;
        let readable_end = self.readable_end(isolation)?;
        let goal = readable_end.max(self.requested.position.fetch_offset).saturating_add(1);
        let watched = watch.register(self.requested.turn, gate(partition, isolation), goal, memory.purgatory);
        // In this order, because the watch misses a nudge that has come since the read.
        let must_return = self.has_rack && partition.leader_to_return_to().is_some();
        Some(if must_return { Watched::Reached } else { watched })
    }

    /// Returns whether there was nothing to read, regardless of size limits.
    fn is_empty(&self, isolation: Isolation) -> bool {
        let must_report = self.diverging.is_some() || self.preferred_replica.is_some();
        !must_report
            && self
                .readable_end(isolation)
                .is_some_and(|readable_end| readable_end <= self.requested.position.fetch_offset)
    }

    /// Returns the part of `bounds` that the last read left unused although more records are readable. As in Kafka,
    /// it counts toward `min_bytes`: whole batches seldom fill a limit exactly, and waiting would add nothing.
    fn unfillable_bytes(&self, bounds: Option<ReadBounds>, isolation: Isolation) -> usize {
        let (Some(bounds), Ok(read)) = (bounds, &self.read) else { return 0 };
        if self.leaves_records(isolation) { bounds.max_bytes.saturating_sub(read.max_len()) } else { 0 }
    }

    /// Returns whether more records are readable than the last read has found room for.
    pub(super) fn leaves_records(&self, isolation: Isolation) -> bool {
        let Ok(read) = &self.read else { return false };
        read.slice.as_ref().map_or_else(|| !self.is_empty(isolation), LogSlice::is_partial)
    }

    /// Returns the readable end offset as of the last read.
    fn readable_end(&self, isolation: Isolation) -> Option<i64> {
        let read = self.read.as_ref().ok()?;
        Some(match isolation {
            Isolation::LastStableOffset => read.last_stable_offset,
            Isolation::HighWatermark => read.high_watermark,
            Isolation::LogEnd => read.log_end_offset,
        })
    }
}

fn gate(partition: &Partition, isolation: Isolation) -> &Arc<OffsetGate> {
    match isolation {
        Isolation::LastStableOffset => partition.last_stable_gate(),
        Isolation::HighWatermark => partition.high_watermark_gate(),
        Isolation::LogEnd => partition.log_end_gate(),
    }
}

enum ReadOutcome {
    Records(PartitionRead),
    /// The fetcher's log diverges from this one.
    Diverging(PartitionRead, EpochEndOffset),
}

/// Reads within one leader epoch. It takes no lock, so it checks afterwards that the epoch has not changed.
fn read(
    partition: &Arc<Partition>,
    position: &Position,
    offset: i64,
    bounds: Option<ReadBounds>,
    params: FetchParams,
) -> Result<ReadOutcome, ErrorCode> {
    let leader_epoch = partition.leader_epoch();
    let outcome = check_and_read(partition, position, offset, bounds, params);
    if partition.leader_epoch() == leader_epoch { outcome } else { Err(ErrorCode::NotLeaderOrFollower) }
}

fn check_and_read(
    partition: &Arc<Partition>,
    position: &Position,
    offset: i64,
    bounds: Option<ReadBounds>,
    FetchParams { isolation, any_replica, .. }: FetchParams,
) -> Result<ReadOutcome, ErrorCode> {
    let epoch = position.current_leader_epoch;
    let checked = if any_replica { partition.check_replica(epoch) } else { partition.check_leader(epoch) };
    checked.map_err(leader_code)?;
    if position.last_fetched_epoch >= 0 {
        let end = partition.end_of_epoch(position.last_fetched_epoch).ok_or(ErrorCode::OffsetOutOfRange)?;
        if has_diverged(position.fetch_offset, position.last_fetched_epoch, end) {
            if partition.log().has_doubtful_epochs() {
                return Err(ErrorCode::KafkaStorageError);
            }
            let start = partition.log_start_offset();
            let read = partition.read(start, None, isolation).map_err(|error| read_code(&error))?;
            let (epoch, end_offset) = end;
            return Ok(ReadOutcome::Diverging(read, EpochEndOffset { epoch, end_offset }));
        }
    }
    match partition.read(offset, bounds, isolation) {
        Ok(read) => Ok(ReadOutcome::Records(read)),
        Err(error) => {
            // The tiering task reports an object store that is down.
            let is_remote = matches!(error, PartitionReadError::Storage(_)) && offset < partition.local_start_offset();
            let code = report_read_error(partition, &error);
            if !is_remote && !matches!(code, ErrorCode::OffsetOutOfRange | ErrorCode::NotLeaderOrFollower) {
                log_limited!(partition.log_limiter, error, ?partition, offset, %error, "failed to read the log for Fetch; returning an error for the partition");
            }
            Err(code)
        }
    }
}

/// Records a follower's fetch position on the leader, once its log is known not to diverge. Returns the acknowledged
/// offset.
fn record_follower_fetch(
    partition: &Partition,
    position: &Position,
    report: &FollowerReport,
    FollowerArrival { follower, status, now }: FollowerArrival,
) -> Result<i64, ErrorCode> {
    let Follower { node, broker_epoch } = follower;
    let offset = report.acknowledged(partition, position.fetch_offset);
    let fetch = FollowerFetch { node, broker_epoch, offset, log_start: position.log_start_offset };
    let origin = FetchOrigin {
        fetch_offset: position.fetch_offset,
        leader_epoch: position.current_leader_epoch,
        declines_records: position.max_bytes == 0,
    };
    partition.on_follower_fetch_from(origin, fetch, status, now).map(|()| offset).map_err(|refusal| match refusal {
        // The follower may have seen a newer assignment than this broker.
        FollowerRefusal::NotAReplica if position.current_leader_epoch >= 0 => ErrorCode::UnknownLeaderEpoch,
        FollowerRefusal::NotAReplica | FollowerRefusal::StaleBroker => ErrorCode::NotLeaderOrFollower,
    })
}

/// A topic lookup: the local topic, if any, or an authorization error.
type TopicLookup = Result<Option<Arc<TopicPartitions>>, ErrorCode>;

/// Looks up partitions, caching the last topic because consecutive partitions usually share it.
struct PartitionResolver<'a> {
    cx: &'a RequestContext,
    /// Whether this is a follower fetch, which requires ClusterAction instead of Read.
    is_follower: bool,
    last: Option<(TopicKey, TopicLookup)>,
}

impl PartitionResolver<'_> {
    /// Authorizes reading a topic. Unknown topic ids pass, since they reveal nothing.
    fn check(&self, key: &TopicKey, found: Option<&TopicPartitions>) -> Result<(), ErrorCode> {
        if self.is_follower {
            let allowed = self.cx.check_cluster(AclOperation::ClusterAction);
            return allowed.map_err(|_| ErrorCode::TopicAuthorizationFailed);
        }
        match (key, found) {
            (_, Some(found)) => self.cx.check_topic(AclOperation::Read, found.name()),
            (TopicKey::Name(name), None) => self.cx.check_topic(AclOperation::Read, name),
            (TopicKey::Id(id), None) => match self.cx.node.image().topics.by_id(id) {
                Some(topic) => self.cx.check_topic(AclOperation::Read, &topic.name),
                None => Ok(()),
            },
        }
    }

    fn find(&mut self, key: &PartitionKey) -> Result<Arc<Partition>, ErrorCode> {
        if self.last.as_ref().is_none_or(|(topic, _)| *topic != key.topic) {
            let found = match &key.topic {
                TopicKey::Name(name) => self.cx.node.partitions.topic(name),
                TopicKey::Id(id) if self.is_follower => self.cx.node.partitions.any_topic_by_id(*id),
                TopicKey::Id(id) => self.cx.node.partitions.topic_by_id(*id),
            };
            let allowed = self.check(&key.topic, found.as_deref());
            self.last = Some((key.topic.clone(), allowed.map(|()| found)));
        }
        let topic = match &self.last {
            Some((_, Err(error))) => return Err(*error),
            Some((_, Ok(found))) => found.as_ref(),
            None => None,
        };
        if let Some(partition) = topic.and_then(|topic| topic.get(key.partition)) {
            return Ok(Arc::clone(partition));
        }
        let image = self.cx.node.image();
        match &key.topic {
            TopicKey::Name(name) => Err(not_hosted_code(&image, name, key.partition)),
            TopicKey::Id(id) => match image.topics.by_id(id) {
                Some(topic) => Err(not_hosted_code(&image, &topic.name, key.partition)),
                None => Err(ErrorCode::UnknownTopicId),
            },
        }
    }
}
