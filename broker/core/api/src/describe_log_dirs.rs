//! DescribeLogDirs (key 35, versions 1-5).
//!
//! KIP-113, KIP-827 (volume size, version 4), KIP-1066 (cordoned directories, version 5). As in Kafka, the metadata log
//! is not listed. Unlike in Kafka, the lag of an `fsync-majority` log includes the committed records that it has not
//! synced.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::durability::{CommitPolicy, Durability};
use goatq_metadata::image::{AclOperation, MetadataImage};
use goatq_metadata::topic_name::is_hidden;
use goatq_partition::PartitionRegistry;
use goatq_partition::directories::{Directories, normalize_path};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};
use goatq_storage::log::Log;
use goatq_storage::log_dir::{LogDir, parse_partition_dir};

use super::RequestContext;

/// The requested partitions; `None` selects all.
struct PartitionFilter(Option<BTreeSet<(ByteString, i32)>>);

impl PartitionFilter {
    fn new(topics: Option<Vec<DescribableLogDirTopic>>) -> Self {
        let partitions = |topic: DescribableLogDirTopic| {
            let name = topic.topic;
            topic.partitions.into_iter().map(move |index| (name.clone(), index))
        };
        Self(topics.map(|topics| topics.into_iter().flat_map(partitions).collect()))
    }

    /// Returns a directory's logs of these partitions.
    fn logs(&self, dir: &LogDir) -> Vec<Arc<Log>> {
        match &self.0 {
            Some(requested) => requested.iter().filter_map(|(topic, index)| dir.log(topic, *index)).collect(),
            None => dir.logs(),
        }
    }

    fn contains(&self, topic: &ByteString, index: i32) -> bool {
        self.0.as_ref().is_none_or(|requested| requested.contains(&(topic.clone(), index)))
    }
}

/// Returns how many committed records a replica lacks. Under `fsync-majority`, it lacks those that it has not synced.
fn current_lag(durability: Durability, high_watermark: i64, log_end: i64, durable_end: i64) -> i64 {
    let reached = if durability == Durability::FsyncMajority { durable_end } else { log_end };
    high_watermark.saturating_sub(reached)
}

/// Lists a directory's replicas. Lag is measured against the high watermark for current logs, and against the current
/// log's end offset for future logs.
fn topics(cx: &DescribeContext, dir_index: usize, dir: &LogDir) -> Vec<DescribeLogDirsTopic> {
    let mut topics: BTreeMap<ByteString, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    let mut add = |topic: ByteString, index: i32, log: &Log, lag: i64, is_future_key: bool| {
        let partition = DescribeLogDirsPartition {
            partition_index: index,
            partition_size: i64::try_from(log.size()).unwrap_or(i64::MAX),
            offset_lag: lag.max(0),
            is_future_key,
        };
        topics.entry(topic).or_default().push(partition);
    };
    for log in cx.requested.logs(dir) {
        if dir.health().stall().is_stalled() && log.is_locked_for(std::time::Duration::ZERO) {
            continue;
        }
        let Some((topic, index)) = parse_partition_dir(log.name()) else { continue };
        let topic = ByteString::from(topic);
        let end = cx.partitions.get(&topic, index).map_or(0, |partition| partition.high_watermark());
        let assigned = cx.image.topics.by_name(&topic).and_then(|topic| topic.partition(index));
        let durability = CommitPolicy::of(&cx.image, &topic).durability(assigned.map_or(1, |it| it.factor()));
        let lag = current_lag(durability, end, log.log_end_offset(), log.durable_end());
        add(topic, index, &log, lag, false);
    }
    for ((topic, index), copy) in cx.directories.future_logs().into_iter().filter(|(_, copy)| copy.to == dir_index) {
        if cx.requested.contains(&topic, index) {
            let end = cx.partitions.get(&topic, index).map_or(0, |partition| partition.log_end_offset());
            add(topic, index, &copy.log, end.saturating_sub(copy.log.log_end_offset()), true);
        }
    }
    topics.into_iter().map(|(name, partitions)| DescribeLogDirsTopic { name, partitions }).collect()
}

/// The inputs needed to build the response.
struct DescribeContext {
    image: Arc<MetadataImage>,
    directories: Arc<Directories>,
    partitions: Arc<PartitionRegistry>,
    requested: PartitionFilter,
}

fn describe(cx: &DescribeContext, dir_index: usize, dir: &LogDir) -> DescribeLogDirsResult {
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let is_stalled = dir.health().stall().is_stalled();
    let space = if is_stalled { dir.health().last_space() } else { dir.disk().space(dir.path()).ok() };
    let failed = dir.health().is_poisoned();
    DescribeLogDirsResult {
        error_code: if failed { ErrorCode::KafkaStorageError } else { ErrorCode::None }.code(),
        log_dir: absolute_path(dir.path()),
        topics: if failed { Vec::new() } else { topics(cx, dir_index, dir) },
        total_bytes: space.map_or(-1, |space| bytes(space.total)),
        usable_bytes: space.map_or(-1, |space| bytes(space.available)),
        is_cordoned: cx.directories.is_cordoned(dir.path()),
    }
}

/// Returns the absolute path, as Kafka does, because tools compare it with user input.
fn absolute_path(path: &Path) -> ByteString {
    normalize_path(path).to_string_lossy().into_owned().into()
}

/// Describes a directory that could not be opened.
fn offline(path: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult {
        error_code: ErrorCode::KafkaStorageError.code(),
        log_dir: absolute_path(path),
        total_bytes: -1,
        usable_bytes: -1,
        ..DescribeLogDirsResult::default()
    }
}

pub(crate) async fn handle(cx: &RequestContext, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    if let Err(error) = cx.check_cluster(AclOperation::Describe) {
        return DescribeLogDirsResponse { error_code: error.code(), ..Default::default() };
    }
    let mut results = describe_all(cx, request.topics).await;
    results.iter_mut().for_each(|dir| dir.topics.retain(|topic| !is_hidden(&topic.name)));
    DescribeLogDirsResponse { throttle_time_ms: 0, error_code: ErrorCode::None.code(), results }
}

/// Describes every directory, with the recoverable topics. The caller checks the client's rights.
pub(crate) async fn describe_all(
    cx: &RequestContext,
    topics: Option<Vec<DescribableLogDirTopic>>,
) -> Vec<DescribeLogDirsResult> {
    let directories = cx.node.directories.clone();
    let partitions = cx.node.partitions.clone();
    let context =
        DescribeContext { image: cx.node.image(), directories, partitions, requested: PartitionFilter::new(topics) };
    let work = move || {
        let open = context.directories.open().iter().enumerate();
        let open = open.map(|(dir_index, dir)| describe(&context, dir_index, dir));
        open.chain(context.directories.failed().iter().map(|path| offline(path))).collect()
    };
    cx.node.offload.run(work).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsynced_records_are_lag_only_under_a_majority_of_syncs() {
        let durabilities = [Durability::FsyncMajority, Durability::PageCache, Durability::Fsync];
        assert_eq!(durabilities.map(|durability| current_lag(durability, 100, 100, 40)), [60, 0, 0]);
    }
}
