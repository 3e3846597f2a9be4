//! Small inputs that ask for much memory.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use bytestring::ByteString;
use goatq_integration::cluster::wait_until;
use goatq_integration::node::Node;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::message::{
    describe_configs, describe_share_group_offsets as share_offsets, elect_leaders, find_coordinator, offset_commit,
    offset_delete, offset_fetch, write_txn_markers,
};
use goatq_protocol::record::{BatchBuilder, BatchOptions, Compression, NewRecord, RecordHeader};
use goatq_protocol::wire::{Request, Writer};
use goatq_protocol::{ApiKey, Uuid};
use serde_json::json;

use super::peer::{Observed, TestBroker, framed};
use super::records::with_body;
use super::{Row, row};

const MAX_PEAK_BYTES: u64 = 400 << 20;
const COPIES: usize = 100_000;

const ROWS: &[Row] = &[
    row("compaction of a record with 2 million headers", compact_headers, "compacted"),
    row("200 MiB in one record of a compacted topic", large_record, "10 MESSAGE_TOO_LARGE"),
    row("a restore that copies many defaults", |b| restore(b, 4_000, 10_000), "invalid topic default"),
    row("a restore with 20 MiB of JSON", |b| restore(b, 1, 1_500_000), "bytes of metadata"),
    row("OffsetCommit repeats a long group id", |b| commit(b, COPIES), "-1 UNKNOWN_SERVER_ERROR"),
    row("OffsetFetch repeats an offset's metadata", fetch_offsets, "101 entries"),
    row("OffsetDelete repeats a long group id", delete_offsets, "0 NONE"),
    row("ElectLeaders repeats a long topic name", elect, "44 POLICY_VIOLATION"),
    row("DescribeConfigs of many groups", describe_groups, "5000 entries"),
    row("WriteTxnMarkers for many partitions", write_markers, "500000 entries"),
    row("DescribeShareGroupOffsets of many partitions", describe_share_offsets, "500000 entries"),
];

#[test]
fn no_row_takes_much_memory() {
    let mut failures = Vec::new();
    for row in ROWS {
        let settings = ["log.cleaner.backoff.ms=50", "offsets.topic.num.partitions=1"];
        let broker = TestBroker::with(Node::start(&settings).unwrap());
        broker.create("plain", &[]);
        let compact = [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
        broker.create("compact", &compact);
        let seen = (row.run)(&broker).map_or_else(|error| format!("failed: {error:#}"), |seen| seen.to_string());
        let peak = broker.node().unwrap().peak_resident_bytes().unwrap();
        if !seen.contains(row.expected) || peak > MAX_PEAK_BYTES {
            failures.push(format!("{}: {seen}, with {peak} bytes", row.name));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

/// Sends a request that an unoptimized broker on a busy machine may take minutes to handle.
fn send<R: Request>(broker: &TestBroker, request: &R, version: i16) -> Result<R::Response> {
    let mut peer = broker.connect();
    peer.stream().set_read_timeout(Some(Duration::from_secs(300)))?;
    peer.request(request, version)?.context("closed")
}

fn entries(count: usize) -> Result<Observed> {
    Ok(Observed::Text(format!("{count} entries")))
}

fn long_name() -> ByteString {
    "n".repeat(32_000).into()
}

fn produce(broker: &TestBroker, batch: bytes::Bytes) -> Result<i16> {
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.into()) }];
    let topic = TopicProduceData { name: broker.topic("compact").into(), partition_data, ..Default::default() };
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 60_000, topic_data: vec![topic] };
    Ok(send(broker, &request, 12)?.responses[0].partition_responses[0].error_code)
}

fn keyed(value: &[u8], ahead_ms: i64) -> Result<bytes::Bytes> {
    let timestamp = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())? + ahead_ms;
    let mut builder = BatchBuilder::new(BatchOptions { compression: Compression::Zstd, ..Default::default() });
    let headers = &[RecordHeader { key: "name".into(), value: None }];
    builder.push(NewRecord { timestamp, key: Some(b"other"), value: Some(value), headers })?;
    Ok(builder.build()?)
}

fn zigzag(number: usize) -> Vec<u8> {
    let mut bytes: Vec<u8> = (0..4).map(|group| ((2 * number) >> (7 * group)).to_le_bytes()[0] | 0x80).collect();
    bytes[3] &= 0x7f;
    bytes
}

/// The record is a tombstone, so the cleaner rebuilds its batch to set the delete horizon.
fn compact_headers(broker: &TestBroker) -> Result<Observed> {
    const HEADERS: usize = 2_000_000;
    let node = broker.node().context("no node")?;
    let before = node.peak_resident_bytes()?;
    let record = [&b"\0\0\0\x02k\x01"[..], &zigzag(HEADERS), &[0, 1].repeat(HEADERS)].concat();
    let mut body = Vec::new();
    Compression::Zstd.compress(None, &[zigzag(record.len()), record].concat(), &mut body)?;
    for batch in [with_body(4, 1, &body), keyed(b"rolls the segment", 60_000)?] {
        anyhow::ensure!(produce(broker, batch)? == 0, "a valid batch was refused");
    }
    wait_until("the log is compacted", || Ok(node.log().contains("log compacted").then_some(())))?;
    // Decoded headers would take 64 bytes each.
    let growth = node.peak_resident_bytes()? - before;
    anyhow::ensure!(growth < 48 * HEADERS as u64, "the node grew by {growth} bytes");
    Ok(Observed::Text("compacted".to_owned()))
}

fn large_record(broker: &TestBroker) -> Result<Observed> {
    produce(broker, keyed(&vec![0; 200 << 20], 0)?).map(Observed::Error)
}

fn restore(broker: &TestBroker, topics: usize, defaults: usize) -> Result<Observed> {
    let id = Uuid::from_u128(7);
    let topic =
        |n| json!({"name": format!("t{n}"), "id": id, "replication_factor": 1, "leader_epochs": [0], "configs": {}});
    let topics = serde_json::to_string(&Vec::from_iter((0..topics).map(topic)))?;
    let defaults = Vec::from_iter((0..defaults).map(|n| format!(r#""key{n}":"1""#))).join(",");
    let call = format!(
        r#"{{"begin":{{"name":"r","source":"s","validate_only":true,"topics":{topics},"topic_defaults":{{{defaults}}}}}}}"#
    );
    let mut body = Writer::new();
    body.set_flexible(true);
    body.bytes(&call.into())?;
    let mut peer = broker.connect();
    // No records and no tagged fields follow.
    peer.write(&framed(ApiKey::Envelope, 10_008, &[&body.into_bytes()?[..], &[1, 0]].concat()))?;
    Ok(Observed::Text(String::from_utf8_lossy(&peer.receive()?.context("closed")?).into_owned()))
}

/// Commits copies of one offset. A single one carries 4,000 bytes of metadata.
fn commit(broker: &TestBroker, copies: usize) -> Result<Observed> {
    let find = find_coordinator::FindCoordinatorRequest { coordinator_keys: vec![long_name()], ..Default::default() };
    let committed_metadata = (copies == 1).then(|| "m".repeat(4_000).into());
    let partition = offset_commit::OffsetCommitRequestPartition { committed_metadata, ..Default::default() };
    let (name, partitions) = (broker.topic("plain").into(), vec![partition; copies]);
    let topics = vec![offset_commit::OffsetCommitRequestTopic { name, partitions, ..Default::default() }];
    let request = offset_commit::OffsetCommitRequest { group_id: long_name(), topics, ..Default::default() };
    wait_until("the coordinator is loaded", || {
        send(broker, &find, 4)?;
        let code = send(broker, &request, 8)?.topics[0].partitions[0].error_code;
        Ok((!(14..=16).contains(&code)).then_some(Observed::Error(code)))
    })
}

fn fetch_offsets(broker: &TestBroker) -> Result<Observed> {
    commit(broker, 1)?;
    let (name, partition_indexes) = (broker.topic("plain").into(), vec![0; 300_000]);
    let topics = Some(vec![offset_fetch::OffsetFetchRequestTopic { name, partition_indexes }]);
    let request = offset_fetch::OffsetFetchRequest { group_id: long_name(), topics, ..Default::default() };
    entries(send(broker, &request, 7)?.topics[0].partitions.len())
}

fn delete_offsets(broker: &TestBroker) -> Result<Observed> {
    commit(broker, 1)?;
    let (name, partitions) = (broker.topic("plain").into(), vec![Default::default(); COPIES / 4]);
    let topics = vec![offset_delete::OffsetDeleteRequestTopic { name, partitions }];
    let request = offset_delete::OffsetDeleteRequest { group_id: long_name(), topics };
    Ok(Observed::Error(send(broker, &request, 0)?.error_code))
}

fn elect(broker: &TestBroker) -> Result<Observed> {
    let topics = vec![elect_leaders::TopicPartitions { topic: long_name(), partitions: vec![0; COPIES] }];
    let request = elect_leaders::ElectLeadersRequest { topic_partitions: Some(topics), ..Default::default() };
    Ok(Observed::Error(send(broker, &request, 2)?.error_code))
}

fn describe_groups(broker: &TestBroker) -> Result<Observed> {
    let group = |n| describe_configs::DescribeConfigsResource {
        resource_type: 32,
        resource_name: format!("group-{n}").into(),
        configuration_keys: None,
    };
    let resources = (0..COPIES).map(group).collect();
    let request =
        describe_configs::DescribeConfigsRequest { resources, include_synonyms: true, include_documentation: true };
    entries(send(broker, &request, 4)?.results.iter().filter(|result| result.error_code == 0).count())
}

fn write_markers(broker: &TestBroker) -> Result<Observed> {
    let topic = write_txn_markers::WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![0; 500_000] };
    let markers = vec![write_txn_markers::WritableTxnMarker { topics: vec![topic], ..Default::default() }];
    let request = write_txn_markers::WriteTxnMarkersRequest { markers };
    entries(send(broker, &request, 1)?.markers[0].topics[0].partitions.len())
}

fn describe_share_offsets(broker: &TestBroker) -> Result<Observed> {
    let topics = Some(vec![share_offsets::ShareOffsetsTopic { topic_name: "t".into(), partitions: vec![0; 500_000] }]);
    let groups = vec![share_offsets::ShareOffsetsGroup { group_id: "g".into(), topics }];
    let request = share_offsets::DescribeShareGroupOffsetsRequest { groups };
    entries(send(broker, &request, 1)?.groups[0].topics[0].partitions.len())
}
