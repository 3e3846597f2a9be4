//! Converts between script text and group requests, responses and records.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::message::internal::{
    AssignedPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_versioned, encode_versioned,
    split_version,
};
use goatq_protocol::record::{self, Limits};
use goatq_protocol::wire::Versioned;

use super::super::error::GroupError;
use super::super::records::GroupRecord;
use super::super::records::consumer::Change;
use super::super::request::{DescribedConsumers, FetchedTopic, GroupResponse, TopicOutcomes};
use super::super::state::partitions::Partitions;
use super::sharing;
use crate::runtime::shard::CallError;

/// Encodes a consumer subscription to `topics`.
pub(super) fn subscription(topics: &str) -> Bytes {
    let topics = topics.split('+').filter(|topic| !topic.is_empty()).map(ByteString::from).collect();
    let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
    encode_versioned(&subscription, 3).expect("short names fit")
}

/// Encodes text such as `t/0+t/1` as a consumer assignment, with any user data after a `~`. Any other text is passed
/// through unchanged.
pub(super) fn assignment(text: &str) -> Bytes {
    let parse_partition = |item: &str| {
        let (topic, partition) = item.split_once('/')?;
        Some(AssignedPartition { topic: topic.into(), partitions: vec![partition.parse().ok()?] })
    };
    let (partitions, data) = text.split_once('~').map_or((text, None), |(partitions, data)| (partitions, Some(data)));
    let user_data = data.map(|data| Bytes::from(data.to_owned()));
    let items: Option<Vec<_>> = partitions.split('+').map(parse_partition).collect();
    let message = |assigned_partitions| ConsumerProtocolAssignment { assigned_partitions, user_data };
    items.map_or_else(
        || Bytes::from(text.to_owned()),
        |all| encode_versioned(&message(all), 3).expect("short names fit"),
    )
}

/// Formats an encoded assignment as text.
fn assigned(bytes: &Bytes) -> String {
    let Ok((_, read)) = decode_versioned::<ConsumerProtocolAssignment>(bytes.clone()) else { return text(bytes) };
    let topics = read.assigned_partitions.iter();
    let items =
        topics.flat_map(|entry| entry.partitions.iter().map(|partition| format!("{}/{partition}", entry.topic)));
    items.collect::<Vec<_>>().join("+")
}

fn metadata(bytes: &Bytes) -> String {
    let subscription =
        split_version(bytes.clone()).and_then(|(_, body)| ConsumerProtocolSubscription::from_bytes(body, 0));
    match subscription {
        Ok(subscription) => subscription.topics.join("+"),
        Err(_) => text(bytes),
    }
}

fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn opt(value: Option<&ByteString>) -> &str {
    value.map_or("-", |text| text.as_ref())
}

fn outcome(error: Option<GroupError>) -> String {
    error.map_or_else(|| "ok".to_owned(), |error| format!("{error:?}"))
}

fn outcomes(topics: &TopicOutcomes) -> String {
    let parts = topics.iter().flat_map(|(topic, parts)| {
        parts.iter().map(move |(partition, error)| format!("{topic}/{partition}={}", outcome(*error)))
    });
    parts.collect::<Vec<_>>().join(" ")
}

fn consumer_group(group: DescribedConsumers) -> String {
    let mut lines = format!(
        "{} epoch={} assigned={} by {}",
        group.state.name(),
        group.epoch,
        group.assignment_epoch,
        group.assignor
    );
    for member in group.members {
        let (instance, current) = (opt(member.subscriber.instance.as_ref()), &member.current);
        let (owned, target) = (partitions(&current.assigned), partitions(&member.target));
        lines += &format!(
            "\n  {} instance={instance} epoch {} has [{owned}] is to have [{target}]",
            member.id, current.epoch
        );
    }
    lines
}

fn fetched(topics: &[FetchedTopic]) -> String {
    let parts = topics.iter().flat_map(|topic| {
        topic.offsets.iter().map(move |offset| match offset.error {
            Some(error) => format!("{}/{}={error:?}", topic.topic, offset.partition),
            None => {
                let note = if offset.metadata.is_empty() { String::new() } else { format!("({})", offset.metadata) };
                let epoch = if offset.leader_epoch < 0 { String::new() } else { format!("@{}", offset.leader_epoch) };
                format!("{}/{}={}{epoch}{note}", topic.topic, offset.partition, offset.offset)
            }
        })
    });
    let parts: Vec<_> = parts.collect();
    if parts.is_empty() { "no offsets".to_owned() } else { parts.join(" ") }
}

pub(super) fn format_response(reply: Result<GroupResponse, CallError>) -> String {
    let response = match reply {
        Ok(response) => response,
        Err(error) => return format!("failed: {error:?}"),
    };
    match response {
        GroupResponse::Join(Ok(joined)) => {
            let (kind, protocol) = (opt(joined.protocol_type.as_ref()), opt(joined.protocol.as_ref()));
            let members = joined.members.iter().map(|entry| format!("{}[{}]", entry.member, metadata(&entry.metadata)));
            let members = members.collect::<Vec<_>>().join(" ");
            let skip = if joined.skip_assignment { " skip-assignment" } else { "" };
            let (member, generation, leader) = (&joined.member, joined.generation, &joined.leader);
            format!(
                "joined as {member}, generation {generation}, {kind}/{protocol}, leader {leader}{skip}, members [{members}]"
            )
        }
        GroupResponse::Join(Err(refused)) => format!("{:?} id={:?}", refused.error, &*refused.member),
        GroupResponse::Sync(Ok(synced)) => {
            let (kind, protocol) = (opt(synced.protocol_type.as_ref()), opt(synced.protocol.as_ref()));
            format!("assigned {:?}, {kind}/{protocol}", assigned(&synced.assignment))
        }
        GroupResponse::Sync(Err(error)) | GroupResponse::Leave(Err(error)) => format!("{error:?}"),
        GroupResponse::Heartbeat(result) => outcome(result.err()),
        GroupResponse::Leave(Ok(all)) | GroupResponse::DeleteGroups(all) => {
            all.into_iter().map(outcome).collect::<Vec<_>>().join(" ")
        }
        GroupResponse::Commit(Ok(topics)) | GroupResponse::DeleteOffsets(Ok(topics)) => outcomes(&topics),
        GroupResponse::Commit(Err(error)) | GroupResponse::DeleteOffsets(Err(error)) => format!("{error:?}"),
        GroupResponse::Fetch(Ok(topics)) => fetched(&topics),
        GroupResponse::Fetch(Err(error))
        | GroupResponse::ConsumerHeartbeat(Err(error))
        | GroupResponse::DescribeConsumers(Err(error)) => format!("{error:?}"),
        GroupResponse::ConsumerHeartbeat(Ok(heartbeat)) => {
            let assigned = heartbeat.assignment.map(|assigned| format!(" uses [{}]", partitions(&assigned)));
            format!("epoch {}{}", heartbeat.epoch, assigned.unwrap_or_default())
        }
        GroupResponse::DescribeConsumers(Ok(group)) => consumer_group(group),
        GroupResponse::Describe(Ok(group)) => {
            let mut lines = format!("{} type={} protocol={}", group.state.name(), group.protocol_type, group.protocol);
            for member in group.members {
                let (id, instance, host) = (&member.member, opt(member.instance.as_ref()), &member.client_host);
                let (subscribed, received) = (metadata(&member.metadata), assigned(&member.assignment));
                lines +=
                    &format!("\n  {id} instance={instance} {}@{host} [{subscribed}] {received:?}", member.client_id);
            }
            lines
        }
        GroupResponse::Describe(Err(error)) => format!("{error:?}"),
        GroupResponse::List(groups) => {
            let groups = groups.iter().map(|entry| format!("{}({},{})", entry.group, entry.protocol_type, entry.state));
            groups.collect::<Vec<_>>().join(" ")
        }
        GroupResponse::Reset(Ok(reset)) => {
            let old = reset.old_offsets.iter().map(|((topic, index), offset)| format!("{topic}/{index}={offset}"));
            format!("replaced [{}], removed {}", old.collect::<Vec<_>>().join(" "), reset.removed.len())
        }
        GroupResponse::Reset(Err(error)) => format!("{error:?}"),
        GroupResponse::Streams(reply) => format!("{reply:?}"),
        GroupResponse::Share(reply) => sharing::format_response(reply),
        GroupResponse::MemoryExhausted => "MemoryExhausted".to_owned(),
        GroupResponse::Evicted | GroupResponse::TopicsDeleted | GroupResponse::RenamesFollowed { .. } => {
            "done".to_owned()
        }
    }
}

/// Formats partitions, naming topics by the letters of [`super::topic_id`].
pub(super) fn partitions(partitions: &Partitions) -> String {
    let topics = partitions.iter().flat_map(|(id, all)| {
        let topic = char::from(id.0[15] + b's');
        all.iter().map(move |partition| format!("{topic}/{partition}"))
    });
    topics.collect::<Vec<_>>().join(" ")
}

fn change(change: &Change) -> String {
    match change {
        Change::Epoch(Some((epoch, _))) => format!("epoch {epoch}"),
        Change::Epoch(None) => "ends".to_owned(),
        Change::AssignedEpoch(value) => {
            format!("assigned for epoch {}", value.map_or("-".to_owned(), |epoch| epoch.to_string()))
        }
        Change::Member(id, Some(member)) => {
            let topics: Vec<&str> = member.topics.iter().chain(&member.pattern).map(|text| &**text).collect();
            let classic = if member.classic.is_some() { " as a classic member" } else { "" };
            format!("member {id} subscribes to [{}]{classic}", topics.join(" "))
        }
        Change::Member(id, None) => format!("member {id} ends"),
        Change::Target(id, Some(target)) => format!("{id} is to have [{}]", partitions(target)),
        Change::Target(id, None) => format!("{id} is to have nothing"),
        Change::CurrentAssignment(id, Some(current)) => {
            let revoking = match current.revoking.is_empty() {
                true => String::new(),
                false => format!(" gives up [{}]", partitions(&current.revoking)),
            };
            format!(
                "{id} epoch {} {:?} has [{}]{revoking}",
                current.epoch,
                current.state,
                partitions(&current.assigned)
            )
        }
        Change::CurrentAssignment(id, None) => format!("{id} has nothing"),
    }
}

/// Formats a batch with one line per record.
pub(super) fn batch(bytes: &Bytes) -> Vec<String> {
    let mut lines = Vec::new();
    for batch in record::split(bytes) {
        let batch = batch.expect("the log holds batches");
        for record in batch.records(Limits::default()) {
            let record = record.expect("batches hold records");
            let key = record.key.unwrap_or_default();
            lines.push(match GroupRecord::decode(&key, record.value.as_ref()) {
                Ok(Some(typed)) => self::record(&typed),
                Ok(None) => "record of another kind".to_owned(),
                Err(error) => format!("bad record: {error}"),
            });
        }
    }
    lines
}

fn record(record: &GroupRecord) -> String {
    match record {
        GroupRecord::Group { group, value: None } => format!("record: group {group} ends"),
        GroupRecord::Group { group, value: Some(stored) } => {
            let (kind, protocol) = (opt(stored.protocol_type.as_ref()), opt(stored.protocol.as_ref()));
            let members = stored.members.iter().map(|member| {
                let id = match &member.instance {
                    Some(instance) => format!("{}({instance})", member.id),
                    None => member.id.to_string(),
                };
                format!("{id}[{}]={:?}", metadata(&member.subscription), assigned(&member.assignment))
            });
            let members = members.collect::<Vec<_>>().join(" ");
            let (generation, leader) = (stored.generation, opt(stored.leader.as_ref()));
            format!(
                "record: group {group} generation {generation} {kind}/{protocol} leader {leader} members [{members}]"
            )
        }
        GroupRecord::Consumer { group, change } => format!("record: group {group} {}", self::change(change)),
        GroupRecord::Hold { group, member, timeout: Some(timeout) } => {
            format!("record: hold {group} [{member}] for {timeout:?}")
        }
        GroupRecord::Hold { group, member, timeout: None } => format!("record: hold {group} [{member}] ends"),
        GroupRecord::Streams { group, change } => format!("record: group {group} {change:?}"),
        GroupRecord::Share { group, change } => format!("record: group {group} {}", sharing::change(change)),
        GroupRecord::Offset { group, topic, partition, value: None } => {
            format!("record: offset {group} {topic}/{partition} ends")
        }
        GroupRecord::Offset { group, topic, partition, value: Some(stored) } => {
            let expires = stored.expire_ms.map(|ms| format!(" expires at {ms}")).unwrap_or_default();
            let (offset, at) = (stored.offset, stored.commit_ms);
            format!("record: offset {group} {topic}/{partition} = {offset} at {at}{expires}")
        }
    }
}
