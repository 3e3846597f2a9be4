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
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteTopicsRequest, DescribeClusterRequest,
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, MetadataRequest, StreamsGroupHeartbeatRequest,
    UpdateFeaturesRequest,
};

const BROKER: i8 = 4;
const GROUP: i8 = 32;

/// Sets or deletes a config of node 1, and returns the error code.
fn alter(node: &Node, key: &str, value: Option<&str>) -> i16 {
    alter_resource(node, (BROKER, "1"), key, value)
}

fn alter_resource(node: &Node, (resource_type, name): (i8, &str), key: &str, value: Option<&str>) -> i16 {
    let config =
        AlterableConfig { name: key.into(), config_operation: value.is_none().into(), value: value.map(Into::into) };
    let resource = AlterConfigsResource { resource_type, resource_name: name.into(), configs: vec![config] };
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

#[test]
fn a_controller_lifts_cordons_but_adds_no_path() {
    let settings = ["process.roles=controller", "controller.listener.names=CONTROLLER,PLAINTEXT"];
    let cluster = Cluster::start_with(1, &settings).unwrap();
    let controller = &cluster.nodes[0];
    let broker = cluster.start_broker(2, CLUSTER_ID).unwrap();
    wait_for_brokers(&broker, 1).unwrap();
    let cordon = |node: &Node, paths: &str| alter_resource(node, (BROKER, "2"), "cordoned.log.dirs", Some(paths));
    let path = broker.data().display().to_string();
    assert_eq!(cordon(&broker, &path), 0);
    assert_eq!(cordon(controller, &format!("{path},/typo")), ErrorCode::InvalidConfig.code());
    for paths in [&path, "", "*"] {
        assert_eq!(cordon(controller, paths), 0, "{paths}");
    }
}

#[test]
fn controllers_are_described_on_the_listener_of_the_request() {
    let settings = ["process.roles=controller", "controller.listener.names=CONTROLLER,PLAINTEXT"];
    let cluster = Cluster::start_with(3, &settings).unwrap();
    let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
    wait_until("the addresses of the second listener", || {
        let described = send_request(&cluster.nodes[0], &request, 1)?.brokers;
        let addresses = described.iter().map(|node| format!("{}:{}", node.host, node.port));
        Ok(addresses.eq(cluster.nodes.iter().map(|node| node.address().to_string())).then_some(()))
    })
    .unwrap();
}

#[test]
fn a_broker_serves_only_the_listed_group_protocols() {
    for (listed, refused) in [("consumer", [false, false, true]), ("streams", [true, true, false])] {
        let node = Node::start(&[&format!("group.coordinator.rebalance.protocols=classic,{listed}")]).unwrap();
        let describe = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
        let codes = [
            send_request(&node, &ConsumerGroupHeartbeatRequest::default(), 1).unwrap().error_code,
            send_request(&node, &describe, 0).unwrap().groups[0].error_code,
            send_request(&node, &StreamsGroupHeartbeatRequest::default(), 0).unwrap().error_code,
        ];
        assert_eq!(codes.map(|code| code == ErrorCode::UnsupportedVersion.code()), refused, "{listed}");
    }
}

#[test]
fn a_rack_tag_needs_a_name() {
    let node = Node::start(&[]).unwrap();
    let set = |tags| alter_resource(&node, (GROUP, "app"), "streams.rack.aware.assignment.tags", Some(tags));
    assert_eq!(["zone, row", ""].map(set), [0; 2]);
    assert_eq!(["zone,,row", "zone, ", ","].map(set), [ErrorCode::InvalidConfig.code(); 3]);
}
