//! AlterReplicaLogDirs (key 34, versions 1-2): moves replicas between this broker's log directories (KIP-113).
//!
//! Success means the move has started; DescribeLogDirs shows its progress. If the broker does not host the replica yet,
//! it records the preferred directory and returns REPLICA_NOT_AVAILABLE, as Kafka does. Kafka's reassignment tool
//! relies on this to place new replicas.

use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use super::RequestContext;
use crate::partition::directories::{MoveRequestError, ReplicaName};

fn request_move(cx: &RequestContext, name: ReplicaName, path: &str) -> ErrorCode {
    if let Err(error) = cx.check_cluster(AclOperation::Alter) {
        return error;
    }
    let (directories, partitions) = (&cx.node.directories, &cx.node.partitions);
    let is_local = partitions.get(&name.0, name.1).is_some_and(|partition| !partition.is_failed());
    let exists = cx.node.image().topics.by_name(&name.0).is_some_and(|topic| topic.partition(name.1).is_some());
    match directories.request_move(name.clone(), path, is_local) {
        Ok(()) if is_local => {
            cx.log_change("requested log directory move", &name.0, format_args!("partition={} path={path}", name.1));
            ErrorCode::None
        }
        Ok(()) if exists => ErrorCode::ReplicaNotAvailable,
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(MoveRequestError::NameTooLong) => ErrorCode::InvalidTopicException,
        Err(MoveRequestError::Unknown) => ErrorCode::LogDirNotFound,
        Err(MoveRequestError::Failed) => ErrorCode::KafkaStorageError,
        Err(MoveRequestError::Cordoned) => ErrorCode::InvalidReplicaAssignment,
        Err(MoveRequestError::TooMany) => ErrorCode::PolicyViolation,
    }
}

pub(crate) async fn handle(cx: &RequestContext, request: AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    let mut results = Vec::new();
    for AlterReplicaLogDir { path, topics } in request.dirs {
        for topic in topics {
            let partition_result = |index: i32| AlterReplicaLogDirPartitionResult {
                partition_index: index,
                error_code: request_move(cx, (topic.name.clone(), index), &path).code(),
            };
            let partitions = topic.partitions.iter().map(|index| partition_result(*index)).collect();
            results.push(AlterReplicaLogDirTopicResult { topic_name: topic.name.clone(), partitions });
        }
    }
    AlterReplicaLogDirsResponse { throttle_time_ms: 0, results }
}
