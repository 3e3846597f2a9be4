//! What is asked of share groups and what is answered.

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

/// ShareGroupHeartbeat of a member that stays. What is absent is as it was.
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
    /// What the group is configured with.
    pub(crate) times: MemberTimes,
    /// The topics that there are.
    pub(crate) image: Arc<MetadataImage>,
}

/// What a member is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareHeard {
    pub(crate) heard: Heard,
    /// What the share coordinator has to begin with before members are told of more.
    pub(crate) missing: Missing,
}

/// Partitions that somebody subscribes to and the share coordinator has not begun with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Missing {
    /// The group's epoch, under which it is to begin.
    pub(crate) epoch: i32,
    pub(crate) partitions: Partitions,
    /// Topics among them whose old states have to be forgotten first.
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
    /// The share coordinator has begun with these.
    Begun {
        group: ByteString,
        partitions: Partitions,
        image: Arc<MetadataImage>,
    },
    /// A group without members is to begin elsewhere: the epoch under which.
    Restart(ByteString),
    /// Fails as [`Self::Restart`] would, but neither creates nor changes the group.
    ValidateRestart(ByteString),
    /// A group without members gives up topics, or all of them: what the share coordinator has to forget.
    GiveUp {
        group: ByteString,
        topics: Option<Vec<Uuid>>,
    },
    /// It has forgotten these.
    Forgotten {
        group: ByteString,
        topics: Vec<Uuid>,
    },
}

/// The answer to a [`ShareGroupRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ShareGroupResponse {
    Heard(ShareHeard),
    Described(DescribedShares),
    /// To [`ShareGroupRequest::GiveUp`].
    GivenUp(Partitions),
    /// To [`ShareGroupRequest::Restart`].
    Epoch(i32),
    Done,
}

/// Either, or why not.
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
