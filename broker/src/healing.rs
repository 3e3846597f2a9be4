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

use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::record::{Batch, split};
use goatq_storage::error::LogError;
use goatq_storage::log::Healing;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::fetcher::peers::{LeaderConnection, PeerError, Peers};
use crate::metrics::replication::ReplicationCounts;
use crate::partition::{Corruption, Partition, PartitionRegistry};
use crate::threads::offload::Offload;

/// Bytes per fetch.
const PIECE: i32 = 4 << 20;
/// How long the peer may wait for data.
const MAX_WAIT_MS: i32 = 500;
/// Number of empty responses after which the next peer is tried.
const PATIENCE: u32 = 10;
/// Delay after a failed repair before the segment can be reported again.
const PAUSE: Duration = Duration::from_secs(1);

/// Why a segment repair failed.
#[derive(Debug, thiserror::Error)]
enum HealError {
    #[error("the segment is still active or has been deleted")]
    NotSealed,
    #[error("the segment extends past the high watermark")]
    NotCommitted,
    #[error("no other replica is in sync")]
    NobodyElse,
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("the source replica returned {0}")]
    Refused(&'static str),
    #[error("the source replica sent corrupt batches: {0}")]
    Damaged(String),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The background task that repairs corrupt segments.
pub(crate) struct Healer {
    pub(crate) partitions: Arc<PartitionRegistry>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) offload: Offload,
    pub(crate) counts: Arc<ReplicationCounts>,
}

impl Healer {
    /// Repairs one segment at a time until cancelled. Each partition has at most one pending report, which bounds the
    /// queue.
    pub(crate) async fn run(self, mut reported: UnboundedReceiver<Corruption>, cancel: CancellationToken) {
        loop {
            let damage = tokio::select! {
                () = cancel.cancelled() => return,
                damage = reported.recv() => match damage {
                    Some(damage) => damage,
                    None => return,
                },
            };
            let Some(partition) = self.partitions.get_by_id(damage.topic_id, damage.index) else { continue };
            tokio::select! {
                () = cancel.cancelled() => return,
                () = self.look_after(&partition, damage.segment) => partition.looked_after(),
            }
        }
    }

    /// Attempts one repair and backs off if it fails.
    async fn look_after(&self, partition: &Arc<Partition>, segment: i64) {
        match self.heal(partition, segment).await {
            Ok(from) => {
                self.counts.healed_logs.add(1);
                tracing::warn!(?partition, segment, from, "repaired corrupt segment from another replica");
            }
            Err(error) => {
                tracing::error!(?partition, segment, %error, "failed to repair corrupt segment; retrying when it is next read");
                sleep(PAUSE).await;
            }
        }
    }

    /// Repairs a segment and returns the id of the source replica.
    async fn heal(&self, partition: &Arc<Partition>, segment: i64) -> Result<i32, HealError> {
        let mut last = HealError::NobodyElse;
        for peer in partition.others_in_sync() {
            match self.heal_from(peer, partition, segment).await {
                Ok(()) => return Ok(peer),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn heal_from(&self, peer: i32, partition: &Arc<Partition>, segment: i64) -> Result<(), HealError> {
        let (log, now_ms) = (partition.log(), self.clock.wall_ms());
        let begun = self.offload.run(move || log.heal(segment, now_ms)).await?;
        let mut healing = begun.ok_or(HealError::NotSealed)?;
        if healing.end() > partition.high_watermark() {
            return Err(HealError::NotCommitted);
        }
        let mut connection = self.peers.connect(peer).await?;
        let mut nothing = 0;
        while healing.next_offset() < healing.end() {
            let batches = fetch(connection.as_mut(), partition, healing.next_offset()).await?;
            if batches.is_empty() {
                nothing += 1;
                if nothing >= PATIENCE {
                    return Err(HealError::Refused("nothing"));
                }
                continue;
            }
            healing = self.offload.run(move || add(healing, &batches)).await?;
        }
        let done = self.offload.run(move || healing.finish(now_ms)).await?;
        if done { Ok(()) } else { Err(HealError::NotSealed) }
    }
}

fn add(mut healing: Healing, batches: &[Batch]) -> io::Result<Healing> {
    healing.add(batches).map(|()| healing)
}

/// Fetches committed batches from another replica, starting at `fetch_offset`.
async fn fetch(
    connection: &mut dyn LeaderConnection,
    partition: &Partition,
    fetch_offset: i64,
) -> Result<Vec<Batch>, HealError> {
    let wanted = FetchPartition {
        partition: partition.index(),
        fetch_offset,
        partition_max_bytes: PIECE,
        ..FetchPartition::default()
    };
    let topic = FetchTopic { topic_id: partition.topic_id(), partitions: vec![wanted], ..FetchTopic::default() };
    let request = FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: PIECE,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    let answer = connection.fetch(request).await?;
    let data = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
    let Some(data) = data.filter(|_| answer.error_code == 0) else { return Err(HealError::Refused("nothing")) };
    if data.error_code != ErrorCode::None.code() {
        return Err(HealError::Refused(ErrorCode::from_code(data.error_code).map_or("an error", |code| code.name())));
    }
    let mut batches = Vec::new();
    for batch in split(&data.records.unwrap_or_default().into_bytes()) {
        let batch = batch.map_err(|error| HealError::Damaged(error.to_string()))?;
        batch.verify_crc().map_err(|error| HealError::Damaged(error.to_string()))?;
        batches.push(batch);
    }
    Ok(batches)
}
