//! A client that may use a group learns nothing through it about topics that it may not describe.

use goatq_integration::cluster::send_request;
use goatq_integration::node::{Node, free_port};
use goatq_integration::peer::Peer;
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::describe_share_group_offsets::{ShareOffsetsGroup, ShareOffsetsTopic};
use goatq_protocol::message::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};
use goatq_protocol::message::streams_group_topology_description_update::{
    TopologyDescriptionNode, TopologyDescriptionSubtopology,
};
use goatq_protocol::message::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, CreateAclsRequest, DescribeShareGroupOffsetsRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use goatq_protocol::wire::Message;
use goatq_protocol::{ErrorCode, Uuid};

use super::shares::{GROUP, SMALL_INTERNAL_TOPICS, create_queue, rewind};

const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 3;

/// Starts a node and connects as a user who may read every group and no topic.
fn start() -> (Node, Peer) {
    let address = format!("127.0.0.1:{}", free_port().unwrap());
    let security = [
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_ada=\"secret\";",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "group.consumer.assignment.interval.ms=0",
    ];
    let settings = [&security[..], &SMALL_INTERNAL_TOPICS].concat();
    let node = Node::start_with_listener(Some(&format!("SASL_PLAINTEXT://{address}")), &settings).unwrap();
    allow_read(&node, GROUP_RESOURCE, "*");
    let mut ada = Peer::connect(address.parse().unwrap()).unwrap();
    ada.call(&SaslHandshakeRequest { mechanism: "PLAIN".into() }, 1).unwrap();
    assert_eq!(ada.call(&SaslAuthenticateRequest { auth_bytes: "\0ada\0secret".into() }, 2).unwrap().error_code, 0);
    (node, ada)
}

fn allow_read(node: &Node, resource_type: i8, name: &str) {
    let (literal, read, allow) = (3, 3, 3);
    let creations = vec![AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type: literal,
        principal: "User:ada".into(),
        host: "*".into(),
        operation: read,
        permission_type: allow,
    }];
    assert_eq!(send_request(node, &CreateAclsRequest { creations }, 3).unwrap().results[0].error_code, 0);
}

#[test]
fn consumer_groups_hide_unauthorized_topics() {
    let (node, mut ada) = start();
    let [mine, _] = ["app-mine", "app-hidden"].map(|topic| create_queue(&node, topic));
    allow_read(&node, TOPIC_RESOURCE, "app-mine");
    let join = |member: &str| ConsumerGroupHeartbeatRequest {
        group_id: "readers".into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some(r"app[\w-.]+".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let assigned = ada.call(&join("ada"), 1).unwrap().assignment.unwrap().topic_partitions;
    assert_eq!(assigned.iter().map(|topic| topic.topic_id).collect::<Vec<_>>(), [mine]);

    let mut describe = || {
        let request = ConsumerGroupDescribeRequest { group_ids: vec!["readers".into()], ..Default::default() };
        let group = ada.call(&request, 1).unwrap().groups.remove(0);
        (group.error_code, group.members.len())
    };
    assert_eq!(describe(), (0, 1));
    assert_eq!(send_request(&node, &join("root"), 1).unwrap().error_code, 0);
    assert_eq!(describe(), (ErrorCode::TopicAuthorizationFailed.code(), 0));
    allow_read(&node, TOPIC_RESOURCE, "app-hidden");
    assert_eq!(describe(), (0, 2));
}

#[test]
fn share_groups_hide_unauthorized_topics() {
    let (node, mut ada) = start();
    create_queue(&node, "hidden");
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    let altered = ada.call(&rewind("hidden"), 0).unwrap().responses.remove(0);
    assert_eq!((altered.topic_id, altered.partitions[0].error_code), (Uuid::ZERO, denied));

    let mut offsets = |topics| {
        let groups = vec![ShareOffsetsGroup { group_id: GROUP.into(), topics }];
        ada.call(&DescribeShareGroupOffsetsRequest { groups }, 1).unwrap().groups.remove(0).topics
    };
    assert_eq!(offsets(None), []);
    let described = offsets(Some(vec![ShareOffsetsTopic { topic_name: "hidden".into(), partitions: vec![0] }]));
    assert_eq!((described[0].topic_id, described[0].partitions[0].error_code), (Uuid::ZERO, denied));

    let join = ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "root".into(),
        subscribed_topic_names: Some(vec!["hidden".into()]),
        ..Default::default()
    };
    assert_eq!(send_request(&node, &join, 1).unwrap().error_code, 0);
    let groups =
        ada.call(&ShareGroupDescribeRequest { group_ids: vec![GROUP.into()], ..Default::default() }, 1).unwrap().groups;
    assert_eq!((groups[0].error_code, groups[0].members.len()), (denied, 0));
}

#[test]
fn streams_groups_act_with_the_permissions_of_the_client() {
    let (node, mut ada) = start();
    create_queue(&node, "input");
    let subtopology = Subtopology {
        source_topics: vec!["input".into()],
        state_changelog_topics: vec![TopicInfo { name: "store".into(), ..Default::default() }],
        ..Default::default()
    };
    let join = StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: "ada".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    allow_read(&node, TOPIC_RESOURCE, "input");
    assert_eq!(ada.call(&join, 1).unwrap().error_code, denied);
    allow_read(&node, TOPIC_RESOURCE, "store");
    let joined = ada.call(&join, 1).unwrap();
    assert!(format!("{:?}", joined.status).contains("store (needs the Create permission)"), "{joined:?}");
    assert!(joined.topology_description_required);

    let (group_id, member_id) = (join.group_id, join.member_id);
    let mut update = StreamsGroupTopologyDescriptionUpdateRequest { group_id, member_id, ..Default::default() };
    let nodes = vec![TopologyDescriptionNode { sink_topic: Some("output".into()), ..Default::default() }];
    update.topology_description.subtopologies.push(TopologyDescriptionSubtopology { nodes, ..Default::default() });
    assert_eq!(ada.call(&update, 0).unwrap().error_code, 0);
    let mut describe = |include_topology_description| {
        let group_ids = vec!["app".into()];
        let request = StreamsGroupDescribeRequest { group_ids, include_topology_description, ..Default::default() };
        let group = ada.call(&request, 1).unwrap().groups.remove(0);
        (group.error_code, group.topology_description)
    };
    assert_eq!([describe(false), describe(true)], [(0, None), (denied, None)]);
    allow_read(&node, TOPIC_RESOURCE, "output");
    assert_eq!(describe(true), (0, Some(update.topology_description)));
}

/// Lacks all fields of the private request that loads and writes queue state.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10005", flexible = "10005+")]
struct QueueStateRequest {}

/// A refusal, which has empty arrays and a null head.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10005", flexible = "10005+")]
struct QueueStateResponse {
    error_code: i16,
    state_epoch: i32,
    start_offset: i64,
    state_batches: Vec<i8>,
    head: i8,
    pages: Vec<i8>,
}

#[test]
fn only_nodes_reach_queue_state() {
    let (node, mut ada) = start();
    assert_eq!(
        ada.call(&QueueStateRequest {}, 10_005).unwrap().error_code,
        ErrorCode::ClusterAuthorizationFailed.code()
    );
    let malformed = Peer::connect(node.address()).unwrap().request(&QueueStateRequest {}, 10_005);
    assert_eq!(malformed.unwrap(), None);
}
