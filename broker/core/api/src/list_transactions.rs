//! ListTransactions (66), versions 0-2: the transactions that this broker coordinates (KIP-664, KIP-994, KIP-1152).

use std::sync::Arc;

use goatq_coordinator::txn::request::TxnFilter;
use goatq_coordinator::txn::state::TxnState;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::list_transactions::{ListTransactionsRequest, ListTransactionsResponse, TransactionState};
use goatq_runtime::re2::{Alphabet, Pattern};

use super::RequestContext;
use super::common::distinct::distinct;
use super::common::txn_error::code;

/// States that Kafka accepts as filters but never lists.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) async fn handle(cx: &RequestContext, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let error_response =
        |error: ErrorCode| ListTransactionsResponse { error_code: error.code(), ..ListTransactionsResponse::default() };
    let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    // The pattern must match the whole id, as Kafka's tools expect.
    let Ok(pattern) = pattern.map(|pattern| Pattern::new(&pattern, Alphabet::Unicode)).transpose() else {
        return error_response(ErrorCode::InvalidRegularExpression);
    };
    let known = request.state_filters.iter().filter_map(|name| TxnState::from_name(name));
    let filter = TxnFilter {
        states: known.collect(),
        producers: Arc::new(request.producer_id_filters.into_iter().collect()),
        longer_than_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
        updated_by_ms: None,
    };
    let is_unknown = |name: &str| TxnState::from_name(name).is_none() && !TRANSIENT_STATES.contains(&name);
    let unknown = request.state_filters.iter().filter(|name| is_unknown(name)).cloned();
    let unknown_state_filters = distinct(unknown.collect::<Vec<_>>(), Clone::clone).collect();
    if filter.states.is_empty() && !request.state_filters.is_empty() {
        return ListTransactionsResponse { unknown_state_filters, ..ListTransactionsResponse::default() };
    }
    let listed = match cx.node.txns.list(&filter).await {
        Ok(listed) => listed,
        Err(error) => return error_response(code(error)),
    };
    let matching = listed.into_iter().filter(|txn| pattern.as_ref().is_none_or(|pattern| pattern.matches(&txn.id)));
    let visible =
        matching.filter(|txn| cx.is_authorized(AclOperation::Describe, ResourceType::TransactionalId, &txn.id));
    let transaction_states = visible.map(|txn| TransactionState {
        transactional_id: txn.id,
        producer_id: txn.producer_id,
        transaction_state: txn.state.name().into(),
    });
    ListTransactionsResponse {
        unknown_state_filters,
        transaction_states: transaction_states.collect(),
        ..ListTransactionsResponse::default()
    }
}
