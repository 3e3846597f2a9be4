//! Runs move tasks, each on the leader of its source's first partition.
//!
//! A task is a worker: it receives messages, sends them on and then deletes them. A failure can repeat a message, but
//! cannot lose one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use goatq_api::relay::{Channel, User};
use goatq_config::queue::headers::{self, DLQ_GROUP};
use goatq_metadata::image::{AclOperation, MetadataImage, ResourceType};
use goatq_protocol::Uuid;
use goatq_protocol::record::{RecordHeader, RecordView};
use goatq_rpc::queue_messages::{LockAction, MAX_RECORDS, ReceiveTerms};
use tokio::time::{Instant, sleep, sleep_until};

use crate::call::Call;
use crate::error::{INVALID_PARAMETER, NOT_FOUND, Result, UNAVAILABLE};
use crate::move_task::{self, MoveTask, Status};
use crate::queue::Queue;
use crate::receipt::Receipt;
use crate::record::{self, DEAD_LETTER_PREFIX, Outgoing, field};
use crate::service::Sqs;

/// Outlasts the retries of a send.
const LOCK: Duration = Duration::from_secs(30);
/// How long a task waits for messages that are in flight, which may be those of its own earlier run.
const IN_FLIGHT_TIMEOUT: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_secs(1);
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// A step's records fit in one batch of any destination.
const MAX_STEP_BYTES: i32 = 512 << 10;
/// A task fails at once if more messages than this cannot return to their sources.
const MAX_STRANDED: usize = 1_000;
const MAX_HEADERS: usize = 10_000;
/// The headers that concern the message's earlier stay in a queue. A moved message is a new one.
const DROPPED: [&str; 8] = [
    headers::DELAY,
    headers::DELIVER_AT,
    headers::TTL,
    headers::EXPIRES_AT,
    headers::MESSAGE_ID,
    headers::GROUP,
    record::MESSAGE_ID,
    record::DEDUPLICATION_ID,
];

fn runs_here(sqs: &Sqs, image: &MetadataImage, topic_id: Uuid) -> bool {
    image.topics.by_id(&topic_id).and_then(|topic| topic.partition(0)).is_some_and(|it| it.leader == sqs.node.id)
}

pub(crate) async fn run(sqs: Arc<Sqs>) {
    let mut images = sqs.node.applied.watch();
    let mut running = FuturesUnordered::new();
    let mut topics = BTreeSet::new();
    loop {
        let image = images.borrow_and_update().clone();
        for (topic_id, task) in move_task::active(&image) {
            if runs_here(&sqs, &image, topic_id) && topics.insert(topic_id) {
                running.push(Box::pin(Mover::new(&sqs, topic_id, task).run()));
            }
        }
        drop(image);
        tokio::select! {
            biased;
            Some(topic_id) = running.next() => topics.retain(|other| *other != topic_id),
            changed = images.changed() => if changed.is_err() { return },
        }
    }
}

pub(crate) fn check_destination(call: &Call, source: &Queue, destination: &Queue) -> Result<()> {
    call.require(AclOperation::Write, ResourceType::Topic, &destination.topic)?;
    if destination.name == source.name || destination.is_fifo() != source.is_fifo() {
        let message = format!("The destination {} must be another queue of the source's type.", destination.name);
        return Err(INVALID_PARAMETER.because(message));
    }
    destination.check_writable()
}

struct Mover {
    call: Call,
    topic_id: Uuid,
    task: MoveTask,
    /// The holder of each message that cannot return to its source, by partition and offset. These stay in flight, so
    /// that the task reaches those behind them. In a FIFO queue, they first lead the rest of their group out.
    stranded: BTreeMap<(i32, i64), i64>,
    /// Why the first of them cannot.
    stranded_reason: Option<String>,
    /// Whether the last step has put stranded messages in flight, so that the next one gets others.
    has_set_aside: bool,
}

impl Mover {
    fn new(sqs: &Arc<Sqs>, topic_id: Uuid, task: MoveTask) -> Self {
        let channel = Channel { principal: task.principal.clone(), kind: "move" };
        let user = User {
            node: sqs.node.clone(),
            relay: sqs.relay.clone(),
            channel,
            groups: Default::default(),
            peer: task.peer,
        };
        let (key_id, (origin, region, waits)) = (task.key_id.clone(), Default::default());
        let call = Call { sqs: sqs.clone(), user, key_id, origin, region, trace: None, waits };
        Self { call, topic_id, task, stranded: BTreeMap::new(), stranded_reason: None, has_set_aside: false }
    }

    /// Returns the source's topic when the task has ended, or belongs to another broker.
    async fn run(mut self) -> Uuid {
        let mut saved_at = Instant::now();
        let mut progressed_at = Instant::now();
        while let Some(stored) = self.stored_status() {
            let started = Instant::now();
            let before = self.handled();
            match stored {
                _ if !self.task.status.is_active() => {}
                Status::Cancelling => self.task.status = Status::Cancelled,
                _ => match self.step(progressed_at.elapsed() < IN_FLIGHT_TIMEOUT).await {
                    Ok(status) => self.task.status = status,
                    Err(error) if error.kind == UNAVAILABLE => progressed_at = Instant::now(),
                    Err(error) => (self.task.status, self.task.failure) = (Status::Failed, Some(error.message)),
                },
            }
            if !self.task.status.is_active() {
                self.release_stranded().await;
            }
            if !self.task.status.is_active() || saved_at.elapsed() >= SAVE_INTERVAL {
                saved_at = Instant::now();
                if self.save().await.is_ok() && !self.task.status.is_active() {
                    self.log_end();
                    break;
                }
            }
            let has_set_aside = std::mem::take(&mut self.has_set_aside);
            match (self.handled() - before).max(0).unsigned_abs() {
                0 if has_set_aside => {}
                0 => sleep(PAUSE).await,
                moved => {
                    progressed_at = Instant::now();
                    let pace = self.task.rate.map_or(0, |rate| moved * 1_000_000 / rate.unsigned_abs().max(1));
                    sleep_until(started + Duration::from_micros(pace).max(self.call.user.throttle_time())).await;
                }
            }
        }
        self.topic_id
    }

    fn handled(&self) -> i64 {
        self.task.moved + self.stranded.len() as i64
    }

    /// Makes the stranded messages visible again, and fails the task for them.
    async fn release_stranded(&mut self) {
        let stranded = std::mem::take(&mut self.stranded);
        if let Some(reason) = self.stranded_reason.take().filter(|_| !stranded.is_empty())
            && self.task.status == Status::Completed
        {
            let failure = format!("{reason} Messages that stay: {}.", self.count_left().await);
            (self.task.status, self.task.failure) = (Status::Failed, Some(failure));
        }
        let Ok(source) = self.source() else { return };
        let receipts = stranded.into_iter().map(|((partition, offset), holder)| Receipt { partition, offset, holder });
        // A lock that cannot be revoked ends by itself.
        for chunk in Vec::from_iter(receipts.map(|receipt| (receipt, LockAction::Revoke))).chunks(MAX_RECORDS) {
            self.call.change(&source, chunk.to_vec()).await;
        }
    }

    /// Counts the task's messages that are still in the source, also those that stranded ones hold back.
    async fn count_left(&self) -> i64 {
        let unmoved = self.task.to_move - self.task.moved;
        let Ok(source) = self.source() else { return unmoved };
        self.call.count(&source).await.map_or(unmoved, |[visible, in_flight, _]| unmoved.min(visible + in_flight))
    }

    fn source(&self) -> Result<Arc<Queue>> {
        let source = self.call.sqs.queue(&self.task.source).filter(|queue| queue.topic_id == self.topic_id);
        source.ok_or_else(|| NOT_FOUND.because("The source queue no longer exists."))
    }

    fn stored_status(&self) -> Option<Status> {
        let image = self.call.sqs.node.image();
        let stored = move_task::tasks_of(&image, self.topic_id).into_iter().next()?;
        let is_own = stored.handle == self.task.handle && runs_here(&self.call.sqs, &image, self.topic_id);
        (is_own && stored.status.is_active()).then_some(stored.status)
    }

    async fn save(&self) -> Result<()> {
        move_task::update(&self.call.sqs, self.topic_id, |tasks| {
            if let Some(stored) = tasks.first_mut().filter(|it| it.handle == self.task.handle && it.status.is_active())
            {
                stored.moved = stored.moved.max(self.task.moved);
                if !self.task.status.is_active() {
                    (stored.status, stored.failure) = (self.task.status, self.task.failure.clone());
                }
            }
            Ok(())
        })
        .await
    }

    fn log_end(&self) {
        let MoveTask { handle, moved, status, failure, .. } = &self.task;
        match failure {
            Some(reason) => tracing::warn!(task = handle, moved, reason, "a move task failed; its other messages stay"),
            None => tracing::info!(task = handle, moved, ?status, "a move task ended"),
        }
    }

    /// Moves some messages, and returns the task's status.
    async fn step(&mut self, may_wait: bool) -> Result<Status> {
        let source = self.source()?;
        self.call.check_key()?;
        let left = self.task.to_move - self.handled();
        if left <= 0 {
            return Ok(Status::Completed);
        }
        let wanted = left.min(self.task.rate.unwrap_or(left)).min(MAX_RECORDS as i64) as usize;
        let leading = if source.is_fifo() { self.stranded.len() } else { 0 };
        let terms = ReceiveTerms {
            holder: i64::from_be_bytes(self.call.sqs.random()),
            is_repeatable: false,
            keeps_order: source.is_fifo(),
            max_records: (wanted + leading).min(MAX_RECORDS) as i32,
            max_bytes: MAX_STEP_BYTES,
            lock_ms: LOCK.as_millis() as i64,
        };
        let taken = self.call.take(&source, &terms).await?;
        if taken.delivered.is_empty() {
            let [visible, in_flight, _] = self.call.count(&source).await?;
            let has_others = visible + in_flight > self.stranded.len() as i64;
            let may_wait = may_wait || source.group.is_paused;
            return Ok(if has_others && may_wait { Status::Running } else { Status::Completed });
        }
        let records = self.call.decode(&taken).await?;
        self.move_some(&source, (taken.partition, terms.holder), &records, wanted).await?;
        Ok(Status::Running)
    }

    /// Handles up to `wanted` received messages that are not stranded yet, and gives the later ones back.
    async fn move_some(
        &mut self,
        source: &Queue,
        (partition, holder): (i32, i64),
        records: &[RecordView],
        wanted: usize,
    ) -> Result<()> {
        let is_new = |index: &usize| !self.stranded.contains_key(&(partition, records[*index].offset));
        let new = Vec::from_iter((0..records.len()).filter(is_new));
        let (handled, deferred) = records.split_at(new.get(wanted).copied().unwrap_or(records.len()));
        for record in handled {
            self.stranded.remove(&(partition, record.offset));
        }
        let mut sent = Vec::new();
        let result = self.send_all(source, (partition, holder), handled, &mut sent).await;

        // A FIFO queue delivers the rest of a group only together with the group's stranded messages.
        let unfinished = Vec::from_iter(deferred.iter().chain(interrupted_group(records, !new.is_empty())));
        let stays_in_flight = |record: &RecordView| {
            self.stranded.get(&(partition, record.offset)) == Some(&holder)
                && !(source.is_fifo() && unfinished.iter().any(|other| other.key == record.key))
        };
        let returned = records.iter().filter(|record| !sent.contains(&record.offset) && !stays_in_flight(record));
        let deletions = sent.iter().map(|offset| (*offset, LockAction::Delete));
        let changes = deletions.chain(returned.map(|record| (record.offset, LockAction::Revoke)));
        let changes = Vec::from_iter(changes.map(|(offset, action)| (Receipt { partition, offset, holder }, action)));
        self.has_set_aside = result.is_ok() && changes.len() < records.len();
        let settled = self.call.change(source, changes).await;
        // A message that could not be deleted comes again, and counts then.
        self.task.moved += settled.iter().take(sent.len()).filter(|it| it.is_ok()).count() as i64;
        result
    }

    /// Sends the records in order until one fails, and notes the offsets of those that were stored or are stranded.
    async fn send_all(
        &mut self,
        source: &Queue,
        (partition, holder): (i32, i64),
        records: &[RecordView],
        sent: &mut Vec<i64>,
    ) -> Result<()> {
        let fixed = self.task.destination.clone();
        for run in records.chunk_by(|a, b| fixed.is_some() || field(a, DLQ_GROUP) == field(b, DLQ_GROUP)) {
            let may_strand = fixed.is_none() && self.stranded.len() + run.len() <= MAX_STRANDED;
            let destination = match self.destination(source, fixed.as_deref().or(field(&run[0], DLQ_GROUP))).await {
                Err(error) if may_strand && error.kind != UNAVAILABLE => {
                    self.stranded_reason.get_or_insert(error.message);
                    self.stranded.extend(run.iter().map(|record| ((partition, record.offset), holder)));
                    continue;
                }
                found => found?,
            };
            let copies =
                run.iter().map(|record| copy(record, source.position_id(partition, record.offset), &destination));
            let copies = copies.collect::<Result<Vec<_>>>()?;
            let results = self.call.append(&destination, &copies).await?;
            sent.extend(run.iter().zip(&results).filter(|(_, it)| it.is_ok()).map(|(record, _)| record.offset));
            results.into_iter().try_for_each(|result| result.map(drop))?;
        }
        Ok(())
    }

    async fn destination(&self, source: &Queue, name: Option<&str>) -> Result<Arc<Queue>> {
        let name = name.ok_or_else(|| {
            NOT_FOUND.because("CouldNotDetermineMessageSource: a message is no dead letter; give a DestinationArn.")
        })?;
        let unknown = || NOT_FOUND.because(format!("The destination queue {name} does not exist."));
        let destination = self.call.find(name).await?.ok_or_else(unknown)?;
        check_destination(&self.call, source, &destination)?;
        Ok(destination)
    }
}

/// Returns a message of the group of which another receive may deliver more. A FIFO queue fills a receive group by
/// group, so that is the last group to begin. One that had the receive to itself and brought nothing new is stuck.
fn interrupted_group(records: &[RecordView], has_new: bool) -> Option<&RecordView> {
    let begins_group = |index: &usize| records[..*index].iter().all(|earlier| earlier.key != records[*index].key);
    let last = (0..records.len()).rfind(begins_group)?;
    records.get(last).filter(|_| has_new || last > 0)
}

/// `id` is the same in each attempt, so that a FIFO queue drops a repeated copy, and differs from the original's, which
/// it may still remember.
fn copy(record: &RecordView, id: String, destination: &Queue) -> Result<Outgoing> {
    let value = record.value.clone().filter(|_| record.header_count() <= MAX_HEADERS).ok_or_else(|| {
        let problem = format!("has no value, or more than {MAX_HEADERS} headers");
        INVALID_PARAMETER.because(format!("The record at offset {} {problem}.", record.offset))
    })?;
    let is_kept = |name: &[u8]| {
        !name.starts_with(DEAD_LETTER_PREFIX.as_bytes()) && DROPPED.iter().all(|it| it.as_bytes() != name)
    };
    let kept = record.headers().filter(|(name, _)| is_kept(name));
    let headers = kept.map(|(name, value)| RecordHeader {
        key: Bytes::copy_from_slice(name),
        value: value.map(Bytes::copy_from_slice),
    });
    let mut copy = Outgoing { key: record.key.clone(), value, headers: headers.collect() };
    copy.add(record::MESSAGE_ID, id.clone());
    if destination.is_fifo() {
        copy.add(headers::MESSAGE_ID, id);
    }
    copy.address_to(destination);
    Ok(copy)
}
