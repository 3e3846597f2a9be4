//! Leaders are killed under load.

use goatq_integration::client;
use goatq_integration::workload::Writer;

use crate::replication::support::{PARTITIONS, Reader, TOPIC, await_isr_size, cluster, finish, leader};

#[test]
fn nothing_acknowledged_is_lost_when_leaders_are_killed() {
    let mut cluster = cluster(&[]);
    let writer = Writer::start(client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap();
    let mut reader = Reader::new(&cluster.nodes);
    writer.wait_for_acks(300).unwrap();
    for round in 0..3 {
        let victim = leader(cluster.any().unwrap(), 0);
        writer.longest_gap();
        cluster.node(victim).kill().unwrap();
        writer.wait_for_acks(300).unwrap();
        println!("round {round}: {:?} without an acknowledgement after killing node {victim}", writer.longest_gap());
        reader.read(50);
        await_isr_size(&cluster.nodes, 2);
        assert_ne!(leader(cluster.any().unwrap(), 0), victim);
        cluster.node(victim).restart().unwrap();
        await_isr_size(&cluster.nodes, 3);
        writer.wait_for_acks(300).unwrap();
        reader.read(50);
    }
    // Close the consumer first: that is slow once the brokers are down.
    drop(reader);
    finish(cluster, writer);
}
