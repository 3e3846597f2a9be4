//! Listing, describing, creating and deleting topics.

use std::collections::BTreeMap;
use std::slice;

use futures_util::future::LocalBoxFuture;
use goatq_protocol::message::create_partitions::CreatePartitionsTopic;
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig};
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use goatq_protocol::message::describe_log_dirs::DescribableLogDirTopic;
use goatq_protocol::message::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use goatq_protocol::message::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, DescribeLogDirsRequest,
    MetadataRequest,
};
use serde::{Deserialize, Serialize};

use super::cluster::{Broker, LogDir};
use super::configs::{ConfigEntry, Resource, min_in_sync_note};
use super::error::{check_all, check_partition, no_leader, on_topic};
use super::plan::figure;
use super::{Admin, AdminError, ErrorKind, Result, TIMEOUT_MS, Target, check, single};

#[derive(Debug, Clone, Default, Serialize)]
pub struct Topic {
    pub name: String,
    pub id: String,
    pub internal: bool,
    /// Sorted by index.
    pub partitions: Vec<Partition>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Partition {
    pub partition: i32,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

#[derive(Debug, Clone, Serialize)]
pub struct TopicSummary {
    pub name: String,
    pub internal: bool,
    pub partitions: usize,
    pub replication_factor: usize,
    pub under_replicated: usize,
    pub offline: usize,
    /// The size of one copy. Unknown to a user who may not describe the cluster.
    pub bytes: Option<u64>,
}

#[derive(Debug, Clone, Serialize)]
pub struct TopicDetail {
    pub name: String,
    pub id: String,
    pub(crate) internal: bool,
    pub partitions: Vec<PartitionDetail>,
    /// Unknown to a user who may not describe them.
    pub configs: Option<Vec<ConfigEntry>>,
    /// Present if the durability raises the minimum ISR above `min.insync.replicas`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_isr_note: Option<String>,
}

#[derive(Debug, Clone, Serialize)]
pub struct PartitionDetail {
    #[serde(flatten)]
    pub state: Partition,
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
    pub bytes: Option<u64>,
    /// The size of the records in the object store. Unknown unless the topic is tiered.
    pub remote_bytes: Option<u64>,
}

/// A topic to create. The broker's defaults apply to what is left out.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewTopic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    #[serde(default)]
    pub configs: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Serialize)]
pub struct CreatedTopic {
    pub(crate) name: String,
    pub partitions: i32,
    pub replication_factor: i16,
}

impl Partition {
    pub fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.replicas.len()
    }
}

impl Topic {
    fn new(topic: MetadataResponseTopic) -> Result<Self> {
        let name = topic.name.unwrap_or_default().to_string();
        check(topic.error_code, None)
            .map_err(on_topic("Describe"))
            .map_err(|error| error.about(format_args!("topic {name}")))?;
        let partitions = topic.partitions.into_iter().map(|partition| Partition {
            partition: partition.partition_index,
            leader: (partition.leader_id >= 0).then_some(partition.leader_id),
            replicas: partition.replica_nodes,
            isr: partition.isr_nodes,
        });
        let mut partitions: Vec<_> = partitions.collect();
        partitions.sort_by_key(|partition| partition.partition);
        Ok(Self { name, id: topic.topic_id.to_string(), internal: topic.is_internal, partitions })
    }

    /// Returns the smallest replica count of a partition.
    pub fn replication_factor(&self) -> usize {
        self.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0)
    }

    pub fn partition(&self, index: i32) -> Result<&Partition> {
        let position = self.partitions.binary_search_by_key(&index, |partition| partition.partition);
        position.map(|position| &self.partitions[position]).map_err(|_| {
            let name = &self.name;
            let last = self.partitions.len().saturating_sub(1);
            AdminError::new(ErrorKind::NotFound, format!("topic {name} has no partition {index}; the last is {last}"))
        })
    }

    pub fn leader(&self, index: i32) -> Result<i32> {
        self.partition(index)?.leader.ok_or_else(|| no_leader(&self.name, index))
    }

    pub fn indexes(&self) -> Vec<i32> {
        self.partitions.iter().map(|partition| partition.partition).collect()
    }

    /// Keeps the given partitions, or all if none is given.
    pub fn select(&mut self, indexes: &[i32]) -> Result<()> {
        if !indexes.is_empty() {
            let selected = indexes.iter().map(|index| Ok((*index, self.partition(*index)?.clone())));
            self.partitions = selected.collect::<Result<BTreeMap<_, _>>>()?.into_values().collect();
        }
        Ok(())
    }
}

/// Groups the partitions that have a leader by leader and topic.
pub(crate) fn by_leader(topics: &[Topic]) -> BTreeMap<i32, BTreeMap<&str, Vec<i32>>> {
    let mut leaders: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            if let Some(leader) = partition.leader {
                leaders.entry(leader).or_default().entry(&topic.name).or_default().push(partition.partition);
            }
        }
    }
    leaders
}

/// The size of each partition's largest replica.
#[derive(Default)]
pub(crate) struct PartitionSizes(BTreeMap<String, BTreeMap<i32, u64>>);

impl PartitionSizes {
    /// Takes the topic, partition and bytes of each replica.
    pub(crate) fn new(replicas: impl IntoIterator<Item = (String, i32, u64)>) -> Self {
        let mut sizes = Self::default();
        for (topic, partition, bytes) in replicas {
            let size = sizes.0.entry(topic).or_default().entry(partition).or_default();
            *size = bytes.max(*size);
        }
        sizes
    }

    pub(crate) fn in_dirs(dirs: &[LogDir]) -> Self {
        Self::new(dirs.iter().flat_map(|dir| &dir.replicas).map(|it| (it.topic.clone(), it.partition, it.bytes)))
    }

    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<u64> {
        self.0.get(topic)?.get(&partition).copied()
    }
}

impl Admin {
    /// Sends one Metadata request and returns a result per topic, sorted by name.
    pub async fn metadata(&self, names: Option<&[String]>, auto_create: bool) -> Result<Vec<Result<Topic>>> {
        let named = |name: &String| MetadataRequestTopic { name: Some(name.as_str().into()), ..Default::default() };
        let topics = names.map(|names| names.iter().map(named).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: auto_create, ..Default::default() };
        let mut response = self.look_up(&request, 12).await?;
        self.remember_brokers(response.brokers.iter().map(Broker::listed));
        response.topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(response.topics.into_iter().map(Topic::new).collect())
    }

    /// Returns the named topics, or all that the user may describe.
    pub fn topics<'a>(&'a self, names: Option<&'a [String]>) -> LocalBoxFuture<'a, Result<Vec<Topic>>> {
        Box::pin(
            async move { self.retrying(|| async { self.metadata(names, false).await?.into_iter().collect() }).await },
        )
    }

    pub async fn topic(&self, name: &str) -> Result<Topic> {
        single(self.topics(Some(&[name.to_owned()])).await?)
    }

    /// Waits until the responding broker knows a topic that was just created, perhaps through another broker.
    pub(crate) async fn wait_for_topic(&self, name: &str) -> Result<()> {
        let transient = |error: AdminError| match error.kind {
            ErrorKind::NotFound => AdminError { kind: ErrorKind::Failed, ..error },
            _ => error,
        };
        self.retrying(|| async { self.topic(name).await.map(drop).map_err(transient) }).await
    }

    /// A user without Describe on the cluster gets the sizes of the topics that it may describe.
    pub(crate) async fn sizes(&self, only: Option<&Topic>) -> Result<PartitionSizes> {
        let selection =
            |it: &Topic| vec![DescribableLogDirTopic { topic: it.name.as_str().into(), partitions: it.indexes() }];
        Ok(match self.query_log_dirs(DescribeLogDirsRequest { topics: only.map(selection) }).await {
            Err(error) if error.kind == ErrorKind::Denied => {
                PartitionSizes::new(self.own_replicas(only.map(|topic| &*topic.name)).await?)
            }
            dirs => PartitionSizes::in_dirs(&dirs?),
        })
    }

    /// Fails if another topic has taken this one's name. The change that follows reports any other failure.
    pub async fn require_same_topic(&self, name: &str, id: &str) -> Result<()> {
        if figure(self.topic(name)).await.is_some_and(|topic| topic.id != id) {
            let message = format!("topic {name} was deleted and created again meanwhile, so it stays as it is");
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        Ok(())
    }

    pub fn list_topics(&self) -> LocalBoxFuture<'_, Result<Vec<TopicSummary>>> {
        Box::pin(async move {
            let (topics, sizes) = tokio::join!(self.topics(None), self.sizes(None));
            let sizes = sizes.unwrap_or_default();
            let summary = |topic: &Topic| {
                let partitions = || topic.partitions.iter();
                TopicSummary {
                    name: topic.name.clone(),
                    internal: topic.internal,
                    partitions: topic.partitions.len(),
                    replication_factor: topic.replication_factor(),
                    under_replicated: partitions().filter(|partition| partition.is_under_replicated()).count(),
                    offline: partitions().filter(|partition| partition.leader.is_none()).count(),
                    bytes: partitions().map(|it| sizes.get(&topic.name, it.partition)).sum(),
                }
            };
            Ok(topics?.iter().map(summary).collect())
        })
    }

    /// Returns the offsets from start to end by topic, or `None` if a leader does not respond. That is more than the
    /// records where compaction has left gaps, or transactions their markers and aborted records.
    pub async fn record_counts(&self) -> Result<BTreeMap<String, Option<i64>>> {
        Ok(self.count_records(&self.topics(None).await?).await)
    }

    pub(crate) async fn count_records(&self, topics: &[Topic]) -> BTreeMap<String, Option<i64>> {
        let (starts, ends) = self.log_bounds(topics, false).await;
        let count = |Topic { name, partitions, .. }: &Topic| {
            let add = |sum: i64, &Partition { partition, .. }: &Partition| {
                Some(sum.saturating_add((ends.get(name, partition)? - starts.get(name, partition)?).max(0)))
            };
            (name.clone(), partitions.iter().try_fold(0, add))
        };
        topics.iter().map(count).collect()
    }

    pub fn describe_topic<'a>(&'a self, name: &'a str) -> LocalBoxFuture<'a, Result<TopicDetail>> {
        Box::pin(async move {
            let topic = self.topic(name).await?;
            let resource = Resource::Topic(name.to_owned());
            let ((starts, ends), sizes, configs, remote_sizes) = tokio::join!(
                self.log_bounds(slice::from_ref(&topic), false),
                self.sizes(Some(&topic)),
                self.configs(&resource),
                self.remote_sizes(&topic)
            );
            let configs = match configs {
                Err(error) if error.kind == ErrorKind::Denied => None,
                configs => Some(configs?),
            };
            let min_isr_note = configs.as_ref().and_then(|it| min_in_sync_note(it, topic.replication_factor()));
            let sizes = sizes.unwrap_or_default();
            let partitions = topic.partitions.into_iter().map(|state| PartitionDetail {
                start_offset: starts.get(name, state.partition),
                end_offset: ends.get(name, state.partition),
                bytes: sizes.get(name, state.partition),
                remote_bytes: remote_sizes.get(&state.partition).copied(),
                state,
            });
            let partitions = partitions.collect();
            Ok(TopicDetail {
                name: topic.name,
                id: topic.id,
                internal: topic.internal,
                partitions,
                configs,
                min_isr_note,
            })
        })
    }

    /// Returns [`TopicDetail::min_isr_note`] without asking the partitions' leaders.
    pub async fn min_isr_note(&self, name: &str) -> Result<Option<String>> {
        let configs = self.configs(&Resource::Topic(name.to_owned())).await?;
        Ok(min_in_sync_note(&configs, self.topic(name).await?.replication_factor()))
    }

    pub async fn create_topic(&self, topic: &NewTopic) -> Result<CreatedTopic> {
        self.send_new_topic(topic, false).await
    }

    /// Checks a new topic without creating it.
    pub async fn validate_topic(&self, topic: &NewTopic) -> Result<CreatedTopic> {
        self.send_new_topic(topic, true).await
    }

    async fn send_new_topic(&self, topic: &NewTopic, validate_only: bool) -> Result<CreatedTopic> {
        let config =
            |(name, value): (String, String)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
        let topics = vec![CreatableTopic {
            name: topic.name.as_str().into(),
            num_partitions: topic.partitions.unwrap_or(-1),
            replication_factor: topic.replication_factor.unwrap_or(-1),
            assignments: Vec::new(),
            configs: topic.configs.clone().into_iter().map(config).collect(),
        }];
        let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only };
        self.call_as(!validate_only, Target::Any, &request, 7, |response| {
            let result = single(response.topics)?;
            check(result.error_code, result.error_message.as_deref())?;
            let partitions = result.num_partitions;
            let replication_factor = result.replication_factor;
            Ok(CreatedTopic { name: topic.name.clone(), partitions, replication_factor })
        })
        .await
    }

    pub async fn delete_topic(&self, name: &str) -> Result<()> {
        let request =
            DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: TIMEOUT_MS, ..Default::default() };
        self.call(Target::Any, &request, 5, |response| {
            let result = single(response.responses)?;
            check(result.error_code, result.error_message.as_deref())
        })
        .await
    }

    /// Raises the partition count to `total`.
    pub async fn add_partitions(&self, name: &str, total: i32) -> Result<()> {
        self.create_partitions(name, total, false).await
    }

    pub(crate) async fn create_partitions(&self, name: &str, total: i32, validate_only: bool) -> Result<()> {
        let topics = vec![CreatePartitionsTopic { name: name.into(), count: total, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only };
        self.call(Target::Any, &request, 3, |response| {
            let result = single(response.results)?;
            check(result.error_code, result.error_message.as_deref())
        })
        .await
    }

    /// Deletes the records before the given offset of each partition.
    pub async fn delete_records(&self, name: &str, offsets: &BTreeMap<i32, i64>) -> Result<()> {
        self.changing(|| async {
            let topic = self.topic(name).await?;
            let mut leaders: BTreeMap<i32, Vec<_>> = BTreeMap::new();
            let mut results = Vec::new();
            for (&partition_index, &offset) in offsets {
                match topic.leader(partition_index) {
                    Ok(id) => leaders.entry(id).or_default().push(DeleteRecordsPartition { partition_index, offset }),
                    Err(error) => results.push(Err(error)),
                }
            }
            for (leader, partitions) in leaders {
                let number = partitions.len();
                let topics = vec![DeleteRecordsTopic { name: name.into(), partitions }];
                let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS };
                match self.send(Target::Broker(leader), &request, 2).await.and_then(|it| single(it.topics)) {
                    Ok(topic) => results.extend(
                        topic
                            .partitions
                            .iter()
                            .map(|result| check_partition(name, result.partition_index, result.error_code, None)),
                    ),
                    Err(error) => results.extend(vec![Err(error); number]),
                }
            }
            check_all(results, "trimmed", "partition").map_err(on_topic("Delete"))
        })
        .await
    }
}
