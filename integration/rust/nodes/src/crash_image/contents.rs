//! Reads a node's full contents as a client.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use goatq_protocol::message::list_offsets::{
    EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use goatq_protocol::message::metadata::MetadataRequest;
use goatq_protocol::message::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use goatq_protocol::record::{Limits, Record, split};

use super::load::{COMMIT_TOPIC, GROUP};
use crate::peer::Peer;

const METADATA: i16 = 12;
const LIST_OFFSETS: i16 = 7;
const FETCH: i16 = 17;
const OFFSET_FETCH: i16 = 8;
const FETCH_BYTES: i32 = 16 << 20;
const PARTITION_BYTES: i32 = 4 << 20;
/// Consecutive empty responses before the reader gives up.
const MAX_EMPTY_RESPONSES: usize = 50;

/// A partition.
#[derive(Debug, Default)]
pub struct Log {
    /// First offset.
    pub start: i64,
    /// High watermark.
    pub end: i64,
    /// The records from `start` to `end`, or up to the first unreadable one.
    pub records: Vec<Record>,
    /// The error that stopped reading, if any.
    pub unreadable: Option<String>,
}

/// A topic.
#[derive(Debug)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its partitions by index.
    pub logs: BTreeMap<i32, Log>,
}

/// All topics that are not internal, by id.
#[derive(Debug, Default)]
pub struct NodeContents {
    /// The topics.
    pub topics: BTreeMap<Uuid, Topic>,
    /// The group's committed offset, or -1.
    pub committed: i64,
}

impl NodeContents {
    /// Reads all topics and the committed offset.
    ///
    /// # Errors
    /// Fails if a response is missing or invalid. Partition read errors are recorded in the result instead.
    pub fn of(peer: &mut Peer) -> anyhow::Result<Self> {
        let mut contents = Self { topics: topics(peer)?, committed: committed(peer)? };
        for (id, topic) in &mut contents.topics {
            read(peer, *id, topic).with_context(|| format!("reading {}", topic.name))?;
        }
        Ok(contents)
    }
}

/// Lists the topics with their log start and end offsets.
///
/// # Errors
/// Fails if there is no response or a partition has no leader.
pub fn topics(peer: &mut Peer) -> anyhow::Result<BTreeMap<Uuid, Topic>> {
    let response = peer.request(&MetadataRequest { topics: None, ..MetadataRequest::default() }, METADATA)?;
    let mut topics = BTreeMap::new();
    for topic in response.context("closed")?.topics.into_iter().filter(|topic| !topic.is_internal) {
        let name = topic.name.context("topic has no name")?.to_string();
        ensure!(topic.error_code == 0, "{name}: error {}", topic.error_code);
        let mut logs = BTreeMap::new();
        for partition in topic.partitions {
            ensure!(partition.error_code == 0, "{name}-{}: error {}", partition.partition_index, partition.error_code);
            logs.insert(partition.partition_index, Log::default());
        }
        topics.insert(topic.topic_id, Topic { name, logs });
    }
    for (timestamp, is_start) in [(EARLIEST_TIMESTAMP, true), (LATEST_TIMESTAMP, false)] {
        for topic in topics.values_mut() {
            let partition = |&partition_index: &i32| ListOffsetsPartition {
                partition_index,
                timestamp,
                ..ListOffsetsPartition::default()
            };
            let partitions = topic.logs.keys().map(partition).collect();
            let requested = vec![ListOffsetsTopic { name: topic.name.as_str().into(), partitions }];
            let request = ListOffsetsRequest { replica_id: -1, topics: requested, ..ListOffsetsRequest::default() };
            let response = peer.request(&request, LIST_OFFSETS)?.context("closed")?;
            for partition in response.topics.into_iter().flat_map(|topic| topic.partitions) {
                ensure!(partition.error_code == 0, "{}: {partition:?}", topic.name);
                let log = topic.logs.get_mut(&partition.partition_index).context("unexpected partition in response")?;
                *(if is_start { &mut log.start } else { &mut log.end }) = partition.offset;
            }
        }
    }
    Ok(topics)
}

fn committed(peer: &mut Peer) -> anyhow::Result<i64> {
    let topics = vec![OffsetFetchRequestTopics {
        name: COMMIT_TOPIC.into(),
        partition_indexes: vec![0],
        ..OffsetFetchRequestTopics::default()
    }];
    let group =
        OffsetFetchRequestGroup { group_id: GROUP.into(), topics: Some(topics), ..OffsetFetchRequestGroup::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
    for _ in 0..MAX_EMPTY_RESPONSES {
        let response = peer.request(&request, OFFSET_FETCH)?.context("closed")?;
        let group = response.groups.first().context("no group")?;
        let partition = group.topics.first().and_then(|topic| topic.partitions.first());
        match (group.error_code, partition) {
            (0, Some(partition)) if partition.error_code == 0 => return Ok(partition.committed_offset),
            // The coordinator is still loading.
            _ => std::thread::sleep(std::time::Duration::from_millis(20)),
        }
    }
    bail!("no coordinator for {GROUP}")
}

/// Reads all partitions of a topic.
fn read(peer: &mut Peer, topic_id: Uuid, topic: &mut Topic) -> anyhow::Result<()> {
    let mut next: BTreeMap<i32, i64> =
        topic.logs.iter().filter(|(_, log)| log.start < log.end).map(|(&index, log)| (index, log.start)).collect();
    let mut empty = 0;
    while !next.is_empty() {
        let partitions = next.iter().map(|(&partition, &fetch_offset)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: PARTITION_BYTES,
            ..FetchPartition::default()
        });
        let request = FetchRequest {
            max_bytes: FETCH_BYTES,
            min_bytes: 1,
            topics: vec![FetchTopic { topic_id, partitions: partitions.collect(), ..FetchTopic::default() }],
            ..FetchRequest::default()
        };
        let response = peer.request(&request, FETCH)?.context("closed")?;
        ensure!(response.error_code == 0, "error {}", response.error_code);
        let mut progress = false;
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            let Some(offset) = next.get_mut(&data.partition_index) else { continue };
            let log = topic.logs.get_mut(&data.partition_index).context("unexpected partition in response")?;
            let before = *offset;
            if let Err(error) = append_records(data, offset, log) {
                log.unreadable = Some(format!("at {offset}: {error:#}"));
            }
            progress |= *offset > before || log.unreadable.is_some();
        }
        next.retain(|index, offset| {
            topic.logs.get(index).is_some_and(|log| log.unreadable.is_none() && *offset < log.end)
        });
        empty = if progress { 0 } else { empty + 1 };
        if empty > MAX_EMPTY_RESPONSES {
            for (index, offset) in &next {
                let log = topic.logs.get_mut(index).context("unknown partition")?;
                log.unreadable = Some(format!("no records returned at offset {offset}, below end offset {}", log.end));
            }
            break;
        }
    }
    Ok(())
}

/// Appends the fetched records at or after `offset` and advances it past them.
fn append_records(data: PartitionData, offset: &mut i64, log: &mut Log) -> anyhow::Result<()> {
    ensure!(data.error_code == 0, "error {}", data.error_code);
    let bytes: Bytes = data.records.unwrap_or_default().into_bytes();
    let mut batches = split(&bytes);
    for batch in batches.by_ref() {
        // A last batch truncated by the size limit arrives in full with the next fetch.
        let Ok(batch) = batch else { break };
        batch.verify_crc()?;
        for record in batch.records(Limits::default()) {
            let record = record?;
            if record.offset >= *offset {
                log.records.push(record);
            }
        }
        *offset = batch.header().next_offset().max(*offset);
    }
    Ok(())
}
