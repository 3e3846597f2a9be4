//! Adapts the controller's balancer for the CLI: builds a [`Load`] from admin responses and turns a plan into requests.

use std::collections::{BTreeMap, BTreeSet};

use goatq_controller::balance::{BrokerLoad, Load, PartitionLoad, PlacementStatus, ReplicaChange};
use goatq_protocol::message::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use goatq_protocol::message::describe_log_dirs::DescribeLogDirsResult;
use goatq_protocol::message::{
    AlterPartitionReassignmentsRequest, DescribeClusterResponse, ListPartitionReassignmentsResponse, MetadataResponse,
};

use super::TIMEOUT_MS;

/// The admin responses that describe the cluster.
#[derive(Debug, Default)]
pub(super) struct ClusterResponses {
    pub(super) cluster: DescribeClusterResponse,
    pub(super) metadata: MetadataResponse,
    pub(super) reassignments: ListPartitionReassignmentsResponse,
    /// Log directories of each reachable broker.
    pub(super) directories: BTreeMap<i32, Vec<DescribeLogDirsResult>>,
    /// Brokers being drained.
    pub(super) drained: BTreeSet<i32>,
}

impl ClusterResponses {
    /// Builds the balancer's view of the cluster. Fenced brokers keep their replicas.
    pub(super) fn load(&self) -> Load {
        let brokers = self.cluster.brokers.iter().map(|broker| {
            let directories = self.directories.get(&broker.broker_id);
            let cordoned = directories.is_some_and(|all| !all.is_empty() && all.iter().all(|dir| dir.is_cordoned));
            let status = match () {
                () if self.drained.contains(&broker.broker_id) => PlacementStatus::Drained,
                () if broker.is_fenced => PlacementStatus::Away,
                () if cordoned => PlacementStatus::Cordoned,
                () => PlacementStatus::Serving,
            };
            let usable = |all: &Vec<DescribeLogDirsResult>| {
                all.iter().filter_map(|dir| u64::try_from(dir.usable_bytes).ok()).sum()
            };
            (
                broker.broker_id,
                BrokerLoad { rack: broker.rack.clone(), standing: status, free_bytes: directories.map(usable) },
            )
        });
        Load { brokers: brokers.collect(), partitions: self.partitions() }
    }

    fn partitions(&self) -> Vec<PartitionLoad> {
        let mut sizes: BTreeMap<(&str, i32), u64> = BTreeMap::new();
        for topic in self.directories.values().flatten().flat_map(|directory| &directory.topics) {
            for partition in &topic.partitions {
                let size = sizes.entry((&topic.name, partition.partition_index)).or_default();
                *size = (*size).max(u64::try_from(partition.partition_size).unwrap_or(0));
            }
        }
        let mut reassignments = BTreeMap::new();
        for topic in &self.reassignments.topics {
            reassignments.extend(
                topic.partitions.iter().map(|partition| ((&*topic.name, partition.partition_index), partition)),
            );
        }
        let topics = self.metadata.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?, &topic.partitions)));
        topics
            .flat_map(|(name, partitions)| partitions.iter().map(move |partition| (name, partition)))
            .map(|(name, partition)| {
                let key = (&**name, partition.partition_index);
                let moves = reassignments.get(&key);
                let stays = |replica: &i32| moves.is_none_or(|moves| !moves.removing_replicas.contains(replica));
                PartitionLoad {
                    topic: name.clone(),
                    partition: partition.partition_index,
                    replicas: partition.replica_nodes.iter().copied().filter(stays).collect(),
                    in_sync: partition.isr_nodes.clone(),
                    leader: partition.leader_id,
                    adding: moves.map(|moves| moves.adding_replicas.clone()).unwrap_or_default(),
                    moving: moves.is_some(),
                    bytes: sizes.get(&key).copied().unwrap_or(0),
                }
            })
            .collect()
    }
}

/// Builds the reassignment request for a set of replica changes.
pub(super) fn reassignment(changes: &[ReplicaChange]) -> AlterPartitionReassignmentsRequest {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for change in changes {
        let partition = ReassignablePartition { partition_index: change.partition, replicas: Some(change.to.clone()) };
        topics.entry(&change.topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| ReassignableTopic { name: name.into(), partitions });
    AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        allow_replication_factor_change: false,
        topics: topics.collect(),
    }
}

#[cfg(test)]
mod tests {
    use goatq_controller::balance::{Goals, Limits, plan};
    use goatq_protocol::message::describe_cluster::DescribeClusterBroker;
    use goatq_protocol::message::metadata::{MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    fn responses(brokers: &[(i32, &str)], partitions: &[&[i32]]) -> ClusterResponses {
        let brokers = brokers.iter().map(|(id, rack)| DescribeClusterBroker {
            broker_id: *id,
            rack: (!rack.is_empty()).then(|| (*rack).into()),
            ..DescribeClusterBroker::default()
        });
        let partitions = (0..).zip(partitions).map(|(partition_index, replicas)| MetadataResponsePartition {
            partition_index,
            leader_id: replicas[0],
            replica_nodes: replicas.to_vec(),
            isr_nodes: replicas.to_vec(),
            ..MetadataResponsePartition::default()
        });
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            partitions: partitions.collect(),
            ..MetadataResponseTopic::default()
        };
        ClusterResponses {
            cluster: DescribeClusterResponse { brokers: brokers.collect(), ..DescribeClusterResponse::default() },
            metadata: MetadataResponse { topics: vec![topic], ..MetadataResponse::default() },
            ..ClusterResponses::default()
        }
    }

    fn drained(mut responses: ClusterResponses, broker: i32) -> (Vec<Vec<i32>>, usize) {
        responses.drained.insert(broker);
        let plan = plan(&responses.load(), Goals::Repair, &Limits::UNBOUNDED);
        (plan.changes.into_iter().map(|change| change.to).collect(), plan.stuck.len())
    }

    #[test]
    fn drain_picks_least_loaded_brokers_and_keeps_replica_order() {
        let balanced =
            || responses(&[(1, ""), (2, ""), (3, ""), (4, "")], &[&[1, 2], &[2, 3], &[3, 1], &[1, 3], &[4, 2]]);
        assert_eq!(drained(balanced(), 1), (vec![vec![4, 2], vec![3, 4], vec![2, 3]], 0));
        assert_eq!(drained(balanced(), 9), (vec![], 0));
    }

    #[test]
    fn replicas_stay_in_different_racks_where_they_can() {
        let racks = responses(&[(1, "a"), (2, "b"), (3, "b"), (4, "a")], &[&[1, 2], &[4, 3], &[4], &[4], &[1, 4]]);
        assert_eq!(drained(racks, 1), (vec![vec![4, 2], vec![2, 4]], 0));
        let no_choice = responses(&[(1, "a"), (2, "b"), (3, "b")], &[&[1, 2]]);
        assert_eq!(drained(no_choice, 1), (vec![vec![3, 2]], 0));
    }

    #[test]
    fn unmovable_partitions_are_reported() {
        let full = responses(&[(1, ""), (2, "")], &[&[1, 2], &[1]]);
        assert_eq!(drained(full, 1), (vec![vec![2]], 1));
    }
}
