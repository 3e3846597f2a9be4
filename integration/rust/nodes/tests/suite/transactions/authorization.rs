//! A principal gains one permission at a time. A denied request must not change the transaction.

use std::net::SocketAddr;

use goatq_integration::cluster::{create_topic, send_request, wait_until};
use goatq_integration::node::{Node, free_port};
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use goatq_protocol::message::{
    AddPartitionsToTxnRequest, CreateAclsRequest, FindCoordinatorRequest, ProduceRequest, WriteTxnMarkersRequest,
};

use super::producer::{GROUP, Producer, TOPIC, end_offsets};

const ID_DENIED: &str = "TRANSACTIONAL_ID_AUTHORIZATION_FAILED";

/// Returns a node, a super user's producer, and the same producer as `eve`, who has no permissions.
fn start() -> (Node, Producer, Producer) {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
    let settings = [
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_eve=\"secret\";",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "transaction.state.log.num.partitions=1",
        "offsets.topic.num.partitions=1",
    ];
    let node = Node::start_with_listener(Some(&format!("SASL_PLAINTEXT://{address}")), &settings).unwrap();
    assert_eq!(create_topic(&node, TOPIC, 2, 1).unwrap().0, 0);
    for key_type in [0, 1] {
        let request = FindCoordinatorRequest { key: "any".into(), key_type, ..Default::default() };
        let is_found = || Ok((send_request(&node, &request, 3)?.error_code == 0).then_some(()));
        wait_until("there is a coordinator", is_found).unwrap();
    }
    let mut owner = Producer::new(node.address(), "owner");
    assert_eq!(owner.init(false), "NONE, epoch 0");
    let eve = Producer { address, user: Some("eve"), ..owner.clone() };
    (node, owner, eve)
}

fn grant(node: &Node, operation: AclOperation, kind: ResourceType, name: &str) {
    const LITERAL: i8 = 3;
    const ALLOW: i8 = 3;
    let acl = AclCreation {
        resource_type: kind.id(),
        resource_name: name.into(),
        resource_pattern_type: LITERAL,
        principal: "User:eve".into(),
        host: "*".into(),
        operation: operation.id(),
        permission_type: ALLOW,
    };
    assert_eq!(send_request(node, &CreateAclsRequest { creations: vec![acl] }, 3).unwrap().results[0].error_code, 0);
}

#[test]
fn transactional_batches_need_write_on_the_transactional_id() {
    let (node, owner, eve) = start();
    grant(&node, AclOperation::Write, ResourceType::Topic, TOPIC);
    assert_eq!(owner.produce(12, 0, 0, true), "NONE");
    assert_eq!(eve.produce(12, 0, 1, true), ID_DENIED);
    let without_id = ProduceRequest { transactional_id: None, ..eve.produce_request(0, 1, true) };
    assert_eq!(eve.send_produce(&without_id, 12), ID_DENIED);
    assert_eq!(end_offsets(node.address(), 0), "0 of 1");
    let plain = ProduceRequest { transactional_id: Some(owner.id.into()), ..eve.produce_request(1, 0, false) };
    assert_eq!(eve.send_produce(&plain, 12), "NONE");
    grant(&node, AclOperation::Write, ResourceType::TransactionalId, owner.id);
    assert_eq!(eve.produce(12, 0, 1, true), "NONE");
}

#[test]
fn denied_offsets_do_not_start_a_transaction() {
    let (node, owner, eve) = start();
    for (error, operation, kind, name) in [
        (ID_DENIED, AclOperation::Write, ResourceType::TransactionalId, owner.id),
        ("GROUP_AUTHORIZATION_FAILED", AclOperation::Read, ResourceType::Group, GROUP),
        ("TOPIC_AUTHORIZATION_FAILED", AclOperation::Read, ResourceType::Topic, TOPIC),
    ] {
        assert_eq!([eve.commit_offset(3, -1, 1), eve.commit_offset(5, -1, 1)], [error; 2]);
        assert_eq!(owner.describe(), "NONE, Empty, epoch 0, []");
        grant(&node, operation, kind, name);
    }
    assert_eq!(eve.commit_offset(5, -1, 1), "NONE");
}

#[test]
fn authorization_comes_before_validation() {
    let (_node, _, eve) = start();
    let mut eve = Producer { id: "", epoch: -1, ..eve };
    for error in [eve.init(true), eve.add(3, &[0]), eve.add_offsets(3), eve.end(3, true), eve.describe()] {
        assert!(error.starts_with(ID_DENIED), "{error}");
    }
    assert_eq!(
        eve.send(&AddPartitionsToTxnRequest::default(), 4).error_code,
        ErrorCode::ClusterAuthorizationFailed.code()
    );
}

#[test]
fn alter_on_the_cluster_allows_aborting_a_hanging_transaction() {
    let (node, owner, eve) = start();
    assert_eq!(owner.produce(12, 0, 0, true), "NONE");
    let topics = vec![WritableTxnMarkerTopic { name: TOPIC.into(), partition_indexes: vec![0] }];
    let marker = WritableTxnMarker { producer_id: owner.producer_id, topics, ..WritableTxnMarker::default() };
    let request = WriteTxnMarkersRequest { markers: vec![marker] };
    let abort = || eve.send(&request, 1).markers[0].topics[0].partitions[0].error_code;
    assert_eq!(abort(), ErrorCode::ClusterAuthorizationFailed.code());
    grant(&node, AclOperation::Alter, ResourceType::Cluster, "kafka-cluster");
    assert_eq!(abort(), 0);
    wait_until("the transaction is closed", || Ok((end_offsets(node.address(), 0) == "2 of 2").then_some(()))).unwrap();
}
