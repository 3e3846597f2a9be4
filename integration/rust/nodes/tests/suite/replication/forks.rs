//! Empty voters with an outdated configuration serve no second cluster.

use goatq_integration::cluster::{Cluster, quorum, wait_until};
use goatq_integration::node::Node;

use crate::replication::lost_disks::{elect_crashed_survivor, goatq, recover};

const STOPS: &str = "two clusters have this cluster id";

/// Forms a cluster of `founders` with one record, and grows it to three voters.
fn grown_from(founders: usize) -> Cluster {
    let mut cluster = Cluster::start(founders).unwrap();
    for id in (1..=3).skip(founders) {
        let node = cluster.start_controller(id, &["controller.quorum.auto.join.enable=true"]).unwrap();
        cluster.nodes.push(node);
    }
    let first = &cluster.nodes[0];
    wait_until("all vote", || Ok((quorum(first)?.current_voters.len() == 3).then_some(()))).unwrap();
    goatq(first, "cluster wait --brokers 3 --healthy");
    goatq(first, "topic create orders -p 1 -r 3");
    goatq(first, "topic produce orders --value before");
    wait_until("it warns", || Ok(first.get("/healthz")?.contains("could form a second").then_some(()))).unwrap();
    cluster
}

fn wipe(node: &mut Node) {
    node.kill().unwrap();
    std::fs::remove_dir_all(node.data()).unwrap();
}

fn logs(node: &Node, text: &str) {
    wait_until(text, || Ok(node.log().contains(text).then_some(()))).unwrap();
}

#[test]
fn the_first_node_of_a_grown_cluster_stops_on_an_empty_disk() {
    let mut cluster = grown_from(1);
    wipe(cluster.node(1));
    // It may stop before it is seen to listen.
    cluster.node(1).restart().ok();
    logs(cluster.node(1), STOPS);
    wait_until("it exits", || Ok(cluster.nodes[0].get("/healthz").err())).unwrap();
    cluster.node(1).kill().unwrap();
    cluster.node(1).restart().ok();
    logs(cluster.node(1), "another node belongs to an older one");
    assert_eq!(goatq(cluster.node(3), "topic consume orders -e"), "before\n");
}

/// Two voters remain in the configuration when the third is replaced by a node with another id.
#[test]
fn the_cluster_of_two_wiped_voters_stops_when_the_third_returns() {
    let mut cluster = grown_from(2);
    cluster.node(3).kill().unwrap();
    cluster.nodes[..2].iter_mut().for_each(wipe);
    cluster.nodes[..2].iter_mut().for_each(|node| node.restart().unwrap());
    goatq(cluster.node(1), "topic create younger -p 1 -r 1");
    cluster.node(3).restart().unwrap();
    cluster.nodes[..2].iter().for_each(|node| logs(node, STOPS));
    assert!(!cluster.node(3).log().contains("has diverged"));

    cluster.nodes[..2].iter_mut().for_each(wipe);
    cluster.node(3).kill().unwrap();
    assert!(recover(cluster.node(3), &["--execute"]).status.success());
    cluster.node(3).restart().unwrap();
    elect_crashed_survivor(&cluster.nodes[2]);
    cluster.node(1).restart().unwrap();
    wait_until("it rejoins", || Ok((quorum(&cluster.nodes[0])?.current_voters.len() == 2).then_some(()))).unwrap();
    cluster.node(2).restart().unwrap();
    goatq(cluster.node(3), "cluster wait --brokers 3 --healthy");
    assert_eq!(goatq(cluster.node(1), "topic consume orders -e"), "before\n");
}
