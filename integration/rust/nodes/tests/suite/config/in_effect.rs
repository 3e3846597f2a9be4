//! Described and explained values are those that the node uses.

use goatq_integration::cluster::{Cluster, create_topic, partition, send_request, wait_for_brokers, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::message::describe_configs::DescribeConfigsResource;
use goatq_protocol::message::{DescribeConfigsRequest, FindCoordinatorRequest};

use super::Host;

/// Describes a key of broker 1.
fn described(node: &Node, key: &str) -> String {
    let configuration_keys = Some(vec![key.into()]);
    let resources = vec![DescribeConfigsResource { resource_type: 4, resource_name: "1".into(), configuration_keys }];
    let response = send_request(node, &DescribeConfigsRequest { resources, ..Default::default() }, 4).unwrap();
    response.results[0].configs[0].value.as_deref().unwrap().to_owned()
}

fn replicas(node: &Node, topic: &str) -> String {
    wait_until("the topic exists", || partition(node, topic, 0)).unwrap().replica_nodes.len().to_string()
}

#[test]
fn described_replication_factors_are_those_of_new_topics() {
    for count in [1, 3] {
        let mut cluster = Cluster::start_with(count, &["offsets.topic.num.partitions=1"]).unwrap();
        let node = &*cluster.node(1);
        wait_for_brokers(node, count).unwrap();
        let [default, offsets, min_isr] =
            ["default.replication.factor", "offsets.topic.replication.factor", "transaction.state.log.min.isr"]
                .map(|key| described(node, key));
        assert_eq!(create_topic(node, "t", 1, -1).unwrap().0, 0);
        send_request(node, &FindCoordinatorRequest { key: "g".into(), ..Default::default() }, 0).unwrap();
        assert_eq!((default, offsets), (replicas(node, "t"), replicas(node, "__consumer_offsets")));
        assert_eq!((replicas(node, "t"), min_isr), (count.to_string(), count.min(2).to_string()));
    }
}

#[test]
fn capped_and_automatic_values_are_described_as_they_apply() {
    let mut node = Node::start(&["num.recovery.threads.per.data.dir=1000", "max.connections=1000000"]).unwrap();
    node.terminate().unwrap();
    node.restart_with_open_files(1000).unwrap();
    for (key, value) in [
        ("max.connections", "750"),
        ("num.recovery.threads.per.data.dir", "64"),
        ("num.replica.alter.log.dirs.threads", "1"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
        ("broker.id", "1"),
    ] {
        assert_eq!(described(&node, key), value, "{key}");
    }
    for key in ["socket.listen.backlog.size", "socket.send.buffer.bytes", "socket.receive.buffer.bytes"] {
        let default = format!("default:   {}\n", described(&node, key));
        Host::new("").run(&format!("config explain {key}"), true, &[&default]);
    }
    Host::new("").run("config explain default.replication.factor", true, &["default:   the number of brokers"]);
    Host::new("").run("config explain log.dirs", true, &["goatq-data in the working directory"]);
    Host::new("").run("config explain authorizer.class.name", true, &["default:   empty", "values:    empty, org."]);
}
