//! Pauses and resumes queues.

use std::collections::BTreeSet;

use futures_util::future::LocalBoxFuture;
use goatq_config::queue::pause::{self, PAUSED};
use goatq_config::queue::{GroupQueue, TopicQueue};

use super::{Plan, Step, figure, span};
use crate::client::PROBE_TIMEOUT;
use crate::configs::{ConfigEntry, Resource, describe_request, entries, value_of};
use crate::queue_setup::configs::{Changes, overrides};
use crate::{Admin, AdminError, ErrorKind, Result, count, single};

fn pause_change() -> Changes {
    [(PAUSED.to_owned(), Some("true".to_owned()))].into()
}

/// Warns of what goes on in one topic of a paused queue.
fn limits(queue: &GroupQueue, topic: &str, configs: &[ConfigEntry]) -> Vec<String> {
    let values = configs.iter().filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)));
    let own = TopicQueue::build(&values.collect());
    let mut warnings = Vec::new();
    if let Some(ttl_ms) = own.and_then(|own| own.ttl_ms).filter(|_| queue.ttl_ms.is_none()) {
        warnings.push(ttl_warning(ttl_ms));
    }
    if own.is_none() {
        warnings.push(format!("Retention can delete waiting jobs, because topic {topic} lacks queue.enable=true."));
    }
    if let Some(bytes) = value_of::<u64>(configs, "retention.bytes") {
        warnings.push(size_warning(queue, &format!("{} (retention.bytes of topic {topic})", count(bytes, "byte"))));
    }
    warnings
}

fn ttl_warning(ttl_ms: i64) -> String {
    format!("The TTL still applies: a job expires once it has been due for {}.", span(ttl_ms))
}

fn size_warning(queue: &GroupQueue, limit: &str) -> String {
    let outcome = match queue.dead_letters {
        _ if !queue.sheds_oldest => "refuses producers",
        Some(_) => "turns its oldest jobs into dead letters",
        None => "discards its oldest jobs",
    };
    format!("The size limit still applies: at {limit}, a partition {outcome}.")
}

impl Admin {
    /// Returns false also if the user may not see the group's configs.
    pub async fn seems_paused(&self, name: &str) -> bool {
        self.configs(&Resource::Group(name.to_owned())).await.is_ok_and(|all| value_of(&all, PAUSED) == Some(true))
    }

    /// Plans the pause also if the queue seems paused: a broker may be behind, or may not have confirmed it yet.
    pub fn plan_pause<'a>(&'a self, name: &'a str) -> LocalBoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let level = self.format_levels().await?.0;
            pause::require_level(level).map_err(|refusal| AdminError::new(ErrorKind::Conflict, refusal))?;
            self.validate_configs(&Resource::Group(name.to_owned()), &pause_change()).await?;
            let queue = self.queue_settings(name).await?;
            let change =
                format!("Pause queue {name}. Its workers get no new jobs, and can finish those that they hold.");
            let mut plan = Plan { changes: vec![change], ..Plan::default() };
            plan.warnings.extend(queue.ttl_ms.map(ttl_warning));
            plan.warnings.extend(queue.max_depth.map(|depth| size_warning(&queue, &count(depth, "job"))));
            plan.warnings.extend(figure(self.topic_limits(name, &queue)).await.unwrap_or_else(|| {
                vec!["The configs of the queue's topics are unknown. Their TTL and size limit still apply.".to_owned()]
            }));
            plan.steps.push(Step::PauseQueue(name.to_owned()));
            Ok(plan)
        })
    }

    pub fn plan_resume<'a>(&'a self, name: &'a str) -> LocalBoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let group = Resource::Group(name.to_owned());
            let changes = Changes::from([(PAUSED.to_owned(), None)]);
            self.validate_configs(&group, &changes).await?;
            let mut plan = Plan { changes: vec![format!("Resume queue {name}.")], ..Plan::default() };
            if !self.queue_settings(name).await?.is_paused {
                plan.warnings.push(format!("Queue {name} is not paused."));
            }
            plan.steps.push(Step::Configure(group, changes));
            Ok(plan)
        })
    }

    /// Fails if there is no such queue. Only a plain share group needs its coordinator for that.
    async fn queue_settings(&self, name: &str) -> Result<GroupQueue> {
        let queue = GroupQueue::build(&overrides(self, Resource::Group(name.to_owned())).await?);
        if queue.is_plain() {
            self.share_group(name).await?;
        }
        Ok(queue)
    }

    async fn topic_limits(&self, name: &str, queue: &GroupQueue) -> Result<Vec<String>> {
        let mut topics = BTreeSet::from_iter(queue.topics.iter().cloned());
        if topics.is_empty() {
            topics = self.share_group(name).await?.topics();
        }
        let mut warnings = Vec::new();
        for topic in topics {
            warnings.extend(limits(queue, &topic, &self.configs(&Resource::Topic(topic.clone())).await?));
        }
        warnings.dedup();
        Ok(warnings)
    }

    /// Returns once no broker hands out a new job. A broker that is fenced applies the pause before it leads again.
    pub(super) async fn pause_queue(&self, name: &str) -> Result<()> {
        self.alter_configs(&Resource::Group(name.to_owned()), &pause_change()).await?;
        self.retrying(|| self.confirm_pause(name))
            .await
            .map_err(|error| error.about(format_args!("queue {name} is paused, but may still hand out jobs")))
    }

    async fn confirm_pause(&self, name: &str) -> Result<()> {
        let request = describe_request(&[Resource::Group(name.to_owned())], &[PAUSED]);
        let requests = self.cluster().await?.live_brokers().into_iter().map(|id| (id, request.clone())).collect();
        let mut unconfirmed = Vec::new();
        for (id, response) in self.query_each_within(requests, 4, PROBE_TIMEOUT).await {
            match response.and_then(|response| entries(&single(response.results)?)) {
                Ok(entries) if value_of(&entries, PAUSED) == Some(true) => {}
                Ok(_) => unconfirmed.push(format!("broker {id} has not confirmed it")),
                Err(error) => unconfirmed.push(format!("broker {id} has not confirmed it ({error})")),
            }
        }
        if unconfirmed.is_empty() {
            return Ok(());
        }
        Err(AdminError::new(ErrorKind::Unreachable, format!("{}. Pause it again to check", unconfirmed.join(", "))))
    }
}
