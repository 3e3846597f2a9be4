//! Streams group requests and responses.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_config::group::streams::StreamsSettings;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::streams_group_describe::DescribedGroup;
use goatq_protocol::message::streams_group_heartbeat::{Status, TopicInfo};
use goatq_protocol::message::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
};

use crate::group::error::GroupError;

/// A heartbeat that has passed the stateless checks.
#[derive(Debug, Clone)]
pub struct StreamsHeartbeat {
    pub request: StreamsGroupHeartbeatRequest,
    pub version: i16,
    pub client_id: ByteString,
    pub client_host: ByteString,
    pub settings: StreamsSettings,
    pub image: Arc<MetadataImage>,
}

/// A request about one streams group.
#[derive(Debug, Clone)]
pub enum StreamsRequest {
    Heartbeat(Box<StreamsHeartbeat>),
    Describe { group: ByteString, with_description: bool, image: Arc<MetadataImage> },
    UpdateDescription(StreamsGroupTopologyDescriptionUpdateRequest),
}

/// The response to the [`StreamsRequest`] variant of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamsResponse {
    /// The caller creates `missing_topics` with the member's permissions.
    Heartbeat {
        response: Box<StreamsGroupHeartbeatResponse>,
        missing_topics: Vec<TopicInfo>,
    },
    Describe(Box<DescribedGroup>),
    UpdateDescription,
}

/// Why a streams group request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StreamsError {
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error("Group {0:.255} is not a streams group. Stop its members or choose another application.id.")]
    OtherGroupType(ByteString),
    #[error("{0}")]
    InvalidRequest(String),
    #[error("{0}")]
    InvalidTopology(String),
}

pub type StreamsResult = Result<StreamsResponse, StreamsError>;

/// The conditions that a heartbeat response reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl StatusCode {
    pub(in crate::group) fn with_detail(self, detail: impl Into<ByteString>) -> Status {
        Status { status_code: self as i8, status_detail: detail.into() }
    }
}

/// Lists the first few items for a message, and counts the others.
pub fn summarize(items: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let mut items = items.into_iter();
    let shown: Vec<String> = items.by_ref().take(5).map(|item| format!("{item:.600}")).collect();
    match items.count() {
        0 => shown.join(", "),
        others => format!("{} and {others} more", shown.join(", ")),
    }
}
