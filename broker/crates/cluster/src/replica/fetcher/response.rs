//! Converts one partition of a leader's fetch response into a follower event.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use goatq_partition::replication::follower::{FetchPosition, FetchRejection};
use goatq_partition::{LeaderRecords, Partition};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::PartitionData;
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_runtime::threads::offload::Offload;

/// Each truncation takes several syncs and a blocking thread. One after another on a busy disk, those of a change of
/// leader would keep the follower from fetching until it left the ISR.
const CONCURRENT_REJECTIONS: usize = 32;

/// A partition for which the leader has sent an error or a diverging epoch.
pub(super) struct Rejected {
    partition: Arc<Partition>,
    requested: FetchPosition,
    rejection: FetchRejection,
}

/// Passes records to the follower. A rejection is left for [`apply_rejections`].
pub(super) fn apply(
    partition: &Arc<Partition>,
    requested: FetchPosition,
    data: PartitionData,
    now: Duration,
    now_ms: i64,
) -> Option<Rejected> {
    if requested.offset < 0 || partition.is_blocked() {
        return None;
    }
    if data.error_code == ErrorCode::OffsetMovedToTieredStorage.code() {
        partition.on_offset_moved(requested, data.log_start_offset);
    }
    let Some(rejection) = rejection(partition, &data) else {
        let fetched = LeaderRecords {
            records: data.records.unwrap_or_default(),
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
        };
        if let Err(error) = partition.on_leader_records(&requested, fetched, now, now_ms) {
            log_limited!(partition.log_limiter, error, ?partition, offset = requested.offset, %error, "failed to append records fetched from the leader");
        }
        return None;
    };
    Some(Rejected { partition: partition.clone(), requested, rejection })
}

pub(super) async fn apply_rejections(rejected: Vec<Rejected>, now: Duration, offload: Offload) {
    if !rejected.is_empty() {
        stream::iter(rejected)
            .for_each_concurrent(CONCURRENT_REJECTIONS, |one| apply_rejection(one, now, offload))
            .await;
    }
}

async fn apply_rejection(Rejected { partition, requested, rejection }: Rejected, now: Duration, offload: Offload) {
    // A truncation on a hung disk would hold up the fetcher's other partitions.
    let rejection = if partition.is_stalled() { FetchRejection::Failed } else { rejection };
    let replica = partition.clone();
    let result = tokio::select! {
        biased;
        result = offload.run(move || replica.on_fetch_rejected(&requested, rejection, now)) => result,
        () = until_blocked(&partition) => return,
    };
    if let Err(error) = result {
        log_limited!(partition.log_limiter, error, ?partition, offset = requested.offset, %error, "failed to truncate the follower log to match the leader");
    }
}

async fn until_blocked(partition: &Partition) {
    loop {
        tokio::time::sleep(super::STALL_CHECK_INTERVAL).await;
        if partition.is_blocked() {
            return;
        }
    }
}

fn rejection(partition: &Partition, data: &PartitionData) -> Option<FetchRejection> {
    match ErrorCode::from_code(data.error_code) {
        Some(ErrorCode::None) if data.diverging_epoch.epoch < 0 => None,
        Some(ErrorCode::None) => {
            let epoch = data.diverging_epoch.epoch;
            let end_offset = data.diverging_epoch.end_offset;
            Some(FetchRejection::Diverging { epoch, end_offset })
        }
        Some(ErrorCode::OffsetOutOfRange) => Some(FetchRejection::OutOfRange { log_start: data.log_start_offset }),
        Some(ErrorCode::FencedLeaderEpoch) => Some(FetchRejection::Fenced),
        code => {
            // Most of these errors are transient: metadata takes time to propagate after a leader change.
            tracing::debug!(?partition, ?code, "leader returned an error for the replica fetch; retrying");
            Some(FetchRejection::Failed)
        }
    }
}
