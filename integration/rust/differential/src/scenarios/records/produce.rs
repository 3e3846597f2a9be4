//! Produces valid and invalid batches under each topic setting that affects validation, and fetches what was stored.

use anyhow::Result;
use bytes::Bytes;
use goatq_protocol::message::ProduceRequest;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::record::{BatchHeader, TimestampType};

use super::{PARTITIONS, TIMEOUT_MS, batches, clients, create_topic, fetch, partition_indexes, topic_or_unknown};
use crate::{ADMIN, Sequence, Topic};

pub(super) fn run(s: &Sequence) -> Result<()> {
    let topics = [random_topic(s, "a")?, random_topic(s, "b")?];
    let clients = clients(s)?;
    let mut claimed_append_time = false;
    for _ in 0..150 {
        let (topic, is_recompressed) = s.pick(&topics);
        let (records, case) = batches::any(s)?;
        // Kafka fails where goatQ succeeds, which ends the sequence, so this is left for the last request.
        if is_recompressed && batches::has_negative_timestamp(&records) {
            continue;
        }
        claimed_append_time |= is_recompressed
            && BatchHeader::parse(&records).is_ok_and(|header| header.timestamp_type() == TimestampType::LogAppendTime);
        let acks = if s.chance(3) { s.pick(&[2, -2]) } else { s.pick(&[1, -1]) };
        let request = ProduceRequest { acks, ..request(&topic_or_unknown(s, &topic), &partition_indexes(s), &records) };
        s.request(s.pick(&clients), s.version::<ProduceRequest>(), &request)
            .case(case.unwrap_or_default(), case.is_some())
            .case("invalid acks", acks.abs() == 2)
            .check()?;
    }
    let fetch_all = |topic: &Topic| {
        s.request(ADMIN, 12, &fetch::from_start(topic))
            .case("producer set LogAppendTime", claimed_append_time)
            .eventually()
    };
    for (topic, _) in &topics {
        fetch_all(topic).check()?;
    }
    let (topic, is_recompressed) = &topics[0];
    let has_gaps = !is_recompressed || s.chance(50);
    let records = if has_gaps { batches::with_offset_gaps(s)? } else { batches::before_1970()? };
    let case = if has_gaps { "offset gaps" } else { "recompressed negative timestamp" };
    s.request(ADMIN, 12, &request(topic, &[0], &records)).case(case, true).check()?;
    fetch_all(topic).case(case, true).check()
}

/// Creates a topic, and returns whether it has a codec of its own.
fn random_topic(s: &Sequence, suffix: &str) -> Result<(Topic, bool)> {
    let mut configs = vec![
        ("cleanup.policy", "compact"),
        ("message.timestamp.type", "LogAppendTime"),
        // Fifty years, which excludes 1970.
        ("message.timestamp.before.max.ms", "1577880000000"),
        ("compression.type", s.pick(&["uncompressed", "gzip", "snappy", "lz4", "zstd"])),
    ];
    configs.retain(|_| s.chance(35));
    configs.push(("max.message.bytes", "2000"));
    Ok((create_topic(s, suffix, &configs)?, configs.iter().any(|(name, _)| *name == "compression.type")))
}

fn request(topic: &Topic, partitions: &[i32], records: &Bytes) -> ProduceRequest {
    let data = |&index| PartitionProduceData { index, records: Some(records.clone().into()) };
    let partition_data = partitions.iter().map(data).collect();
    let topic_data = vec![TopicProduceData { name: topic.name.clone(), topic_id: topic.id, partition_data }];
    ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data }
}

/// Appends a valid batch to a random partition.
pub(super) fn append(s: &Sequence, topic: &Topic) -> Result<()> {
    s.check(ADMIN, &request(topic, &[s.range(0..PARTITIONS)], &batches::valid(s)?))
}
