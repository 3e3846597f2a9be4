//! Fetches from one source broker and appends to the partitions that this broker leads.
//!
//! The next fetch overlaps with writing and replicating the last. Memory does not depend on the backlog: a response is
//! appended only when the one before is durable, and a partition has at most two appends above its high watermark.

mod deletions;
mod stalls;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytestring::ByteString;
use goatq_metadata::decide::mirrors::CaughtUp;
use goatq_metadata::image::ProducerIdRanges;
use goatq_metadata::record::MirrorTopicRecord;
use goatq_partition::{Partition, Writer};
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData};
use goatq_protocol::message::list_offsets::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use goatq_protocol::{ErrorCode, PartitionId, Uuid};
use goatq_rpc::mirror::{MirrorError, MirrorState};
use goatq_runtime::backoff::{ExponentialBackoff, exponential_delay};
use goatq_text::host_port::HostPort;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::cursor::{Cursor, Fault, Fetched, LocalLog, OpenTxn};
use super::link::{Link, Progress};
use super::source::{Connection, READ_TIMEOUT, check};
use super::{Mirrors, RETRY_BACKOFF, SYNC_INTERVAL, spread};

/// A fetch lists every partition, so it waits for this much data, up to [`MAX_WAIT_MS`], rather than for one record.
const MIN_BYTES: i32 = 16 << 10;
const MAX_WAIT_MS: i32 = 200;
/// The wait while a partition is left out until its followers catch up.
const SHORT_WAIT_MS: u8 = 10;
/// The first Fetch version that names topics by id.
pub(crate) const TOPIC_ID_VERSION: i16 = 13;

/// A partition to copy.
#[derive(Clone)]
pub(crate) struct Assigned {
    pub(crate) partition: Arc<Partition>,
    pub(crate) topic: Arc<MirrorTopicRecord>,
    pub(crate) leader_epoch: i32,
    pub(crate) source_epoch: i32,
}

impl Assigned {
    fn id(&self) -> PartitionId {
        (self.topic.topic_id, self.partition.index())
    }

    /// Returns the topic, index and leader epoch by which the source knows the partition.
    fn in_source(&self) -> (ByteString, i32, i32) {
        (self.topic.name.clone(), self.partition.index(), self.source_epoch)
    }
}

/// One of a fetcher's two connections; see [`stalls`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lane {
    Main,
    Aside,
}

pub(crate) type Assignment = BTreeMap<PartitionId, Assigned>;

/// The state of a partition on one connection.
struct Followed {
    assigned: Assigned,
    cursor: Option<Cursor>,
    /// The log end offset before the last append. The next fetch waits until the high watermark has reached it.
    previous_end: i64,
    /// The last round that brought records. Partitions that have waited longest come first in a request.
    served_in: u64,
    /// Since when the source's quota has withheld its next records.
    withheld_since: Option<Instant>,
    /// The newest timestamp in the local log's last batch when the cursor was opened.
    last_timestamp: Option<i64>,
    failures: u32,
    /// `None` once the partition has stopped for good.
    retry_at: Option<Instant>,
}

impl Followed {
    fn new(assigned: Assigned) -> Self {
        let retry_at = Some(Instant::now());
        Self {
            assigned,
            cursor: None,
            previous_end: 0,
            served_in: 0,
            withheld_since: None,
            last_timestamp: None,
            failures: 0,
            retry_at,
        }
    }

    fn id(&self) -> PartitionId {
        self.assigned.id()
    }

    fn must_wait(&self) -> bool {
        let partition = &self.assigned.partition;
        partition.high_watermark() < self.previous_end || matches!(partition.try_permit(Writer::Copier), Ok(None))
    }
}

type Partitions = BTreeMap<PartitionId, Followed>;

/// The fetch that a response answers.
#[derive(Clone, Copy)]
struct SentFetch {
    round: u64,
    /// The response shows the source as of this time or later. It may arrive much later.
    wall_ms: i64,
}

/// The task for a share of one source broker's partitions.
pub(crate) struct Fetcher {
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) link: Arc<Link>,
    pub(crate) ids: ProducerIdRanges,
    pub(crate) address: HostPort,
    /// The partitions of [`Lane::Aside`].
    pub(crate) aside: watch::Sender<BTreeSet<PartitionId>>,
}

impl Fetcher {
    /// Copies the assigned partitions until the task is aborted.
    pub(crate) async fn run(self: Arc<Self>, assignments: watch::Receiver<Assignment>) {
        tokio::join!(
            Box::pin(self.run_lane(Lane::Main, assignments.clone())),
            Box::pin(self.run_lane(Lane::Aside, assignments.clone())),
            Box::pin(self.watch_ends(assignments)),
        );
    }

    async fn run_lane(self: &Arc<Self>, lane: Lane, mut assignments: watch::Receiver<Assignment>) {
        let mut backoff = ExponentialBackoff::new(RETRY_BACKOFF, SYNC_INTERVAL);
        while assignments.has_changed().is_ok() {
            if lane == Lane::Aside {
                let _ = self.aside.subscribe().wait_for(|aside| !aside.is_empty()).await;
            }
            if let Err(error) = self.follow(lane, &mut assignments, &mut backoff).await {
                let assignment = assignments.borrow().clone();
                for (id, assigned) in self.share_of(lane, assignment) {
                    self.link.set_fault(id, assigned.leader_epoch, MirrorState::Retrying, error.to_string());
                }
                self.link.stale.notify_one();
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Returns the partitions that a lane copies.
    fn share_of(&self, lane: Lane, mut assignment: Assignment) -> Assignment {
        assignment.retain(|id, _| !self.link.stops.lock().contains_key(id));
        self.aside.send_if_modified(|aside| aside.extract_if(.., |id| !assignment.contains_key(id)).count() > 0);
        assignment.retain(|id, _| self.aside.borrow().contains(id) == (lane == Lane::Aside));
        assignment
    }

    /// Copies over one connection, until it fails or is of no more use.
    async fn follow(
        self: &Arc<Self>,
        lane: Lane,
        assignments: &mut watch::Receiver<Assignment>,
        backoff: &mut ExponentialBackoff,
    ) -> Result<(), MirrorError> {
        let mut connection = self.link.source.connect(&self.address).await?;
        let mut partitions = Partitions::new();
        let mut round = 0;
        let mut aside = self.aside.subscribe();
        assignments.mark_changed();
        while let Ok(changed) = assignments.has_changed() {
            if changed || aside.has_changed().unwrap_or(false) {
                aside.mark_unchanged();
                let assignment = assignments.borrow_and_update().clone();
                reassign(&mut partitions, self.share_of(lane, assignment));
            }
            if lane == Lane::Aside && partitions.is_empty() {
                break;
            }
            for followed in partitions.values_mut() {
                self.open_cursor(followed).await;
            }
            find_source_ends(&mut connection, &mut partitions).await?;
            let (request, order) = self.request(&partitions);
            if request.topics.is_empty() {
                sleep(Duration::from_millis(request.max_wait_ms.unsigned_abs().into())).await;
                continue;
            }
            let has_ids = request.topics.iter().all(|topic| !topic.topic_id.is_zero());
            round += 1;
            let sent = SentFetch { round, wall_ms: self.mirrors.clock.wall_ms() };
            let response =
                connection.send(&request, if has_ids { TOPIC_ID_VERSION } else { TOPIC_ID_VERSION - 1 }).await?;
            check(response.error_code, "a fetch")?;
            backoff.reset();
            let throttle = Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
            let throttled_until = Instant::now() + throttle;
            if response.responses.is_empty() && !throttle.is_zero() {
                self.on_withheld(lane, &mut partitions, &order, (round, throttle)).await?;
                if lane == Lane::Main && throttle > READ_TIMEOUT && aside.has_changed().unwrap_or(false) {
                    // The others need not wait for the partition that has just left.
                    break;
                }
            }
            let mut results = by_partition(&partitions, response);
            let is_out_of_range =
                |(_, data): &mut (_, PartitionData)| data.error_code == ErrorCode::OffsetOutOfRange.code();
            let out_of_range = results.extract_if(.., is_out_of_range).map(|(id, _)| id).collect();
            self.find_log_starts(&mut connection, &mut partitions, out_of_range).await?;
            for followed in partitions.values() {
                let Assigned { partition, leader_epoch, .. } = &followed.assigned;
                // If the wait fails, so does the append.
                let _ = partition.wait_durable(partition.log_end_offset() - 1, *leader_epoch).await;
            }
            let fetcher = self.clone();
            partitions = self.mirrors.offload.run(move || fetcher.append_all(partitions, results, sent)).await;
            if throttled_until > Instant::now() {
                tokio::time::sleep_until(throttled_until).await;
            }
        }
        Ok(())
    }

    async fn open_cursor(&self, followed: &mut Followed) {
        if followed.cursor.is_some() || followed.retry_at.is_none_or(|at| at > Instant::now()) {
            return;
        }
        let Assigned { partition, leader_epoch, .. } = followed.assigned.clone();
        // Read first: if the log changes meanwhile, the append finds another end offset and fails.
        let end = partition.log_end_offset();
        let last_batch = match partition.batch_before(end).await {
            Ok(header) => header,
            Err(error) => return self.retry(followed, MirrorState::Retrying, error.to_string()),
        };
        let open = partition.log().open_transactions().into_iter().map(|producer| {
            let producer_epoch = producer.producer_epoch;
            let first_offset = producer.current_txn_start_offset;
            (producer.producer_id, OpenTxn { producer_epoch, first_offset })
        });
        followed.last_timestamp = last_batch.map(|last| last.max_timestamp);
        let epoch_has_started = partition.log().latest_epoch() == Some(leader_epoch);
        let log = LocalLog { end, last_batch, open: open.collect(), leader_epoch, epoch_has_started };
        followed.cursor = Some(Cursor::new(log, self.ids));
    }

    /// Returns the next request, and its partitions in order.
    fn request(&self, partitions: &Partitions) -> (FetchRequest, Vec<PartitionId>) {
        let config = self.mirrors.config.current();
        let fetchers: usize =
            self.mirrors.links.0.lock().values().map(|(link, _)| link.fetchers.load(Ordering::Relaxed)).sum();
        let memory = self.mirrors.config.machine().memory;
        let max_bytes = spread::response_bytes(config.replication.fetch_response_bytes, memory, fetchers);
        let (waiting, mut ready): (Vec<_>, Vec<_>) = partitions.values().partition(|followed| followed.must_wait());
        ready.sort_by_key(|followed| followed.served_in);
        let order = ready.iter().map(|followed| followed.id()).collect();
        let share = max_bytes / i32::try_from(partitions.len().max(1)).unwrap_or(i32::MAX);
        let mut topics: Vec<FetchTopic> = Vec::new();
        for Followed { assigned, cursor, .. } in ready {
            let Some(cursor) = cursor else { continue };
            let partition = FetchPartition {
                partition: assigned.partition.index(),
                current_leader_epoch: assigned.source_epoch,
                fetch_offset: cursor.fetch_offset(),
                partition_max_bytes: share.max(config.replication.fetch_partition_bytes),
                ..FetchPartition::default()
            };
            let topic_id = assigned.topic.source_topic_id;
            let topic = assigned.topic.name.clone();
            match topics.last_mut().filter(|last| last.topic == topic) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(FetchTopic { topic_id, topic, partitions: vec![partition] }),
            }
        }
        let max_wait_ms = if waiting.is_empty() { MAX_WAIT_MS } else { SHORT_WAIT_MS.into() };
        (FetchRequest { max_wait_ms, min_bytes: MIN_BYTES, max_bytes, topics, ..FetchRequest::default() }, order)
    }

    /// Finds out on which side of the source's log the fetch offsets of `ids` lie.
    async fn find_log_starts(
        &self,
        connection: &mut Connection,
        partitions: &mut Partitions,
        ids: Vec<PartitionId>,
    ) -> Result<(), MirrorError> {
        if ids.is_empty() {
            return Ok(());
        }
        let assigned = ids.iter().filter_map(|id| partitions.get(id)).map(|followed| &followed.assigned);
        let wanted: Vec<_> = assigned.map(Assigned::in_source).collect();
        let starts = connection.list_offsets(&wanted, EARLIEST_TIMESTAMP).await?;
        let mut with_gaps = BTreeSet::new();
        for id in ids {
            let Some(followed) = partitions.get_mut(&id) else { continue };
            let start = starts.get(&followed.assigned.topic.name).and_then(|topic| topic.get(&id.1));
            let found = followed.cursor.as_mut().zip(start);
            match found.map(|(cursor, start)| cursor.on_out_of_range(*start).map(|()| cursor.end()..*start)) {
                Some(Ok(gap)) => with_gaps.extend(self.note_gap(&followed.assigned, gap).then_some(id)),
                Some(Err(fault)) => self.on_fault(followed, &fault),
                None => {
                    self.retry(followed, MirrorState::Retrying, "the source did not return its log start offset".into())
                }
            }
        }
        if !with_gaps.is_empty()
            && let Err(error) = Box::pin(self.mirrors.record_gaps(&self.link)).await
        {
            for (_, followed) in partitions.iter_mut().filter(|(id, _)| with_gaps.contains(*id)) {
                self.retry(followed, MirrorState::Retrying, format!("cannot record a gap: {error}"));
            }
        }
        Ok(())
    }

    /// Appends a response. Blocks.
    fn append_all(
        &self,
        mut partitions: Partitions,
        results: Vec<(PartitionId, PartitionData)>,
        sent: SentFetch,
    ) -> Partitions {
        for (id, data) in results {
            if let Some(followed) = partitions.get_mut(&id)
                && let Err(error) = self.append(followed, data, sent)
            {
                self.retry(followed, MirrorState::Retrying, error.message);
            }
        }
        partitions
    }

    fn append(&self, followed: &mut Followed, data: PartitionData, sent: SentFetch) -> Result<(), MirrorError> {
        check(data.error_code, "a fetch")?;
        let image = self.mirrors.applied.image();
        let topic = &followed.assigned.topic.name;
        self.mirrors.owners.check_mirror(&image, &self.link.mirror, topic).map_err(MirrorError::unavailable)?;
        let Assigned { partition, leader_epoch, source_epoch, .. } = followed.assigned.clone();
        let Some(cursor) = &mut followed.cursor else { return Ok(()) };
        // Without a permit the cursor stays, and a later fetch returns these records again.
        let Some(permit) = partition.try_permit(Writer::Copier).map_err(MirrorError::unavailable)? else {
            return Ok(());
        };
        let fetched = Fetched {
            // A copy, so that a cached batch does not keep the records of other partitions in memory.
            records: data.records.unwrap_or_default().chunks().concat().into(),
            log_start: data.log_start_offset,
            last_stable: data.last_stable_offset,
            high_watermark: data.high_watermark,
        };
        let end = cursor.end();
        let batches = match cursor.on_fetched(&fetched) {
            Ok(batches) => batches,
            Err(fault) => {
                self.on_fault(followed, &fault);
                return Ok(());
            }
        };
        if !cursor.is_verified() {
            return Ok(());
        }
        let bytes = batches.iter().map(|batch| batch.size() as u64).sum();
        // The log start offset moves even if the disk is full, because that is what frees space.
        let id = (partition.topic_id(), partition.index());
        let new_end = cursor.end();
        self.follow_log_start(&permit, &followed.assigned, fetched.log_start)?;
        self.note_beginning(&followed.assigned, end..new_end, fetched.log_start);
        self.note_compaction(followed, &batches, end, fetched.log_start);
        if bytes > 0 {
            if !self.mirrors.has_space(&followed.assigned.topic.name, partition.index()) {
                return Err(MirrorError::unavailable("the log directory is full"));
            }
            let appended = permit.append_mirrored(batches, leader_epoch, end, self.mirrors.clock.wall_ms());
            appended.map_err(MirrorError::unavailable)?;
            followed.previous_end = end;
            followed.served_in = sent.round;
            self.link.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        followed.failures = 0;
        if bytes > 0 || new_end >= fetched.high_watermark {
            self.on_served(followed);
        }
        let state = MirrorState::Mirroring;
        let source_end = Some(fetched.high_watermark);
        let seen_at = Some(Instant::now());
        let mut all = self.link.progress.lock();
        let progress = all.entry(id).or_default();
        let seen = CaughtUp { time_ms: sent.wall_ms, end_offset: fetched.high_watermark };
        let caught_up = if new_end >= seen.end_offset { Some(seen) } else { progress.caught_up };
        *progress = Progress { leader_epoch, state, message: None, source_epoch, source_end, seen_at, caught_up };
        Ok(())
    }

    fn on_fault(&self, followed: &mut Followed, fault: &Fault) {
        // After a leader change the cursor may describe a log that has since been truncated.
        if let Err(error) = followed.assigned.partition.check_leader(followed.assigned.leader_epoch) {
            return self.retry(followed, MirrorState::Retrying, error.to_string());
        }
        if fault.is_final() {
            self.link.stops.lock().insert(followed.id(), fault.to_string());
        }
        let state = if matches!(fault, Fault::Invalid(_)) { MirrorState::Retrying } else { MirrorState::Stopped };
        self.retry(followed, state, fault.to_string());
        followed.retry_at.take_if(|_| fault.is_final());
    }

    fn retry(&self, followed: &mut Followed, state: MirrorState, message: String) {
        followed.cursor = None;
        followed.retry_at = Some(Instant::now() + exponential_delay(RETRY_BACKOFF, SYNC_INTERVAL, followed.failures));
        followed.failures = followed.failures.saturating_add(1);
        self.link.set_fault(followed.id(), followed.assigned.leader_epoch, state, message);
        self.link.stale.notify_one();
    }
}

/// Gives the source's latest offset to the cursors that need it. A source that does not know it yet is asked again
/// before the next fetch.
async fn find_source_ends(connection: &mut Connection, partitions: &mut Partitions) -> Result<(), MirrorError> {
    let mut waiting = Vec::from_iter(partitions.values_mut());
    waiting.retain(|followed| followed.cursor.as_ref().is_some_and(Cursor::needs_source_end));
    if waiting.is_empty() {
        return Ok(());
    }
    let wanted = Vec::from_iter(waiting.iter().map(|followed| followed.assigned.in_source()));
    let ends = connection.list_offsets(&wanted, LATEST_TIMESTAMP).await?;
    for Followed { assigned, cursor, .. } in waiting {
        let end = ends.get(&assigned.topic.name).and_then(|topic| topic.get(&assigned.partition.index()));
        if let Some((cursor, end)) = cursor.as_mut().zip(end) {
            cursor.on_source_end(*end);
        }
    }
    Ok(())
}

fn reassign(partitions: &mut Partitions, assignment: Assignment) {
    let epochs = |assigned: &Assigned| (assigned.leader_epoch, assigned.source_epoch);
    partitions.retain(|id, followed| assignment.get(id).map(epochs) == Some(epochs(&followed.assigned)));
    for (id, assigned) in assignment {
        partitions.entry(id).or_insert_with(|| Followed::new(assigned));
    }
}

/// Matches the topics of a response, which have either an id or a name, with the local ones.
fn by_partition(partitions: &Partitions, response: FetchResponse) -> Vec<(PartitionId, PartitionData)> {
    let topics = partitions.values().map(|followed| &followed.assigned.topic);
    let by_name: BTreeMap<&ByteString, Uuid> = topics.clone().map(|topic| (&topic.name, topic.topic_id)).collect();
    let by_id: BTreeMap<Uuid, Uuid> = topics.map(|topic| (topic.source_topic_id, topic.topic_id)).collect();
    let mut results = Vec::new();
    for topic in response.responses {
        let local = if topic.topic_id.is_zero() { by_name.get(&topic.topic) } else { by_id.get(&topic.topic_id) };
        if let Some(local) = local {
            results.extend(topic.partitions.into_iter().map(|data| ((*local, data.partition_index), data)));
        }
    }
    results
}
