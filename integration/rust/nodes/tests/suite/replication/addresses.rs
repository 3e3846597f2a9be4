//! A broker advertises a wrong inter-broker address.

use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, partition, quorum, wait_for_brokers, wait_until};
use goatq_integration::node::free_port;

use crate::replication::support::{PARTITIONS, await_isr_size, cluster, leader};

#[test]
fn a_broker_that_advertises_the_address_of_another_is_fenced_and_named_until_it_is_repaired() {
    let mut cluster = cluster(&["node.silence.timeout.ms=1250"]);
    let copied = format!("advertised.listeners=PLAINTEXT://{}", cluster.node(2).address());
    cluster.node(3).terminate().unwrap();
    cluster.node(3).restart_with(&copied).unwrap();
    for (id, problem) in [(1, "node 3 cannot be reached by other brokers"), (3, "node 3 is fenced")] {
        let node = &*cluster.node(id);
        wait_until(problem, || Ok(node.get("/readyz")?.contains(problem).then_some(()))).unwrap();
    }
    cluster.node(3).terminate().unwrap();
    cluster.node(3).restart().unwrap();
    wait_for_brokers(cluster.node(1), 3).unwrap();
    await_isr_size(&cluster.nodes, 3);
}

#[test]
fn a_broker_starts_although_the_controllers_cannot_reach_its_address() {
    let settings = ["process.roles=controller", "controller.listener.names=CONTROLLER,PLAINTEXT"];
    let mut cluster = Cluster::start_with(3, &settings).unwrap();
    let mut broker = cluster.start_broker(4, CLUSTER_ID).unwrap();
    wait_for_brokers(&broker, 1).unwrap();
    broker.terminate().unwrap();
    let closed = free_port().unwrap();
    broker.restart_with(&format!("advertised.listeners=PLAINTEXT://127.0.0.1:{closed}")).unwrap();
    wait_until("a ready broker", || Ok(broker.get("/readyz")?.contains("200 OK").then_some(()))).unwrap();
    // One of these is the active controller.
    for id in 1..=3 {
        cluster.node(id).terminate().unwrap();
        let topic = format!("without-{id}");
        wait_until("the broker leads a new topic", || {
            create_topic(&broker, &topic, 1, 1)?;
            Ok(partition(&broker, &topic, 0)?.filter(|found| found.leader_id == 4))
        })
        .unwrap();
        cluster.node(id).restart().unwrap();
    }
}

#[test]
fn an_unreachable_broker_leads_only_the_partitions_that_no_other_can() {
    let mut cluster = cluster(&["node.silence.timeout.ms=1250", "leader.imbalance.check.interval.seconds=1"]);
    assert_eq!(create_topic(&cluster.nodes[0], "single", 3, 1).unwrap().0, 0);
    cluster.node(3).terminate().unwrap();
    let closed = free_port().unwrap();
    cluster.node(3).restart_with(&format!("advertised.listeners=PLAINTEXT://127.0.0.1:{closed}")).unwrap();
    let node = &cluster.nodes[0];
    wait_until("the report", || Ok(node.get("/readyz")?.contains("node 3 cannot be reached").then_some(()))).unwrap();
    wait_until("other leaders", || Ok((0..PARTITIONS).all(|index| leader(node, index) != 3).then_some(()))).unwrap();
    await_isr_size(&cluster.nodes, 3);
    for index in 0..3 {
        wait_until("a leader", || Ok(partition(node, "single", index)?.filter(|found| found.leader_id > 0))).unwrap();
    }
}

#[test]
fn a_broker_joins_at_a_new_address_although_its_last_controller_has_failed() {
    let settings = ["process.roles=controller", "controller.listener.names=CONTROLLER,PLAINTEXT"];
    let mut cluster = Cluster::start_with(3, &settings).unwrap();
    let [mut failed, mut moved] = [4, 5].map(|id| cluster.start_broker(id, CLUSTER_ID).unwrap());
    wait_for_brokers(&failed, 2).unwrap();
    moved.terminate().unwrap();
    let active = quorum(&failed).unwrap().leader_id;
    failed.kill().unwrap();
    cluster.node(active).kill().unwrap();
    moved.restart_with_all(&["node.id=4", &format!("log.dirs={}", failed.data().display())]).unwrap();
    wait_until("a ready broker", || Ok(moved.get("/readyz")?.contains("200 OK").then_some(()))).unwrap();
}
