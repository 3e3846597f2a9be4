//! Share groups as queues: their consumers, and the figures of their partitions with the totals.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::LocalBoxFuture;
use goatq_config::queue::GroupQueue;
use serde::Serialize;

use super::configs::{ConfigEntry, Resource};
use super::groups::{Group, GroupType};
use super::queues::{self, QueuePartition};
use super::{Admin, AdminError, ErrorKind, Result};

/// How many of a queue's partitions its totals cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Counted {
    All,
    Part,
    Nothing,
}

impl Counted {
    /// Formats a total, as in `at least 2 jobs`.
    pub fn describe(self, total: i64, noun: &str) -> String {
        match self {
            Self::All => crate::count(total, noun),
            Self::Part => format!("at least {}", crate::count(total, noun)),
            Self::Nothing => format!("an unknown number of {noun}s"),
        }
    }
}

#[derive(Debug, Clone, Serialize)]
pub struct QueueSummary {
    pub name: String,
    pub topics: BTreeSet<String>,
    pub consumers: usize,
    /// `None` if no leader has reported a partition.
    pub paused: Option<bool>,
    pub counted: Counted,
    pub depth: i64,
    pub in_flight: i64,
    pub delayed: i64,
    pub dead_lettered: i64,
    pub oldest_age_ms: Option<i64>,
    pub(crate) dead_letter_topic: Option<String>,
    /// Why dead letters are not written, records do not move, or the totals are incomplete.
    pub problems: BTreeSet<String>,
}

#[derive(Debug, Serialize)]
pub struct QueueDetail {
    #[serde(flatten)]
    pub summary: QueueSummary,
    pub partitions: Vec<QueuePartition>,
    /// What is set on the group and its topics, as far as the user may see it.
    pub configs: Vec<QueueConfig>,
    /// Why `configs` lacks those of the group or of a topic.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hidden_configs: Vec<String>,
    /// Whether the user may not see which topics the queue is registered for.
    #[serde(skip)]
    pub(crate) hides_group_configs: bool,
}

impl QueueDetail {
    pub(crate) fn registered_topics(&self) -> Vec<String> {
        let own = self.configs.iter().filter(|it| it.topic.is_none());
        GroupQueue::build(&own.filter_map(|it| Some((it.name.clone(), it.value.clone()?))).collect()).topics
    }

    /// The brokers leave out a topic that the user may not describe, without a trace.
    fn mark_missing_topics(&mut self) {
        let mut missing = self.registered_topics();
        missing.retain(|topic| !self.summary.topics.contains(topic));
        if !missing.is_empty() && !self.partitions.is_empty() {
            self.summary.counted = Counted::Part;
            self.summary.problems.insert(format!(
                "the figures leave out {}, which you may not describe or the queue does not read now",
                missing.join(", ")
            ));
        }
    }
}

#[derive(Debug, Serialize)]
pub struct QueueConfig {
    /// `None` for a config of the group.
    pub topic: Option<String>,
    pub name: String,
    pub value: Option<String>,
}

impl Group {
    pub fn topics(&self) -> BTreeSet<String> {
        self.offsets.iter().map(|offset| offset.topic.clone()).collect()
    }
}

impl QueueSummary {
    fn new(group: &Group, partitions: &[QueuePartition]) -> Self {
        let total = |figure: fn(&QueuePartition) -> i64| partitions.iter().map(figure).fold(0, i64::saturating_add);
        let mut problems: BTreeSet<_> = partitions.iter().filter_map(|row| row.dead_letter_error.clone()).collect();
        problems.extend(partitions.iter().filter_map(QueuePartition::obstacle));
        problems.extend(group.error.as_ref().map(ToString::to_string));
        let reported = partitions.len();
        let expected = group.offsets.iter().filter_map(|row| row.committed).count();
        if reported < expected {
            problems.insert(format!("the figures cover {reported} of {expected} partitions"));
        }
        if reported == 0 && group.offsets.is_empty() && group.error.is_none() {
            problems.insert("its figures are unknown, because it reads no topic that you may describe".to_owned());
        }
        let is_partial = reported < expected || group.error.is_some();
        Self {
            counted: match reported {
                0 if is_partial || group.offsets.is_empty() => Counted::Nothing,
                _ if is_partial => Counted::Part,
                _ => Counted::All,
            },
            name: group.listing.name.clone(),
            topics: group.topics(),
            consumers: group.members.len(),
            paused: partitions.iter().map(|row| row.paused).max(),
            depth: total(|row| row.depth),
            in_flight: total(|row| row.in_flight),
            delayed: total(|row| row.delayed),
            dead_lettered: total(|row| row.dead_lettered),
            oldest_age_ms: partitions.iter().filter_map(|row| row.oldest_age_ms).max(),
            dead_letter_topic: partitions.iter().find_map(|row| row.dead_letter_topic.clone()),
            problems,
        }
    }
}

impl Admin {
    pub fn share_group<'a>(&'a self, name: &'a str) -> LocalBoxFuture<'a, Result<Group>> {
        Box::pin(async move {
            let group = self.group(name).await?;
            match group.listing.group_type {
                GroupType::Share => Ok(group),
                other => {
                    let message = format!("group {name} is a {other} group, and only a share group can be a queue");
                    Err(AdminError::new(ErrorKind::Conflict, message))
                }
            }
        })
    }

    /// Returns the unfinished jobs of each share group, or `None` where the user or the cluster cannot count them all.
    pub async fn waiting_jobs<'a>(&self, groups: &'a [Group]) -> Vec<(&'a str, Option<i64>)> {
        let shares = Vec::from_iter(groups.iter().filter(|group| group.listing.group_type == GroupType::Share));
        let figures = match shares[..] {
            [] => return Vec::new(),
            [only] => queues::describe(self, Some(&only.listing.name)).await,
            _ => queues::describe(self, None).await,
        };
        let count = |group: &Group| {
            // Kafka has only the lag.
            let Ok(figures) = &figures else { return group.lag };
            let depths =
                Vec::from_iter(figures.iter().filter(|row| row.group == group.listing.name).map(|row| row.depth));
            let expected = group.offsets.iter().filter(|row| row.committed.is_some()).count();
            // A user who may not describe the queue's topic sees no partition.
            (depths.len() >= expected.max(1)).then(|| depths.into_iter().fold(0, i64::saturating_add))
        };
        shares.into_iter().map(|group| (group.listing.name.as_str(), count(group))).collect()
    }

    /// Waits until a queue has started in every partition of a topic.
    pub(crate) async fn wait_for_queue(&self, name: &str, topic: &str) -> Result<()> {
        let expected = self.topic(topic).await?.partitions.len();
        self.retrying(|| async {
            let group = self.share_group(name).await.map_err(|error| match error.kind {
                ErrorKind::NotFound => AdminError::new(ErrorKind::Unreachable, "its group does not exist"),
                _ => error,
            })?;
            let started = group.offsets.iter().filter(|row| row.topic == topic && row.committed.is_some()).count();
            let message = format!("it runs in {started} of {expected} partitions");
            (started >= expected).then_some(()).ok_or_else(|| AdminError::new(ErrorKind::Unreachable, message))
        })
        .await
        .map_err(|error| {
            error.about(format_args!("queue {name} is set up, but has not started; see `goatq cluster doctor`"))
        })
    }

    /// Lists the share groups that the user may describe, sorted by name.
    pub fn list_queues(&self) -> LocalBoxFuture<'_, Result<Vec<QueueSummary>>> {
        Box::pin(async move {
            let listings =
                self.list_groups().await?.into_iter().filter(|listing| listing.group_type == GroupType::Share);
            let groups = self.describe_groups(listings.collect()).await?;
            let mut by_group: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for partition in queues::describe(self, None).await? {
                by_group.entry(partition.group.clone()).or_default().push(partition);
            }
            let partitions = |group: &Group| by_group.get(&group.listing.name).map_or(&[][..], Vec::as_slice);
            Ok(groups.iter().map(|group| QueueSummary::new(group, partitions(group))).collect())
        })
    }

    pub fn describe_queue<'a>(&'a self, name: &'a str) -> LocalBoxFuture<'a, Result<QueueDetail>> {
        Box::pin(async move {
            let group = self.share_group(name).await?;
            let partitions = queues::describe(self, Some(name)).await?;
            let mut configs = Vec::new();
            let mut hidden_configs = Vec::new();
            let mut hides_group_configs = false;
            for topic in [None].into_iter().chain(group.topics().into_iter().map(Some)) {
                let resource = topic.clone().map_or_else(|| Resource::Group(name.to_owned()), Resource::Topic);
                let entries = match self.configs(&resource).await {
                    Err(error) if error.kind == ErrorKind::NotFound => continue,
                    Err(error) if error.kind == ErrorKind::Denied => {
                        hides_group_configs |= topic.is_none();
                        hidden_configs
                            .push(format!("To see the configs of {resource}, you need DescribeConfigs on it."));
                        continue;
                    }
                    entries => entries?,
                };
                let set = entries.into_iter().filter(|entry| matches!(entry.source, "group" | "topic"));
                configs.extend(set.map(|ConfigEntry { name, value, .. }| QueueConfig {
                    topic: topic.clone(),
                    name,
                    value,
                }));
            }
            let summary = QueueSummary::new(&group, &partitions);
            let mut detail = QueueDetail { summary, partitions, configs, hidden_configs, hides_group_configs };
            detail.mark_missing_topics();
            Ok(detail)
        })
    }
}
