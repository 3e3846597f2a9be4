//! Delivers commit and abort markers to every partition of a prepared transaction.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::TxnCoordinator;
use super::markers::MarkerError;
use super::request::{Ending, TxnRequest, TxnResponse};
use super::state::{TopicPartition, by_topic};
use crate::backoff::ExponentialBackoff;
use crate::coordinator::runtime::shard::CallError;
use crate::partition::TxnEnd;

/// WriteTxnMarkers version used between brokers.
const VERSION: i16 = 2;
/// Initial backoff before retrying markers. It doubles up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Maximum transactions per shard with markers in flight.
const UNDER_WAY: usize = 10_000;

/// Sends the markers for one shard during one leader epoch.
pub(super) struct Courier {
    pub(super) coordinator: Arc<TxnCoordinator>,
    pub(super) partition: i32,
    pub(super) epoch: i32,
}

/// This node no longer leads the shard in this epoch. The new leader sends the remaining markers.
struct Over;

/// The result of writing one marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Written,
    /// The partition has seen a newer producer epoch, so the marker is obsolete.
    Past,
    /// Retry on the partition's current leader.
    Again,
    /// A newer coordinator has taken over the transaction.
    Fenced,
}

impl From<Result<(), MarkerError>> for Outcome {
    fn from(result: Result<(), MarkerError>) -> Self {
        match result {
            Ok(()) => Self::Written,
            Err(MarkerError::ProducerFenced) => Self::Past,
            Err(MarkerError::NotLeader | MarkerError::Storage | MarkerError::TimedOut) => Self::Again,
            Err(MarkerError::CoordinatorFenced) => Self::Fenced,
        }
    }
}

impl From<i16> for Outcome {
    fn from(code: i16) -> Self {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => Self::Written,
            Some(ErrorCode::InvalidProducerEpoch) => Self::Past,
            Some(ErrorCode::TransactionCoordinatorFenced) => Self::Fenced,
            _ => Self::Again,
        }
    }
}

impl Courier {
    /// Runs until the shard's leader or leader epoch changes.
    pub(super) async fn run(self) {
        let mut under_way = FuturesUnordered::new();
        let mut after = 0;
        loop {
            let mut next = pin!(self.next(after).fuse());
            let endings = loop {
                tokio::select! {
                    endings = &mut next, if under_way.len() < UNDER_WAY => break endings,
                    Some(delivered) = under_way.next() => if let Err(Over) = delivered { return },
                }
            };
            let Ok(endings) = endings else { return };
            after = endings.last().map_or(after, |ending| ending.number);
            under_way.extend(endings.into_iter().map(|ending| self.deliver(ending)));
        }
    }

    /// Waits for prepared transactions with a sequence number above `after`.
    async fn next(&self, after: u64) -> Result<Vec<Ending>, Over> {
        loop {
            let request = TxnRequest::NextEndings { epoch: self.epoch, after };
            match self.coordinator.runtime.call(self.partition, request).await {
                Ok(TxnResponse::Endings(endings)) if !endings.is_empty() => return Ok(endings),
                Ok(_) | Err(CallError::NotCoordinator) => return Err(Over),
                Err(CallError::Loading | CallError::Overloaded | CallError::Write(_)) => {
                    tokio::time::sleep(FIRST_PAUSE).await;
                }
            }
        }
    }

    /// Writes all of a transaction's markers, then tells the shard to complete it.
    async fn deliver(&self, Ending { number, id, end, mut partitions }: Ending) -> Result<(), Over> {
        let mut backoff = ExponentialBackoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let Some(left) = self.write(&end, partitions).await else {
                tracing::warn!(
                    transactional_id = &*id,
                    "transaction coordinator fenced; leaving the remaining markers to the new coordinator"
                );
                return Ok(());
            };
            partitions = left;
            if partitions.is_empty() {
                break;
            }
            let pause = backoff.next_delay();
            if pause >= LONGEST_PAUSE {
                tracing::warn!(
                    transactional_id = &*id,
                    ?partitions,
                    "failed to write transaction markers to some partitions; retrying"
                );
            }
            tokio::time::sleep(pause).await;
        }
        loop {
            let request = TxnRequest::Ended { id: id.clone(), number };
            match self.coordinator.runtime.call(self.partition, request).await {
                Ok(_) => break,
                Err(CallError::NotCoordinator) => return Err(Over),
                Err(_) => tokio::time::sleep(LONGEST_PAUSE).await,
            }
        }
        self.coordinator.ended.send_modify(|ended| *ended += 1);
        Ok(())
    }

    /// Writes a marker to each partition, skipping deleted ones. Returns the partitions to retry, or `None` if this
    /// coordinator is fenced.
    async fn write(&self, end: &TxnEnd, partitions: Vec<TopicPartition>) -> Option<Vec<TopicPartition>> {
        let mut left = Vec::new();
        let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        let image = self.coordinator.placement.images.borrow().clone();
        for partition in partitions {
            let leader = image.topics.by_name(&partition.0).and_then(|topic| topic.partition(partition.1));
            match leader.map(|partition| partition.leader) {
                Some(leader) if leader >= 0 => by_leader.entry(leader).or_default().push(partition),
                Some(_) => left.push(partition),
                None => {}
            }
        }
        let writes = by_leader.into_iter().map(async |(leader, partitions)| {
            if leader == self.coordinator.placement.node_id {
                self.write_here(end, partitions).await
            } else {
                self.write_there(leader, end, partitions).await
            }
        });
        for (partition, outcome) in join_all(writes).await.into_iter().flatten() {
            match outcome {
                Outcome::Written => {}
                Outcome::Past => {
                    tracing::warn!(
                        ?end,
                        ?partition,
                        "transaction marker rejected because the partition has a newer producer epoch; skipping it"
                    )
                }
                Outcome::Again => left.push(partition),
                Outcome::Fenced => return None,
            }
        }
        Some(left)
    }

    async fn write_here(&self, end: &TxnEnd, partitions: Vec<TopicPartition>) -> Vec<(TopicPartition, Outcome)> {
        let markers = &self.coordinator.parts.markers;
        let writes = partitions.into_iter().map(async |(topic, index)| {
            let outcome = markers.write(&topic, index, end).await.into();
            ((topic, index), outcome)
        });
        join_all(writes).await
    }

    async fn write_there(
        &self,
        leader: i32,
        end: &TxnEnd,
        partitions: Vec<TopicPartition>,
    ) -> Vec<(TopicPartition, Outcome)> {
        let request = WriteTxnMarkersRequest { markers: vec![marker(end, &partitions)] };
        let answer = self.coordinator.parts.colleagues.ask(leader, &request, VERSION).await;
        let answer =
            answer.inspect_err(|error| tracing::debug!(leader, %error, "WriteTxnMarkers request failed; retrying"));
        let codes = answer.map(codes).unwrap_or_default();
        let outcome = |partition: &TopicPartition| codes.get(partition).map_or(Outcome::Again, |code| (*code).into());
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
        topic.partitions.into_iter().map(move |one| ((name.clone(), one.partition_index), one.error_code))
    });
    codes.collect()
}
