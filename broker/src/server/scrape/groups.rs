//! Metrics for groups, committed offsets and lag, named as in kafka_exporter, kafka-lag-exporter and Redpanda.
//!
//! The group's coordinator reports its lag, wherever the partitions are. If a high watermark is unknown, the
//! coordinator omits every sum and maximum that would include it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use goatq_node::Node;
use goatq_protocol::PartitionId;
use goatq_runtime::telemetry::metrics::encode::Metric;
use goatq_runtime::telemetry::metrics::lag::GroupSnapshot;
use goatq_runtime::telemetry::metrics::lag::history::LagHistory;
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, count, gauges};

/// Committed offsets that get series of their own, over all groups.
const MAX_OFFSETS: usize = 50_000;

/// What a scrape holds for a group with its series, and for an offset.
const GROUP_BYTES: usize = 2 << 10;
const OFFSET_BYTES: usize = 128;

const OMITTED_HELP: &str = "Groups without members that have no series, because the node has too many groups.";

/// Counts all of a node's groups, also those that get no series.
#[derive(Default)]
pub(super) struct Counts {
    groups: usize,
    offsets: usize,
}

impl Counts {
    /// Counts a group, and returns whether it gets series.
    fn add(&mut self, group: &GroupSnapshot, max_bytes: u64) -> bool {
        self.groups += 1;
        self.offsets += group.offsets.len();
        group.members > 0 || (self.groups * GROUP_BYTES + self.offsets * OFFSET_BYTES) as u64 <= max_bytes
    }
}

/// Copies the node's groups. They can fill most of its memory, so those without members get a sixteenth of it.
pub(super) fn snapshot(node: &Node) -> (Vec<GroupSnapshot>, Counts) {
    let mut counts = Counts::default();
    let max_bytes = node.config.machine().memory / 16;
    (node.groups.groups_where(|group| counts.add(group, max_bytes)), counts)
}

/// The high watermark history and the time of this scrape.
struct Watermarks<'a> {
    history: &'a LagHistory,
    now: Duration,
}

/// How far a committed offset is behind the high watermark.
struct LagAmount {
    records: i64,
    /// The lag in seconds, if known.
    seconds: Option<f64>,
}

/// One committed offset and how far it is behind; `None` if that is unknown.
struct Lag<'a> {
    group: &'a str,
    topic: &'a str,
    partition: String,
    offset: i64,
    behind: Option<LagAmount>,
}

/// Lag of a group over all of its partitions.
#[derive(Default)]
struct GroupLag<'a> {
    sum: i64,
    max: i64,
    max_seconds: Option<f64>,
    /// Partitions whose high watermark is unknown.
    unknown: usize,
    /// `None` for a topic with such a partition.
    by_topic: BTreeMap<&'a str, Option<i64>>,
}

impl View {
    pub(super) fn groups(&self, encoder: &mut DescriptorEncoder<'_>, history: &mut LagHistory) -> fmt::Result {
        let groups = &self.groups;
        let counts = &self.group_counts;
        gauges(
            encoder,
            &[
                ("kafka_server_groupmetadatamanager_numgroups", "Groups on this node.", count(counts.groups)),
                (
                    "kafka_server_groupmetadatamanager_numoffsets",
                    "Committed offsets on this node.",
                    count(counts.offsets),
                ),
                ("goatq_metrics_omitted_groups", OMITTED_HELP, count(counts.groups - groups.len())),
            ],
        )?;
        let name = "kafka_server_group_coordinator_metrics_classic_group_count";
        let mut metric = Metric::gauge(encoder, name, "Classic groups by state.")?;
        for (state, number) in self.node.groups.classic_group_counts() {
            metric.integer(&[("state", state)], count(number))?;
        }
        let mut metric = Metric::gauge(encoder, "kafka_consumergroup_members", "Members of the group.")?;
        for group in groups {
            metric.integer(&[("consumergroup", &group.group)], count(group.members))?;
        }
        let now = self.node.clock.monotonic();
        self.sample_watermarks(history, now);
        self.lag_gauges(encoder, &Watermarks { history, now })
    }

    /// Samples the high watermarks used for lag, within the series limit.
    fn sample_watermarks(&self, history: &mut LagHistory, now: Duration) {
        let mut partitions = BTreeMap::new();
        for (topic, index, _) in self.groups.iter().flat_map(|group| &group.offsets) {
            if partitions.len() < MAX_OFFSETS {
                partitions.extend(self.readable(topic, *index).map(|(key, offsets)| (key, offsets.end)));
            }
        }
        history.sample(now, partitions);
    }

    fn lag_gauges(&self, encoder: &mut DescriptorEncoder<'_>, watermarks: &Watermarks<'_>) -> fmt::Result {
        let groups = &self.groups;
        let lags = self.lags(groups, watermarks);
        let omitted = groups.iter().map(|group| group.offsets.len()).sum::<usize>() - lags.len();
        let help = "Committed offsets without series of their own. The sums of their groups include them.";
        gauges(encoder, &[("goatq_metrics_omitted_offsets", help, count(omitted))])?;
        let name = "kafka_consumergroup_current_offset";
        let mut metric = Metric::gauge(encoder, name, "Offset the group has committed.")?;
        for lag in &lags {
            metric.integer(
                &[("consumergroup", lag.group), ("topic", lag.topic), ("partition", &lag.partition)],
                lag.offset,
            )?;
        }
        for (name, group) in [("kafka_consumergroup_lag", "consumergroup"), ("kafka_consumergroup_group_lag", "group")]
        {
            let mut metric = Metric::gauge(encoder, name, "Records the group has yet to read.")?;
            for lag in &lags {
                let Some(behind) = &lag.behind else { continue };
                let labels = [(group, lag.group), ("topic", lag.topic), ("partition", &lag.partition)];
                metric.integer(&labels, behind.records)?;
            }
        }
        let name = "kafka_consumergroup_group_lag_seconds";
        let mut metric = Metric::gauge(encoder, name, "Time since the high watermark passed the committed offset.")?;
        for lag in &lags {
            let Some(seconds) = lag.behind.as_ref().and_then(|behind| behind.seconds) else { continue };
            metric.value(&[("group", lag.group), ("topic", lag.topic), ("partition", &lag.partition)], seconds)?;
        }
        self.sum_gauges(encoder, watermarks)
    }

    fn sum_gauges(&self, encoder: &mut DescriptorEncoder<'_>, watermarks: &Watermarks<'_>) -> fmt::Result {
        // A group without committed offsets, such as a queue, has no lag of 0.
        let groups = self.groups.iter().filter(|group| !group.offsets.is_empty());
        let mut sums: Vec<_> = groups.map(|group| (group.group.as_str(), self.sums(group, watermarks))).collect();
        let name = "goatq_consumergroup_lag_unknown_partitions";
        let mut metric = Metric::gauge(encoder, name, "Partitions of the group whose high watermark is unavailable.")?;
        for (group, sums) in &sums {
            metric.integer(&[("consumergroup", group)], count(sums.unknown))?;
        }
        let help = "Lag over all partitions of a topic.";
        let mut metric = Metric::gauge(encoder, "kafka_consumergroup_lag_sum", help)?;
        let by_topic = sums.iter().flat_map(|(group, sums)| {
            sums.by_topic.iter().filter_map(move |(topic, sum)| Some((*group, *topic, (*sum)?)))
        });
        for (group, topic, sum) in by_topic {
            metric.integer(&[("consumergroup", group), ("topic", topic)], sum)?;
        }
        sums.retain(|(_, sums)| sums.unknown == 0);
        let name = "kafka_consumergroup_group_max_lag_seconds";
        let mut metric = Metric::gauge(encoder, name, "Maximum lag in seconds over the group's partitions.")?;
        for (group, sums) in &sums {
            let Some(seconds) = sums.max_seconds else { continue };
            metric.value(&[("group", group)], seconds)?;
        }
        for (name, label, of_max) in [
            ("kafka_consumergroup_group_max_lag", "group", true),
            ("kafka_consumergroup_group_sum_lag", "group", false),
            ("redpanda_kafka_consumer_group_lag_max", "redpanda_group", true),
            ("redpanda_kafka_consumer_group_lag_sum", "redpanda_group", false),
        ] {
            let mut metric = Metric::gauge(encoder, name, "Lag over all partitions of the group.")?;
            for (group, sums) in &sums {
                metric.integer(&[(label, group)], if of_max { sums.max } else { sums.sum })?;
            }
        }
        Ok(())
    }

    /// Returns the committed offsets of as many whole groups as fit in the series limit.
    fn lags<'a>(&self, groups: &'a [GroupSnapshot], watermarks: &Watermarks<'_>) -> Vec<Lag<'a>> {
        let mut lags = Vec::new();
        for group in groups {
            if lags.len() + group.offsets.len() > MAX_OFFSETS {
                continue;
            }
            lags.extend(group.offsets.iter().map(|(topic, index, offset)| Lag {
                group: &group.group,
                topic,
                partition: index.to_string(),
                offset: *offset,
                behind: self.behind(topic, *index, *offset, watermarks),
            }));
        }
        lags
    }

    fn sums<'a>(&self, group: &'a GroupSnapshot, watermarks: &Watermarks<'_>) -> GroupLag<'a> {
        let mut sums = GroupLag::default();
        for (topic, index, offset) in &group.offsets {
            let exists = self.image.topics.by_name(topic).is_some_and(|topic| topic.partition(*index).is_some());
            if !exists || *offset < 0 {
                continue;
            }
            let of_topic = sums.by_topic.entry(topic.as_str()).or_insert(Some(0));
            let Some(LagAmount { records, seconds }) = self.behind(topic, *index, *offset, watermarks) else {
                *of_topic = None;
                sums.unknown += 1;
                continue;
            };
            *of_topic = of_topic.map(|sum| sum.saturating_add(records));
            sums.sum = sums.sum.saturating_add(records);
            sums.max = sums.max.max(records);
            sums.max_seconds = sums.max_seconds.into_iter().chain(seconds).reduce(f64::max);
        }
        sums
    }

    /// How far a committed offset is behind. `None` if the high watermark is unknown, or for a negative offset, which
    /// means that the group has no position. Records before the log start offset are deleted and do not count.
    fn behind(&self, topic: &str, index: i32, committed: i64, watermarks: &Watermarks<'_>) -> Option<LagAmount> {
        let (key, readable) = self.readable(topic, index).filter(|_| committed >= 0)?;
        let next = committed.max(readable.start);
        let records = readable.end.saturating_sub(next).max(0);
        Some(LagAmount { records, seconds: watermarks.history.seconds_behind(key, next, watermarks.now) })
    }

    /// The leader's readable offsets or, if the leader did not report them, those of an in-sync replica on this node.
    fn readable(&self, topic: &str, index: i32) -> Option<(PartitionId, Range<i64>)> {
        let topic = self.image.topics.by_name(topic)?;
        let key = (topic.id, index);
        let in_sync = topic.partition(index)?.isr.contains(&self.node.id);
        let local = || {
            let replica = self.node.partitions.get_by_id(topic.id, index).filter(|_| in_sync)?;
            Some(replica.log_start_offset()..replica.high_watermark())
        };
        Some((key, self.node.metrics.remote_watermarks.get(key).or_else(local)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_limit_only_groups_with_members_get_series() {
        let mut counts = Counts::default();
        let group = |members| GroupSnapshot { group: "g".into(), state: "Empty", members, offsets: Vec::new() };
        assert_eq!([0, 0, 1].map(|members| counts.add(&group(members), GROUP_BYTES as u64)), [true, false, true]);
        assert_eq!(counts.groups, 3);
    }
}
