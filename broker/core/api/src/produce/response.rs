//! Builds the response: each partition's result, and the leader hints.

use bytestring::ByteString;
use goatq_net::{CloseReason, Outcome};
use goatq_partition::{AppendError, Appended};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceData, TopicProduceResponse,
};

use crate::RequestContext;
use crate::common::partition_error::{append_code, leader_hint};

/// First version whose responses include the current leader's endpoint.
const LEADER_HINTS_VERSION: i16 = 10;
/// Most invalid records that a response names. Its partitions get equal shares, but at least one each.
const MAX_RECORD_ERRORS: usize = 100_000;
/// The log start offset next to `UNKNOWN_PRODUCER_ID`. Java retries in the same epoch if that offset is -1 or
/// above its last acknowledged one, which starts at -1.
const BELOW_ANY_OFFSET: i64 = -2;

/// A partition's position in the response.
#[derive(Debug, Clone, Copy)]
pub(super) struct ResponseIndex {
    pub(super) topic: usize,
    pub(super) partition: usize,
}

impl ResponseIndex {
    pub(super) fn find(self, responses: &mut [TopicProduceResponse]) -> Option<&mut PartitionProduceResponse> {
        responses.get_mut(self.topic)?.partition_responses.get_mut(self.partition)
    }
}

/// Why a partition's records were not appended.
pub(super) struct Failure {
    pub(super) error: ErrorCode,
    pub(super) message: Option<ByteString>,
    pub(super) records: Vec<(i32, String)>,
}

impl Failure {
    /// Keeps this partition's share of [`MAX_RECORD_ERRORS`].
    pub(super) fn limit_records(mut self, partitions: impl FnOnce() -> usize) -> Self {
        if self.records.len() > 1 {
            self.records.truncate((MAX_RECORD_ERRORS / partitions().max(1)).max(1));
            self.records.shrink_to_fit();
        }
        self
    }
}

impl From<ErrorCode> for Failure {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None, records: Vec::new() }
    }
}

impl From<AppendError> for Failure {
    fn from(error: AppendError) -> Self {
        let code = append_code(&error);
        let message = error.to_string();
        let records = match error {
            AppendError::Refused(refusal) => refusal.records,
            _ => Vec::new(),
        };
        Self { error: code, message: Some(shorten(message).into()), records }
    }
}

pub(super) fn build_reply(
    cx: &RequestContext,
    throttle_time_ms: i32,
    mut responses: Vec<TopicProduceResponse>,
) -> Outcome {
    let node_endpoints =
        if cx.api_version >= LEADER_HINTS_VERSION { add_leader_hints(cx, &mut responses) } else { Vec::new() };
    cx.reply(&ProduceResponse { responses, throttle_time_ms, node_endpoints })
}

pub(super) fn first_failure(
    responses: &[TopicProduceResponse],
) -> Option<(&TopicProduceResponse, &PartitionProduceResponse)> {
    let mut partitions =
        responses.iter().flat_map(|topic| topic.partition_responses.iter().map(move |partition| (topic, partition)));
    partitions.find(|(_, partition)| partition.error_code != 0)
}

/// Completes an `acks=0` request. There is no response, so the only way to signal an error is to close the connection.
pub(super) fn complete_without_acks(cx: &RequestContext, responses: Vec<TopicProduceResponse>) -> Outcome {
    let Some((topic, failed)) = first_failure(&responses) else {
        return Outcome::NoReply;
    };
    let error = ErrorCode::from_code(failed.error_code).unwrap_or(ErrorCode::UnknownServerError);
    let reason = format!("{}-{}: {}", topic.name, failed.index, error.name());
    let unsent = ProduceResponse { responses, ..ProduceResponse::default() };
    cx.node.metrics.requests.record_error_codes(&unsent, cx.api_version);
    cx.measure_response(&unsent, || 0);
    Outcome::Close(CloseReason::UnacknowledgedProduceFailed(reason))
}

fn add_leader_hints(cx: &RequestContext, responses: &mut [TopicProduceResponse]) -> Vec<NodeEndpoint> {
    let mut endpoints: Vec<NodeEndpoint> = Vec::new();
    for topic in responses {
        for partition in &mut topic.partition_responses {
            if partition.error_code != ErrorCode::NotLeaderOrFollower.code() {
                continue;
            }
            let image = cx.node.image();
            let name = image.topics.by_id(&topic.topic_id).map_or(&topic.name, |topic| &topic.name);
            let Some(hint) = leader_hint(cx, name, partition.index) else { continue };
            partition.current_leader = LeaderIdAndEpoch { leader_id: hint.leader_id, leader_epoch: hint.leader_epoch };
            if endpoints.iter().all(|endpoint| endpoint.node_id != hint.leader_id) {
                let node_id = hint.leader_id;
                endpoints.push(NodeEndpoint { node_id, host: hint.host, port: hint.port, rack: hint.rack });
            }
        }
    }
    endpoints
}

pub(super) fn reject_topic(topic: TopicProduceData, error: ErrorCode) -> TopicProduceResponse {
    let partitions = topic.partition_data.iter().map(|data| failed(data.index, error.into()));
    TopicProduceResponse { topic_id: topic.topic_id, partition_responses: partitions.collect(), name: topic.name }
}

pub(super) fn success(index: i32, appended: &Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        base_offset: appended.base_offset,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: appended.log_start_offset,
        ..PartitionProduceResponse::default()
    }
}

pub(super) fn failed(index: i32, failure: Failure) -> PartitionProduceResponse {
    let records = failure.records.into_iter().map(|(batch_index, message)| BatchIndexAndErrorMessage {
        batch_index,
        batch_index_error_message: Some(message.into()),
    });
    PartitionProduceResponse {
        index,
        error_code: failure.error.code(),
        base_offset: -1,
        log_start_offset: if failure.error == ErrorCode::UnknownProducerId { BELOW_ANY_OFFSET } else { -1 },
        record_errors: records.collect(),
        error_message: failure.message,
        ..PartitionProduceResponse::default()
    }
}

/// Truncates an error message, since some quote client input of arbitrary length.
fn shorten(mut message: String) -> String {
    const LIMIT: usize = 1000;
    if message.len() > LIMIT {
        let end = (0..=LIMIT).rev().find(|position| message.is_char_boundary(*position)).unwrap_or(0);
        message.truncate(end);
    }
    message
}
