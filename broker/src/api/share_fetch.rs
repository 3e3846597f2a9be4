//! ShareFetch (78), versions 1-2: acquires records for a share group member and acknowledges earlier ones (KIP-932,
//! KIP-1206, KIP-1222).
//!
//! Only partition leaders serve this API. Acknowledgements are persisted concurrently with reading the new records.

mod reading;

use std::collections::BTreeMap;
use std::time::Duration;

use bytestring::ByteString;
use goatq_controller::image::AclOperation;
use goatq_protocol::message::fetch::LeaderIdAndEpoch;
use goatq_protocol::message::share_fetch::{
    ShareFetchRequest, ShareFetchResponse, ShareFetchedPartition, ShareFetchedTopic,
};
use goatq_protocol::wire::Records;
use goatq_protocol::{ErrorCode, Uuid};

use super::RequestContext;
use super::group_membership::group_settings;
use super::share_group::{is_valid_member_id, share_groups_enabled};
use super::share_response::{current_leader, lock_timeout_ms, null_group_error, session_error};
use super::submit::{WireError, error_fields, refusal};
use super::verdicts::{Heard, Said, Speaker, hear};
use crate::net::Outcome;
use crate::net::budget::Charge;
use crate::quotas::Flow;
use crate::share::Line;
use crate::share::session::{FINAL, FIRST, Opened, SessionError};
use reading::{Found, Reader, Wanted};

/// Upper bound on `max_wait_ms`. A client that wants to wait longer fetches again.
const MAX_WAIT: Duration = Duration::from_secs(300);

pub(crate) async fn handle(cx: &RequestContext, request: ShareFetchRequest) -> Outcome {
    match answer(cx, request).await {
        Ok((mut response, charge)) => {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let records = partitions.filter_map(|partition| partition.records.as_ref());
            response.throttle_time_ms = cx.spend(Flow::Consumed, || records.map(|records| records.len() as u64).sum());
            cx.reply_with_files(&response, Vec::new(), charge)
        }
        Err((code, message)) => cx.reply(&ShareFetchResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..ShareFetchResponse::default()
        }),
    }
}

type Answer = (ShareFetchResponse, Option<Charge>);

async fn answer(cx: &RequestContext, mut request: ShareFetchRequest) -> Result<Answer, WireError> {
    check(cx, &request)?;
    let (group, member) = (request.group_id.take().unwrap_or_default(), request.member_id.take().unwrap_or_default());
    let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(MAX_WAIT);
    let topics = request.topics.iter();
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, one.partition_index)));
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)));
    let opened = Opened {
        group: &group,
        member: &member,
        epoch: request.share_session_epoch,
        connection: cx.connection.id,
        partitions: partitions.collect(),
        forgotten: forgotten.collect(),
    };
    cx.connection.keepsake.keep(|| Line { shares: cx.node.shares.clone(), connection: cx.connection.id });
    let partitions = match cx.node.shares.open(opened) {
        Ok(partitions) => partitions,
        Err(error) => {
            if error == SessionError::TooMany {
                // Delay the error, or the client would retry in a tight loop.
                tokio::time::sleep(max_wait).await;
            }
            return Err(session_error(error));
        }
    };
    let rules = group_settings(cx, &group).share;
    let wanted = Wanted {
        group: &group,
        member: &member,
        rules,
        max_wait,
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
        max_bytes: request.max_bytes.min(cx.fetch_allowance()),
        max_records: request.max_records.into(),
        batch_size: request.batch_size.into(),
        exact: request.share_acquire_mode == 1,
    };
    let said = said(&mut request);
    let speaker = Speaker { group: &group, member: &member, renews: request.is_renew_ack, rules };
    // Lock renewals get an immediate response and fetch nothing.
    let reads = !request.is_renew_ack && request.share_session_epoch != FINAL;
    let reader = Reader { cx, wanted };
    let fetching = reader.run(if reads { partitions } else { Vec::new() });
    let (heard, (found, charge)) = futures_util::future::join(hear(cx, &speaker, said), fetching).await;
    if request.share_session_epoch == FINAL {
        cx.node.shares.end(&group, &member);
    }
    Ok((response(cx, found, heard, lock_timeout_ms(&rules)), charge))
}

/// Authorizes the request and runs the stateless checks.
fn check(cx: &RequestContext, request: &ShareFetchRequest) -> Result<(), WireError> {
    let invalid = |why: &'static str| Err((ErrorCode::InvalidRequest, ByteString::from_static(why)));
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
    if request.share_session_epoch == FIRST && partitions.any(|one| !one.acknowledgement_batches.is_empty()) {
        return invalid("A new share session has nothing to acknowledge.");
    }
    Ok(())
}

/// Takes the acknowledgements out of the request.
fn said(request: &mut ShareFetchRequest) -> Vec<Said> {
    let mut said = Vec::new();
    for topic in &mut request.topics {
        for partition in topic.partitions.iter_mut().filter(|one| !one.acknowledgement_batches.is_empty()) {
            let batches = std::mem::take(&mut partition.acknowledgement_batches);
            said.push((topic.topic_id, partition.partition_index, batches));
        }
    }
    said
}

fn response(cx: &RequestContext, found: Vec<Found>, heard: Vec<Heard>, lock_ms: i32) -> ShareFetchResponse {
    let mut response = ShareFetchResponse { acquisition_lock_timeout_ms: lock_ms, ..ShareFetchResponse::default() };
    let mut partitions: BTreeMap<(Uuid, i32), ShareFetchedPartition> = BTreeMap::new();
    let empty = |partition_index| ShareFetchedPartition {
        partition_index,
        records: Some(Records::default()),
        current_leader: LeaderIdAndEpoch::default(),
        ..ShareFetchedPartition::default()
    };
    for Found { topic, partition, outcome } in found {
        let answer = match outcome {
            Ok((records, acquired_records)) => ShareFetchedPartition {
                records: Some(Records::from_iter(records)),
                acquired_records,
                ..empty(partition)
            },
            Err((code, message)) => {
                let current_leader = current_leader(cx, (topic, partition), code.code(), &mut response.node_endpoints);
                let (error_code, error_message) = (code.code(), Some(message));
                ShareFetchedPartition { error_code, error_message, current_leader, ..empty(partition) }
            }
        };
        partitions.insert((topic, partition), answer);
    }
    for (topic, partition, error) in heard {
        let (code, message) = error_fields(error);
        let answer = partitions.entry((topic, partition)).or_insert_with(|| empty(partition));
        (answer.acknowledge_error_code, answer.acknowledge_error_message) = (code, message);
        if answer.error_code == ErrorCode::None.code() {
            answer.current_leader = current_leader(cx, (topic, partition), code, &mut response.node_endpoints);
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
