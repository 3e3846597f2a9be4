//! Clients that send requests but never read the responses.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use goatq_integration::node::Node;
use goatq_protocol::frame::encode_request;
use goatq_protocol::message::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use goatq_protocol::message::metadata::MetadataRequest;

use super::peer::{Observed, Peer, SHORT_DEADLINE_MS, TestBroker};

/// Enough requests for the responses, about 20 KB each, to overflow any kernel's socket buffers.
const REQUESTS: usize = 10_000;
/// Number of concurrent clients in the memory test, each sending fewer requests.
const CLIENTS: usize = 16;
const REQUESTS_EACH: usize = 1_000;
/// Memory allowed for all clients: 256 KiB of responses, one more response and one frame per client, plus allocator
/// overhead.
const MAX_MEMORY_GROWTH: u64 = 24 << 20;
/// How long the broker may take to close all the connections.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
const BROKER_RESOURCE_TYPE: i8 = 4;

/// Encodes `count` copies of a small request that has a large response.
fn requests(bench: &TestBroker, count: usize) -> anyhow::Result<Vec<u8>> {
    let brokers =
        bench.request(&MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() }, 9)?.brokers;
    let broker = DescribeConfigsResource {
        resource_type: BROKER_RESOURCE_TYPE,
        resource_name: brokers.first().context("no broker")?.node_id.to_string().into(),
        configuration_keys: None,
    };
    let request =
        DescribeConfigsRequest { resources: vec![broker], include_synonyms: true, include_documentation: true };
    let response_bytes: usize =
        bench.request(&request, 4)?.results.iter().map(|result| result.configs.len() * 100).sum();
    ensure!(response_bytes > 10_000, "the response has only {response_bytes} bytes");
    Ok(encode_request(7, None, &request, 4)?.concat().repeat(count))
}

/// Waits until the broker has closed `count` connections on a read or write timeout.
fn await_timeouts(node: &Node, count: u64, mut on_poll: impl FnMut()) -> anyhow::Result<()> {
    let started = Instant::now();
    while timeout_count(node)? < count {
        ensure!(started.elapsed() < CLOSE_TIMEOUT, "only {} of {count} connections timed out", timeout_count(node)?);
        on_poll();
        std::thread::sleep(Duration::from_millis(SHORT_DEADLINE_MS / 20));
    }
    Ok(())
}

fn timeout_count(node: &Node) -> anyhow::Result<u64> {
    let metrics = node.get("/metrics")?;
    let line = metrics.lines().find(|line| line.starts_with("kafka_server_socket_server_metrics_connection_timeout"));
    Ok(line.and_then(|line| line.rsplit(' ').next()).context("no such metric")?.parse()?)
}

fn response_count(peer: &mut Peer) -> usize {
    std::iter::from_fn(|| peer.receive().ok().flatten()).count()
}

/// Floods the broker from a single client.
pub(crate) fn flood(bench: &TestBroker) -> anyhow::Result<Observed> {
    let node = bench.node().context("only goatQ reports its connection timeouts")?;
    let (requests, before) = (requests(bench, REQUESTS)?, timeout_count(node)?);
    let mut peer = bench.connect_with_small_buffer()?;
    peer.write(&requests)?;
    await_timeouts(node, before + 1, || {})?;
    ensure!(node.log().contains("replies were not read"), "the connection was closed for another reason");
    let response_count = response_count(&mut peer);
    Ok(Observed::Text(if response_count < REQUESTS {
        "cut, fewer than 10000 answers".to_owned()
    } else {
        format!("{response_count}")
    }))
}

#[test]
fn unread_responses_use_bounded_memory() {
    let node = Node::start(&[&format!("response.send.timeout.ms={SHORT_DEADLINE_MS}")]).unwrap();
    let bench = TestBroker::with(node);
    let node = bench.node().expect("the test started its own node");
    let requests = requests(&bench, REQUESTS_EACH).unwrap();
    let before = node.anonymous_bytes().unwrap();
    let mut peers: Vec<_> = (0..CLIENTS).map(|_| bench.connect_with_small_buffer().unwrap()).collect();
    peers.iter_mut().for_each(|peer| peer.write(&requests).unwrap());
    let mut peak = before;
    await_timeouts(node, CLIENTS as u64, || peak = peak.max(node.anonymous_bytes().unwrap())).unwrap();
    assert!(peak - before <= MAX_MEMORY_GROWTH, "allocated memory grew from {before} to {peak} bytes");
    for peer in &mut peers {
        let response_count = response_count(peer);
        assert!(response_count < REQUESTS_EACH, "{response_count}");
    }
}
