//! Authentication and authorization, against a real process.
//!
//! To check a Kafka broker against the same table, set `GOATQ_ORACLE` to the address of its SASL_PLAINTEXT listener. It
//! needs a topic `goats` and a user `eve` with the password `secret` and no permissions.

mod admin;
mod admin_log;
mod audit;
pub(crate) mod files;
mod forwarding;
mod guardrails;
pub(crate) mod nodes;
mod on_behalf;
mod quotas;
mod sasl;
mod sessions;
mod tls;

use std::fmt::{Debug, Write};
use std::net::SocketAddr;

use goatq_integration::cluster::{create_topic, send_request};
use goatq_integration::node::{Node, free_port};
use goatq_integration::peer::Peer;
use goatq_protocol::ErrorCode::{self, *};
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::*;
use goatq_protocol::wire::Request;

const USERS: &str = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_eve=\"secret\" user_ada=\"secret\" user_a=\"b\"; \
                     org.apache.kafka.common.security.scram.ScramLoginModule required username=\"root\" password=\"secret\";";

/// Starts a node with a SASL listener, and a plaintext listener whose clients are super users.
fn start() -> (Node, SocketAddr) {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
    let node = Node::start_with_listener(
        Some(&format!("SASL_PLAINTEXT://{address}")),
        &[
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            USERS,
            "connection.failed.authentication.delay.ms=1",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS;User:root",
        ],
    );
    let node = node.unwrap();
    create_topic(&node, "goats", 1, 1).unwrap();
    (node, address)
}

/// Sends SaslHandshake and the first SaslAuthenticate. Returns both error codes; the second is absent if the broker
/// closed the connection.
fn log_in(peer: &mut Peer, mechanism: &str, token: &str) -> (ErrorCode, Option<ErrorCode>) {
    let response = peer.request(&SaslHandshakeRequest { mechanism: mechanism.into() }, 1).unwrap().unwrap();
    let auth_bytes = token.as_bytes().to_vec().into();
    let authenticated = peer.request(&SaslAuthenticateRequest { auth_bytes }, 2).unwrap();
    let code = |code| ErrorCode::from_code(code).unwrap();
    (code(response.error_code), authenticated.map(|response| code(response.error_code)))
}

pub(crate) fn logged_in(address: SocketAddr, user: &str) -> Peer {
    let mut peer = Peer::connect(address).unwrap();
    assert_eq!(log_in(&mut peer, "PLAIN", &format!("\0{user}\0secret")), (None, Some(None)));
    peer
}

#[test]
fn unauthenticated_clients_get_no_response() {
    let (node, address) = start();
    let mut peer = Peer::connect(address).unwrap();
    assert!(peer.request(&ApiVersionsRequest::default(), 0).unwrap().is_some());
    assert!(peer.request(&MetadataRequest::default(), 12).unwrap().is_none(), "it is closed");
    let cases = [
        ("PLAIN", "\0eve\0Secret", (None, Some(SaslAuthenticationFailed))),
        ("PLAIN", "\0adam\0secret", (None, Some(SaslAuthenticationFailed))),
        ("PLAIN", "ada\0eve\0secret", (None, Some(SaslAuthenticationFailed))),
        ("SCRAM-SHA-256", "n,,n=nobody,r=1", (None, Some(None))),
        ("SCRAM-SHA-256", "nonsense", (None, Some(SaslAuthenticationFailed))),
        ("GSSAPI", "x", (UnsupportedSaslMechanism, Option::None)),
    ];
    for (mechanism, token, expected) in cases {
        let mut peer = Peer::connect(address).unwrap();
        assert_eq!(log_in(&mut peer, mechanism, token), expected, "{mechanism} {token:?}");
        assert!(peer.request(&MetadataRequest::default(), 12).unwrap().is_none(), "{mechanism} {token:?}");
    }
    let mut eve = logged_in(address, "eve");
    assert!(eve.request(&MetadataRequest::default(), 12).unwrap().is_some());
    let again = eve.request(&SaslHandshakeRequest { mechanism: "PLAIN".into() }, 1).unwrap().unwrap();
    assert_eq!(again.error_code, IllegalSaslState.code());
    assert!(node.get("/metrics").unwrap().contains("failed_authentication_total{listener=\"SASL_PLAINTEXT\"} 5"));
}

/// Checks that the response contains the expected error and no other. Appends a mismatch to `failures`.
fn check<R: Request>(peer: &mut Peer, request: &R, version: i16, expected: ErrorCode, failures: &mut String)
where
    R::Response: Debug,
{
    let response = match peer.request(request, version) {
        Ok(Some(response)) => format!("{response:?}"),
        other => {
            // The connection is unusable, so reconnect.
            *peer = logged_in(peer.stream().peer_addr().unwrap(), "eve");
            other.map_or_else(|error| error.to_string(), |_| "closed".to_owned())
        }
    };
    let codes =
        response.split("error_code: ").skip(1).map(|rest| rest.split(|c: char| c != '-' && !c.is_ascii_digit()).next());
    let codes: Vec<_> = codes.flatten().filter(|code| *code != "0").collect();
    if codes.is_empty() || codes.iter().any(|code| *code != expected.code().to_string()) {
        writeln!(failures, "{} {version}: expected {} in {response}", R::KEY, expected.name()).unwrap();
    }
}

macro_rules! denied {
    ($peer:expr, $failures:expr; $($code:ident $version:literal $request:ident { $($field:ident: $value:expr),* };)*) => {
        $(check($peer, &$request { $($field: $value,)* ..Default::default() }, $version, $code, $failures);)*
    };
}

/// Builds a request's topic list with the test topic and one partition.
macro_rules! goats {
    ($($topic:ident)::+, $name:ident, $partitions:ident) => {
        vec![$($topic)::+ { $name: "goats".into(), $partitions: vec![Default::default()], ..Default::default() }]
    };
}

#[test]
#[expect(clippy::too_many_lines, clippy::needless_update, reason = "one table of all APIs")]
fn every_api_denies_unauthorized_requests_like_kafka() {
    let own = std::env::var("GOATQ_ORACLE").is_err().then(start);
    let address = own.as_ref().map_or_else(|| std::env::var("GOATQ_ORACLE").unwrap().parse().unwrap(), |own| own.1);
    let (mut eve, mut failures) = (logged_in(address, "eve"), String::new());
    let topic = || Some(vec![metadata::MetadataRequestTopic { name: Some("goats".into()), ..Default::default() }]);
    denied! { &mut eve, &mut failures;
        TopicAuthorizationFailed 9 ProduceRequest { acks: 1, topic_data: goats!(produce::TopicProduceData, name, partition_data) };
        TopicAuthorizationFailed 12 FetchRequest { replica_id: -1, session_epoch: -1, topics: goats!(fetch::FetchTopic, topic, partitions) };
        TopicAuthorizationFailed 7 ListOffsetsRequest { replica_id: -1, topics: goats!(list_offsets::ListOffsetsTopic, name, partitions) };
        TopicAuthorizationFailed 12 MetadataRequest { topics: topic() };
        GroupAuthorizationFailed 8 OffsetCommitRequest { group_id: "g".into(),
            topics: goats!(offset_commit::OffsetCommitRequestTopic, name, partitions) };
        GroupAuthorizationFailed 7 OffsetFetchRequest { group_id: "g".into() };
        GroupAuthorizationFailed 4 FindCoordinatorRequest { coordinator_keys: vec!["g".into()] };
        TransactionalIdAuthorizationFailed 4 FindCoordinatorRequest { key_type: 1, coordinator_keys: vec!["t".into()] };
        GroupAuthorizationFailed 9 JoinGroupRequest { group_id: "g".into(), session_timeout_ms: 10_000, protocol_type: "consumer".into() };
        GroupAuthorizationFailed 4 HeartbeatRequest { group_id: "g".into() };
        GroupAuthorizationFailed 5 LeaveGroupRequest { group_id: "g".into() };
        GroupAuthorizationFailed 4 SyncGroupRequest { group_id: "g".into() };
        GroupAuthorizationFailed 5 DescribeGroupsRequest { groups: vec!["g".into()] };
        TopicAuthorizationFailed 7 CreateTopicsRequest { topics: vec![create_topics::CreatableTopic {
            name: "sheep".into(), num_partitions: 1, replication_factor: 1, ..Default::default() }] };
        TopicAuthorizationFailed 5 DeleteTopicsRequest { topic_names: vec!["goats".into()], timeout_ms: 5_000 };
        TopicAuthorizationFailed 2 DeleteRecordsRequest { topics: goats!(delete_records::DeleteRecordsTopic, name, partitions) };
        ClusterAuthorizationFailed 4 InitProducerIdRequest { transaction_timeout_ms: 1_000 };
        TransactionalIdAuthorizationFailed 4 InitProducerIdRequest { transactional_id: Some("t".into()), transaction_timeout_ms: 1_000 };
        TopicAuthorizationFailed 4 OffsetForLeaderEpochRequest { replica_id: -2,
            topics: goats!(offset_for_leader_epoch::OffsetForLeaderTopic, topic, partitions) };
        TransactionalIdAuthorizationFailed 3 AddPartitionsToTxnRequest { v3_and_below_transactional_id: "t".into(),
            v3_and_below_topics: goats!(add_partitions_to_txn::AddPartitionsToTxnTopic, name, partitions) };
        TransactionalIdAuthorizationFailed 3 AddOffsetsToTxnRequest { transactional_id: "t".into(), group_id: "g".into() };
        TransactionalIdAuthorizationFailed 3 EndTxnRequest { transactional_id: "t".into() };
        TransactionalIdAuthorizationFailed 3 TxnOffsetCommitRequest { transactional_id: "t".into(), group_id: "g".into(),
            topics: goats!(txn_offset_commit::TxnOffsetCommitRequestTopic, name, partitions) };
        ClusterAuthorizationFailed 3 DescribeAclsRequest { resource_type_filter: 1, operation: 1, permission_type: 1 };
        ClusterAuthorizationFailed 3 CreateAclsRequest { creations: vec![acl("User:eve", 3, 3)] };
        ClusterAuthorizationFailed 3 DeleteAclsRequest { filters: vec![delete_acls::DeleteAclsFilter {
            resource_type_filter: 1, pattern_type_filter: 1, operation: 1, permission_type: 1, ..Default::default() }] };
        TopicAuthorizationFailed 4 DescribeConfigsRequest { resources: vec![describe_configs::DescribeConfigsResource {
            resource_type: 2, resource_name: "goats".into(), ..Default::default() }] };
        ClusterAuthorizationFailed 4 DescribeConfigsRequest { resources: vec![describe_configs::DescribeConfigsResource {
            resource_type: 4, resource_name: "1".into(), ..Default::default() }] };
        TopicAuthorizationFailed 1 IncrementalAlterConfigsRequest { resources: vec![incremental_alter_configs::AlterConfigsResource {
            resource_type: 2, resource_name: "goats".into(), ..Default::default() }] };
        ClusterAuthorizationFailed 4 DescribeLogDirsRequest { topics: Option::None };
        TopicAuthorizationFailed 3 CreatePartitionsRequest { topics: vec![create_partitions::CreatePartitionsTopic {
            name: "goats".into(), count: 2, ..Default::default() }], timeout_ms: 1_000 };
        GroupAuthorizationFailed 2 DeleteGroupsRequest { groups_names: vec!["g".into()] };
        ClusterAuthorizationFailed 2 ElectLeadersRequest { timeout_ms: 1_000 };
        ClusterAuthorizationFailed 0 AlterPartitionReassignmentsRequest { timeout_ms: 1_000 };
        ClusterAuthorizationFailed 0 ListPartitionReassignmentsRequest { timeout_ms: 1_000 };
        GroupAuthorizationFailed 0 OffsetDeleteRequest { group_id: "g".into() };
        ClusterAuthorizationFailed 1 DescribeClientQuotasRequest { strict: false };
        ClusterAuthorizationFailed 0 DescribeUserScramCredentialsRequest { users: Some(vec![
            describe_user_scram_credentials::ScramUser { name: "root".into() }]) };
        ClusterAuthorizationFailed 0 AlterUserScramCredentialsRequest { deletions: vec![
            alter_user_scram_credentials::ScramCredentialDeletion { name: "root".into(), mechanism: 1 }] };
        ClusterAuthorizationFailed 1 DescribeQuorumRequest { topics: Vec::new() };
        TopicAuthorizationFailed 0 DescribeProducersRequest { topics: vec![describe_producers::TopicRequest {
            name: "goats".into(), partition_indexes: vec![0] }] };
        ClusterAuthorizationFailed 0 UnregisterBrokerRequest { broker_id: 9 };
        TransactionalIdAuthorizationFailed 0 DescribeTransactionsRequest { transactional_ids: vec!["t".into()] };
        GroupAuthorizationFailed 1 ConsumerGroupHeartbeatRequest { group_id: "g".into(), member_id: "m".into(), rebalance_timeout_ms: 1_000,
            subscribed_topic_names: Some(vec!["goats".into()]), topic_partitions: Some(Vec::new()) };
        GroupAuthorizationFailed 1 ConsumerGroupDescribeRequest { group_ids: vec!["g".into()] };
        TopicAuthorizationFailed 0 DescribeTopicPartitionsRequest { topics: vec![describe_topic_partitions::TopicRequest {
            name: "goats".into() }], response_partition_limit: 10 };
        GroupAuthorizationFailed 1 ShareGroupHeartbeatRequest { group_id: "g".into(), member_id: "AAAAAAAAAAAAAAAAAAAAAQ".into(),
            subscribed_topic_names: Some(vec!["goats".into()]) };
        GroupAuthorizationFailed 1 ShareGroupDescribeRequest { group_ids: vec!["g".into()] };
        ClusterAuthorizationFailed 0 ReadShareGroupStateSummaryRequest { group_id: "g".into(),
            topics: vec![read_share_group_state::ReadStateTopic { partitions: vec![Default::default()], ..Default::default() }] };
    }
    assert!(failures.is_empty(), "{failures}");
    let all = eve.request(&MetadataRequest::default(), 12).unwrap().unwrap();
    assert_eq!(all.topics.len(), 0, "unauthorized topics are not listed");
}

fn acl(principal: &str, operation: i8, permission_type: i8) -> AclCreation {
    AclCreation {
        resource_type: 2,
        resource_name: "go".into(),
        resource_pattern_type: 4,
        principal: principal.into(),
        host: "*".into(),
        operation,
        permission_type,
    }
}

#[test]
fn acl_changes_apply_from_the_next_request() {
    let (node, address) = start();
    let mut ada = logged_in(address, "ada");
    let mut sees = || ada.request(&MetadataRequest::default(), 12).unwrap().unwrap().topics.len();
    let make = |acl| {
        let response = send_request(&node, &CreateAclsRequest { creations: vec![acl] }, 3).unwrap();
        assert_eq!(response.results[0].error_code, 0, "{response:?}");
    };
    assert_eq!(sees(), 0);
    make(acl("User:ada", 3, 3));
    assert_eq!(sees(), 1, "Read implies Describe");
    make(acl("User:*", 8, 2));
    assert_eq!(sees(), 0, "a wildcard DENY overrides an ALLOW");
    let filter = delete_acls::DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 2,
        ..Default::default()
    };
    let gone = send_request(&node, &DeleteAclsRequest { filters: vec![filter] }, 3).unwrap();
    assert_eq!(gone.filter_results[0].matching_acls.len(), 1, "{gone:?}");
    assert_eq!(sees(), 1);
    let request = DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let left = send_request(&node, &request, 3).unwrap();
    assert_eq!(left.resources[0].acls[0].principal, "User:ada");
}
