//! Scrub, a private request: the integrity of a broker's logs, the comparison of replicas, and an operator's remedies.
//!
//! On the cluster, the status needs DESCRIBE, a verification ALTER and a listing CLUSTER_ACTION. Skipping records and
//! deciding a tie discard data, so they need ALTER on the cluster and DELETE on the topic. Acknowledging a loss
//! discards nothing, and needs ALTER.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_cluster::replica::scrub::Selection;
use goatq_metadata::image::AclOperation;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::scrub::{Operation, ScrubRequest, ScrubResponse, ScrubStatus, VERSION};

use super::RequestContext;
use super::common::submit::{WireError, error_fields, refusal};

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let request = match ScrubRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    let result = match Operation::from_code(request.operation) {
        Some(Operation::Status) => status(&cx, &request).await,
        Some(Operation::Verify) => verify(&cx, &request).await,
        Some(Operation::SkipLost) => skip_lost(&cx, &request),
        Some(Operation::ListBatches) => list_batches(&cx, &request).await,
        Some(Operation::AcknowledgeLoss) => acknowledge_loss(&cx, &request).await,
        None => Err((ErrorCode::InvalidRequest, format!("Unknown operation {}.", request.operation).into())),
    };
    let (error_code, error_message) = error_fields(result.as_ref().err().cloned());
    cx.reply(&ScrubResponse { error_code, error_message, ..result.unwrap_or_default() })
}

fn encode(status: &ScrubStatus) -> Result<ScrubResponse, WireError> {
    let status = serde_json::to_vec(status).map_err(|_| refusal(ErrorCode::UnknownServerError))?;
    Ok(ScrubResponse { status: status.into(), ..Default::default() })
}

fn selection(cx: &RequestContext, request: &ScrubRequest) -> Result<Selection, WireError> {
    let image = cx.node.image();
    let mut selection = Selection::default();
    for topic in &request.topics {
        let id = image.topics.id_of(topic).ok_or_else(|| refusal(ErrorCode::UnknownTopicOrPartition))?;
        selection.topics.insert(id);
    }
    selection.partition = (request.partition >= 0).then_some(request.partition);
    Ok(selection)
}

/// Adds the findings that belong to no replica, if the request is about all topics.
async fn encode_complete(
    cx: &RequestContext,
    request: &ScrubRequest,
    mut status: ScrubStatus,
) -> Result<ScrubResponse, WireError> {
    if request.topics.is_empty() {
        status.left_behind = cx.node.scrubber.left_behind().await;
    }
    encode(&status)
}

async fn status(cx: &RequestContext, request: &ScrubRequest) -> Result<ScrubResponse, WireError> {
    cx.check_cluster(AclOperation::Describe).map_err(refusal)?;
    encode_complete(cx, request, cx.node.scrubber.status(&selection(cx, request)?)).await
}

/// Returns the topic of a request that discards data.
fn deletable_topic<'a>(cx: &RequestContext, request: &'a ScrubRequest) -> Result<&'a str, WireError> {
    let ([topic], 0..) = (&request.topics[..], request.partition) else {
        return Err((ErrorCode::InvalidRequest, "The request must name one partition.".into()));
    };
    cx.check_topic(AclOperation::Delete, topic).map_err(refusal)?;
    Ok(topic)
}

async fn verify(cx: &RequestContext, request: &ScrubRequest) -> Result<ScrubResponse, WireError> {
    cx.check_cluster(AclOperation::Alter).map_err(refusal)?;
    let source = (request.source >= 0).then_some(request.source);
    let topic = source.map(|_| deletable_topic(cx, request)).transpose()?;
    if let Some(status) = cx.node.scrubber.poll_run(request.run_id) {
        return encode_complete(cx, request, status).await;
    }
    let Some(status) = cx.node.scrubber.start_run(request.run_id, selection(cx, request)?, source) else {
        return Err((ErrorCode::PolicyViolation, "Too many verifications are running. Wait until one ends.".into()));
    };
    if let Some(topic) = topic {
        let partition = request.partition;
        let broker = request.source;
        cx.log_change("picked replica", format_args!("{topic}-{partition}"), format_args!("broker={broker}"));
    }
    encode(&status)
}

fn skip_lost(cx: &RequestContext, request: &ScrubRequest) -> Result<ScrubResponse, WireError> {
    cx.check_cluster(AclOperation::Alter).map_err(refusal)?;
    let topic = deletable_topic(cx, request)?;
    let ScrubRequest { partition: index, start_offset, end_offset, .. } = *request;
    if !(0..end_offset).contains(&start_offset) {
        return Err((ErrorCode::InvalidRequest, "The range of offsets is empty or negative.".into()));
    }
    let partition = cx.node.partitions.get(topic, index).ok_or_else(|| refusal(ErrorCode::ReplicaNotAvailable))?;
    partition.accept_loss(start_offset..end_offset);
    let last = end_offset - 1;
    cx.log_change("accepted loss", format_args!("{topic}-{index}"), format_args!("offsets={start_offset}-{last}"));
    encode(&cx.node.scrubber.status(&selection(cx, request)?))
}

async fn acknowledge_loss(cx: &RequestContext, request: &ScrubRequest) -> Result<ScrubResponse, WireError> {
    cx.check_cluster(AclOperation::Alter).map_err(refusal)?;
    let selection = selection(cx, request)?;
    let cleared = cx.node.scrubber.acknowledge_losses(&selection).await;
    for partition in cleared.map_err(|error| (ErrorCode::KafkaStorageError, ByteString::from(error.to_string())))? {
        cx.log_change("acknowledged loss", format_args!("{}-{}", partition.topic(), partition.index()), "");
    }
    encode(&cx.node.scrubber.status(&selection))
}

async fn list_batches(cx: &RequestContext, request: &ScrubRequest) -> Result<ScrubResponse, WireError> {
    cx.check_cluster(AclOperation::ClusterAction).map_err(refusal)?;
    match cx.node.scrubber.list_batches(request).await {
        Ok(listing) => Ok(ScrubResponse { listing, ..Default::default() }),
        Err(error) => Err((ErrorCode::ReplicaNotAvailable, error.to_string().into())),
    }
}
