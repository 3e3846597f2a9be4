//! Every version of every message round-trips through both our codec and the `kafka-protocol` crate.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use goatq_protocol::ApiKey;
use goatq_protocol::message::internal::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, EndTxnMarker, GroupMetadataKey, GroupMetadataValue,
    LeaderChangeMessage, OffsetCommitKey, OffsetCommitValue, ShareGroupCurrentMemberAssignmentValue,
    ShareGroupMemberMetadataValue, ShareGroupMetadataValue, ShareGroupStatePartitionMetadataValue, ShareSnapshotValue,
    ShareStateKey, ShareUpdateValue, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupKey, StreamsGroupMemberKey,
    StreamsGroupMemberMetadataValue, StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyValue, TransactionLogKey, TransactionLogValue,
    decode_lenient, decode_versioned, encode_versioned,
};
use goatq_protocol::wire::{DecodeError, Versioned};
use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, Message};

use crate::sample::{Half, Sample, for_each, recode};

const SEEDS: u64 = 12;

/// Decodes and encodes with the other implementation; `None` when it lacks the version.
#[expect(clippy::too_many_lines, reason = "a line for each API")]
fn oracle(key: ApiKey, half: Half, version: i16, bytes: &[u8]) -> Option<Vec<u8>> {
    macro_rules! table {
        ($($key:ident $request:ident $response:ident;)*) => {
            match (key, half) {
                $(
                    (ApiKey::$key, Half::Request) => round_trip::<theirs::$request>(version, bytes),
                    (ApiKey::$key, Half::Response) => round_trip::<theirs::$response>(version, bytes),
                )*
                _ => panic!("{key} is missing in this table"),
            }
        };
    }
    table! {
        Produce ProduceRequest ProduceResponse;
        Fetch FetchRequest FetchResponse;
        ListOffsets ListOffsetsRequest ListOffsetsResponse;
        Metadata MetadataRequest MetadataResponse;
        OffsetCommit OffsetCommitRequest OffsetCommitResponse;
        OffsetFetch OffsetFetchRequest OffsetFetchResponse;
        FindCoordinator FindCoordinatorRequest FindCoordinatorResponse;
        JoinGroup JoinGroupRequest JoinGroupResponse;
        Heartbeat HeartbeatRequest HeartbeatResponse;
        LeaveGroup LeaveGroupRequest LeaveGroupResponse;
        SyncGroup SyncGroupRequest SyncGroupResponse;
        DescribeGroups DescribeGroupsRequest DescribeGroupsResponse;
        ListGroups ListGroupsRequest ListGroupsResponse;
        SaslHandshake SaslHandshakeRequest SaslHandshakeResponse;
        ApiVersions ApiVersionsRequest ApiVersionsResponse;
        CreateTopics CreateTopicsRequest CreateTopicsResponse;
        DeleteTopics DeleteTopicsRequest DeleteTopicsResponse;
        DeleteRecords DeleteRecordsRequest DeleteRecordsResponse;
        InitProducerId InitProducerIdRequest InitProducerIdResponse;
        OffsetForLeaderEpoch OffsetForLeaderEpochRequest OffsetForLeaderEpochResponse;
        AddPartitionsToTxn AddPartitionsToTxnRequest AddPartitionsToTxnResponse;
        AddOffsetsToTxn AddOffsetsToTxnRequest AddOffsetsToTxnResponse;
        EndTxn EndTxnRequest EndTxnResponse;
        WriteTxnMarkers WriteTxnMarkersRequest WriteTxnMarkersResponse;
        TxnOffsetCommit TxnOffsetCommitRequest TxnOffsetCommitResponse;
        DescribeAcls DescribeAclsRequest DescribeAclsResponse;
        CreateAcls CreateAclsRequest CreateAclsResponse;
        DeleteAcls DeleteAclsRequest DeleteAclsResponse;
        DescribeConfigs DescribeConfigsRequest DescribeConfigsResponse;
        AlterConfigs AlterConfigsRequest AlterConfigsResponse;
        AlterReplicaLogDirs AlterReplicaLogDirsRequest AlterReplicaLogDirsResponse;
        DescribeLogDirs DescribeLogDirsRequest DescribeLogDirsResponse;
        SaslAuthenticate SaslAuthenticateRequest SaslAuthenticateResponse;
        CreatePartitions CreatePartitionsRequest CreatePartitionsResponse;
        CreateDelegationToken CreateDelegationTokenRequest CreateDelegationTokenResponse;
        RenewDelegationToken RenewDelegationTokenRequest RenewDelegationTokenResponse;
        ExpireDelegationToken ExpireDelegationTokenRequest ExpireDelegationTokenResponse;
        DescribeDelegationToken DescribeDelegationTokenRequest DescribeDelegationTokenResponse;
        DeleteGroups DeleteGroupsRequest DeleteGroupsResponse;
        ElectLeaders ElectLeadersRequest ElectLeadersResponse;
        IncrementalAlterConfigs IncrementalAlterConfigsRequest IncrementalAlterConfigsResponse;
        AlterPartitionReassignments AlterPartitionReassignmentsRequest AlterPartitionReassignmentsResponse;
        ListPartitionReassignments ListPartitionReassignmentsRequest ListPartitionReassignmentsResponse;
        OffsetDelete OffsetDeleteRequest OffsetDeleteResponse;
        DescribeClientQuotas DescribeClientQuotasRequest DescribeClientQuotasResponse;
        AlterClientQuotas AlterClientQuotasRequest AlterClientQuotasResponse;
        DescribeUserScramCredentials DescribeUserScramCredentialsRequest DescribeUserScramCredentialsResponse;
        AlterUserScramCredentials AlterUserScramCredentialsRequest AlterUserScramCredentialsResponse;
        DescribeQuorum DescribeQuorumRequest DescribeQuorumResponse;
        UpdateFeatures UpdateFeaturesRequest UpdateFeaturesResponse;
        DescribeCluster DescribeClusterRequest DescribeClusterResponse;
        DescribeProducers DescribeProducersRequest DescribeProducersResponse;
        UnregisterBroker UnregisterBrokerRequest UnregisterBrokerResponse;
        DescribeTransactions DescribeTransactionsRequest DescribeTransactionsResponse;
        ListTransactions ListTransactionsRequest ListTransactionsResponse;
        ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest ConsumerGroupHeartbeatResponse;
        ConsumerGroupDescribe ConsumerGroupDescribeRequest ConsumerGroupDescribeResponse;
        GetTelemetrySubscriptions GetTelemetrySubscriptionsRequest GetTelemetrySubscriptionsResponse;
        PushTelemetry PushTelemetryRequest PushTelemetryResponse;
        ListConfigResources ListConfigResourcesRequest ListConfigResourcesResponse;
        DescribeTopicPartitions DescribeTopicPartitionsRequest DescribeTopicPartitionsResponse;
        ShareGroupHeartbeat ShareGroupHeartbeatRequest ShareGroupHeartbeatResponse;
        ShareGroupDescribe ShareGroupDescribeRequest ShareGroupDescribeResponse;
        ShareFetch ShareFetchRequest ShareFetchResponse;
        ShareAcknowledge ShareAcknowledgeRequest ShareAcknowledgeResponse;
        AddRaftVoter AddRaftVoterRequest AddRaftVoterResponse;
        RemoveRaftVoter RemoveRaftVoterRequest RemoveRaftVoterResponse;
        InitializeShareGroupState InitializeShareGroupStateRequest InitializeShareGroupStateResponse;
        ReadShareGroupState ReadShareGroupStateRequest ReadShareGroupStateResponse;
        WriteShareGroupState WriteShareGroupStateRequest WriteShareGroupStateResponse;
        DeleteShareGroupState DeleteShareGroupStateRequest DeleteShareGroupStateResponse;
        ReadShareGroupStateSummary ReadShareGroupStateSummaryRequest ReadShareGroupStateSummaryResponse;
        DescribeShareGroupOffsets DescribeShareGroupOffsetsRequest DescribeShareGroupOffsetsResponse;
        AlterShareGroupOffsets AlterShareGroupOffsetsRequest AlterShareGroupOffsetsResponse;
        DeleteShareGroupOffsets DeleteShareGroupOffsetsRequest DeleteShareGroupOffsetsResponse;
        StreamsGroupHeartbeat StreamsGroupHeartbeatRequest StreamsGroupHeartbeatResponse;
        StreamsGroupDescribe StreamsGroupDescribeRequest StreamsGroupDescribeResponse;
        StreamsGroupTopologyDescriptionUpdate StreamsGroupTopologyDescriptionUpdateRequest StreamsGroupTopologyDescriptionUpdateResponse;
        UnregisterController UnregisterControllerRequest UnregisterControllerResponse;
    }
}

fn round_trip<M: Message + Encodable + Decodable>(version: i16, bytes: &[u8]) -> Option<Vec<u8>> {
    if version < M::VERSIONS.min || version > M::VERSIONS.max {
        return None;
    }
    let mut input = Bytes::copy_from_slice(bytes);
    let message = M::decode(&mut input, version).expect("the oracle decodes the sample");
    assert!(input.is_empty(), "the oracle left {} bytes", input.len());
    let mut output = BytesMut::new();
    message.encode(&mut output, version).expect("the oracle encodes the sample");
    Some(output.to_vec())
}

#[test]
fn every_version_round_trips() {
    for seed in 0..SEEDS {
        for_each(seed, |codec, half, version, sample| {
            assert_eq!(recode(codec, half, version, &sample.bytes), sample.bytes, "{} {half:?} {version}", codec.key);
        });
    }
}

#[test]
fn every_version_matches_the_oracle() {
    let mut unsupported = BTreeSet::new();
    for seed in 0..SEEDS {
        for_each(seed, |codec, half, version, sample| match oracle(codec.key, half, version, &sample.bytes) {
            Some(bytes) => assert_eq!(bytes, sample.bytes, "{} {half:?} {version}", codec.key),
            None => {
                unsupported.insert((codec.key.name(), version));
            }
        });
    }
    // The crate lacks this version. It was checked with Kafka's own classes: see testdata/kafka-4.4.txt.
    let expected = [("InitProducerId", 6)];
    assert_eq!(unsupported.into_iter().collect::<Vec<_>>(), expected);
}

fn internal<M: Versioned>() {
    for version in M::VERSIONS.iter() {
        for seed in 0..SEEDS {
            let sample = Sample::of_fields(M::FIELDS, M::is_flexible(version), version, seed);
            let mut bytes = version.to_be_bytes().to_vec();
            bytes.extend(sample.bytes);
            let (found, message) = decode_versioned::<M>(bytes.clone().into()).expect("a valid sample");
            assert_eq!(found, version);
            assert_eq!(encode_versioned(&message, version).expect("encodes"), bytes);
        }
    }
}

#[test]
fn internal_topic_records_round_trip() {
    internal::<OffsetCommitKey>();
    internal::<OffsetCommitValue>();
    internal::<TransactionLogKey>();
    internal::<TransactionLogValue>();
    internal::<ShareGroupCurrentMemberAssignmentValue>();
    internal::<ShareGroupMemberMetadataValue>();
    internal::<ShareGroupMetadataValue>();
    internal::<ShareGroupStatePartitionMetadataValue>();
    internal::<ShareSnapshotValue>();
    internal::<ShareStateKey>();
    internal::<ShareUpdateValue>();
    internal::<StreamsGroupCurrentMemberAssignmentValue>();
    internal::<StreamsGroupKey>();
    internal::<StreamsGroupMemberKey>();
    internal::<StreamsGroupMemberMetadataValue>();
    internal::<StreamsGroupMetadataValue>();
    internal::<StreamsGroupTargetAssignmentMemberValue>();
    internal::<StreamsGroupTargetAssignmentMetadataValue>();
    internal::<StreamsGroupTopologyValue>();
    internal::<GroupMetadataKey>();
    internal::<GroupMetadataValue>();
    internal::<ConsumerProtocolSubscription>();
    internal::<ConsumerProtocolAssignment>();
    internal::<EndTxnMarker>();
    internal::<LeaderChangeMessage>();
}

#[test]
fn future_subscription_decodes_as_the_latest_known_version() {
    let known = ConsumerProtocolSubscription { topics: vec!["a".into()], generation_id: 7, ..Default::default() };
    let newest = ConsumerProtocolSubscription::VERSIONS.max;
    let mut bytes = (newest + 5).to_be_bytes().to_vec();
    bytes.extend(known.to_bytes(newest).expect("encodes"));
    bytes.extend(b"fields of the future");
    let bytes = Bytes::from(bytes);
    assert_eq!(decode_lenient(bytes.clone()), Ok((newest + 5, known)));
    let strict = decode_versioned::<ConsumerProtocolSubscription>(bytes);
    assert_eq!(strict, Err(DecodeError::UnsupportedVersion(newest + 5)));
}
