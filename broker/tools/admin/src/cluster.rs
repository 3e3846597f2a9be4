//! Brokers, the metadata quorum, log directories and reassignments.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use futures_util::stream::FuturesUnordered;
use goatq_protocol::Uuid;
use goatq_protocol::message::add_raft_voter::Listener;
use goatq_protocol::message::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use goatq_protocol::message::describe_log_dirs::DescribeLogDirsResult;
use goatq_protocol::message::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumReplica, DescribeQuorumRequestPartition, DescribeQuorumRequestTopic,
};
use goatq_protocol::message::metadata::{MetadataRequest, MetadataResponseBroker};
use goatq_protocol::message::{
    AddRaftVoterRequest, AlterPartitionReassignmentsRequest, DescribeClusterRequest, DescribeLogDirsRequest,
    DescribeQuorumRequest, DescribeQuorumResponse, ListPartitionReassignmentsRequest, RemoveRaftVoterRequest,
    UnregisterBrokerRequest,
};
use serde::{Serialize, Serializer};
use tokio::time::{sleep, timeout};

use super::{Admin, AdminError, ErrorKind, Result, TIMEOUT_MS, Target, check, known, single};

/// How long the quorum leader may take to respond; several election timeouts.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(8);
/// How long the first broker has to confirm a majority before the others are asked too.
const ASK_OTHERS_AFTER: Duration = Duration::from_millis(500);
/// A node that the quorum leader has not heard from for this long counts as down.
const VOTER_SILENCE_MS: i64 = 3_000;

#[derive(Debug, Clone, Serialize)]
pub struct Cluster {
    pub id: String,
    pub brokers: Vec<Broker>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Broker {
    pub id: i32,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
    pub fenced: bool,
}

/// The metadata quorum. Without a leader, the numbers are -1 and the lists are empty.
#[derive(Debug, Clone, Serialize)]
pub struct Quorum {
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: i64,
    pub has_majority: bool,
    pub voters: Vec<QuorumReplica>,
    pub observers: Vec<QuorumReplica>,
}

#[derive(Debug, Clone, Serialize)]
pub struct QuorumReplica {
    pub id: i32,
    #[serde(serialize_with = "uuid_text")]
    pub directory_id: Uuid,
    /// Metadata log entries behind the high watermark.
    pub lag: Option<i64>,
    pub responsive: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct LogDir {
    pub broker: i32,
    pub path: String,
    pub offline: bool,
    pub(crate) cordoned: bool,
    pub(crate) total_bytes: Option<u64>,
    pub(crate) free_bytes: Option<u64>,
    pub replicas: Vec<ReplicaSize>,
}

#[derive(Debug, Clone, Serialize)]
pub struct ReplicaSize {
    pub topic: String,
    pub partition: i32,
    pub bytes: u64,
    /// Whether this is the target of a move between directories.
    pub future: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct Reassignment {
    pub topic: String,
    pub partition: i32,
    pub(crate) replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

fn uuid_text<S: Serializer>(id: &Uuid, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

impl Broker {
    pub(crate) fn listed(broker: &MetadataResponseBroker) -> Self {
        Self {
            id: broker.node_id,
            host: broker.host.to_string(),
            port: broker.port.try_into().unwrap_or(0),
            rack: broker.rack.as_deref().map(str::to_owned),
            fenced: false,
        }
    }
}

impl Cluster {
    /// Returns the ids of the unfenced brokers.
    pub fn live_brokers(&self) -> Vec<i32> {
        self.brokers.iter().filter(|broker| !broker.fenced).map(|broker| broker.id).collect()
    }
}

impl Quorum {
    fn new(quorum: &DescribeQuorumPartition) -> Self {
        // The leader's own timestamp is the time of the response.
        let now = quorum.current_voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or(0);
        let replica = |replica: &DescribeQuorumReplica| QuorumReplica {
            id: replica.replica_id,
            directory_id: replica.replica_directory_id,
            lag: known(replica.log_end_offset).map(|end| quorum.high_watermark.saturating_sub(end).max(0)),
            responsive: now.saturating_sub(replica.last_fetch_timestamp) < VOTER_SILENCE_MS,
        };
        let voters: Vec<_> = quorum.current_voters.iter().map(replica).collect();
        Self {
            leader: quorum.leader_id,
            epoch: quorum.leader_epoch,
            high_watermark: quorum.high_watermark,
            has_majority: voters.iter().filter(|voter| voter.responsive).count() * 2 > voters.len(),
            voters,
            observers: quorum.observers.iter().map(replica).collect(),
        }
    }
}

impl LogDir {
    fn new(broker: i32, dir: &DescribeLogDirsResult) -> Self {
        let replicas = dir.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| ReplicaSize {
                topic: topic.name.to_string(),
                partition: partition.partition_index,
                bytes: partition.partition_size.try_into().unwrap_or(0),
                future: partition.is_future_key,
            })
        });
        Self {
            broker,
            path: dir.log_dir.to_string(),
            offline: dir.error_code != 0,
            cordoned: dir.is_cordoned,
            total_bytes: dir.total_bytes.try_into().ok(),
            free_bytes: dir.usable_bytes.try_into().ok(),
            replicas: replicas.collect(),
        }
    }
}

impl Admin {
    /// Describes all brokers, including fenced ones.
    pub fn cluster(&self) -> BoxFuture<'_, Result<Cluster>> {
        Box::pin(async move { self.retrying(|| self.try_cluster()).await })
    }

    /// Like [`Admin::cluster`], without retries.
    pub async fn try_cluster(&self) -> Result<Cluster> {
        let mut cluster =
            if self.is_portable { self.cluster_in_metadata().await? } else { self.described_cluster().await? };
        cluster.brokers.sort_by_key(|broker| broker.id);
        self.remember_brokers(cluster.brokers.iter().cloned());
        Ok(cluster)
    }

    async fn cluster_in_metadata(&self) -> Result<Cluster> {
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let response = self.send(Target::Any, &request, 12).await?;
        let id = response.cluster_id.unwrap_or_default().to_string();
        Ok(Cluster { id, brokers: response.brokers.iter().map(Broker::listed).collect() })
    }

    async fn described_cluster(&self) -> Result<Cluster> {
        let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
        let response = self.send(Target::Any, &request, 2).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let brokers = response.brokers.iter().map(|broker| Broker {
            id: broker.broker_id,
            host: broker.host.to_string(),
            port: broker.port.try_into().unwrap_or(0),
            rack: broker.rack.as_deref().map(str::to_owned),
            fenced: broker.is_fenced,
        });
        Ok(Cluster { id: response.cluster_id.to_string(), brokers: brokers.collect() })
    }

    /// Describes the quorum. One broker may be cut off from it, so only all of them together can deny a majority.
    pub fn quorum(&self) -> LocalBoxFuture<'_, Result<Quorum>> {
        Box::pin(async move {
            let targets = [Target::Any].into_iter().chain(self.known_brokers().into_iter().map(Target::Broker));
            let mut views: FuturesUnordered<_> = targets
                .map(|target| async move { (target, timeout(QUORUM_TIMEOUT, self.quorum_at(target)).await) })
                .collect();
            let unknown =
                DescribeQuorumPartition { leader_id: -1, leader_epoch: -1, high_watermark: -1, ..Default::default() };
            let mut newest = Quorum::new(&unknown);
            while let Some(view) = views.next().await {
                match view {
                    (_, Ok(Ok(quorum))) if quorum.has_majority => return Ok(quorum),
                    (_, Ok(Ok(quorum))) if quorum.epoch > newest.epoch => newest = quorum,
                    (Target::Any, Ok(Err(error))) if !error.is_transient() => return Err(error),
                    _ => {}
                }
            }
            Ok(newest)
        })
    }

    async fn quorum_at(&self, target: Target) -> Result<Quorum> {
        let partitions = vec![DescribeQuorumRequestPartition { partition_index: 0 }];
        let topics = vec![DescribeQuorumRequestTopic { topic_name: "__cluster_metadata".into(), partitions }];
        let request = DescribeQuorumRequest { topics };
        let read = |response: DescribeQuorumResponse| {
            check(response.error_code, response.error_message.as_deref())?;
            Ok(Quorum::new(&single(single(response.topics)?.partitions)?))
        };
        if target == Target::Any {
            return self.call(target, &request, 2, read).await;
        }
        sleep(ASK_OTHERS_AFTER).await;
        read(self.send(target, &request, 2).await?)
    }

    /// Gives a running controller a vote. `listener` is its controller listener.
    pub async fn add_voter(&self, id: i32, listener: Listener) -> Result<()> {
        let quorum = self.quorum().await?;
        let node = quorum.observers.iter().chain(&quorum.voters).find(|node| node.id == id).ok_or_else(|| {
            AdminError::new(ErrorKind::NotFound, format!("node {id} does not follow the quorum; start it first"))
        })?;
        let request = AddRaftVoterRequest {
            cluster_id: Some(self.cluster().await?.id.into()),
            timeout_ms: TIMEOUT_MS,
            voter_id: id,
            voter_directory_id: node.directory_id,
            listeners: vec![listener],
            ..Default::default()
        };
        self.call(Target::Any, &request, 0, |result| check(result.error_code, result.error_message.as_deref())).await
    }

    pub async fn remove_voter(&self, voter: &QuorumReplica) -> Result<()> {
        let cluster_id = Some(self.cluster().await?.id.into());
        let request = RemoveRaftVoterRequest { cluster_id, voter_id: voter.id, voter_directory_id: voter.directory_id };
        self.call(Target::Any, &request, 0, |result| check(result.error_code, result.error_message.as_deref())).await
    }

    pub async fn unregister_broker(&self, broker_id: i32) -> Result<()> {
        let request = UnregisterBrokerRequest { broker_id };
        self.call(Target::Any, &request, 0, |result| check(result.error_code, result.error_message.as_deref())).await
    }

    /// Describes the log directories of the brokers that respond.
    pub fn log_dirs(&self, with_replicas: bool) -> LocalBoxFuture<'_, Result<Vec<LogDir>>> {
        Box::pin(async move {
            self.query_log_dirs(DescribeLogDirsRequest { topics: (!with_replicas).then(Vec::new) }).await
        })
    }

    pub(crate) async fn query_log_dirs(&self, request: DescribeLogDirsRequest) -> Result<Vec<LogDir>> {
        let requests = self.cluster().await?.live_brokers().into_iter().map(|id| (id, request.clone())).collect();
        let mut dirs = Vec::new();
        for (broker, response) in self.query_each(requests, 5).await {
            let Ok(response) = response else { continue };
            check(response.error_code, None).map_err(|error| error.needing("Describe"))?;
            dirs.extend(response.results.iter().map(|dir| LogDir::new(broker, dir)));
        }
        Ok(dirs)
    }

    pub async fn reassignments(&self) -> Result<Vec<Reassignment>> {
        let request = ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics: None };
        self.call(Target::Any, &request, 0, |response| {
            check(response.error_code, response.error_message.as_deref())?;
            let all = response.topics.into_iter().flat_map(|topic| {
                topic.partitions.into_iter().map(move |partition| Reassignment {
                    topic: topic.name.to_string(),
                    partition: partition.partition_index,
                    replicas: partition.replicas,
                    adding: partition.adding_replicas,
                    removing: partition.removing_replicas,
                })
            });
            Ok(all.collect())
        })
        .await
    }

    /// Starts moving partitions to new replicas. `None` cancels a partition's reassignment.
    pub async fn reassign(&self, topic: &str, targets: &[(i32, Option<Vec<i32>>)]) -> Result<()> {
        let target = |(partition_index, replicas)| ReassignablePartition { partition_index, replicas };
        let partitions = targets.iter().cloned().map(target).collect();
        self.alter_reassignments(vec![ReassignableTopic { name: topic.into(), partitions }], true).await
    }

    pub(crate) async fn alter_reassignments(
        &self,
        topics: Vec<ReassignableTopic>,
        allow_replication_factor_change: bool,
    ) -> Result<()> {
        let request =
            AlterPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, allow_replication_factor_change, topics };
        self.call(Target::Any, &request, 1, |response| {
            check(response.error_code, response.error_message.as_deref())?;
            for topic in &response.responses {
                for result in &topic.partitions {
                    let name = format_args!("partition {}-{}", topic.name, result.partition_index);
                    check(result.error_code, result.error_message.as_deref()).map_err(|error| error.about(name))?;
                }
            }
            Ok(())
        })
        .await
    }
}
