//! ListPartitionReassignments (key 46, version 0): lists ongoing reassignments (KIP-455). Other partitions are omitted,
//! because tools treat every listed partition as being reassigned.

use goatq_metadata::image::{AclOperation, TopicImage};
use goatq_protocol::message::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, ListPartitionReassignmentsTopics,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};

use super::RequestContext;
use super::common::current_metadata::await_current;

pub(crate) async fn handle(
    cx: &RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    // Tools take a reassignment that is not listed for complete.
    if let Err((code, message)) = await_current(cx, request.timeout_ms).await {
        return ListPartitionReassignmentsResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..Default::default()
        };
    }
    if let Err(error) = cx.check_cluster(AclOperation::Describe) {
        return ListPartitionReassignmentsResponse { error_code: error.code(), ..Default::default() };
    }
    let image = cx.node.image();
    let topics = match request.topics {
        None if !image.topics.has_reassignments() => Vec::new(),
        None => image.topics.iter().filter_map(|topic| ongoing(topic, 0..topic.partition_count())).collect(),
        Some(requested) => {
            let named = |requested: ListPartitionReassignmentsTopics| {
                ongoing(image.topics.by_name(&requested.name)?, requested.partition_indexes)
            };
            requested.into_iter().filter_map(named).collect()
        }
    };
    ListPartitionReassignmentsResponse { topics, ..ListPartitionReassignmentsResponse::default() }
}

fn ongoing(topic: &TopicImage, partitions: impl IntoIterator<Item = i32>) -> Option<OngoingTopicReassignment> {
    let moving = partitions.into_iter().filter_map(|index| {
        let partition = topic.partition(index).filter(|partition| partition.is_reassigning())?;
        Some(OngoingPartitionReassignment {
            partition_index: index,
            replicas: partition.replicas.clone(),
            adding_replicas: partition.adding_replicas.clone(),
            removing_replicas: partition.removing_replicas.clone(),
        })
    });
    let partitions: Vec<_> = moving.collect();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment { name: topic.name.clone(), partitions })
}
