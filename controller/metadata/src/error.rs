//! Why the quorum has not carried out a command.

use serde::{Deserialize, Serialize};

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum SubmitError {
    /// This node is not the quorum leader. Nothing was changed.
    #[error("this node is not the active controller")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<i32>,
    },
    /// Leadership was lost with the change in flight, so the outcome is unknown.
    #[error("quorum leadership was lost; the change may or may not have been applied")]
    Unknown,
    /// The change cannot be written.
    #[error("the change is too large for the metadata log: {0}")]
    TooLarge(String),
    /// A bug, such as a decision that is inconsistent with its image. Nothing was changed.
    #[error("internal controller error: {0}")]
    Defect(String),
    /// The controller has stopped, by request or because its disk failed.
    #[error("the controller has stopped")]
    Stopped,
}
