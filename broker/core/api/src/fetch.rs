//! Fetch (key 1, versions 4-18): reads record batches.
//!
//! KIP-74 (size limits), KIP-98 (isolation), KIP-227 (sessions, version 7), KIP-320 (leader epochs, 9), KIP-595
//! (divergence, 12), KIP-516 (topic ids, 13), KIP-903 (follower broker epochs, 15), KIP-951 (leader hints, 16), KIP-1166
//! (follower high watermarks, 18; valid for one request). The wait for data is capped at [`MAX_WAIT`].
//!
//! Followers read up to the log end offset, and their fetch offset acknowledges everything below it. A follower fetch
//! from a broker that is not a replica is rejected. Consumers may read from a follower, up to the follower's high
//! watermark. The leader redirects them to a replica in their [`rack`] (KIP-392), which may send them back.
//!
//! Unlike Kafka, the broker hides [`empty_batches`] from some consumers.

mod empty_batches;
mod follower;
mod load;
mod memory;
mod quota;
mod rack;
mod read;
mod response;

use std::time::Duration;

use goatq_cluster::replica::in_sync::LAG_CHECKS;
use goatq_metadata::image::AclOperation;
use goatq_net::{Outcome, Reply};
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::fetch::session::{
    FINAL_EPOCH, Kind, NO_SESSION, Owner, PartitionKey, Position, SessionError, SessionPartition, SessionRequest,
    TopicKey,
};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchRequest, FetchResponse};
use goatq_rpc::fetch_ahead::SyncingPartition;
use goatq_runtime::budget::Charge;
use goatq_runtime::telemetry::metrics::requests::Fetcher;

use super::{RequestContext, Stopwatch};
use follower::FollowerReport;
use memory::FetchMemory;
use read::{FetchOperation, FetchParams, Follower};
use response::PartitionResult;

/// First version with fetch sessions.
const SESSIONS_VERSION: i16 = 7;
/// First version in which consumers send their rack and may fetch from followers (KIP-392).
const RACK_ID_VERSION: i16 = 11;
/// First version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 13;
/// First version that carries the replica id in `replica_state`.
const REPLICA_STATE_VERSION: i16 = 15;
/// Upper bound on `max_wait_ms`. A client that wants to wait longer fetches again.
const MAX_WAIT: Duration = Duration::from_secs(300);
/// How long a fetch that has no memory to wait for records is delayed instead, so that its client does not spin.
const POLL_DELAY: Duration = Duration::from_millis(100);

pub(crate) async fn handle(cx: RequestContext, request: FetchRequest, watch: Stopwatch) -> Outcome {
    let is_follower = request.replica_id >= 0 || request.replica_state.replica_id >= 0;
    let fetcher = if is_follower { Fetcher::Follower } else { Fetcher::Consumer };
    watch.sent_by(fetcher).run(serve(&cx, request, &[])).await
}

/// Serves a fetch. `syncing` lists the partitions for which a follower acknowledges less than its fetch offset.
pub(super) async fn serve(cx: &RequestContext, request: FetchRequest, syncing: &[SyncingPartition]) -> Outcome {
    let (replica_id, replica_epoch) = match cx.api_version {
        REPLICA_STATE_VERSION.. => (request.replica_state.replica_id, request.replica_state.replica_epoch),
        _ => (request.replica_id, -1),
    };
    let quota_bytes = if replica_id < 0 { cx.fetch_quota_bytes(false) } else { i32::MAX };
    let is_follower = replica_id >= 0 && cx.may_on_cluster(AclOperation::ClusterAction);
    if is_follower && cx.node.image().brokers.get(replica_id).is_some() {
        cx.node.lost_brokers.record_fetch(replica_id);
    }
    let memory = FetchMemory::new(cx, is_follower);
    let mut max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(MAX_WAIT);
    let wait_lease = match memory.lease_wait(request.topics.iter().map(|topic| topic.partitions.len()).sum()) {
        Ok(lease) => lease,
        Err(reason) => return Outcome::Close(reason),
    };
    if wait_lease.is_none() {
        tokio::time::sleep(std::mem::take(&mut max_wait).min(POLL_DELAY)).await;
    }
    let request = FetchRequest { max_bytes: request.max_bytes.min(quota_bytes).min(memory.max_bytes()), ..request };
    let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0).min(cx.node.fetch.max_bytes);
    let params = FetchParams {
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
        max_bytes: request.max_bytes,
        max_wait,
        isolation: isolation(replica_id, request.isolation_level),
        follower: (replica_id >= 0).then_some(Follower { node: replica_id, broker_epoch: replica_epoch }),
        any_replica: replica_id < 0 && cx.api_version >= RACK_ID_VERSION,
    };
    let now = cx.node.clock.monotonic();
    let rack = (params.any_replica && !request.rack_id.is_empty()).then(|| request.rack_id.clone());
    let reader_rack = cx.rack_of_reader(replica_id, &request.rack_id);
    let report = params.follower.map(|_| FollowerReport::new(&request, syncing)).unwrap_or_default();
    if params.follower.is_some() {
        // Keeps the followers of idle partitions from appearing to lag when the next record arrives.
        let interval = cx.node.config.current().replication.max_lag / LAG_CHECKS;
        cx.node.fetch.wake_all_every(interval, request.session_id, now);
    }
    let session =
        match cx.node.fetch.begin(session_request(cx.api_version, is_follower, params.isolation, request), now) {
            Ok(session) => session,
            Err(error) => return session_error_reply(cx, error),
        };
    let kind = session.kind;
    let mut operation = FetchOperation::new(cx, &memory, params, rack, report, session);
    let Collected { results, charge, has_backlog } = collect(&mut operation).await;
    let watch = operation.watch;
    let owner = if matches!(kind, Kind::New { .. }) { memory.session_owner() } else { Owner::default() };
    let finished =
        cx.node.fetch.finish_for(owner, kind, &response::summarize(&results), watch, cx.node.clock.monotonic());
    match finished {
        Ok(finished) => {
            // Follower fetches are never marked cold, because a lagging replica must catch up quickly.
            let cold = params.follower.is_none() && results.iter().any(|(_, result)| result.records.is_from_disk());
            let bytes = results.iter().map(|(_, result)| result.records.len()).sum();
            let (reader, throttle_time_ms) = match params.follower {
                Some(_) => (Fetcher::Follower, 0),
                None => (Fetcher::Consumer, cx.record_fetch(bytes, has_backlog)),
            };
            cx.count_fetched(reader, reader_rack, bytes);
            let (response, files) = response::response(cx, results, &finished);
            let response = FetchResponse { throttle_time_ms, ..response };
            cx.measure_fetch(&response);
            match cx.reply_with_files(&response, files, charge) {
                Outcome::Reply(reply) => Outcome::Reply(Reply { cold, ..reply }),
                other => other,
            }
        }
        Err(error) => session_error_reply(cx, error),
    }
}

struct Collected {
    results: Vec<(SessionPartition, PartitionResult)>,
    charge: Option<Charge>,
    /// Whether a consumer under a quota leaves records behind.
    has_backlog: bool,
}

/// Waits for records and loads them.
async fn collect(operation: &mut FetchOperation<'_>) -> Collected {
    loop {
        operation.wait_for_min_bytes().await;
        operation.delay_return_to_leader().await;
        operation.refresh_high_watermarks();
        let hold = operation.hold_quota();
        let (results, charge) = operation.load().await;
        if !operation.continue_after_empty_batches(&results) {
            return Collected { results, charge, has_backlog: hold.is_some_and(|hold| hold.has_backlog) };
        }
        drop(hold);
        tokio::task::yield_now().await;
    }
}

fn isolation(replica_id: i32, level: i8) -> Isolation {
    match level {
        _ if replica_id >= 0 => Isolation::LogEnd,
        1 => Isolation::LastStableOffset,
        _ => Isolation::HighWatermark,
    }
}

fn session_error_reply(cx: &RequestContext, error: SessionError) -> Outcome {
    let code = match error {
        SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
        SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::TopicIdMismatch => ErrorCode::FetchSessionTopicIdError,
    };
    cx.reply(&FetchResponse { error_code: code.code(), session_id: NO_SESSION, ..FetchResponse::default() })
}

fn session_request(version: i16, privileged: bool, isolation: Isolation, request: FetchRequest) -> SessionRequest {
    let uses_ids = version >= TOPIC_ID_VERSION;
    let key = |id, name: &str| if uses_ids { TopicKey::Id(id) } else { TopicKey::Name(name.into()) };
    let mut partitions = Vec::new();
    for topic in request.topics {
        let topic_key = key(topic.topic_id, &topic.topic);
        partitions.extend(topic.partitions.iter().map(|partition| {
            let position = Position {
                fetch_offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start_offset: partition.log_start_offset,
            };
            (PartitionKey { topic: topic_key.clone(), partition: partition.partition }, position)
        }));
    }
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics_data {
        let topic_key = key(topic.topic_id, &topic.topic);
        let keys = topic.partitions.iter();
        forgotten.extend(keys.map(|partition| PartitionKey { topic: topic_key.clone(), partition: *partition }));
    }
    let has_session = version >= SESSIONS_VERSION;
    SessionRequest {
        id: if has_session { request.session_id } else { NO_SESSION },
        epoch: if has_session { request.session_epoch } else { FINAL_EPOCH },
        uses_ids,
        privileged,
        isolation,
        partitions,
        forgotten,
    }
}
