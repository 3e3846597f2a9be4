//! An idempotent producer for one topic, with `acks=all` and the Java client's key partitioner.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use goatq_config::partitioner::partition_of_key;
use goatq_config::queue::headers::MESSAGE_ID;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::produce::{PartitionProduceData, PartitionProduceResponse, TopicProduceData};
use goatq_protocol::message::{InitProducerIdRequest, ProduceRequest};
use goatq_protocol::record::{self, BatchBuilder, BatchOptions, BuildError, Compression, RecordHeader, add_sequence};
use serde::Serialize;

use super::error::{check_partition, on_topic};
use super::schemas::codec::Part;
use super::topics::Topic;
use super::{Admin, AdminError, ErrorKind, Result, TIMEOUT_MS, Target, check, single};

/// Records without a key go to one partition until it has received this much.
const STICKY_BYTES: usize = 16 << 10;

#[derive(Debug, Clone, Default)]
pub struct NewRecord {
    pub partition: Option<i32>,
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl NewRecord {
    pub fn part_mut(&mut self, part: Part) -> &mut Option<Bytes> {
        match part {
            Part::Key => &mut self.key,
            Part::Value => &mut self.value,
        }
    }
}

/// A record in the JSON of the commands and the console. `P` has the forms of a key or value.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordInput<P> {
    pub partition: Option<i32>,
    pub timestamp: Option<i64>,
    pub key: Option<P>,
    pub value: Option<P>,
    #[serde(default = "Vec::new")]
    pub headers: Vec<Header<P>>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header<P> {
    pub key: String,
    pub value: Option<P>,
}

#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Produced {
    pub partition: i32,
    pub offset: i64,
}

pub struct Producer<'a> {
    admin: &'a Admin,
    topic: Topic,
    id: i64,
    epoch: i16,
    sequences: BTreeMap<i32, i32>,
    keyless_bytes: usize,
    pub compression: Compression,
    /// Whether a record that is too large for the topic is sent again compressed.
    pub(crate) compresses: bool,
    /// Whether the records that the broker names as invalid are left out, so that the others are written.
    pub(crate) skips_invalid: bool,
    /// The indexes of the records that the last call of [`Self::send`] left out, with the reasons.
    pub(crate) skipped: BTreeMap<usize, String>,
    refused: Option<usize>,
    /// Where each record of the last call of [`Self::send`] is known to be.
    written: Vec<Option<Produced>>,
}

/// The unacknowledged records of one partition, as indexes into the caller's records.
#[derive(Default)]
struct Queue {
    indexes: Vec<usize>,
    /// The number of records in the next batch. A retry must repeat a batch exactly for the leader to recognize it.
    batch_length: usize,
    compression: Compression,
}

fn message_id(record: &NewRecord) -> Option<&Bytes> {
    record.headers.iter().rfind(|(name, _)| name == MESSAGE_ID)?.1.as_ref()
}

fn denial(topic: &str, operation: &'static str) -> AdminError {
    on_topic(operation)(ErrorCode::TopicAuthorizationFailed.into()).about(format_args!("topic {topic}"))
}

impl Admin {
    /// Creates a producer. With `auto_create`, the broker creates a missing topic if its configuration allows that.
    pub async fn producer(&self, topic: &str, auto_create: bool) -> Result<Producer<'_>> {
        let names = [topic.to_owned()];
        let topic = match self.retrying(|| async { single(self.metadata(Some(&names), auto_create).await?)? }).await {
            Err(error) if error.code == Some(ErrorCode::TopicAuthorizationFailed) => {
                // Only a user who may describe the topic learns that it is missing.
                if auto_create && self.topic(topic).await.is_err_and(|error| error.kind == ErrorKind::NotFound) {
                    return Err(denial(topic, "Create"));
                }
                return Err(error.also_needing("Write"));
            }
            topic => topic?,
        };
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let assigned = self.call(Target::Any, &request, 4, |response| {
            // The broker refuses a producer id to a user who may write to no topic.
            if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                return Err(denial(&topic.name, "Write"));
            }
            check(response.error_code, None).map(|()| (response.producer_id, response.producer_epoch))
        });
        let (id, epoch) = assigned.await?;
        Ok(Producer {
            admin: self,
            topic,
            id,
            epoch,
            sequences: BTreeMap::new(),
            keyless_bytes: 0,
            compression: Compression::None,
            compresses: false,
            skips_invalid: false,
            skipped: BTreeMap::new(),
            refused: None,
            written: Vec::new(),
        })
    }
}

impl Producer<'_> {
    /// Writes the records and returns where each went. After an error, [some may have been written](Self::written), and
    /// the producer must not be used again. The caller bounds the size of `records`.
    pub async fn send(&mut self, records: &[NewRecord]) -> Result<Vec<Produced>> {
        self.skipped.clear();
        self.written = vec![None; records.len()];
        let mut queues: BTreeMap<i32, Queue> = BTreeMap::new();
        for (index, record) in records.iter().enumerate() {
            let queue = queues.entry(self.partition_for(record)?).or_default();
            queue.compression = self.compression;
            queue.indexes.push(index);
            queue.batch_length += 1;
        }
        let mut backoff = self.admin.backoff();
        while !queues.is_empty() {
            let mut failure = None;
            for result in self.send_batches(records, &queues, &mut failure).await? {
                let Some(queue) = queues.get_mut(&result.index) else { continue };
                if let Err(error) = self.complete(queue, &result) {
                    failure = Some(error);
                }
            }
            queues.retain(|_, queue| !queue.indexes.is_empty());
            if let Some(error) = failure {
                backoff.after(error).await?;
                self.topic = self.admin.topic(&self.topic.name).await?;
            }
        }
        Ok(self.written.iter().map(|produced| produced.unwrap_or_default()).collect())
    }

    /// After [`Self::send`] has failed, returns where each acknowledged record went.
    pub fn written(&self) -> &[Option<Produced>] {
        &self.written
    }

    /// After [`Self::send`] has failed with `error`, returns the index of the record that the broker blames.
    pub fn refused_record(&self, error: &AdminError) -> Option<usize> {
        self.refused.filter(|_| error.code == Some(ErrorCode::InvalidRecord))
    }

    fn partition_for(&mut self, record: &NewRecord) -> Result<i32> {
        let partitions = &self.topic.partitions;
        let count = partitions.len().max(1);
        match (record.partition, &record.key) {
            (Some(index), _) => self.topic.partition(index).map(|_| index),
            (None, Some(key)) => Ok(partition_of_key(key, count)),
            // A queue drops a repeated message id only within a partition.
            (None, None) if let Some(id) = message_id(record) => Ok(partition_of_key(id, count)),
            (None, None) => {
                let first = (self.id as usize).wrapping_add(self.keyless_bytes / STICKY_BYTES) % count;
                self.keyless_bytes += record.value.as_ref().map_or(0, Bytes::len);
                let mut candidates = partitions[first..].iter().chain(partitions);
                Ok(candidates.find(|partition| partition.leader.is_some()).map_or(0, |partition| partition.partition))
            }
        }
    }

    /// Sends the next batch of every queue, in one request per leader.
    async fn send_batches(
        &self,
        records: &[NewRecord],
        queues: &BTreeMap<i32, Queue>,
        failure: &mut Option<AdminError>,
    ) -> Result<Vec<PartitionProduceResponse>> {
        let mut leaders: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (&index, queue) in queues {
            let batch = self.batch(index, queue, records);
            let records = Some(batch.map_err(|error| AdminError::new(ErrorKind::Invalid, error.to_string()))?.into());
            match self.topic.leader(index) {
                Ok(leader) => leaders.entry(leader).or_default().push(PartitionProduceData { index, records }),
                Err(error) => *failure = Some(error),
            }
        }
        let requests = leaders.into_iter().map(|(leader, partition_data)| async move {
            let name = self.topic.name.as_str().into();
            let topic_data = vec![TopicProduceData { name, partition_data, ..Default::default() }];
            let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
            single(self.admin.send(Target::Broker(leader), &request, 9).await?.responses)
        });
        let mut results = Vec::new();
        for response in join_all(requests).await {
            match response {
                Ok(topic) => results.extend(topic.partition_responses),
                Err(error) => *failure = Some(error),
            }
        }
        Ok(results)
    }

    fn batch(&self, partition: i32, queue: &Queue, records: &[NewRecord]) -> Result<Bytes, BuildError> {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression: queue.compression,
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: self.sequences.get(&partition).copied().unwrap_or(0),
            ..Default::default()
        });
        for &index in &queue.indexes[..queue.batch_length] {
            let NewRecord { timestamp, key, value, headers, .. } = &records[index];
            let headers = headers.iter().cloned().map(|(key, value)| RecordHeader { key: key.into(), value });
            let key = key.as_deref();
            let value = value.as_deref();
            let headers = &headers.collect::<Vec<_>>();
            builder.push(record::NewRecord { timestamp: *timestamp, key, value, headers })?;
        }
        builder.build()
    }

    /// Removes the records that a refusal names from their queue. Returns whether there were any.
    fn skip_blamed(&mut self, queue: &mut Queue, result: &PartitionProduceResponse) -> bool {
        let before = queue.indexes.len();
        self.skipped.extend(result.record_errors.iter().filter_map(|error| {
            let index = *queue.indexes.get(usize::try_from(error.batch_index).ok()?)?;
            Some((index, error.batch_index_error_message.as_deref().unwrap_or("it is invalid").to_owned()))
        }));
        queue.indexes.retain(|index| !self.skipped.contains_key(index));
        queue.batch_length = queue.batch_length.min(queue.indexes.len());
        queue.indexes.len() < before
    }

    /// Removes an acknowledged batch from its queue, or halves or compresses a batch that is too large for the topic.
    fn complete(&mut self, queue: &mut Queue, result: &PartitionProduceResponse) -> Result<()> {
        let code = ErrorCode::from_code(result.error_code);
        let is_too_large = matches!(code, Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge));
        if is_too_large && queue.batch_length > 1 {
            queue.batch_length /= 2;
            return Ok(());
        } else if is_too_large && self.compresses && queue.compression == Compression::None {
            queue.compression = Compression::Zstd;
            return Ok(());
        }
        let blamed = result.record_errors.first();
        if code == Some(ErrorCode::InvalidRecord) {
            if self.skips_invalid && self.skip_blamed(queue, result) {
                return Ok(());
            }
            self.refused =
                blamed.and_then(|error| queue.indexes.get(usize::try_from(error.batch_index).ok()?).copied());
        }
        let reason = blamed.and_then(|error| error.batch_index_error_message.as_deref());
        check_partition(&self.topic.name, result.index, result.error_code, reason.or(result.error_message.as_deref()))
            .map_err(on_topic("Write"))?;
        for (index, delta) in queue.indexes.drain(..queue.batch_length).zip(0..) {
            self.written[index] =
                Some(Produced { partition: result.index, offset: result.base_offset.saturating_add(delta) });
        }
        let sequence = self.sequences.entry(result.index).or_default();
        *sequence = add_sequence(*sequence, queue.batch_length as i32);
        queue.batch_length = queue.batch_length.min(queue.indexes.len());
        Ok(())
    }
}
