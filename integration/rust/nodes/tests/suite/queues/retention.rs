//! Retention keeps delayed records on every replica, with no group at all.

use goatq_integration::cluster::{Cluster, wait_for_brokers};

use super::*;
use crate::mirror::succeeds;

fn keeps_delayed_records(limit: &str) {
    let settings = ["log.retention.check.interval.ms=100", "log.initial.task.delay.ms=0"];
    let mut nodes = Cluster::start_with(2, &settings).unwrap().nodes;
    wait_for_brokers(&nodes[0], 2).unwrap();
    create(&nodes[0], TOPIC, &[1, 2], "queue.enable=true queue.delivery.delay.ms=3600000 segment.bytes=1048576");
    // Each record gets its own segment.
    for header in ["goatq-delay-ms=0", "", "goatq-delay-ms=0", "goatq-delay-ms=3600000", "goatq-delay-ms=0"] {
        produce(&nodes, &[&format!("{} {header}", "x".repeat(300_000))]);
    }
    let await_hold = |nodes: &[Node], offset| {
        for replica in nodes.chunks(1) {
            await_metric(replica, "goatq_queue_retention_held", 1);
            await_metric(replica, "kafka_log_log_logstartoffset", offset);
        }
    };
    succeeds(&nodes[0], &format!("topic alter jobs -c {limit}"));
    await_hold(&nodes, 1);
    restart_all(&mut nodes);
    await_hold(&nodes, 1);
    succeeds(&nodes[0], "topic alter jobs -c queue.delivery.delay.ms=1 -c retention.ms=1");
    await_hold(&nodes, 3);
}

#[test]
fn retention_by_time_keeps_delayed_records() {
    keeps_delayed_records("retention.ms=1");
}

#[test]
fn retention_by_size_keeps_delayed_records() {
    keeps_delayed_records("retention.bytes=1");
}
