//! Topic administration and leader discovery.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytestring::ByteString;
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig, CreatableTopicResult};
use goatq_protocol::message::delete_topics::DeleteTopicState;
use goatq_protocol::message::list_offsets::{LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsTopic};
use goatq_protocol::message::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use goatq_protocol::message::{
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, ListOffsetsRequest, MetadataRequest,
    MetadataResponse,
};
use goatq_protocol::{ErrorCode, Uuid};

use crate::clock::Clock;
use crate::wire::{Connection, check, error_name};

/// How long a new cluster may take to register enough brokers for the replication factor.
pub(crate) const BROKERS_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a new topic may take to get leaders.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(120);
const LEADERS_POLL: Duration = Duration::from_millis(50);

/// A partition and its leader's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) topic: ByteString,
    pub(crate) topic_id: Uuid,
    pub(crate) index: i32,
    pub(crate) leader: String,
}

/// The settings of a new topic.
#[derive(Debug, Clone, Default)]
pub(crate) struct TopicSpec {
    pub(crate) partitions: i32,
    pub(crate) replication_factor: i16,
    pub(crate) configs: Vec<(String, String)>,
}

/// Creates topics and waits until all their partitions have leaders. Existing topics are left unchanged.
pub(crate) async fn create(bootstrap: &str, topics: &[String], spec: &TopicSpec) -> Result<()> {
    let mut connection = Connection::open(bootstrap).await?;
    let request = create_request(topics, spec);
    let clock = Clock::start();
    let response = loop {
        let response = send_create(&mut connection, &request).await?;
        if !response.topics.iter().any(lacks_brokers) || clock.now() > BROKERS_TIMEOUT {
            break response;
        }
        tokio::time::sleep(LEADERS_POLL).await;
    };
    for topic in response.topics {
        if topic.error_code != ErrorCode::TopicAlreadyExists.code() {
            check_created(&topic)?;
        }
    }
    wait_until_ready(&mut connection, bootstrap, topics).await.map(drop)
}

pub(crate) fn create_request(topics: &[String], spec: &TopicSpec) -> CreateTopicsRequest {
    let configs: Vec<CreatableTopicConfig> = spec
        .configs
        .iter()
        .map(|(name, value)| CreatableTopicConfig { name: name.as_str().into(), value: Some(value.as_str().into()) })
        .collect();
    let topics_to_create = topics.iter().map(|name| CreatableTopic {
        name: name.as_str().into(),
        num_partitions: spec.partitions,
        replication_factor: spec.replication_factor,
        configs: configs.clone(),
        ..CreatableTopic::default()
    });
    CreateTopicsRequest { topics: topics_to_create.collect(), ..CreateTopicsRequest::default() }
}

pub(crate) async fn send_create(
    connection: &mut Connection,
    request: &CreateTopicsRequest,
) -> Result<CreateTopicsResponse> {
    let response = connection.call(request).await?;
    if response.topics.iter().any(|topic| topic.error_code == ErrorCode::NotController.code()) {
        return open_controller(connection).await?.call(request).await;
    }
    Ok(response)
}

/// Connects to the controller. In a cluster with ZooKeeper, no other broker creates or deletes topics.
async fn open_controller(connection: &mut Connection) -> Result<Connection> {
    let response = metadata(connection, &[]).await?;
    let controller = response.brokers.iter().find(|broker| broker.node_id == response.controller_id);
    let controller = controller.context("the cluster has no controller")?;
    Connection::open(&format!("{}:{}", controller.host, controller.port)).await
}

pub(crate) fn lacks_brokers(topic: &CreatableTopicResult) -> bool {
    topic.error_code == ErrorCode::InvalidReplicationFactor.code()
}

pub(crate) fn check_created(topic: &CreatableTopicResult) -> Result<()> {
    let message = topic.error_message.as_deref().unwrap_or_default();
    check(topic.error_code).with_context(|| format!("creating topic {}: {message}", topic.name))
}

/// Waits until new topics can be used, and returns their metadata.
pub(crate) async fn wait_until_ready(
    connection: &mut Connection,
    bootstrap: &str,
    topics: &[String],
) -> Result<MetadataResponse> {
    let metadata = wait_for_leaders(connection, topics).await?;
    let serve = wait_until_served(bootstrap, topics);
    tokio::time::timeout(LEADERS_TIMEOUT, serve)
        .await
        .context("timed out waiting for the leaders to serve the new topics")??;
    Ok(metadata)
}

/// Waits until the leaders serve all partitions. Metadata can name a leader before that broker has taken over.
async fn wait_until_served(bootstrap: &str, topics: &[String]) -> Result<()> {
    for group in by_leader(&partitions(bootstrap, topics).await?) {
        let leader = &group.first().context("a leader without partitions")?.leader;
        let mut connection = Connection::open(leader).await?;
        while let Err(error) = offsets(&mut connection, &group, LATEST_TIMESTAMP).await {
            // An I/O error means that the connection is lost. Retry any other error.
            ensure!(error.downcast_ref::<std::io::Error>().is_none(), "{error:#}");
            tokio::time::sleep(LEADERS_POLL).await;
        }
    }
    Ok(())
}

/// Deletes topics and waits until they leave the metadata. Ignores topics that do not exist.
pub(crate) async fn delete(bootstrap: &str, topics: &[String]) -> Result<()> {
    let mut connection = Connection::open(bootstrap).await?;
    let names: Vec<ByteString> = topics.iter().map(|name| name.as_str().into()).collect();
    let states = names.iter().map(|name| DeleteTopicState { name: Some(name.clone()), ..DeleteTopicState::default() });
    let request = DeleteTopicsRequest { topics: states.collect(), topic_names: names.clone(), timeout_ms: 30_000 };
    let mut responses = connection.call(&request).await?.responses;
    if responses.iter().any(|topic| topic.error_code == ErrorCode::NotController.code()) {
        responses = open_controller(&mut connection).await?.call(&request).await?.responses;
    }
    for response in responses {
        if response.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            check(response.error_code).with_context(|| format!("deleting {}", response.name.unwrap_or_default()))?;
        }
    }
    let gone = |topic: &MetadataResponseTopic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
    poll(&mut connection, topics, |response| response.topics.iter().all(gone))
        .await
        .context("waiting for the topics to be deleted")
        .map(drop)
}

/// Returns the partitions of existing topics, sorted by topic and index.
pub(crate) async fn partitions(bootstrap: &str, topics: &[String]) -> Result<Vec<Partition>> {
    let mut connection = Connection::open(bootstrap).await?;
    let response = metadata(&mut connection, topics).await?;
    let addresses: BTreeMap<i32, String> =
        response.brokers.iter().map(|broker| (broker.node_id, format!("{}:{}", broker.host, broker.port))).collect();
    let mut partitions = Vec::new();
    for topic in &response.topics {
        let name = topic.name.clone().unwrap_or_default();
        check(topic.error_code).with_context(|| format!("topic {name} (create it with --create or `topic create`)"))?;
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let Some(leader) = addresses.get(&partition.leader_id) else {
                bail!("partition {name}-{index} has no leader: {}", error_name(partition.error_code));
            };
            let (topic, topic_id, leader) = (name.clone(), topic.topic_id, leader.clone());
            partitions.push(Partition { topic, topic_id, index, leader });
        }
    }
    ensure!(!partitions.is_empty(), "no partitions");
    partitions.sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
    Ok(partitions)
}

/// Looks up each partition's offset for `timestamp`. The connected broker must lead all the partitions.
pub(crate) async fn offsets(connection: &mut Connection, partitions: &[Partition], timestamp: i64) -> Result<Vec<i64>> {
    let mut topics: BTreeMap<&ByteString, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for partition in partitions {
        let partition_index = partition.index;
        let current_leader_epoch = -1;
        let requested = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
        topics.entry(&partition.topic).or_default().push(requested);
    }
    let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.clone(), partitions });
    let request =
        ListOffsetsRequest { replica_id: -1, isolation_level: 0, topics: topics.collect(), timeout_ms: 30_000 };
    let mut found = BTreeMap::new();
    for topic in connection.call(&request).await?.topics {
        for partition in topic.partitions {
            check(partition.error_code).with_context(|| format!("listing offsets of {}", topic.name))?;
            found.insert((topic.name.clone(), partition.partition_index), partition.offset);
        }
    }
    partitions
        .iter()
        .map(|partition| {
            found
                .get(&(partition.topic.clone(), partition.index))
                .copied()
                .context("the ListOffsets response is missing a partition")
        })
        .collect()
}

async fn wait_for_leaders(connection: &mut Connection, topics: &[String]) -> Result<MetadataResponse> {
    let has_leaders = |topic: &MetadataResponseTopic| {
        topic.error_code == 0
            && !topic.partitions.is_empty()
            && topic.partitions.iter().all(|partition| partition.leader_id >= 0 && partition.error_code == 0)
    };
    poll(connection, topics, |response| response.topics.iter().all(has_leaders))
        .await
        .context("waiting for partition leaders")
}

/// Requests the metadata of `topics` until it satisfies `done`.
pub(crate) async fn poll(
    connection: &mut Connection,
    topics: &[String],
    done: impl Fn(&MetadataResponse) -> bool,
) -> Result<MetadataResponse> {
    let polling = async {
        loop {
            let response = metadata(connection, topics).await?;
            if done(&response) {
                return Ok(response);
            }
            tokio::time::sleep(LEADERS_POLL).await;
        }
    };
    tokio::time::timeout(LEADERS_TIMEOUT, polling).await?
}

pub(crate) async fn metadata(connection: &mut Connection, topics: &[String]) -> Result<MetadataResponse> {
    let topics = topics
        .iter()
        .map(|name| MetadataRequestTopic { name: Some(name.as_str().into()), ..MetadataRequestTopic::default() });
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    connection.call(&request).await
}

/// Groups partitions by the broker that leads them.
pub(crate) fn by_leader(partitions: &[Partition]) -> Vec<Vec<Partition>> {
    let mut groups: BTreeMap<&str, Vec<Partition>> = BTreeMap::new();
    for partition in partitions {
        groups.entry(&partition.leader).or_default().push(partition.clone());
    }
    groups.into_values().collect()
}

/// Distributes partitions over at most `connections` connections per leader. Each connection gets at least one.
pub(crate) fn distribute(partitions: &[Partition], connections: usize) -> Vec<Vec<Partition>> {
    let mut assignments = Vec::new();
    for group in by_leader(partitions) {
        let mut per_connection = vec![Vec::new(); connections.clamp(1, group.len())];
        let count = per_connection.len();
        for (index, partition) in group.into_iter().enumerate() {
            per_connection[index % count].push(partition);
        }
        assignments.extend(per_connection);
    }
    assignments
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(index: i32, leader: &str) -> Partition {
        Partition { topic: "t".into(), topic_id: Uuid::ZERO, index, leader: leader.to_owned() }
    }

    #[test]
    fn every_partition_goes_to_one_connection_of_its_leader() {
        let partitions: Vec<Partition> = (0..7).map(|index| partition(index, ["a", "b"][index as usize % 2])).collect();
        for connections in 1..6 {
            let assignments = distribute(&partitions, connections);
            assert_eq!(assignments.len(), connections.min(4) + connections.min(3));
            assert!(assignments.iter().all(|hand| hand.iter().all(|partition| partition.leader == hand[0].leader)));
            let mut all: Vec<i32> = assignments.iter().flatten().map(|partition| partition.index).collect();
            all.sort_unstable();
            assert_eq!(all, [0, 1, 2, 3, 4, 5, 6]);
        }
    }
}
