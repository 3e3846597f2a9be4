//! Changes at run time.

use std::time::Duration;

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{CLUSTER_ID, Cluster, partition, send_request, wait_for_brokers, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::message::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::{CreateTopicsRequest, IncrementalAlterConfigsRequest};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::data_safety::support::metric;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const UNCLEAN: &str = "unclean.leader.election.enable";
const UNCLEAN_ELECTIONS: &str = "kafka_controller_controllerstats_uncleanleaderelections_total";

fn set(node: &Node, (resource_type, resource): (i8, &str), name: &str, value: &str) {
    let configs = vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
    let resources = vec![AlterConfigsResource { resource_type, resource_name: resource.into(), configs }];
    let response = send_request(node, &IncrementalAlterConfigsRequest { resources, validate_only: false }, 1).unwrap();
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

#[test]
fn thread_counts_change_and_ignored_keys_warn() {
    let node = Node::start(&["num.network.threads=3"]).unwrap();
    for (name, value, line) in [
        ("num.network.threads", "1", r#""threads":1"#),
        ("num.network.threads", "2", r#""threads":2"#),
        ("num.io.threads", "16", "num.io.threads has no effect"),
    ] {
        set(&node, (BROKER, "1"), name, value);
        wait_until(line, || Ok(node.log().contains(line).then_some(()))).unwrap();
    }
}

#[test]
fn the_commit_interval_spaces_acknowledgements() {
    let node = Node::start(&["log.group.commit.interval.us=100000", "auto.create.topics.enable=true"]).unwrap();
    let producer: BaseProducer = client::config(&node).set("linger.ms", "0").create().unwrap();
    let produce = || {
        producer.send(BaseRecord::<(), _>::to("paced").partition(0).payload("one")).unwrap();
        wait_until("the acknowledgement", || {
            producer.poll(Duration::from_millis(1));
            Ok((producer.in_flight_count() == 0).then_some(()))
        })
        .unwrap();
    };
    produce();
    let started = tokio::time::Instant::now();
    (0..11).for_each(|_| produce());
    assert!(started.elapsed() >= Duration::from_secs(1), "{:?}", started.elapsed());
}

#[test]
fn unclean_elections_run_only_where_they_are_enabled() {
    const TOPICS: [&str; 3] = ["on", "off", "default"];
    let cluster = Cluster::start_with(2, &["balancer.mode=off"]).unwrap();
    let [mut ahead, mut behind] = [3, 4].map(|id| cluster.start_broker(id, CLUSTER_ID).unwrap());
    let node = &cluster.nodes[0];
    wait_for_brokers(node, 4).unwrap();
    let topic = |name: &str| CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![3, 4] }],
        configs: Vec::new(),
    };
    let request = CreateTopicsRequest { topics: TOPICS.map(topic).into(), timeout_ms: 30_000, validate_only: false };
    assert!(send_request(node, &request, 7).unwrap().topics.iter().all(|topic| topic.error_code == 0));
    set(node, (TOPIC, "on"), UNCLEAN, "TRUE");
    set(node, (TOPIC, "off"), UNCLEAN, "false");
    let await_states = |expected: [(i32, usize); 3]| {
        let state = |name| partition(node, name, 0).ok().flatten().map(|p| (p.leader_id, p.isr_nodes.len()));
        wait_until(&format!("{expected:?}"), || Ok((TOPICS.map(state) == expected.map(Some)).then_some(()))).unwrap();
    };
    await_states([(3, 2); 3]);
    behind.terminate().unwrap();
    await_states([(3, 1); 3]);
    let producer: BaseProducer = client::config(node).create().unwrap();
    for topic in TOPICS {
        producer.send(BaseRecord::<(), _>::to(topic).payload("only on broker 3")).unwrap();
    }
    producer.flush(CLIENT_TIMEOUT).unwrap();
    ahead.kill().unwrap();
    behind.restart().unwrap();
    await_states([(4, 1), (-1, 1), (-1, 1)]);
    set(node, (BROKER, ""), UNCLEAN, "true");
    await_states([(4, 1), (-1, 1), (4, 1)]);
    ahead.restart().unwrap();
    await_states([(4, 2), (3, 2), (4, 2)]);
    let reader: BaseProducer = client::config(node).create().unwrap();
    let end = |topic| reader.client().fetch_watermarks(topic, 0, CLIENT_TIMEOUT).unwrap().1;
    assert_eq!(TOPICS.map(end), [0, 1, 0]);
    assert_eq!(cluster.nodes.iter().map(|node| metric(node, UNCLEAN_ELECTIONS)).sum::<u64>(), 2);
}
