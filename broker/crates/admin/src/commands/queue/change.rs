//! `goatq queue create` and `alter`, which set ordinary group and topic configs.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, value_parser};
use goatq_config::queue::{COPY_RECORD, DEAD_LETTER_TOPIC, DEAD_LETTERS_ENABLE};
use goatq_config::table::group_key;
use serde_json::json;

use crate::admin::configs::{Resource, value_of};
use crate::admin::groups::GroupType;
use crate::admin::offsets::Position;
use crate::admin::reset::{ResetPlan, TopicSelection};
use crate::admin::topics::NewTopic;
use crate::admin::{Admin, AdminError, ErrorKind};
use crate::commands::connect::ClientArgs;
use crate::commands::table::{escape, optional};
use crate::commands::{exit, parse};

const QUEUE_ENABLE: &str = "queue.enable";
const DEFAULT_PREFIX: &str = "dlq.";
/// Fits a record from the largest decompressed batch of a queue, with a dead letter's headers.
const MAX_DEAD_LETTER_BYTES: usize = 17 << 20;

/// New values by key. `None` returns a key to its default.
type Changes = BTreeMap<String, Option<String>>;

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

#[derive(Debug, Args)]
pub struct Alter {
    /// Name of the share group.
    queue: String,
    /// The topic that topic settings apply to [default: all that the queue reads]
    #[arg(long, short)]
    topic: Option<String>,
    /// Return a group or topic config to its default. Repeatable.
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    delete_config: Vec<String>,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Settings")]
struct Settings {
    /// Where failed and expired records go. It is created if missing [default in a new queue: dlq.QUEUE]
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Discard failed and expired records.
    #[arg(long, conflicts_with = "dead_letter_topic")]
    no_dead_letters: bool,
    /// Deliveries after which a record has failed.
    #[arg(long, value_name = "N")]
    max_deliveries: Option<u16>,
    /// How long a consumer may hold a record, such as 45s.
    #[arg(long, alias = "visibility-timeout", value_name = "DURATION", value_parser = parse::duration)]
    lock_duration: Option<Duration>,
    /// The wait before the first retry, which doubles with each further one.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    backoff: Option<Duration>,
    /// The longest wait between retries.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    max_backoff: Option<Duration>,
    /// With `key`, deliver the records of each key in order and one at a time.
    #[arg(long, value_parser = ["none", "key"])]
    ordering: Option<String>,
    /// Deliver each partition to one consumer, while the others stand by.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    single_active_consumer: Option<bool>,
    /// Serve the values of this header in turn.
    #[arg(long, value_name = "HEADER")]
    fairness_header: Option<String>,
    /// Skip records for good unless their headers match, such as 'region=eu|uk,type!=test*'.
    #[arg(long, value_name = "CONDITIONS", value_parser = parse::header_filter)]
    filter: Option<String>,
    /// Topic setting: the delay of records that have no delay header.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    delay: Option<Duration>,
    /// Topic setting: expire records this long after they are due.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    ttl: Option<Duration>,
    /// Topic setting: how long a message id is remembered.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    deduplication_window: Option<Duration>,
    /// Any group or topic config. Repeatable.
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse::config)]
    config: Vec<(String, String)>,
}

impl Settings {
    fn changes(&self) -> Changes {
        let ms = |duration: Option<Duration>| duration.map(|duration| duration.as_millis().to_string());
        let flags = [
            (DEAD_LETTER_TOPIC, self.dead_letter_topic.clone()),
            (COPY_RECORD, self.dead_letter_topic.as_ref().map(|_| "true".to_owned())),
            ("share.delivery.count.limit", self.max_deliveries.map(|limit| limit.to_string())),
            ("share.record.lock.duration.ms", ms(self.lock_duration)),
            ("queue.retry.backoff.ms", ms(self.backoff)),
            ("queue.retry.backoff.max.ms", ms(self.max_backoff)),
            ("queue.ordering", self.ordering.clone()),
            ("queue.single.active.consumer", self.single_active_consumer.map(|single| single.to_string())),
            ("queue.fairness.header", self.fairness_header.clone()),
            ("queue.filter", self.filter.clone()),
            ("queue.delivery.delay.ms", ms(self.delay)),
            ("queue.message.ttl.ms", ms(self.ttl)),
            ("queue.deduplication.window.ms", ms(self.deduplication_window)),
        ];
        let given = flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let mut changes: Changes = given.chain(self.config.clone()).map(|(key, value)| (key, Some(value))).collect();
        if self.no_dead_letters {
            changes.extend([DEAD_LETTER_TOPIC, COPY_RECORD].map(|key| (key.to_owned(), None)));
        }
        changes
    }
}

impl Create {
    /// Creates the group last, so that the command can be repeated after a failure.
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let (queue, topic) = (&self.queue, self.topic.as_ref().unwrap_or(&self.queue));
        match admin.share_group(queue).await {
            Ok(_) if self.if_not_exists => return finish(args, queue, "exists", &format!("Queue {queue} exists.")),
            Ok(_) => {
                let message = format!("queue {queue} already exists; change it with `goatq queue alter`");
                return Err(AdminError::new(ErrorKind::AlreadyExists, message).into());
            }
            Err(error) if error.kind == ErrorKind::NotFound => {}
            Err(error) => return Err(error.into()),
        }
        let prefix = dead_letter_prefix(admin).await?.filter(|prefix| !prefix.is_empty());
        let mut changes = Changes::from([
            set(QUEUE_ENABLE, "true"),
            // Partitions that are added later must not lose their first records.
            set("share.auto.offset.reset", "earliest"),
            set(DEAD_LETTER_TOPIC, &format!("{}{queue}", prefix.as_deref().unwrap_or(DEFAULT_PREFIX))),
            set(COPY_RECORD, "true"),
        ]);
        changes.extend(self.settings.changes());
        // Group configs outlive a deleted group and a failed command.
        for entry in admin.configs(&Resource::Group(queue.clone())).await? {
            if entry.source == "group" && !changes.contains_key(&entry.name) {
                args.note(escape(&format!("Keeping the group config {}={}.", entry.name, optional(entry.value))));
            }
        }
        let dead_letters = dead_letter_topic(&changes).map(|name| format!(", with dead letters in {name}"));
        let topic_changes = configure_group(admin, queue, changes, self.replication_factor).await?;
        let Self { partitions, replication_factor, .. } = *self;
        let new = NewTopic { name: topic.clone(), partitions, replication_factor, configs: BTreeMap::new() };
        let created = create_or_alter(admin, new, &topic_changes).await?;
        let selection = TopicSelection { topic: topic.clone(), partitions: Vec::new() };
        let plan = admin.plan_reset(queue, &[selection], self.from).await?;
        // A consumer may have created the group meanwhile.
        if !plan.exists {
            admin.apply_reset(&ResetPlan { group_type: GroupType::Share, ..plan }).await?;
        }
        let age = if created { "new" } else { "existing" };
        let text = format!("Created queue {queue} on the {age} topic {topic}{}.", dead_letters.unwrap_or_default());
        finish(args, queue, "created", &text)
    }
}

impl Alter {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let (queue, mut changes) = (&self.queue, self.settings.changes());
        changes.extend(self.delete_config.iter().map(|key| (key.clone(), None)));
        if changes.is_empty() {
            return Err(exit::usage("name a setting to change; `goatq queue alter --help` lists them"));
        }
        let group = admin.share_group(queue).await?;
        let topics = self.topic.clone().map_or_else(|| group.topics(), |topic| BTreeSet::from([topic]));
        let Some(first) = topics.first() else {
            return Err(exit::usage("the queue reads no topic yet; name one with --topic"));
        };
        let replicas = admin.topic(first).await?.replication_factor().try_into().ok();
        let mut changes = configure_group(admin, queue, changes, replicas).await?;
        if changes.iter().any(|(key, value)| key.starts_with("queue.") && value.is_some()) {
            changes.entry(QUEUE_ENABLE.to_owned()).or_insert_with(|| Some("true".to_owned()));
        }
        for topic in topics.iter().filter(|_| !changes.is_empty()) {
            admin.alter_configs(&Resource::Topic(topic.clone()), &changes).await?;
        }
        finish(args, queue, "updated", &format!("Updated queue {queue}."))
    }
}

fn finish(args: &ClientArgs, queue: &str, status: &str, text: &str) -> anyhow::Result<ExitCode> {
    args.finish(&json!({ "name": queue, "status": status }), || escape(text))
}

fn set(key: &str, value: &str) -> (String, Option<String>) {
    (key.to_owned(), Some(value.to_owned()))
}

fn dead_letter_topic(changes: &Changes) -> Option<&str> {
    changes.get(DEAD_LETTER_TOPIC)?.as_deref().filter(|name| !name.is_empty())
}

/// Returns the prefix that the brokers require of dead-letter topics, if the user may see it.
async fn dead_letter_prefix(admin: &Admin) -> anyhow::Result<Option<String>> {
    let Some(broker) = admin.cluster().await?.live_brokers().pop() else { return Ok(None) };
    match admin.configs(&Resource::Broker(broker)).await {
        Err(error) if error.kind == ErrorKind::Denied => Ok(None),
        entries => Ok(value_of(&entries?, "errors.deadletterqueue.topic.name.prefix")),
    }
}

/// Applies the changes to group configs, prepares the dead-letter topic that they name, and returns the other changes.
async fn configure_group(
    admin: &Admin,
    queue: &str,
    changes: Changes,
    replicas: Option<i16>,
) -> anyhow::Result<Changes> {
    if let Some(name) = dead_letter_topic(&changes)
        && let Some(prefix) = dead_letter_prefix(admin).await?.filter(|prefix| !name.starts_with(prefix))
    {
        return Err(exit::usage(format!("the name of a dead-letter topic must start with {prefix:?}")));
    }
    let (own, others): (Changes, Changes) = changes.into_iter().partition(|(key, _)| group_key(key).is_some());
    if !own.is_empty() {
        admin.alter_configs(&Resource::Group(queue.to_owned()), &own).await?;
    }
    if let Some(name) = dead_letter_topic(&own) {
        let configs = BTreeMap::from([("max.message.bytes".to_owned(), MAX_DEAD_LETTER_BYTES.to_string())]);
        let topic = NewTopic { name: name.to_owned(), partitions: Some(1), replication_factor: replicas, configs };
        create_or_alter(admin, topic, &[set(DEAD_LETTERS_ENABLE, "true")].into()).await?;
    }
    Ok(others)
}

/// Creates `topic` with the changes and returns true, or applies only the changes to an existing topic.
async fn create_or_alter(admin: &Admin, mut topic: NewTopic, changes: &Changes) -> anyhow::Result<bool> {
    let name = &topic.name;
    let result = match admin.topic(name).await {
        Err(error) if error.kind == ErrorKind::NotFound => {
            topic.configs.extend(changes.clone().into_iter().filter_map(|(key, value)| Some((key, value?))));
            admin.create_topic(&topic).await.map(|_| true)
        }
        found => admin.alter_configs(&Resource::Topic(found?.name), changes).await.map(|()| false),
    };
    let created = result.with_context(|| format!("cannot set up topic {name}"))?;
    admin.wait_for_topic(name).await?;
    Ok(created)
}
