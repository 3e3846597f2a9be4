//! Repairs corrupt segments by refetching them from another replica.
//!
//! Every batch read from disk is checked against its CRC. A reader that finds corruption reports the segment, once per
//! repair attempt. This task fetches the segment's batches as a consumer would, from the leader or, on the leader, from
//! in-sync followers, and replaces the corrupt segment. Repair needs no truncation or coordination, and reads continue.
//! Only committed records can be fetched this way, and only sealed segments are replaced; the active segment is checked
//! when the log is opened.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use goatq_partition::{Corruption, Partition, PartitionRegistry};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::record::{Batch, split};
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_runtime::telemetry::metrics::replication::ReplicationCounts;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::error::LogError;
use goatq_storage::log::SegmentRepair;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::cluster::peers::{LeaderConnection, PeerError, Peers};

/// Bytes per fetch.
const FETCH_BYTES: i32 = 4 << 20;
/// How long the peer may wait for data.
const MAX_WAIT_MS: i32 = 500;
/// Number of empty responses after which the next peer is tried.
const MAX_EMPTY_FETCHES: u32 = 10;
/// Delay after a failed repair before the segment can be reported again.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Why a segment repair failed.
#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error("the segment is still active or has been deleted")]
    NotSealed,
    #[error("the segment extends past the high watermark")]
    NotCommitted,
    #[error("no other replica is in sync")]
    NoInSyncPeer,
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("the source replica returned {0}")]
    Refused(&'static str),
    #[error("the source replica sent corrupt batches: {0}")]
    Corrupt(String),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The background task that repairs corrupt segments.
pub struct SegmentRepairer {
    pub partitions: Arc<PartitionRegistry>,
    pub peers: Arc<dyn Peers>,
    pub clock: Arc<dyn Clock>,
    pub offload: Offload,
    pub counts: Arc<ReplicationCounts>,
}

impl SegmentRepairer {
    /// Repairs one segment at a time until cancelled. Each partition has at most one pending report, which bounds the
    /// queue.
    pub async fn run(self, mut reported: UnboundedReceiver<Corruption>, cancel: CancellationToken) {
        loop {
            let corruption = tokio::select! {
                () = cancel.cancelled() => return,
                corruption = reported.recv() => match corruption {
                    Some(corruption) => corruption,
                    None => return,
                },
            };
            let Some(partition) = self.partitions.any_by_id(corruption.topic_id, corruption.index) else { continue };
            tokio::select! {
                () = cancel.cancelled() => return,
                () = self.try_repair(&partition, corruption.segment) => partition.finish_repair(),
            }
        }
    }

    /// Attempts one repair and backs off if it fails.
    async fn try_repair(&self, partition: &Arc<Partition>, segment: i64) {
        match self.repair(partition, segment).await {
            Ok(from) => {
                self.counts.healed_logs.add(1);
                tracing::warn!(?partition, segment, from, "repaired corrupt segment from another replica");
            }
            Err(error) => {
                log_limited!(partition.log_limiter, error, ?partition, segment, %error, "failed to repair corrupt segment; retrying when it is next read");
                sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Repairs a segment and returns the id of the source replica.
    async fn repair(&self, partition: &Arc<Partition>, segment: i64) -> Result<i32, RepairError> {
        let mut last_error = RepairError::NoInSyncPeer;
        for peer in partition.others_in_sync() {
            match self.repair_from(peer, partition, segment).await {
                Ok(()) => return Ok(peer),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    async fn repair_from(&self, peer: i32, partition: &Arc<Partition>, segment: i64) -> Result<(), RepairError> {
        let (log, now_ms) = (partition.log(), self.clock.wall_ms());
        let started = self.offload.run(move || log.begin_repair(segment, now_ms)).await?;
        let mut repair = started.ok_or(RepairError::NotSealed)?;
        if partition.queue_config().is_some() {
            repair.allow_gaps();
        }
        if repair.end() > partition.high_watermark() {
            return Err(RepairError::NotCommitted);
        }
        let mut connection = self.peers.connect(peer).await?;
        let mut empty_fetches = 0;
        while repair.next_offset() < repair.end() {
            let batches = fetch(connection.as_mut(), partition, repair.next_offset()).await?;
            if batches.is_empty() {
                empty_fetches += 1;
                if empty_fetches >= MAX_EMPTY_FETCHES {
                    return Err(RepairError::Refused("nothing"));
                }
                continue;
            }
            repair = self.offload.run(move || add(repair, &batches)).await?;
        }
        let done = self.offload.run(move || repair.finish(now_ms)).await?;
        if done { Ok(()) } else { Err(RepairError::NotSealed) }
    }
}

fn add(mut repair: SegmentRepair, batches: &[Batch]) -> io::Result<SegmentRepair> {
    repair.add(batches).map(|()| repair)
}

/// Fetches committed batches from another replica, starting at `fetch_offset`.
async fn fetch(
    connection: &mut dyn LeaderConnection,
    partition: &Partition,
    fetch_offset: i64,
) -> Result<Vec<Batch>, RepairError> {
    let fetch_partition = FetchPartition {
        partition: partition.index(),
        fetch_offset,
        partition_max_bytes: FETCH_BYTES,
        ..FetchPartition::default()
    };
    let topic =
        FetchTopic { topic_id: partition.topic_id(), partitions: vec![fetch_partition], ..FetchTopic::default() };
    let request = FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: FETCH_BYTES,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    let response = connection.fetch(request, Vec::new()).await?;
    let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
    let Some(data) = data.filter(|_| response.error_code == 0) else { return Err(RepairError::Refused("nothing")) };
    if data.error_code != ErrorCode::None.code() {
        return Err(RepairError::Refused(ErrorCode::from_code(data.error_code).map_or("an error", |code| code.name())));
    }
    let mut batches = Vec::new();
    for batch in split(&data.records.unwrap_or_default().into_bytes()) {
        let batch = batch.map_err(|error| RepairError::Corrupt(error.to_string()))?;
        batch.verify_crc().map_err(|error| RepairError::Corrupt(error.to_string()))?;
        batches.push(batch);
    }
    Ok(batches)
}
