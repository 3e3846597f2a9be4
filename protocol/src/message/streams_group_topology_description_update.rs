//! StreamsGroupTopologyDescriptionUpdate (key 93): a member sends its processor graph for display (KIP-1331).

use bytestring::ByteString;

use crate::wire::Message;

/// Stores the description of a group's topology.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = StreamsGroupTopologyDescriptionUpdate, versions = "0", flexible = "0+")]
pub struct StreamsGroupTopologyDescriptionUpdateRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// Id of the member.
    pub member_id: ByteString,
    /// Epoch of the described topology.
    pub topology_epoch: i32,
    /// The description.
    pub topology_description: TopologyDescription,
}

/// An application's processor graph.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct TopologyDescription {
    /// The subtopologies.
    pub subtopologies: Vec<TopologyDescriptionSubtopology>,
    /// The global state stores.
    pub global_stores: Vec<TopologyDescriptionGlobalStore>,
}

/// One of [`TopologyDescription::subtopologies`].
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct TopologyDescriptionSubtopology {
    /// Id of the subtopology.
    pub subtopology_id: ByteString,
    /// Its nodes.
    pub nodes: Vec<TopologyDescriptionNode>,
}

/// A node of the graph.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct TopologyDescriptionNode {
    /// Name of the node.
    pub name: ByteString,
    /// 1 source, 2 processor, 3 sink.
    pub node_type: i8,
    /// The topics that a source reads.
    pub source_topics: Vec<ByteString>,
    /// The topic that a sink writes, or null if it depends on the record.
    pub sink_topic: Option<ByteString>,
    /// The state stores of a processor.
    pub stores: Vec<ByteString>,
    /// Names of the nodes that receive its output.
    pub successors: Vec<ByteString>,
}

/// One of [`TopologyDescription::global_stores`].
#[derive(Debug, Clone, PartialEq, Eq, Message)]
pub struct TopologyDescriptionGlobalStore {
    /// The node that reads the store's topic.
    pub source: TopologyDescriptionNode,
    /// The node that updates the store.
    pub processor: TopologyDescriptionNode,
}

/// The result of the update.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = StreamsGroupTopologyDescriptionUpdate, versions = "0", flexible = "0+")]
pub struct StreamsGroupTopologyDescriptionUpdateResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
