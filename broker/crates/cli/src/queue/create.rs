//! `goatq queue create`.
//!
//! From format level 3, one change of the group's configs creates the queue. It comes last, so the command can be
//! repeated after a failure.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Args, value_parser};
use goatq_config::queue::registry::{self, NEW_TOPIC_CONFIGS, TOPICS};
use goatq_config::queue::{COPY_RECORD, DEAD_LETTER_TOPIC, GroupQueue, TopicQueue};
use goatq_config::sqs::FIFO_SUFFIX;

use super::configs::{self, Changes, QUEUE_ENABLE, dead_letter_topic, set};
use super::finish;
use super::settings::Settings;
use crate::connect::ClientArgs;
use crate::parse;
use crate::table::escape;
use goatq_admin::configs::Resource;
use goatq_admin::groups::{Group, GroupType};
use goatq_admin::offsets::Position;
use goatq_admin::reset::{ResetPlan, TopicSelection};
use goatq_admin::topics::NewTopic;
use goatq_admin::{Admin, AdminError, ErrorKind};

const DEFAULT_PREFIX: &str = "dlq.";
const OFFSET_RESET: &str = "share.auto.offset.reset";
/// The group configs of a new queue, unless the group has its own values.
const SAFE_DEFAULTS: [(&str, &str); 2] =
    [("share.isolation.level", "read_committed"), ("queue.retry.backoff.ms", "1000")];

#[derive(Debug, Args)]
pub struct Create {
    /// Name of the share group, which consumers give as group.id.
    queue: String,
    /// The topic to read. Every queue on a topic gets each record [default: the queue's name]
    #[arg(long, short)]
    topic: Option<String>,
    /// Partitions of a new topic [default: the broker's num.partitions]
    #[arg(long, short, value_name = "N", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replicas per partition of a new topic [default: the broker's default.replication.factor]
    #[arg(long, short, alias = "replicas", value_name = "N", value_parser = value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Where to begin in an existing topic: start, end, an age such as 2h, or a time.
    #[arg(long, value_name = "POSITION", default_value = "start", value_parser = parse::log_position)]
    from: Position,
    /// Leave an existing queue as it is.
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    settings: Settings,
}

impl Create {
    fn topic(&self) -> &str {
        self.topic.as_ref().unwrap_or(&self.queue)
    }

    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let (queue, topic, registers) = (&self.queue, self.topic(), admin.keeps_jobs().await?);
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
            return self.report_existing(args, &settings);
        }
        let mut changes =
            if has_lost_topic { Changes::new() } else { self.defaults(admin, &stored, registers).await? };
        // The topic of a deleted FIFO queue has outlived its group's configs.
        if is_enabled && queue == topic && queue.ends_with(FIFO_SUFFIX) {
            changes.extend([set("queue.ordering", "key")]);
        }
        changes
            .extend(self.settings.changes(registers).into_iter().filter(|_| !(has_lost_topic && self.if_not_exists)));
        // Group configs outlive a deleted group.
        for (name, value) in stored.iter().filter(|(name, _)| !has_lost_topic && !changes.contains_key(*name)) {
            args.note(escape(&format!("Keeping the group config {name}={value}.")));
        }
        let (mut own, mut topic_changes) = configs::split(changes);
        configs::validate(admin, queue, &own).await?;
        let others = [topic.to_owned()].into();
        configs::confirm_losses(admin, args, (queue, &others), (&Changes::new(), &topic_changes)).await?;
        for (key, value) in NEW_TOPIC_CONFIGS {
            // The timestamp type of an existing topic concerns its other consumers too.
            let applies = topic_configs.is_none() || !is_enabled && key.starts_with("queue.");
            if key == QUEUE_ENABLE || registers && applies {
                topic_changes.entry(key.to_owned()).or_insert_with(|| Some(value.to_owned()));
            }
        }
        let Self { partitions, replication_factor, .. } = *self;
        let new = NewTopic { name: topic.to_owned(), partitions, replication_factor, configs: BTreeMap::new() };
        let created = configs::create_or_alter(admin, new, &topic_changes).await?;
        configs::prepare_dead_letters(admin, &own, replication_factor).await?;
        if !has_lost_topic && (!registers || !created && self.from != Position::Start) {
            self.set_position(admin, group.as_ref(), &mut own).await?;
        }
        configs::alter_group(admin, queue, &own).await?;
        if registers {
            admin.wait_for_queue(queue, topic).await?;
        }
        let age = if created { "new" } else { "existing" };
        let dead_letters = dead_letter_topic(&own).map(|name| format!(", with dead letters in {name}"));
        let text = format!("Created queue {queue} on the {age} topic {topic}{}.", dead_letters.unwrap_or_default());
        finish(args, queue, "created", &text)
    }

    fn report_existing(&self, args: &ClientArgs, settings: &GroupQueue) -> anyhow::Result<ExitCode> {
        let (queue, topics) = (&self.queue, settings.topics.join(", "));
        let message = if self.topic.is_some() && !topics.is_empty() && !settings.reads(self.topic()) {
            format!(
                "queue {queue} already exists on topic {topics}; to add a topic, set {TOPICS} with `goatq queue alter`"
            )
        } else if self.if_not_exists {
            return finish(args, queue, "exists", &format!("Queue {queue} exists."));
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
        Ok(admin.apply_reset(&ResetPlan { group_type: GroupType::Share, ..plan }).await?)
    }
}
