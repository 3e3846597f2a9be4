//! AddOffsetsToTxn (25), versions 0-4: adds a group's offsets partition to a transaction ahead of TxnOffsetCommit.
//!
//! Unlike Kafka, the broker may close the connection afterwards to wake [`librdkafka`].

use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::txn::request::AddRequest;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use goatq_storage::transaction::ProducerEpoch;

use super::RequestContext;
use super::common::librdkafka;
use super::common::txn_error::code_for;

pub(crate) async fn handle(cx: &RequestContext, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let error = add(cx, request).await.err().unwrap_or(ErrorCode::None);
    if error == ErrorCode::None {
        librdkafka::on_offsets_added(cx);
    }
    AddOffsetsToTxnResponse { error_code: error.code(), ..AddOffsetsToTxnResponse::default() }
}

async fn add(cx: &RequestContext, request: AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    cx.check_transaction(AclOperation::Write, &request.transactional_id)?;
    cx.check_group(AclOperation::Read, &request.group_id)?;
    let offsets = (InternalTopic::ConsumerOffsets.name().into(), cx.node.groups.partition_of(&request.group_id));
    let added = cx.node.txns.add(AddRequest {
        id: request.transactional_id,
        producer: ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch },
        partitions: vec![offsets],
        bumps_epoch: false,
    });
    added.await.map_err(|error| code_for(error, cx.api_version >= 2))
}
