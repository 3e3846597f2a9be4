//! QueueState, a private request: a partition leader loads a share partition together with
//! its queue state, or writes that state.

use bytes::Bytes;
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::records::to_batch;
use goatq_coordinator::share::shard::{ShareReply, ShareRequest};
use goatq_coordinator::share::state::ShareKey;
use goatq_coordinator_host::share::remote::code;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::wire::Versioned;
use goatq_rpc::queue_state::{QueuePage, QueueStateRequest, QueueStateResponse, VERSION};

use super::RequestContext;
use super::common::share_state_request::authorize;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let result = match authorize(&cx).map(|()| QueueStateRequest::from_bytes(body, VERSION)) {
        Ok(Ok(request)) => process(&cx, request).await,
        Ok(Err(error)) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
        Err(error) => Err(error),
    };
    cx.reply(
        &result.unwrap_or_else(|error| QueueStateResponse { error_code: code(error).code(), ..Default::default() }),
    )
}

async fn process(cx: &RequestContext, request: QueueStateRequest) -> Result<QueueStateResponse, ShareStateError> {
    let QueueStateRequest { group_id, topic_id, partition, leader_epoch, create, change, peek } = request;
    let key = ShareKey { group: group_id, topic: topic_id, partition };
    let request = match change {
        Some(change) => ShareRequest::WriteQueue { key: key.clone(), leader_epoch, change },
        None if peek => ShareRequest::PeekQueue(key.clone()),
        None => ShareRequest::LoadQueue { key: key.clone(), leader_epoch, create },
    };
    let ShareReply { progress, queue } = cx.node.share_states.call_local(&key, request).await?;
    Ok(progress.map_or_else(QueueStateResponse::default, |progress| QueueStateResponse {
        error_code: 0,
        state_epoch: progress.state_epoch,
        start_offset: progress.start_offset,
        state_batches: progress.records.iter().map(to_batch).collect(),
        head: queue.head,
        pages: queue.pages.into_iter().map(|(number, data)| QueuePage { number, data }).collect(),
    }))
}
