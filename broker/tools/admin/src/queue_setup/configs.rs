//! Reads, checks and changes the group and topic configs that make up a queue.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use goatq_config::queue::{DEAD_LETTER_TOPIC, DEAD_LETTERS_ENABLE};
use goatq_config::table::group_key;

use super::{OWN_TIMES, Operator, usage};
use crate::backlog::Losses;
use crate::configs::{Resource, value_of};
use crate::count;
use crate::plan::configs::short_retention;
use crate::plan::{figure, records};
use crate::topics::NewTopic;
use crate::{Admin, ErrorKind, queues};

pub(crate) const QUEUE_ENABLE: &str = "queue.enable";
/// Fits a record from the largest decompressed batch of a queue, with a dead letter's headers.
const MAX_DEAD_LETTER_BYTES: usize = 17 << 20;
/// The configs that can remove waiting records.
const REMOVING_KEYS: [&str; 5] =
    ["queue.filter", "queue.ttl.ms", "queue.message.ttl.ms", "queue.max.depth", "queue.overflow"];

/// New values by key. `None` returns a key to its default.
pub type Changes = BTreeMap<String, Option<String>>;

pub(super) fn set(key: &str, value: &str) -> (String, Option<String>) {
    (key.to_owned(), Some(value.to_owned()))
}

/// Returns the changes to the group, and those to its topics.
pub(super) fn split(changes: Changes) -> (Changes, Changes) {
    changes.into_iter().partition(|(key, _)| group_key(key).is_some())
}

pub(super) fn dead_letter_topic(changes: &Changes) -> Option<&str> {
    changes.get(DEAD_LETTER_TOPIC)?.as_deref().filter(|name| !name.is_empty())
}

fn unless<T>(kind: ErrorKind, result: crate::Result<T>) -> crate::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind == kind { Ok(None) } else { Err(error) })
}

pub fn if_found<T>(result: crate::Result<T>) -> crate::Result<Option<T>> {
    unless(ErrorKind::NotFound, result)
}

pub(crate) fn if_allowed<T>(result: crate::Result<T>) -> crate::Result<Option<T>> {
    unless(ErrorKind::Denied, result)
}

/// Returns the configs that are set on a group or topic.
pub async fn overrides(admin: &Admin, resource: Resource) -> crate::Result<BTreeMap<String, String>> {
    let own = admin.configs(&resource).await?.into_iter().filter(|entry| matches!(entry.source, "group" | "topic"));
    Ok(own.filter_map(|entry| Some((entry.name, entry.value?))).collect())
}

/// Returns the prefix that the brokers require of dead-letter topics, if the user may see it.
pub(crate) async fn dead_letter_prefix(admin: &Admin) -> crate::Result<Option<String>> {
    let Some(broker) = admin.cluster().await?.live_brokers().pop() else { return Ok(None) };
    let entries = if_allowed(admin.configs(&Resource::Broker(broker)).await)?;
    Ok(entries.and_then(|entries| value_of(&entries, "errors.deadletterqueue.topic.name.prefix")))
}

/// Checks changes to group configs without applying them.
pub(super) async fn validate(admin: &Admin, queue: &str, own: &Changes) -> anyhow::Result<()> {
    if let Some(name) = dead_letter_topic(own)
        && let Some(prefix) = dead_letter_prefix(admin).await?.filter(|prefix| !name.starts_with(prefix))
        // The SQS API names a dead-letter topic after its queue.
        && overrides(admin, Resource::Group(queue.to_owned())).await?.get(DEAD_LETTER_TOPIC).is_none_or(|it| it != name)
    {
        return Err(usage(format!("the name of a dead-letter topic must start with {prefix:?}")));
    }
    if own.is_empty() { Ok(()) } else { Ok(admin.validate_configs(&Resource::Group(queue.to_owned()), own).await?) }
}

pub async fn alter_group(admin: &Admin, queue: &str, own: &Changes) -> crate::Result<()> {
    if own.is_empty() { Ok(()) } else { admin.alter_configs(&Resource::Group(queue.to_owned()), own).await }
}

/// Creates or enables the dead-letter topic that the changes name.
pub(super) async fn prepare_dead_letters(admin: &Admin, own: &Changes, replicas: Option<i16>) -> anyhow::Result<()> {
    let Some(name) = dead_letter_topic(own) else { return Ok(()) };
    let configs = BTreeMap::from([("max.message.bytes".to_owned(), MAX_DEAD_LETTER_BYTES.to_string())]);
    let topic = NewTopic { name: name.to_owned(), partitions: Some(1), replication_factor: replicas, configs };
    create_or_alter(admin, topic, &[set(DEAD_LETTERS_ENABLE, "true")].into()).await.map(drop)
}

/// Creates `topic` with the changes and returns true, or applies only the changes to an existing topic.
pub(super) async fn create_or_alter(admin: &Admin, mut topic: NewTopic, changes: &Changes) -> anyhow::Result<bool> {
    topic.configs.extend(changes.clone().into_iter().filter_map(|(key, value)| Some((key, value?))));
    let set_up = async {
        // A producer or another run of the command may create it in between.
        let created = if_found(admin.topic(&topic.name).await)?.is_none()
            && unless(ErrorKind::AlreadyExists, admin.create_topic(&topic).await)?.is_some();
        admin.wait_for_topic(&topic.name).await?;
        if !created {
            admin.alter_configs(&Resource::Topic(topic.name.clone()), changes).await?;
        }
        crate::Result::<_>::Ok(created)
    };
    set_up.await.with_context(|| format!("cannot set up topic {}", topic.name))
}

/// Tells the operator of the configs that they have not named, and that an existing topic with the `stored` ones gets.
pub(super) fn note_implied(operator: &dyn Operator, topic: &str, stored: &BTreeMap<String, String>, implied: &Changes) {
    let new = implied.iter().filter(|(key, value)| stored.get(*key) != value.as_ref());
    let new = Vec::from_iter(new.filter_map(|(key, value)| Some(format!("{key}={}", value.as_ref()?))));
    if !new.is_empty() {
        operator.note(&format!(
            "This sets {} on the existing topic {topic}. The broker then checks the goatq- headers of all its producers.",
            new.join(" and ")
        ));
    }
}

/// Asks before changes that would remove waiting records from this queue, or from another one on its topics. Warns of
/// the changes to its topics as `goatq topic alter` does, after the caller's own `warnings`.
pub(super) async fn confirm_losses(
    admin: &Admin,
    operator: &dyn Operator,
    (queue, topics): (&str, &BTreeSet<String>),
    (own, shared): (&Changes, &Changes),
    mut warnings: Vec<String>,
) -> anyhow::Result<()> {
    for topic in topics {
        match admin.plan_configs(Resource::Topic(topic.clone()), shared.clone(), operator.now_ms()).await {
            Ok(plan) => warnings.extend(plan.warnings),
            // The topic is new, or the change itself will fail.
            Err(_) => warnings.extend(shared.iter().filter_map(|(key, it)| short_retention(key, it.as_deref()?))),
        }
    }
    match lost_jobs(admin, operator, (queue, topics), (own, shared)).await? {
        Some(question) => operator.confirm(&[warnings, vec![question]].concat().join(" ")),
        None if warnings.is_empty() => operator.proceed(),
        None => operator.warn(&warnings.join(" ")),
    }
}

/// Warns of the records in topics that a queue begins to read. No broker can count which of them would go.
pub(super) async fn lost_backlogs(
    admin: &Admin,
    topics: &[String],
    (own, shared): (&Changes, &Changes),
) -> Vec<String> {
    let keys = Vec::from_iter(own.iter().chain(shared).filter(|it| is_removing(*it)).map(|(key, _)| key.as_str()));
    if keys.is_empty() || topics.is_empty() {
        return Vec::new();
    }
    let warning = |(topic, records)| {
        let keys = keys.join(" and ");
        format!(
            "Topic {topic} has {records} already. The queue applies {keys} to those too, and can drop them at once."
        )
    };
    backlogs(admin, topics).await.into_iter().map(warning).collect()
}

/// Returns the topics that may have records, and how many in words.
pub(super) async fn backlogs(admin: &Admin, topics: &[String]) -> Vec<(String, String)> {
    let counts = figure(async { Ok(admin.count_records(&admin.topics(Some(topics)).await?).await) }).await;
    let filled = counts.unwrap_or_default().into_iter().filter(|(_, number)| *number != Some(0));
    filled.map(|(topic, number)| (topic, records(number))).collect()
}

fn is_removing((key, value): (&String, &Option<String>)) -> bool {
    REMOVING_KEYS.contains(&key.as_str()) && value.as_ref().is_some_and(|it| !it.is_empty())
}

/// Returns the question to ask if jobs would go.
async fn lost_jobs(
    admin: &Admin,
    operator: &dyn Operator,
    (queue, topics): (&str, &BTreeSet<String>),
    (own, shared): (&Changes, &Changes),
) -> anyhow::Result<Option<String>> {
    // A TTL counts from the due time, and the topic's applies if the queue has none.
    let moves_expiry = |key: &String| OWN_TIMES.iter().any(|(own, shared)| key == own || key == shared);
    let matters = |changes: &Changes| changes.iter().any(|change| is_removing(change) || moves_expiry(change.0));
    if !matters(own) && !matters(shared) {
        return Ok(None);
    }
    let is_direct = own.iter().chain(shared).any(is_removing);
    let mut partitions = queues::describe(admin, (!matters(shared)).then_some(queue)).await?;
    partitions.retain(|row| row.group == queue || topics.contains(&row.topic));
    let mut effects = Vec::new();
    for rows in partitions.chunk_by(|a, b| a.group == b.group) {
        let name = &rows[0].group;
        let depth = count(rows.iter().map(|row| row.depth).sum::<i64>(), "job");
        let changes = shared.iter().chain(own.iter().filter(|_| name == queue)).map(|(k, v)| (k.clone(), v.clone()));
        match admin.preview_losses(rows, &changes.collect()).await? {
            Losses { certain: 0, possible } if possible == 0 || !is_direct => {}
            Losses { certain, possible: 0 } => effects.push(format!("{certain} of the {depth} in queue {name}")),
            Losses { certain, possible } => {
                effects.push(format!("between {certain} and {} of the {depth} in queue {name}", certain + possible));
            }
        }
    }
    let found = admin.topics(Some(&Vec::from_iter(topics.iter().cloned()))).await.unwrap_or_default();
    let is_partial = found.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.leader.is_none());
    if effects.is_empty() {
        if is_partial && is_direct {
            operator.note("A partition is offline, and the change may filter out or expire its jobs.");
        }
        return Ok(None);
    }
    effects.extend(is_partial.then(|| "an unknown number in offline partitions".to_owned()));
    Ok(Some(format!("This change filters out or expires {}. Apply it?", effects.join(", and "))))
}
