//! The first stage: checks each partition of a request, and appends its records or leaves them to the second stage.

use std::sync::Arc;

use goatq_metadata::image::AclOperation;
use goatq_partition::validate::{AppendTime, ValidationMode};
use goatq_partition::{AppendError, Appended, Partition, TopicPartitions};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData, TopicProduceResponse};
use goatq_protocol::wire::Records;

use super::acks::PendingAck;
use super::append::{RequestAppends, append_time, batch_header, needs_offload};
use super::pipeline::{NotAppended, Refusals, SequencedBatch, TopicKey};
use super::response::{Failure, ResponseIndex, failed, success};
use super::{Acks, OffloadedAppend, UnverifiedAppend, offload, schemas};
use crate::RequestContext;
use crate::common::partition_error::{MIRRORED, is_internal, not_hosted_code};

/// First version that identifies topics by id.
pub(super) const TOPIC_ID_VERSION: i16 = 13;
/// The error message of a batch that would overtake a refused one.
const FOLLOWS_REFUSED: &str = "the producer's previous batch for this partition was refused; retry both in order";

/// What the first stage has done with records that it did not refuse.
enum FirstStage {
    Appended(Arc<Partition>, Appended),
    /// The second stage appends them. Until it has, the response holds this failure.
    Deferred(Failure),
}

/// State of the first stage, which appends the records.
pub(super) struct AppendStage<'a> {
    cx: &'a RequestContext,
    pub(super) appends: RequestAppends,
    time: AppendTime,
    /// Partitions in the request.
    partitions: usize,
    /// The [`offload::cost`] of the batches validated so far.
    pub(super) cost: usize,
    refusals: Option<Refusals>,
    pub(super) not_appended: Vec<NotAppended>,
    pub(super) pending: Vec<PendingAck>,
    /// Whether all batches have sequence numbers.
    pub(super) is_idempotent: bool,
    pub(super) unverified: Vec<UnverifiedAppend>,
    pub(super) offloaded: Vec<OffloadedAppend>,
}

impl<'a> AppendStage<'a> {
    pub(super) fn new(cx: &'a RequestContext, acks: Acks, partitions: usize) -> Self {
        Self {
            cx,
            appends: RequestAppends::new(cx, acks),
            time: append_time(cx),
            partitions,
            cost: 0,
            refusals: Refusals::of(&cx.connection),
            not_appended: Vec::new(),
            pending: Vec::new(),
            is_idempotent: true,
            unverified: Vec::new(),
            offloaded: Vec::new(),
        }
    }

    pub(super) fn topic(&mut self, position: usize, topic: TopicProduceData) -> TopicProduceResponse {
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
                    self.appends.on_appended(self.cx, &partition, bytes);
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
        let permit = partition.try_permit(self.appends.acks.writer(data.records.as_ref()))?;
        admit_producer(self.cx, partition, data.records.as_ref())?;
        let cost = offload::cost(partition, data.records.as_ref());
        let must_wait = cost > 0 && self.cost >= offload::FIRST_STAGE_COST;
        schemas::admit_producer(self.cx, partition)?;
        let options = self.appends.acks.append_options(self.cx);
        let inline = || schemas::append_inline(self.cx, &permit?, data.records.clone(), options, self.time);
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
                });
                Ok(FirstStage::Deferred(error.into()))
            }
            Err(error) => Err(error.into()),
        }
    }
}

pub(super) fn find_topic(cx: &RequestContext, topic: &TopicProduceData) -> Option<Arc<TopicPartitions>> {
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
