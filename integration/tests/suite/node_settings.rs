//! Settings of single nodes, feature levels, and the admin APIs of dedicated controllers.

use goatq_integration::cluster::{
    CLUSTER_ID, Cluster, create_topic, partition, send_request, wait_for_brokers, wait_until,
};
use goatq_integration::node::Node;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_configs::DescribeConfigsResource;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::metadata::MetadataRequestTopic;
use goatq_protocol::message::update_features::FeatureUpdateKey;
use goatq_protocol::message::{
    DeleteTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest, MetadataRequest, UpdateFeaturesRequest,
};

const BROKER: i8 = 4;

/// Sets or deletes a config of node 1, and returns the error code.
fn alter(node: &Node, key: &str, value: Option<&str>) -> i16 {
    let config =
        AlterableConfig { name: key.into(), config_operation: value.is_none().into(), value: value.map(Into::into) };
    let resource = AlterConfigsResource { resource_type: BROKER, resource_name: "1".into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    send_request(node, &request, 1).unwrap().responses[0].error_code
}

fn describe(node: &Node, key: &str) -> Option<String> {
    let configuration_keys = Some(vec![key.into()]);
    let resource = DescribeConfigsResource { resource_type: BROKER, resource_name: "1".into(), configuration_keys };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    Some(send_request(node, &request, 4).unwrap().results[0].configs.pop()?.value?.to_string())
}

#[test]
fn a_throttle_is_described_only_while_it_is_set() {
    let node = Node::start(&[]).unwrap();
    for value in [Some("5000000"), None] {
        assert_eq!(alter(&node, "leader.replication.throttled.rate", value), 0);
        assert_eq!(describe(&node, "leader.replication.throttled.rate").as_deref(), value);
    }
}

#[test]
fn a_cordon_names_a_log_directory_and_applies_at_once() {
    assert_eq!(alter(&Node::start(&[]).unwrap(), "cordoned.log.dirs", Some("*")), 0, "on a standalone node");
    let node = Cluster::start(1).unwrap().nodes.remove(0);
    wait_for_brokers(&node, 1).unwrap();
    assert_eq!(alter(&node, "cordoned.log.dirs", Some("/unknown")), ErrorCode::InvalidRequest.code());
    assert_eq!(alter(&node, "cordoned.log.dirs", node.data().to_str()), 0);
    assert_eq!(create_topic(&node, "t", 1, 1).unwrap().0, ErrorCode::InvalidReplicationFactor.code());
    assert_eq!(alter(&node, "cordoned.log.dirs", None), 0);
    assert_eq!(create_topic(&node, "t", 1, 1).unwrap().0, 0);
}

#[test]
fn the_feature_levels_of_kafka_4_4_can_be_finalized() {
    let node = Node::start(&[]).unwrap();
    let update = |feature: &str, max_version_level, upgrade_type| {
        let key = FeatureUpdateKey { feature: feature.into(), max_version_level, upgrade_type, ..Default::default() };
        let request = UpdateFeaturesRequest { feature_updates: vec![key], ..Default::default() };
        send_request(&node, &request, 2).unwrap().error_code
    };
    for (feature, level) in [("metadata.version", 33), ("share.version", 2), ("eligible.leader.replicas.version", 1)] {
        assert_eq!(update(feature, level, 1), 0, "{feature}");
    }
    assert_eq!(update("eligible.leader.replicas.version", 0, 2), ErrorCode::InvalidUpdateVersion.code());
}

#[test]
fn a_dedicated_controller_has_configs_and_manages_topics() {
    let settings = ["process.roles=controller", "controller.listener.names=CONTROLLER,PLAINTEXT", "num.partitions=3"];
    let cluster = Cluster::start_with(1, &settings).unwrap();
    let controller = &cluster.nodes[0];
    let broker = cluster.start_broker(2, CLUSTER_ID).unwrap();
    wait_for_brokers(&broker, 1).unwrap();
    assert_eq!(alter(controller, "max.connections.per.ip", Some("77")), 0);
    assert_eq!(describe(controller, "max.connections.per.ip").as_deref(), Some("77"));

    for (topic, deletion) in [("orders", ErrorCode::None), ("_schemas", ErrorCode::PolicyViolation)] {
        assert_eq!(create_topic(controller, topic, 1, 1).unwrap(), (0, None));
        let delete = DeleteTopicsRequest { topic_names: vec![topic.into()], ..Default::default() };
        assert_eq!(send_request(controller, &delete, 5).unwrap().responses[0].error_code, deletion.code());
    }

    let topics = Some(vec![MetadataRequestTopic { name: Some("automatic".into()), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    send_request(&broker, &request, 12).unwrap();
    wait_until("the topic has the controller's partition count", || partition(&broker, "automatic", 2)).unwrap();
}
