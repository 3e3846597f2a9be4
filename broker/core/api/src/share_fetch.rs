//! ShareFetch (78), versions 1-2: acquires records for a share group member and acknowledges earlier ones (KIP-932,
//! KIP-1206, KIP-1222).
//!
//! Only partition leaders serve this API. Acknowledgements are persisted concurrently with reading the new records.

mod read;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytestring::ByteString;
use goatq_auth::quotas::QuotaType;
use goatq_config::queue::registry;
use goatq_metadata::image::AclOperation;
use goatq_net::Outcome;
use goatq_protocol::message::fetch::LeaderIdAndEpoch;
use goatq_protocol::message::share_fetch::{
    ShareFetchRequest, ShareFetchResponse, ShareFetchedPartition, ShareFetchedTopic,
};
use goatq_protocol::wire::Records;
use goatq_protocol::{ApiKey, ErrorCode, Uuid};
use goatq_queues::SessionGuard;
use goatq_queues::session::{FINAL, FIRST, SessionError, ShareSessionRequest};
use goatq_runtime::telemetry::metrics::costs::Rack;
use goatq_runtime::telemetry::metrics::requests::Fetcher;

use super::RequestContext;
use super::common::acknowledgements::{Acknowledger, PartitionAckResult, PartitionAcks, acknowledge, needs_no_session};
use super::common::group_membership::group_settings;
use super::common::record_memory::RecordMemory;
use super::common::share_group::{is_valid_member_id, share_groups_enabled};
use super::common::share_response::{current_leader, lock_timeout_ms, null_group_error, session_error};
use super::common::submit::{WireError, error_fields, refusal};
use read::{PartitionResult, Reader, ShareFetchParams};

/// Upper bound on `max_wait_ms`. A client that wants to wait longer fetches again.
const MAX_WAIT: Duration = Duration::from_secs(300);

pub(crate) async fn handle(cx: &RequestContext, request: ShareFetchRequest) -> Outcome {
    let mut memory = RecordMemory::new(cx);
    match process(cx, request, &mut memory).await {
        Ok(mut response) => {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let records = partitions.filter_map(|partition| partition.records.as_ref());
            let bytes = records.map(|records| records.len() as u64).sum();
            response.throttle_time_ms = cx.record_quota_usage(ApiKey::ShareFetch, QuotaType::Consumed, || bytes);
            cx.count_fetched(Fetcher::Consumer, Rack::Unknown, bytes);
            cx.measure_share_fetch(&response);
            cx.reply_with_files(&response, Vec::new(), Some(memory.into_charge()))
        }
        Err((code, message)) => cx.reply(&ShareFetchResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..ShareFetchResponse::default()
        }),
    }
}

async fn process(
    cx: &RequestContext,
    mut request: ShareFetchRequest,
    memory: &mut RecordMemory,
) -> Result<ShareFetchResponse, WireError> {
    check(cx, &request)?;
    let (group, member) = (request.group_id.take().unwrap_or_default(), request.member_id.take().unwrap_or_default());
    let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(MAX_WAIT);
    let topics = request.topics.iter();
    let partitions =
        topics.flat_map(|topic| topic.partitions.iter().map(|entry| (topic.topic_id, entry.partition_index)));
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)));
    let session_request = ShareSessionRequest {
        group: &group,
        member: &member,
        epoch: request.share_session_epoch,
        connection: cx.connection.id,
        holder: cx.holder(),
        is_queue: request.share_session_epoch == FIRST && registry::is_registered(&cx.node.image(), &group),
        partitions: partitions.collect(),
        forgotten: forgotten.collect(),
    };
    cx.connection.extensions.keep(|| SessionGuard { shares: cx.node.shares.clone(), connection: cx.connection.id });
    cx.connection.departure.watch();
    let added = added_partitions(&request);
    let acknowledgements = acknowledgements(&mut request);
    let partitions = match cx.node.shares.open(session_request) {
        Ok(partitions) => partitions,
        // The client learns of the lost session from its next fetch, which has nothing to lose.
        Err(SessionError::NotFound)
            if !acknowledgements.is_empty() && needs_no_session(cx, &group, &acknowledgements) =>
        {
            Vec::new()
        }
        Err(error) => {
            if matches!(error, SessionError::TooMany | SessionError::NoMemory) {
                // Delay the error, or the client would retry in a tight loop.
                tokio::time::sleep(max_wait).await;
            }
            return Err(session_error(error));
        }
    };
    let rules = group_settings(cx, &group).share;
    let params = ShareFetchParams {
        group: &group,
        member: &member,
        rules,
        max_wait,
        min_bytes: usize::try_from(request.min_bytes.min(request.max_bytes)).unwrap_or(0),
        max_bytes: request.max_bytes.min(cx.fetch_quota_bytes(true)),
        max_records: request.max_records.into(),
        batch_size: request.batch_size.into(),
        strict_limit: request.share_acquire_mode == 1,
        opens_session: request.share_session_epoch == FIRST,
    };
    let acknowledger = Acknowledger { group: &group, member: &member, renews: request.is_renew_ack, rules };
    // Lock renewals get an immediate response and fetch nothing.
    let should_fetch = !request.is_renew_ack && request.share_session_epoch != FINAL;
    let reader = Reader { cx, params };
    let partitions = if should_fetch { partitions } else { Vec::new() };
    // The response confirms added partitions even if they have no records. A result of the read replaces the entry.
    let confirmed = partitions.iter().filter(|partition| added.contains(partition));
    let mut results: Vec<_> = confirmed.filter_map(|&(topic, index)| reader.empty_result(topic, index)).collect();
    let fetching = reader.run(partitions, memory);
    let (ack_results, fetched) =
        futures_util::future::join(acknowledge(cx, &acknowledger, acknowledgements), fetching).await;
    if request.share_session_epoch == FINAL {
        cx.node.shares.end(&group, &member);
    } else if cx.node.shares.has_queue(&group) {
        // Without its connection, librdkafka discards the acknowledgements of the jobs that it holds.
        cx.connection.departure.expect_silence(rules.lock);
    }
    results.extend(fetched);
    Ok(response(cx, results, ack_results, lock_timeout_ms(&rules)))
}

/// Authorizes the request and runs the stateless checks.
fn check(cx: &RequestContext, request: &ShareFetchRequest) -> Result<(), WireError> {
    let invalid = |message: &'static str| Err((ErrorCode::InvalidRequest, ByteString::from_static(message)));
    if !share_groups_enabled(cx) {
        return Err((ErrorCode::UnsupportedVersion, "share.version is 0".into()));
    }
    cx.check_group(AclOperation::Read, request.group_id.as_deref().ok_or_else(null_group_error)?).map_err(refusal)?;
    if !is_valid_member_id(request.member_id.as_deref().unwrap_or_default()) {
        return invalid("Invalid member id in the request.");
    }
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && limits != [0; 4] {
        return invalid("maxBytes, minBytes, maxRecords and maxWaitMs must be set to 0 if isRenewAck is true.");
    }
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    if request.share_session_epoch == FIRST && partitions.any(|entry| !entry.acknowledgement_batches.is_empty()) {
        return invalid("A new share session has nothing to acknowledge.");
    }
    Ok(())
}

/// Returns the partitions that the request names only to have them in its session.
fn added_partitions(request: &ShareFetchRequest) -> BTreeSet<(Uuid, i32)> {
    let mut added = BTreeSet::new();
    for topic in &request.topics {
        let entries = topic.partitions.iter().filter(|entry| entry.acknowledgement_batches.is_empty());
        added.extend(entries.map(|entry| (topic.topic_id, entry.partition_index)));
    }
    added
}

/// Takes the acknowledgements out of the request.
fn acknowledgements(request: &mut ShareFetchRequest) -> Vec<PartitionAcks> {
    let mut acknowledgements = Vec::new();
    for topic in &mut request.topics {
        for partition in topic.partitions.iter_mut().filter(|entry| !entry.acknowledgement_batches.is_empty()) {
            let batches = std::mem::take(&mut partition.acknowledgement_batches);
            acknowledgements.push((topic.topic_id, partition.partition_index, batches));
        }
    }
    acknowledgements
}

fn response(
    cx: &RequestContext,
    fetched: Vec<PartitionResult>,
    ack_results: Vec<PartitionAckResult>,
    lock_ms: i32,
) -> ShareFetchResponse {
    let mut response = ShareFetchResponse { acquisition_lock_timeout_ms: lock_ms, ..ShareFetchResponse::default() };
    let mut partitions: BTreeMap<(Uuid, i32), ShareFetchedPartition> = BTreeMap::new();
    let empty = |partition_index| ShareFetchedPartition {
        partition_index,
        records: Some(Records::default()),
        current_leader: LeaderIdAndEpoch::default(),
        ..ShareFetchedPartition::default()
    };
    for PartitionResult { topic, partition, outcome } in fetched {
        let data = match outcome {
            Ok((records, acquired_records)) => ShareFetchedPartition {
                records: Some(Records::from_iter(records)),
                acquired_records,
                ..empty(partition)
            },
            Err((code, message)) => {
                let current_leader = current_leader(cx, (topic, partition), code.code(), &mut response.node_endpoints);
                let error_code = code.code();
                let error_message = Some(message);
                ShareFetchedPartition { error_code, error_message, current_leader, ..empty(partition) }
            }
        };
        partitions.insert((topic, partition), data);
    }
    for (topic, partition, error) in ack_results {
        let (code, message) = error_fields(error);
        let data = partitions.entry((topic, partition)).or_insert_with(|| empty(partition));
        (data.acknowledge_error_code, data.acknowledge_error_message) = (code, message);
        if data.error_code == ErrorCode::None.code() {
            data.current_leader = current_leader(cx, (topic, partition), code, &mut response.node_endpoints);
        }
    }
    for ((topic_id, _), partition) in partitions {
        match response.responses.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => response.responses.push(ShareFetchedTopic { topic_id, partitions: vec![partition] }),
        }
    }
    response
}
