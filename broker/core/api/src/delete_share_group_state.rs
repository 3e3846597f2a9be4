//! DeleteShareGroupState (86), version 0: inter-broker request from the group coordinator to delete share partition
//! state (KIP-932).

use goatq_coordinator::share::shard::ShareRequest;
use goatq_coordinator::share::state::ShareKey;
use goatq_protocol::message::delete_share_group_state::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};
use goatq_protocol::message::write_share_group_state::StateResult;

use super::RequestContext;
use super::common::share_state_request::{call_local_coordinator, is_ignored, partition_state_result};

pub(crate) async fn handle(
    cx: &RequestContext,
    request: DeleteShareGroupStateRequest,
) -> DeleteShareGroupStateResponse {
    if is_ignored(cx, &request.group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return DeleteShareGroupStateResponse::default();
    }
    let mut results = Vec::new();
    for topic in request.topics {
        let mut partitions = Vec::new();
        for entry in topic.partitions {
            let key = ShareKey { group: request.group_id.clone(), topic: topic.topic_id, partition: entry.partition };
            let deleted = call_local_coordinator(cx, &key, ShareRequest::Delete(key.clone())).await;
            partitions.push(partition_state_result(entry.partition, deleted.err()));
        }
        results.push(StateResult { topic_id: topic.topic_id, partitions });
    }
    DeleteShareGroupStateResponse { results }
}
