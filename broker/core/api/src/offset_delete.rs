//! OffsetDelete (47), version 0: deletes a group's offsets for topics it is not subscribed to (KIP-496).

use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};

use super::RequestContext;
use super::common::group_error::{code, error_code};

pub(crate) async fn handle(cx: &RequestContext, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    if let Err(error) = cx.check_group(AclOperation::Delete, &request.group_id) {
        return OffsetDeleteResponse { error_code: error.code(), ..OffsetDeleteResponse::default() };
    }
    let image = cx.node.image();
    let may_read = |topic: &OffsetDeleteRequestTopic| cx.check_topic(AclOperation::Read, &topic.name);
    let exists = |topic: &OffsetDeleteRequestTopic, index: i32| {
        may_read(topic).is_ok()
            && image.topics.by_name(&topic.name).is_some_and(|known| known.partition(index).is_some())
    };
    let to_delete = request.topics.iter().map(|topic| {
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        (topic.name.clone(), indexes.filter(|index| exists(topic, *index)).collect())
    });
    let outcomes = match cx.node.groups.delete_offsets(request.group_id.clone(), to_delete.collect()).await {
        Ok(outcomes) => outcomes,
        Err(error) => {
            return OffsetDeleteResponse { error_code: error_code(error).code(), ..OffsetDeleteResponse::default() };
        }
    };
    let rows = request.topics.iter().zip(outcomes).map(|(topic, (_, outcomes))| {
        let mut outcomes = outcomes.into_iter();
        let partitions = topic.partitions.iter().map(|partition| {
            let partition_index = partition.partition_index;
            let error_code = match exists(topic, partition_index) {
                true => code(outcomes.next().and_then(|(_, error)| error)),
                false => may_read(topic).err().unwrap_or(ErrorCode::UnknownTopicOrPartition).code(),
            };
            if error_code == 0 {
                let details = format_args!("topic={} partition={partition_index}", topic.name);
                cx.log_change("deleted group offset", &request.group_id, details);
            }
            OffsetDeleteResponsePartition { partition_index, error_code }
        });
        OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
    });
    OffsetDeleteResponse { topics: rows.collect(), ..OffsetDeleteResponse::default() }
}
