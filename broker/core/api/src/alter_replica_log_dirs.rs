//! AlterReplicaLogDirs (key 34, versions 1-2): moves replicas between this broker's log directories (KIP-113).
//!
//! Success means the move has started; DescribeLogDirs shows its progress. If the broker does not host the replica yet,
//! it records the preferred directory and returns REPLICA_NOT_AVAILABLE, as Kafka does. Kafka's reassignment tool
//! relies on this to place new replicas. Unlike Kafka, it refuses a directory that has no room for the replica.

use std::collections::BTreeMap;

use goatq_metadata::image::AclOperation;
use goatq_partition::directories::{MoveRequestError, ReplicaName};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use super::RequestContext;

async fn lacks_space(cx: &RequestContext, name: &ReplicaName, path: &str) -> bool {
    let Some(partition) = cx.node.partitions.get(&name.0, name.1) else { return false };
    let directories = cx.node.directories.clone();
    let name = name.clone();
    let path = path.to_owned();
    cx.node.offload.run(move || directories.lacks_space(&name, &path, partition.log().size())).await
}

async fn request_move(cx: &RequestContext, name: ReplicaName, path: &str) -> ErrorCode {
    if let Err(error) = cx.check_cluster(AclOperation::Alter) {
        return error;
    }
    if lacks_space(cx, &name, path).await {
        return ErrorCode::KafkaStorageError;
    }
    let directories = &cx.node.directories;
    let partitions = &cx.node.partitions;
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
    // As in Kafka, the last directory counts for a partition that the request repeats.
    let mut destinations = BTreeMap::<_, BTreeMap<_, _>>::new();
    for AlterReplicaLogDir { path, topics } in request.dirs {
        for topic in topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
            let paths = topic.partitions.into_iter().map(|index| (index, path.clone()));
            destinations.entry(topic.name).or_default().extend(paths);
        }
    }
    let mut results = Vec::new();
    for (topic_name, paths) in destinations {
        let mut partitions = Vec::new();
        for (partition_index, path) in paths {
            let error_code = request_move(cx, (topic_name.clone(), partition_index), &path).await.code();
            partitions.push(AlterReplicaLogDirPartitionResult { partition_index, error_code });
        }
        results.push(AlterReplicaLogDirTopicResult { topic_name, partitions });
    }
    AlterReplicaLogDirsResponse { throttle_time_ms: 0, results }
}
