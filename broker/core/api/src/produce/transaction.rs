//! Appends a transaction's first batch in a partition once the coordinator confirms that the partition is in the
//! transaction.

use bytestring::ByteString;
use goatq_coordinator::txn::error::TxnError;
use goatq_coordinator::txn::request::AddRequest;
use goatq_metadata::image::AclOperation;
use goatq_partition::{AppendError, ClientAppend};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::produce::{ProduceRequest, TopicProduceResponse};
use goatq_protocol::record::BatchHeader;
use goatq_storage::transaction::VerificationGuard;

use super::super::RequestContext;
use super::append::{RequestAppends, batch_header};
use super::offload::append_later;
use super::response::Failure;
use super::{PendingAck, UnverifiedAppend, record_append_result};
use crate::common::txn_error::code;
use crate::common::txn_verification::add_or_verify_partitions;

/// First version for which the broker adds partitions to the transaction implicitly (KIP-890).
const IMPLICIT_ADD_VERSION: i16 = 12;
/// First version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_VERSION: i16 = 11;

/// Checks a request's transactional batches before any batch is appended: they need a transactional id that the client
/// may write to, and must all come from one producer. Without such batches the transactional id is ignored.
pub(super) fn check(cx: &RequestContext, request: &ProduceRequest) -> Result<(), ErrorCode> {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let headers = partitions.filter_map(|data| batch_header(data.records.as_ref()));
    let mut producers =
        headers.filter(BatchHeader::is_transactional).map(|header| (header.producer_id, header.producer_epoch));
    let Some(first) = producers.next() else { return Ok(()) };
    let id = request.transactional_id.as_ref().ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
    cx.check_transaction(AclOperation::Write, id)?;
    if producers.all(|producer| producer == first) { Ok(()) } else { Err(ErrorCode::InvalidProducerIdMapping) }
}

/// Checks the partitions with the transaction coordinator and appends to those it accepts. Returns the acknowledgements
/// to wait for.
pub(super) async fn verify_and_append(
    cx: &RequestContext,
    id: &ByteString,
    appends: &mut RequestAppends,
    unverified: Vec<UnverifiedAppend>,
    responses: &mut [TopicProduceResponse],
) -> Vec<PendingAck> {
    let Some(producer) = unverified.first().map(|first| first.producer) else { return Vec::new() };
    let partitions =
        unverified.iter().map(|entry| (ByteString::from(entry.partition.topic()), entry.partition.index())).collect();
    let bumps = cx.api_version >= IMPLICIT_ADD_VERSION;
    // A transaction with an epoch of its own starts at sequence 0.
    let first_sequence = |sequence| if bumps { 0 } else { sequence };
    // Taken before the coordinator request, so that a marker that overtakes its response revokes them.
    let guards: Vec<VerificationGuard> =
        unverified.iter().map(|entry| entry.partition.admit(producer, first_sequence(entry.sequence))).collect();
    appends.turn.release();
    let outcomes =
        add_or_verify_partitions(cx, AddRequest { id: id.clone(), producer, partitions, bumps_epoch: bumps }).await;
    let mut pending = Vec::new();
    for (index, (entry, guard)) in unverified.into_iter().zip(guards).enumerate() {
        let rejection = match &outcomes {
            Ok(outcomes) => outcomes.get(index).copied().flatten(),
            Err(error) => Some(*error),
        };
        let UnverifiedAppend { response_index, partition, records, .. } = entry;
        let appended = match rejection {
            Some(error) => Err(to_failure(error, cx.api_version)),
            None => {
                let options = ClientAppend { admission: Some(guard), ..appends.acks.append_options(cx) };
                let appended = append_later(cx, appends, &partition, records, options).await;
                appended.map_err(|error| match error {
                    // A new leader epoch or a repeated marker revoked the guard. The transaction may well be
                    // open, so the producer retries; its later batches must not overtake this one meanwhile.
                    AppendError::NotInTransaction { sequence, .. } => {
                        partition.admit(producer, first_sequence(sequence));
                        to_failure(TxnError::NotAvailable, cx.api_version)
                    }
                    error => error.into(),
                })
            }
        };
        pending.extend(record_append_result(responses, response_index, partition, appended));
    }
    pending
}

/// Maps a coordinator error to a Produce error. Older producers do not expect coordinator errors from Produce and would
/// not retry them.
fn to_failure(error: TxnError, version: i16) -> Failure {
    let code = match error {
        TxnError::Concurrent if version >= IMPLICIT_ADD_VERSION => ErrorCode::ConcurrentTransactions,
        TxnError::Concurrent | TxnError::Loading | TxnError::NotAvailable | TxnError::NotCoordinator => {
            ErrorCode::NotEnoughReplicas
        }
        TxnError::NotInTransaction if version < ABORTABLE_VERSION => ErrorCode::InvalidTxnState,
        TxnError::Fenced => ErrorCode::InvalidProducerEpoch,
        error => code(error),
    };
    Failure { error: code, message: Some(error.to_string().into()), records: Vec::new() }
}
