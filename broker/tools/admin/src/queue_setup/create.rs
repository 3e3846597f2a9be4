//! Creates a queue.
//!
//! From format level 3, one change of the group's configs creates the queue. It comes last, so the operation can be
//! repeated after a failure.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;
use goatq_config::queue::registry::{self, NEW_TOPIC_CONFIGS, TOPICS};
use goatq_config::queue::{COPY_RECORD, DEAD_LETTER_TOPIC, GroupQueue, TopicQueue};
use goatq_config::sqs::FIFO_SUFFIX;

use super::Operator;
use super::configs::{self, Changes, QUEUE_ENABLE, dead_letter_topic, set};
use crate::configs::Resource;
use crate::groups::{Group, GroupType};
use crate::offsets::Position;
use crate::plan::figure;
use crate::reset::TopicSelection;
use crate::topics::NewTopic;
use crate::{Admin, AdminError, ErrorKind, count, queues};

pub(crate) const DEFAULT_PREFIX: &str = "dlq.";
pub(super) const OFFSET_RESET: &str = "share.auto.offset.reset";
/// The group configs of a new queue, unless the group has its own values.
const SAFE_DEFAULTS: [(&str, &str); 2] =
    [("share.isolation.level", "read_committed"), ("queue.retry.backoff.ms", "1000")];

#[derive(Debug)]
pub struct NewQueue {
    pub queue: String,
    /// By default, the queue's name.
    pub topic: Option<String>,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    /// Where to begin in an existing topic.
    pub from: Position,
    pub if_not_exists: bool,
    /// Group and topic configs.
    pub settings: Changes,
}

#[derive(Debug)]
pub enum Creation {
    /// The queue was there, and `if_not_exists` is set.
    Exists,
    Created {
        topic: String,
        is_topic_new: bool,
        dead_letter_topic: Option<String>,
    },
}

async fn refuse_mirrored(admin: &Admin, topic: &str) -> Result<(), AdminError> {
    let Some(note) = admin.mirrored_topic_notes(topic).await.pop() else { return Ok(()) };
    let message = format!("topic {topic} cannot become a queue's topic here. {}", note.trim_end_matches('.'));
    Err(AdminError::new(ErrorKind::Conflict, message))
}

impl NewQueue {
    fn topic(&self) -> &str {
        self.topic.as_ref().unwrap_or(&self.queue)
    }

    pub fn create<'a>(
        &'a self,
        admin: &'a Admin,
        operator: &'a dyn Operator,
    ) -> LocalBoxFuture<'a, anyhow::Result<Creation>> {
        Box::pin(async move {
            let queue = &self.queue;
            let topic = self.topic();
            let registers = admin.keeps_jobs().await?;
            let group = configs::if_found(admin.share_group(queue).await)?;
            let stored = configs::overrides(admin, Resource::Group(queue.clone())).await?;
            let topic_configs = configs::if_found(configs::overrides(admin, Resource::Topic(topic.to_owned())).await)?;
            let is_enabled = topic_configs.as_ref().and_then(TopicQueue::build).is_some();
            let settings = GroupQueue::build(&stored);
            // A queue from before format level 3. A group that a worker has created has no offset reset of its own.
            let is_unregistered =
                group.is_some() && stored.contains_key(OFFSET_RESET) && (is_enabled || !settings.is_plain());
            let has_lost_topic = settings.reads(topic) && !is_enabled;
            if (is_unregistered || !settings.topics.is_empty()) && !has_lost_topic {
                return self.report_existing(&settings);
            }
            if topic_configs.is_some() && !is_enabled {
                refuse_mirrored(admin, topic).await?;
            }
            let mut changes =
                if has_lost_topic { Changes::new() } else { self.defaults(admin, &stored, registers).await? };
            // The topic of a deleted FIFO queue has outlived its group's configs.
            if is_enabled && queue == topic && queue.ends_with(FIFO_SUFFIX) {
                changes.extend([set("queue.ordering", "key")]);
            }
            changes.extend(self.settings.clone().into_iter().filter(|_| !(has_lost_topic && self.if_not_exists)));
            // Group configs outlive a deleted group.
            for (name, value) in stored.iter().filter(|(name, _)| !has_lost_topic && !changes.contains_key(*name)) {
                operator.note(&format!("Keeping the group config {name}={value}."));
            }
            let (mut own, mut topic_changes) = configs::split(changes);
            configs::validate(admin, queue, &own).await?;
            let mut implied = Changes::new();
            for (key, value) in NEW_TOPIC_CONFIGS {
                // The timestamp type of an existing topic concerns its other consumers too.
                let applies = topic_configs.is_none() || !is_enabled && key.starts_with("queue.");
                if (key == QUEUE_ENABLE || registers && applies) && !topic_changes.contains_key(key) {
                    implied.extend([set(key, value)]);
                }
            }
            if let Some(stored) = &topic_configs {
                self.note_kept_shape(admin, operator).await?;
                configs::note_implied(operator, topic, stored, &implied);
            }
            let others = [topic.to_owned()].into();
            let backlog = Vec::from_iter((self.from != Position::End).then(|| topic.to_owned()));
            let warnings = configs::lost_backlogs(admin, &backlog, (&own, &topic_changes)).await;
            configs::confirm_losses(admin, operator, (queue, &others), (&Changes::new(), &topic_changes), warnings)
                .await?;
            topic_changes.append(&mut implied);
            let Self { partitions, replication_factor, .. } = *self;
            let new = NewTopic { name: topic.to_owned(), partitions, replication_factor, configs: BTreeMap::new() };
            let created = configs::create_or_alter(admin, new, &topic_changes).await?;
            if !created && topic_configs.is_none() {
                self.note_kept_shape(admin, operator).await?;
            }
            let register = async {
                configs::prepare_dead_letters(admin, &own, replication_factor).await?;
                if !has_lost_topic && (!registers || !created && self.from != Position::Start) {
                    self.set_position(admin, group.as_ref(), &mut own).await?;
                }
                anyhow::Ok(configs::alter_group(admin, queue, &own).await?)
            };
            register.await.map_err(|error| if created { leaving_topic(error, topic) } else { error })?;
            if registers {
                admin.wait_for_queue(queue, topic).await?;
                warn_of_dead_letters(admin, operator, queue).await;
            }
            let dead_letter_topic = dead_letter_topic(&own).map(str::to_owned);
            Ok(Creation::Created { topic: topic.to_owned(), is_topic_new: created, dead_letter_topic })
        })
    }

    /// Says that an existing topic does not get the partitions or replicas that the operator has named.
    async fn note_kept_shape(&self, admin: &Admin, operator: &dyn Operator) -> crate::Result<()> {
        if self.partitions.is_some() || self.replication_factor.is_some() {
            let topic = self.topic();
            let existing = admin.topic(topic).await?;
            let count = count(existing.partitions.len(), "partition");
            let factor = existing.replication_factor();
            operator.note(&format!("Topic {topic} exists, and keeps its {count} and replication factor {factor}."));
        }
        Ok(())
    }

    fn report_existing(&self, settings: &GroupQueue) -> anyhow::Result<Creation> {
        let queue = &self.queue;
        let topics = settings.topics.join(", ");
        let message = if self.topic.is_some() && !topics.is_empty() && !settings.reads(self.topic()) {
            format!(
                "queue {queue} already exists on topic {topics}; to add a topic, set {TOPICS} with `goatq queue alter`"
            )
        } else if self.if_not_exists {
            return Ok(Creation::Exists);
        } else {
            format!("queue {queue} already exists; change it with `goatq queue alter`")
        };
        Err(AdminError::new(ErrorKind::AlreadyExists, message).into())
    }

    async fn defaults(
        &self,
        admin: &Admin,
        stored: &BTreeMap<String, String>,
        registers: bool,
    ) -> anyhow::Result<Changes> {
        let prefix = configs::dead_letter_prefix(admin).await?.filter(|prefix| !prefix.is_empty());
        let mut changes = Changes::from([
            // Partitions that are added later must not lose their first records.
            set(OFFSET_RESET, "earliest"),
            set(DEAD_LETTER_TOPIC, &format!("{}{}", prefix.as_deref().unwrap_or(DEFAULT_PREFIX), self.queue)),
            set(COPY_RECORD, "true"),
        ]);
        let unset = SAFE_DEFAULTS.into_iter().filter(|(key, _)| !stored.contains_key(*key));
        changes.extend(unset.map(|(key, value)| set(key, value)));
        changes.extend(registers.then(|| set(TOPICS, self.topic())));
        Ok(changes)
    }

    /// Sets the start offsets before the queue is registered, and with its other settings in place.
    async fn set_position(&self, admin: &Admin, group: Option<&Group>, own: &mut Changes) -> anyhow::Result<()> {
        match group {
            // Workers that came first have started at the end, and a running group's offsets cannot be set.
            Some(group) if self.from == Position::End && !group.members.is_empty() && own.contains_key(TOPICS) => {
                own.extend([set(OFFSET_RESET, "latest")]);
                return Ok(());
            }
            Some(group) if self.from == Position::Start && !group.members.is_empty() => return Ok(()),
            _ => {}
        }
        let comes_last =
            |key: &str| [TOPICS, OFFSET_RESET, "queue.max.depth"].contains(&key) || registry::has_wider_range(key);
        let early = own.clone().into_iter().filter(|(key, _)| !comes_last(key)).collect();
        configs::alter_group(admin, &self.queue, &early).await?;
        let selection = TopicSelection { topic: self.topic().to_owned(), partitions: Vec::new() };
        let mut plan = admin.plan_reset(&self.queue, &[selection], self.from).await?;
        // A plain share group keeps its progress.
        plan.changes.retain(|change| self.from != Position::Start || change.from.is_none());
        Ok(admin.write_offsets(&self.queue, GroupType::Share, &plan.changes).await?)
    }
}

/// The topic stays, because a producer may have written to it already.
fn leaving_topic(error: anyhow::Error, topic: &str) -> anyhow::Error {
    let leftover = format!("created topic {topic} but not its queue, so repeat this or delete the topic");
    match error.downcast::<AdminError>() {
        Ok(error) => error.about(leftover).into(),
        Err(error) => error.context(leftover),
    }
}

/// The ACLs of other users can hold a queue's dead letters back.
async fn warn_of_dead_letters(admin: &Admin, operator: &dyn Operator, queue: &str) {
    let rows = figure(queues::describe(admin, Some(queue))).await.unwrap_or_default();
    if let Some(error) = rows.into_iter().find_map(|row| row.dead_letter_error) {
        operator.note(&format!("Failed jobs will stay in queue {queue} for now: {error}."));
    }
}
