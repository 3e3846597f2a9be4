//! Holds this broker's replicas for a running backup, and reads the records that were deleted since.

use std::sync::Arc;

use bytes::Bytes;
use goatq_auth::quotas::QuotaType;
use goatq_metadata::image::AclOperation;
use goatq_node::Node;
use goatq_partition::Partition;
use goatq_protocol::{ApiKey, ErrorCode, Uuid};
use goatq_rpc::backup::{HeldPartitions, ReadHeld};
use goatq_rpc::mirror::MirrorError;

use crate::RequestContext;

/// The size of one read, unless its first batch is larger.
const READ_BYTES: usize = 1 << 20;

pub(super) fn hold(node: &Node, backup: Uuid, wanted: Option<&HeldPartitions>) {
    let now = node.clock.monotonic();
    for partition in node.partitions.all() {
        let has = |wanted: &HeldPartitions| {
            wanted.get(&partition.topic_id()).is_some_and(|indexes| indexes.contains(&partition.index()))
        };
        if wanted.is_none_or(has) { partition.hold(backup, now) } else { partition.release(backup) }
    }
}

pub(super) fn replica(cx: &RequestContext, topic_id: Uuid, index: i32) -> Result<Arc<Partition>, MirrorError> {
    let absent = || MirrorError::unavailable(format!("broker {} has no replica of the partition", cx.node.id));
    let partition = cx.node.partitions.get_by_id(topic_id, index).ok_or_else(absent)?;
    let denied = |code: ErrorCode| MirrorError::new(code, "A backup needs the Read permission on its topics.");
    cx.check_topic(AclOperation::Read, partition.topic()).map_err(denied)?;
    Ok(partition)
}

/// Returns `None` if the replica does not hold the offset for this backup. Counts against the consumer quota.
pub(super) async fn read(cx: &RequestContext, read: ReadHeld) -> Result<Option<Bytes>, MirrorError> {
    let partition = replica(cx, read.topic_id, read.partition)?;
    let not_leader = |_| MirrorError::unavailable(format!("broker {} does not lead the partition", cx.node.id));
    partition.check_leader(-1).map_err(not_leader)?;
    let max_bytes = usize::try_from(cx.fetch_quota_bytes(true)).unwrap_or(0).min(READ_BYTES);
    let records = partition.read_held(read.backup, read.offset, max_bytes).await.map_err(MirrorError::unavailable)?;
    let records = records.map(|batches| batches.to_bytes());
    cx.record_quota_usage(ApiKey::Envelope, QuotaType::Consumed, || records.as_ref().map_or(0, Bytes::len) as u64);
    Ok(records)
}
