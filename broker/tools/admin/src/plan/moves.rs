//! Plans moves of a topic's partitions between brokers, and follows them.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;
use serde::Serialize;

use super::{Plan, Step, ids};
use crate::cluster::Reassignment;
use crate::configs::{Resource, min_in_sync};
use crate::topics::{Partition, Topic, partition_sizes};
use crate::{Admin, Result, count, size};

/// A move in progress.
#[derive(Debug, Serialize)]
pub struct MoveProgress {
    #[serde(flatten)]
    pub reassignment: Reassignment,
    /// What the new replicas need in all. Unknown if no broker reports the partition's size.
    pub bytes: Option<u64>,
    pub copied_bytes: u64,
    /// Why the move cannot finish by itself.
    pub stuck: Option<String>,
}

impl MoveProgress {
    /// Says how much these moves have left to copy, and whether one is stuck.
    pub fn summary(moves: &[Self]) -> String {
        let left = size(moves.iter().map(|it| it.bytes.unwrap_or(0).saturating_sub(it.copied_bytes)).sum());
        let stuck = moves.iter().find_map(|it| Some(format!("; stuck, because {}", it.stuck.as_ref()?)));
        format!("{left} left to copy{}", stuck.unwrap_or_default())
    }
}

fn without(replicas: &[i32], others: &[i32]) -> Vec<i32> {
    replicas.iter().copied().filter(|id| !others.contains(id)).collect()
}

fn move_of<'a>(moves: &'a [Reassignment], topic: &Topic, index: i32) -> Option<&'a Reassignment> {
    moves.iter().find(|it| it.topic == topic.name && it.partition == index)
}

impl Admin {
    /// Plans to give each of these partitions the replicas `to`, the preferred leader first.
    pub fn plan_move<'a>(&'a self, topic: &'a Topic, to: &'a [i32]) -> LocalBoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let moves = self.reassignments().await?;
            let mut plan = Plan::default();
            let mut targets = Vec::new();
            let mut shrinking = BTreeMap::<usize, usize>::new();
            for Partition { partition: index, replicas, .. } in &topic.partitions {
                let name = format!("{}-{index}", topic.name);
                let moving = move_of(&moves, topic, *index);
                let target = without(replicas, moving.map_or(&[], |it| &it.removing));
                if target == to {
                    // The balancer can cancel a move of its own, until an operator has ordered the same.
                    plan.changes.extend(moving.map(|_| format!("Keep moving {name} to {}.", ids(to))));
                    targets.extend(moving.map(|_| (*index, Some(target))));
                    continue;
                }
                let current = without(replicas, moving.map_or(&[], |it| &it.adding));
                plan.changes.push(format!("Move {name} from brokers {} to {}.", ids(&current), ids(to)));
                plan.warnings.extend(moving.map(|_| format!("This replaces the move of {name} to {}.", ids(&target))));
                if current.len() > to.len() {
                    *shrinking.entry(current.len()).or_default() += 1;
                }
                targets.push((*index, Some(to.to_vec())));
            }
            if targets.is_empty() {
                return Ok(plan);
            }
            for (factor, partitions) in &shrinking {
                let partitions = count(partitions, "partition");
                plan.warnings
                    .push(format!("This deletes {} of the {factor} replicas of {partitions}.", factor - to.len()));
            }
            if let Some(factor) = shrinking.keys().next_back()
                && let Ok(configs) = self.configs(&Resource::Topic(topic.name.clone())).await
                && let minimum = min_in_sync(&configs, *factor)
                && minimum > to.len()
            {
                let copies = count(to.len(), "replica");
                plan.warnings
                    .push(format!("Writes with acks=all then wait for {copies} instead of at least {minimum}."));
            }
            let brokers = self.cluster().await?.brokers;
            let down = brokers.iter().filter(|broker| broker.fenced && to.contains(&broker.id));
            plan.warnings.extend(
                down.map(|it| format!("Broker {} is down; a move to it cannot finish until it returns.", it.id)),
            );
            plan.steps.push(Step::Reassign(topic.name.clone(), targets));
            Ok(plan)
        })
    }

    /// Plans to cancel the moves of these partitions. Kafka's cancellation forgets the order of the replicas, which
    /// would change the leader at the next preferred election. So the leader comes first again.
    pub async fn plan_revert(&self, topic: &Topic) -> Result<Plan> {
        let moves = self.reassignments().await?;
        let mut plan = Plan::default();
        let mut cancelled = Vec::new();
        let mut reordered = Vec::new();
        for Partition { partition: index, leader, .. } in &topic.partitions {
            let Some(moving) = move_of(&moves, topic, *index) else { continue };
            let mut original = without(&moving.replicas, &moving.adding);
            if let Some(position @ 1..) = original.iter().position(|id| Some(*id) == *leader) {
                original[..=position].rotate_right(1);
                reordered.push((*index, Some(original.clone())));
            }
            plan.changes.push(format!("Return {}-{index} to brokers {}.", topic.name, ids(&original)));
            cancelled.push((*index, None));
        }
        for targets in [cancelled, reordered].into_iter().filter(|targets| !targets.is_empty()) {
            plan.steps.push(Step::Reassign(topic.name.clone(), targets));
        }
        Ok(plan)
    }

    /// Lists the moves in progress.
    pub fn move_progress(&self) -> LocalBoxFuture<'_, Result<Vec<MoveProgress>>> {
        Box::pin(async move {
            let moves = self.reassignments().await?;
            if moves.is_empty() {
                return Ok(Vec::new());
            }
            let (cluster, dirs) = tokio::try_join!(self.cluster(), self.log_dirs(true))?;
            let sizes = partition_sizes(&dirs);
            let mut copied = BTreeMap::new();
            for dir in &dirs {
                copied
                    .extend(dir.replicas.iter().map(|it| ((dir.broker, (it.topic.as_str(), it.partition)), it.bytes)));
            }
            let responds = |id: &i32| cluster.live_brokers().contains(id) && dirs.iter().any(|dir| dir.broker == *id);
            let progress = |reassignment: Reassignment| {
                let key = (reassignment.topic.as_str(), reassignment.partition);
                let Reassignment { replicas, adding, .. } = &reassignment;
                let stuck = match adding.iter().find(|id| !responds(id)) {
                    Some(id) => Some(format!("broker {id} is down")),
                    None if !without(replicas, adding).iter().any(responds) => Some("no broker has a copy".to_owned()),
                    None => None,
                };
                MoveProgress {
                    bytes: sizes.get(&key).map(|bytes| bytes * adding.len() as u64),
                    copied_bytes: adding.iter().filter_map(|id| copied.get(&(*id, key))).sum(),
                    stuck,
                    reassignment,
                }
            };
            Ok(moves.into_iter().map(progress).collect())
        })
    }
}
