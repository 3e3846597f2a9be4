//! Several real nodes that form one cluster.

use std::time::{Duration, Instant};

use anyhow::Context;
use goatq_protocol::message::create_topics::CreatableTopic;
use goatq_protocol::message::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumRequestPartition, DescribeQuorumRequestTopic,
};
use goatq_protocol::message::metadata::MetadataResponsePartition;
use goatq_protocol::message::{
    CreateTopicsRequest, DescribeClusterRequest, DescribeQuorumRequest, MetadataRequest, MetadataResponse,
};
use goatq_protocol::wire::Request;

use crate::node::{Node, free_port, free_ports};
use crate::peer::Peer;

/// The cluster id of all test clusters.
pub const CLUSTER_ID: &str = "goats-goats-goats-goaw";
/// Timeout for conditions that must eventually hold.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Nodes 1 to n of a cluster, each broker and controller.
pub struct Cluster {
    /// The nodes, node 1 first.
    pub nodes: Vec<Node>,
    voters: String,
}

impl Cluster {
    /// Starts `count` nodes that form a quorum.
    ///
    /// # Errors
    /// Fails if a node does not start.
    pub fn start(count: usize) -> anyhow::Result<Self> {
        Self::start_with(count, &[])
    }

    /// Starts a quorum of `count` nodes with extra `key=value` settings, in which `{id}` expands to the node id.
    ///
    /// # Errors
    /// Fails if a node does not start.
    pub fn start_with(count: usize, extra: &[&str]) -> anyhow::Result<Self> {
        let ports = free_ports(count)?;
        let voters: Vec<_> = (1..).zip(&ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
        let mut cluster = Self { nodes: Vec::new(), voters: voters.join(",") };
        for (id, port) in (1..).zip(&ports) {
            let settings = cluster.settings(id, CLUSTER_ID);
            let overrides: Vec<_> = extra.iter().map(|setting| setting.replace("{id}", &id.to_string())).collect();
            let settings: Vec<_> = settings.iter().chain(&overrides).map(String::as_str).collect();
            cluster.nodes.push(Node::start_with_listener(Some(&format!("CONTROLLER://127.0.0.1:{port}")), &settings)?);
        }
        Ok(cluster)
    }

    /// Returns the node with this id.
    pub fn node(&mut self, id: i32) -> &mut Node {
        let at = usize::try_from(id - 1).unwrap_or(usize::MAX);
        &mut self.nodes[at]
    }

    /// Returns any running node.
    ///
    /// # Errors
    /// Fails if no node is running.
    pub fn any(&self) -> anyhow::Result<&Node> {
        self.nodes.iter().find(|node| node.pid().is_some()).context("no node is running")
    }

    fn settings(&self, id: i32, cluster_id: &str) -> Vec<String> {
        vec![
            format!("node.id={id}"),
            format!("cluster.id={cluster_id}"),
            format!("controller.quorum.voters={}", self.voters),
        ]
    }

    /// Starts an additional broker-only node configured with `cluster_id`.
    ///
    /// # Errors
    /// Fails if the node does not start.
    pub fn start_broker(&self, id: i32, cluster_id: &str) -> anyhow::Result<Node> {
        let settings = self.bootstrap_settings(id, cluster_id);
        let settings: Vec<_> = settings.iter().map(String::as_str).chain(["process.roles=broker"]).collect();
        Node::start_with_listener(None, &settings)
    }

    /// Starts an additional combined broker and controller that joins the quorum as an observer.
    ///
    /// # Errors
    /// Fails if the node does not start.
    pub fn start_controller(&self, id: i32, extra: &[&str]) -> anyhow::Result<Node> {
        let settings = self.bootstrap_settings(id, CLUSTER_ID);
        let settings: Vec<_> = settings.iter().map(String::as_str).chain(extra.iter().copied()).collect();
        Node::start_with_listener(Some(&format!("CONTROLLER://127.0.0.1:{}", free_port()?)), &settings)
    }

    /// Returns the settings of a node that knows the controllers' addresses but not their ids.
    fn bootstrap_settings(&self, id: i32, cluster_id: &str) -> Vec<String> {
        let servers: Vec<_> = self.voters.split(',').filter_map(|voter| voter.split_once('@')).collect();
        let servers: Vec<_> = servers.into_iter().map(|(_, address)| address).collect();
        vec![
            format!("node.id={id}"),
            format!("cluster.id={cluster_id}"),
            format!("controller.quorum.bootstrap.servers={}", servers.join(",")),
        ]
    }
}

/// Polls until the closure returns a value.
///
/// # Errors
/// Fails on timeout.
pub fn wait_until<T>(condition: &str, mut poll: impl FnMut() -> anyhow::Result<Option<T>>) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        let result = poll();
        match result {
            Ok(Some(found)) => return Ok(found),
            Ok(None) | Err(_) if start.elapsed() < WAIT_TIMEOUT => std::thread::sleep(POLL_INTERVAL),
            Ok(None) => anyhow::bail!("timed out after {WAIT_TIMEOUT:?} waiting for: {condition}"),
            Err(error) => return Err(error.context(condition.to_owned())),
        }
    }
}

/// Sends one request on a new connection.
///
/// # Errors
/// Fails if the node does not respond.
pub fn send_request<R: Request>(node: &Node, request: &R, version: i16) -> anyhow::Result<R::Response> {
    Peer::connect(node.address())?.request(request, version)?.context("the node closed the connection")
}

/// Creates a topic and returns the error code and message.
///
/// # Errors
/// Fails if the node does not respond.
pub fn create_topic(
    node: &Node,
    name: &str,
    partitions: i32,
    replication_factor: i16,
) -> anyhow::Result<(i16, Option<String>)> {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 15_000, ..CreateTopicsRequest::default() };
    let response = send_request(node, &request, 7)?;
    let result = response.topics.into_iter().next().context("the response has no topic result")?;
    Ok((result.error_code, result.error_message.map(|message| message.to_string())))
}

/// Fetches the full cluster metadata from a node.
///
/// # Errors
/// Fails if the node does not respond.
pub fn metadata(node: &Node) -> anyhow::Result<MetadataResponse> {
    send_request(node, &MetadataRequest { topics: None, ..MetadataRequest::default() }, 12)
}

/// Waits until a node reports `count` unfenced brokers. Uses DescribeCluster, because Metadata lists fenced brokers
/// while none is unfenced.
///
/// # Errors
/// Fails on timeout.
pub fn wait_for_brokers(node: &Node, count: usize) -> anyhow::Result<()> {
    let request = DescribeClusterRequest { endpoint_type: 1, ..DescribeClusterRequest::default() };
    wait_until(&format!("{count} unfenced brokers"), || {
        Ok((send_request(node, &request, 2)?.brokers.len() == count).then_some(()))
    })
}

/// Fetches a partition's metadata, or `None` if the node does not know it yet.
///
/// # Errors
/// Fails if the node does not respond.
pub fn partition(node: &Node, topic: &str, index: i32) -> anyhow::Result<Option<MetadataResponsePartition>> {
    let topics = metadata(node)?.topics;
    let found = topics.into_iter().find(|found| found.name.as_deref() == Some(topic));
    let mut partitions = found.into_iter().flat_map(|found| found.partitions);
    Ok(partitions.find(|partition| partition.partition_index == index))
}

/// Describes the quorum through a node.
///
/// # Errors
/// Fails if the node returns an error or does not respond.
pub fn quorum(node: &Node) -> anyhow::Result<DescribeQuorumPartition> {
    let partitions = vec![DescribeQuorumRequestPartition { partition_index: 0 }];
    let topics = vec![DescribeQuorumRequestTopic { topic_name: "__cluster_metadata".into(), partitions }];
    let response = send_request(node, &DescribeQuorumRequest { topics }, 2)?;
    anyhow::ensure!(response.error_code == 0, "{:?}", response.error_message);
    let topic = response.topics.into_iter().next().context("no topic")?;
    topic.partitions.into_iter().next().context("no partition")
}
