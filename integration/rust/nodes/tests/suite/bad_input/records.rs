//! Invalid Produce requests: records, batches and sequence numbers.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use goatq_protocol::message::find_coordinator::FindCoordinatorRequest;
use goatq_protocol::message::init_producer_id::InitProducerIdRequest;
use goatq_protocol::message::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData,
};
use goatq_protocol::record::{BatchBuilder, BatchOptions, Compression, NewRecord};

use super::peer::{Observed, TestBroker};
use super::{Row, row};

const TIMESTAMP_TYPE: i16 = 0x08;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;

/// Kafka's response to an unhandled exception.
const UNEXPECTED: &str = "-1 UNKNOWN_SERVER_ERROR";

pub(crate) const ROWS: &[Row] = &[
    row("40 acks=2", |b| acks(b, 2), "21 INVALID_REQUIRED_ACKS"),
    row("40 acks=-2", |b| acks(b, -2), "21 INVALID_REQUIRED_ACKS"),
    row("41 a wrong CRC", wrong_crc, "2 CORRUPT_MESSAGE"),
    row("42 2^31-1 records", |b| forge(b, 57, &i32::MAX.to_be_bytes()), "87 INVALID_RECORD"),
    row("42 -1 records", |b| forge(b, 57, &(-1_i32).to_be_bytes()), "87 INVALID_RECORD"),
    row("42 0 records", |b| forge(b, 57, &0_i32.to_be_bytes()), "87 INVALID_RECORD"),
    row("42 record count one too low", |b| wrong_record_count(b, 1), "87 INVALID_RECORD"),
    row("42 record count one too high", |b| wrong_record_count(b, 3), "87 INVALID_RECORD"),
    row("42 2^31-1 records in gzip", huge_gzip_record_count, "87 INVALID_RECORD").skip_on_kafka(),
    row("43 2^31-1 headers", |b| raw_record(b, &[0xfe, 0xff, 0xff, 0xff, 0x0f]), "87 INVALID_RECORD"),
    row("43 -1 headers", |b| raw_record(b, &[0x01]), "87 INVALID_RECORD"),
    row("44 base offset 1", |b| forge(b, 0, &1_i64.to_be_bytes()), "87 INVALID_RECORD"),
    row("44 last offset delta 7", |b| forge(b, 23, &7_i32.to_be_bytes()), "87 INVALID_RECORD"),
    row("44 timestamps that overflow", |b| forge(b, 27, &i64::MAX.to_be_bytes()), "32 INVALID_TIMESTAMP"),
    row("45 no batch", |b| plain(b, Some(Bytes::new())), "87 INVALID_RECORD"),
    row("45 two batches", |b| plain(b, Some([batch(), batch()].concat().into())), "87 INVALID_RECORD"),
    // Kafka never responds.
    row("45 null records", |b| plain(b, None), "87 INVALID_RECORD").skip_on_kafka(),
    row("45 half a batch", |b| plain(b, Some(batch().slice(..70))), "87 INVALID_RECORD"),
    row("45 a batch of length 10", |b| patched(b, 8, &10_i32.to_be_bytes()), "2 CORRUPT_MESSAGE"),
    row("45 format 0", |b| patched(b, 16, &[0]), "87 INVALID_RECORD"),
    row("45 format 1", |b| patched(b, 16, &[1]), "87 INVALID_RECORD"),
    row("45 format 3", |b| patched(b, 16, &[3]), "2 CORRUPT_MESSAGE"),
    row("46 codec 5", |b| attributes(b, 5), "76 UNSUPPORTED_COMPRESSION_TYPE").kafka(UNEXPECTED),
    row("46 codec 7", |b| attributes(b, 7), "76 UNSUPPORTED_COMPRESSION_TYPE").kafka(UNEXPECTED),
    row("47 zstd in version 6", |b| zstd(b, 6), "76 UNSUPPORTED_COMPRESSION_TYPE"),
    row("47 zstd in version 7", |b| zstd(b, 7), "0 NONE"),
    row("48 the control bit", |b| attributes(b, CONTROL), "87 INVALID_RECORD"),
    // Kafka 4.3 has no max.decompressed.message.bytes.
    row("49 16 MiB in gzip where 1 MiB is allowed", |b| bomb(b, Compression::Gzip), "87 INVALID_RECORD")
        .skip_on_kafka(),
    row("49 16 MiB in snappy", |b| bomb(b, Compression::Snappy), "87 INVALID_RECORD").skip_on_kafka(),
    row("49 16 MiB in lz4", |b| bomb(b, Compression::Lz4), "87 INVALID_RECORD").skip_on_kafka(),
    row("49 16 MiB in zstd", |b| bomb(b, Compression::Zstd), "87 INVALID_RECORD").skip_on_kafka(),
    row("49 20 MiB in zstd", |b| large_when_decompressed(b, Some(b"key")), "0 NONE"),
    row("49 20 MiB, and no key", |b| large_when_decompressed(b, None), "87 INVALID_RECORD"),
    // Kafka keeps only the last batch for a partition that a request names twice.
    row("49 3,000 compressed batches in one request", many_batches, "3000 appended in order").skip_on_kafka(),
    row("49 200,000 invalid records in one request", many_invalid_records, "100000 named").skip_on_kafka(),
    row("50 snappy that claims 4 GiB", |b| garbage(b, 2, &[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 1]), "87 INVALID_RECORD")
        .kafka(UNEXPECTED),
    row("50 invalid gzip data", |b| garbage(b, 1, &[1, 2, 3, 4]), "87 INVALID_RECORD").kafka(UNEXPECTED),
    row("50 invalid lz4 data", |b| garbage(b, 3, &[1, 2, 3, 4]), "87 INVALID_RECORD").kafka(UNEXPECTED),
    row("50 invalid zstd data", |b| garbage(b, 4, &[1, 2, 3, 4]), "87 INVALID_RECORD").kafka(UNEXPECTED),
    row("51 a batch above max.message.bytes", too_large, "10 MESSAGE_TOO_LARGE"),
    row("52 a timestamp two hours ahead", |b| with_timestamp(b, 7_200_000), "32 INVALID_TIMESTAMP"),
    row("52 a timestamp of 1970", |b| with_timestamp(b, -now_ms()), "0 NONE"),
    row("52 a time stamp of 1969", |b| with_timestamp(b, -now_ms() - 86_400_000), "0 NONE"),
    row("52 the LogAppendTime bit", |b| attributes(b, TIMESTAMP_TYPE), "0 NONE"),
    row("53 no key on a compacted topic", no_key, "87 INVALID_RECORD"),
    row("53 two of four records without a key", some_keys, "87 for records [1, 3]"),
    row("54 an unknown topic", |b| produce_to(b, "absent", 0, Some(batch())), "3 UNKNOWN_TOPIC_OR_PARTITION"),
    row("54 an unknown partition", |b| produce_to(b, "plain", 9, Some(batch())), "3 UNKNOWN_TOPIC_OR_PARTITION"),
    row("54 a negative partition", |b| produce_to(b, "plain", -1, Some(batch())), "3 UNKNOWN_TOPIC_OR_PARTITION"),
    row("54 an unknown topic id", unknown_id, "100 UNKNOWN_TOPIC_ID"),
    // Kafka accepts the write from any client with this client id.
    row("55 an internal topic from __admin_client", internal_topic, "17 INVALID_TOPIC_EXCEPTION").skip_on_kafka(),
    row("56 a gap in the sequence", |b| sequence(b, &[0, 2]), "45 OUT_OF_ORDER_SEQUENCE_NUMBER"),
    row("56 a duplicate batch", |b| sequence(b, &[0, 1, 2, 3, 4, 0]), "0 NONE at 0"),
    row(
        "56 a duplicate older than the last five batches",
        |b| sequence(b, &[0, 1, 2, 3, 4, 5, 0]),
        "45 OUT_OF_ORDER_SEQUENCE_NUMBER",
    ),
    row("56 a producer id without sequence", |b| forge(b, 43, &5_i64.to_be_bytes()), "87 INVALID_RECORD"),
    row("57 an older epoch", older_epoch, "47 INVALID_PRODUCER_EPOCH"),
    row(
        "58 a transactional batch without a transactional id",
        |b| attributes(b, TRANSACTIONAL),
        "53 TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
    ),
    row("60 acks=0 and an error", unacknowledged_error, "closed"),
    row("60 acks=0 and no error", unacknowledged, "served"),
    row("61 replication factor below min.insync.replicas", |b| produce_to(b, "strict", 0, Some(batch())), "0 NONE"),
];

fn now_ms() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

/// Timestamp, key, value.
type Record<'a> = (i64, Option<&'a [u8]>, &'a [u8]);

fn build(options: BatchOptions, records: &[Record<'_>]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for (timestamp, key, value) in records {
        builder.push(NewRecord { timestamp: *timestamp, key: *key, value: Some(value), headers: &[] }).unwrap();
    }
    builder.build().unwrap()
}

/// Builds a batch of two records without keys.
fn batch() -> Bytes {
    build(BatchOptions::default(), &[(now_ms(), None, b"one"), (now_ms() + 1, None, b"two")])
}

/// Computes CRC-32C bit by bit, to give forged batches a valid checksum.
fn crc32c(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0_u32, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| if crc & 1 == 1 { (crc >> 1) ^ 0x82f6_3b78 } else { crc >> 1 })
    })
}

fn patch(batch: &[u8], at: usize, bytes: &[u8]) -> Vec<u8> {
    let mut batch = batch.to_vec();
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    batch
}

fn with_valid_crc(mut batch: Vec<u8>) -> Bytes {
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

/// Wraps arbitrary bytes in a batch header with a valid length and CRC.
pub(super) fn with_body(attributes: i16, count: i32, body: &[u8]) -> Bytes {
    let mut batch = patch(&batch()[..61], 21, &attributes.to_be_bytes());
    batch.extend_from_slice(body);
    let length = i32::try_from(batch.len() - 12).unwrap();
    let batch = patch(&batch, 8, &length.to_be_bytes());
    let batch = patch(&batch, 23, &(count - 1).to_be_bytes());
    with_valid_crc(patch(&batch, 57, &count.to_be_bytes()))
}

struct Produce {
    topic: String,
    partition: i32,
    acks: i16,
    version: i16,
    records: Option<Bytes>,
}

impl Produce {
    fn new(bench: &TestBroker, topic: &str, records: Option<Bytes>) -> Self {
        let topic = bench.topic(topic);
        Self { topic, partition: 0, acks: -1, version: 12, records }
    }

    fn request(&self) -> ProduceRequest {
        let records = self.records.clone().map(Into::into);
        let data = PartitionProduceData { index: self.partition, records };
        let topic = TopicProduceData {
            name: self.topic.as_str().into(),
            partition_data: vec![data],
            ..TopicProduceData::default()
        };
        ProduceRequest { transactional_id: None, acks: self.acks, timeout_ms: 10_000, topic_data: vec![topic] }
    }

    fn send(&self, bench: &TestBroker) -> anyhow::Result<Option<PartitionProduceResponse>> {
        let response = bench.connect().request(&self.request(), self.version)?;
        Ok(response.map(|mut response| response.responses[0].partition_responses.remove(0)))
    }

    fn outcome(&self, bench: &TestBroker) -> anyhow::Result<Observed> {
        Ok(self.send(bench)?.map_or(Observed::Closed, |response| Observed::Error(response.error_code)))
    }
}

fn plain(bench: &TestBroker, records: Option<Bytes>) -> anyhow::Result<Observed> {
    Produce::new(bench, "plain", records).outcome(bench)
}

fn produce_to(bench: &TestBroker, topic: &str, partition: i32, records: Option<Bytes>) -> anyhow::Result<Observed> {
    Produce { partition, ..Produce::new(bench, topic, records) }.outcome(bench)
}

fn acks(bench: &TestBroker, acks: i16) -> anyhow::Result<Observed> {
    Produce { acks, ..Produce::new(bench, "plain", Some(batch())) }.outcome(bench)
}

fn wrong_crc(bench: &TestBroker) -> anyhow::Result<Observed> {
    patched(bench, 17, &[1, 2, 3, 4])
}

/// Produces a batch with a header field overwritten, without updating the CRC.
fn patched(bench: &TestBroker, at: usize, bytes: &[u8]) -> anyhow::Result<Observed> {
    plain(bench, Some(patch(&batch(), at, bytes).into()))
}

/// Produces a batch with a header field overwritten and a valid CRC.
fn forge(bench: &TestBroker, at: usize, bytes: &[u8]) -> anyhow::Result<Observed> {
    plain(bench, Some(with_valid_crc(patch(&batch(), at, bytes))))
}

fn attributes(bench: &TestBroker, attributes: i16) -> anyhow::Result<Observed> {
    forge(bench, 21, &attributes.to_be_bytes())
}

/// Produces two records under a header whose record count and last offset delta both claim `count`.
fn wrong_record_count(bench: &TestBroker, count: i32) -> anyhow::Result<Observed> {
    let batch = patch(&batch(), 23, &(count - 1).to_be_bytes());
    plain(bench, Some(with_valid_crc(patch(&batch, 57, &count.to_be_bytes()))))
}

/// Produces one gzip record under a header that claims `i32::MAX` records.
fn huge_gzip_record_count(bench: &TestBroker) -> anyhow::Result<Observed> {
    let options = BatchOptions { compression: Compression::Gzip, ..BatchOptions::default() };
    let batch = patch(&build(options, &[(now_ms(), None, b"packed")]), 23, &(i32::MAX - 1).to_be_bytes());
    plain(bench, Some(with_valid_crc(patch(&batch, 57, &i32::MAX.to_be_bytes()))))
}

/// Produces a record that has this encoded header count but no headers.
fn raw_record(bench: &TestBroker, headers: &[u8]) -> anyhow::Result<Observed> {
    let mut record = vec![0, 0, 0, 1, 2, b'v'];
    record.extend_from_slice(headers);
    let mut body = vec![u8::try_from(record.len() * 2)?];
    body.extend_from_slice(&record);
    plain(bench, Some(with_body(0, 1, &body)))
}

fn zstd(bench: &TestBroker, version: i16) -> anyhow::Result<Observed> {
    let options = BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() };
    let records = build(options, &[(now_ms(), None, b"packed")]);
    Produce { version, ..Produce::new(bench, "plain", Some(records)) }.outcome(bench)
}

fn bomb(bench: &TestBroker, compression: Compression) -> anyhow::Result<Observed> {
    let zeros = vec![0; 16 << 20];
    let records = build(BatchOptions { compression, ..BatchOptions::default() }, &[(now_ms(), None, &zeros)]);
    produce_to(bench, "capped", 0, Some(records))
}

/// Produces a batch too large to decompress inline, where it would block other connections.
fn large_when_decompressed(bench: &TestBroker, key: Option<&[u8]>) -> anyhow::Result<Observed> {
    let options = BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() };
    produce_to(bench, "compact", 0, Some(build(options, &[(now_ms(), key, &vec![0; 20 << 20])])))
}

/// Sends one request with copies of a compressed batch of records without keys.
fn copies(
    bench: &TestBroker,
    topic: &str,
    batches: usize,
    records: usize,
) -> anyhow::Result<Vec<PartitionProduceResponse>> {
    let options = BatchOptions { compression: Compression::Snappy, ..BatchOptions::default() };
    let batch = build(options, &vec![(now_ms(), None, &b"v"[..]); records]);
    let mut request = Produce::new(bench, topic, Some(batch)).request();
    let partitions = &mut request.topic_data[0].partition_data;
    *partitions = vec![partitions[0].clone(); batches];
    Ok(bench.request(&request, 12)?.responses.remove(0).partition_responses)
}

fn many_batches(bench: &TestBroker) -> anyhow::Result<Observed> {
    let responses = copies(bench, "plain", 3_000, 1)?;
    anyhow::ensure!(responses.is_sorted_by(|a, b| a.base_offset < b.base_offset), "appended out of order");
    let appended = responses.iter().filter(|response| response.error_code == 0).count();
    Ok(Observed::Text(format!("{appended} appended in order")))
}

fn many_invalid_records(bench: &TestBroker) -> anyhow::Result<Observed> {
    let named: usize = copies(bench, "compact", 2_000, 100)?.iter().map(|response| response.record_errors.len()).sum();
    Ok(Observed::Text(format!("{named} named")))
}

/// Bytes that no codec made.
fn garbage(bench: &TestBroker, codec: i16, body: &[u8]) -> anyhow::Result<Observed> {
    produce_to(bench, "plain", 0, Some(with_body(codec, 1, body)))
}

fn too_large(bench: &TestBroker) -> anyhow::Result<Observed> {
    let records = build(BatchOptions::default(), &[(now_ms(), None, &[b'x'; 2000])]);
    produce_to(bench, "small", 0, Some(records))
}

fn with_timestamp(bench: &TestBroker, ahead_ms: i64) -> anyhow::Result<Observed> {
    plain(bench, Some(build(BatchOptions::default(), &[(now_ms() + ahead_ms, None, b"when")])))
}

fn no_key(bench: &TestBroker) -> anyhow::Result<Observed> {
    produce_to(bench, "compact", 0, Some(batch()))
}

fn some_keys(bench: &TestBroker) -> anyhow::Result<Observed> {
    let records = [Some(&b"k"[..]), None, Some(b"k"), None].map(|key| (now_ms(), key, &b"v"[..]));
    let batch = build(BatchOptions { compression: Compression::Gzip, ..BatchOptions::default() }, &records);
    let Some(response) = Produce::new(bench, "compact", Some(batch)).send(bench)? else { return Ok(Observed::Closed) };
    let named: Vec<i32> = response.record_errors.iter().map(|error| error.batch_index).collect();
    Ok(Observed::Text(format!("{} for records {named:?}", response.error_code)))
}

fn unknown_id(bench: &TestBroker) -> anyhow::Result<Observed> {
    let mut request = Produce::new(bench, "plain", Some(batch())).request();
    request.topic_data[0].topic_id = goatq_protocol::Uuid::from_u128(0x1234_5678_9abc);
    let response = bench.request(&request, 13)?;
    Ok(Observed::Error(response.responses[0].partition_responses[0].error_code))
}

fn internal_topic(bench: &TestBroker) -> anyhow::Result<Observed> {
    let find_coordinator =
        FindCoordinatorRequest { coordinator_keys: vec!["group".into()], ..FindCoordinatorRequest::default() };
    bench.request(&find_coordinator, 4)?;
    let produce = Produce { topic: "__consumer_offsets".to_owned(), ..Produce::new(bench, "plain", Some(batch())) };
    let name = "__admin_client".into();
    let frame = goatq_protocol::frame::encode_request(7, Some(&name), &produce.request(), 9)?;
    let mut peer = bench.connect();
    peer.write(&frame.concat())?;
    let Some(frame) = peer.receive()? else { return Ok(Observed::Closed) };
    let (_, response) =
        goatq_protocol::frame::decode_response::<goatq_protocol::message::produce::ProduceResponse>(frame, 9)?;
    Ok(Observed::Error(response.responses[0].partition_responses[0].error_code))
}

fn producer_id(bench: &TestBroker) -> anyhow::Result<i64> {
    let request = InitProducerIdRequest { transaction_timeout_ms: 1000, ..InitProducerIdRequest::default() };
    // Early requests may arrive before the broker has a block of producer ids (error 14, retriable).
    for _ in 0..100 {
        let response = bench.request(&request, 4)?;
        if response.error_code == 0 {
            return Ok(response.producer_id);
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    anyhow::bail!("no producer id")
}

fn sequenced(producer_id: i64, producer_epoch: i16, base_sequence: i32) -> Bytes {
    let options = BatchOptions { producer_id, producer_epoch, base_sequence, ..BatchOptions::default() };
    build(options, &[(now_ms(), None, b"counted")])
}

/// Sends one-record batches with these sequence numbers and returns the outcome of the last one.
fn sequence(bench: &TestBroker, numbers: &[i32]) -> anyhow::Result<Observed> {
    let producer_id = producer_id(bench)?;
    let (mut first, mut last) = (None, None);
    for number in numbers {
        let response = Produce::new(bench, "sequences", Some(sequenced(producer_id, 0, *number))).send(bench)?;
        let Some(response) = response else { return Ok(Observed::Closed) };
        first = first.or(Some(response.base_offset));
        last = Some(response);
    }
    let (first, last) = (first.unwrap_or(-1), last.expect("at least one batch was sent"));
    if last.error_code == 0 {
        return Ok(Observed::Text(format!("0 NONE at {}", last.base_offset - first)));
    }
    Ok(Observed::Error(last.error_code))
}

fn older_epoch(bench: &TestBroker) -> anyhow::Result<Observed> {
    let producer_id = producer_id(bench)?;
    let newer = Produce::new(bench, "sequences", Some(sequenced(producer_id, 3, 0))).outcome(bench)?;
    anyhow::ensure!(matches!(newer, Observed::Error(0)), "produce with the newer epoch failed: {newer}");
    Produce::new(bench, "sequences", Some(sequenced(producer_id, 2, 0))).outcome(bench)
}

fn unacknowledged_error(bench: &TestBroker) -> anyhow::Result<Observed> {
    Produce { acks: 0, ..Produce::new(bench, "absent", Some(batch())) }.outcome(bench)
}

fn unacknowledged(bench: &TestBroker) -> anyhow::Result<Observed> {
    let mut peer = bench.connect();
    let produce = Produce { acks: 0, ..Produce::new(bench, "plain", Some(batch())) };
    let frame = goatq_protocol::frame::encode_request(1, None, &produce.request(), 9)?;
    peer.write(&frame.concat())?;
    // The next response must belong to the next request.
    let after = peer.request(&goatq_protocol::message::api_versions::ApiVersionsRequest::default(), 0)?;
    Ok(after.map_or(Observed::Closed, |_| Observed::served()))
}
