//! Shared by the inter-broker APIs that read and write share group state.

use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::shard::ShareRequest;
use goatq_coordinator::share::state::{ShareKey, ShareProgress};
use goatq_coordinator_host::share::remote::code;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::write_share_group_state::PartitionStateResult;

use crate::RequestContext;

/// Authorizes a request and passes it to this node's share coordinator.
pub(crate) async fn call_local_coordinator(
    cx: &RequestContext,
    key: &ShareKey,
    request: ShareRequest,
) -> Result<Option<Box<ShareProgress>>, ShareStateError> {
    authorize(cx)?;
    if key.partition < 0 {
        return Err(ShareStateError::NegativePartition);
    }
    cx.node.share_states.call_local(key, request).await.map(|reply| reply.progress)
}

/// Requires CLUSTER_ACTION on the cluster.
pub(crate) fn authorize(cx: &RequestContext) -> Result<(), ShareStateError> {
    cx.check_cluster(AclOperation::ClusterAction).map_err(|_| ShareStateError::Denied)
}

/// An authorized request with an empty group id, or with a topic that lists no partitions, gets an empty response.
pub(crate) fn is_ignored(cx: &RequestContext, group: &str, mut partition_counts: impl Iterator<Item = usize>) -> bool {
    (group.is_empty() || partition_counts.any(|count| count == 0)) && authorize(cx).is_ok()
}

/// Builds the result for entry partition.
pub(crate) fn partition_state_result(partition: i32, error: Option<ShareStateError>) -> PartitionStateResult {
    PartitionStateResult {
        partition,
        error_code: error.map_or(ErrorCode::None, code).code(),
        error_message: error.map(|error| error.to_string().into()),
    }
}
