//! Adds partitions to a transaction, or verifies that they are in it, before a transactional write (KIP-890). The
//! coordinator may be local or on another broker.

use std::collections::BTreeMap;

use goatq_coordinator::txn::error::TxnError;
use goatq_coordinator::txn::request::AddRequest;
use goatq_coordinator::txn::state::{TopicPartition, by_topic};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use goatq_runtime::telemetry::log_limiter::log_limited;

use super::txn_error::decode_error;
use crate::RequestContext;

/// AddPartitionsToTxn version used between brokers.
const VERSION: i16 = 5;

/// Sends the request to the transaction coordinator and returns each partition's error, in request order. Producers
/// that bump their epoch per transaction do not add partitions themselves, so the broker adds them; for older producers
/// it only verifies.
pub(crate) async fn add_or_verify_partitions(
    cx: &RequestContext,
    request: AddRequest,
) -> Result<Vec<Option<TxnError>>, TxnError> {
    let coordinator = cx.node.txns.coordinator_of(&request.id).ok_or(TxnError::NotAvailable)?;
    if coordinator != cx.node.id {
        return send_to_coordinator(cx, coordinator, request).await;
    }
    if request.bumps_epoch {
        let count = request.partitions.len();
        return cx.node.txns.add(request).await.map(|()| vec![None; count]);
    }
    let found = cx.node.txns.verify(request).await?;
    Ok(found.into_iter().map(|found| (!found).then_some(TxnError::NotInTransaction)).collect())
}

async fn send_to_coordinator(
    cx: &RequestContext,
    coordinator: i32,
    request: AddRequest,
) -> Result<Vec<Option<TxnError>>, TxnError> {
    let AddRequest { id, producer, partitions, bumps_epoch: bumps } = request;
    let shard = cx.node.txns.partition_id_of(&id);
    let topics = by_topic(&partitions)
        .into_iter()
        .map(|(name, indexes)| AddPartitionsToTxnTopic { name: name.clone(), partitions: indexes });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: id,
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only: !bumps,
        topics: topics.collect(),
    };
    let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..AddPartitionsToTxnRequest::default() };
    let response =
        cx.node.inter_broker.send_for(coordinator, shard.as_slice(), &request, VERSION).await.map_err(|error| {
            tracing::debug!(coordinator, %error, "AddPartitionsToTxn failed to reach the transaction coordinator");
            TxnError::NotAvailable
        })?;
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        log_limited!(
            cx.node.log_limiter,
            warn,
            coordinator,
            "cannot verify a transaction: grant this broker's principal ClusterAction"
        );
        return Err(TxnError::InvalidState);
    }
    if let Some(error) = decode_error(response.error_code) {
        return Err(error);
    }
    let codes = codes(response);
    let outcome = |partition| match codes.get(partition) {
        // A different partition was rejected, so this one can be retried.
        Some(code) if *code == ErrorCode::OperationNotAttempted.code() => Some(TxnError::NotAvailable),
        Some(code) => decode_error(*code),
        None => Some(TxnError::Unexpected),
    };
    Ok(partitions.iter().map(outcome).collect())
}

fn codes(response: AddPartitionsToTxnResponse) -> BTreeMap<TopicPartition, i16> {
    let topics = response.results_by_transaction.into_iter().flat_map(|transaction| transaction.topic_results);
    let codes = topics.flat_map(|topic| {
        let name = topic.name;
        let partitions = topic.results_by_partition.into_iter();
        partitions.map(move |entry| ((name.clone(), entry.partition_index), entry.partition_error_code))
    });
    codes.collect()
}
