//! Delivers commit and abort markers to every partition of a prepared transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use goatq_coordinator::runtime::shard::CallError;
use goatq_coordinator::txn::request::{PreparedTxn, TxnRequest, TxnResponse};
use goatq_coordinator::txn::state::{TopicPartition, by_topic};
use goatq_coordinator::txn::wire::WriteTxnMarkersRequest;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersResponse};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};
use goatq_storage::transaction::TxnEnd;

use super::TxnCoordinator;
use super::markers::MarkerError;

/// WriteTxnMarkers version used between brokers.
const VERSION: i16 = 2;
/// Backoff before retrying markers.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(5, 1_000);
/// Maximum transactions per shard with markers in flight.
const MAX_IN_FLIGHT: usize = 10_000;

/// How much later than a topic's deletion a transaction may seem to start and still have written to it, because clocks
/// differ and brokers learn of the deletion late.
const DELETION_MARGIN_MS: i64 = 60_000;

/// Sends the markers for one shard during one leader epoch.
pub(super) struct MarkerSender {
    pub(super) coordinator: Arc<TxnCoordinator>,
    pub(super) partition: i32,
    pub(super) epoch: i32,
}

/// This node no longer leads the shard in this epoch. The new leader sends the remaining markers.
struct Resigned;

/// The result of writing one marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Written,
    /// The partition has seen a newer producer epoch, so the marker is obsolete.
    ProducerFenced,
    /// Retry on the partition's current leader.
    Retry,
    /// A newer coordinator has taken over the transaction.
    CoordinatorFenced,
}

impl From<Result<(), MarkerError>> for Outcome {
    fn from(result: Result<(), MarkerError>) -> Self {
        match result {
            Ok(()) => Self::Written,
            Err(MarkerError::ProducerFenced) => Self::ProducerFenced,
            Err(
                MarkerError::NotLeader | MarkerError::Storage | MarkerError::NotEnoughReplicas | MarkerError::TimedOut,
            ) => Self::Retry,
            Err(MarkerError::CoordinatorFenced) => Self::CoordinatorFenced,
        }
    }
}

impl From<i16> for Outcome {
    fn from(code: i16) -> Self {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => Self::Written,
            Some(ErrorCode::InvalidProducerEpoch) => Self::ProducerFenced,
            Some(ErrorCode::TransactionCoordinatorFenced) => Self::CoordinatorFenced,
            _ => Self::Retry,
        }
    }
}

impl MarkerSender {
    /// Runs until the shard's leader or leader epoch changes.
    pub(super) async fn run(self) {
        let mut in_flight = FuturesUnordered::new();
        let mut after = 0;
        loop {
            let mut next = pin!(self.next(after).fuse());
            let prepared = loop {
                tokio::select! {
                    endings = &mut next, if in_flight.len() < MAX_IN_FLIGHT => break endings,
                    Some(delivered) = in_flight.next() => if let Err(Resigned) = delivered { return },
                }
            };
            let Ok(prepared) = prepared else { return };
            after = prepared.last().map_or(after, |txn| txn.number);
            in_flight.extend(prepared.into_iter().map(|txn| self.deliver(txn)));
        }
    }

    /// Waits for prepared transactions with a sequence number above `after`.
    async fn next(&self, after: u64) -> Result<Vec<PreparedTxn>, Resigned> {
        loop {
            let request = TxnRequest::NextPrepared { epoch: self.epoch, after };
            match self.coordinator.runtime.call(self.partition, request).await {
                Ok(TxnResponse::Prepared(prepared)) if !prepared.is_empty() => return Ok(prepared),
                Ok(_) | Err(CallError::NotCoordinator) => return Err(Resigned),
                Err(CallError::Loading | CallError::Overloaded | CallError::Write(_)) => {
                    tokio::time::sleep(BACKOFF.initial).await;
                }
            }
        }
    }

    /// Writes all of a transaction's markers, then tells the shard to complete it.
    async fn deliver(
        &self,
        PreparedTxn { number, id, end, started_ms, decided_ms, partitions }: PreparedTxn,
    ) -> Result<(), Resigned> {
        let mut backoff = BACKOFF;
        let mut written = BTreeSet::new();
        let log_limiter = SharedLogLimiter::default();
        loop {
            let pending: Vec<_> = self.destinations(&partitions, started_ms).difference(&written).cloned().collect();
            if pending.is_empty() {
                break;
            }
            written.extend(pending.iter().cloned());
            let Some(remaining) = self.write(&end, decided_ms, pending).await else {
                tracing::warn!(
                    transactional_id = &*id,
                    "transaction coordinator fenced; leaving the remaining markers to the new coordinator"
                );
                return Ok(());
            };
            if remaining.is_empty() {
                continue;
            }
            for partition in &remaining {
                written.remove(partition);
            }
            let delay = backoff.next_delay();
            if delay >= BACKOFF.max {
                log_limited!(log_limiter, warn,
                    transactional_id = &*id,
                    partitions = ?remaining,
                    "failed to write transaction markers to some partitions; retrying"
                );
            }
            tokio::time::sleep(delay).await;
        }
        loop {
            let request = TxnRequest::MarkersWritten { id: id.clone(), number };
            match self.coordinator.runtime.call(self.partition, request).await {
                Ok(_) => break,
                Err(CallError::NotCoordinator) => return Err(Resigned),
                Err(_) => tokio::time::sleep(BACKOFF.max).await,
            }
        }
        self.coordinator.completed.send_modify(|ended| *ended += 1);
        Ok(())
    }

    /// Returns the existing partitions that a transaction may have written to, under their current names. They include
    /// those of topics that were hidden since, where the transaction would otherwise hang after an undelete.
    fn destinations(&self, partitions: &[TopicPartition], started_ms: i64) -> BTreeSet<TopicPartition> {
        let image = self.coordinator.placement.images.borrow().clone();
        let candidates = partitions.iter().flat_map(|(name, index)| {
            let deleted = image.topics.deletions().formerly(name).into_iter();
            let since = deleted.filter(|it| started_ms <= it.deleted_ms.saturating_add(DELETION_MARGIN_MS));
            since.map(|deletion| &deletion.current_name).chain([name]).map(|name| (name.clone(), *index))
        });
        candidates
            .filter(|(name, index)| image.topics.any_by_name(name).is_some_and(|it| it.partition(*index).is_some()))
            .collect()
    }

    /// Writes a marker to each partition. Returns the partitions to retry, or `None` if this coordinator is fenced.
    async fn write(
        &self,
        end: &TxnEnd,
        decided_ms: i64,
        partitions: Vec<TopicPartition>,
    ) -> Option<Vec<TopicPartition>> {
        let mut remaining = Vec::new();
        let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        let image = self.coordinator.placement.images.borrow().clone();
        for partition in partitions {
            let leader = image.topics.any_by_name(&partition.0).and_then(|topic| topic.partition(partition.1));
            match leader.map(|partition| partition.leader) {
                Some(leader) if leader >= 0 => by_leader.entry(leader).or_default().push(partition),
                _ => remaining.push(partition),
            }
        }
        let writes = by_leader.into_iter().map(async |(leader, partitions)| {
            if leader == self.coordinator.placement.node_id {
                self.write_local(end, decided_ms, partitions).await
            } else {
                self.write_remote(leader, end, decided_ms, partitions).await
            }
        });
        for (partition, outcome) in join_all(writes).await.into_iter().flatten() {
            match outcome {
                Outcome::Written => {}
                Outcome::ProducerFenced => {
                    tracing::warn!(
                        ?end,
                        ?partition,
                        "transaction marker rejected because the partition has a newer producer epoch; skipping it"
                    )
                }
                Outcome::Retry => remaining.push(partition),
                Outcome::CoordinatorFenced => return None,
            }
        }
        Some(remaining)
    }

    async fn write_local(
        &self,
        end: &TxnEnd,
        decided_ms: i64,
        partitions: Vec<TopicPartition>,
    ) -> Vec<(TopicPartition, Outcome)> {
        let markers = &self.coordinator.parts.markers;
        let writes = partitions.into_iter().map(async |(topic, index)| {
            let outcome = markers.write(&topic, index, end, decided_ms).await.into();
            ((topic, index), outcome)
        });
        join_all(writes).await
    }

    async fn write_remote(
        &self,
        leader: i32,
        end: &TxnEnd,
        decided_ms: i64,
        partitions: Vec<TopicPartition>,
    ) -> Vec<(TopicPartition, Outcome)> {
        let request = WriteTxnMarkersRequest { markers: vec![marker(end, &partitions)], decided_ms };
        let ids: Vec<_> = {
            let image = self.coordinator.placement.images.borrow().clone();
            partitions.iter().filter_map(|(name, index)| Some((image.topics.any_by_name(name)?.id, *index))).collect()
        };
        let response = self.coordinator.parts.inter_broker.send_for(leader, &ids, &request, VERSION).await;
        let response =
            response.inspect_err(|error| tracing::debug!(leader, %error, "WriteTxnMarkers request failed; retrying"));
        let codes = response.map(codes).unwrap_or_default();
        let outcome = |partition: &TopicPartition| codes.get(partition).map_or(Outcome::Retry, |code| (*code).into());
        partitions.into_iter().map(|partition| (partition.clone(), outcome(&partition))).collect()
    }
}

fn marker(end: &TxnEnd, partitions: &[TopicPartition]) -> WritableTxnMarker {
    let topics = by_topic(partitions)
        .into_iter()
        .map(|(name, indexes)| WritableTxnMarkerTopic { name: name.clone(), partition_indexes: indexes });
    WritableTxnMarker {
        producer_id: end.producer.id,
        producer_epoch: end.producer.epoch,
        transaction_result: end.committed,
        topics: topics.collect(),
        coordinator_epoch: end.coordinator_epoch,
        transaction_version: if end.has_later_epoch { 2 } else { 0 },
    }
}

fn codes(response: WriteTxnMarkersResponse) -> BTreeMap<TopicPartition, i16> {
    let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
    let codes = topics.flat_map(|topic| {
        let name = topic.name;
        topic.partitions.into_iter().map(move |entry| ((name.clone(), entry.partition_index), entry.error_code))
    });
    codes.collect()
}
