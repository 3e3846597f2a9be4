//! Share group requests and responses.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_config::group::MemberTimes;
use goatq_config::group::assignment::AssignmentSettings;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;

use super::heartbeat::HeartbeatResult;
use crate::group::error::GroupError;
use crate::group::state::partitions::Partitions;
use crate::group::state::share::{ShareAssignment, ShareMember, StatePartitions};

/// ShareGroupHeartbeat from a joining or existing member. Absent fields are unchanged.
#[derive(Debug, Clone)]
pub struct ShareHeartbeat {
    pub group: ByteString,
    pub member: ByteString,
    /// 0 to join.
    pub epoch: i32,
    pub rack: Option<ByteString>,
    pub client_id: ByteString,
    pub client_host: ByteString,
    pub topics: Option<Vec<ByteString>>,
    /// The group's session timeout and heartbeat interval.
    pub timeouts: MemberTimes,
    pub assignment: AssignmentSettings,
    /// The current metadata image.
    pub image: Arc<MetadataImage>,
}

/// The result of a share group heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareHeartbeatResult {
    pub result: HeartbeatResult,
    /// Partitions that must be initialized before they can be assigned.
    pub missing: UninitializedPartitions,
}

/// Subscribed partitions that the share coordinator has not initialized.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UninitializedPartitions {
    /// The group epoch to initialize them with.
    pub epoch: i32,
    pub partitions: Partitions,
    /// Topics whose old state must be deleted first.
    pub stale: BTreeSet<Uuid>,
    /// Topics of which the group already has other partitions.
    pub known: BTreeSet<Uuid>,
}

/// A request about one share group.
#[derive(Debug, Clone)]
pub enum ShareGroupRequest {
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
pub enum ShareGroupResponse {
    Heartbeat(ShareHeartbeatResult),
    Described(ShareGroupDescription),
    /// The response to [`ShareGroupRequest::DeleteState`].
    PartitionsToDelete(Partitions),
    /// The response to [`ShareGroupRequest::ResetOffsets`].
    Epoch(i32),
    Done,
}

/// The result of a share group request.
pub type ShareGroupResult = Result<ShareGroupResponse, GroupError>;

/// A member as ShareGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareMemberDescription {
    pub id: ByteString,
    pub metadata: Arc<ShareMember>,
    pub assignment: ShareAssignment,
}

/// A group as ShareGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub members: Vec<ShareMemberDescription>,
    pub states: StatePartitions,
}
