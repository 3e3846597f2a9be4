//! Converts one partition of a leader's fetch response into a follower event.
//!
//! An event that may wait for the disk is *deferred* to a blocking thread. The fetcher goes on without that partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use goatq_partition::replication::follower::{FetchPosition, FetchRejection};
use goatq_partition::{LeaderRecords, Partition, ReplicaAppendError};
use goatq_protocol::message::fetch::PartitionData;
use goatq_protocol::{ErrorCode, PartitionId};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_runtime::threads::offload::Offload;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

/// Each truncation takes several syncs and a blocking thread. One after another on a busy disk, those of a change of
/// leader would keep the follower from fetching until it left the ISR.
const CONCURRENT_EVENTS: usize = 32;
/// How often a deferred event checks whether its disk has stalled.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Passes responses to the followers.
pub(super) struct Responses {
    offload: Offload,
    threads: Arc<Semaphore>,
    /// At most one event per partition, because it is not fetched meanwhile.
    deferred: BTreeMap<PartitionId, AbortOnDropHandle<()>>,
}

impl Responses {
    pub(super) fn new(offload: Offload) -> Self {
        Self { offload, threads: Arc::new(Semaphore::new(CONCURRENT_EVENTS)), deferred: BTreeMap::new() }
    }

    pub(super) fn is_deferred(&self, key: &PartitionId) -> bool {
        self.deferred.contains_key(key)
    }

    pub(super) fn forget_finished(&mut self) {
        self.deferred.retain(|_, task| !task.is_finished());
    }

    pub(super) fn apply(
        &mut self,
        partition: &Arc<Partition>,
        requested: FetchPosition,
        data: PartitionData,
        now: Duration,
        now_ms: i64,
    ) {
        if requested.offset < 0 || partition.is_blocked() {
            return;
        }
        if data.error_code == ErrorCode::OffsetMovedToTieredStorage.code() {
            partition.on_offset_moved(requested, data.log_start_offset);
        }
        if let Some(rejection) = rejection(partition, &data) {
            return self.defer(partition.clone(), move |partition| reject(partition, &requested, rejection, now));
        }
        let fetched = LeaderRecords {
            records: data.records.unwrap_or_default(),
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
        };
        match partition.try_on_leader_records(&requested, &fetched, now, now_ms) {
            Ok(result) => report_append(partition, &requested, result),
            Err(_) => {
                // The records must not keep the whole response in memory.
                let records = Bytes::copy_from_slice(&fetched.records.into_bytes()).into();
                let fetched = LeaderRecords { records, ..fetched };
                self.defer(partition.clone(), move |partition| {
                    report_append(partition, &requested, partition.on_leader_records(&requested, fetched, now, now_ms));
                });
            }
        }
    }

    fn defer(&mut self, partition: Arc<Partition>, event: impl FnOnce(&Partition) + Send + 'static) {
        let key = (partition.topic_id(), partition.index());
        let offload = self.offload;
        let threads = self.threads.clone();
        let task = async move {
            let _thread = threads.acquire().await;
            let replica = partition.clone();
            tokio::select! {
                biased;
                () = offload.run(move || event(&replica)) => {}
                // The partitions of other disks need their turns.
                () = until_blocked(&partition) => {}
            }
        };
        self.deferred.insert(key, AbortOnDropHandle::new(tokio::spawn(task)));
    }
}

fn report_append(partition: &Partition, requested: &FetchPosition, result: Result<(), ReplicaAppendError>) {
    if let Err(error) = result {
        log_limited!(partition.log_limiter, error, ?partition, offset = requested.offset, %error, "failed to append records fetched from the leader");
    }
}

fn reject(partition: &Partition, requested: &FetchPosition, rejection: FetchRejection, now: Duration) {
    // A truncation on a hung disk would keep its thread, and so would one behind a hung write.
    let rejection =
        if partition.is_stalled() || partition.has_undurable() { FetchRejection::Failed } else { rejection };
    if let Err(error) = partition.on_fetch_rejected(requested, rejection, now) {
        log_limited!(partition.log_limiter, error, ?partition, offset = requested.offset, %error, "failed to truncate the follower log to match the leader");
    }
}

async fn until_blocked(partition: &Partition) {
    loop {
        tokio::time::sleep(STALL_CHECK_INTERVAL).await;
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
