//! Memory bounds under hostile input.

use std::time::Duration;

use goatq_integration::node::Node;
use goatq_protocol::message::api_versions::ApiVersionsRequest;

use super::peer::{Peer, TestBroker};

const CONNECTIONS: usize = 500;

/// Opens connections and returns the growth in allocated memory once the node has read their data.
fn memory_growth(broker: &TestBroker, connect: impl Fn(usize) -> Peer) -> u64 {
    let node = broker.node().expect("the test started this broker");
    // Warm up shared allocations.
    drop((0..20).map(&connect).collect::<Vec<_>>());
    let before = node.anonymous_bytes().unwrap();
    let peers: Vec<_> = (0..CONNECTIONS).map(connect).collect();
    // Give the node time to read everything, while checking that it still accepts connections.
    for _ in 0..20 {
        assert!(broker.is_alive());
        std::thread::sleep(Duration::from_millis(10));
    }
    let after = node.anonymous_bytes().unwrap();
    drop(peers);
    after.saturating_sub(before)
}

#[test]
fn partial_frames_allocate_only_for_received_bytes() {
    let broker = TestBroker::with(Node::start(&[]).unwrap());
    let announce = |index: usize| {
        let mut peer = broker.connect();
        peer.write(&(100 * 1024 * 1024_i32).to_be_bytes()).unwrap();
        peer.write(&vec![0; index * 64]).unwrap();
        peer
    };
    // Up to 32 KB each, 8 MB together.
    let cost = memory_growth(&broker, announce);
    assert!(cost <= 32 << 20, "{cost} bytes");
}

#[test]
fn idle_connections_cost_a_few_kilobytes() {
    let broker = TestBroker::with(Node::start(&[]).unwrap());
    let cost = memory_growth(&broker, |_| broker.connect());
    assert!(cost <= CONNECTIONS as u64 * 12 * 1024, "{cost} bytes for idle connections");
    let cost = memory_growth(&broker, |_| {
        let mut peer = broker.connect();
        peer.request(&ApiVersionsRequest::default(), 0).unwrap().expect("expected a response");
        peer
    });
    assert!(cost <= CONNECTIONS as u64 * 16 * 1024, "{cost} bytes for connections that sent one request");
}
