//! Resolves a topology against the cluster's topics: the partition counts of its internal topics, and its tasks.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::streams_group_heartbeat::{CopartitionGroup, Status, Subtopology, TopicInfo};

use super::topology::{all_topics, input_topics, internal_topics};
use crate::group::request::streams::{StatusCode, StreamsError, summarize};
use crate::group::state::partitions::hash;
use crate::group::state::streams::Topology;

/// Maximum tasks per group. One member's assignment must fit in a record.
const MAX_TASKS: i64 = 50_000;

/// The tasks of one subtopology.
#[derive(Debug, Clone, Copy)]
pub(super) struct TaskCount {
    pub(super) count: i32,
    pub(super) is_stateful: bool,
}

/// A topology at one metadata image.
#[derive(Debug, Default)]
pub(super) struct ResolvedTopology {
    /// Changes when a topic of the topology is created, deleted or expanded.
    pub(super) metadata_hash: i64,
    /// Why the topology cannot run yet. It then has no tasks.
    pub(super) not_ready: Option<Status>,
    /// The internal topics to create, with their partition counts.
    pub(super) missing_topics: Vec<TopicInfo>,
    pub(super) tasks: BTreeMap<ByteString, TaskCount>,
}

impl ResolvedTopology {
    pub(super) fn task_count(&self) -> usize {
        self.tasks.values().map(|tasks| usize::try_from(tasks.count).unwrap_or(0)).sum()
    }
}

/// Resolves a validated topology.
pub(super) fn resolve(topology: &Topology, image: &MetadataImage) -> Result<ResolvedTopology, StreamsError> {
    let subtopologies = &topology.subtopologies;
    let existing = subtopologies.iter().flat_map(all_topics).filter_map(|name| image.topics.by_name(name));
    let metadata_hash = hash(existing.map(|topic| (&topic.id, topic.partition_count())));
    let not_ready = |code: StatusCode, detail: String| ResolvedTopology {
        metadata_hash,
        not_ready: Some(code.with_detail(detail)),
        ..ResolvedTopology::default()
    };
    let mut counts = PartitionCounts { image, planned: BTreeMap::new() };
    let sources = subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
    let missing: BTreeSet<_> = sources.filter(|name| counts.existing(name).is_none()).collect();
    if !missing.is_empty() {
        let detail = format!("Source topics {} are missing.", summarize(missing));
        return Ok(not_ready(StatusCode::MissingSourceTopics, detail));
    }
    counts.plan_repartition_topics(subtopologies)?;
    let missing_topics = match counts.missing_internal_topics(subtopologies) {
        Ok(topics) => topics,
        Err(detail) => return Ok(not_ready(StatusCode::IncorrectlyPartitionedTopics, detail)),
    };
    let total: i64 = subtopologies.iter().map(|subtopology| i64::from(counts.task_count(subtopology))).sum();
    if total > MAX_TASKS {
        let message = format!("The topology has {total} tasks; the limit is {MAX_TASKS}. Split the application.");
        return Err(StreamsError::InvalidTopology(message));
    }
    if !missing_topics.is_empty() {
        let detail = format!("Internal topics are missing: {}", summarize(missing_topics.iter().map(|it| &it.name)));
        return Ok(ResolvedTopology { missing_topics, ..not_ready(StatusCode::MissingInternalTopics, detail) });
    }
    let tasks = subtopologies.iter().map(|subtopology| {
        let is_stateful = !subtopology.state_changelog_topics.is_empty();
        (subtopology.subtopology_id.clone(), TaskCount { count: counts.task_count(subtopology), is_stateful })
    });
    Ok(ResolvedTopology { metadata_hash, tasks: tasks.collect(), ..ResolvedTopology::default() })
}

struct PartitionCounts<'a> {
    image: &'a MetadataImage,
    /// The counts that internal topics should have.
    planned: BTreeMap<&'a ByteString, i32>,
}

impl<'a> PartitionCounts<'a> {
    fn existing(&self, topic: &str) -> Option<i32> {
        self.image.topics.by_name(topic).map(|topic| topic.partition_count())
    }

    fn count(&self, topic: &ByteString) -> i32 {
        self.existing(topic).or_else(|| self.planned.get(topic).copied()).unwrap_or(0)
    }

    fn task_count(&self, subtopology: &Subtopology) -> i32 {
        input_topics(subtopology).map(|topic| self.count(topic)).max().unwrap_or(0)
    }

    /// Gives each repartition topic its fixed count, or that of the largest input of the subtopology that writes it.
    fn plan_repartition_topics(&mut self, subtopologies: &'a [Subtopology]) -> Result<(), StreamsError> {
        let topics = || subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics);
        self.planned.extend(topics().filter(|topic| topic.partitions > 0).map(|topic| (&topic.name, topic.partitions)));
        let mut pending: Vec<&Subtopology> = subtopologies.iter().collect();
        loop {
            let before = pending.len();
            pending.retain(|writer| {
                let sources = writer.source_topics.iter().filter_map(|topic| self.existing(topic));
                let upstream = writer.repartition_source_topics.iter().filter_map(|it| self.planned.get(&it.name));
                let Some(count) = sources.chain(upstream.copied()).max() else { return true };
                for sink in &writer.repartition_sink_topics {
                    self.planned.entry(sink).or_insert(count);
                }
                false
            });
            if pending.len() == before {
                break;
            }
        }
        match topics().find(|topic| !self.planned.contains_key(&topic.name)) {
            Some(TopicInfo { name, .. }) => Err(StreamsError::InvalidTopology(format!(
                "Repartition topic {name} has no partition count, because no source topic leads to it."
            ))),
            None => Ok(()),
        }
    }

    /// Gives the group's repartition topics the count of its source and fixed topics, or else their largest count.
    fn copartition(&mut self, subtopology: &'a Subtopology, group: &CopartitionGroup) -> Result<(), String> {
        fn select<'t, T>(items: &'t [T], indexes: &[i16]) -> Vec<&'t T> {
            indexes.iter().filter_map(|index| items.get(usize::try_from(*index).ok()?)).collect()
        }
        let repartition = select(&subtopology.repartition_source_topics, &group.repartition_source_topics);
        let (fixed, flexible): (Vec<_>, Vec<_>) = repartition.into_iter().partition(|topic| topic.partitions > 0);
        let mut given = select(&subtopology.source_topics, &group.source_topics);
        given.extend(fixed.iter().map(|topic| &topic.name));
        let required = given.first().map(|topic| self.count(topic));
        if given.iter().any(|topic| Some(self.count(topic)) != required) {
            let counts = summarize(given.iter().map(|topic| format!("{topic} has {}", self.count(topic))));
            return Err(format!("Joined topics must have the same number of partitions, but {counts}."));
        }
        if let Some(count) = required.or_else(|| flexible.iter().map(|topic| self.count(&topic.name)).max()) {
            self.planned.extend(flexible.iter().map(|topic| (&topic.name, count)));
        }
        Ok(())
    }

    /// Completes the plan and compares it with the existing topics. Fails if partition counts conflict.
    fn missing_internal_topics(&mut self, subtopologies: &'a [Subtopology]) -> Result<Vec<TopicInfo>, String> {
        for subtopology in subtopologies {
            subtopology.copartition_groups.iter().try_for_each(|group| self.copartition(subtopology, group))?;
        }
        let mut missing = BTreeMap::new();
        for subtopology in subtopologies {
            let tasks = self.task_count(subtopology);
            self.planned.extend(subtopology.state_changelog_topics.iter().map(|topic| (&topic.name, tasks)));
            for topic in internal_topics(subtopology) {
                let name = &topic.name;
                let partitions = self.planned.get(&topic.name).copied().unwrap_or(tasks);
                match self.existing(name) {
                    None => drop(missing.insert(name, TopicInfo { partitions, ..topic.clone() })),
                    Some(found) if found == partitions => {}
                    Some(found) => {
                        return Err(format!(
                            "Internal topic {name} has {found} partitions, but the topology needs {partitions}. Reset \
                             the application with kafka-streams-application-reset.sh."
                        ));
                    }
                }
            }
        }
        Ok(missing.into_values().collect())
    }
}
