//! Keeps an idempotent producer's pipelined batches from overtaking one that it must retry.
//!
//! The cause of a retriable error can end between two requests, for example when this broker becomes the leader. The
//! second batch would then reach the log without the first:
//!
//! - If the log knows the producer, it responds `OUT_OF_ORDER_SEQUENCE_NUMBER`. librdkafka then bumps its epoch and
//!   resends the unacknowledged batches of all partitions, which duplicates those that were stored (librdkafka #4953).
//! - Otherwise the log accepts it. librdkafka then reports the first batch as delivered too, although it is lost.
//!
//! So the batch that directly follows a refused one on a connection gets the same error, and the producer retries both
//! in order. A retry never follows itself, so a real gap is still reported.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use goatq_net::ConnectionInfo;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData, TopicProduceResponse};
use goatq_protocol::record::add_sequence;
use goatq_runtime::resources::{Lease, Resource, Shortage};
use parking_lot::Mutex;

use super::append::batch_header;
use super::response::ResponseIndex;
use crate::RequestContext;

/// Maximum number of refusals that a connection remembers, one per producer and partition.
const MAX_REFUSALS: usize = 10_000;
/// The refusals that each connection may remember, whatever the others use.
const RESERVED_REFUSALS: usize = 64;
/// The memory of a refusal in its map.
const REFUSAL_BYTES: usize = 72;

/// The errors after which every producer sends the batch again.
const RETRIED: [ErrorCode; 6] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::KafkaStorageError,
    ErrorCode::ConcurrentTransactions,
];

/// A hash of the name or id by which a request names a topic. The topic need not exist, and its name can be long.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TopicKey(u64);

impl TopicKey {
    pub(super) fn of(topic: &TopicProduceData) -> Self {
        let mut hasher = DefaultHasher::new();
        (&topic.name, topic.topic_id).hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// A producer id, topic and partition index.
type SequenceKey = (i64, TopicKey, i32);

/// A batch's place among the batches of its producer.
#[derive(Debug, Clone, Copy)]
pub(super) struct SequencedBatch {
    key: SequenceKey,
    epoch: i16,
    base_sequence: i32,
    next_sequence: i32,
}

impl SequencedBatch {
    /// Returns `None` unless the records come from an idempotent producer.
    pub(super) fn of(topic: TopicKey, data: &PartitionProduceData) -> Option<Self> {
        let header = batch_header(data.records.as_ref())?;
        (header.has_producer_id() && header.base_sequence >= 0).then(|| Self {
            key: (header.producer_id, topic, data.index),
            epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            next_sequence: add_sequence(header.last_sequence(), 1),
        })
    }
}

/// An idempotent batch that the first stage refused or deferred.
pub(super) struct NotAppended {
    /// Topic and partition position in the response.
    pub(super) response_index: ResponseIndex,
    pub(super) batch: SequencedBatch,
}

/// Lets the connection remember the batches that their producers will retry. Call this after the request's last append.
pub(super) fn record_refusals(cx: &RequestContext, batches: &[NotAppended], responses: &[TopicProduceResponse]) {
    if batches.is_empty() {
        return;
    }
    let pool = cx.node.metrics.resources.pool(Resource::Connections);
    let holder = cx.holder();
    cx.connection.extensions.keep(|| Refusals::new(pool.force(&holder, 0)));
    let Some(refusals) = Refusals::of(&cx.connection) else { return };
    for &NotAppended { response_index: ResponseIndex { topic, partition }, batch } in batches {
        if let Some(response) = responses.get(topic).and_then(|topic| topic.partition_responses.get(partition)) {
            refusals.record(batch, response.error_code);
        }
    }
}

/// The refused batches that a connection's producers have not followed with another batch yet.
#[derive(Debug, Clone)]
pub(super) struct Refusals(Arc<Mutex<RefusalState>>);

#[derive(Debug)]
struct RefusalState {
    refusals: BTreeMap<SequenceKey, Refusal>,
    lease: Lease,
}

#[derive(Debug)]
struct Refusal {
    epoch: i16,
    next_sequence: i32,
    error: ErrorCode,
}

impl Refusals {
    fn new(lease: Lease) -> Self {
        Self(Arc::new(Mutex::new(RefusalState { refusals: BTreeMap::new(), lease })))
    }

    /// Returns the connection's refusals, or `None` if all its batches were appended at once.
    pub(super) fn of(connection: &ConnectionInfo) -> Option<Self> {
        connection.extensions.get()
    }

    /// Records the error code of a batch that was not appended.
    fn record(&self, batch: SequencedBatch, error_code: i16) {
        let Some(error) = RETRIED.into_iter().find(|error| error.code() == error_code) else { return };
        let RefusalState { refusals, lease } = &mut *self.0.lock();
        // The client must still be able to connect.
        let has_room = || refusals.len() < MAX_REFUSALS && lease.pool().room(lease.holder()) > lease.pool().limit() / 8;
        if refusals.len() >= RESERVED_REFUSALS && !has_room() && !refusals.contains_key(&batch.key) {
            // The lowest producer id is the oldest.
            refusals.pop_first();
            if refusals.len() + 1 < MAX_REFUSALS {
                lease.pool().record(Shortage::Evicted, 1);
            }
        }
        refusals.insert(batch.key, Refusal { epoch: batch.epoch, next_sequence: batch.next_sequence, error });
        lease.resize(refusals.len() * REFUSAL_BYTES);
    }

    /// Forgets the refusal of the producer's previous batch. Returns its error if `batch` directly follows it.
    pub(super) fn take(&self, batch: SequencedBatch) -> Option<ErrorCode> {
        let RefusalState { refusals, lease } = &mut *self.0.lock();
        let refusal = refusals.remove(&batch.key)?;
        lease.resize(refusals.len() * REFUSAL_BYTES);
        (refusal.epoch == batch.epoch && refusal.next_sequence == batch.base_sequence).then_some(refusal.error)
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
    use goatq_runtime::resources::{Holder, Pool};

    use super::*;

    const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;

    /// Builds a batch of two records.
    fn batch_in(topic: &str, index: i32, producer: (i64, i16), base_sequence: i32) -> Option<SequencedBatch> {
        let (producer_id, producer_epoch) = producer;
        let mut builder =
            BatchBuilder::new(BatchOptions { producer_id, producer_epoch, base_sequence, ..BatchOptions::default() });
        (0..2).for_each(|_| builder.push(NewRecord::default()).unwrap());
        let topic = TopicKey::of(&TopicProduceData { name: topic.into(), ..TopicProduceData::default() });
        SequencedBatch::of(topic, &PartitionProduceData { index, records: Some(builder.build().unwrap().into()) })
    }

    fn batch(base_sequence: i32) -> SequencedBatch {
        batch_in("t", 0, (7, 0), base_sequence).unwrap()
    }

    fn within(bytes: usize) -> Refusals {
        Refusals::new(Pool::new(Resource::Connections, bytes).force(&Holder::default(), 0))
    }

    fn after(refused: SequencedBatch, error: ErrorCode) -> Refusals {
        let refusals = within(1 << 30);
        refusals.record(refused, error.code());
        refusals
    }

    #[test]
    fn the_next_batch_gets_the_error_once() {
        let refusals = after(batch(4), NOT_LEADER);
        assert_eq!(refusals.take(batch(6)), Some(NOT_LEADER));
        refusals.record(batch(6), NOT_LEADER.code());
        assert_eq!(refusals.take(batch(6)), None);
        assert_eq!(after(batch(i32::MAX - 1), NOT_LEADER).take(batch(0)), Some(NOT_LEADER));
    }

    #[test]
    fn a_retry_ends_the_refusal() {
        let refusals = after(batch(4), NOT_LEADER);
        assert_eq!((refusals.take(batch(4)), refusals.take(batch(6))), (None, None));
    }

    #[test]
    fn other_batches_pass() {
        let others = [("u", 0, (7, 0), 6), ("t", 1, (7, 0), 6), ("t", 0, (8, 0), 6), ("t", 0, (7, 1), 6)];
        for (topic, index, producer, sequence) in others.into_iter().chain([("t", 0, (7, 0), 8)]) {
            let other = batch_in(topic, index, producer, sequence).unwrap();
            assert_eq!(after(batch(4), NOT_LEADER).take(other), None, "{other:?}");
        }
        assert!(batch_in("t", 0, (-1, -1), -1).is_none());
    }

    #[test]
    fn a_final_error_is_not_repeated() {
        assert_eq!(after(batch(4), ErrorCode::MessageTooLarge).take(batch(6)), None);
    }

    #[test]
    fn refusals_are_bounded() {
        let refusals = within(1 << 30);
        let from = |producer: usize, sequence| batch_in("t", 0, (producer as i64, 0), sequence).unwrap();
        (0..=MAX_REFUSALS).for_each(|producer| refusals.record(from(producer, 0), NOT_LEADER.code()));
        assert_eq!(refusals.0.lock().refusals.len(), MAX_REFUSALS);
        assert_eq!((refusals.take(from(0, 2)), refusals.take(from(MAX_REFUSALS, 2))), (None, Some(NOT_LEADER)));
        let few = within(1);
        (0..100).for_each(|producer| few.record(from(producer, 0), NOT_LEADER.code()));
        assert_eq!(few.0.lock().lease.bytes(), RESERVED_REFUSALS * REFUSAL_BYTES);
    }
}
