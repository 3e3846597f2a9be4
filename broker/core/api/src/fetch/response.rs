//! Builds the Fetch response from the per-partition read results.

use bytestring::ByteString;
use goatq_partition::fetch::session::{Finished, PartitionKey, ReadSummary, SessionPartition, TopicKey};
use goatq_protocol::message::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData,
};
use goatq_protocol::wire::Records;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_storage::log::{AbortedTxn, FileRange};

use super::super::RequestContext;
use super::load::FetchedRecords;
use crate::common::partition_error::leader_hint;

/// First version whose clients understand KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_VERSION: i16 = 6;
/// First version whose responses include the current leader's endpoint.
const LEADER_HINTS_VERSION: i16 = 16;

/// The fetch result for one partition.
#[derive(Debug)]
pub(super) struct PartitionResult {
    pub(super) error: ErrorCode,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    pub(super) log_start_offset: i64,
    pub(super) diverging: Option<EpochEndOffset>,
    /// The replica the consumer should fetch from instead.
    pub(super) preferred_replica: Option<i32>,
    /// `Some` for `read_committed` consumers.
    pub(super) aborted: Option<Vec<AbortedTxn>>,
    pub(super) records: FetchedRecords,
    /// The partition is idle and need not be read again until its watch fires.
    pub(super) watched: bool,
    /// The follower awaits this high watermark, even if an earlier response of the session carried it.
    pub(super) awaited: bool,
}

impl PartitionResult {
    pub(super) fn failed(error: ErrorCode) -> Self {
        Self {
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging: None,
            preferred_replica: None,
            aborted: None,
            records: FetchedRecords::default(),
            watched: false,
            awaited: false,
        }
    }
}

/// Summarizes each result for the fetch session.
pub(super) fn summarize(results: &[(SessionPartition, PartitionResult)]) -> Vec<(&SessionPartition, ReadSummary)> {
    let summary = |result: &PartitionResult| ReadSummary {
        records: result.records.len() > 0,
        high_watermark: result.high_watermark,
        log_start_offset: result.log_start_offset,
        error: result.error != ErrorCode::None,
        notable: result.awaited || result.diverging.is_some() || result.preferred_replica.is_some(),
        watched: result.watched,
    };
    results.iter().map(|(requested, result)| (requested, summary(result))).collect()
}

/// Builds the response from the results the session selected, and returns it with the file ranges to send zero-copy.
pub(super) fn response(
    cx: &RequestContext,
    results: Vec<(SessionPartition, PartitionResult)>,
    finished: &Finished,
) -> (FetchResponse, Vec<FileRange>) {
    let mut files = Vec::new();
    let mut response = FetchResponse { session_id: finished.session_id, ..FetchResponse::default() };
    let mut last: Option<TopicKey> = None;
    for ((requested, result), include) in results.into_iter().zip(&finished.include) {
        if !include {
            continue;
        }
        let key = requested.key;
        if last.as_ref() != Some(&key.topic) {
            response.responses.push(topic(&key.topic));
            last = Some(key.topic.clone());
        }
        let data = partition_data(cx, &key, result, &mut response.node_endpoints, &mut files);
        if let Some(topic) = response.responses.last_mut() {
            topic.partitions.push(data);
        }
    }
    (response, files)
}

fn topic(key: &TopicKey) -> FetchableTopicResponse {
    let (topic_id, topic) = match key {
        TopicKey::Name(name) => (Uuid::ZERO, ByteString::from(&**name)),
        TopicKey::Id(id) => (*id, ByteString::new()),
    };
    FetchableTopicResponse { topic_id, topic, partitions: Vec::new() }
}

fn partition_data(
    cx: &RequestContext,
    key: &PartitionKey,
    mut result: PartitionResult,
    endpoints: &mut Vec<NodeEndpoint>,
    files: &mut Vec<FileRange>,
) -> PartitionData {
    if result.error == ErrorCode::KafkaStorageError && cx.api_version < STORAGE_ERROR_VERSION {
        result.error = ErrorCode::NotLeaderOrFollower;
    }
    let records = match result.records {
        FetchedRecords::Memory(chunks) | FetchedRecords::Disk(chunks) => Records::from_iter(chunks),
        FetchedRecords::File(range) => {
            let len = usize::try_from(range.len()).unwrap_or(usize::MAX);
            files.push(range);
            Records::elsewhere(len)
        }
    };
    PartitionData {
        partition_index: key.partition,
        error_code: result.error.code(),
        high_watermark: result.high_watermark,
        last_stable_offset: result.last_stable_offset,
        log_start_offset: result.log_start_offset,
        aborted_transactions: result.aborted.map(|aborted| {
            let aborted = aborted.into_iter();
            aborted
                .map(|txn| AbortedTransaction { producer_id: txn.producer_id, first_offset: txn.first_offset })
                .collect()
        }),
        records: Some(records),
        diverging_epoch: result.diverging.unwrap_or_default(),
        preferred_read_replica: result.preferred_replica.unwrap_or(-1),
        current_leader: hint(cx, key, result.error, endpoints),
        ..PartitionData::default()
    }
}

/// Returns the current leader for a client that fetched from the wrong broker or with a stale epoch.
fn hint(
    cx: &RequestContext,
    key: &PartitionKey,
    error: ErrorCode,
    endpoints: &mut Vec<NodeEndpoint>,
) -> LeaderIdAndEpoch {
    let wrong_leader = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
    if cx.api_version < LEADER_HINTS_VERSION || !wrong_leader {
        return LeaderIdAndEpoch::default();
    }
    let image = cx.node.image();
    let topic = match &key.topic {
        TopicKey::Name(name) => image.topics.by_name(name),
        TopicKey::Id(id) => image.topics.by_id(id),
    };
    let Some(hint) = topic.and_then(|topic| leader_hint(cx, &topic.name, key.partition)) else {
        return LeaderIdAndEpoch::default();
    };
    hint.into_current_leader(endpoints)
}
