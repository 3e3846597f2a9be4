//! Compares the group APIs, version by version, with transcripts of Kafka 4.3.1:
//!
//! - `testdata/groups-kafka-4.3.1.txt`: classic groups.
//! - `testdata/groups-lapses-kafka-4.3.1.txt`: members that time out.
//! - `testdata/groups-consumers-kafka-4.3.1.txt`: consumer groups (KIP-848).
//! - `testdata/groups-mixed-kafka-4.3.1.txt`: migration between the two protocols.
//!
//! Each line has a request's label, the versions that gave the same response, and that response.
//! `GOATQ_ORACLE=host:port cargo test -p goatq-integration --test suite groups::NAME` runs a test against another
//! broker and rewrites its transcript. That broker needs `group.initial.rebalance.delay.ms=0` and
//! `group.consumer.assignment.interval.ms=0`, and must be fresh each time.

mod authorization;
mod consumers;
mod lapses;
mod mixed;
mod requests;
mod scale;
mod scheduling;
pub(crate) mod shares;
mod show;
mod walk;
mod wire;

use std::path::Path;

use goatq_integration::node::Node;

#[test]
fn classic_groups_match_kafka() {
    compare("testdata/groups-kafka-4.3.1.txt", walk::walk);
}

#[test]
fn member_timeouts_match_kafka() {
    compare("testdata/groups-lapses-kafka-4.3.1.txt", lapses::walk);
}

#[test]
fn consumer_groups_match_kafka() {
    compare("testdata/groups-consumers-kafka-4.3.1.txt", consumers::walk);
}

#[test]
fn protocol_migration_matches_kafka() {
    compare("testdata/groups-mixed-kafka-4.3.1.txt", mixed::walk);
}

fn compare(golden: &str, walk: fn(&str) -> String) {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join(golden);
    if let Ok(oracle) = std::env::var("GOATQ_ORACLE") {
        std::fs::write(golden, walk(&oracle)).unwrap();
        return;
    }
    let node = Node::start(&["group.initial.rebalance.delay.ms=0", "group.consumer.assignment.interval.ms=0"]).unwrap();
    let (kafka, ours) = (std::fs::read_to_string(golden).unwrap(), walk(&node.bootstrap()));
    let differences: Vec<_> = diff(&kafka, &ours).collect();
    assert!(differences.is_empty(), "responses differ from Kafka's:\n{}", differences.join("\n"));
}

/// Returns the lines found only in `one`, prefixed with `-`, and only in `other`, prefixed with `+`.
fn diff(one: &str, other: &str) -> impl Iterator<Item = String> {
    let missing = one.lines().filter(|line| !other.lines().any(|found| found == *line)).map(|line| format!("-{line}"));
    let added = other.lines().filter(|line| !one.lines().any(|found| found == *line)).map(|line| format!("+{line}"));
    missing.chain(added).collect::<Vec<_>>().into_iter()
}
