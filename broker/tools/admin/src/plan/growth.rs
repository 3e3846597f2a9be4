//! Plans more partitions for a topic.

use futures_util::future::LocalBoxFuture;

use super::{Plan, Step, figure};
use crate::{Admin, Result, count};

impl Admin {
    /// Plans to raise the partition count to `total`. As in Kafka, partition 0 sets the new replication factor.
    pub fn plan_partitions<'a>(&'a self, name: &'a str, total: i32) -> LocalBoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let topic = self.topic(name).await?;
            let mut plan = Plan::for_topic(Some(&topic));
            let added = i64::from(total) - topic.partitions.len() as i64;
            if added == 0 {
                return Ok(plan);
            }
            self.create_partitions(name, total, true).await?;
            let moves = figure(self.reassignments()).await.unwrap_or_default();
            let factors = Vec::from_iter(topic.partitions.iter().map(|partition| {
                let moving = moves.iter().find(|it| it.topic == name && it.partition == partition.partition);
                partition.replicas.len().saturating_sub(moving.map_or(0, |it| it.removing.len()))
            }));
            let (Some(factor), Some(most)) = (factors.first(), factors.iter().max()) else { return Ok(plan) };
            let (added, replicas) = (count(added, "partition"), count(factor, "replica"));
            plan.changes.push(format!("Add {added} to topic {name}."));
            if factor < most {
                plan.warnings.push(format!(
                    "Each new partition of topic {name} gets {replicas}, like partition 0. Others have {most}."
                ));
            }
            plan.steps.push(Step::AddPartitions(name.to_owned(), total));
            Ok(plan)
        })
    }
}
