//! Invalid consumer requests: offsets, limits, sessions and epochs.

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use goatq_protocol::message::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use super::peer::{Observed, TestBroker};
use super::{Row, row};

pub(crate) const ROWS: &[Row] = &[
    row("62 an offset below the start", |b| fetch_at(b, -1), "1 OFFSET_OUT_OF_RANGE"),
    row("62 an offset beyond the end", |b| fetch_at(b, 1_000_000), "1 OFFSET_OUT_OF_RANGE"),
    row("63 a negative wait", |b| limits(b, -5, 1, 1000), "0 NONE"),
    row("63 min_bytes of 2^31-1 with no wait", |b| limits(b, 0, i32::MAX, 1000), "0 NONE"),
    row("63 negative byte limits", |b| limits(b, 0, -1, -1), "0 NONE"),
    row("64 50,000 partitions", fifty_thousand, "50000 results, records in 1"),
    row("64 the first batch is larger than every limit", larger_than_limits, "one batch"),
    row("65 an unknown session", |b| session(b, 12_345, 7), "70 FETCH_SESSION_ID_NOT_FOUND"),
    row("65 a wrong session epoch", wrong_epoch, "71 INVALID_FETCH_SESSION_EPOCH"),
    row("65 an unknown topic id", unknown_id, "100 UNKNOWN_TOPIC_ID"),
    row("65 a session by names, then by ids", names_then_ids, "106 FETCH_SESSION_TOPIC_ID_ERROR"),
    row("67 an older leader epoch", |b| epoch(b, -2, "data"), "0 NONE"),
    row("67 a later leader epoch", |b| epoch(b, 1_000, "data"), "75 UNKNOWN_LEADER_EPOCH"),
    row("an unknown topic", |b| epoch(b, -1, "absent"), "3 UNKNOWN_TOPIC_OR_PARTITION"),
    row("an unknown follower", unknown_follower, "6 NOT_LEADER_OR_FOLLOWER"),
    row("an unknown negative timestamp", |b| offset(b, -9, 11), "35 UNSUPPORTED_VERSION"),
    row("MAX_TIMESTAMP in a version without it", |b| offset(b, -3, 6), "35 UNSUPPORTED_VERSION"),
    row("the latest tiered offset without tiered storage", |b| offset(b, -5, 9), "0 NONE, offset -1, epoch -1"),
    row(
        "the earliest pending upload offset without tiered storage",
        |b| offset(b, -6, 11),
        "0 NONE, offset -1, epoch -1",
    ),
    row("the earliest local offset", |b| offset(b, -4, 8), "0 NONE, offset 0, epoch 0"),
    row("a time in the future", |b| offset(b, i64::MAX, 8), "0 NONE, offset -1, epoch -1"),
];

fn partition(index: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition { partition: index, fetch_offset, partition_max_bytes: 1 << 20, ..FetchPartition::default() }
}

fn request(broker: &TestBroker, topic: &str, partitions: Vec<FetchPartition>) -> FetchRequest {
    let topic = FetchTopic { topic: broker.topic(topic).into(), partitions, ..FetchTopic::default() };
    FetchRequest { max_wait_ms: 0, min_bytes: 1, topics: vec![topic], ..FetchRequest::default() }
}

/// Returns the top-level error, or else that of the first partition.
fn error(response: &FetchResponse) -> Observed {
    let first = response.responses.first().and_then(|topic| topic.partitions.first());
    match (response.error_code, first) {
        (0, Some(partition)) => Observed::Error(partition.error_code),
        (0, None) => Observed::Text("no partition".to_owned()),
        (error, _) => Observed::Error(error),
    }
}

/// Ensures that the `data` topic has records.
fn fill(broker: &TestBroker) -> anyhow::Result<()> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: 1_000, key: None, value: Some(&[b'x'; 5_000]), headers: &[] })?;
    let records: Bytes = builder.build()?;
    let data = PartitionProduceData { index: 0, records: Some(records.into()) };
    let topic = TopicProduceData {
        name: broker.topic("data").into(),
        partition_data: vec![data],
        ..TopicProduceData::default()
    };
    let request = ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: vec![topic], ..ProduceRequest::default() };
    let response = broker.request(&request, 9)?;
    anyhow::ensure!(response.responses[0].partition_responses[0].error_code == 0, "{response:?}");
    Ok(())
}

fn fetch_at(broker: &TestBroker, offset: i64) -> anyhow::Result<Observed> {
    Ok(error(&broker.request(&request(broker, "data", vec![partition(0, offset)]), 12)?))
}

fn limits(broker: &TestBroker, max_wait_ms: i32, min_bytes: i32, max_bytes: i32) -> anyhow::Result<Observed> {
    let request = FetchRequest { max_wait_ms, min_bytes, max_bytes, ..request(broker, "data", vec![partition(0, 0)]) };
    Ok(error(&broker.request(&request, 12)?))
}

fn fifty_thousand(broker: &TestBroker) -> anyhow::Result<Observed> {
    fill(broker)?;
    let partitions = (0..50_000).map(|index| partition(index, 0)).collect();
    let response = broker.request(&request(broker, "data", partitions), 12)?;
    let results: Vec<_> = response.responses.iter().flat_map(|topic| &topic.partitions).collect();
    let filled = results.iter().filter(|result| result.records.as_ref().is_some_and(|records| !records.is_empty()));
    Ok(Observed::Text(format!("{} results, records in {}", results.len(), filled.count())))
}

fn larger_than_limits(broker: &TestBroker) -> anyhow::Result<Observed> {
    fill(broker)?;
    let small = FetchPartition { partition_max_bytes: 1, ..partition(0, 0) };
    let request = FetchRequest { max_bytes: 1, ..request(broker, "data", vec![small]) };
    let response = broker.request(&request, 12)?;
    let records = response.responses[0].partitions[0].records.clone().unwrap_or_default().into_bytes();
    let batches = goatq_protocol::record::split(&records).count();
    Ok(Observed::Text(if batches == 1 { "one batch".to_owned() } else { format!("{batches} batches") }))
}

fn session(broker: &TestBroker, session_id: i32, session_epoch: i32) -> anyhow::Result<Observed> {
    let request = FetchRequest { session_id, session_epoch, ..request(broker, "data", vec![partition(0, 0)]) };
    Ok(error(&broker.request(&request, 12)?))
}

fn open_session(broker: &TestBroker) -> anyhow::Result<i32> {
    let request = FetchRequest { session_epoch: 0, ..request(broker, "data", vec![partition(0, 0)]) };
    let response = broker.request(&request, 12)?;
    anyhow::ensure!(response.session_id != 0, "no session: {response:?}");
    Ok(response.session_id)
}

fn wrong_epoch(broker: &TestBroker) -> anyhow::Result<Observed> {
    let id = open_session(broker)?;
    session(broker, id, 5)
}

fn unknown_id(broker: &TestBroker) -> anyhow::Result<Observed> {
    let mut request = request(broker, "data", vec![partition(0, 0)]);
    request.topics[0].topic_id = Uuid::from_u128(0x1234_5678_9abc);
    Ok(error(&broker.request(&request, 13)?))
}

fn names_then_ids(broker: &TestBroker) -> anyhow::Result<Observed> {
    let session_id = open_session(broker)?;
    let mut request = request(broker, "data", vec![partition(0, 0)]);
    request.topics[0].topic_id = broker.topic_id("data");
    Ok(error(&broker.request(&FetchRequest { session_id, session_epoch: 1, ..request }, 13)?))
}

fn epoch(broker: &TestBroker, current_leader_epoch: i32, topic: &str) -> anyhow::Result<Observed> {
    fill(broker)?;
    let partition = FetchPartition { current_leader_epoch, ..partition(0, 0) };
    Ok(error(&broker.request(&request(broker, topic, vec![partition]), 12)?))
}

fn unknown_follower(broker: &TestBroker) -> anyhow::Result<Observed> {
    let request = FetchRequest { replica_id: 77, ..request(broker, "data", vec![partition(0, 0)]) };
    Ok(error(&broker.request(&request, 12)?))
}

fn offset(broker: &TestBroker, timestamp: i64, version: i16) -> anyhow::Result<Observed> {
    fill(broker)?;
    let requested = ListOffsetsPartition { partition_index: 0, timestamp, ..ListOffsetsPartition::default() };
    let topic = ListOffsetsTopic { name: broker.topic("data").into(), partitions: vec![requested] };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..ListOffsetsRequest::default() };
    let result = broker.request(&request, version)?.topics.remove(0).partitions.remove(0);
    let error = Observed::Error(result.error_code);
    if result.error_code != 0 {
        return Ok(error);
    }
    Ok(Observed::Text(format!("{error}, offset {}, epoch {}", result.offset, result.leader_epoch)))
}
