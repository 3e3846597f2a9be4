//! Fixes what a backup holds: first the log start offsets, then its time, and then the topics and their end offsets.
//!
//! In this order, the backup has every record that a group had yet to consume at its time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::try_join_all;
use goatq_admin::offsets::{Located, Position};
use goatq_admin::{Admin, Result, Target};
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::TopicQueue;
use goatq_protocol::Uuid;
use goatq_rpc::backup::{BackupCall, ClusterDescription, Settled};

use super::CreateOptions;
use crate::calls::{backup_call, backup_call_any, backup_series, maybe_stale};
use crate::copy::Job;
use crate::group_offsets::share_offsets;
use crate::hold::Hold;
use crate::manifest::{Manifest, PartitionCopy, TopicCopy, holds_offsets};
use crate::queue_states::queue_states;
use crate::{Part, Selection, failed, not_found, transient};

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

/// Waits until every transaction that is decided by `time_ms` has all its markers. Returns a metadata index that
/// covers their partitions.
async fn settle(admin: &Admin, time_ms: i64) -> Result<i64> {
    let call = &BackupCall::Settle { time_ms };
    admin
        .retrying(|| async {
            let brokers = admin.cluster().await?.live_brokers().into_iter();
            let calls = brokers.map(|id| backup_call::<Settled>(admin, Target::Broker(id), call, Bytes::new()));
            let brokers = try_join_all(calls).await?;
            let shards: BTreeSet<_> = brokers.iter().flat_map(|broker| &broker.shards).collect();
            let newest = brokers.iter().max_by_key(|broker| broker.applied_index);
            let newest = newest.filter(|broker| broker.shard_count <= shards.len());
            newest.map(|broker| broker.applied_index).ok_or_else(|| transient("a transaction coordinator is offline"))
        })
        .await
}

/// Returns the log start offsets of the partitions whose leaders respond.
async fn log_starts(admin: &Admin, selection: &Selection) -> Result<Starts> {
    let mut topics = admin.topics(None).await?;
    topics.retain(|topic| selection.has_topic(&topic.name) || topic.name == InternalTopic::ConsumerOffsets.name());
    let found = admin.log_bounds(&topics, false).await.0;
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
    admin: &Admin,
    selection: &Selection,
    applied_index: i64,
    hold: &Hold<'_>,
) -> Result<(ClusterDescription, Vec<Located>, BTreeSet<Uuid>)> {
    let mut cluster: ClusterDescription = backup_call_any(admin, &BackupCall::Describe { applied_index }).await?;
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
    let located = admin.locate(&wanted.collect(), Position::End, false).await.map_err(maybe_stale)?;
    Ok((cluster, located, topic_ids))
}

/// After a transient error, planning must start over.
pub(super) async fn plan_backup(
    admin: &Admin,
    cluster_id: &str,
    options: &CreateOptions,
    hold: &Hold<'_>,
) -> Result<Plan> {
    let selection = &options.selection;
    hold.renew().await?;
    let starts = log_starts(admin, selection).await?;
    // Read before the backup's time, so that no group is ahead of what its members have written.
    let share_offsets = if selection.has(Part::Offsets) { share_offsets(admin).await? } else { BTreeMap::new() };
    let queue_states = queue_states(admin, &share_offsets, selection).await?;
    let time_ms = hold.renew().await?;
    let applied_index = settle(admin, time_ms).await?;
    let (cluster, located, topic_ids) = describe_selection(admin, selection, applied_index, hold).await?;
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
    Ok(Plan { manifest, jobs, topic_ids, last_ms, warnings, series: backup_series(admin, applied_index).await? })
}
