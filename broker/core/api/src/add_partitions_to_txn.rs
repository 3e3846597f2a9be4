//! AddPartitionsToTxn (24), versions 0-5: adds partitions to a transaction before the producer writes to them.
//!
//! Clients send versions 0-3. Brokers send versions 4-5 and can also use them just to verify that the partitions are in
//! the transaction (KIP-890). If any partition does not exist, none is added.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_coordinator::txn::request::AddRequest;
use goatq_coordinator::txn::state::TopicPartition;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
};
use goatq_storage::transaction::ProducerEpoch;

use super::RequestContext;
use super::common::partition_error::{is_internal, is_mirrored};
use super::common::txn_error::{code, code_for};

/// First version that is sent by brokers and batches multiple transactions.
const FIRST_BROKER_VERSION: i16 = 4;

pub(crate) async fn handle(cx: &RequestContext, request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse {
    if cx.api_version < FIRST_BROKER_VERSION {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        let results_by_topic_v3_and_below = add(cx, transaction, false).await;
        return AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..AddPartitionsToTxnResponse::default() };
    }
    if let Err(error) = cx.check_cluster(AclOperation::ClusterAction) {
        return AddPartitionsToTxnResponse { error_code: error.code(), ..AddPartitionsToTxnResponse::default() };
    }
    let mut results_by_transaction = Vec::new();
    for transaction in request.transactions {
        let transactional_id = transaction.transactional_id.clone();
        let topic_results = add(cx, transaction, true).await;
        results_by_transaction.push(AddPartitionsToTxnResult { transactional_id, topic_results });
    }
    AddPartitionsToTxnResponse { results_by_transaction, ..AddPartitionsToTxnResponse::default() }
}

/// Brokers add partitions only for producers that get a new epoch with each transaction.
async fn add(
    cx: &RequestContext,
    transaction: AddPartitionsToTxnTransaction,
    from_broker: bool,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let AddPartitionsToTxnTransaction { transactional_id: id, topics, verify_only, .. } = transaction;
    if !from_broker && let Err(error) = cx.check_transaction(AclOperation::Write, &id) {
        return results(&topics, |_| error);
    }
    let image = cx.node.image();
    let partition_error = |(topic, index): &TopicPartition| {
        // A client must not have markers written to the logs of coordinators.
        if !from_broker && (is_internal(topic) || cx.check_topic(AclOperation::Write, topic).is_err()) {
            return Some(ErrorCode::TopicAuthorizationFailed);
        }
        if !from_broker && is_mirrored(&image, topic) {
            return Some(ErrorCode::PolicyViolation);
        }
        let exists = image.topics.by_name(topic).is_some_and(|topic| topic.partition(*index).is_some());
        (!exists).then_some(ErrorCode::UnknownTopicOrPartition)
    };
    let partitions: Vec<TopicPartition> = topic_partitions(&topics).collect();
    if partitions.iter().any(|partition| partition_error(partition).is_some()) {
        return results(&topics, |partition| partition_error(partition).unwrap_or(ErrorCode::OperationNotAttempted));
    }
    let producer = ProducerEpoch { id: transaction.producer_id, epoch: transaction.producer_epoch };
    let request = AddRequest { id, producer, partitions: partitions.clone(), bumps_epoch: from_broker };
    if verify_only {
        let found = cx.node.txns.verify(request).await;
        let verified = partitions.iter().zip(found.iter().flatten());
        let in_transaction: BTreeSet<_> =
            verified.filter(|(_, found)| **found).map(|(partition, _)| partition).collect();
        return results(&topics, |partition| match &found {
            Err(error) => code(*error),
            Ok(_) if in_transaction.contains(partition) => ErrorCode::None,
            Ok(_) => ErrorCode::TransactionAbortable,
        });
    }
    let added = cx.node.txns.add(request).await;
    let code = added.map_or_else(|error| code_for(error, cx.api_version >= 2), |()| ErrorCode::None);
    results(&topics, |_| code)
}

fn topic_partitions(topics: &[AddPartitionsToTxnTopic]) -> impl Iterator<Item = TopicPartition> + '_ {
    let topic_partition = |topic: &ByteString, index: &i32| (topic.clone(), *index);
    topics.iter().flat_map(move |topic| topic.partitions.iter().map(move |index| topic_partition(&topic.name, index)))
}

fn results(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(&TopicPartition) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|index| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: code(&(topic.name.clone(), *index)).code(),
        });
        AddPartitionsToTxnTopicResult { name: topic.name.clone(), results_by_partition: partitions.collect() }
    });
    topics.collect()
}
