//! Changes a queue's settings.

use std::collections::BTreeSet;

use futures_util::future::LocalBoxFuture;
use goatq_config::queue::GroupQueue;
use goatq_config::queue::registry::{self, TOPICS};

use super::configs::{self, Changes, QUEUE_ENABLE, set};
use super::create::OFFSET_RESET;
use super::{OWN_TIMES, Operator, usage};
use crate::Admin;
use crate::configs::Resource;

#[derive(Debug)]
pub struct QueueChange {
    pub queue: String,
    /// The topic that topic configs apply to. By default, all that the queue reads.
    pub topic: Option<String>,
    /// Group and topic configs.
    pub settings: Changes,
}

/// Warns of the records that become jobs because the queue begins to read their topics.
async fn new_jobs(admin: &Admin, queue: &str, own: &Changes, topics: impl Iterator<Item = &String>) -> Vec<String> {
    let topics = Vec::from_iter(topics.cloned());
    if topics.is_empty() {
        return Vec::new();
    }
    let stored = configs::overrides(admin, Resource::Group(queue.to_owned())).await.unwrap_or_default();
    let start = own.get(OFFSET_RESET).map_or_else(|| stored.get(OFFSET_RESET), Option::as_ref);
    if start.is_none_or(|start| start == "latest") {
        return Vec::new();
    }
    let warning = |(topic, records)| format!("Topic {topic} has {records} already, which can become jobs.");
    configs::backlogs(admin, &topics).await.into_iter().map(warning).collect()
}

/// Warns of a change after which the queue keeps less than before.
async fn lost_protections(admin: &Admin, queue: &str, own: &Changes) -> Vec<String> {
    let mut stored = configs::overrides(admin, Resource::Group(queue.to_owned())).await.unwrap_or_default();
    let before = GroupQueue::build(&stored);
    stored.retain(|key, _| !own.contains_key(key));
    stored.extend(own.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
    let after = GroupQueue::build(&stored);
    let mut warnings = Vec::new();
    if before.dead_letters.is_some() && after.dead_letters.is_none() {
        warnings.push(format!("Without a dead-letter topic, queue {queue} discards the jobs that fail."));
    }
    for topic in before.topics.iter().filter(|topic| !after.topics.contains(topic)) {
        warnings.push(format!("Queue {queue} no longer lists topic {topic} in {TOPICS}."));
    }
    warnings
}

impl QueueChange {
    fn changes(&self, registers: bool) -> Changes {
        let mut changes = self.settings.clone();
        // Deleting the topic's key undoes `--delay` or `--ttl` at every format level.
        for (own, _) in OWN_TIMES.iter().filter(|(_, shared)| registers && self.settings.get(*shared) == Some(&None)) {
            changes.entry((*own).to_owned()).or_default();
        }
        changes
    }

    pub fn apply<'a>(&'a self, admin: &'a Admin, operator: &'a dyn Operator) -> LocalBoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            let queue = &self.queue;
            let registers = admin.keeps_jobs().await?;
            let (mut own, mut shared) = configs::split(self.changes(registers));
            if own.is_empty() && shared.is_empty() {
                return Err(usage("name a setting to change; `goatq queue alter --help` lists them"));
            }
            let read = admin.share_group(queue).await?.topics();
            let mut topics = self.topic.clone().map_or_else(|| read.clone(), |topic| BTreeSet::from([topic]));
            let needs_range = own.iter().any(|(key, value)| registry::has_wider_range(key) && value.is_some());
            if let Err(error) = configs::validate(admin, queue, &own).await {
                let stored = configs::if_allowed(configs::overrides(admin, Resource::Group(queue.clone())).await)?;
                let settings = GroupQueue::build(&stored.unwrap_or_default());
                if !registers || !needs_range || settings.is_plain() || !settings.topics.is_empty() || read.is_empty() {
                    return Err(error);
                }
                // A queue from before format level 3 gets the wider ranges when it is registered.
                own.extend([set(TOPICS, &Vec::from_iter(read.clone()).join(","))]);
                configs::validate(admin, queue, &own).await?;
            }
            let added = own.get(TOPICS).cloned().flatten().map(|names| [(TOPICS.to_owned(), names)].into());
            let added = GroupQueue::build(&added.unwrap_or_default()).topics;
            topics.extend(added.iter().cloned());
            let found = admin.topics(Some(&Vec::from_iter(topics.clone()))).await?;
            let Some(first) = found.first() else {
                return Err(usage("the queue reads no topic yet; name one with --topic"));
            };
            let replicas = first.replication_factor().try_into().ok();
            let mut implied = Changes::new();
            let needs_queue = shared.iter().any(|(key, value)| key.starts_with("queue.") && value.is_some());
            if (needs_queue || !added.is_empty()) && !shared.contains_key(QUEUE_ENABLE) {
                implied.extend([set(QUEUE_ENABLE, "true")]);
                for topic in &topics {
                    let stored = configs::overrides(admin, Resource::Topic(topic.clone())).await;
                    configs::note_implied(operator, topic, &stored.unwrap_or_default(), &implied);
                }
            }
            let mut warnings = configs::lost_backlogs(admin, &added, (&own, &shared)).await;
            warnings.extend(new_jobs(admin, queue, &own, added.iter().filter(|it| !read.contains(*it))).await);
            warnings.extend(lost_protections(admin, queue, &own).await);
            configs::confirm_losses(admin, operator, (queue, &topics), (&own, &shared), warnings).await?;
            for topic in &found {
                admin.require_same_topic(&topic.name, &topic.id).await?;
            }
            configs::prepare_dead_letters(admin, &own, replicas).await?;
            shared.append(&mut implied);
            // A new dead-letter topic must be in place before a TTL applies.
            configs::alter_group(admin, queue, &own).await?;
            for topic in topics.iter().filter(|_| !shared.is_empty()) {
                let altered = admin.alter_configs(&Resource::Topic(topic.clone()), &shared).await;
                let is_first = own.is_empty() && topics.first() == Some(topic);
                altered.map_err(|error| match is_first {
                    true => error,
                    false => error.about(format_args!("changed some settings, but not those of topic {topic}")),
                })?;
            }
            Ok(())
        })
    }
}
