//! What the balancer holds back and cancels, and how a cluster grows and shrinks by docs/operate/operations.md.

use std::collections::BTreeSet;

use goatq_integration::cluster::{CLUSTER_ID, Cluster};
use goatq_integration::node::free_ports;
use goatq_integration::workload::Writer;
use serde_json::json;

use super::*;
use crate::elasticity::{PARTITIONS, Reader, assert_kept};

/// Returns the brokers that have a replica of the topic.
fn hosts(cli: &Cli, topic: &str) -> Vec<i64> {
    let replicas = column(&cli.json(&format!("topic describe {topic}"))["partitions"], "replicas");
    let replicas: Vec<Vec<i64>> = serde_json::from_value(replicas).unwrap();
    Vec::from_iter(BTreeSet::from_iter(replicas.concat()))
}

#[track_caller]
fn wait_for_hosts(cli: &Cli, topic: &str, expected: &[i64]) {
    wait_until(&format!("{topic} on {expected:?}"), || Ok((hosts(cli, topic) == expected).then_some(()))).unwrap();
}

#[test]
fn a_new_broker_gets_its_share_once_its_file_is_like_the_others() {
    let cluster =
        Cluster::start_with(1, &["balancer.interval.ms=200", "message.max.bytes=2000000", "broker.rack=a"]).unwrap();
    let cli = Cli::of(&cluster.nodes[0]);
    cli.ok("cluster wait");
    cli.ok("topic create t -p 4");
    let mut second = cluster.start_broker(2, CLUSTER_ID).unwrap();
    cli.shows("cluster doctor", "some brokers have no rack");
    let mut settings = Vec::new();
    for (reason, remedy) in [
        ("broker 2 would delete or refuse records: its default for max.message.bytes", "message.max.bytes=2000000"),
        ("broker 2 has no broker.rack", "broker.rack=b"),
    ] {
        wait_until(reason, || Ok(cluster.nodes[0].log().contains(reason).then_some(()))).unwrap();
        cli.shows("cluster doctor", reason);
        cli.shows("cluster balance", reason);
        assert_eq!(column(&cli.json("cluster balance --dry-run")["held_back"], "broker"), json!([2]));
        assert_eq!(hosts(&cli, "t"), [1]);
        settings.push(remedy);
        second.terminate().unwrap();
        second.restart_with_all(&settings).unwrap();
    }
    wait_for_hosts(&cli, "t", &[1, 2]);
}

#[test]
fn undoing_a_drain_cancels_the_moves_that_no_operator_has_confirmed() {
    let cluster = Cluster::start_with(1, &["balancer.mode=repair"]).unwrap();
    let cli = Cli::of(&cluster.nodes[0]);
    cli.ok("cluster wait");
    cli.ok("cluster config set leader.replication.throttled.rate=1");
    for topic in ["own", "confirmed"] {
        cli.ok(&format!(
            "topic create {topic} -c leader.replication.throttled.replicas=* -c compression.type=uncompressed"
        ));
        cli.pipe(&format!("topic produce {topic}"), format!("{}\n", "x".repeat(500_000)).repeat(40));
    }
    let _second = cluster.start_broker(2, CLUSTER_ID).unwrap();
    cli.ok("cluster wait --brokers 2");
    cli.ok("cluster drain 1 --no-wait");
    wait_for_hosts(&cli, "own", &[1, 2]);
    wait_for_hosts(&cli, "confirmed", &[1, 2]);
    cli.ok("cluster move confirmed --to 2 --no-wait -y");
    cli.ok("cluster drain 1 --undo");
    wait_for_hosts(&cli, "own", &[1]);
    assert_eq!(hosts(&cli, "confirmed"), [1, 2]);
}

/// Starts a node with a copy of the first one's settings. Nodes 1 to 4 have a controller port.
fn start_node(id: usize, ports: &[u16], own: &[&str]) -> Node {
    let ids = [format!("node.id={id}"), format!("cluster.id={CLUSTER_ID}")];
    let copied = [&*ids[0], &*ids[1], "min.insync.replicas=2", "log.retention.hours=2160", "balancer.mode=repair"];
    let listener = ports.get(id - 1).map(|port| format!("CONTROLLER://127.0.0.1:{port}"));
    Node::start_with_listener(listener.as_deref(), &[&copied[..], own].concat()).unwrap()
}

fn bootstrap_servers(ports: &[u16]) -> String {
    let addresses = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
    format!("controller.quorum.bootstrap.servers={}", addresses.join(","))
}

/// Follows the steps under "Grow", up to the balancing.
fn join(cli: &Cli, id: usize, ports: &[u16], role: &str) -> Node {
    cli.ok(&format!("cluster drain {id} --no-wait"));
    let node = start_node(id, ports, &[&bootstrap_servers(&ports[..3]), role]);
    cli.ok(&format!("cluster wait --brokers {id}"));
    let findings = String::from_utf8(cli.output("cluster doctor", b"").stdout).unwrap();
    assert!(!findings.is_empty() && !findings.contains("addresses:") && !findings.contains("settings:"), "{findings}");
    cli.ok(&format!("cluster drain {id} --undo"));
    node
}

fn restart(node: &mut Node, voter_ports: &[u16]) {
    node.terminate().unwrap();
    node.restart_with(&bootstrap_servers(voter_ports)).unwrap();
    Cli::of(node).ok("cluster wait --brokers 3 --healthy");
}

#[test]
fn one_node_grows_to_five_loses_one_and_shrinks_to_three_under_load() {
    let ports = free_ports(4).unwrap();
    let mut nodes = vec![start_node(1, &ports, &[])];
    let cli = Cli::of(&nodes[0]);
    cli.ok("cluster wait");
    cli.ok(&format!("topic create t -p {PARTITIONS}"));
    let writer = Writer::start(client::config(&nodes[0]), "t", PARTITIONS).unwrap();
    let reader = Reader::start(client::config(&nodes[0])).unwrap();
    writer.wait_for_acks(500).unwrap();

    nodes.extend([2, 3].map(|id| join(&cli, id, &ports, "controller.quorum.auto.join.enable=true")));
    cli.shows("cluster status --json", r#""voters": [ 1, 2, 3 ]"#);
    cli.ok("topic alter t --replication-factor 3");
    cli.ok("cluster wait --brokers 3 --healthy");
    restart(&mut nodes[0], &ports[..3]);
    nodes.push(join(&cli, 4, &ports, "process.roles=broker,controller"));
    nodes.push(join(&cli, 5, &ports, "process.roles=broker"));
    assert_eq!(cli.json("cluster balance")["held_back"], json!([]));
    wait_for_hosts(&cli, "t", &[1, 2, 3, 4, 5]);
    writer.wait_for_acks(500).unwrap();

    // The first node is lost for good, and the fourth takes its vote.
    nodes.remove(0).kill().unwrap();
    let cli = Cli::of(&nodes[0]);
    cli.shows("cluster status", "brokers are down: 1");
    writer.wait_for_acks(500).unwrap();
    cli.ok("cluster drain 1");
    cli.ok("cluster remove-voter 1 -y");
    cli.ok("cluster unregister 1 -y");
    cli.ok(&format!("cluster add-voter 4 CONTROLLER://127.0.0.1:{}", ports[3]));

    cli.ok("cluster drain 5");
    nodes.pop().unwrap().terminate().unwrap();
    cli.ok("cluster unregister 5 -y");
    nodes.iter_mut().for_each(|node| restart(node, &ports[1..]));
    assert_eq!(hosts(&cli, "t"), [2, 3, 4]);
    assert_eq!(cli.json("cluster status")["quorum"]["voters"], json!([2, 3, 4]));
    writer.wait_for_acks(500).unwrap();

    let acknowledged = writer.finish().unwrap();
    assert!(reader.finish().unwrap() > 0);
    assert_kept(&client::config_of(&nodes), acknowledged);
}
