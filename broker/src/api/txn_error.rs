//! What the transaction coordinator objects to, as error codes, and back: brokers ask each other.

use goatq_protocol::ErrorCode;

use crate::coordinator::txn::error::TxnError;

const CODES: [(TxnError, ErrorCode); 12] = [
    (TxnError::EmptyId, ErrorCode::InvalidRequest),
    (TxnError::UnknownProducer, ErrorCode::InvalidProducerIdMapping),
    (TxnError::Fenced, ErrorCode::ProducerFenced),
    (TxnError::Concurrent, ErrorCode::ConcurrentTransactions),
    (TxnError::InvalidState, ErrorCode::InvalidTxnState),
    (TxnError::NotInTransaction, ErrorCode::TransactionAbortable),
    (TxnError::UnknownPartition, ErrorCode::UnknownTopicOrPartition),
    (TxnError::NotFound, ErrorCode::TransactionalIdNotFound),
    (TxnError::NotCoordinator, ErrorCode::NotCoordinator),
    (TxnError::Loading, ErrorCode::CoordinatorLoadInProgress),
    (TxnError::NotAvailable, ErrorCode::CoordinatorNotAvailable),
    (TxnError::Unexpected, ErrorCode::UnknownServerError),
];

/// The error code of a refusal.
pub(super) fn code(error: TxnError) -> ErrorCode {
    CODES.iter().find(|(known, _)| *known == error).map_or(ErrorCode::UnknownServerError, |(_, code)| *code)
}

/// The same for clients of old versions, which do not know that there is a newer producer.
pub(super) fn code_for(error: TxnError, knows_fenced: bool) -> ErrorCode {
    match error {
        TxnError::Fenced if !knows_fenced => ErrorCode::InvalidProducerEpoch,
        error => code(error),
    }
}

/// What another coordinator means by a code; `None` when nothing is wrong.
pub(super) fn refusal(code: i16) -> Option<TxnError> {
    let code = ErrorCode::from_code(code);
    if code == Some(ErrorCode::None) {
        return None;
    }
    let known = CODES.iter().find(|(_, known)| Some(*known) == code);
    Some(known.map_or(TxnError::Unexpected, |(error, _)| *error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_mean_the_same_both_ways() {
        for (error, _) in CODES {
            assert_eq!(refusal(code(error).code()), Some(error));
        }
        assert_eq!(refusal(0), None);
        assert_eq!(refusal(ErrorCode::InvalidTopicException.code()), Some(TxnError::Unexpected));
    }
}
