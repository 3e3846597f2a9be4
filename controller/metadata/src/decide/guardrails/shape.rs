//! The effective values of a topic, and how far they are from what a rule allows.

use std::collections::{BTreeMap, BTreeSet};

use super::{Bounds, Rules};
use crate::decide::settings::{RETENTION, Setting};
use crate::durability::{CommitPolicy, Durability};
use crate::image::{ConfigResource, TopicImage};

const UNLIMITED: u64 = u64::MAX;
/// How the names of Kafka Streams' repartition topics end. Streams gives them endless retention, and trims them itself.
const REPARTITION_SUFFIXES: [&str; 3] =
    ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
/// Part of the names of the repartition topics of a foreign-key join that has no name.
const FOREIGN_KEY_JOIN: &str = "-KTABLE-FK-JOIN-SUBSCRIPTION-";

/// The values of a topic that rules judge. Where its partitions differ, the worst one counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) partitions: u64,
    fewest_replicas: u64,
    most_replicas: u64,
    min_insync: u64,
    durability: Durability,
    allows_unclean: bool,
    /// `None` if the bounds on retention skip the topic.
    retention: Option<Retention>,
}

#[derive(Debug, Clone, Copy)]
struct Retention {
    ms: u64,
    bytes: u64,
}

/// A bound that a topic breaks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    bound: &'static str,
    /// The distance from the allowed value.
    excess: u64,
    /// The value and the allowed one, as in `partitions=60 (allowed: at most 12)`.
    pub(super) text: String,
}

impl Fault {
    /// Returns whether the fault is new, or larger than it was.
    pub(super) fn is_worse_than(&self, before: &[Fault]) -> bool {
        before.iter().all(|old| old.bound != self.bound || old.excess < self.excess)
    }
}

impl Rules<'_> {
    /// Returns the shape of a new topic.
    pub(crate) fn new_shape(
        &self,
        name: &str,
        partitions: usize,
        factor: usize,
        configs: &BTreeMap<String, String>,
    ) -> Shape {
        self.shape(name, partitions, &[factor].into(), configs)
    }

    /// Returns the shape that an existing topic has under a name, with its own configs unless `configs` replaces them.
    pub(crate) fn shape_of(&self, topic: &TopicImage, name: &str, configs: Option<&BTreeMap<String, String>>) -> Shape {
        let mut factors = BTreeSet::new();
        factors.extend(topic.partitions.iter().map(|it| it.replicas.len() - it.removing_replicas.len()));
        let none = BTreeMap::new();
        let configs = configs.or_else(|| self.image.config(&ConfigResource::topic(&*topic.name))).unwrap_or(&none);
        self.shape(name, topic.partitions.len(), &factors, configs)
    }

    fn shape(
        &self,
        name: &str,
        partitions: usize,
        factors: &BTreeSet<usize>,
        configs: &BTreeMap<String, String>,
    ) -> Shape {
        let policy = CommitPolicy::with_configs(self.image, Some(configs), self.defaults);
        // A commit never waits for more replicas than the partition has.
        let min_insync = factors.iter().map(|&factor| policy.min_insync(factor).min(factor)).min();
        Shape {
            partitions: partitions as u64,
            fewest_replicas: factors.first().copied().unwrap_or(0) as u64,
            most_replicas: factors.last().copied().unwrap_or(0) as u64,
            min_insync: min_insync.unwrap_or(0) as u64,
            durability: factors.iter().map(|&factor| policy.durability(factor)).min().unwrap_or_default(),
            allows_unclean: policy.allows_unclean,
            retention: self.retention(name, configs),
        }
    }

    fn retention(&self, name: &str, configs: &BTreeMap<String, String>) -> Option<Retention> {
        let [ms, bytes, cleanup] = RETENTION;
        let inherited = |setting: Setting| setting.cluster_wide(self.image).unwrap_or(setting.default);
        let policy = configs.get("cleanup.policy").map_or_else(|| inherited(cleanup), String::as_str);
        let is_repartition = REPARTITION_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
            || name.ends_with("-topic") && name.contains(FOREIGN_KEY_JOIN);
        // A topic that asks for dead letters inherits no limits, although only one with their prefix gets any.
        let keeps_letters = self.validator.keeps_dead_letters(self.image, name, configs);
        let is_dead_letters =
            name.starts_with(&self.dead_letter_prefix) && (keeps_letters || !self.dead_letter_prefix.is_empty());
        if policy.contains("compact") || is_repartition || is_dead_letters {
            return None;
        }
        let limit = |key: &str, setting: Setting| match configs.get(key) {
            // An empty policy deletes nothing.
            _ if !policy.contains("delete") => UNLIMITED,
            None if keeps_letters => UNLIMITED,
            own => own.map_or_else(|| inherited(setting), String::as_str).trim().parse().unwrap_or(UNLIMITED),
        };
        Some(Retention { ms: limit("retention.ms", ms), bytes: limit("retention.bytes", bytes) })
    }
}

impl Bounds {
    /// Returns the bounds that a topic breaks by itself, which are all but the total.
    pub(super) fn faults(&self, shape: &Shape) -> Vec<Fault> {
        let durability = self.min_durability.filter(|least| shape.durability < *least).map(|least| Fault {
            bound: "min_durability",
            excess: least as u64 - shape.durability as u64,
            text: format!("durability={} (allowed: at least {})", shape.durability.name(), least.name()),
        });
        let unclean = (self.forbids_unclean_elections && shape.allows_unclean).then(|| Fault {
            bound: "forbids_unclean_elections",
            excess: 1,
            text: "unclean.leader.election.enable=true (allowed: false)".to_owned(),
        });
        let retention = shape.retention.unwrap_or(Retention { ms: 0, bytes: 0 });
        let faults = [
            at_least("min_replicas", "replicas", shape.fewest_replicas, self.min_replicas),
            at_most("max_replicas", "replicas", shape.most_replicas, self.max_replicas),
            at_least("min_insync_replicas", "min.insync.replicas", shape.min_insync, self.min_insync_replicas),
            at_most("max_partitions", "partitions", shape.partitions, self.max_partitions),
            at_most("max_retention_ms", "retention.ms", retention.ms, self.max_retention_ms),
            at_most("max_retention_bytes", "retention.bytes", retention.bytes, self.max_retention_bytes),
            durability,
            unclean,
        ];
        faults.into_iter().flatten().collect()
    }
}

fn at_least(bound: &'static str, key: &str, value: u64, least: Option<u64>) -> Option<Fault> {
    let least = least.filter(|least| value < *least)?;
    Some(Fault { bound, excess: least - value, text: format!("{key}={value} (allowed: at least {least})") })
}

fn at_most(bound: &'static str, key: &str, value: u64, most: Option<u64>) -> Option<Fault> {
    let most = most.filter(|most| value > *most)?;
    let shown = if value == UNLIMITED { "unlimited".to_owned() } else { value.to_string() };
    Some(Fault { bound, excess: value - most, text: format!("{key}={shown} (allowed: at most {most})") })
}
