//! Group coordinator errors.

use goatq_runtime::re2::PatternError;

use crate::runtime::log::WriteError;
use crate::runtime::shard::CallError;

/// The reason a group request, or part of one, failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The group id is empty where that is not allowed.
    #[error("the group id is empty")]
    InvalidGroupId,
    /// The session timeout is outside `group.min.session.timeout.ms` and `group.max.session.timeout.ms`.
    #[error("the session timeout is out of range")]
    InvalidSessionTimeout,
    /// The member or its group does not exist.
    #[error("the member is unknown")]
    UnknownMember,
    /// Another member holds the group instance id.
    #[error("another member joined with the same group instance id")]
    FencedInstance,
    /// The request's generation is not the group's current one.
    #[error("the generation is not current")]
    IllegalGeneration,
    /// The group is rebalancing, so the member must rejoin.
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// The member's protocol type or protocols are incompatible with the group's.
    #[error("the protocol is incompatible with the group")]
    InconsistentProtocol,
    /// The member must rejoin with the id returned in the response (KIP-394).
    #[error("a member id is required")]
    MemberIdRequired,
    /// The group has `group.max.size` members.
    #[error("the group is full")]
    GroupFull,
    /// There is no such group.
    #[error("the group does not exist")]
    GroupNotFound,
    /// The group exists but is not a classic group.
    #[error("the group is not a classic group")]
    NotClassic,
    /// The assignments of a classic group have data that the coordinator cannot compute.
    #[error(
        "the classic group cannot be upgraded, because its assignor adds data to the assignments; switch its members \
         to a standard assignor, or stop them all first"
    )]
    CustomAssignor,
    /// The group has members.
    #[error("the group is not empty")]
    NonEmptyGroup,
    /// The group consumes the topic.
    #[error("the group is subscribed to the topic")]
    SubscribedToTopic,
    /// The metadata of an offset is longer than `offset.metadata.max.bytes`.
    #[error("the offset metadata exceeds offset.metadata.max.bytes")]
    OffsetMetadataTooLarge,
    /// A transaction that is still open wrote a newer offset.
    #[error("the offset is part of an open transaction")]
    UnstableOffset,
    /// The transactional producer was fenced by a newer epoch.
    #[error("the producer was fenced by a newer epoch")]
    ProducerFenced,
    /// The member epoch is fenced. The member must abandon its partitions and rejoin.
    #[error("the member epoch is fenced; the member must abandon its partitions and rejoin")]
    FencedEpoch,
    /// The request's member epoch is not the current one.
    #[error("the member epoch is not current")]
    StaleEpoch,
    /// The static member with this instance id has not left yet.
    #[error("another member holds the group instance id")]
    UnreleasedInstance,
    /// There is no assignor of that name.
    #[error("the assignor is not one of group.consumer.assignors")]
    UnsupportedAssignor,
    /// The subscription regex is invalid or too large.
    #[error("invalid regular expression: {0}")]
    InvalidPattern(PatternError),
    /// The request version is too old for consumer group members.
    #[error("consumer group members must use a newer request version")]
    TooOld,
    /// This node does not coordinate the group.
    #[error("this node does not coordinate the group")]
    NotCoordinator,
    /// The coordinator is loading or overloaded; the client should retry.
    #[error("the coordinator is loading")]
    Loading,
    /// The client has no room in the node's memory for groups.
    #[error(
        "the coordinator's memory for groups is full; delete unused groups, add memory, or raise groups in \
         memory.limits"
    )]
    MemoryExhausted,
    /// The coordinator cannot currently write to its log.
    #[error("the coordinator is not available")]
    NotAvailable,
    /// The record is too large to store, or the shard returned the wrong response type. The client cannot correct this.
    #[error("the request could not be stored")]
    Unexpected,
}

impl From<WriteError> for GroupError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NotLeader | WriteError::Storage => Self::NotCoordinator,
            WriteError::TimedOut => Self::NotAvailable,
            WriteError::ProducerFenced | WriteError::CoordinatorFenced => Self::ProducerFenced,
            WriteError::TooLarge => Self::Unexpected,
        }
    }
}

impl From<CallError> for GroupError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotCoordinator => Self::NotCoordinator,
            CallError::Loading | CallError::Overloaded => Self::Loading,
            CallError::Write(error) => error.into(),
        }
    }
}
