//! Metadata, DescribeTopicPartitions and FindCoordinator.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::message::describe_topic_partitions::{Cursor, TopicRequest};
use goatq_protocol::message::metadata::MetadataRequestTopic;
use goatq_protocol::message::{DescribeTopicPartitionsRequest, FindCoordinatorRequest, MetadataRequest};
use goatq_protocol::{ErrorCode, Uuid};

use super::{clients, topic_name};
use crate::Operation::{AlterConfigs, ClusterAction, Create, Describe, Read};
use crate::{ADMIN, Client, Permission, Sequence};

pub(super) fn run(s: &Sequence) -> Result<()> {
    let (a, b) = (s.create_topic("a", 3, &[])?, s.create_topic("b", 1, &[])?);
    let clients = clients(
        s,
        &[
            Permission::topic(&a.name, s.pick(&[Describe, Read, AlterConfigs])),
            Permission::topic(&b.name, Describe),
            Permission::topic(&s.name("c"), Describe),
            s.pick(&[Permission::topic(&s.name("c"), Create), Permission::cluster(Create)]),
            Permission::cluster(Describe),
            Permission::cluster(ClusterAction),
            Permission::group(&s.name("key"), Describe),
            Permission::transactional_id(&s.name("key"), Describe),
        ],
    )?;
    for step in 0..150 {
        let client = s.pick(&clients);
        match s.range(0..4) {
            0 => describe_partitions(s, client)?,
            1 => find_coordinator(s, client)?,
            _ => metadata(s, client, &[a.id, b.id, s.uuid()], step > 50)?,
        }
    }
    page_through_all_topics(s)
}

/// Topic `c` does not exist until a request with `may_create` names it.
fn metadata(s: &Sequence, client: Client, ids: &[Uuid], may_create: bool) -> Result<()> {
    let version = s.version::<MetadataRequest>().max(if may_create { 0 } else { 4 });
    let topic = || match version >= 10 && s.chance(30) {
        true => MetadataRequestTopic { topic_id: s.pick(ids), name: s.chance(30).then(|| topic_name(s)) },
        false => MetadataRequestTopic {
            topic_id: Uuid::ZERO,
            name: Some(s.mostly(topic_name(s), &["__consumer_offsets".into()])),
        },
    };
    let request = MetadataRequest {
        topics: s.chance(90).then(|| s.several(0..4, topic)),
        allow_auto_topic_creation: version < 4 || (may_create && s.chance(50)),
        include_cluster_authorized_operations: s.chance(50),
        include_topic_authorized_operations: s.chance(50),
    };
    let creates = request.allow_auto_topic_creation;
    let response = s.request(client, version, &request).case("auto-creation", creates).send()?;
    if creates && response.topics.iter().any(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code()) {
        s.await_partitions(&s.name("c"), 1)?;
    }
    Ok(())
}

fn describe_partitions(s: &Sequence, client: Client) -> Result<()> {
    let cursor = s.chance(40).then(|| Cursor { topic_name: topic_name(s), partition_index: s.range(-1..5) });
    let partitions = |topic: &ByteString| if *topic == s.name("a") { 3 } else { 1 };
    let past_end = cursor.clone().filter(|cursor| cursor.partition_index > partitions(&cursor.topic_name));
    let mut topics = match &past_end {
        Some(cursor) => vec![TopicRequest { name: cursor.topic_name.clone() }],
        None => s.several(0..5, || TopicRequest { name: topic_name(s) }),
    };
    // Kafka fails the whole request on an empty name, so that name comes alone.
    let has_empty_name = topics.iter().any(|topic| topic.name.is_empty());
    if has_empty_name {
        topics = vec![TopicRequest::default()];
    }
    // The topics of other sequences would fill a small page. Any user can see some: `security/acls` grants to `User:*`.
    let response_partition_limit = if topics.is_empty() { 2000 } else { s.pick(&[-1, 0, 1, 2, 3, 4, i32::MAX]) };
    let request = DescribeTopicPartitionsRequest { topics, response_partition_limit, cursor };
    s.request(client, s.version::<DescribeTopicPartitionsRequest>(), &request)
        .case("empty name", has_empty_name)
        .case("cursor past the end", past_end.is_some())
        .check()
}

/// Each page starts in topic `a` and ends before `b`, so it holds no topic of another sequence.
fn page_through_all_topics(s: &Sequence) -> Result<()> {
    for (partition_index, response_partition_limit) in [(0, 0), (0, 2), (1, 1), (1, 2), (2, -1)] {
        let cursor = Some(Cursor { topic_name: s.name("a"), partition_index });
        s.check(ADMIN, &DescribeTopicPartitionsRequest { topics: Vec::new(), response_partition_limit, cursor })?;
    }
    Ok(())
}

fn find_coordinator(s: &Sequence, client: Client) -> Result<()> {
    let share_key = |group: &str, partition: &str| format!("{group}:{}:{partition}", s.uuid()).into();
    let key = || match s.range(0..3) {
        0 => s.name("key"),
        1 => share_key(s.pick(&["g", "g", "g:h", "", " "]), s.pick(&["0", "0", "-1", "x"])),
        _ => s.pick(&[s.name("other"), "".into(), "g:not-an-id:0".into()]),
    };
    let key_type = s.mostly(s.range(0..3), &[-1, 3]);
    s.check(client, &FindCoordinatorRequest { key: key(), key_type, coordinator_keys: s.several(0..4, key) })
}
