//! A second process starts with a broker's `node.id`.

use std::process::Command;

use goatq_integration::cluster::{CLUSTER_ID, Cluster, metadata, wait_for_brokers, wait_until};
use goatq_integration::node::Node;

fn await_refusal(newcomer: &mut Node, running: &Node) {
    wait_until("the refusal", || Ok(newcomer.log().contains("uses the same node.id").then_some(()))).unwrap();
    assert!(newcomer.log().contains(&running.address().to_string()), "{}", newcomer.log());
    newcomer.kill().unwrap();
}

fn await_listed(voter: &Node, broker: &Node) {
    let port = i32::from(broker.address().port());
    wait_until("the broker's address", || Ok(metadata(voter)?.brokers.into_iter().find(|it| it.port == port))).unwrap();
}

#[test]
fn a_broker_keeps_its_id_until_it_has_stopped() {
    let cluster = Cluster::start(1).unwrap();
    let voter = &cluster.nodes[0];
    let mut broker = cluster.start_broker(2, CLUSTER_ID).unwrap();
    wait_for_brokers(&broker, 2).unwrap();
    let mut newcomer = cluster.start_broker(2, CLUSTER_ID).unwrap();
    await_refusal(&mut newcomer, &broker);
    await_listed(voter, &broker);

    broker.kill().unwrap();
    newcomer.restart().unwrap();
    await_listed(voter, &newcomer);

    // A copy of the disk has the same directory id.
    newcomer.terminate().unwrap();
    std::fs::remove_dir_all(broker.data()).unwrap();
    assert!(Command::new("cp").arg("-a").args([newcomer.data(), broker.data()]).status().unwrap().success());
    newcomer.restart().unwrap();
    await_listed(voter, &newcomer);
    broker.restart().unwrap();
    await_refusal(&mut broker, &newcomer);
    await_listed(voter, &newcomer);
}
