//! Share group requests and responses.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;

use super::{Share, Sharer, States};
use crate::config::group::MemberTimes;
use crate::coordinator::group::consumer::Partitions;
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::request::Heard;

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
    pub(crate) times: MemberTimes,
    /// The current metadata image.
    pub(crate) image: Arc<MetadataImage>,
}

/// The result of a share group heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareHeard {
    pub(crate) heard: Heard,
    /// Partitions that must be initialized before they can be assigned.
    pub(crate) missing: Missing,
}

/// Subscribed partitions that the share coordinator has not initialized.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Missing {
    /// The group epoch to initialize them with.
    pub(crate) epoch: i32,
    pub(crate) partitions: Partitions,
    /// Topics whose old state must be deleted first.
    pub(crate) stale: BTreeSet<Uuid>,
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
    Begun {
        group: ByteString,
        partitions: Partitions,
        image: Arc<MetadataImage>,
    },
    /// Starts an offset reset for an empty group. Returns the new epoch.
    Restart(ByteString),
    /// Fails as [`Self::Restart`] would, but neither creates nor changes the group.
    ValidateRestart(ByteString),
    /// Starts deleting an empty group's state for some or all topics. Returns the partitions to delete from the share
    /// coordinator.
    GiveUp {
        group: ByteString,
        topics: Option<Vec<Uuid>>,
    },
    /// Records that the share coordinator has deleted these topics' state.
    Forgotten {
        group: ByteString,
        topics: Vec<Uuid>,
    },
}

/// The response to a [`ShareGroupRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ShareGroupResponse {
    Heard(ShareHeard),
    Described(DescribedShares),
    /// The response to [`ShareGroupRequest::GiveUp`].
    GivenUp(Partitions),
    /// The response to [`ShareGroupRequest::Restart`].
    Epoch(i32),
    Done,
}

/// The result of a share group request.
pub(crate) type ShareGroupAnswer = Result<ShareGroupResponse, GroupError>;

/// A member as ShareGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedSharer {
    pub(crate) id: ByteString,
    pub(crate) about: Arc<Sharer>,
    pub(crate) share: Share,
}

/// A group as ShareGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedShares {
    pub(crate) state: &'static str,
    pub(crate) epoch: i32,
    pub(crate) members: Vec<DescribedSharer>,
    pub(crate) states: States,
}
