//! DescribeTransactions (65), version 0: describes the latest transaction of transactional ids this broker coordinates
//! (KIP-664).

use bytestring::ByteString;
use goatq_coordinator::txn::state::{Txn, by_topic};
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};

use super::RequestContext;
use super::common::distinct::few_repeats;
use super::common::txn_error::code;

pub(crate) async fn handle(cx: &RequestContext, request: DescribeTransactionsRequest) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::new();
    let mut passes = few_repeats();
    for id in request.transactional_ids {
        if !passes(id.clone()) {
            continue;
        }
        let described = match cx.check_transaction(AclOperation::Describe, &id) {
            Ok(()) => cx.node.txns.describe(&id).await.map_err(code),
            Err(error) => Err(error),
        };
        transaction_states.push(match described {
            Ok(txn) => describe(cx, id, &txn),
            Err(error) => {
                TransactionState { error_code: error.code(), transactional_id: id, ..TransactionState::default() }
            }
        });
    }
    DescribeTransactionsResponse { transaction_states, ..DescribeTransactionsResponse::default() }
}

fn describe(cx: &RequestContext, id: ByteString, txn: &Txn) -> TransactionState {
    let visible = |(topic, _): &(&ByteString, Vec<i32>)| cx.check_topic(AclOperation::Describe, topic).is_ok();
    let topics = by_topic(&txn.partitions)
        .into_iter()
        .filter(visible)
        .map(|(topic, partitions)| TopicData { topic: topic.clone(), partitions });
    TransactionState {
        error_code: 0,
        transactional_id: id,
        transaction_state: txn.state.name().into(),
        transaction_timeout_ms: txn.timeout_ms,
        transaction_start_time_ms: txn.started_ms,
        producer_id: txn.producer.id,
        producer_epoch: txn.producer.epoch,
        topics: topics.collect(),
    }
}
