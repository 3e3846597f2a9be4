//! Gives internal topics more replicas as brokers join, unless a config sets their replication factor.
//!
//! Every broker follows the [`rule`], and the leader of a topic's first partition reassigns. Only brokers know these
//! configs. They submit ordinary reassignments, which controllers of any release accept.

mod rule;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use goatq_config::internal_topic::InternalTopic;
use goatq_config::{BrokerConfig, LiveConfig, schemas};
use goatq_controller::Controller;
use goatq_metadata::balance::{BalanceMode, in_maintenance};
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::decide::reassign::AlterPartitionReassignments;
use goatq_metadata::durability::CommitPolicy;
use goatq_metadata::image::{ConfigResource, MetadataImage, TopicImage};
use goatq_runtime::backoff::ExponentialBackoff;
use tokio::time::sleep;

use crate::auto_create::MAX_REPLICAS;
use rule::{Broker, Growth, Replicas, Settings, Step};

/// The first delay also gathers a burst of metadata changes.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 30_000);

/// A topic whose replication factor no config sets.
struct Topic {
    name: &'static str,
    /// The `min.insync.replicas` that it would have got in a cluster of three.
    full_min_insync: i32,
    growth: Growth,
}

fn topics(config: &BrokerConfig) -> Vec<Topic> {
    let BrokerConfig { offsets, transactions, share_states, .. } = config;
    let all = [
        (InternalTopic::ConsumerOffsets.name(), offsets.replication_factor, 1),
        (InternalTopic::TransactionState.name(), transactions.replication_factor, transactions.min_in_sync),
        (InternalTopic::ShareGroupState.name(), share_states.replication_factor, share_states.min_in_sync),
        (schemas::TOPIC, None, 2),
        (InternalTopic::Audit.name(), None, 1),
    ];
    let unset = all.into_iter().filter(|(_, factor, _)| factor.is_none());
    unset.map(|(name, _, full_min_insync)| Topic { name, full_min_insync, growth: Growth::default() }).collect()
}

/// Runs until the controller stops.
pub fn run(controller: Controller, config: Arc<LiveConfig>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut topics = topics(&config.current());
        let mut images = controller.watch();
        let mut backoff = BACKOFF;
        loop {
            images.mark_unchanged();
            let mut has_failed = false;
            for topic in &mut topics {
                let Some(step) = topic.next_step(&controller.image(), &config) else { continue };
                if let Err(error) = submit(&controller, topic.name, step).await {
                    tracing::warn!(topic = topic.name, %error, "failed to add replicas to an internal topic; retrying");
                    has_failed = true;
                }
            }
            if !has_failed {
                backoff.reset();
                if images.changed().await.is_err() {
                    return;
                }
            }
            sleep(backoff.next_delay()).await;
        }
    })
}

impl Topic {
    /// Returns what this broker should submit.
    fn next_step(&mut self, image: &MetadataImage, live: &LiveConfig) -> Option<Step> {
        let resource = ConfigResource::topic(self.name);
        let partitions = image.topics.by_name(self.name).map(|topic| replicas(topic)).unwrap_or_default();
        // Another registry may own a topic of this name. It would not set this config.
        let is_foreign = self.name == schemas::TOPIC && image.configs.value(&resource, "durability").is_none();
        if !self.growth.observe(&partitions, image.brokers.len()) || is_foreign {
            return None;
        }
        let config = live.current();
        let balance = config.balance.at_run_time(&image.configs);
        let maintained = in_maintenance(&image.configs);
        let brokers = image.brokers.iter().map(|it| Broker {
            id: it.id,
            rack: it.rack.clone(),
            takes_replicas: it.may_lead()
                && !it.is_cordoned()
                && !balance.drain.contains(&it.id)
                && !maintained.contains(&it.id),
        });
        let settings = Settings {
            min_insync: CommitPolicy::of(image, self.name).min_insync_config(MAX_REPLICAS),
            full_min_insync: usize::try_from(self.full_min_insync).unwrap_or(1),
        };
        let step = self.growth.next_step(&partitions, &Vec::from_iter(brokers), settings);
        // That leader may have restarted since the reassignment, and forgotten that the minimum is due.
        let acts = partitions.first()?.leader == config.identity.node_id || matches!(step, Some(Step::SetMinInsync(_)));
        if acts && balance.mode != BalanceMode::Off { step } else { None }
    }
}

fn replicas(topic: &TopicImage) -> Vec<Replicas> {
    let all = topic.partitions.iter().map(|partition| Replicas {
        target: partition.target_replicas(),
        leader: partition.leader,
        in_sync: partition.isr.len(),
        is_moving: partition.is_reassigning(),
    });
    all.collect()
}

async fn submit(
    controller: &Controller,
    topic: &'static str,
    step: Step,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    match step {
        Step::Reassign(targets) => {
            let partitions = targets.len();
            let command =
                AlterPartitionReassignments { topics: vec![(topic.into(), targets)], allow_factor_change: true };
            let results = controller.submit(command).await?;
            results.into_iter().flat_map(|(_, partitions)| partitions).try_for_each(|(_, result)| result)?;
            tracing::info!(
                topic,
                partitions,
                "adding replicas to an internal topic, because the cluster has more brokers"
            );
        }
        Step::SetMinInsync(count) => {
            let value = Some(count.to_string().into());
            let change = ConfigChange { key: "min.insync.replicas".into(), operation: ConfigOperation::Set, value };
            let resources = vec![(ConfigResource::topic(topic), vec![change])];
            let response = controller.submit(IncrementalAlterConfigs { resources, validate_only: false }).await?;
            response.resources.into_iter().try_for_each(|(_, result)| result)?;
            tracing::info!(topic, count, "raised min.insync.replicas of an internal topic that has got more replicas");
        }
    }
    Ok(())
}
