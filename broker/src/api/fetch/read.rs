//! Polls a fetch's partitions until `min_bytes` is available or the wait expires.

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use tokio::time::Instant;

use super::super::RequestContext;
use super::super::partition_error::{damage_code, leader_code, missing, read_code};
use super::rack::choose;
use crate::fetch::planner::{Isolation, Planner, ReadBounds};
use crate::fetch::session::{Asked, Begun, Kind, PartitionKey, Position, TopicKey};
use crate::in_sync::standing;
use crate::partition::{Partition, PartitionRead, PartitionReadError, TopicPartitions};
use crate::purgatory::{OffsetGate, Watch, Watched};
use crate::replication::leader::{FollowerFetch, FollowerRefusal, Standing, has_diverged};

/// Request-level fetch parameters.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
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

/// One partition being fetched.
pub(super) struct Target {
    pub(super) asked: Asked,
    /// The local replica, or the lookup error.
    pub(super) partition: Result<Arc<Partition>, ErrorCode>,
    /// The result of the latest read.
    pub(super) read: Result<PartitionRead, ErrorCode>,
    pub(super) diverging: Option<(i32, i64)>,
    /// The follower to redirect the consumer to.
    pub(super) nearer: Option<i32>,
    /// The last read found nothing, and the watch has not fired since.
    settled: bool,
}

/// A fetch in progress.
pub(super) struct Reading<'a> {
    pub(super) cx: &'a RequestContext,
    pub(super) wanted: Wanted,
    pub(super) deadline: Instant,
    /// Sorted by session index.
    pub(super) targets: Vec<Target>,
    /// Watches the session's idle partitions and, while the request waits, every partition it named.
    pub(super) watch: Watch,
    pub(super) kind: Kind,
    /// Number of idle session partitions, which are not in `targets`.
    quiet: usize,
    /// The follower and its broker's status. Consumed by the first poll, which records the follower's fetch.
    arriving: Option<(Follower, Option<Standing>)>,
    /// The consumer's rack, if rack-aware replica selection applies.
    rack: Option<ByteString>,
}

impl<'a> Reading<'a> {
    pub(super) fn new(cx: &'a RequestContext, wanted: Wanted, rack: Option<ByteString>, begun: Begun<Watch>) -> Self {
        let Begun { partitions, quiet, watch, kind } = begun;
        let targets = targets(cx, wanted.follower.is_some(), partitions);
        let arriving = wanted.follower.map(|follower| (follower, standing(&cx.node.image(), follower.node)));
        Self { cx, wanted, deadline: Instant::now() + wanted.max_wait, targets, watch, kind, quiet, arriving, rack }
    }

    /// Polls until enough bytes are available, something else needs an immediate response, or the wait expires.
    pub(super) async fn until_enough(&mut self) {
        let mut over = false;
        loop {
            let (bytes, tell_now) = self.look();
            over |= bytes >= self.wanted.min_bytes || tell_now || self.is_hopeless();
            if over || Instant::now() >= self.deadline {
                return;
            }
            match self.take_places() {
                Watched::Reached => {}
                Watched::Refused => return,
                Watched::Placed => over |= !self.woken().await,
            }
            over |= !self.hear();
        }
    }

    /// Returns whether waiting is pointless because none of the requested partitions is hosted here. For a follower,
    /// one missing partition is enough: this broker may not have learned yet that it is the leader, and the follower
    /// retries soon.
    fn is_hopeless(&self) -> bool {
        let mut targets = self.targets.iter();
        let missing = |target: &Target| target.partition.is_err();
        if self.wanted.follower.is_some() { targets.any(missing) } else { self.quiet == 0 && targets.all(missing) }
    }

    /// Waits until a watched partition advances. Returns false on timeout or shutdown.
    async fn woken(&mut self) -> bool {
        let cx = self.cx;
        tokio::select! {
            woken = cx.connection.timer.limit(self.deadline, self.watch.signal().woken()) => woken.is_some(),
            () = cx.node.fetch.stopping.cancelled() => false,
        }
    }

    /// Marks the partitions whose watch fired for rereading. Returns false if the request must complete now, because
    /// one of them is gone or the request no longer owns the session.
    fn hear(&mut self) -> bool {
        let mut others = Vec::new();
        for turn in self.watch.take_woken() {
            match self.targets.binary_search_by_key(&turn, |target| target.asked.turn) {
                Ok(at) => self.targets[at].settled = false,
                Err(_) => others.push(turn),
            }
        }
        if others.is_empty() {
            return true;
        }
        others.sort_unstable();
        others.dedup();
        let Some(woken) = self.cx.node.fetch.wake(self.kind, others) else { return false };
        let woken = targets(self.cx, self.wanted.follower.is_some(), woken);
        self.quiet = self.quiet.saturating_sub(woken.len());
        let all_there = woken.iter().all(|target| target.partition.is_ok());
        self.targets.extend(woken);
        self.targets.sort_by_key(|target| target.asked.turn);
        all_there
    }

    /// Rereads every partition that may have changed. Returns the bytes available and whether to respond immediately.
    fn look(&mut self) -> (usize, bool) {
        let mut planner = Planner::new(self.wanted.max_bytes, self.cx.node.fetch.max_bytes);
        let (mut bytes, mut tell_now, mut looks) = (0, false, 0);
        let arriving = self.arriving.take();
        let arrived = arriving.map(|(follower, standing)| (follower, standing, self.cx.node.clock.monotonic()));
        let waits = self.throttled();
        for target in self.targets.iter_mut().filter(|target| !target.settled) {
            let partition = match &target.partition {
                Ok(partition) => partition,
                Err(error) => {
                    // Respond immediately so the client can find the new leader.
                    tell_now |= *error == ErrorCode::NotLeaderOrFollower;
                    continue;
                }
            };
            looks += 1;
            (target.diverging, target.nearer) = (None, None);
            let position = &target.asked.position;
            if let Some(rack) = &self.rack {
                target.nearer = nearer(self.cx, partition, position, rack);
            }
            // Redirected consumers and throttled followers get no records.
            let none = target.nearer.is_some() || waits.as_ref().is_some_and(|waits| waits(partition));
            let bounds = if none { None } else { Some(planner.next_read(position.max_bytes)) };
            tell_now |= target.nearer.is_some();
            let mut found = read(partition, position, bounds.flatten(), self.wanted);
            if let (Ok(Found::Records(read)), Some(arrived)) = (&mut found, arrived) {
                match arrive(partition, position, arrived) {
                    Ok(()) => read.high_watermark = partition.high_watermark(),
                    Err(error) => found = Err(error),
                }
            }
            target.read = match found {
                Ok(Found::Records(read)) => Ok(read),
                Ok(Found::Diverging(read, end)) => {
                    target.diverging = Some(end);
                    tell_now = true;
                    Ok(read)
                }
                Err(error) => {
                    tell_now = true;
                    Err(error)
                }
            };
            if let Ok(read) = &target.read {
                planner.on_read(read.max_len());
                bytes += read.max_len();
            }
        }
        self.cx.node.fetch.looked(looks);
        (bytes, tell_now)
    }

    /// If the leader replication quota is exceeded, returns a predicate that selects the throttled partitions.
    fn throttled(&self) -> Option<impl Fn(&Partition) -> bool + use<>> {
        let follower = self.wanted.follower?;
        let node = &self.cx.node;
        let exceeded = node.throttles.leader().is_exceeded(node.clock.monotonic());
        let id = node.id;
        exceeded.then_some(move |partition: &Partition| {
            partition.config().leader_throttled.has(partition.index(), id) && !partition.is_in_sync(follower.node)
        })
    }

    /// Registers a watch on each partition, to fire when it advances past the last read.
    fn take_places(&mut self) -> Watched {
        for target in self.targets.iter_mut().filter(|target| !target.settled) {
            match target.watch(self.cx, self.wanted.isolation, &mut self.watch) {
                Some(Watched::Placed) => target.settled = target.is_empty(self.wanted.isolation),
                Some(other) => return other,
                None => {}
            }
        }
        Watched::Placed
    }
}

fn targets(cx: &RequestContext, follows: bool, asked: Vec<Asked>) -> Vec<Target> {
    let mut topics = Topics { cx, follows, last: None };
    let target = |asked: Asked| Target {
        partition: topics.find(&asked.key),
        asked,
        read: Err(ErrorCode::None),
        diverging: None,
        nearer: None,
        settled: false,
    };
    asked.into_iter().map(target).collect()
}

impl Target {
    /// Returns whether the partition had nothing to read and is being watched for new records.
    pub(super) fn is_quiet(&self, cx: &RequestContext, isolation: Isolation, watch: &mut Watch) -> bool {
        self.settled || self.is_empty(isolation) && self.watch(cx, isolation, watch) == Some(Watched::Placed)
    }

    /// Registers a watch for records beyond the last read. Returns `None` if the partition failed.
    fn watch(&self, cx: &RequestContext, isolation: Isolation, watch: &mut Watch) -> Option<Watched> {
        let (partition, seen) = (self.partition.as_ref().ok()?, self.seen(isolation)?);
        let goal = seen.max(self.asked.position.fetch_offset).saturating_add(1);
        Some(watch.place(self.asked.turn, gate(partition, isolation), goal, &cx.node.fetch.waiting))
    }

    /// Returns whether there was nothing to read, regardless of size limits.
    fn is_empty(&self, isolation: Isolation) -> bool {
        let told = self.diverging.is_some() || self.nearer.is_some();
        !told && self.seen(isolation).is_some_and(|seen| seen <= self.asked.position.fetch_offset)
    }

    /// Returns the readable end offset as of the last read.
    fn seen(&self, isolation: Isolation) -> Option<i64> {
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

enum Found {
    Records(PartitionRead),
    /// The fetcher's log diverges from this one at the given epoch and end offset.
    Diverging(PartitionRead, (i32, i64)),
}

fn read(
    partition: &Arc<Partition>,
    position: &Position,
    bounds: Option<ReadBounds>,
    Wanted { isolation, any_replica, .. }: Wanted,
) -> Result<Found, ErrorCode> {
    let epoch = position.current_leader_epoch;
    let checked = if any_replica { partition.check_replica(epoch) } else { partition.check_leader(epoch) };
    checked.map_err(leader_code)?;
    if position.last_fetched_epoch >= 0 {
        let end = partition.end_of_epoch(position.last_fetched_epoch).ok_or(ErrorCode::OffsetOutOfRange)?;
        if has_diverged(position.fetch_offset, position.last_fetched_epoch, end) {
            let start = partition.log_start_offset();
            let read = partition.read(start, None, isolation).map_err(|error| read_code(&error))?;
            return Ok(Found::Diverging(read, end));
        }
    }
    match partition.read(position.fetch_offset, bounds, isolation) {
        Ok(read) => Ok(Found::Records(read)),
        Err(error) => {
            if !matches!(error, PartitionReadError::OutOfRange { .. }) {
                tracing::error!(?partition, offset = position.fetch_offset, %error, "failed to read the log for Fetch; returning an error for the partition");
            }
            Err(damage_code(partition, &error))
        }
    }
}

/// Returns the follower to redirect a consumer in `rack` to, if any.
fn nearer(cx: &RequestContext, partition: &Partition, position: &Position, rack: &str) -> Option<i32> {
    if !partition.is_leader() {
        return None;
    }
    let image = cx.node.image();
    let reachable = |node: i32| {
        let broker = image.brokers.get(node).filter(|broker| !broker.fenced)?;
        broker.endpoint(&cx.connection.listener).map(|_| &**broker)
    };
    let mut followers = partition.readable_followers(position.fetch_offset);
    followers.retain(|follower| reachable(follower.node).is_some());
    let rack_of = |node: i32| image.brokers.get(node)?.rack.as_deref();
    choose(rack, cx.node.id, &followers, rack_of)
}

/// Records a follower's fetch position on the leader, once its log is known not to diverge.
fn arrive(
    partition: &Partition,
    position: &Position,
    (follower, standing, now): (Follower, Option<Standing>, Duration),
) -> Result<(), ErrorCode> {
    let Follower { node, broker_epoch } = follower;
    let (offset, log_start) = (position.fetch_offset, position.log_start_offset);
    let fetch = FollowerFetch { node, broker_epoch, offset, log_start };
    partition.on_follower_fetch(fetch, standing, now).map_err(|refusal| match refusal {
        // The follower may have seen a newer assignment than this broker.
        FollowerRefusal::NotAReplica if position.current_leader_epoch >= 0 => ErrorCode::UnknownLeaderEpoch,
        FollowerRefusal::NotAReplica | FollowerRefusal::StaleBroker => ErrorCode::NotLeaderOrFollower,
    })
}

/// A topic lookup: the local topic, if any, or an authorization error.
type Visible = Result<Option<Arc<TopicPartitions>>, ErrorCode>;

/// Looks up partitions, caching the last topic because consecutive partitions usually share it.
struct Topics<'a> {
    cx: &'a RequestContext,
    /// Whether this is a follower fetch, which requires ClusterAction instead of Read.
    follows: bool,
    last: Option<(TopicKey, Visible)>,
}

impl Topics<'_> {
    /// Authorizes reading a topic. Unknown topic ids pass, since they reveal nothing.
    fn check(&self, key: &TopicKey, found: Option<&TopicPartitions>) -> Result<(), ErrorCode> {
        if self.follows {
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
            TopicKey::Name(name) => Err(missing(&image, name, key.partition)),
            TopicKey::Id(id) => match image.topics.by_id(id) {
                Some(topic) => Err(missing(&image, &topic.name, key.partition)),
                None => Err(ErrorCode::UnknownTopicId),
            },
        }
    }
}
