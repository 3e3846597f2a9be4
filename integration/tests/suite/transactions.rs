//! Compares the transaction APIs, request by request, with a transcript of Kafka 4.3.1:
//! `testdata/transactions-kafka-4.3.1.txt`.
//!
//! `GOATQ_ORACLE=host:port cargo test -p goatq-integration --test suite transactions::` runs against another broker and
//! rewrites the transcript. That broker must be fresh each time, with `transaction.state.log.replication.factor=1`,
//! `transaction.state.log.min.isr=1` and `offsets.topic.replication.factor=1`.

mod authorization;
mod back_to_back;
pub(crate) mod producer;
mod reused_sequences;
mod walk;

use std::path::Path;

use goatq_integration::node::Node;

#[test]
fn transactions_match_kafka() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/transactions-kafka-4.3.1.txt");
    if let Ok(oracle) = std::env::var("GOATQ_ORACLE") {
        std::fs::write(golden, walk::walk(oracle.parse().unwrap())).unwrap();
        return;
    }
    let node = Node::start(&[]).unwrap();
    // Later Kafka releases fence a commit that follows the timeout (KAFKA-20785).
    let late_commit = |error| format!("records that come late: INVALID_PRODUCER_EPOCH\ncommit: {error}");
    let kafka = std::fs::read_to_string(golden).unwrap();
    let kafka = kafka.replace(&late_commit("INVALID_TXN_STATE"), &late_commit("PRODUCER_FENCED"));
    let ours = walk::walk(node.address());
    let differences: Vec<_> = kafka.lines().zip(ours.lines()).filter(|(kafka, ours)| kafka != ours).collect();
    assert!(differences.is_empty() && kafka.lines().count() == ours.lines().count(), "{differences:#?}");
}
