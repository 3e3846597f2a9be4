//! InitProducerId (key 22, versions 0-5): allocates ids for idempotent producers and initializes transactional ones
//! (KIP-98).
//!
//! A producer with no transactional id always gets a new producer id and epoch 0. A transactional producer keeps its id
//! and gets a bumped epoch, which fences the previous instance; any transaction that instance left open is aborted
//! first. From version 3, a producer recovering from an error sends its current id and epoch (KIP-360).

use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_storage::transaction::ProducerEpoch;

use super::RequestContext;
use super::common::txn_error::code_for;

/// First version that supports PRODUCER_FENCED.
const PRODUCER_FENCED_VERSION: i16 = 4;

pub(crate) async fn handle(cx: &RequestContext, request: InitProducerIdRequest) -> InitProducerIdResponse {
    match init(cx, &request).await {
        Ok(ProducerEpoch { id, epoch }) => {
            InitProducerIdResponse { producer_id: id, producer_epoch: epoch, ..InitProducerIdResponse::default() }
        }
        Err(error) => InitProducerIdResponse {
            error_code: error.code(),
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        },
    }
}

async fn init(cx: &RequestContext, request: &InitProducerIdRequest) -> Result<ProducerEpoch, ErrorCode> {
    match &request.transactional_id {
        Some(id) => cx.check_transaction(AclOperation::Write, id)?,
        None if cx.is_authorized_for_any(AclOperation::Write, ResourceType::Topic) => {}
        None => cx.check_cluster(AclOperation::IdempotentWrite)?,
    }
    let previous = match (request.producer_id, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::InvalidRequest),
        (id, epoch) => Some(ProducerEpoch { id, epoch }),
    };
    if let Some(id) = &request.transactional_id {
        let max = cx.node.config.current().transactions.max_timeout;
        return match u128::try_from(request.transaction_timeout_ms) {
            _ if id.is_empty() => Err(ErrorCode::InvalidRequest),
            Ok(timeout) if timeout > 0 && timeout <= max.as_millis() => {
                let producer = cx.node.txns.init(&cx.holder(), id, request.transaction_timeout_ms, previous).await;
                producer.map_err(|error| code_for(error, cx.api_version >= PRODUCER_FENCED_VERSION))
            }
            _ => Err(ErrorCode::InvalidTransactionTimeout),
        };
    }
    let id = cx.node.producer_ids.next().await.map_err(|error| {
        log_limited!(cx.node.log_limiter, warn, %error, "failed to allocate a producer id; returning COORDINATOR_LOAD_IN_PROGRESS so the client retries");
        ErrorCode::CoordinatorLoadInProgress
    })?;
    Ok(ProducerEpoch { id, epoch: 0 })
}
