//! A broker advertises a wrong inter-broker address.

use goatq_integration::cluster::{wait_for_brokers, wait_until};

use crate::replication::support::{await_isr_size, cluster};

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
