//! CreateTopics, CreatePartitions and DeleteTopics.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::create_partitions::{CreatePartitionsAssignment, CreatePartitionsTopic};
use goatq_protocol::message::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use goatq_protocol::message::delete_topics::DeleteTopicState;
use goatq_protocol::message::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest};

use super::{TIMEOUT_MS, clients, configs, replica_set, topic_name};
use crate::Operation::{Alter, Create, Delete, Describe, DescribeConfigs};
use crate::{ADMIN, Client, Permission, Sequence};

pub(super) fn run(s: &Sequence) -> Result<()> {
    let on_topics = |operation| Permission::topic(&s.name(""), operation).prefixed();
    let mut permissions = [Create, Delete, Alter, Describe, DescribeConfigs].map(on_topics).to_vec();
    permissions.extend(s.chance(50).then(|| Permission::cluster(s.pick(&[Create, Delete]))));
    let clients = clients(s, &permissions)?;
    let mut ids = vec![s.uuid()];
    for _ in 0..80 {
        let client = s.pick(&clients);
        match s.range(0..9) {
            0..3 => create(s, client)?,
            3..5 => add_partitions(s, client)?,
            5..7 => delete(s, client, &ids)?,
            _ => {
                let mut topics = s.send(ADMIN, 12, &MetadataRequest { topics: None, ..Default::default() })?.topics;
                topics.retain(|topic| topic.name.as_ref().is_some_and(|name| name.starts_with(&*s.name(""))));
                topics.sort_by(|a, b| a.name.cmp(&b.name));
                ids = topics.iter().map(|topic| topic.topic_id).chain([s.uuid()]).collect();
            }
        }
    }
    Ok(())
}

fn create(s: &Sequence, client: Client) -> Result<()> {
    let longest = format!("{:x<249}", &*s.name("")).into();
    let rare_names =
        [s.name(s.pick(&["d.e", "d_e"])), longest, "__cluster_metadata".into(), "__consumer_offsets".into()];
    let topics = s.several(0..4, || new_topic(s, if s.chance(25) { s.pick(&rare_names) } else { topic_name(s) }));
    let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: s.chance(50) };
    s.request(client, s.version::<CreateTopicsRequest>(), &request).check()
}

fn new_topic(s: &Sequence, name: ByteString) -> CreatableTopic {
    let configs = s.several(0..2, || {
        let (name, value) = configs::setting(s, configs::TOPIC);
        CreatableTopicConfig { name, value }
    });
    if s.chance(25) {
        let assignment = |index| CreatableReplicaAssignment {
            partition_index: s.mostly(index, &[-1, 0, 5]),
            broker_ids: replica_set(s),
        };
        let assignments = (0..s.range(1..3)).map(assignment).collect();
        let (num_partitions, replication_factor) = (s.mostly(-1, &[1]), s.mostly(-1, &[1]));
        return CreatableTopic { name, num_partitions, replication_factor, assignments, configs };
    }
    let num_partitions = s.mostly(s.pick(&[-1, 1, 2]), &[0, -2, i32::MIN]);
    let replication_factor = s.mostly(s.pick(&[-1, 1]), &[0, -2, 2, i16::MAX]);
    CreatableTopic { name, num_partitions, replication_factor, assignments: Vec::new(), configs }
}

fn add_partitions(s: &Sequence, client: Client) -> Result<()> {
    let topics = s.several(0..3, || CreatePartitionsTopic {
        name: topic_name(s),
        count: s.mostly(s.range(1..4), &[0, -1, i32::MIN]),
        assignments: s
            .chance(40)
            .then(|| s.several(0..3, || CreatePartitionsAssignment { broker_ids: replica_set(s) })),
    });
    s.check(client, &CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: s.chance(50) })
}

fn delete(s: &Sequence, client: Client, ids: &[Uuid]) -> Result<()> {
    let topics = s.several(0..4, || {
        let by_id = s.chance(50);
        let name = s.mostly(!by_id, &[by_id]).then(|| topic_name(s));
        DeleteTopicState { name, topic_id: if by_id { s.pick(ids) } else { Uuid::ZERO } }
    });
    let request =
        DeleteTopicsRequest { topics, topic_names: s.several(0..3, || topic_name(s)), timeout_ms: TIMEOUT_MS };
    s.request(client, s.pick(&[6, s.version::<DeleteTopicsRequest>()]), &request).check()
}
