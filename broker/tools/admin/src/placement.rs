//! Replica placement: the balancer's view of the cluster, drained brokers and changes of the replication factor.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::balance::{
    BrokerLoad, DRAIN, LEADER_RACK, LeaderRacks, Load, MAINTENANCE, PartitionLoad, PlacementStatus, ReplicaChange,
};
use goatq_protocol::message::AlterReplicaLogDirsRequest;
use goatq_protocol::message::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use goatq_protocol::message::alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic};

use super::cluster::{Broker, LogDir, Reassignment};
use super::configs::{ConfigOperation, Resource, describe_request, entries, value_of};
use super::elections::ElectionType;
use super::topics::{PartitionSizes, Topic};
use super::{Admin, AdminError, ErrorKind, Result, Target, check, single};

impl Admin {
    /// Returns the balancer's view of the cluster, treating `draining` as drained too.
    pub async fn load(&self, draining: &[i32]) -> Result<Load> {
        let cluster = self.cluster().await?;
        let dirs = self.log_dirs(true).await?;
        let mut drained = self.drained().await?;
        drained.extend(draining);
        // A move may start or end meanwhile. If it were not listed, its old and new replicas would all seem to stay.
        let mut moves = self.reassignments().await?;
        let topics = self.topics(None).await?;
        moves.extend(self.reassignments().await?);
        let mut partitions = partitions(&topics, &dirs, &moves);
        partitions.extend(self.deleted_partitions_on(draining).await?);
        let mut brokers = brokers(&cluster.brokers, &dirs, &drained);
        for id in self.in_maintenance().await?.difference(&drained) {
            brokers.entry(*id).and_modify(|broker| broker.standing = PlacementStatus::Away);
        }
        Ok(Load { brokers, partitions })
    }

    /// Returns the racks that topics prefer for their leaders, as far as the user may see them.
    pub async fn leader_racks(&self) -> Result<LeaderRacks> {
        let topics = Vec::from_iter(self.topics(None).await?.into_iter().map(|topic| Resource::Topic(topic.name)));
        let results =
            self.call(Target::Any, &describe_request(&topics, &[LEADER_RACK]), 4, |it| Ok(it.results)).await?;
        let rack_of = |result| value_of(&entries(result).ok()?, LEADER_RACK);
        Ok(results.iter().filter_map(|result| Some((result.resource_name.to_string(), rack_of(result)?))).collect())
    }

    /// Returns the number of replicas assigned to each of the brokers.
    pub async fn replica_counts(&self, brokers: &[i32]) -> Result<BTreeMap<i32, usize>> {
        let topics = self.topics(None).await?;
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let mut counts = BTreeMap::new();
        for id in brokers {
            let deleted = self.deleted_partitions_on(&[*id]).await?.len();
            counts.insert(*id, deleted + partitions.clone().filter(|it| it.replicas.contains(id)).count());
        }
        Ok(counts)
    }

    /// Returns the brokers that get no replicas.
    pub async fn drained(&self) -> Result<BTreeSet<i32>> {
        self.listed_brokers(DRAIN).await
    }

    pub async fn in_maintenance(&self) -> Result<BTreeSet<i32>> {
        self.listed_brokers(MAINTENANCE).await
    }

    async fn listed_brokers(&self, key: &str) -> Result<BTreeSet<i32>> {
        let list: String = value_of(&self.configs(&Resource::Cluster).await?, key).unwrap_or_default();
        Ok(list.split(',').filter_map(|id| id.trim().parse().ok()).collect())
    }

    pub async fn set_drained(&self, brokers: &[i32], drained: bool) -> Result<()> {
        self.list_brokers(DRAIN, brokers, drained).await
    }

    pub async fn set_maintenance(&self, brokers: &[i32], is_on: bool) -> Result<()> {
        self.list_brokers(MAINTENANCE, brokers, is_on).await
    }

    /// Adds brokers to a cluster-wide list, or removes them.
    async fn list_brokers(&self, key: &str, brokers: &[i32], adds: bool) -> Result<()> {
        let operation = if adds { ConfigOperation::Append } else { ConfigOperation::Subtract };
        let list = brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        self.apply_config_operations(&Resource::Cluster, vec![operation.on(key, Some(&list))]).await
    }

    /// Starts the reassignments of a plan, and elects the preferred leader where replicas were only reordered.
    pub async fn apply_changes(&self, changes: &[ReplicaChange]) -> Result<()> {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for change in changes {
            let partition_index = change.partition;
            let replicas = Some(change.to.clone());
            topics.entry(&change.topic).or_default().push(ReassignablePartition { partition_index, replicas });
        }
        let topics = topics.into_iter().map(|(name, partitions)| ReassignableTopic { name: name.into(), partitions });
        self.alter_reassignments(topics.collect(), false).await?;
        let reordered = changes.iter().filter(|change| change.is_order());
        let reordered: Vec<_> = reordered.map(|change| (&*change.topic, change.partition)).collect();
        self.elect_leaders(ElectionType::Preferred, &reordered).await.map(drop)
    }

    /// Starts moving a broker's replica to another of its log directories.
    pub async fn move_to_dir(&self, broker: i32, topic: &str, partition: i32, path: &str) -> Result<()> {
        let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![partition] }];
        let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] };
        self.call(Target::Broker(broker), &request, 2, |response| {
            check(single(single(response.results)?.partitions)?.error_code, None)
        })
        .await
    }
}

/// Fenced brokers keep their replicas.
fn brokers(brokers: &[Broker], dirs: &[LogDir], drained: &BTreeSet<i32>) -> BTreeMap<i32, BrokerLoad> {
    let load = |broker: &Broker| {
        let dirs: Vec<_> = dirs.iter().filter(|dir| dir.broker == broker.id).collect();
        let standing = match () {
            () if drained.contains(&broker.id) => PlacementStatus::Drained,
            () if broker.fenced => PlacementStatus::Away,
            () if !dirs.is_empty() && dirs.iter().all(|dir| dir.cordoned) => PlacementStatus::Cordoned,
            () => PlacementStatus::Serving,
        };
        let free_bytes = (!dirs.is_empty()).then(|| dirs.iter().filter_map(|dir| dir.free_bytes).sum());
        (broker.id, BrokerLoad { rack: broker.rack.as_deref().map(Into::into), standing, free_bytes })
    };
    brokers.iter().map(load).collect()
}

fn partitions(topics: &[Topic], dirs: &[LogDir], moves: &[Reassignment]) -> Vec<PartitionLoad> {
    let sizes = PartitionSizes::in_dirs(dirs);
    let moves: BTreeMap<_, _> = moves.iter().map(|moved| ((moved.topic.as_str(), moved.partition), moved)).collect();
    let mut loads = Vec::new();
    for topic in topics {
        for partition in &topic.partitions {
            let key = (topic.name.as_str(), partition.partition);
            let moved = moves.get(&key);
            let stays = |replica: &i32| moved.is_none_or(|moved| !moved.removing.contains(replica));
            loads.push(PartitionLoad {
                topic: topic.name.as_str().into(),
                partition: partition.partition,
                replicas: partition.replicas.iter().copied().filter(stays).collect(),
                in_sync: partition.isr.clone(),
                leader: partition.leader.unwrap_or(-1),
                adding: moved.map(|moved| moved.adding.clone()).unwrap_or_default(),
                moving: moved.is_some(),
                bytes: sizes.get(key.0, key.1).unwrap_or(0),
            });
        }
    }
    loads
}

/// Plans the reassignments that give every partition of a topic `factor` replicas.
///
/// A new replica goes to the partition's least used rack, and there to the broker with the fewest replicas. Replicas
/// that are out of sync are removed first, and the leader never.
pub fn plan_replication_factor(load: &Load, topic: &str, factor: usize) -> Result<Vec<(i32, Option<Vec<i32>>)>> {
    let mut counts: BTreeMap<i32, usize> = load.brokers.keys().map(|id| (*id, 0)).collect();
    for id in load.partitions.iter().flat_map(|partition| &partition.replicas) {
        *counts.entry(*id).or_default() += 1;
    }
    let rack = |id: &i32| load.brokers.get(id).and_then(|broker| broker.rack.as_ref());
    let in_rack = |id: &i32, replicas: &[i32]| replicas.iter().filter(|other| rack(other) == rack(id)).count();
    let serves = |id: &i32| load.brokers.get(id).is_some_and(|broker| broker.standing == PlacementStatus::Serving);
    let mut targets = Vec::new();
    for partition in load.partitions.iter().filter(|it| it.topic == topic && it.replicas.len() != factor) {
        let mut replicas = partition.replicas.clone();
        while replicas.len() < factor {
            let candidates = counts.iter_mut().filter(|(id, _)| serves(id) && !replicas.contains(id));
            let Some((id, count)) = candidates.min_by_key(|(id, count)| (in_rack(id, &replicas), **count)) else {
                let message = format!("too few brokers for replication factor {factor}: {} available", replicas.len());
                return Err(AdminError::new(ErrorKind::Invalid, message));
            };
            *count += 1;
            replicas.push(*id);
        }
        while replicas.len() > factor
            && let Some(removed) = replicas.iter().copied().max_by_key(|id| {
                (
                    *id != partition.leader,
                    !partition.in_sync.contains(id),
                    !serves(id),
                    in_rack(id, &replicas),
                    counts[id],
                )
            })
        {
            counts.entry(removed).and_modify(|count| *count -= 1);
            replicas.retain(|id| *id != removed);
        }
        targets.push((partition.partition, Some(replicas)));
    }
    Ok(targets)
}

#[cfg(test)]
mod tests {
    use goatq_metadata::balance::{Goals, Limits, plan};

    use super::*;
    use crate::topics::Partition;

    fn load(racks: &[(i32, &str)], replicas: &[&[i32]]) -> Load {
        let broker = |&(id, rack): &(i32, &str)| Broker {
            id,
            rack: (!rack.is_empty()).then(|| rack.into()),
            ..Broker::default()
        };
        let states = (0..).zip(replicas).map(|(partition, ids)| Partition {
            partition,
            leader: Some(ids[0]),
            replicas: ids.to_vec(),
            isr: ids.to_vec(),
        });
        let topic = Topic { name: "t".into(), partitions: states.collect(), ..Topic::default() };
        let brokers = brokers(&racks.iter().map(broker).collect::<Vec<_>>(), &[], &BTreeSet::new());
        Load { brokers, partitions: partitions(&[topic], &[], &[]) }
    }

    fn drained(mut load: Load, broker: i32) -> (Vec<Vec<i32>>, usize) {
        load.brokers.entry(broker).and_modify(|broker| broker.standing = PlacementStatus::Drained);
        let plan = plan(&load, Goals::Repair, &Limits::UNBOUNDED);
        (plan.changes.into_iter().map(|change| change.to).collect(), plan.stuck.len())
    }

    #[test]
    fn drain_picks_least_loaded_brokers_and_keeps_replica_order() {
        let balanced = || load(&[(1, ""), (2, ""), (3, ""), (4, "")], &[&[1, 2], &[2, 3], &[3, 1], &[1, 3], &[4, 2]]);
        assert_eq!(drained(balanced(), 1), (vec![vec![4, 2], vec![3, 4], vec![2, 3]], 0));
        assert_eq!(drained(balanced(), 9), (vec![], 0));
    }

    #[test]
    fn replicas_stay_in_different_racks_where_they_can() {
        let racks = load(&[(1, "a"), (2, "b"), (3, "b"), (4, "a")], &[&[1, 2], &[4, 3], &[4], &[4], &[1, 4]]);
        assert_eq!(drained(racks, 1), (vec![vec![4, 2], vec![2, 4]], 0));
        let no_choice = load(&[(1, "a"), (2, "b"), (3, "b")], &[&[1, 2]]);
        assert_eq!(drained(no_choice, 1), (vec![vec![3, 2]], 0));
    }

    #[test]
    fn unmovable_partitions_are_reported() {
        let full = load(&[(1, ""), (2, "")], &[&[1, 2], &[1]]);
        assert_eq!(drained(full, 1), (vec![vec![2]], 1));
    }

    #[test]
    fn new_replicas_spread_over_racks_and_brokers() {
        let load = load(&[(1, "a"), (2, "a"), (3, "b"), (4, "b")], &[&[1], &[1], &[1, 2]]);
        assert_eq!(plan_replication_factor(&load, "t", 2), Ok(vec![(0, Some(vec![1, 3])), (1, Some(vec![1, 4]))]));
        assert!(plan_replication_factor(&load, "t", 5).is_err());
    }

    #[test]
    fn a_lower_factor_keeps_the_leader_and_in_sync_replicas() {
        let mut load = load(&[(1, ""), (2, ""), (3, "")], &[&[1, 2, 3]]);
        (load.partitions[0].leader, load.partitions[0].in_sync) = (3, vec![2, 3]);
        assert_eq!(plan_replication_factor(&load, "t", 2), Ok(vec![(0, Some(vec![2, 3]))]));
        assert_eq!(plan_replication_factor(&load, "t", 1), Ok(vec![(0, Some(vec![3]))]));
    }
}
