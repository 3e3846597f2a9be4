//! ReadReplica, a private request: a broker reads this replica's batches, to repair its own.

use bytes::Bytes;
use goatq_metadata::image::{AclOperation, NO_LEADER};
use goatq_net::Outcome;
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::read_replica::{ReadReplicaRequest, ReadReplicaResponse, VERSION};

use super::RequestContext;
use super::common::partition_error::leader_code;

const MAX_BYTES: usize = 1 << 20;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let refusal = |error: ErrorCode| ReadReplicaResponse { error_code: error.code(), ..Default::default() };
    cx.reply(&read(&cx, body).await.unwrap_or_else(refusal))
}

async fn read(cx: &RequestContext, body: Bytes) -> Result<ReadReplicaResponse, ErrorCode> {
    cx.check_cluster(AclOperation::ClusterAction)?;
    let ReadReplicaRequest { topic_id, partition, offset } =
        ReadReplicaRequest::from_bytes(body, VERSION).map_err(|_| ErrorCode::InvalidRequest)?;
    let partition = cx.node.partitions.any_by_id(topic_id, partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
    partition.check_replica(-1).map_err(leader_code)?;
    let partition_epoch = match partition.leader().0 {
        NO_LEADER => partition.comparable_epoch(|| cx.node.controller.image()),
        _ => None,
    };
    let log = partition.log();
    let previous_epoch = || log.epoch_at(offset.saturating_sub(1)).unwrap_or(-1);
    let mut response = ReadReplicaResponse {
        log_start_offset: partition.log_start_offset(),
        log_end_offset: log.log_end_offset(),
        high_watermark: partition.high_watermark(),
        previous_epoch: previous_epoch(),
        last_epoch: log.latest_epoch().unwrap_or(-1),
        first_dirty_offset: log.first_dirty_offset(),
        is_unconfirmed: log.unconfirmed_from().is_some_and(|from| from < offset && offset < log.log_end_offset()),
        missing_until: i64::MAX,
        partition_epoch: partition_epoch.unwrap_or(-1),
        ..Default::default()
    };
    let mut missing = std::iter::once(i64::MIN..log.log_start_offset()).chain(log.damaged_offsets());
    if let Some(missing) = missing.find(|missing| missing.contains(&offset)) {
        response.missing_until = missing.end;
        response.is_uploaded = partition.remote_end_offset().is_some_and(|end| offset < end);
        response.is_mislabeled = log.crc_of_mislabeled(offset).is_some();
    } else if offset < log.log_end_offset() {
        let read = async { log.read(offset, MAX_BYTES, i64::MAX, true)?.batches().await };
        response.batches = read.await.map_err(|_| ErrorCode::KafkaStorageError)?.to_bytes();
    }
    // A truncation during the read may have put another history in place.
    if previous_epoch() == response.previous_epoch { Ok(response) } else { Err(ErrorCode::FencedLeaderEpoch) }
}
