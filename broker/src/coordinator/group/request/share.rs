//! Share group requests and responses.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::heartbeat::HeartbeatResult;
use crate::config::group::MemberTimes;
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::state::partitions::Partitions;
use crate::coordinator::group::state::share::{ShareAssignment, ShareMember, StatePartitions};

/// ShareGroupHeartbeat from a joining or existing member. Absent fields are unchanged.
#[derive(Debug, Clone)]
pub(crate) struct ShareHeartbeat {
    pub(crate) group: ByteString,
    pub(crate) member: ByteString,
    /// 0 to join.
    pub(crate) epoch: i32,
    pub(crate) rack: Option<ByteString>,
    pub(crate) client_id: ByteString,
    pub(crate) client_host: ByteString,
    pub(crate) topics: Option<Vec<ByteString>>,
    /// The group's session timeout and heartbeat interval.
    pub(crate) timeouts: MemberTimes,
    /// The current metadata image.
    pub(crate) image: Arc<MetadataImage>,
}

/// The result of a share group heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareHeartbeatResult {
    pub(crate) result: HeartbeatResult,
    /// Partitions that must be initialized before they can be assigned.
    pub(crate) missing: UninitializedPartitions,
}

/// Subscribed partitions that the share coordinator has not initialized.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct UninitializedPartitions {
    /// The group epoch to initialize them with.
    pub(crate) epoch: i32,
    pub(crate) partitions: Partitions,
    /// Topics whose old state must be deleted first.
    pub(crate) stale: BTreeSet<Uuid>,
    /// Topics of which the group already has other partitions.
    pub(crate) known: BTreeSet<Uuid>,
}

/// A request about one share group.
#[derive(Debug, Clone)]
pub(crate) enum ShareGroupRequest {
    Heartbeat(ShareHeartbeat),
    Leave {
        group: ByteString,
        member: ByteString,
    },
    Describe(ByteString),
    /// Records that the share coordinator has initialized these partitions.
    Initialized {
        group: ByteString,
        partitions: Partitions,
        image: Arc<MetadataImage>,
    },
    /// Starts an offset reset for an empty group. Returns the new epoch.
    ResetOffsets(ByteString),
    /// Fails as [`Self::ResetOffsets`] would, but neither creates nor changes the group.
    ValidateRestart(ByteString),
    /// Starts deleting an empty group's state for some or all topics. Returns the partitions to delete from the share
    /// coordinator.
    DeleteState {
        group: ByteString,
        topics: Option<Vec<Uuid>>,
    },
    /// Records that the share coordinator has deleted these topics' state.
    StateDeleted {
        group: ByteString,
        topics: Vec<Uuid>,
    },
}

/// The response to a [`ShareGroupRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ShareGroupResponse {
    Heartbeat(ShareHeartbeatResult),
    Described(ShareGroupDescription),
    /// The response to [`ShareGroupRequest::DeleteState`].
    PartitionsToDelete(Partitions),
    /// The response to [`ShareGroupRequest::ResetOffsets`].
    Epoch(i32),
    Done,
}

/// The result of a share group request.
pub(crate) type ShareGroupResult = Result<ShareGroupResponse, GroupError>;

/// A member as ShareGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareMemberDescription {
    pub(crate) id: ByteString,
    pub(crate) metadata: Arc<ShareMember>,
    pub(crate) assignment: ShareAssignment,
}

/// A group as ShareGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareGroupDescription {
    pub(crate) state: &'static str,
    pub(crate) epoch: i32,
    pub(crate) members: Vec<ShareMemberDescription>,
    pub(crate) states: StatePartitions,
}
