//! Sends a queue's requests to the leaders of its partitions, and retries while they change.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use goatq_api::relay::User;
use goatq_config::partitioner::partition_of_key;
use goatq_metadata::image::TopicImage;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{
    BatchBuilder, BatchOptions, Compression, Limits, NewRecord, RecordView, memory_limit, split,
};
use goatq_rpc::queue_messages::{
    CHANGE, COUNT, LockAction, LockChange, QueueMessagesRequest, QueueMessagesResponse, RECEIVE, ReceiveTerms, VERSION,
    WAIT,
};
use goatq_runtime::resources::Resource;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::call::{Call, retrying, send_for, single};
use crate::error::{Error, INTERNAL, Result, UNAVAILABLE, check, no_queue};
use crate::http::MEMORY_TIMEOUT;
use crate::queue::Queue;
use crate::receipt::Receipt;
use crate::record::Outgoing;

/// The first version that names a topic by its id.
const PRODUCE_VERSION: i16 = 13;
const PRODUCE_TIMEOUT_MS: i32 = 10_000;
/// What a receive reserves at first while memory is short.
const MIN_RESERVED_BYTES: usize = 32 << 10;

fn no_leader(queue: &Queue) -> Error {
    UNAVAILABLE.because(format!("A partition of queue {} has no leader; see `goatq cluster doctor`.", queue.name))
}

pub(crate) fn leader_of(topic: &TopicImage, partition: i32) -> Option<i32> {
    topic.partition(partition).filter(|state| state.has_leader()).map(|state| state.leader)
}

/// Returns the partitions that have a leader, with that leader, beginning at one that `turn` selects.
fn led(topic: &TopicImage, turn: u32) -> impl Iterator<Item = (i32, i32)> {
    let (count, first) =
        (topic.partition_count(), (turn % topic.partition_count().unsigned_abs().max(1)).cast_signed());
    (first..count).chain(0..first).filter_map(|partition| Some((partition, leader_of(topic, partition)?)))
}

pub(crate) fn request(operation: i8, queue: &Queue, partitions: Vec<i32>) -> QueueMessagesRequest {
    let group = queue.name.clone();
    let topic_id = queue.topic_id;
    QueueMessagesRequest { operation, group, topic_id, partitions, ..Default::default() }
}

pub(crate) async fn ask(user: &User, leader: i32, request: &QueueMessagesRequest) -> Result<QueueMessagesResponse> {
    let partition = match (request.operation, request.partitions.first()) {
        (WAIT, _) | (_, None) => None,
        (_, Some(index)) => Some((request.topic_id, *index)),
    };
    let response = send_for(user, Some(leader), partition, request, VERSION).await?;
    check(response.error_code, response.error_message.as_deref()).map(|()| response)
}

/// Splits items by partition, and returns the results in the items' order.
async fn per_partition<P: Ord, T, R, F: Future<Output = Vec<R>>>(
    items: impl Iterator<Item = (P, T)>,
    apply: impl Fn(P, Vec<T>) -> F,
) -> Vec<R> {
    let mut groups: BTreeMap<P, (Vec<usize>, Vec<T>)> = BTreeMap::new();
    for (index, (partition, item)) in items.enumerate() {
        let (indexes, items) = groups.entry(partition).or_default();
        indexes.push(index);
        items.push(item);
    }
    let (indexes, calls): (Vec<_>, Vec<_>) =
        groups.into_iter().map(|(partition, (indexes, items))| (indexes, apply(partition, items))).unzip();
    let mut results: Vec<_> = indexes.into_iter().flatten().zip(join_all(calls).await.into_iter().flatten()).collect();
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

impl Call {
    /// Returns the queue's topic as it is now.
    fn topic(&self, queue: &Queue) -> Result<Arc<TopicImage>> {
        self.sqs.queue(&queue.name).ok_or_else(no_queue)?;
        self.sqs.node.image().topics.by_id(&queue.topic_id).cloned().ok_or_else(no_queue)
    }

    /// Returns the leaders with their partitions. Each call begins at another partition.
    pub(crate) fn leaders(&self, queue: &Queue) -> Result<Vec<(i32, Vec<i32>)>> {
        let mut leaders: Vec<(i32, Vec<i32>)> = Vec::new();
        for (partition, leader) in led(&*self.topic(queue)?, self.turn()) {
            match leaders.iter_mut().find(|(known, _)| *known == leader) {
                Some((_, partitions)) => partitions.push(partition),
                None => leaders.push((leader, vec![partition])),
            }
        }
        Ok(leaders)
    }

    fn turn(&self) -> u32 {
        u32::from_le_bytes(self.sqs.random())
    }

    /// Appends records, and returns the offset of each. Those with an order go to their key's partition.
    pub(crate) async fn append(&self, queue: &Queue, records: &[Outgoing]) -> Result<Vec<Result<i64>>> {
        let count = self.topic(queue)?.partitions.len();
        let partition = |record: &Outgoing| {
            record.key.as_ref().filter(|_| queue.group.key_order).map(|key| partition_of_key(key, count))
        };
        let placed: Vec<_> = records.iter().map(|record| (partition(record), record)).collect();
        let offsets = per_partition(placed.into_iter(), |partition, records: Vec<&Outgoing>| async move {
            let first = retrying(|| self.produce(queue, partition, &records)).await;
            (0..records.len() as i64).map(|delta| first.clone().map(|first| first + delta)).collect()
        });
        Ok(offsets.await)
    }

    /// Appends one batch to a partition, or to any that has a leader. Returns its first offset.
    async fn produce(&self, queue: &Queue, partition: Option<i32>, records: &[&Outgoing]) -> Result<i64> {
        let topic = self.topic(queue)?;
        let target = match partition {
            Some(partition) => leader_of(&topic, partition).map(|leader| (partition, leader)),
            None => led(&topic, self.turn()).next(),
        };
        let (index, leader) = target.ok_or_else(|| no_leader(queue))?;
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let timestamp = self.now_ms();
        let built = records.iter().try_for_each(|Outgoing { key, value, headers }| {
            builder.push(NewRecord { timestamp, key: key.as_deref(), value: Some(value), headers })
        });
        let batch = built.and_then(|()| builder.build()).map_err(|error| INTERNAL.because(error.to_string()))?;
        let partition_data = vec![PartitionProduceData { index, records: Some(batch.into()) }];
        let topic_data = vec![TopicProduceData { topic_id: topic.id, partition_data, ..Default::default() }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data };
        let response = send_for(&self.user, Some(leader), Some((topic.id, index)), &request, PRODUCE_VERSION).await?;
        let result = single(single(response.responses)?.partition_responses)?;
        let reason = result.record_errors.first().and_then(|error| error.batch_index_error_message.as_deref());
        check(result.error_code, reason.or(result.error_message.as_deref())).map(|()| result.base_offset)
    }

    /// Reserves memory, then locks and returns records. Their batches keep the memory.
    ///
    /// Only the leader knows the records' size. While the pool is half empty, a receive reserves a full response.
    /// Otherwise it reserves little, and waits for more if the leader says that the next record needs it.
    pub(crate) async fn take(&self, queue: &Queue, terms: &ReceiveTerms) -> Result<QueueMessagesResponse> {
        let pool = self.sqs.pool(Resource::Responses);
        let holder = self.holder();
        let full_bytes = usize::try_from(terms.max_bytes).unwrap_or(0).min(pool.limit() / 4);
        // A repeated receive must return all the records of the first.
        let reserves_all = terms.is_repeatable || pool.has_plenty(full_bytes);
        let mut bytes = if reserves_all { full_bytes } else { full_bytes.min(MIN_RESERVED_BYTES) };
        loop {
            let leased = timeout(MEMORY_TIMEOUT, pool.lease(&holder, bytes)).await;
            let mut lease = leased.map_err(|_| self.sqs.refuse(Resource::Responses, bytes))?;
            let terms = ReceiveTerms { max_bytes: i32::try_from(bytes).unwrap_or(i32::MAX), ..terms.clone() };
            let mut taken = self.take_reserved(queue, &terms).await?;
            if taken.needed_bytes <= terms.max_bytes {
                lease.resize(taken.batches.len());
                taken.batches = lease.attach(taken.batches);
                return Ok(taken);
            }
            bytes = taken.needed_bytes.unsigned_abs() as usize;
        }
    }

    /// Returns the response of the first leader that has records. Fails only if no leader responds. A broker that
    /// stops does not wait for one, and finds no records.
    async fn take_reserved(&self, queue: &Queue, terms: &ReceiveTerms) -> Result<QueueMessagesResponse> {
        retrying(|| async {
            let mut result = Err(no_leader(queue));
            for (leader, partitions) in self.leaders(queue)? {
                let request = QueueMessagesRequest {
                    terms: terms.clone(),
                    is_reserved: true,
                    ..request(RECEIVE, queue, partitions)
                };
                match self.take_from(leader, request).await {
                    Ok(response) if !response.delivered.is_empty() || response.needed_bytes > 0 => return Ok(response),
                    other if result.is_err() => result = other,
                    _ => {}
                }
            }
            match result {
                Err(error) if error.kind == UNAVAILABLE && self.sqs.node.fetch.stopping.is_cancelled() => {
                    Ok(QueueMessagesResponse::default())
                }
                result => result,
            }
        })
        .await
    }

    /// If the client leaves meanwhile, its records are available again and count no delivery. A local leader sees to
    /// that when this future is dropped.
    async fn take_from(&self, leader: i32, request: QueueMessagesRequest) -> Result<QueueMessagesResponse> {
        if leader == self.sqs.node.id {
            return ask(&self.user, leader, &request).await;
        }
        let call = self.clone();
        let (sender, received) = oneshot::channel();
        self.sqs.spawn(async move {
            let Err(Ok(unsent)) = sender.send(ask(&call.user, leader, &request).await) else { return };
            // A client that has named its attempt comes back for these records.
            if !request.terms.is_repeatable
                && let Some(queue) = call.sqs.queue(&request.group)
            {
                let receipt = |offset| Receipt { partition: unsent.partition, offset, holder: request.terms.holder };
                let changes = unsent.delivered.iter().map(|it| (receipt(it.offset), LockAction::Revoke)).collect();
                // This follows a change of leader. After a failure, the locks end at their deadline.
                Box::pin(call.change(&queue, changes)).await;
            }
        });
        received.await.unwrap_or_else(|_| Err(UNAVAILABLE.because("The broker is stopping.")))
    }

    /// Changes the lock of each receipt, and returns the outcomes.
    pub(crate) async fn change(&self, queue: &Queue, changes: Vec<(Receipt, LockAction)>) -> Vec<Result<i8>> {
        let changes: Vec<_> = changes
            .into_iter()
            .map(|(Receipt { partition, offset, holder }, action)| {
                (partition, LockChange { offset, holder, lock_ms: action.lock_ms() })
            })
            .collect();
        per_partition(changes.into_iter(), |partition, changes| async move {
            let request = QueueMessagesRequest { changes, ..request(CHANGE, queue, vec![partition]) };
            let response = retrying(|| async {
                let leader = leader_of(&*self.topic(queue)?, partition).ok_or_else(|| no_leader(queue))?;
                ask(&self.user, leader, &request).await
            });
            match response.await {
                Ok(response) => response.outcomes.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error); request.changes.len()],
            }
        })
        .await
    }

    /// Applies an operation to every partition.
    pub(crate) async fn ask_all(&self, operation: i8, queue: &Queue) -> Result<Vec<QueueMessagesResponse>> {
        retrying(|| async {
            let leaders = self.leaders(queue)?;
            if leaders.iter().map(|(_, partitions)| partitions.len()).sum::<usize>()
                < self.topic(queue)?.partitions.len()
            {
                return Err(no_leader(queue));
            }
            let asked = leaders.into_iter().map(|(leader, partitions)| async move {
                ask(&self.user, leader, &request(operation, queue, partitions)).await
            });
            try_join_all(asked).await
        })
        .await
    }

    /// Returns the numbers of visible, hidden and delayed messages.
    pub(crate) async fn count(&self, queue: &Queue) -> Result<[i64; 3]> {
        let counts = self.ask_all(COUNT, queue).await?;
        let total = |figure: fn(&QueueMessagesResponse) -> i64| counts.iter().map(figure).sum();
        Ok([total(|it| it.visible), total(|it| it.in_flight), total(|it| it.delayed)])
    }

    /// Returns the delivered records of a response, in order.
    pub(crate) async fn decode(&self, response: &QueueMessagesResponse) -> Result<Vec<RecordView>> {
        let undecodable =
            |error: &dyn std::fmt::Display| INTERNAL.because(format!("A stored batch is invalid: {error}."));
        let batches = split(&response.batches).collect::<Result<Vec<_>, _>>().map_err(|error| undecodable(&error))?;
        let is_cheap = batches.iter().all(|batch| matches!(batch.header().compression(), Ok(Compression::None)));
        let wanted: Vec<_> = response.delivered.iter().map(|it| it.offset).collect();
        let decode = move || {
            let records = batches.iter().flat_map(|batch| batch.views(Limits::default(), memory_limit(batch.size())));
            records.filter(|record| record.as_ref().map_or(true, |it| wanted.contains(&it.offset))).collect()
        };
        let records: Result<Vec<_>, _> = if is_cheap {
            decode()
        } else {
            let _slot = self.sqs.node.decompression_lock.0.acquire().await;
            self.sqs.node.offload.run(decode).await
        };
        let records = records.map_err(|error| undecodable(&error))?;
        if records.len() == response.delivered.len() { Ok(records) } else { Err(undecodable(&"it lacks a record")) }
    }
}
