//! `goatq queue purge` and `delete`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use goatq_admin::queue_setup;
use goatq_admin::queue_setup::configs::{self, if_found};
use goatq_config::queue::registry::NEW_TOPIC_CONFIGS;
use goatq_config::queue::{DEAD_LETTERS_ENABLE, GroupQueue};
use goatq_config::sqs;
use serde_json::json;

use super::finish;
use crate::connect::ClientArgs;
use crate::table::{count, escape};
use goatq_admin::configs::Resource;
use goatq_admin::groups::Group;
use goatq_admin::queue_summaries::Counted;
use goatq_admin::{Admin, AdminError, ErrorKind, queues};

#[derive(Debug, Args)]
pub struct Purge {
    /// Name of the share group.
    queue: String,
}

#[derive(Debug, Args)]
pub struct Delete {
    /// Name of the share group.
    queue: String,
    /// Keep its topics. A new queue that begins at their start runs their jobs again.
    #[arg(long)]
    keep_topics: bool,
    /// Succeed if the queue does not exist.
    #[arg(long)]
    if_exists: bool,
}

impl Purge {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let queue = &self.queue;
        let purged = queue_setup::purge(admin, args, queue).await?;
        let text = format!("Purged {} from queue {queue}.", count(purged, "job"));
        args.finish(&json!({ "name": queue, "status": "purged", "purged": purged }), || escape(&text))
    }
}

impl Delete {
    /// Another run finds what a failed one has left.
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let queue = &self.queue;
        let group = if_found(admin.share_group(queue).await)?;
        let stored = configs::overrides(admin, Resource::Group(queue.clone())).await?;
        let settings = GroupQueue::build(&stored);
        match &group {
            None if settings.is_plain() && self.if_exists => {
                return finish(args, queue, "absent", &format!("Queue {queue} does not exist."));
            }
            None if settings.is_plain() => {
                return Err(AdminError::new(ErrorKind::NotFound, format!("there is no queue {queue}")).into());
            }
            Some(group) if !group.members.is_empty() => {
                let workers = count(group.members.len() as u64, "worker");
                let message = format!("queue {queue} has {workers}; stop them first, or use `goatq queue purge`");
                return Err(AdminError::new(ErrorKind::Conflict, message).into());
            }
            _ => {}
        }
        let read: BTreeSet<_> = group.iter().flat_map(Group::topics).chain(settings.topics).collect();
        let (deleted, mut kept) = self.divide_topics(admin, args, read, stored.contains_key(sqs::CREATED)).await?;
        kept.extend(settings.dead_letters.map(|letters| letters.topic));
        let summary = if_found(admin.describe_queue(queue).await)?.map(|detail| detail.summary);
        let (counted, depth) = summary.map_or((Counted::All, 0), |it| (it.counted, it.depth));
        let topics = if deleted.is_empty() { String::new() } else { format!(" and its topic {}", deleted.join(", ")) };
        let shown = admin.topics(Some(&deleted)).await?;
        args.confirm(format!("Delete queue {queue} with {}{topics}?", counted.describe(depth, "unfinished job")))?;
        for topic in &shown {
            admin.require_same_topic(&topic.name, &topic.id).await?;
            if_found(admin.delete_topic(&topic.name).await)?;
        }
        // The broker keeps the group of a queue that still has a topic. By then it has checked the user's right.
        let is_kept = match if_found(admin.delete_group(queue).await) {
            Err(error) if error.kind == ErrorKind::Conflict && admin.is_idle_share_group(queue).await => true,
            result => result.map(|_| false)?,
        };
        configs::alter_group(admin, queue, &stored.into_keys().map(|key| (key, None)).collect()).await?;
        if is_kept {
            if_found(admin.delete_group(queue).await)?;
        }
        let rest = if kept.is_empty() { String::new() } else { format!(" These topics remain: {}.", kept.join(", ")) };
        let result = json!({ "name": queue, "status": "deleted", "deleted_topics": deleted, "kept_topics": kept });
        args.finish(&result, || escape(&format!("Deleted queue {queue}{topics}.{rest}")))
    }

    /// Returns the topics to delete, which were made for a queue and have no other reader, and those to keep.
    async fn divide_topics(
        &self,
        admin: &Admin,
        args: &ClientArgs,
        topics: BTreeSet<String>,
        is_from_sqs: bool,
    ) -> anyhow::Result<(Vec<String>, Vec<String>)> {
        let mut others = admin.groups(None).await?;
        let mut deleted = Vec::new();
        let mut kept = Vec::new();
        others.retain(|group| group.listing.name != self.queue);
        let shared: BTreeSet<_> = others.iter().flat_map(Group::topics).collect();
        let knows_readers = admin.may_list_all_groups().await? && others.iter().all(|group| group.error.is_none());
        if !knows_readers && !self.keep_topics {
            args.note("Keeping the queue's topics, because this user cannot see all groups that may read them.");
        }
        for topic in topics {
            let Some(configs) = if_found(configs::overrides(admin, Resource::Topic(topic.clone())).await)? else {
                continue;
            };
            // The topic of a dead-letter queue that SQS created holds only that queue's messages.
            let keeps_dead_letters = configs.contains_key(DEAD_LETTERS_ENABLE)
                && (!is_from_sqs || topic != self.queue || has_source(admin, &topic).await?);
            let is_shared = shared.contains(&topic) || keeps_dead_letters;
            let is_own = topic == self.queue
                || NEW_TOPIC_CONFIGS.iter().all(|(key, value)| configs.get(*key).is_some_and(|it| it == value));
            if is_own && knows_readers && !self.keep_topics && !is_shared {
                deleted.push(topic)
            } else {
                kept.push(topic)
            }
        }
        Ok((deleted, kept))
    }
}

/// Returns whether any queue sends its dead letters to a topic.
async fn has_source(admin: &Admin, topic: &str) -> anyhow::Result<bool> {
    Ok(queues::describe(admin, None).await?.iter().any(|row| row.dead_letter_topic.as_deref() == Some(topic)))
}
