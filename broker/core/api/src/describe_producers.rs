//! DescribeProducers (key 61, version 0): lists a partition's active producers (KIP-664). Any replica can serve the
//! request.

use goatq_metadata::image::AclOperation;
use goatq_metadata::topic_name;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};

use super::RequestContext;
use super::common::distinct::distinct;
use super::common::partition_error::find_replica;

pub(crate) async fn handle(cx: &RequestContext, request: DescribeProducersRequest) -> DescribeProducersResponse {
    let topics = distinct(request.topics, |topic| topic.name.clone()).map(|topic| {
        let indexes = distinct(topic.partition_indexes, |index| *index);
        let partitions = indexes.map(|partition_index| match producers(cx, &topic.name, partition_index) {
            Ok(active_producers) => {
                PartitionResponse { partition_index, active_producers, ..PartitionResponse::default() }
            }
            Err(error) => PartitionResponse {
                partition_index,
                error_code: error.code(),
                error_message: Some(error.name().into()),
                active_producers: Vec::new(),
            },
        });
        let partitions = partitions.collect();
        TopicResponse { name: topic.name, partitions }
    });
    DescribeProducersResponse { topics: topics.collect(), ..DescribeProducersResponse::default() }
}

fn producers(cx: &RequestContext, topic: &str, index: i32) -> Result<Vec<ProducerState>, ErrorCode> {
    if topic_name::check(topic).is_err() {
        return Err(ErrorCode::InvalidTopicException);
    }
    cx.check_topic(AclOperation::Read, topic)?;
    let partition = find_replica(cx, topic, index, -1)?;
    let states = partition.log().producers().into_iter().map(|producer| ProducerState {
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch.into(),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.current_txn_start_offset,
    });
    Ok(states.collect())
}
