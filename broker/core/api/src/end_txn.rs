//! EndTxn (26), versions 0-5: commits or aborts a transaction.
//!
//! The outcome is final once it is in the coordinator's log. `read_committed` consumers see it shortly afterwards, when
//! the markers reach the partitions. From version 5, every transaction bumps the producer epoch (KIP-890) and the
//! response carries the new one.

use goatq_coordinator::txn::state::EndRequest;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::end_txn::{EndTxnRequest, EndTxnResponse};
use goatq_storage::transaction::ProducerEpoch;

use super::RequestContext;
use super::common::librdkafka;
use super::common::txn_error::code_for;

/// First version that bumps the producer epoch on every transaction.
const EPOCH_BUMP_VERSION: i16 = 5;

pub(crate) async fn handle(cx: &RequestContext, request: EndTxnRequest) -> EndTxnResponse {
    librdkafka::on_end_txn(cx);
    let error_response = |error: ErrorCode| EndTxnResponse { error_code: error.code(), ..EndTxnResponse::default() };
    if let Err(error) = cx.check_transaction(AclOperation::Write, &request.transactional_id) {
        return error_response(error);
    }
    let end = EndRequest {
        producer: ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch },
        committed: request.committed,
        bumps_epoch: cx.api_version >= EPOCH_BUMP_VERSION,
        new_producer_id: None,
    };
    match cx.node.txns.end(&request.transactional_id, end).await {
        Ok(ProducerEpoch { id, epoch }) => {
            EndTxnResponse { producer_id: id, producer_epoch: epoch, ..EndTxnResponse::default() }
        }
        Err(error) => error_response(code_for(error, cx.api_version >= 2)),
    }
}
