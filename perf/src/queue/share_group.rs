//! A share group (KIP-932) on a topic with one partition. Each ShareFetch accepts the records of the one before.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::message::share_acknowledge::AcknowledgementBatch;
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic};
use goatq_protocol::message::{
    IncrementalAlterConfigsRequest, ProduceRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use goatq_protocol::record::{BatchBuilder, BatchError, BatchOptions, Limits, NewRecord, RecordHeader, split};

use crate::args::{QueueArgs, QueueKind};
use crate::clock::{Clock, wall_ms};
use crate::cluster::{self, Partition, TopicSpec};
use crate::group::{GROUP_TIMEOUT, RETRY_BACKOFF, coordinator, member_id};
use crate::queue::client::{Consumer, MAX_WAIT, Message, PREFETCH, Publisher, Queue};
use crate::wire::{Connection, check};

const GROUP_RESOURCE: i8 = 32;
const QUEUE_CONFIGS: [(&str, &str); 2] =
    [("share.isolation.level", "read_committed"), ("queue.retry.backoff.ms", "1000")];
const ACCEPT: i8 = 1;
/// The default of the Java client's `fetch.max.bytes`.
const FETCH_MAX_BYTES: i32 = 50 << 20;

/// The group has the name of its topic.
pub(super) struct ShareGroup {
    partition: Partition,
    coordinator: String,
}

struct Producer {
    partition: Partition,
    leader: Connection,
}

struct Member {
    partition: Partition,
    leader: Connection,
    coordinator: Connection,
    heartbeat: ShareGroupHeartbeatRequest,
    clock: Clock,
    next_heartbeat: Duration,
    session_epoch: i32,
    acknowledgements: Vec<AcknowledgementBatch>,
}

impl Queue for ShareGroup {
    async fn create(name: &str, args: &QueueArgs) -> Result<Self> {
        let bootstrap = &args.run.bootstrap;
        let topics = [name.to_owned()];
        let is_queue = args.kind == QueueKind::Queue;
        let configs =
            [("share.auto.offset.reset", "earliest")].into_iter().chain(QUEUE_CONFIGS.into_iter().filter(|_| is_queue));
        let configs = configs
            .map(|(name, value)| AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() })
            .collect();
        let group = AlterConfigsResource { resource_type: GROUP_RESOURCE, resource_name: name.into(), configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![group], validate_only: false };
        for response in Connection::open(bootstrap).await?.call(&request).await?.responses {
            check(response.error_code).context("setting the group configs")?;
        }
        let configs = (is_queue || args.delay.is_some())
            .then(|| ("queue.enable".to_owned(), "true".to_owned()))
            .into_iter()
            .collect();
        cluster::create(bootstrap, &topics, &TopicSpec { partitions: 1, replication_factor: -1, configs }).await?;
        let partition = cluster::partitions(bootstrap, &topics).await?.remove(0);
        Ok(Self { coordinator: coordinator(bootstrap, &partition.topic).await?, partition })
    }

    async fn publisher(&self) -> Result<impl Publisher> {
        Ok(Producer { partition: self.partition.clone(), leader: Connection::open(&self.partition.leader).await? })
    }

    async fn consumer(&self, index: usize) -> Result<impl Consumer> {
        let mut member = Member {
            partition: self.partition.clone(),
            leader: Connection::open(&self.partition.leader).await?,
            coordinator: Connection::open(&self.coordinator).await?,
            heartbeat: ShareGroupHeartbeatRequest {
                group_id: self.partition.topic.clone(),
                member_id: member_id(index),
                subscribed_topic_names: Some(vec![self.partition.topic.clone()]),
                ..Default::default()
            },
            clock: Clock::start(),
            next_heartbeat: Duration::ZERO,
            session_epoch: 0,
            acknowledgements: Vec::new(),
        };
        while !member.send_heartbeat().await? {
            ensure!(member.clock.now() < GROUP_TIMEOUT, "timed out waiting for the share group's assignment");
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        Ok(member)
    }

    async fn delete(&self) -> Result<()> {
        cluster::delete(&self.partition.leader, &[self.partition.topic.to_string()]).await
    }
}

impl Publisher for Producer {
    async fn publish(&mut self, messages: Vec<Message>) -> Result<()> {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let timestamp = wall_ms();
        for Message { value, deliver_at_ms } in messages {
            let header = deliver_at_ms
                .map(|ms| RecordHeader { key: "goatq-deliver-at".into(), value: Some(ms.to_string().into()) });
            builder.push(NewRecord { timestamp, key: None, value: Some(&value), headers: header.as_slice() })?;
        }
        let records = Some(builder.build_batch()?.to_chunks().into_iter().collect());
        let Partition { topic, topic_id, index, .. } = &self.partition;
        let partition_data = vec![PartitionProduceData { index: *index, records }];
        let topic_data = vec![TopicProduceData { topic_id: *topic_id, name: topic.clone(), partition_data }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data };
        let response = self.leader.call(&request).await?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        partitions.try_for_each(|partition| check(partition.error_code).context("Produce"))
    }
}

impl Member {
    /// Returns whether the response assigns the partition.
    async fn send_heartbeat(&mut self) -> Result<bool> {
        let response = self.coordinator.call(&self.heartbeat).await?;
        check(response.error_code).context("ShareGroupHeartbeat")?;
        self.heartbeat.member_epoch = response.member_epoch;
        self.next_heartbeat = self.clock.now() + Duration::from_millis(response.heartbeat_interval_ms.try_into()?);
        Ok(response.assignment.iter().flat_map(|new| &new.topic_partitions).any(|topic| !topic.partitions.is_empty()))
    }

    fn next_request(&mut self) -> ShareFetchRequest {
        let acknowledgement_batches = std::mem::take(&mut self.acknowledgements);
        let partitions = vec![ShareFetchPartition { partition_index: self.partition.index, acknowledgement_batches }];
        let share_session_epoch = self.session_epoch;
        self.session_epoch = self.session_epoch.checked_add(1).unwrap_or(1);
        ShareFetchRequest {
            group_id: Some(self.heartbeat.group_id.clone()),
            member_id: Some(self.heartbeat.member_id.clone()),
            share_session_epoch,
            max_wait_ms: MAX_WAIT.as_millis() as i32,
            min_bytes: 1,
            max_bytes: FETCH_MAX_BYTES,
            max_records: PREFETCH.into(),
            batch_size: PREFETCH.into(),
            topics: vec![ShareFetchTopic { topic_id: self.partition.topic_id, partitions }],
            ..Default::default()
        }
    }
}

impl Consumer for Member {
    async fn receive(&mut self) -> Result<Vec<Bytes>> {
        if self.clock.now() >= self.next_heartbeat {
            self.send_heartbeat().await?;
        }
        let request = self.next_request();
        let response = self.leader.call(&request).await?;
        check(response.error_code).context("ShareFetch")?;
        let mut values = Vec::new();
        for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            check(partition.error_code).context("ShareFetch")?;
            check(partition.acknowledge_error_code).context("acknowledging")?;
            let acquired = partition.acquired_records;
            let records = partition.records.unwrap_or_default().into_bytes();
            // The broker may truncate the last batch, and batches may hold records that the member did not acquire.
            for batch in split(&records).take_while(|batch| !matches!(batch, Err(BatchError::Truncated { .. }))) {
                for record in batch?.records(Limits::default()) {
                    let record = record?;
                    if acquired.iter().any(|range| (range.first_offset..=range.last_offset).contains(&record.offset)) {
                        values.extend(record.value);
                    }
                }
            }
            self.acknowledgements.extend(acquired.iter().map(|range| AcknowledgementBatch {
                first_offset: range.first_offset,
                last_offset: range.last_offset,
                acknowledge_types: vec![ACCEPT],
            }));
        }
        Ok(values)
    }
}
