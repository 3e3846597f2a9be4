//! Builds the Fetch response from the per-partition read results.

use bytestring::ByteString;
use goatq_protocol::message::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData,
};
use goatq_protocol::wire::Records;
use goatq_protocol::{ApiKey, ErrorCode, Uuid};
use goatq_storage::log::{AbortedTxn, FileRange};

use super::super::RequestContext;
use super::super::partition_error::leader_hint;
use super::load::Found;
use crate::fetch::session::{Asked, Finished, PartitionKey, Told, TopicKey};

/// First version whose clients understand KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_VERSION: i16 = 6;
/// First version whose responses include the current leader's endpoint.
const LEADER_HINTS: i16 = 16;

/// The fetch result for one partition.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) error: ErrorCode,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    pub(super) log_start_offset: i64,
    pub(super) diverging: Option<(i32, i64)>,
    /// The follower the consumer should fetch from instead.
    pub(super) nearer: Option<i32>,
    /// `Some` for `read_committed` consumers.
    pub(super) aborted: Option<Vec<AbortedTxn>>,
    pub(super) records: Found,
    /// The partition is idle and need not be read again until its watch fires.
    pub(super) watched: bool,
}

impl Answer {
    pub(super) fn failed(error: ErrorCode) -> Self {
        Self {
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging: None,
            nearer: None,
            aborted: None,
            records: Found::default(),
            watched: false,
        }
    }
}

/// Summarizes each result for the fetch session.
pub(super) fn told(answers: &[(Asked, Answer)]) -> Vec<(&Asked, Told)> {
    let told = |answer: &Answer| Told {
        records: answer.records.len() > 0,
        high_watermark: answer.high_watermark,
        log_start_offset: answer.log_start_offset,
        error: answer.error != ErrorCode::None,
        notable: answer.diverging.is_some() || answer.nearer.is_some(),
        watched: answer.watched,
    };
    answers.iter().map(|(asked, answer)| (asked, told(answer))).collect()
}

/// Builds the response from the results the session selected, and returns it with the file ranges to send zero-copy.
pub(super) fn response(
    cx: &RequestContext,
    answers: Vec<(Asked, Answer)>,
    finished: &Finished,
) -> (FetchResponse, Vec<FileRange>) {
    let mut files = Vec::new();
    let mut response = FetchResponse { session_id: finished.session_id, ..FetchResponse::default() };
    let mut last: Option<TopicKey> = None;
    for ((asked, answer), include) in answers.into_iter().zip(&finished.include) {
        if !include {
            continue;
        }
        let key = asked.key;
        if last.as_ref() != Some(&key.topic) {
            response.responses.push(topic(&key.topic));
            last = Some(key.topic.clone());
        }
        let data = partition_data(cx, &key, answer, &mut response.node_endpoints, &mut files);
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
    mut answer: Answer,
    endpoints: &mut Vec<NodeEndpoint>,
    files: &mut Vec<FileRange>,
) -> PartitionData {
    if answer.error == ErrorCode::KafkaStorageError && cx.api_version < STORAGE_ERROR_VERSION {
        answer.error = ErrorCode::NotLeaderOrFollower;
    }
    if answer.error != ErrorCode::None {
        cx.node.metrics.requests.errors(ApiKey::Fetch, answer.error, 1);
    }
    let records = match answer.records {
        Found::Memory(chunks) | Found::Disk(chunks) => Records::from_iter(chunks),
        Found::File(range) => {
            let len = usize::try_from(range.len()).unwrap_or(usize::MAX);
            files.push(range);
            Records::elsewhere(len)
        }
    };
    let diverging = answer.diverging.map(|(epoch, end_offset)| EpochEndOffset { epoch, end_offset });
    PartitionData {
        partition_index: key.partition,
        error_code: answer.error.code(),
        high_watermark: answer.high_watermark,
        last_stable_offset: answer.last_stable_offset,
        log_start_offset: answer.log_start_offset,
        aborted_transactions: answer.aborted.map(|aborted| {
            let aborted = aborted.into_iter();
            aborted
                .map(|txn| AbortedTransaction { producer_id: txn.producer_id, first_offset: txn.first_offset })
                .collect()
        }),
        records: Some(records),
        diverging_epoch: diverging.unwrap_or_default(),
        preferred_read_replica: answer.nearer.unwrap_or(-1),
        current_leader: hint(cx, key, answer.error, endpoints),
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
    if cx.api_version < LEADER_HINTS || !wrong_leader {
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
    hint.told_with(endpoints)
}
