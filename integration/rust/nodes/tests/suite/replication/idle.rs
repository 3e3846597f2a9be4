//! Idle partitions add no work to the replication of the others.

use goatq_integration::cluster::{create_topic, wait_until};
use goatq_protocol::ErrorCode;

use crate::replication::min_insync::produce_until;
use crate::replication::support::{await_isr_size, cluster, leader, metric};

/// Postpones the periodic read of all partitions beyond the end of a test.
const LONG_LAG: &str = "replica.lag.time.max.ms=36000000";

#[test]
fn follower_fetches_skip_idle_partitions() {
    const IDLE_PER_NODE: u8 = 50;
    const RECORDS: u64 = 20;
    let mut cluster = cluster(&[LONG_LAG]);
    assert_eq!(create_topic(&cluster.nodes[0], "idle", 3 * i32::from(IDLE_PER_NODE), 3).unwrap().0, 0);
    for node in &cluster.nodes {
        let cached = || metric(node, "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached");
        wait_until("both followers fetch", || Ok((cached() >= 2 * u64::from(IDLE_PER_NODE)).then_some(()))).unwrap();
    }
    let leader = &*cluster.node(leader(&cluster.nodes[0], 0));
    let reads = || metric(leader, "goatq_fetch_partition_looks_total");
    let before = reads();
    (0..RECORDS).for_each(|_| produce_until(leader, -1, ErrorCode::None));
    let per_record = (reads() - before) / RECORDS;
    assert!((2..IDLE_PER_NODE.into()).contains(&per_record), "{per_record} partition reads per record");
}

#[test]
fn a_fenced_follower_rejoins_the_isr_of_idle_partitions() {
    let cluster = cluster(&[LONG_LAG, "broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=300"]);
    cluster.nodes[2].signal(rustix::process::Signal::STOP).unwrap();
    await_isr_size(&cluster.nodes[..2], 2);
    cluster.nodes[2].signal(rustix::process::Signal::CONT).unwrap();
    await_isr_size(&cluster.nodes, 3);
}
