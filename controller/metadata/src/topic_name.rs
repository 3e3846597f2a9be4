//! Topic name validation.
//!
//! The rules are Kafka's: 1 to 249 characters; only ASCII letters, digits, `.`, `_` and `-`; and not `.` or `..`. Two
//! names must not differ only in `.` versus `_`, because they would collide in metrics. Names are used in paths, so
//! these rules also prevent escaping the log directory.

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

/// Maximum name length in bytes. With a partition suffix, it still fits a 255-byte file name.
pub(crate) const MAX_TOPIC_NAME: usize = 249;

/// The topic that holds the metadata log. No client may create it.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The internal topic that holds the audit trail.
pub const AUDIT_TOPIC: &str = "__goatq_audit";

/// Why a topic name is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum TopicNameError {
    /// The name is empty.
    #[error("Topic name is invalid: it is empty.")]
    Empty,
    /// `.` or `..`.
    #[error("Topic name is invalid: '{0}' is not allowed.")]
    Dots(String),
    /// Too long.
    #[error("Topic name is invalid: it has {0} characters; the limit is {MAX_TOPIC_NAME}.")]
    TooLong(usize),
    /// A character that is not allowed.
    #[error("Topic name is invalid: {0:?} has characters other than ASCII letters, digits, '.', '_' and '-'.")]
    Characters(String),
    /// Differs from an existing name only in dots versus underscores.
    #[error("Topic '{name}' collides with existing topic '{existing}': they differ only in '.' and '_'.")]
    Collision {
        /// The requested name.
        name: String,
        /// The existing name.
        existing: ByteString,
    },
}

/// Validates a name, without checking for collisions.
pub fn check(name: &str) -> Result<(), TopicNameError> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if name.is_empty() {
        Err(TopicNameError::Empty)
    } else if matches!(name, "." | "..") {
        Err(TopicNameError::Dots(name.to_owned()))
    } else if name.len() > MAX_TOPIC_NAME {
        Err(TopicNameError::TooLong(name.chars().count()))
    } else if !name.bytes().all(legal) {
        Err(TopicNameError::Characters(name.to_owned()))
    } else {
        Ok(())
    }
}

/// Normalizes a name as metrics do, replacing dots with underscores. Returns `None` if it has neither character.
pub(crate) fn fold(name: &str) -> Option<ByteString> {
    name.contains(['.', '_']).then(|| name.replace('.', "_").into())
}

/// No valid name begins like this.
const HIDDEN_PREFIX: &str = "deleted@";

/// Returns the name that a deleted topic has while it is recoverable.
pub fn hidden(id: Uuid) -> ByteString {
    format!("{HIDDEN_PREFIX}{id}").into()
}

/// Whether this is the name of a recoverable topic, which clients must not see.
pub fn is_hidden(name: &str) -> bool {
    name.starts_with(HIDDEN_PREFIX)
}
