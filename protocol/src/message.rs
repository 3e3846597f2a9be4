//! The protocol's messages, one file per API.
//!
//! Each struct and its attributes define the schema. Fields have Kafka's names in snake case and appear in wire order,
//! and the attributes list the versions that carry them (see `goatq_protocol_derive`). Handlers use one struct for all
//! versions: a field that a version lacks is skipped when encoding and gets its default when decoding. Nested structs
//! have Kafka's names and are in their API's module.

pub mod internal;

use bytes::Bytes;

use crate::ApiKey;
use crate::wire::{DecodeError, EncodeError, Field, Message, Request, VersionRange, Versioned};

/// A type-erased codec for one API, for tools and tests that handle all APIs generically.
#[derive(Debug, Clone, Copy)]
pub struct Codec {
    /// The API.
    pub key: ApiKey,
    /// The versions that can be read and written.
    pub versions: VersionRange,
    /// The first flexible version.
    pub flexible_from: Option<i16>,
    /// The fields of the request.
    pub request: &'static [Field],
    /// The fields of the response.
    pub response: &'static [Field],
    /// Decodes a request body and encodes it again.
    pub recode_request: fn(Bytes, i16) -> Result<Result<Bytes, EncodeError>, DecodeError>,
    /// Decodes a response body and encodes it again.
    pub recode_response: fn(Bytes, i16) -> Result<Result<Bytes, EncodeError>, DecodeError>,
}

impl Codec {
    const fn of<R: Request>() -> Self {
        Self {
            key: R::KEY,
            versions: R::VERSIONS,
            flexible_from: R::FLEXIBLE_FROM,
            request: R::FIELDS,
            response: <R::Response as Message>::FIELDS,
            recode_request: recode::<R>,
            recode_response: recode::<R::Response>,
        }
    }

    /// Returns the codec for an API, if this crate implements its messages.
    pub fn find(key: ApiKey) -> Option<&'static Self> {
        CODECS.binary_search_by_key(&key, |codec| codec.key).ok().and_then(|index| CODECS.get(index))
    }
}

fn recode<M: Versioned>(body: Bytes, version: i16) -> Result<Result<Bytes, EncodeError>, DecodeError> {
    M::from_bytes(body, version).map(|message| message.to_bytes(version))
}

macro_rules! apis {
    ($($module:ident $request:ident $response:ident;)*) => {
        $(
            pub mod $module;
            pub use $module::{$request, $response};
        )*

        /// All known APIs in order of their keys.
        pub const CODECS: &[Codec] = &[$(Codec::of::<$request>(),)*];
    };
}

apis! {
    produce ProduceRequest ProduceResponse;
    fetch FetchRequest FetchResponse;
    list_offsets ListOffsetsRequest ListOffsetsResponse;
    metadata MetadataRequest MetadataResponse;
    offset_commit OffsetCommitRequest OffsetCommitResponse;
    offset_fetch OffsetFetchRequest OffsetFetchResponse;
    find_coordinator FindCoordinatorRequest FindCoordinatorResponse;
    join_group JoinGroupRequest JoinGroupResponse;
    heartbeat HeartbeatRequest HeartbeatResponse;
    leave_group LeaveGroupRequest LeaveGroupResponse;
    sync_group SyncGroupRequest SyncGroupResponse;
    describe_groups DescribeGroupsRequest DescribeGroupsResponse;
    list_groups ListGroupsRequest ListGroupsResponse;
    sasl_handshake SaslHandshakeRequest SaslHandshakeResponse;
    api_versions ApiVersionsRequest ApiVersionsResponse;
    create_topics CreateTopicsRequest CreateTopicsResponse;
    delete_topics DeleteTopicsRequest DeleteTopicsResponse;
    delete_records DeleteRecordsRequest DeleteRecordsResponse;
    init_producer_id InitProducerIdRequest InitProducerIdResponse;
    offset_for_leader_epoch OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse;
    add_partitions_to_txn AddPartitionsToTxnRequest AddPartitionsToTxnResponse;
    add_offsets_to_txn AddOffsetsToTxnRequest AddOffsetsToTxnResponse;
    end_txn EndTxnRequest EndTxnResponse;
    write_txn_markers WriteTxnMarkersRequest WriteTxnMarkersResponse;
    txn_offset_commit TxnOffsetCommitRequest TxnOffsetCommitResponse;
    describe_acls DescribeAclsRequest DescribeAclsResponse;
    create_acls CreateAclsRequest CreateAclsResponse;
    delete_acls DeleteAclsRequest DeleteAclsResponse;
    describe_configs DescribeConfigsRequest DescribeConfigsResponse;
    alter_configs AlterConfigsRequest AlterConfigsResponse;
    alter_replica_log_dirs AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse;
    describe_log_dirs DescribeLogDirsRequest DescribeLogDirsResponse;
    sasl_authenticate SaslAuthenticateRequest SaslAuthenticateResponse;
    create_partitions CreatePartitionsRequest CreatePartitionsResponse;
    create_delegation_token CreateDelegationTokenRequest CreateDelegationTokenResponse;
    renew_delegation_token RenewDelegationTokenRequest RenewDelegationTokenResponse;
    expire_delegation_token ExpireDelegationTokenRequest ExpireDelegationTokenResponse;
    describe_delegation_token DescribeDelegationTokenRequest DescribeDelegationTokenResponse;
    delete_groups DeleteGroupsRequest DeleteGroupsResponse;
    elect_leaders ElectLeadersRequest ElectLeadersResponse;
    incremental_alter_configs IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse;
    alter_partition_reassignments AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse;
    list_partition_reassignments ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse;
    offset_delete OffsetDeleteRequest OffsetDeleteResponse;
    describe_client_quotas DescribeClientQuotasRequest DescribeClientQuotasResponse;
    alter_client_quotas AlterClientQuotasRequest AlterClientQuotasResponse;
    describe_user_scram_credentials DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse;
    alter_user_scram_credentials AlterUserScramCredentialsRequest AlterUserScramCredentialsResponse;
    describe_quorum DescribeQuorumRequest DescribeQuorumResponse;
    update_features UpdateFeaturesRequest UpdateFeaturesResponse;
    describe_cluster DescribeClusterRequest DescribeClusterResponse;
    describe_producers DescribeProducersRequest DescribeProducersResponse;
    unregister_broker UnregisterBrokerRequest UnregisterBrokerResponse;
    describe_transactions DescribeTransactionsRequest DescribeTransactionsResponse;
    list_transactions ListTransactionsRequest ListTransactionsResponse;
    consumer_group_heartbeat ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse;
    consumer_group_describe ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse;
    get_telemetry_subscriptions GetTelemetrySubscriptionsRequest GetTelemetrySubscriptionsResponse;
    push_telemetry PushTelemetryRequest PushTelemetryResponse;
    list_config_resources ListConfigResourcesRequest ListConfigResourcesResponse;
    describe_topic_partitions DescribeTopicPartitionsRequest DescribeTopicPartitionsResponse;
    share_group_heartbeat ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse;
    share_group_describe ShareGroupDescribeRequest ShareGroupDescribeResponse;
    share_fetch ShareFetchRequest ShareFetchResponse;
    share_acknowledge ShareAcknowledgeRequest ShareAcknowledgeResponse;
    add_raft_voter AddRaftVoterRequest AddRaftVoterResponse;
    remove_raft_voter RemoveRaftVoterRequest RemoveRaftVoterResponse;
    initialize_share_group_state InitializeShareGroupStateRequest InitializeShareGroupStateResponse;
    read_share_group_state ReadShareGroupStateRequest ReadShareGroupStateResponse;
    write_share_group_state WriteShareGroupStateRequest WriteShareGroupStateResponse;
    delete_share_group_state DeleteShareGroupStateRequest DeleteShareGroupStateResponse;
    read_share_group_state_summary ReadShareGroupStateSummaryRequest ReadShareGroupStateSummaryResponse;
    streams_group_heartbeat StreamsGroupHeartbeatRequest StreamsGroupHeartbeatResponse;
    streams_group_describe StreamsGroupDescribeRequest StreamsGroupDescribeResponse;
    describe_share_group_offsets DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse;
    alter_share_group_offsets AlterShareGroupOffsetsRequest AlterShareGroupOffsetsResponse;
    delete_share_group_offsets DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsResponse;
    streams_group_topology_description_update
        StreamsGroupTopologyDescriptionUpdateRequest StreamsGroupTopologyDescriptionUpdateResponse;
    unregister_controller UnregisterControllerRequest UnregisterControllerResponse;
}
