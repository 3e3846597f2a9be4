//! InitProducerId (key 22, versions 0-5): ids for idempotent producers (KIP-98), and the begin of transactional ones.
//!
//! A producer without transactional id gets a fresh id and epoch 0, whatever it had before. One with it gets its id with another epoch, which
//! fences whoever had it before, and what that left is aborted first. From version 3 on it says what it was when it goes on after an
//! error (KIP-360).

use goatq_controller::image::{AclOperation, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::RequestContext;
use super::txn_error::code_for;
use crate::partition::ProducerEpoch;

/// The version that knows that there is a newer producer.
const FENCED: i16 = 4;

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
        None if cx.may_with_any(AclOperation::Write, ResourceType::Topic) => {}
        None => cx.check_cluster(AclOperation::IdempotentWrite)?,
    }
    let was = match (request.producer_id, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::InvalidRequest),
        (id, epoch) => Some(ProducerEpoch { id, epoch }),
    };
    if let Some(id) = &request.transactional_id {
        let max = cx.node.config.current().transactions.max_timeout;
        return match u128::try_from(request.transaction_timeout_ms) {
            _ if id.is_empty() => Err(ErrorCode::InvalidRequest),
            Ok(timeout) if timeout > 0 && timeout <= max.as_millis() => {
                let producer = cx.node.txns.init(id, request.transaction_timeout_ms, was).await;
                producer.map_err(|error| code_for(error, cx.api_version >= FENCED))
            }
            _ => Err(ErrorCode::InvalidTransactionTimeout),
        };
    }
    let id = cx.node.producer_ids.next().await.map_err(|error| {
        tracing::warn!(%error, "no producer id to give out");
        ErrorCode::CoordinatorLoadInProgress
    })?;
    Ok(ProducerEpoch { id, epoch: 0 })
}
