//! QueueMessages, a private request: takes and settles a registered queue's records without a session.
//!
//! Counting needs DESCRIBE on the group and the topic. The rest needs READ, as ShareFetch does.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_auth::quotas::QuotaType;
use goatq_config::queue::registry;
use goatq_coordinator::share::state::ShareKey;
use goatq_metadata::image::{AclOperation, ConfigResource, TopicImage};
use goatq_net::{CloseReason, Outcome};
use goatq_partition::Partition;
use goatq_protocol::wire::Versioned;
use goatq_protocol::{ApiKey, ErrorCode};
use goatq_queues::queue::Queue;
use goatq_queues::scheduler::receipts::{Change, ChangeError, Receive};
use goatq_queues::scheduler::{Allowance, Holder};
use goatq_rpc::queue_messages::{
    APPLIED, CHANGE, COUNT, DeliveredRecord, HELD_BY_OTHER, JobExit, LockAction, LockChange, MAX_RECORDS, NOT_LOCKED,
    NOTE_EXIT, PURGE, QueueMessagesRequest, QueueMessagesResponse as Response, RECEIVE, ReceiveTerms, VERSION, WAIT,
};
use goatq_runtime::purgatory::Signal;
use goatq_runtime::telemetry::metrics::costs::Rack;
use goatq_runtime::telemetry::metrics::requests::Fetcher;
use goatq_runtime::telemetry::traffic::Usage;
use tokio::time::{Instant, timeout};

use super::RequestContext;
use super::common::partition_error::{find_leader_partition, report_read_error};
use super::common::record_memory::RecordMemory;
use super::common::share_state_error::to_wire_error;
use super::common::submit::{WireError, error_fields, refusal};
use super::queue_backlog::load;

/// How long a receive and a count let the queue take in the records that are already committed.
const RECEIVE_CATCH_UP: Duration = Duration::from_millis(500);
const COUNT_CATCH_UP: Duration = Duration::from_secs(2);
const MAX_WAIT: Duration = Duration::from_secs(5);
/// The shortest lock leaves time to persist it and to read its record.
const MIN_LOCK: Duration = Duration::from_secs(1);
const MAX_LOCK: Duration = Duration::from_secs(12 * 3_600);
/// Maximum bytes per response, unless the first record is larger.
const MAX_BYTES: usize = 4 << 20;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let request = match QueueMessagesRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    let mut memory = RecordMemory::new(&cx);
    let response = respond(&cx, request, &mut memory).await.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(Some(error));
        Response { error_code, error_message, ..Default::default() }
    });
    let has_records = !response.batches.is_empty();
    cx.reply_with_files(&response, Vec::new(), has_records.then(|| memory.into_charge()))
}

async fn respond(
    cx: &RequestContext,
    request: QueueMessagesRequest,
    memory: &mut RecordMemory,
) -> Result<Response, WireError> {
    let QueueMessagesRequest { operation, group, topic_id, partitions, terms, changes, exit, is_reserved } = request;
    let image = cx.node.image();
    let topic = image.topics.by_id(&topic_id).ok_or_else(|| refusal(ErrorCode::UnknownTopicId))?.clone();
    let right = if operation == COUNT { AclOperation::Describe } else { AclOperation::Read };
    cx.require_on_group(right, &group, "This")?;
    cx.require_on_topic(right, &topic.name, "This")?;
    let overrides = image.config(&ConfigResource::group(&*group));
    let is_registered = overrides.is_some_and(|it| registry::topics(it).any(|name| topic.name == name));
    if !is_registered || partitions.len() > topic.partitions.len() {
        return Err((ErrorCode::UnknownTopicOrPartition, "The queue does not read these partitions.".into()));
    }
    let is_read_only = image.topics.mirrors().is_read_only(topic_id);
    drop(image);
    let target = Target { cx, group, topic, is_reserved };
    match (operation, &partitions[..]) {
        (COUNT, _) if is_read_only => Ok(target.count_stored(&partitions).await),
        _ if is_read_only => Err((ErrorCode::PolicyViolation, "The queue follows a mirror's source.".into())),
        (RECEIVE, _) => target.receive(&partitions, &terms, memory).await,
        (WAIT, _) => target.wait(&partitions).await,
        (CHANGE, &[partition]) if changes.len() <= MAX_RECORDS => target.change(partition, &changes).await,
        (NOTE_EXIT, &[partition]) => target.note_exit(partition, &changes, exit).await,
        (COUNT, _) => target.count(&partitions).await,
        (PURGE, _) => target.purge(&partitions).await,
        _ => Err((ErrorCode::InvalidRequest, format!("Operation {operation} is unknown or malformed.").into())),
    }
}

fn lock_duration(lock_ms: i64) -> Duration {
    Duration::from_millis(lock_ms.try_into().unwrap_or(0)).min(MAX_LOCK)
}

/// The queue that a request names.
struct Target<'a> {
    cx: &'a RequestContext,
    group: ByteString,
    topic: Arc<TopicImage>,
    /// See [`QueueMessagesRequest::is_reserved`].
    is_reserved: bool,
}

impl Target<'_> {
    async fn open(&self, index: i32) -> Result<(Arc<Partition>, Arc<Queue>), WireError> {
        let partition = find_leader_partition(self.cx, &self.topic.name, index, -1).map_err(refusal)?;
        if partition.topic_id() != self.topic.id {
            return Err(refusal(ErrorCode::UnknownTopicId));
        }
        let key = ShareKey { group: self.group.clone(), topic: self.topic.id, partition: index };
        // Each receive and change writes the ledger, which finds out if the group's offsets were reset.
        match self.cx.node.shares.running_queue(&key, &partition) {
            Some(queue) => Ok((partition, queue)),
            None => Box::pin(load(self.cx, &key, &partition)).await.map(|queue| (partition, queue)),
        }
    }

    /// Fails only if no partition can be served.
    async fn receive(
        &self,
        partitions: &[i32],
        terms: &ReceiveTerms,
        memory: &mut RecordMemory,
    ) -> Result<Response, WireError> {
        let mut result = Err(refusal(ErrorCode::UnknownTopicOrPartition));
        for &index in partitions {
            match self.receive_from(index, terms, memory).await {
                Ok(response) if !response.delivered.is_empty() || response.needed_bytes > 0 => return Ok(response),
                other if result.is_err() => result = other,
                _ => {}
            }
        }
        result
    }

    async fn receive_from(
        &self,
        index: i32,
        terms: &ReceiveTerms,
        memory: &mut RecordMemory,
    ) -> Result<Response, WireError> {
        let (cx, (partition, queue)) = (self.cx, self.open(index).await?);
        let records = usize::try_from(terms.max_records).unwrap_or(0).min(MAX_RECORDS);
        queue.catch_up(records, RECEIVE_CATCH_UP).await;
        let needed_bytes = i32::try_from(queue.next_size()).unwrap_or(i32::MAX);
        if self.is_reserved && needed_bytes > terms.max_bytes {
            return Ok(Response { needed_bytes, ..Default::default() });
        }
        self.wait_for_memory(queue.next_size(), memory).await?;
        let holder = Holder::from(terms.holder);
        let lock = lock_duration(terms.lock_ms);
        let ReceiveTerms { is_repeatable, keeps_order, .. } = *terms;
        // A lock of no duration lasts until the records are loaded.
        let request = Receive {
            holder,
            lock: if lock.is_zero() { MAX_WAIT } else { lock.max(MIN_LOCK) },
            is_repeatable,
            keeps_order,
        };
        let max_bytes = usize::try_from(terms.max_bytes).unwrap_or(0).min(MAX_BYTES).min(memory.max_bytes());
        let mut allowance = Allowance { records: records as i64, max_bytes, used_bytes: 0 };
        let Some(mut acquisition) = queue.receive(request, &mut allowance).map_err(to_wire_error)? else {
            return Ok(Response { is_limited: queue.is_at_lock_limit(), ..Default::default() });
        };
        memory.add(allowance.used_bytes);
        let batches = acquisition.load().await.map_err(|error| match error {
            // The queue is about to notice that the records were deleted, or that its leadership has ended.
            goatq_partition::PartitionReadError::OutOfRange { .. } => refusal(ErrorCode::NotLeaderOrFollower),
            error => refusal(report_read_error(&partition, &error)),
        })?;
        let describe = |offset, deliveries| {
            let first_received_ms = queue.first_received_ms(offset).unwrap_or_else(|| cx.node.clock.wall_ms());
            DeliveredRecord { offset, deliveries, first_received_ms }
        };
        let delivered: Vec<_> = acquisition.confirm().iter().map(|it| describe(it.offset, it.deliveries)).collect();
        if delivered.is_empty() && queue.is_paused() {
            return Ok(Response::default());
        }
        if delivered.is_empty() {
            return Err((ErrorCode::RequestTimedOut, "The queue has taken its records back; retry.".into()));
        }
        if lock.is_zero() {
            let releases: Vec<_> = delivered.iter().map(|it| (it.offset, holder, Change::Relock(lock))).collect();
            // The deliveries count by now, so the worker gets them. After a failure, the locks end at their deadline.
            let _ = queue.change(&releases).await;
        }
        let batches = Bytes::from(batches.concat());
        partition.counts().fetch_requests.add(1);
        let bytes_out = batches.len() as u64;
        partition.counts().bytes_out.add(bytes_out);
        let throttled_ms =
            cx.record_quota_usage(ApiKey::Envelope, QuotaType::Consumed, || bytes_out).unsigned_abs().into();
        cx.count_fetched(Fetcher::Consumer, Rack::Unknown, bytes_out);
        cx.measure(Some(partition.topic()), Usage { requests: 1, bytes_out, throttled_ms, ..Usage::default() });
        Ok(Response { partition: index, delivered, batches, ..Default::default() })
    }

    /// A sender that has reserved memory does not wait for more, because its reservation may be what fills this pool.
    async fn wait_for_memory(&self, bytes: usize, memory: &mut RecordMemory) -> Result<(), WireError> {
        let has_room = memory.try_reserve(bytes)
            || if self.is_reserved { !memory.is_overdrawn() } else { memory.wait(Instant::now() + MAX_WAIT).await };
        if has_room {
            return Ok(());
        }
        Err((ErrorCode::RequestTimedOut, "The broker's memory for responses is in use; retry.".into()))
    }

    /// Leaves out partitions that cannot be served, because the next receive reports them.
    async fn wait(&self, partitions: &[i32]) -> Result<Response, WireError> {
        let mut queues = Vec::new();
        for &index in partitions {
            queues.extend(self.open(index).await.map(|(_, queue)| queue));
        }
        let fetch = &self.cx.node.fetch;
        let until_ready = async {
            loop {
                let signal = Signal::default();
                let gates = queues.iter().map(|queue| queue.availability());
                let watches: Vec<_> =
                    gates.map(|gate| gate.wait_for(gate.reached() + 1, &signal, &fetch.purgatory)).collect();
                if watches.is_empty()
                    || watches.iter().any(Option::is_none)
                    || queues.iter().any(|it| it.is_worth_receiving())
                {
                    return;
                }
                signal.woken().await;
            }
        };
        fetch.stopping.run_until_cancelled(timeout(MAX_WAIT, until_ready)).await;
        Ok(Response::default())
    }

    async fn change(&self, index: i32, changes: &[LockChange]) -> Result<Response, WireError> {
        let parse = |change: &LockChange| {
            let kind = match LockAction::from_lock_ms(change.lock_ms) {
                LockAction::Delete => Change::Delete,
                LockAction::Revoke => Change::Revoke,
                LockAction::Extend(duration) => Change::Relock(duration.min(MAX_LOCK)),
            };
            (change.offset, Holder::from(change.holder), kind)
        };
        let changes: Vec<_> = changes.iter().map(parse).collect();
        let (_, queue) = self.open(index).await?;
        let results = queue.change(&changes).await.map_err(to_wire_error)?;
        let metrics = &self.cx.node.shares.metrics;
        for ((.., change), _) in changes.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
            match change {
                Change::Delete => metrics.accepted.add(1),
                Change::Relock(Duration::ZERO) => metrics.released.add(1),
                Change::Relock(_) => metrics.renewed.add(1),
                Change::Revoke => {}
            }
        }
        let outcome = |result| match result {
            Ok(()) => APPLIED,
            Err(ChangeError::NotLocked) => NOT_LOCKED,
            Err(ChangeError::HeldByOther) => HELD_BY_OTHER,
        };
        Ok(Response { outcomes: results.into_iter().map(outcome).collect(), ..Default::default() })
    }

    async fn note_exit(&self, index: i32, changes: &[LockChange], exit: i16) -> Result<Response, WireError> {
        let ([change], Some(exit)) = (changes, JobExit::from_code(exit)) else {
            return Err((ErrorCode::InvalidRequest, "A note needs one record and a known exit.".into()));
        };
        let (_, queue) = self.open(index).await?;
        queue.note_exit(change.offset, Holder::from(change.holder), exit);
        Ok(Response::default())
    }

    async fn count(&self, partitions: &[i32]) -> Result<Response, WireError> {
        let mut response = Response::default();
        for &index in partitions {
            let (_, queue) = self.open(index).await?;
            queue.catch_up(usize::MAX, COUNT_CATCH_UP).await;
            let stats = queue.stats();
            response.visible += (stats.depth - stats.in_flight - stats.archiving - stats.delayed).max(0);
            response.in_flight += stats.in_flight + stats.archiving;
            response.delayed += stats.delayed;
        }
        Ok(response)
    }

    /// Counts without loading the queue, which does not run on a standby.
    async fn count_stored(&self, partitions: &[i32]) -> Response {
        let is_wanted = |group: &str, topic: &str| self.group == group && self.topic.name == topic;
        let rows = self.cx.node.shares.describe(&self.cx.node.partitions, is_wanted).await;
        let visible = rows.iter().filter(|row| partitions.contains(&row.partition)).map(|row| row.depth).sum();
        Response { visible, ..Default::default() }
    }

    async fn purge(&self, partitions: &[i32]) -> Result<Response, WireError> {
        let mut is_limited = false;
        for &index in partitions {
            let (_, queue) = self.open(index).await?;
            let purged = queue.purge_all().await.map_err(to_wire_error)?;
            is_limited |= purged.is_none();
            if let Some(records) = purged {
                let details = format_args!("topic={} partition={index} records={records}", self.topic.name);
                self.cx.log_change("purged queue", &self.group, details);
            }
        }
        Ok(Response { is_limited, ..Default::default() })
    }
}
