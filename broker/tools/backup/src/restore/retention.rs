//! Keeps retention from deleting restored records before anyone can read them.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::Result;
use goatq_rpc::restore::TopicDescription;

use super::RestoreOptions;
use crate::manifest::{Manifest, PartitionCopy, TopicCopy};
use crate::repository::Repository;

pub(super) const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// A topic's limits, and the figures that retention compares with them.
pub(super) struct Retention {
    name: String,
    limit_ms: Option<i64>,
    limit_bytes: Option<i64>,
    /// The timestamp of the oldest batch that begins a partition. Retention deletes nothing before that one.
    oldest_ms: Option<i64>,
    /// The size of the largest partition.
    bytes: i64,
}

impl Retention {
    /// `target` is the topic as it is restored.
    pub(super) async fn of(
        repository: &Repository,
        (backup, topic): (&Manifest, &TopicCopy),
        target: TopicDescription,
        parallel: usize,
    ) -> Result<Self> {
        let [limit_ms, limit_bytes] = ["retention.ms", "retention.bytes"].map(|key| backup.retention(&target, key));
        let copies = (0..).zip(&topic.partitions).filter(|_| limit_ms.is_some());
        let reads = stream::iter(copies)
            .map(|(index, copy)| repository.timestamp_at((topic.description.id, index), copy, copy.start_offset));
        let oldest_ms = reads.buffered(parallel).try_collect::<Vec<_>>().await?.into_iter().flatten().min();
        let bytes = topic.partitions.iter().map(PartitionCopy::bytes).max().unwrap_or(0).try_into().unwrap_or(i64::MAX);
        Ok(Self { name: target.name, limit_ms, limit_bytes, oldest_ms, bytes })
    }

    /// Returns each limit that the records exceed: its key, its value, and a value that keeps them for now.
    fn exceeded(&self, now_ms: i64) -> Vec<(&'static str, i64, i64)> {
        let age = self.oldest_ms.map(|oldest_ms| now_ms.saturating_sub(oldest_ms));
        let by_time = self.limit_ms.zip(age).filter(|(limit, age)| age > limit).map(|(limit, age)| {
            let needed = age.saturating_add(limit.clamp(HOUR_MS, DAY_MS));
            ("retention.ms", limit, (needed / HOUR_MS + 1).saturating_mul(HOUR_MS))
        });
        let by_size = self.limit_bytes.filter(|limit| self.bytes > *limit);
        by_time.into_iter().chain(by_size.map(|limit| ("retention.bytes", limit, self.bytes))).collect()
    }

    /// Returns the raised limits, except where the operator has chosen one.
    pub(super) fn raised(&self, options: &RestoreOptions, now_ms: i64) -> BTreeMap<String, String> {
        let exceeded = self.exceeded(now_ms).into_iter().filter(|(key, ..)| !is_chosen(options, key));
        exceeded.map(|(key, _, raised)| (key.to_owned(), raised.to_string())).collect()
    }

    pub(super) fn warnings(&self, options: &RestoreOptions, now_ms: i64) -> Vec<String> {
        let warnings = self.exceeded(now_ms).into_iter().map(|(key, limit, raised)| {
            let name = &self.name;
            let excess = if key == "retention.ms" { "older than" } else { "beyond" };
            let outcome = match is_chosen(options, key) {
                true => "retention deletes them when the restore ends".to_owned(),
                false => format!(
                    "to keep them, the restore raises it from {limit} to {raised}. Terraform and Strimzi undo \
                     that unless you declare it"
                ),
            };
            format!("topic {name} has records {excess} its {key}; {outcome}")
        });
        warnings.collect()
    }
}

fn is_chosen(options: &RestoreOptions, key: &str) -> bool {
    options.apply_retention || options.configs.contains_key(key)
}
