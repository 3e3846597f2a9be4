//! Produce (key 0, versions 3-13): appends record batches.
//!
//! KIP-98 (v2 batches), KIP-467 (per-record errors, version 8), KIP-951 (leader hints, 10), KIP-516 (topic ids, 13).
//! Versions 0-2 are advertised but rejected, as in Kafka (KAFKA-18659). No client can produce to internal topics,
//! whereas Kafka allows the client id `__admin_client`.
//!
//! The handler has two stages. The first appends without waiting, in the order the connection's requests were read. (A
//! transaction's first batch in a partition is appended only after the coordinator confirms it; see `transaction`.) The
//! second waits until the records are durable locally (`acks=1`) or on all in-sync replicas (`acks=all`). Unlike in
//! Kafka, `acks=1` means the records are on the leader's disk. Some `acks=0` requests wait for it too, which slows
//! their connection down to the disk's speed.

mod acks;
mod admission;
mod catch_up;
mod offload;
mod pipeline;
mod schemas;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use futures_util::FutureExt;
use goatq_auth::quotas::QuotaType;
use goatq_controller::image::AclOperation;
use goatq_net::{CloseReason, Outcome};
use goatq_partition::validate::{AppendTime, QuickCheck, RefusalKind, ValidationMode};
use goatq_partition::{AppendError, Appended, ClientAppend, Partition, TopicPartitions};
use goatq_protocol::message::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData, PartitionProduceResponse,
    ProduceRequest, ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use goatq_protocol::record::BatchHeader;
use goatq_protocol::wire::Records;
use goatq_protocol::{ErrorCode, KafkaApi};
use goatq_runtime::telemetry::metrics::topics::TopicCounts;
use goatq_storage::transaction::ProducerEpoch;
use tokio::time::Instant;

use self::acks::{AckRule, PendingAck, wait_for_acks};
use self::admission::Obstacles;
use self::catch_up::leave_room_for_followers;
use self::pipeline::{NotAppended, Refusals, SequencedBatch, TopicKey};
use super::common::partition_error::{MIRRORED, append_code, is_internal, leader_hint, not_hosted_code};
use super::{RequestContext, Stage};

/// Maximum time that a request without acks waits for the disk.
const MAX_WAIT_WITHOUT_ACKS: Duration = Duration::from_secs(30);
/// First version whose responses include the current leader's endpoint.
const LEADER_HINTS_VERSION: i16 = 10;
/// First version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 13;
/// Most invalid records that a response names. Its partitions get equal shares, but at least one each.
const MAX_RECORD_ERRORS: usize = 100_000;
/// The bytes of a request beside its batches that the tail cache need not count.
const UNCOUNTED_BYTES: usize = 1024;
/// The error message of a batch that would overtake a refused one.
const FOLLOWS_REFUSED: &str = "the producer's previous batch for this partition was refused; retry both in order";
/// The log start offset next to `UNKNOWN_PRODUCER_ID`. Java retries in the same epoch if that offset is -1 or
/// above its last acknowledged one, which starts at -1.
const BELOW_ANY_OFFSET: i64 = -2;

/// Which replicas must have the records before the broker responds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Acks {
    None,
    Leader,
    AllInSync,
}

impl Acks {
    fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::AllInSync),
            _ => None,
        }
    }

    fn append_options(self, cx: &RequestContext) -> ClientAppend {
        let all_in_sync = self == Self::AllInSync;
        ClientAppend { version: cx.api_version, all_in_sync, admission: None, pace: ValidationMode::InPassing }
    }
}

/// A partition's position in the response.
#[derive(Debug, Clone, Copy)]
struct ResponseIndex {
    topic: usize,
    partition: usize,
}

impl ResponseIndex {
    fn find(self, responses: &mut [TopicProduceResponse]) -> Option<&mut PartitionProduceResponse> {
        responses.get_mut(self.topic)?.partition_responses.get_mut(self.partition)
    }
}

/// What the first stage has done with records that it did not refuse.
enum FirstStage {
    Appended(Arc<Partition>, Appended),
    /// The second stage appends them. Until it has, the response holds this failure.
    Deferred(Failure),
}

/// A transaction's first batch in a partition, which the coordinator must confirm before it is appended.
struct UnverifiedAppend {
    response_index: ResponseIndex,
    partition: Arc<Partition>,
    records: Option<Records>,
    producer: ProducerEpoch,
    sequence: i32,
    time: AppendTime,
}

/// Records too expensive to validate on the network thread.
struct OffloadedAppend {
    response_index: ResponseIndex,
    partition: Arc<Partition>,
    records: Option<Records>,
    /// [`ValidationMode::Thorough`] if the batch is known to be too large for this thread.
    mode: ValidationMode,
}

/// Why a partition's records were not appended.
struct Failure {
    error: ErrorCode,
    message: Option<ByteString>,
    records: Vec<(i32, String)>,
}

impl Failure {
    /// Keeps this partition's share of [`MAX_RECORD_ERRORS`].
    fn limit_records(mut self, partitions: impl FnOnce() -> usize) -> Self {
        if self.records.len() > 1 {
            self.records.truncate((MAX_RECORD_ERRORS / partitions().max(1)).max(1));
            self.records.shrink_to_fit();
        }
        self
    }
}

impl From<ErrorCode> for Failure {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None, records: Vec::new() }
    }
}

impl From<AppendError> for Failure {
    fn from(error: AppendError) -> Self {
        let code = append_code(&error);
        let message = error.to_string();
        let records = match error {
            AppendError::Refused(refusal) => refusal.records,
            _ => Vec::new(),
        };
        Self { error: code, message: Some(shorten(message).into()), records }
    }
}

pub(crate) fn start(cx: RequestContext, request: ProduceRequest) -> Stage<impl Future<Output = Outcome>> {
    let obstacles = Obstacles::of(&cx, &request);
    if obstacles.is_empty() {
        return match start_append(cx, request) {
            Stage::Completed(outcome) => Stage::Completed(outcome),
            Stage::Waiting(completion) => Stage::Waiting(completion.left_future()),
            Stage::Exclusive(completion) => Stage::Exclusive(completion.left_future()),
        };
    }
    let delayed = async move {
        let reserved = obstacles.wait(&cx).await;
        let stage = start_append(cx, request);
        drop(reserved);
        match stage {
            Stage::Completed(outcome) => outcome,
            Stage::Waiting(completion) | Stage::Exclusive(completion) => completion.await,
        }
    };
    Stage::Exclusive(delayed.boxed().right_future())
}

fn start_append(cx: RequestContext, request: ProduceRequest) -> Stage<impl Future<Output = Outcome>> {
    let acks = Acks::from_wire(request.acks).ok_or(ErrorCode::InvalidRequiredAcks);
    let acks = match transaction::check(&cx, &request).and(acks) {
        Ok(acks) => acks,
        Err(error) => {
            let responses: Vec<_> = request.topic_data.into_iter().map(|topic| reject_topic(topic, error)).collect();
            if acks == Ok(Acks::None) {
                return Stage::Completed(complete_without_acks(&cx, responses));
            }
            return Stage::Completed(cx.reply(&ProduceResponse { responses, ..ProduceResponse::default() }));
        }
    };
    let throttle_time_ms = cx.record_quota_usage(KafkaApi::Produce, QuotaType::Produced, || cx.size);
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let transaction = request.transactional_id;
    let time = AppendTime { now_ms: cx.node.clock.wall_ms(), unchecked_ms: cx.node.clock.unchecked_ms() };
    let partitions = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    let mut append = AppendStage::new(&cx, acks, time, partitions);
    let topics = request.topic_data.into_iter().enumerate();
    let mut responses: Vec<_> = topics.map(|(position, topic)| append.topic(position, topic)).collect();
    append.charge_unused_bytes();
    let AppendStage { mut pending, mut unverified, offloaded, cost, not_appended, is_idempotent, .. } = append;
    leave_room_for_followers(&cx, &pending);
    let blocks_connection = !unverified.is_empty() || !offloaded.is_empty();
    if !blocks_connection {
        pipeline::record_refusals(&cx, &not_appended, &responses);
    }
    // If this uses up the budget, the connection yields before it reads its next request.
    offload::charge(cost).now_or_never();
    // Appends that need no fsync may already be complete.
    pending.retain(|pending| !pending.is_satisfied(acks));
    let waits_for_acks = acks != Acks::None || cx.connection.is_due_to_wait(cx.size);
    let is_complete = !blocks_connection && (pending.is_empty() || !waits_for_acks);
    if acks == Acks::None && (is_complete || (!blocks_connection && first_failure(&responses).is_some())) {
        return Stage::Completed(complete_without_acks(&cx, responses));
    }
    if is_complete {
        return Stage::Completed(build_reply(&cx, throttle_time_ms, responses));
    }
    let deadline = Instant::now() + if acks == Acks::None { MAX_WAIT_WITHOUT_ACKS } else { timeout };
    let rule = AckRule { acks, deadline, would_duplicate: acks != Acks::None && !is_idempotent };
    let completion = async move {
        let appended_at_once = pending.len();
        pending.extend(append_remaining(&cx, acks, offloaded, time, &mut unverified, &mut responses).await);
        if let Some(id) = transaction
            && !unverified.is_empty()
        {
            pending.extend(transaction::verify_and_append(&cx, &id, acks, unverified, &mut responses).await);
        }
        if blocks_connection {
            leave_room_for_followers(&cx, &pending[appended_at_once..]);
            pipeline::record_refusals(&cx, &not_appended, &responses);
        }
        if acks == Acks::None {
            if waits_for_acks {
                // Only to slow the producer down. A timeout is no reason to close its connection.
                wait_for_acks(&cx, rule, pending, &mut []).await;
            }
            return complete_without_acks(&cx, responses);
        }
        wait_for_acks(&cx, rule, pending, &mut responses).await;
        build_reply(&cx, throttle_time_ms, responses)
    };
    // Later requests on the connection may come from the same producer, and must not overtake a deferred append.
    if blocks_connection { Stage::Exclusive(completion) } else { Stage::Waiting(completion) }
}

/// Appends the batches that the first stage offloaded, and moves those that begin a transaction to `unverified`.
/// Returns the acknowledgements to wait for.
async fn append_remaining(
    cx: &RequestContext,
    acks: Acks,
    offloaded: Vec<OffloadedAppend>,
    time: AppendTime,
    unverified: &mut Vec<UnverifiedAppend>,
    responses: &mut [TopicProduceResponse],
) -> Vec<PendingAck> {
    let mut pending = Vec::new();
    for OffloadedAppend { response_index, partition, records, mode } in offloaded {
        if let Err(failure) = schemas::validate(cx, &partition, records.as_ref()).await {
            record_append_result(responses, response_index, partition, Err(failure));
            continue;
        }
        let options = ClientAppend { pace: mode, ..acks.append_options(cx) };
        match offload::append_later(cx, &partition, records.clone(), options, time).await {
            Err(AppendError::NotInTransaction { producer, sequence }) => {
                unverified.push(UnverifiedAppend { response_index, partition, records, producer, sequence, time });
            }
            appended => {
                pending.extend(record_append_result(responses, response_index, partition, appended.map_err(Into::into)))
            }
        }
    }
    pending
}

fn build_reply(cx: &RequestContext, throttle_time_ms: i32, mut responses: Vec<TopicProduceResponse>) -> Outcome {
    let node_endpoints =
        if cx.api_version >= LEADER_HINTS_VERSION { add_leader_hints(cx, &mut responses) } else { Vec::new() };
    cx.reply(&ProduceResponse { responses, throttle_time_ms, node_endpoints })
}

/// State of the first stage, which appends the records.
struct AppendStage<'a> {
    cx: &'a RequestContext,
    acks: Acks,
    time: AppendTime,
    /// Partitions in the request.
    partitions: usize,
    /// The [`offload::cost`] of the batches validated so far.
    cost: usize,
    /// The bytes of the request that are not in an appended batch.
    unused_bytes: usize,
    refusals: Option<Refusals>,
    not_appended: Vec<NotAppended>,
    pending: Vec<PendingAck>,
    /// Whether all batches have sequence numbers.
    is_idempotent: bool,
    unverified: Vec<UnverifiedAppend>,
    offloaded: Vec<OffloadedAppend>,
}

impl<'a> AppendStage<'a> {
    fn new(cx: &'a RequestContext, acks: Acks, time: AppendTime, partitions: usize) -> Self {
        Self {
            cx,
            acks,
            time,
            partitions,
            cost: 0,
            unused_bytes: usize::try_from(cx.size).unwrap_or(0),
            refusals: Refusals::of(&cx.connection),
            not_appended: Vec::new(),
            pending: Vec::new(),
            is_idempotent: true,
            unverified: Vec::new(),
            offloaded: Vec::new(),
        }
    }

    fn topic(&mut self, position: usize, topic: TopicProduceData) -> TopicProduceResponse {
        let found = find_topic(self.cx, &topic);
        let key = TopicKey::of(&topic);
        let by_id = self.cx.api_version >= TOPIC_ID_VERSION;
        // The topic may exist although this node has no replica of it.
        let image = (by_id && found.is_none()).then(|| self.cx.node.image());
        let elsewhere = image.as_ref().and_then(|image| image.topics.by_id(&topic.topic_id));
        let name: &str = elsewhere.map_or(&topic.name, |known| &known.name);
        let name = found.as_ref().map_or(name, |found| found.name());
        let allowed = match by_id && name.is_empty() {
            true => Err(ErrorCode::UnknownTopicId),
            false => self.cx.check_topic(AclOperation::Write, name),
        };
        let mut responses = Vec::with_capacity(topic.partition_data.len());
        for data in topic.partition_data {
            let index = data.index;
            let batch = SequencedBatch::of(key, &data);
            self.is_idempotent &= batch.is_some();
            let response_index = ResponseIndex { topic: position, partition: responses.len() };
            let bytes = data.records.as_ref().map_or(0, Records::len);
            let appended = allowed.map_err(Failure::from);
            let appended = appended.and_then(|()| self.partition(name, found.as_deref(), response_index, data, batch));
            let response = match appended {
                Ok(FirstStage::Appended(partition, appended)) => {
                    self.unused_bytes = self.unused_bytes.saturating_sub(bytes);
                    let response = success(index, &appended);
                    self.pending.push(PendingAck::new(response_index, partition, &appended));
                    response
                }
                Ok(FirstStage::Deferred(failure)) | Err(failure) => {
                    self.not_appended.extend(batch.map(|batch| NotAppended { response_index, batch }));
                    failed(index, failure.limit_records(|| self.partitions))
                }
            };
            responses.push(response);
        }
        TopicProduceResponse { topic_id: topic.topic_id, name: topic.name, partition_responses: responses }
    }

    /// A cached batch keeps its whole request in memory, so the tail cache must count the rest too.
    fn charge_unused_bytes(&self) {
        if let Some(first) = self.pending.first()
            && self.unused_bytes > UNCOUNTED_BYTES
        {
            first.partition.log().resources().charge_shared_buffer(self.unused_bytes);
        }
    }

    fn partition(
        &mut self,
        name: &str,
        found: Option<&TopicPartitions>,
        response_index: ResponseIndex,
        data: PartitionProduceData,
        batch: Option<SequencedBatch>,
    ) -> Result<FirstStage, Failure> {
        let Some(partition) = found.and_then(|found| found.get(data.index)) else {
            return Err(not_hosted_code(&self.cx.node.image(), name, data.index).into());
        };
        if is_internal(name) {
            return Err(ErrorCode::InvalidTopicException.into());
        }
        if partition.is_mirrored() && partition.is_leader() {
            return Err(Failure { message: Some(MIRRORED.into()), ..ErrorCode::PolicyViolation.into() });
        }
        partition.counts().produce_requests.add(1);
        if let Some(error) = batch.and_then(|batch| self.refusals.as_ref()?.take(batch)) {
            return Err(Failure { message: Some(FOLLOWS_REFUSED.into()), ..error.into() });
        }
        admit_producer(self.cx, partition, data.records.as_ref())?;
        let cost = offload::cost(partition, data.records.as_ref());
        let must_wait = cost > 0 && self.cost >= offload::FIRST_STAGE_COST;
        schemas::admit_producer(self.cx, partition)?;
        let options = self.acks.append_options(self.cx);
        let inline = || schemas::append_inline(self.cx, partition, data.records.clone(), options, self.time);
        let Some(appended) = (!must_wait).then(inline).flatten() else {
            self.offloaded.push(OffloadedAppend {
                response_index,
                partition: Arc::clone(partition),
                records: data.records,
                mode: ValidationMode::InPassing,
            });
            return Ok(FirstStage::Deferred(ErrorCode::RequestTimedOut.into()));
        };
        self.cost += cost;
        match appended {
            Ok(appended) => Ok(FirstStage::Appended(Arc::clone(partition), appended)),
            Err(error) if needs_offload(&error) => {
                self.offloaded.push(OffloadedAppend {
                    response_index,
                    partition: Arc::clone(partition),
                    records: data.records,
                    mode: ValidationMode::Thorough,
                });
                Ok(FirstStage::Deferred(error.into()))
            }
            Err(error @ AppendError::NotInTransaction { producer, sequence }) => {
                self.unverified.push(UnverifiedAppend {
                    response_index,
                    partition: Arc::clone(partition),
                    records: data.records,
                    producer,
                    sequence,
                    time: self.time,
                });
                Ok(FirstStage::Deferred(error.into()))
            }
            Err(error) => Err(error.into()),
        }
    }
}

fn find_topic(cx: &RequestContext, topic: &TopicProduceData) -> Option<Arc<TopicPartitions>> {
    match cx.api_version {
        TOPIC_ID_VERSION.. => cx.node.partitions.topic_by_id(topic.topic_id),
        _ => cx.node.partitions.topic(&topic.name),
    }
}

/// Refuses a producer that the node has no memory for, with a code that every producer retries in order.
fn admit_producer(cx: &RequestContext, partition: &Partition, records: Option<&Records>) -> Result<(), Failure> {
    let Some(header) = batch_header(records) else { return Ok(()) };
    partition.admit_producer(&header, || cx.holder()).map_err(|exhausted| {
        partition.counts().failed_produce_requests.add(1);
        Failure { message: Some(exhausted.to_string().into()), ..ErrorCode::NotEnoughReplicas.into() }
    })
}

/// Returns the header of a partition's batch. Decoded records are one chunk. The append refuses a malformed header and
/// a second batch.
fn batch_header(records: Option<&Records>) -> Option<BatchHeader> {
    BatchHeader::parse(records?.chunks().first()?).ok()
}

/// Appends one partition's records and counts failures in the metrics.
fn append(
    partition: &Partition,
    records: Option<Records>,
    append_options: ClientAppend,
    time: AppendTime,
    quick_check: Option<QuickCheck<'_>>,
) -> Result<Appended, AppendError> {
    let size = records.as_ref().map_or(0, Records::len);
    let appended = partition.append(records, append_options, time, quick_check, |_| true);
    appended.inspect_err(|error| count_failure(partition.counts(), error, size))
}

fn needs_offload(error: &AppendError) -> bool {
    matches!(error, AppendError::Refused(refusal) if refusal.kind == RefusalKind::TakesLong)
}

/// Stores a deferred append's result in the response. Returns the acknowledgement to wait for, if any.
fn record_append_result(
    responses: &mut [TopicProduceResponse],
    response_index: ResponseIndex,
    partition: Arc<Partition>,
    appended: Result<Appended, Failure>,
) -> Option<PendingAck> {
    let partitions = || responses.iter().map(|topic| topic.partition_responses.len()).sum();
    let appended = appended.map_err(|failure| failure.limit_records(partitions));
    let response = response_index.find(responses)?;
    match appended {
        Ok(appended) => {
            *response = success(response.index, &appended);
            Some(PendingAck::new(response_index, partition, &appended))
        }
        Err(failure) => {
            *response = failed(response.index, failure);
            None
        }
    }
}

/// Counts a refused append by Kafka's rules.
fn count_failure(counts: &TopicCounts, error: &AppendError, size: usize) {
    use ErrorCode::{CorruptMessage, KafkaStorageError, MessageTooLarge, NotLeaderOrFollower, RecordListTooLarge};
    // These appends are retried: on an offload thread, or once the coordinator confirms the transaction.
    if needs_offload(error) || matches!(error, AppendError::NotInTransaction { .. }) {
        return;
    }
    if let AppendError::Refused(refusal) = error {
        match refusal.kind {
            RefusalKind::TooLarge => counts.bytes_rejected.add(size as u64),
            RefusalKind::Corrupt => counts.invalid_crc.add(1),
            RefusalKind::Magic => counts.invalid_magic.add(1),
            RefusalKind::Invalid if refusal.records.is_empty() => counts.invalid_offset_or_sequence.add(1),
            _ => {}
        }
    }
    match append_code(error) {
        CorruptMessage | KafkaStorageError | MessageTooLarge | NotLeaderOrFollower | RecordListTooLarge => {}
        _ => counts.failed_produce_requests.add(1),
    }
}

fn first_failure(responses: &[TopicProduceResponse]) -> Option<(&TopicProduceResponse, &PartitionProduceResponse)> {
    let mut partitions =
        responses.iter().flat_map(|topic| topic.partition_responses.iter().map(move |partition| (topic, partition)));
    partitions.find(|(_, partition)| partition.error_code != 0)
}

/// Completes an `acks=0` request. There is no response, so the only way to signal an error is to close the connection.
fn complete_without_acks(cx: &RequestContext, responses: Vec<TopicProduceResponse>) -> Outcome {
    let Some((topic, failed)) = first_failure(&responses) else {
        return Outcome::NoReply;
    };
    let error = ErrorCode::from_code(failed.error_code).unwrap_or(ErrorCode::UnknownServerError);
    let reason = format!("{}-{}: {}", topic.name, failed.index, error.name());
    let unsent = ProduceResponse { responses, ..ProduceResponse::default() };
    cx.node.metrics.requests.record_error_codes(&unsent, cx.api_version);
    Outcome::Close(CloseReason::UnacknowledgedProduceFailed(reason))
}

fn add_leader_hints(cx: &RequestContext, responses: &mut [TopicProduceResponse]) -> Vec<NodeEndpoint> {
    let mut endpoints: Vec<NodeEndpoint> = Vec::new();
    for topic in responses {
        for partition in &mut topic.partition_responses {
            if partition.error_code != ErrorCode::NotLeaderOrFollower.code() {
                continue;
            }
            let image = cx.node.image();
            let name = image.topics.by_id(&topic.topic_id).map_or(&topic.name, |topic| &topic.name);
            let Some(hint) = leader_hint(cx, name, partition.index) else { continue };
            partition.current_leader = LeaderIdAndEpoch { leader_id: hint.leader_id, leader_epoch: hint.leader_epoch };
            if endpoints.iter().all(|endpoint| endpoint.node_id != hint.leader_id) {
                let node_id = hint.leader_id;
                endpoints.push(NodeEndpoint { node_id, host: hint.host, port: hint.port, rack: hint.rack });
            }
        }
    }
    endpoints
}

fn reject_topic(topic: TopicProduceData, error: ErrorCode) -> TopicProduceResponse {
    let partitions = topic.partition_data.iter().map(|data| failed(data.index, error.into()));
    TopicProduceResponse { topic_id: topic.topic_id, partition_responses: partitions.collect(), name: topic.name }
}

fn success(index: i32, appended: &Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        base_offset: appended.base_offset,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: appended.log_start_offset,
        ..PartitionProduceResponse::default()
    }
}

fn failed(index: i32, failure: Failure) -> PartitionProduceResponse {
    let records = failure.records.into_iter().map(|(batch_index, message)| BatchIndexAndErrorMessage {
        batch_index,
        batch_index_error_message: Some(message.into()),
    });
    PartitionProduceResponse {
        index,
        error_code: failure.error.code(),
        base_offset: -1,
        log_start_offset: if failure.error == ErrorCode::UnknownProducerId { BELOW_ANY_OFFSET } else { -1 },
        record_errors: records.collect(),
        error_message: failure.message,
        ..PartitionProduceResponse::default()
    }
}

/// Truncates an error message, since some quote client input of arbitrary length.
fn shorten(mut message: String) -> String {
    const LIMIT: usize = 1000;
    if message.len() > LIMIT {
        let end = (0..=LIMIT).rev().find(|position| message.is_char_boundary(*position)).unwrap_or(0);
        message.truncate(end);
    }
    message
}
