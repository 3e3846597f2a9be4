//! EndTxn (26), versions 0-5: committing or aborting a transaction.
//!
//! It has ended once the coordinator's log says so; readers with `read_committed` see it when its partitions have their markers, which is
//! soon after. From version 5 on each transaction has an epoch of its own (KIP-890): the answer has the next one.

use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::end_txn::{EndTxnRequest, EndTxnResponse};

use super::RequestContext;
use super::txn_error::code_for;
use crate::coordinator::txn::state::EndRequest;
use crate::partition::ProducerEpoch;

/// The version from which each transaction has an epoch of its own.
const BUMPS: i16 = 5;

pub(crate) async fn handle(cx: &RequestContext, request: EndTxnRequest) -> EndTxnResponse {
    let refused = |error: ErrorCode| EndTxnResponse { error_code: error.code(), ..EndTxnResponse::default() };
    if let Err(error) = cx.check_transaction(AclOperation::Write, &request.transactional_id) {
        return refused(error);
    }
    let end = EndRequest {
        producer: ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch },
        committed: request.committed,
        bumps: cx.api_version >= BUMPS,
        fresh: None,
    };
    match cx.node.txns.end(&request.transactional_id, end).await {
        Ok(ProducerEpoch { id, epoch }) => {
            EndTxnResponse { producer_id: id, producer_epoch: epoch, ..EndTxnResponse::default() }
        }
        Err(error) => refused(code_for(error, cx.api_version >= 2)),
    }
}
