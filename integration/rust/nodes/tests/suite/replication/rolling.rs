//! A rolling restart with controlled shutdown, under load.

use goatq_integration::client;
use goatq_integration::workload::Writer;

use crate::replication::support::{PARTITIONS, Reader, TOPIC, await_isr_size, cluster, finish};

#[test]
fn rolling_restart_causes_no_client_errors() {
    let mut cluster = cluster(&[]);
    let writer = Writer::start(client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap();
    let mut reader = Reader::new(&cluster.nodes);
    writer.wait_for_acks(300).unwrap();
    for id in 1..=3 {
        writer.longest_gap();
        assert!(cluster.node(id).terminate().unwrap().success());
        writer.wait_for_acks(300).unwrap();
        println!("node {id}: {:?} without an acknowledgement while it stopped", writer.longest_gap());
        reader.read(50);
        cluster.node(id).restart().unwrap();
        await_isr_size(&cluster.nodes, 3);
        writer.wait_for_acks(300).unwrap();
        println!("node {id}: {:?} without an acknowledgement while it restarted", writer.longest_gap());
        reader.read(50);
    }
    drop(reader);
    finish(cluster, writer);
}
