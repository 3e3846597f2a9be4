//! Produce (key 0, versions 3-13): appends record batches.
//!
//! KIP-98 (v2 batches), KIP-467 (per-record errors, version 8), KIP-951 (leader hints, 10), KIP-516 (topic ids, 13).
//! Versions 0-2 are advertised but rejected, as in Kafka (KAFKA-18659). No client can produce to internal topics,
//! whereas Kafka allows the client id `__admin_client`.
//!
//! The handler has two stages. The first appends without waiting, in the order the connection's requests were read. The
//! second appends what must wait for its permit, its validation or its transaction's coordinator, while the connection
//! reads nothing. It then waits until the records are durable locally (`acks=1`) or on all in-sync replicas
//! (`acks=all`). Unlike in Kafka, `acks=1` means the records are on the leader's disk. Some `acks=0` requests wait for
//! it too, which slows their connection down to the disk's speed.
//!
//! Unlike in Kafka, a request first waits for [`new_partitions`] that this broker has yet to learn of.

mod acks;
mod append;
mod first_stage;
mod new_partitions;
mod offload;
mod pipeline;
mod response;
mod schemas;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_auth::quotas::QuotaType;
use goatq_net::Outcome;
use goatq_partition::validate::ValidationMode;
use goatq_partition::{AppendError, Appended, ClientAppend, Partition, Writer};
use goatq_protocol::message::produce::{ProduceRequest, ProduceResponse, TopicProduceResponse};
use goatq_protocol::wire::Records;
use goatq_protocol::{ApiKey, ErrorCode};
use goatq_storage::transaction::ProducerEpoch;
use tokio::time::Instant;

use self::acks::{AckRule, PendingAck, wait_for_acks};
use self::append::RequestAppends;
use self::first_stage::AppendStage;
use self::response::{
    Failure, ResponseIndex, build_reply, complete_without_acks, failed, first_failure, reject_topic, success,
};
use super::{RequestContext, Stage};

/// Maximum time that a request without acks waits for the disk.
const MAX_WAIT_WITHOUT_ACKS: Duration = Duration::from_secs(30);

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

    fn writer(self, records: Option<&Records>) -> Writer {
        let bytes = records.map_or(0, Records::len);
        if self == Self::None { Writer::ProducerWithoutAcks { bytes } } else { Writer::Producer { bytes } }
    }

    fn append_options(self, cx: &RequestContext) -> ClientAppend {
        let all_in_sync = self == Self::AllInSync;
        ClientAppend { version: cx.api_version, all_in_sync, admission: None, pace: ValidationMode::InPassing }
    }
}

/// A transaction's first batch in a partition, which the coordinator must confirm before it is appended.
struct UnverifiedAppend {
    response_index: ResponseIndex,
    partition: Arc<Partition>,
    records: Option<Records>,
    producer: ProducerEpoch,
    sequence: i32,
}

/// Records that would hold up the network thread: they are expensive to validate, or have no permit yet.
struct OffloadedAppend {
    response_index: ResponseIndex,
    partition: Arc<Partition>,
    records: Option<Records>,
    /// [`ValidationMode::Thorough`] if the batch is known to be too large for this thread.
    mode: ValidationMode,
}

pub(crate) fn start(cx: RequestContext, request: ProduceRequest) -> Stage<impl Future<Output = Outcome>> {
    if new_partitions::are_awaited(&cx, &request) {
        return Stage::Exclusive(append_after_wait(cx, request));
    }
    start_appends(cx, request)
}

fn append_after_wait(cx: RequestContext, request: ProduceRequest) -> BoxFuture<'static, Outcome> {
    Box::pin(async move {
        new_partitions::wait(&cx, &request).await;
        match start_appends(cx, request) {
            Stage::Completed(outcome) => outcome,
            Stage::Waiting(rest) => rest.await,
            Stage::Exclusive(rest) => rest.await,
        }
    })
}

fn start_appends(cx: RequestContext, request: ProduceRequest) -> Stage<impl Future<Output = Outcome>> {
    let acks = Acks::from_wire(request.acks).ok_or(ErrorCode::InvalidRequiredAcks);
    let acks = match transaction::check(&cx, &request).and(acks) {
        Ok(acks) => acks,
        Err(error) => {
            cx.measure_produce(&request, 0);
            let responses: Vec<_> = request.topic_data.into_iter().map(|topic| reject_topic(topic, error)).collect();
            cx.measure_produce_errors(&responses);
            if acks == Ok(Acks::None) {
                return Stage::Completed(complete_without_acks(&cx, responses));
            }
            return Stage::Completed(cx.reply(&ProduceResponse { responses, ..ProduceResponse::default() }));
        }
    };
    let throttle_time_ms = cx.record_quota_usage(ApiKey::Produce, QuotaType::Produced, || cx.size);
    cx.measure_produce(&request, throttle_time_ms);
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let transaction = request.transactional_id;
    let partitions = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    let mut append = AppendStage::new(&cx, acks, partitions);
    let topics = request.topic_data.into_iter().enumerate();
    let mut responses: Vec<_> = topics.map(|(position, topic)| append.topic(position, topic)).collect();
    let AppendStage { mut appends, mut pending, mut unverified, offloaded, cost, not_appended, is_idempotent, .. } =
        append;
    let blocks_connection = !unverified.is_empty() || !offloaded.is_empty();
    if !blocks_connection {
        pipeline::record_refusals(&cx, &not_appended, &responses);
    }
    // If this uses up the budget, the connection yields before it reads its next request.
    offload::charge(cost).now_or_never();
    // Appends that need no fsync may already be complete.
    pending.retain(|pending| !pending.is_satisfied(&cx, acks));
    let waits_for_acks = acks != Acks::None || cx.connection.is_due_to_wait(cx.size);
    let timeout = if acks == Acks::None { MAX_WAIT_WITHOUT_ACKS } else { timeout };
    let would_duplicate = acks != Acks::None && !is_idempotent;
    // As in Kafka, the timeout starts after the last append.
    let rule = move || AckRule { acks, appended: Instant::now(), timeout, would_duplicate };
    if !blocks_connection {
        let is_refused = acks == Acks::None && first_failure(&responses).is_some();
        if pending.is_empty() || !waits_for_acks || is_refused {
            return Stage::Completed(complete(&cx, acks, throttle_time_ms, responses));
        }
        return Stage::Waiting(complete_after_acks(cx, rule(), pending, throttle_time_ms, responses));
    }
    // Later requests on the connection may come from the same producer, and must not overtake a deferred append.
    Stage::Exclusive(Box::pin(async move {
        pending.extend(append_remaining(&cx, &mut appends, offloaded, &mut unverified, &mut responses).await);
        if let Some(id) = transaction
            && !unverified.is_empty()
        {
            pending.extend(transaction::verify_and_append(&cx, &id, &mut appends, unverified, &mut responses).await);
        }
        drop(appends);
        pipeline::record_refusals(&cx, &not_appended, &responses);
        if !waits_for_acks {
            pending.clear();
        }
        complete_after_acks(cx, rule(), pending, throttle_time_ms, responses).await
    }))
}

async fn complete_after_acks(
    cx: RequestContext,
    rule: AckRule,
    pending: Vec<PendingAck>,
    throttle_time_ms: i32,
    mut responses: Vec<TopicProduceResponse>,
) -> Outcome {
    // A producer without acks waits only to slow down. A timeout is no reason to close its connection.
    let updated = if rule.acks == Acks::None { &mut [] } else { &mut responses[..] };
    wait_for_acks(&cx, rule, pending, updated).await;
    complete(&cx, rule.acks, throttle_time_ms, responses)
}

fn complete(cx: &RequestContext, acks: Acks, throttle_time_ms: i32, responses: Vec<TopicProduceResponse>) -> Outcome {
    cx.measure_produce_errors(&responses);
    match acks {
        Acks::None => complete_without_acks(cx, responses),
        Acks::Leader | Acks::AllInSync => build_reply(cx, throttle_time_ms, responses),
    }
}

/// Appends the batches that the first stage offloaded, and moves those that begin a transaction to `unverified`.
/// Returns the acknowledgements to wait for.
async fn append_remaining(
    cx: &RequestContext,
    appends: &mut RequestAppends,
    offloaded: Vec<OffloadedAppend>,
    unverified: &mut Vec<UnverifiedAppend>,
    responses: &mut [TopicProduceResponse],
) -> Vec<PendingAck> {
    let mut pending = Vec::new();
    for OffloadedAppend { response_index, partition, records, mode } in offloaded {
        if let Err(failure) = schemas::validate(cx, &partition, records.as_ref()).await {
            record_append_result(responses, response_index, partition, Err(failure));
            continue;
        }
        let options = ClientAppend { pace: mode, ..appends.acks.append_options(cx) };
        match offload::append_later(cx, appends, &partition, records.clone(), options).await {
            Err(AppendError::NotInTransaction { producer, sequence }) => {
                unverified.push(UnverifiedAppend { response_index, partition, records, producer, sequence });
            }
            appended => {
                pending.extend(record_append_result(responses, response_index, partition, appended.map_err(Into::into)))
            }
        }
    }
    pending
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
