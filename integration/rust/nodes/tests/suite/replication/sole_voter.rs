//! A single node has grown by two brokers, and is still the only voter.

use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, wait_for_brokers, wait_until};
use goatq_protocol::ErrorCode;

use crate::replication::lost_disks::goatq;
use crate::replication::min_insync::produce_until;
use crate::replication::support::{PARTITIONS, TOPIC, await_isr_size, leader};

#[test]
fn the_only_voter_hands_over_its_partitions_when_it_stops() {
    let mut cluster = Cluster::start(1).unwrap();
    cluster.nodes.extend([2, 3].map(|id| cluster.start_broker(id, CLUSTER_ID).unwrap()));
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    assert_eq!(create_topic(&cluster.nodes[0], TOPIC, PARTITIONS, 3).unwrap().0, 0);
    await_isr_size(&cluster.nodes, 3);
    assert!(cluster.node(1).terminate().unwrap().success());
    await_isr_size(&cluster.nodes, 2);
    let id = leader(cluster.node(2), 0);
    produce_until(cluster.node(id), -1, ErrorCode::None);
    cluster.node(1).restart().unwrap();
    await_isr_size(&cluster.nodes, 3);

    // It hands nothing to brokers that have just crashed.
    goatq(cluster.node(1), "cluster config set min.insync.replicas=1");
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill().unwrap());
    let voter = &cluster.nodes[0];
    wait_until("the loss is noticed", || Ok(voter.get("/readyz")?.contains("is down").then_some(()))).unwrap();
    cluster.node(1).terminate().unwrap();
    cluster.node(1).restart().unwrap();
    produce_until(cluster.node(1), -1, ErrorCode::None);
}
