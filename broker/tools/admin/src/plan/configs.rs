//! Plans changes of configs, and finds the records that they would delete.

use std::collections::BTreeMap;

use futures_util::future::{LocalBoxFuture, join_all, select_ok};
use goatq_config::queue::GroupQueue;
use goatq_config::table::topic_synonyms;
use goatq_metadata::format::Gate;
use goatq_text::typed;

use super::{Plan, Step, figure, invalid, records, span};
use crate::cluster::Broker;
use crate::configs::{ConfigEntry, Resource, topic_default, value_of};
use crate::offsets::{Located, Position};
use crate::queue_setup::configs::{Changes, QUEUE_ENABLE, overrides};
use crate::topics::Topic;
use crate::{Admin, Result, count, queues, size};

/// The topic configs that delete records. The broker's keys have the prefix `log.`.
const DELETING: [&str; 3] = ["retention.ms", "retention.bytes", "cleanup.policy"];
const UNCLEAN: &str = "unclean.leader.election.enable";
const UNDELETE_PERIOD: &str = "deleted.topic.retention.ms";
/// A retention below this is more likely a number without its unit.
const SHORT_RETENTION_MS: i64 = 1_000;

/// Converts a typed value, such as `3d` or `1.5GiB`, to the unit of its key.
pub fn value(key: &str, text: &str) -> Result<String> {
    typed::config_value(key, text).map_err(|error| invalid(format!("invalid value of {key}: {error}")))
}

/// Like [`value`], for all changes.
pub fn values(changes: Changes) -> Result<Changes> {
    let parse = |(key, text): (String, Option<String>)| {
        let value = text.map(|text| value(&key, &text)).transpose()?;
        Ok((key, value))
    };
    changes.into_iter().map(parse).collect()
}

/// Warns of a retention that keeps next to nothing.
pub fn short_retention(key: &str, value: &str) -> Option<String> {
    let ms = value.trim().parse().ok().filter(|ms| (1..SHORT_RETENTION_MS).contains(ms))?;
    key.ends_with("retention.ms").then(|| format!("{key}={ms} means {}. For days, write {ms}d.", span(ms)))
}

/// What decides which records a topic keeps. A limit is `None` if there is none.
#[derive(Debug, PartialEq)]
struct Retention {
    ms: Option<i64>,
    bytes: Option<u64>,
    compacts: bool,
}

impl Retention {
    fn new(value: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let [ms, bytes, policy] = DELETING.map(value);
        let policy = policy?;
        let limit = |text: String| text.trim().parse::<u64>().ok().filter(|_| policy.contains("delete"));
        let ms = limit(ms?).and_then(|ms| ms.try_into().ok());
        Some(Self { ms, bytes: limit(bytes?), compacts: policy.contains("compact") })
    }
}

/// Returns the new limit, if it is lower.
fn lowered<T: Ord + Copy>(before: Option<T>, after: Option<T>) -> Option<T> {
    after.filter(|after| before.is_none_or(|before| *after < before))
}

impl Admin {
    /// Plans to set the keys that have a typed value, and to delete the others.
    pub fn plan_configs(&self, resource: Resource, typed: Changes, now_ms: i64) -> LocalBoxFuture<'_, Result<Plan>> {
        Box::pin(async move {
            let changes = values(typed)?;
            if changes.is_empty() {
                return Ok(Plan::default());
            }
            self.validate_configs(&resource, &changes).await?;
            let topic = if let Resource::Topic(name) = &resource { figure(self.topic(name)).await } else { None };
            let mut plan = Plan::for_topic(topic.as_ref());
            for (key, value) in &changes {
                plan.changes.push(match value {
                    None if matches!(resource, Resource::Broker(_)) => format!("Remove {key} from {resource}."),
                    None => format!("Return {key} of {resource} to its default."),
                    Some(_) if is_secret(key) => format!("Set {key} of {resource}."),
                    Some(value) => format!("Set {key} of {resource} to {value}."),
                });
                plan.warnings.extend(value.as_deref().and_then(|value| short_retention(key, value)));
            }
            if let Resource::Topic(name) = &resource {
                plan.warnings.extend(self.undone_configs(name, &changes).await);
            }
            plan.warnings.extend(self.unclean_warning(&resource, topic.as_ref(), &changes).await);
            plan.warnings.extend(match &resource {
                Resource::Topic(name) => self.topic_warnings(name, topic.as_ref(), &changes, now_ms).await?,
                Resource::Cluster => self.cluster_warnings(&changes).await,
                Resource::Broker(id) => self.broker_warnings(*id, &changes).await,
                Resource::Group(_) => Vec::new(),
            });
            plan.steps.push(Step::Configure(resource, changes));
            Ok(plan)
        })
    }

    /// Warns if the changes enable unclean elections, also through a default.
    async fn unclean_warning(&self, resource: &Resource, topic: Option<&Topic>, changes: &Changes) -> Option<String> {
        let after = match changes.get(UNCLEAN)? {
            None if topic.is_some() => value_of(&self.any_brokers_configs().await?, UNCLEAN),
            value => value.clone(),
        };
        if !is_on(after) {
            return None;
        }
        let (topics, all) = match resource {
            Resource::Topic(name) => (format!("Topic {name}"), topic.map(|topic| vec![topic.clone()])),
            _ => ("Every topic without a value of its own".to_owned(), figure(self.topics(None)).await),
        };
        let partitions = all.iter().flatten().flat_map(|topic| &topic.partitions);
        let now = match partitions.filter(|partition| partition.leader.is_none()).count() {
            0 => String::new(),
            offline => format!(
                " That can happen at once to {}; `goatq cluster unclean` shows what would go.",
                count(offline, "offline partition")
            ),
        };
        Some(format!("{topics} loses acknowledged records when an out-of-sync replica becomes the leader.{now}"))
    }

    async fn topic_warnings(
        &self,
        name: &str,
        topic: Option<&Topic>,
        changes: &Changes,
        now_ms: i64,
    ) -> Result<Vec<String>> {
        let Ok(current) = self.configs(&Resource::Topic(name.to_owned())).await else { return Ok(Vec::new()) };
        let entry = |key: &str| current.iter().find(|entry| entry.name == key);
        // The broker ignores an unknown key in a deletion.
        if let Some(key) = changes.keys().find(|key| changes[*key].is_none() && entry(key).is_none()) {
            return Err(invalid(format!("the topic has no config {key}")));
        }
        let kept_jobs = is_on(value_of(&current, QUEUE_ENABLE));
        let keeps_jobs = changes.get(QUEUE_ENABLE).cloned().map_or(kept_jobs, is_on);
        let mut warnings = Vec::new();
        if kept_jobs && !keeps_jobs {
            warnings.push(format!("Retention can then delete unfinished jobs in topic {name}."));
        }
        if !DELETING.iter().any(|key| changes.contains_key(*key)) {
            return Ok(warnings);
        }
        let deletes = changes.values().any(Option::is_none);
        let defaults = if deletes { self.any_brokers_configs().await.unwrap_or_default() } else { Vec::new() };
        let after = Retention::new(|key| match changes.get(key) {
            Some(Some(value)) => Some(value.clone()),
            Some(None) if entry(key)?.source == "topic" => topic_default(&defaults, topic_synonyms(key)),
            _ => value_of(&current, key),
        });
        let Some((before, after)) = Retention::new(|key| value_of(&current, key)).zip(after) else {
            warnings.push(format!("The default is unknown, and can delete records of topic {name}."));
            return Ok(warnings);
        };
        let exception = if keeps_jobs { ", except a queue's unfinished jobs" } else { "" };
        if let Some(ms) = lowered(before.ms, after.ms) {
            let selection = BTreeMap::from([(name.to_owned(), Vec::new())]);
            let start = Position::Timestamp(now_ms.saturating_sub(ms).max(0));
            let cuts = figure(self.locate(&selection, start, false)).await;
            let jobs =
                if keeps_jobs { figure(self.kept_jobs(name)).await.unwrap_or_default() } else { BTreeMap::new() };
            let lost = |cut: &Located| {
                let kept = jobs.get(&cut.partition).copied().unwrap_or(0);
                (cut.offset.min(cut.end - kept) - cut.start).max(0)
            };
            let older = cuts.map(|cuts| cuts.iter().map(lost).sum::<i64>());
            if older != Some(0) {
                let age = span(ms);
                warnings
                    .push(format!("Topic {name} loses what is older than {age}{exception}: {} now.", records(older)));
            }
        }
        if let Some(limit) = lowered(before.bytes, after.bytes) {
            let excess = figure(self.sizes(topic)).await.zip(topic).and_then(|(sizes, topic)| {
                topic.partitions.iter().map(|it| Some(sizes.get(name, it.partition)?.saturating_sub(limit))).sum()
            });
            if excess != Some(0) {
                let excess = excess.map_or_else(|| "an unknown amount".to_owned(), size);
                let limit = size(limit);
                warnings
                    .push(format!("Each partition of topic {name} keeps {limit}{exception}: up to {excess} goes now."));
            }
        }
        if after.compacts && !before.compacts {
            warnings.push(format!("Compaction removes all records of topic {name} but the latest of each key."));
        }
        Ok(warnings)
    }

    /// Returns how many records of each partition retention must keep, as far as the user may see the topic's queues.
    async fn kept_jobs(&self, topic: &str) -> Result<BTreeMap<i32, i64>> {
        let mut rows = queues::describe(self, None).await?;
        rows.retain(|row| row.topic == topic);
        let mut kept = BTreeMap::new();
        for rows in rows.chunk_by(|a, b| a.group == b.group) {
            let stored = overrides(self, Resource::Group(rows[0].group.clone())).await.unwrap_or_default();
            if GroupQueue::build(&stored).keeps_group() {
                for row in rows {
                    let most = kept.entry(row.partition).or_default();
                    *most = row.depth.max(*most);
                }
            }
        }
        Ok(kept)
    }

    async fn cluster_warnings(&self, changes: &Changes) -> Vec<String> {
        let mut warnings = deletion_warnings(changes, Some(&[]));
        let brokers = self.cluster().await.map(|cluster| cluster.brokers).unwrap_or_default();
        let describe = async |broker: &Broker| {
            if broker.fenced { None } else { figure(self.configs(&Resource::Broker(broker.id))).await }
        };
        let all = join_all(brokers.iter().map(describe)).await;
        let is_retention_shared = self.shares_retention().await;
        for (Broker { id, .. }, entries) in brokers.iter().zip(&all) {
            let Some(entries) = entries else {
                warnings.push(format!("Broker {id} does not respond. If it has a value of its own, it keeps that."));
                continue;
            };
            let own = entries.iter().filter(|entry| entry.source == "broker" && changes.contains_key(&entry.name));
            warnings.extend(own.map(|ConfigEntry { name, .. }| {
                let is_shared = is_retention_shared && deleting_defaults(changes, true).any(|key| key == *name);
                let condition = match name == UNDELETE_PERIOD {
                    true => ", and the longest of all brokers applies",
                    false if is_shared => ", which applies only if it deletes no earlier than the cluster's",
                    false => "",
                };
                format!("Broker {id} keeps its own {name}{condition}.")
            }));
        }
        for (key, value) in changes.iter().filter_map(|(key, value)| Some((key, value.as_ref()?))) {
            let is_replaced =
                |it: &ConfigEntry| it.name == *key && it.source == "static" && it.value.as_ref() != Some(value);
            let replaced = brokers.iter().zip(&all).filter(|(_, entries)| entries.iter().flatten().any(is_replaced));
            let ids = Vec::from_iter(replaced.map(|(broker, _)| broker.id.to_string()));
            if !ids.is_empty() {
                warnings.push(format!("This overrides the other {key} in the file of broker {}.", ids.join(", ")));
            }
        }
        let current = all.into_iter().flatten().next().unwrap_or_default();
        warnings.extend(default_losses("Every topic", &current, changes));
        warnings
    }

    async fn broker_warnings(&self, id: i32, changes: &Changes) -> Vec<String> {
        let deletes = deleting_defaults(changes, false).next().is_some();
        let of_cluster = if deletes { figure(self.configs(&Resource::Cluster)).await } else { None };
        let mut warnings = deletion_warnings(changes, of_cluster.as_deref());
        if changes.contains_key(UNDELETE_PERIOD) {
            warnings.push(format!("The longest {UNDELETE_PERIOD} of any broker applies to all of them."));
        }
        let keys = Vec::from_iter(deleting_defaults(changes, true));
        if keys.is_empty() {
            return warnings;
        }
        if self.shares_retention().await {
            let ignored = |key| format!("Broker {id} ignores a {key} that deletes earlier than the cluster's.");
            warnings.extend(keys.iter().map(ignored));
        } else {
            let current = figure(self.configs(&Resource::Broker(id))).await.unwrap_or_default();
            warnings.extend(default_losses(&format!("On broker {id}, every topic"), &current, changes));
        }
        warnings
    }

    /// Returns whether a broker ignores a retention of its own that deletes earlier than the cluster's.
    async fn shares_retention(&self) -> bool {
        figure(self.format_levels()).await.is_some_and(|(level, _)| level >= Gate::DerivedDefaults.level())
    }

    /// Asks up to three brokers, and takes the first response.
    pub(crate) async fn any_brokers_configs(&self) -> Option<Vec<ConfigEntry>> {
        let brokers = self.cluster().await.ok().map(|cluster| cluster.live_brokers()).filter(|ids| !ids.is_empty())?;
        let describe = |id| Box::pin(async move { self.configs(&Resource::Broker(id)).await });
        Some(figure(select_ok(brokers.into_iter().take(3).map(describe))).await?.0)
    }
}

/// Returns the keys among these that set a default of [`DELETING`], or that delete one.
fn deleting_defaults(changes: &Changes, is_set: bool) -> impl Iterator<Item = String> {
    let keys = DELETING.map(|key| format!("log.{key}")).into_iter();
    keys.filter(move |key| changes.get(key).is_some_and(|value| value.is_some() == is_set))
}

/// `of_cluster` has the cluster-wide values that remain, if they are known. DescribeConfigs cannot tell what follows
/// those, which may also differ between the brokers.
fn deletion_warnings(changes: &Changes, of_cluster: Option<&[ConfigEntry]>) -> Vec<String> {
    let warning = |key: String| {
        let next = match of_cluster.map(|entries| value_of::<String>(entries, &key)) {
            Some(Some(value)) => format!("the cluster's value, which is {value}"),
            Some(None) => "the file's value or the default".to_owned(),
            None => "the cluster's value, the file's value or the default".to_owned(),
        };
        format!("{key} returns to {next}. That can delete records of every topic without a value of its own.")
    };
    deleting_defaults(changes, false).map(warning).collect()
}

/// Says what `topics` lose by a change of a broker's `current` defaults.
fn default_losses(topics: &str, current: &[ConfigEntry], changes: &Changes) -> Vec<String> {
    let topics = format!("{topics} without a value of its own");
    let current = |key: &str| topic_default(current, topic_synonyms(key));
    let after = Retention::new(|key| changes.get(&format!("log.{key}")).cloned().flatten().or_else(|| current(key)));
    let Some((before, after)) = Retention::new(current).zip(after) else {
        return deleting_defaults(changes, true).map(|key| format!("{topics} can lose records by {key}.")).collect();
    };
    let mut warnings = Vec::new();
    warnings.extend(lowered(before.ms, after.ms).map(|ms| format!("{topics} loses what is older than {}.", span(ms))));
    warnings.extend(lowered(before.bytes, after.bytes).map(|it| format!("{topics} keeps {} per partition.", size(it))));
    if after.compacts && !before.compacts {
        warnings.push(format!("{topics} loses all records but the latest of each key."));
    }
    warnings
}

pub(crate) fn is_on(value: Option<String>) -> bool {
    value.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

fn is_secret(key: &str) -> bool {
    goatq_config::overrides::definition(key).is_some_and(|key| key.kind == goatq_config::key::Kind::Password)
}
