//! ElectLeaders (key 43, versions 0-2): preferred and unclean leader election (KIP-460). An unclean election picks an
//! out-of-sync replica when no complete one is alive. The possible data loss is logged, and returned in the error
//! message alongside error code 0. Unlike Kafka, it picks the replica with the most committed records.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_metadata::decide::elect_leaders::{
    ElectLeaders, ElectLeadersError, ElectLongest, ElectedLeader, ElectedLeaders, Election,
};
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};

use super::RequestContext;
use super::common::replica_offsets::{self, Replica};
use super::common::submit::{WireError, refusal, submit};

/// The controller's response repeats the topic's name for each partition.
const MAX_NAME_BYTES: usize = 16 << 20;

fn error_code(error: &ElectLeadersError) -> ErrorCode {
    match error {
        ElectLeadersError::Unknown => ErrorCode::UnknownTopicOrPartition,
        ElectLeadersError::NotNeeded => ErrorCode::ElectionNotNeeded,
        ElectLeadersError::PreferredNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
        ElectLeadersError::NoneAvailable => ErrorCode::EligibleLeadersNotAvailable,
        ElectLeadersError::TooMany => ErrorCode::PolicyViolation,
    }
}

pub(crate) async fn handle(cx: &RequestContext, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let partitions =
        request.topic_partitions.map(|topics| topics.into_iter().map(|entry| (entry.topic, entry.partitions)));
    let partitions = partitions.map(Iterator::collect::<Vec<_>>);
    match elect(cx, request.election_type, partitions.clone(), request.timeout_ms).await {
        Ok(replica_election_results) => ElectLeadersResponse { replica_election_results, ..Default::default() },
        // Version 0 has no top-level error code, so each partition repeats it.
        Err((code, message)) => {
            let all = partitions.into_iter().flatten();
            let failed = |partition_id| PartitionResult {
                partition_id,
                error_code: code.code(),
                error_message: Some(message.clone()),
            };
            let results = all.filter(|(_, indexes)| !indexes.is_empty()).map(|(topic, indexes)| {
                ReplicaElectionResult { topic, partition_result: indexes.into_iter().map(failed).collect() }
            });
            let replica_election_results = results.collect();
            ElectLeadersResponse { throttle_time_ms: 0, error_code: code.code(), replica_election_results }
        }
    }
}

async fn elect(
    cx: &RequestContext,
    election_type: i8,
    partitions: Option<Vec<(ByteString, Vec<i32>)>>,
    timeout_ms: i32,
) -> Result<Vec<ReplicaElectionResult>, WireError> {
    cx.check_cluster(AclOperation::Alter).map_err(refusal)?;
    if partitions.as_ref().is_some_and(Vec::is_empty) {
        return Ok(Vec::new());
    }
    let Some(election) = Election::from_id(election_type) else {
        let message = format!("Unknown election type {election_type}; use 0 (preferred) or 1 (unclean).");
        return Err((ErrorCode::InvalidRequest, message.into()));
    };
    let name_bytes: usize = partitions.iter().flatten().map(|(topic, indexes)| topic.len() * indexes.len()).sum();
    if name_bytes > MAX_NAME_BYTES {
        let message = "The request names too many partitions. Split it.";
        return Err((ErrorCode::PolicyViolation, message.into()));
    }
    let elected = submit_election(cx, ElectLeaders { election, partitions }, timeout_ms).await?;
    for (topic, index, outcome) in &elected {
        if let Ok(ElectedLeader { leader, .. }) = outcome {
            cx.log_change("elected leader", topic, format_args!("partition={index} leader={leader} type={election:?}"));
        }
    }
    log_unclean_elections(election, &elected);
    Ok(group_by_topic(elected.into_iter().map(|(topic, index, elected)| (topic, result(election, index, elected)))))
}

async fn submit_election(
    cx: &RequestContext,
    request: ElectLeaders,
    timeout_ms: i32,
) -> Result<ElectedLeaders, WireError> {
    let shorter = match request.election {
        Election::Preferred => BTreeSet::new(),
        Election::Unclean => Box::pin(shorter_replicas(cx, &request)).await,
    };
    if shorter.is_empty() {
        return submit(cx, request, timeout_ms).await;
    }
    submit(cx, ElectLongest { request, shorter }, timeout_ms).await
}

/// Returns the live replicas of leaderless partitions that have less than another, or do not say what they have.
async fn shorter_replicas(cx: &RequestContext, request: &ElectLeaders) -> BTreeSet<Replica> {
    let image = cx.node.image();
    let named: Option<BTreeSet<_>> = request.partitions.as_ref().map(|all| all.iter().map(|(name, _)| name).collect());
    let mut candidates: Vec<Vec<Replica>> = Vec::new();
    for topic in image.topics.iter().filter(|topic| named.as_ref().is_none_or(|named| named.contains(&topic.name))) {
        for (index, assigned) in (0..).zip(&topic.partitions).filter(|(_, assigned)| !assigned.has_leader()) {
            let live = assigned.replicas.iter().filter(|id| image.brokers.may_lead(**id) && !assigned.is_lost(**id));
            candidates.push(live.map(|id| (topic.id, index, *id)).collect());
        }
    }
    candidates.retain(|replicas| replicas.len() > 1);
    let offsets = replica_offsets::of(cx, candidates.concat()).await;
    // What a replica of an earlier epoch has beyond the others was never committed.
    let end_of = |replica: &Replica| offsets.get(replica).map(|log| (log.last_epoch, log.end));
    let mut shorter = BTreeSet::new();
    for replicas in candidates {
        let longest = replicas.iter().filter_map(end_of).max();
        shorter.extend(replicas.into_iter().filter(|replica| end_of(replica) < longest));
    }
    shorter
}

fn result(election: Election, index: i32, elected: Result<ElectedLeader, ElectLeadersError>) -> PartitionResult {
    let (code, message) = match elected {
        Ok(leader) if election == Election::Unclean => (ErrorCode::None, Some(data_loss_message(&leader).into())),
        Ok(_) => (ErrorCode::None, None),
        Err(error) => (error_code(&error), Some(error.to_string().into())),
    };
    PartitionResult { partition_id: index, error_code: code.code(), error_message: message }
}

fn data_loss_message(elected: &ElectedLeader) -> String {
    match &elected.at_risk[..] {
        [] if !elected.is_unclean => {
            format!("Replica {} was elected leader and has all acknowledged records.", elected.leader)
        }
        [] => {
            format!(
                "Replica {} became leader by unclean election: any acknowledged records it lacks are lost.",
                elected.leader
            )
        }
        complete => format!(
            "Replica {} became leader by unclean election: acknowledged records held only on replicas \
             {complete:?} are lost.",
            elected.leader
        ),
    }
}

fn log_unclean_elections(election: Election, elected: &ElectedLeaders) {
    if election != Election::Unclean {
        return;
    }
    for (topic, partition, leader) in elected {
        if let Ok(leader) = leader {
            tracing::warn!(%topic, partition, leader = leader.leader, lost_from = ?leader.at_risk, "{}", data_loss_message(leader));
        }
    }
}

/// Groups results by topic. Each topic's results must be consecutive.
fn group_by_topic(results: impl Iterator<Item = (ByteString, PartitionResult)>) -> Vec<ReplicaElectionResult> {
    let mut topics: Vec<ReplicaElectionResult> = Vec::new();
    for (topic, result) in results {
        match topics.last_mut() {
            Some(last) if last.topic == topic => last.partition_result.push(result),
            _ => topics.push(ReplicaElectionResult { topic, partition_result: vec![result] }),
        }
    }
    topics
}
