//! A worker of a queue: a share consumer with explicit acknowledgements.
//!
//! It asks one leader at a time, so it never holds more jobs than its caller wants. Each worker has connections of its
//! own, because a share session ends with the connection that opened it.

mod private;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::message::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic, ShareFetchedPartition};
use goatq_protocol::message::{ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse};
use goatq_protocol::wire::Request;
use goatq_protocol::{ErrorCode, Uuid};
pub use goatq_rpc::queue_messages::JobExit;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::client::{HEDGE_DELAY, PROBE_TIMEOUT};
use crate::consume::{ConsumedRecord, decode_range};
use crate::error::{check_partition, on_topic};
use crate::groups::GroupType;
use crate::membership::{Assignment, Membership};
use crate::topics::Topic;
use crate::{Admin, AdminError, ErrorKind, Result, Target, check, single};

const FIRST_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// The acquire mode in which a fetch locks no more than `max_records`.
const RECORD_LIMIT: i8 = 1;
/// The acknowledgement of an offset that has no record.
const GAP: i8 = 0;
const MAX_FETCH_BYTES: i32 = 4 << 20;
/// How long an idle worker takes to ask all leaders.
const ROUND_WAIT: Duration = Duration::from_millis(300);
/// How long the worker relies on its metadata, and leaves a leader alone that has failed.
const METADATA_AGE: Duration = Duration::from_secs(3);

/// The values are Kafka's acknowledge types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acknowledgement {
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

#[derive(Debug)]
pub struct Job {
    pub topic: String,
    topic_id: Uuid,
    pub record: ConsumedRecord,
    /// Includes this delivery.
    pub deliveries: i16,
}

impl Job {
    /// Keeps only what an acknowledgement needs.
    #[must_use]
    pub fn without_content(self) -> Self {
        Self { record: ConsumedRecord { key: None, value: None, headers: Vec::new(), ..self.record }, ..self }
    }
}

/// What a worker shares with its heartbeats.
struct Shared {
    admin: Admin,
    /// For [`private`] requests and lookups. Their failure may close the connection, which would end a session.
    private_client: Admin,
    group: ByteString,
    member_id: ByteString,
    assignment: Mutex<Assignment>,
}

struct Session {
    next_epoch: i32,
    partitions: Assignment,
}

pub struct Worker<'a> {
    shared: &'a Shared,
    names: Vec<String>,
    topics: Vec<Topic>,
    refresh_at: Instant,
    /// By broker.
    sessions: BTreeMap<i32, Session>,
    /// The leaders that have failed since the last refresh, with the error.
    failures: BTreeMap<i32, AdminError>,
    /// Rotates the leader that is asked first.
    turn: usize,
    lock_ms: i32,
}

impl Admin {
    /// Joins a queue, runs `work`, and leaves. The jobs that the worker still holds then go to other workers.
    pub async fn with_worker<T>(
        &self,
        queue: &str,
        topics: &BTreeSet<String>,
        work: impl AsyncFnOnce(&mut Worker<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut membership = Membership::new(queue, GroupType::Share, topics.clone())?;
        let shared = Shared {
            admin: self.for_worker(),
            private_client: self.for_worker(),
            group: membership.group.clone(),
            member_id: membership.member_id.clone(),
            assignment: Mutex::default(),
        };
        let mut worker = Worker {
            shared: &shared,
            names: topics.iter().cloned().collect(),
            topics: Vec::new(),
            refresh_at: Instant::now(),
            sessions: BTreeMap::new(),
            failures: BTreeMap::new(),
            turn: 0,
            lock_ms: 0,
        };
        // Heartbeats do not share the sessions' connections, which a failed request would close.
        let heartbeat_client = self.for_worker();
        membership.heartbeat(&heartbeat_client).await?;
        let result = tokio::select! {
            result = work(&mut worker) => result,
            never = shared.send_heartbeats(&heartbeat_client, &mut membership) => match never {},
        };
        worker.close_sessions().await;
        membership.leave(&heartbeat_client).await;
        result
    }
}

impl Shared {
    /// A failure ends no job. If it lasts, the worker's own requests fail too.
    async fn send_heartbeats(&self, admin: &Admin, membership: &mut Membership) -> Infallible {
        loop {
            self.assignment.lock().clone_from(&membership.assignment);
            sleep_until(membership.next_heartbeat).await;
            if !matches!(timeout(2 * PROBE_TIMEOUT, membership.heartbeat(admin)).await, Ok(Ok(()))) {
                sleep(METADATA_AGE).await;
            }
        }
    }
}

fn is_session_error(error: &AdminError) -> bool {
    matches!(error.code, Some(ErrorCode::ShareSessionNotFound | ErrorCode::InvalidShareSessionEpoch))
}

fn id_of(topic: &Topic) -> Uuid {
    topic.id.parse().unwrap_or_default()
}

impl Worker<'_> {
    /// Returns whether the group has given the worker any partition.
    pub fn has_partitions(&self) -> bool {
        !self.shared.assignment.lock().is_empty()
    }

    /// Returns how long the locks of the latest delivery or renewal last.
    pub fn lock_duration(&self) -> Duration {
        Duration::from_millis(self.lock_ms.try_into().unwrap_or(0))
    }

    /// Returns why a leader has not been asked lately, if that is so.
    pub fn failure(&self) -> Option<&AdminError> {
        self.failures.values().next()
    }

    /// Locks up to `max_jobs` jobs. Returns none after a short wait. A leader's transient failure is left to
    /// [`Self::failure`], so that the other leaders still deliver.
    pub async fn receive(&mut self, max_jobs: usize) -> Result<Vec<Job>> {
        if Instant::now() >= self.refresh_at {
            self.refresh().await?;
        }
        let mut leaders = Vec::from_iter(self.partitions_by_leader());
        leaders.retain(|(leader, _)| !self.failures.contains_key(leader));
        if leaders.is_empty() {
            sleep(ROUND_WAIT / 10).await;
            return Ok(Vec::new());
        }
        let count = leaders.len();
        self.turn = self.turn.wrapping_add(1);
        leaders.rotate_left(self.turn % count);
        // An idle leader must not delay the jobs of a busy one.
        for wait in [Duration::ZERO, ROUND_WAIT / count as u32] {
            for (leader, partitions) in &leaders {
                if self.failures.contains_key(leader) {
                    continue;
                }
                match self.fetch(*leader, partitions, max_jobs, wait).await {
                    Ok(jobs) if jobs.is_empty() => {}
                    Err(error) if is_session_error(&error) => {}
                    Err(error) if error.is_transient() => _ = self.failures.insert(*leader, error),
                    result => return result,
                }
            }
        }
        Ok(Vec::new())
    }

    async fn refresh(&mut self) -> Result<()> {
        self.topics = self.shared.admin.topics(Some(&self.names)).await?;
        self.refresh_at = Instant::now() + METADATA_AGE;
        self.failures.clear();
        Ok(())
    }

    fn partitions_by_leader(&self) -> BTreeMap<i32, Assignment> {
        let (assignment, mut leaders) = (self.shared.assignment.lock(), BTreeMap::<_, Assignment>::new());
        for topic in &self.topics {
            let id = id_of(topic);
            for index in assignment.get(&id).into_iter().flatten() {
                if let Ok(leader) = topic.leader(*index) {
                    leaders.entry(leader).or_default().entry(id).or_default().insert(*index);
                }
            }
        }
        leaders
    }

    fn fetch_request(&self, share_session_epoch: i32, added: &Assignment) -> ShareFetchRequest {
        let partition = |index: &i32| ShareFetchPartition { partition_index: *index, ..Default::default() };
        let topics = added.iter().map(|(topic_id, partitions)| ShareFetchTopic {
            topic_id: *topic_id,
            partitions: partitions.iter().map(partition).collect(),
        });
        ShareFetchRequest {
            group_id: Some(self.shared.group.clone()),
            member_id: Some(self.shared.member_id.clone()),
            share_session_epoch,
            max_bytes: 0,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// Sends a request to a leader. A frozen one never responds, so the wait also ends when it has been replaced.
    async fn ask<R: Request>(&mut self, leader: i32, request: &R) -> Result<R::Response> {
        let admin = &self.shared.admin;
        let leads = |topic: &Topic| topic.partitions.iter().any(|partition| partition.leader == Some(leader));
        let replaced = async {
            loop {
                sleep(HEDGE_DELAY).await;
                match admin.topics(Some(&self.names)).await {
                    Ok(topics) if !topics.iter().any(leads) => return topics,
                    _ => {}
                }
            }
        };
        tokio::select! {
            biased;
            response = admin.query(leader, request, 2, 2 * PROBE_TIMEOUT) => response,
            topics = replaced => {
                self.topics = topics;
                Err(AdminError::new(ErrorKind::Unreachable, format!("broker {leader} does not respond")))
            }
        }
    }

    /// Sends a fetch. The session is kept only if that succeeds.
    async fn send_fetch(
        &mut self,
        leader: i32,
        request: &ShareFetchRequest,
        partitions: Assignment,
    ) -> Result<ShareFetchResponse> {
        let response = self.ask(leader, request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let next_epoch = request.share_session_epoch.checked_add(1).unwrap_or(1);
        self.sessions.insert(leader, Session { next_epoch, partitions });
        Ok(response)
    }

    async fn fetch(
        &mut self,
        leader: i32,
        partitions: &Assignment,
        max_jobs: usize,
        wait: Duration,
    ) -> Result<Vec<Job>> {
        let request = match self.sessions.remove(&leader).filter(|session| session.partitions == *partitions) {
            Some(session) => self.fetch_request(session.next_epoch, &Assignment::new()),
            None => self.fetch_request(FIRST_EPOCH, partitions),
        };
        let max_records = max_jobs.try_into().unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: MAX_FETCH_BYTES,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT,
            ..request
        };
        let response = self.send_fetch(leader, &request, partitions.clone()).await?;
        self.lock_ms = response.acquisition_lock_timeout_ms;
        let mut jobs = Vec::new();
        let mut failure = None;
        for topic in response.responses {
            for data in topic.partitions {
                match self.jobs_of(topic.topic_id, data).await {
                    Ok(found) => jobs.extend(found),
                    Err(error) => failure = Some(error),
                }
            }
        }
        failure.filter(|_| jobs.is_empty()).map_or(Ok(jobs), Err)
    }

    async fn jobs_of(&mut self, topic_id: Uuid, data: ShareFetchedPartition) -> Result<Vec<Job>> {
        let topic = self.topic(topic_id)?.name.clone();
        let partition = data.partition_index;
        check_partition(&topic, partition, data.error_code, data.error_message.as_deref()).map_err(on_topic("Read"))?;
        let mut jobs = Vec::new();
        let mut gaps = Vec::new();
        for acquired in data.acquired_records {
            let records = decode_range(partition, data.records.clone(), acquired.first_offset..=acquired.last_offset);
            let unreadable =
                |error| AdminError::new(ErrorKind::Failed, format!("cannot read {topic}-{partition}: {error}"));
            let mut next = acquired.first_offset;
            for record in records.map_err(unreadable)? {
                gaps.push(batch(next, record.offset - 1, GAP));
                next = record.offset + 1;
                jobs.push(Job { topic: topic.clone(), topic_id, record, deliveries: acquired.delivery_count });
            }
            gaps.push(batch(next, acquired.last_offset, GAP));
        }
        gaps.retain(|gap| gap.first_offset <= gap.last_offset);
        if !gaps.is_empty() {
            // After a failure, the broker sends the gaps again.
            let _ = self.acknowledge_batches((topic_id, partition), &gaps).await;
        }
        Ok(jobs)
    }

    /// Finds the jobs that are not committed. A share fetch does not tell.
    pub async fn resolve_transactions(&self, jobs: &mut [Job]) {
        for topic in &self.names {
            let records = jobs.iter_mut().filter(|job| job.topic == *topic).map(|job| &mut job.record);
            self.shared.private_client.resolve_transactions(topic, records.collect()).await;
        }
    }

    fn topic(&self, id: Uuid) -> Result<&Topic> {
        let deleted = || AdminError::new(ErrorKind::NotFound, "the queue's topic was deleted");
        self.topics.iter().find(|topic| id_of(topic) == id).ok_or_else(deleted)
    }

    /// Acknowledges jobs, and retries transient failures. Fails with the kind `Conflict` if a lock has ended.
    pub async fn acknowledge(&mut self, jobs: &[Job], acknowledgement: Acknowledgement) -> Result<()> {
        let mut partitions: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for job in jobs {
            partitions.entry((job.topic_id, job.record.partition)).or_default().insert(job.record.offset);
        }
        let mut result = Ok(());
        for (partition, offsets) in partitions {
            let batches =
                Vec::from_iter(offsets.into_iter().map(|offset| batch(offset, offset, acknowledgement as i8)));
            result = result.and(self.acknowledge_batches(partition, &batches).await);
        }
        result.map_err(|error| match error.code {
            Some(ErrorCode::InvalidRecordState) => AdminError::new(ErrorKind::Conflict, "the lock has ended"),
            _ => error,
        })
    }

    async fn acknowledge_batches(&mut self, partition: (Uuid, i32), batches: &[AcknowledgementBatch]) -> Result<()> {
        let mut backoff = self.shared.admin.backoff();
        while let Err(error) = self.try_acknowledge(partition, batches).await {
            backoff.after(error).await?;
            self.refresh().await?;
        }
        Ok(())
    }

    async fn try_acknowledge(
        &mut self,
        (topic_id, partition_index): (Uuid, i32),
        batches: &[AcknowledgementBatch],
    ) -> Result<()> {
        let topic = self.topic(topic_id)?;
        let name = topic.name.clone();
        let leader = topic.leader(partition_index)?;
        if !self.sessions.contains_key(&leader) {
            // A renewal opens the session without taking a job.
            let partitions = self.partitions_by_leader().remove(&leader).unwrap_or_default();
            let request = ShareFetchRequest { is_renew_ack: true, ..self.fetch_request(FIRST_EPOCH, &partitions) };
            self.send_fetch(leader, &request, partitions).await?;
        }
        let Some(session) = self.sessions.remove(&leader) else { return Err(ErrorCode::ShareSessionNotFound.into()) };
        let partitions = vec![AcknowledgePartition { partition_index, acknowledgement_batches: batches.to_vec() }];
        let request = ShareAcknowledgeRequest {
            is_renew_ack: batches.iter().any(|batch| batch.acknowledge_types == [Acknowledgement::Renew as i8]),
            topics: vec![AcknowledgeTopic { topic_id, partitions }],
            ..self.acknowledge_request(session.next_epoch)
        };
        let response = self.ask(leader, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        self.sessions.insert(leader, Session { next_epoch: session.next_epoch.checked_add(1).unwrap_or(1), ..session });
        self.lock_ms = response.acquisition_lock_timeout_ms;
        let result = single(single(response.responses)?.partitions)?;
        check_partition(&name, partition_index, result.error_code, result.error_message.as_deref())
            .map_err(on_topic("Read"))
    }

    fn acknowledge_request(&self, share_session_epoch: i32) -> ShareAcknowledgeRequest {
        let group_id = Some(self.shared.group.clone());
        let member_id = Some(self.shared.member_id.clone());
        ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, ..Default::default() }
    }

    /// After a failure, the locks end at their deadlines.
    async fn close_sessions(&mut self) {
        let request = self.acknowledge_request(FINAL_EPOCH);
        for leader in std::mem::take(&mut self.sessions).into_keys() {
            let _ = timeout(PROBE_TIMEOUT, self.shared.admin.send(Target::Broker(leader), &request, 2)).await;
        }
    }
}

fn batch(first_offset: i64, last_offset: i64, acknowledge_type: i8) -> AcknowledgementBatch {
    AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![acknowledge_type] }
}
