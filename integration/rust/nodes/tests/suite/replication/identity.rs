//! A second process starts with a broker's `node.id`.

use std::borrow::Borrow;
use std::process::Command;

use goatq_integration::cluster::{CLUSTER_ID, Cluster, metadata, wait_for_brokers, wait_until};
use goatq_integration::node::Node;

/// Returns the log of a refused node. It may exit before its start returns, and the error then has that log.
pub(super) fn await_refusal(started: anyhow::Result<impl Borrow<Node>>) -> String {
    let log = || started.as_ref().map_or_else(ToString::to_string, |node| node.borrow().log());
    wait_until("the refusal", || Ok(Some(log()).filter(|log| log.contains("uses the same node.id")))).unwrap()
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
    let log = await_refusal(cluster.start_broker(2, CLUSTER_ID));
    assert!(log.contains(&broker.address().to_string()), "{log}");
    await_listed(voter, &broker);

    broker.kill().unwrap();
    let mut newcomer = cluster.start_broker(2, CLUSTER_ID).unwrap();
    await_listed(voter, &newcomer);

    // A copy of the disk has the same directory id.
    newcomer.terminate().unwrap();
    std::fs::remove_dir_all(broker.data()).unwrap();
    assert!(Command::new("cp").arg("-a").args([newcomer.data(), broker.data()]).status().unwrap().success());
    newcomer.restart().unwrap();
    await_listed(voter, &newcomer);
    let log = await_refusal(broker.restart().map(|()| &broker));
    assert!(log.contains("a copy of that directory"), "{log}");
    assert!(log.contains(&newcomer.address().to_string()), "{log}");
    await_listed(voter, &newcomer);
}
