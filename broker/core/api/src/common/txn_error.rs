//! Maps transaction coordinator errors to Kafka error codes, and back for inter-broker responses.

use goatq_coordinator::txn::error::TxnError;
use goatq_protocol::ErrorCode;

const CODES: [(TxnError, ErrorCode); 13] = [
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
    // Clients retry the coordinator's own errors in silence, and the memory may be taken for days.
    (TxnError::MemoryExhausted, ErrorCode::PolicyViolation),
    (TxnError::NotAvailable, ErrorCode::CoordinatorNotAvailable),
    (TxnError::Unexpected, ErrorCode::UnknownServerError),
];

/// Maps a transaction coordinator error to its error code.
pub(crate) fn code(error: TxnError) -> ErrorCode {
    CODES.iter().find(|(known, _)| *known == error).map_or(ErrorCode::UnknownServerError, |(_, code)| *code)
}

/// Like `code`, but returns INVALID_PRODUCER_EPOCH to older clients that do not support PRODUCER_FENCED.
pub(crate) fn code_for(error: TxnError, supports_fenced: bool) -> ErrorCode {
    match error {
        TxnError::Fenced if !supports_fenced => ErrorCode::InvalidProducerEpoch,
        error => code(error),
    }
}

/// Decodes a remote coordinator's error code. Returns `None` for success.
pub(crate) fn decode_error(code: i16) -> Option<TxnError> {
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
    fn error_codes_round_trip() {
        for (error, _) in CODES {
            assert_eq!(decode_error(code(error).code()), Some(error));
        }
        assert_eq!(decode_error(0), None);
        assert_eq!(decode_error(ErrorCode::InvalidTopicException.code()), Some(TxnError::Unexpected));
    }
}
