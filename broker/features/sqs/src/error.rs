//! SQS's errors. Each has the name of its shape in the JSON protocol, and the code of the query protocol, which SDKs
//! still report.

use std::fmt::Display;

use goatq_protocol::ErrorCode;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Kind {
    pub(crate) status: u16,
    pub(crate) shape: &'static str,
    pub(crate) code: &'static str,
}

macro_rules! kinds {
    ($($name:ident = $status:literal $shape:literal $code:literal;)*) => {
        $(pub(crate) const $name: Kind = Kind { status: $status, shape: $shape, code: $code };)*
    };
}

kinds! {
    ACCESS_DENIED = 403 "AccessDeniedException" "AccessDenied";
    BATCH_EMPTY = 400 "EmptyBatchRequest" "AWS.SimpleQueueService.EmptyBatchRequest";
    BATCH_ID_INVALID = 400 "InvalidBatchEntryId" "AWS.SimpleQueueService.InvalidBatchEntryId";
    BATCH_IDS_REPEATED = 400 "BatchEntryIdsNotDistinct" "AWS.SimpleQueueService.BatchEntryIdsNotDistinct";
    BATCH_TOO_LONG = 400 "BatchRequestTooLong" "AWS.SimpleQueueService.BatchRequestTooLong";
    BATCH_TOO_MANY = 400 "TooManyEntriesInBatchRequest" "AWS.SimpleQueueService.TooManyEntriesInBatchRequest";
    EXPIRED_KEY = 403 "ExpiredTokenException" "ExpiredToken";
    EXPIRED_SIGNATURE = 400 "RequestExpired" "RequestExpired";
    INCOMPLETE_SIGNATURE = 400 "IncompleteSignatureException" "IncompleteSignature";
    INTERNAL = 500 "InternalFailure" "InternalFailure";
    INVALID_ACTION = 400 "UnknownOperationException" "InvalidAction";
    INVALID_ATTRIBUTE_NAME = 400 "InvalidAttributeName" "InvalidAttributeName";
    INVALID_ATTRIBUTE_VALUE = 400 "InvalidAttributeValue" "InvalidAttributeValue";
    INVALID_CONTENTS = 400 "InvalidMessageContents" "InvalidMessageContents";
    INVALID_PARAMETER = 400 "InvalidParameterValueException" "InvalidParameterValue";
    INVALID_RECEIPT = 404 "ReceiptHandleIsInvalid" "ReceiptHandleIsInvalid";
    MALFORMED = 400 "SerializationException" "MalformedInput";
    MISSING_PARAMETER = 400 "MissingRequiredParameterException" "MissingParameter";
    MISSING_SIGNATURE = 403 "MissingAuthenticationTokenException" "MissingAuthenticationToken";
    NAME_EXISTS = 400 "QueueNameExists" "QueueAlreadyExists";
    NO_ACTION = 404 "UnknownOperationException" "MissingAction";
    NO_QUEUE = 400 "QueueDoesNotExist" "AWS.SimpleQueueService.NonExistentQueue";
    NOT_FOUND = 404 "ResourceNotFoundException" "ResourceNotFoundException";
    OVER_LIMIT = 403 "OverLimit" "OverLimit";
    PURGE_IN_PROGRESS = 403 "PurgeQueueInProgress" "AWS.SimpleQueueService.PurgeQueueInProgress";
    THROTTLED = 403 "RequestThrottled" "RequestThrottled";
    TOO_LARGE = 413 "InvalidParameterValueException" "InvalidParameterValue";
    UNAVAILABLE = 503 "ServiceUnavailable" "ServiceUnavailable";
    UNKNOWN_KEY = 403 "UnrecognizedClientException" "InvalidClientTokenId";
    UNSUPPORTED = 400 "UnsupportedOperation" "AWS.SimpleQueueService.UnsupportedOperation";
    WRONG_SIGNATURE = 403 "InvalidSignatureException" "SignatureDoesNotMatch";
}

/// Messages quote the client's text, so they have a limit.
const MAX_MESSAGE_BYTES: usize = 1_000;

impl Kind {
    pub(crate) fn because(self, message: impl Into<String>) -> Error {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        message.shrink_to_fit();
        Error { kind: self, message }
    }

    pub(crate) fn is_sender_fault(self) -> bool {
        self.status < 500
    }

    pub(crate) fn fault(self) -> &'static str {
        if self.is_sender_fault() { "Sender" } else { "Receiver" }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) kind: Kind,
    pub(crate) message: String,
}

pub(crate) fn no_queue() -> Error {
    NO_QUEUE.because("The specified queue does not exist.")
}

pub(crate) fn missing(parameter: &str) -> Error {
    MISSING_PARAMETER.because(format!("The request must contain the parameter {parameter}."))
}

pub(crate) fn invalid(parameter: &str, value: impl Display, reason: impl Display) -> Error {
    INVALID_PARAMETER.because(format!("Value {value:.200} for parameter {parameter} is invalid. Reason: {reason}."))
}

/// Converts the result of a Kafka request. The caller retries after [`UNAVAILABLE`].
pub(crate) fn check(code: i16, message: Option<&str>) -> Result<()> {
    use ErrorCode as Code;
    let code = ErrorCode::from_code(code).unwrap_or(Code::UnknownServerError);
    let kind = match code {
        Code::None => return Ok(()),
        Code::TopicAuthorizationFailed | Code::GroupAuthorizationFailed => ACCESS_DENIED,
        Code::ThrottlingQuotaExceeded => THROTTLED,
        Code::PolicyViolation => OVER_LIMIT,
        // The first two come from a queue that has not started, or whose leader has older metadata.
        Code::UnknownServerError | Code::InvalidGroupId | Code::GroupDeletionFailed => UNAVAILABLE,
        // A broker lacks the right, not the user.
        Code::ClusterAuthorizationFailed => INTERNAL,
        _ if code.is_retriable() => UNAVAILABLE,
        _ => INVALID_PARAMETER,
    };
    Err(kind.because(match message.filter(|message| *message != code.name()) {
        Some(message) => format!("{message} ({})", code.name()),
        None => format!("The broker responded with {}.", code.name()),
    }))
}
