//! Fixes what a backup holds: first the log start offsets, then its time, and then the topics and their end offsets.
//!
//! In this order, the backup has every record that a group had yet to consume at its time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::try_join_all;
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::TopicQueue;
use goatq_protocol::Uuid;
use goatq_rpc::backup::{BackupCall, ClusterDescription, Settled};

use super::CreateOptions;
use crate::backup::calls::maybe_stale;
use crate::backup::copy::Job;
use crate::backup::hold::Hold;
use crate::backup::manifest::{Manifest, PartitionCopy, TopicCopy, holds_offsets};
use crate::backup::{Part, Selection, failed, not_found, transient};
use crate::offsets::{Located, Position};
use crate::{Admin, Result, Target};

/// Log start offsets by topic id and partition.
type Starts = BTreeMap<(String, i32), i64>;

pub(super) struct Plan {
    /// Without segments.
    pub(super) manifest: Manifest,
    pub(super) jobs: Vec<Job>,
    /// Of all topics, selected or not.
    pub(super) topic_ids: BTreeSet<Uuid>,
    /// See [`Admin::backup_series`].
    pub(super) series: Option<BTreeMap<Uuid, i64>>,
    /// The time of the last complete backup that the cluster remembers in this location.
    pub(super) last_ms: Option<i64>,
    pub(super) warnings: Vec<String>,
}

impl Admin {
    /// Waits until every transaction that is decided by `time_ms` has all its markers. Returns a metadata index that
    /// covers their partitions.
    async fn settle(&self, time_ms: i64) -> Result<i64> {
        let call = &BackupCall::Settle { time_ms };
        self.retrying(|| async {
            let brokers = self.cluster().await?.live_brokers().into_iter();
            let calls = brokers.map(|id| self.backup_call::<Settled>(Target::Broker(id), call, Bytes::new()));
            let brokers = try_join_all(calls).await?;
            let shards: BTreeSet<_> = brokers.iter().flat_map(|broker| &broker.shards).collect();
            let newest = brokers.iter().max_by_key(|broker| broker.applied_index);
            let newest = newest.filter(|broker| broker.shard_count <= shards.len());
            newest.map(|broker| broker.applied_index).ok_or_else(|| transient("a transaction coordinator is offline"))
        })
        .await
    }

    /// Returns the log start offsets of the partitions whose leaders respond.
    async fn log_starts(&self, selection: &Selection) -> Result<Starts> {
        let mut topics = self.topics(None).await?;
        topics.retain(|topic| selection.has_topic(&topic.name) || topic.name == InternalTopic::ConsumerOffsets.name());
        let found = self.log_bounds(&topics, false).await.0;
        let mut starts = Starts::new();
        for topic in &topics {
            for index in topic.indexes() {
                starts.extend(found.get(&topic.name, index).map(|start| ((topic.id.clone(), index), start)));
            }
        }
        Ok(starts)
    }

    /// Describes the selected topics, and returns the bounds of their partitions and the ids of all topics.
    async fn describe_selection(
        &self,
        selection: &Selection,
        applied_index: i64,
        hold: &Hold<'_>,
    ) -> Result<(ClusterDescription, Vec<Located>, BTreeSet<Uuid>)> {
        let mut cluster: ClusterDescription = self.backup_call_any(&BackupCall::Describe { applied_index }).await?;
        if let Some(pattern) = selection.unmatched(cluster.topics.iter().map(|topic| topic.name.as_str())) {
            return Err(not_found(format!("no topic matches {pattern}")));
        }
        let topic_ids = cluster.topics.iter().map(|topic| topic.id).collect();
        cluster.topics.retain(|topic| match holds_offsets(topic) {
            true => selection.has(Part::Offsets),
            false => selection.has_topic(&topic.name),
        });
        // For the partitions that were created meanwhile.
        hold.renew().await?;
        let indexes = |count| (0..).take(count).collect();
        let wanted = cluster.topics.iter().map(|topic| (topic.name.clone(), indexes(topic.leader_epochs.len())));
        let located = self.locate(&wanted.collect(), Position::End, false).await.map_err(maybe_stale)?;
        Ok((cluster, located, topic_ids))
    }

    /// After a transient error, planning must start over.
    pub(super) async fn plan_backup(&self, cluster_id: &str, options: &CreateOptions, hold: &Hold<'_>) -> Result<Plan> {
        let selection = &options.selection;
        hold.renew().await?;
        let starts = self.log_starts(selection).await?;
        // Read before the backup's time, so that no group is ahead of what its members have written.
        let share_offsets = if selection.has(Part::Offsets) { self.share_offsets().await? } else { BTreeMap::new() };
        let queue_states = self.queue_states(&share_offsets, selection).await?;
        let time_ms = hold.renew().await?;
        let applied_index = self.settle(time_ms).await?;
        let (cluster, located, topic_ids) = self.describe_selection(selection, applied_index, hold).await?;
        let located: BTreeMap<_, _> = located.iter().map(|log| ((log.topic.as_str(), log.partition), log)).collect();
        let restoring = cluster.restoring.iter().filter(|name| selection.has_topic(name));
        let warnings =
            restoring.map(|name| format!("topic {name} is left out, because its restore is unfinished")).collect();
        let here = cluster.last_backups.iter().filter(|(location, _)| *location == options.location);
        let last_ms = here.map(|(_, time_ms)| *time_ms).max();
        let mut manifest = Manifest {
            root: None,
            cluster_id: cluster_id.to_owned(),
            time_ms,
            full: options.full,
            topics: Vec::new(),
            topic_defaults: cluster.topic_defaults,
            share_offsets,
            queue_states,
            settings: selection.filter(cluster.settings),
        };
        let mut jobs = Vec::new();
        for description in cluster.topics {
            let name = description.name.as_str();
            let mut partitions = Vec::new();
            for (partition, &leader_epoch) in (0..).zip(&description.leader_epochs) {
                let log = located.get(&(name, partition)).ok_or_else(|| failed(format!("{name} has no offsets")))?;
                let start = match starts.get(&(description.id.to_string(), partition)) {
                    _ if log.start == 0 || hold.omits_deleted => log.start,
                    Some(start) => log.start.min(*start),
                    None => return Err(transient(format!("partition {name}-{partition} had no leader at first"))),
                };
                partitions.push(PartitionCopy::empty(start, time_ms));
                jobs.push(Job {
                    topic: manifest.topics.len(),
                    name: name.to_owned(),
                    topic_id: description.id,
                    partition,
                    leader_epoch,
                    start,
                    end: log.end,
                    is_compacted: manifest.is_compacted(&description),
                    is_queue: TopicQueue::build(&description.configs).is_some(),
                    delete_retention_ms: manifest.config(&description, "delete.retention.ms").parse().unwrap_or(0),
                });
            }
            manifest.topics.push(TopicCopy { description, partitions });
        }
        Ok(Plan { manifest, jobs, topic_ids, last_ms, warnings, series: self.backup_series(applied_index).await? })
    }
}
