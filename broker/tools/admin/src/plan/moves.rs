//! Plans moves of a topic's partitions between brokers, and follows them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::LocalBoxFuture;
use goatq_protocol::ErrorCode;
use serde::Serialize;

use super::{Plan, Step, ids};
use crate::cluster::{Cluster, Reassignment};
use crate::configs::{Resource, min_in_sync};
use crate::topics::{Partition, PartitionSizes, Topic};
use crate::{Admin, AdminError, ErrorKind, Result, count, size};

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

/// Kafka's API cannot check a move without starting it. Older Kafka does not list a broker that is down.
fn check_target(topic: &Topic, cluster: &Cluster, to: &[i32]) -> Result<()> {
    let is_known = |id: &i32| {
        cluster.brokers.iter().any(|it| it.id == *id) || topic.partitions.iter().any(|it| it.replicas.contains(id))
    };
    let message = match to.iter().find(|id| !is_known(id)) {
        Some(id) => format!("there is no broker {id}"),
        None if to.is_empty() || BTreeSet::from_iter(to).len() < to.len() => {
            "name one or more brokers, each once".to_owned()
        }
        None => return Ok(()),
    };
    Err(AdminError { message, ..ErrorCode::InvalidReplicaAssignment.into() })
}

impl Admin {
    /// Plans to give each of these partitions the replicas `to`, the preferred leader first.
    pub fn plan_move<'a>(&'a self, topic: &'a Topic, to: &'a [i32]) -> LocalBoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let (moves, cluster) = tokio::try_join!(self.reassignments(), self.cluster())?;
            check_target(topic, &cluster, to)?;
            let mut plan = Plan::for_topic(Some(topic));
            let mut targets = Vec::new();
            let mut factors = Vec::new();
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
                factors.push(current.len());
                targets.push((*index, Some(to.to_vec())));
            }
            if targets.is_empty() {
                return Ok(plan);
            }
            plan.warnings.extend(self.replica_warnings(&topic.name, &factors, to.len()).await);
            let down = cluster.brokers.iter().filter(|broker| broker.fenced && to.contains(&broker.id));
            plan.warnings.extend(
                down.map(|it| format!("Broker {} is down; a move to it cannot finish until it returns.", it.id)),
            );
            plan.steps.push(Step::Reassign(topic.name.clone(), targets));
            Ok(plan)
        })
    }

    /// Says what partitions with these replication factors lose if they get `to` replicas.
    pub async fn replica_warnings(&self, topic: &str, factors: &[usize], to: usize) -> Vec<String> {
        let mut shrinking = BTreeMap::<usize, usize>::new();
        factors.iter().filter(|factor| **factor > to).for_each(|factor| *shrinking.entry(*factor).or_default() += 1);
        let mut warnings = Vec::from_iter(shrinking.iter().map(|(factor, partitions)| {
            let partitions = count(partitions, "partition");
            format!("This deletes {} of the {factor} replicas of {partitions} of topic {topic}.", factor - to)
        }));
        if let Some(factor) = shrinking.keys().next_back()
            && let Ok(configs) = self.configs(&Resource::Topic(topic.to_owned())).await
            && let minimum = min_in_sync(&configs, *factor).min(*factor)
            && minimum > to
        {
            let copies = count(to, "replica");
            warnings.push(format!("Writes with acks=all then wait for {copies} instead of at least {minimum}."));
        }
        warnings
    }

    /// Plans to cancel the moves of these partitions. As in Kafka, a move overwrites the earlier order of the
    /// replicas. The leader comes first, so that the next preferred election does not replace it.
    pub async fn plan_revert(&self, topic: &Topic) -> Result<Plan> {
        let moves = self.reassignments().await?;
        let mut plan = Plan::for_topic(Some(topic));
        let mut cancelled = Vec::new();
        let mut reordered = Vec::new();
        for Partition { partition: index, leader, isr, .. } in &topic.partitions {
            let Some(moving) = move_of(&moves, topic, *index) else { continue };
            let mut original = without(&moving.replicas, &moving.adding);
            let name = format!("{}-{index}", topic.name);
            // The controller replaces a leader that the move has added by the first replica in sync.
            let staying = original.iter().position(|id| Some(*id) == *leader);
            let Some(position) = staying.or_else(|| original.iter().position(|id| isr.contains(id))) else {
                let message = format!("no earlier replica of {name} is in sync; wait for one, or let the move finish");
                return Err(AdminError::new(ErrorKind::Conflict, message));
            };
            if position > 0 {
                original[..=position].rotate_right(1);
                reordered.push((*index, Some(original.clone())));
            }
            let leads = match (staying, leader) {
                (Some(_), _) => "stays the leader",
                (None, Some(_)) => "becomes the leader",
                (None, None) => "leads once it is back",
            };
            plan.changes.push(format!(
                "Cancel the move of {name}. Its replicas will be {}, in this order. Broker {} {leads}.",
                ids(&original),
                original[0]
            ));
            if original.len() > 1 {
                plan.warnings.push(format!(
                    "The order that {name} had before the move is unknown. To prefer another leader, reassign it."
                ));
            }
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
            let sizes = PartitionSizes::in_dirs(&dirs);
            let mut copied = BTreeMap::new();
            for dir in &dirs {
                copied
                    .extend(dir.replicas.iter().map(|it| ((dir.broker, (it.topic.as_str(), it.partition)), it.bytes)));
            }
            let responds = |id: &i32| cluster.live_brokers().contains(id) && dirs.iter().any(|dir| dir.broker == *id);
            let progress = |reassignment: Reassignment| {
                let key = (reassignment.topic.as_str(), reassignment.partition);
                let Reassignment { replicas, adding, removing, .. } = &reassignment;
                let has_source = without(replicas, adding).iter().any(responds);
                let bytes = sizes.get(key.0, key.1).filter(|_| has_source).map(|bytes| bytes * adding.len() as u64);
                let copied_bytes = adding.iter().filter_map(|id| copied.get(&(*id, key))).sum();
                // After the copy, the move also waits for enough of the replicas that stay.
                let is_copied = bytes.is_some_and(|bytes| copied_bytes >= bytes);
                let awaited = if is_copied { &without(replicas, removing) } else { adding };
                let stuck = match awaited.iter().find(|id| !responds(id)) {
                    Some(id) => Some(format!("broker {id} is down")),
                    None => (!has_source).then(|| "no broker has a copy".to_owned()),
                };
                MoveProgress { bytes, copied_bytes, stuck, reassignment }
            };
            Ok(moves.into_iter().map(progress).collect())
        })
    }
}
