//! The nodes, network and clients that faults act on, and helpers for querying the cluster.

use std::time::{Duration, Instant};

use anyhow::Context;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_topics::CreatableTopic;
use goatq_protocol::message::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumRequestPartition, DescribeQuorumRequestTopic,
};
use goatq_protocol::message::metadata::{MetadataRequest, MetadataResponse};
use goatq_protocol::message::{CreateTopicsRequest, DescribeQuorumRequest};
use goatq_protocol::wire::Request;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::campaign::Plan;
use super::driver::TrafficDriver;
use super::network::TestNetwork;
use super::test_node::{Role, TestNode};
use crate::peer::Peer;
use crate::traffic::LOAD;

/// The id of the guest, an extra node that joins temporarily.
pub const GUEST: i32 = 4;
/// Request timeout, kept short because some nodes may be unreachable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The cluster and clients of a campaign.
pub struct Testbed {
    /// The nodes.
    pub nodes: Vec<TestNode>,
    /// The network.
    pub network: TestNetwork,
    /// The running clients.
    pub traffic: TrafficDriver,
    /// `log.durability` of the nodes.
    pub durability: &'static str,
    /// How long the row lasts.
    pub duration: Duration,
    /// When the last fault ended, on the clients' clock.
    pub healed_at: Duration,
    /// The random number generator.
    pub rng: StdRng,
}

impl Testbed {
    /// Creates a testbed seeded from `plan`.
    pub fn new(nodes: Vec<TestNode>, network: TestNetwork, traffic: TrafficDriver, plan: &Plan) -> Self {
        let Plan { durability, duration, seed, .. } = *plan;
        Self {
            nodes,
            network,
            traffic,
            durability,
            duration,
            healed_at: Duration::ZERO,
            rng: StdRng::seed_from_u64(seed),
        }
    }

    /// Returns the node with this id.
    ///
    /// # Panics
    /// Panics if there is no such node.
    pub fn node(&mut self, id: i32) -> &mut TestNode {
        self.nodes.iter_mut().find(|node| node.id == id).expect("unknown node id")
    }

    /// Creates the guest node, which finds the quorum through bootstrap servers.
    ///
    /// # Errors
    /// Fails if it cannot be added to the network.
    pub fn guest(&mut self, role: Role) -> anyhow::Result<TestNode> {
        self.network.add(GUEST)?;
        let first = self.nodes.first().context("no nodes")?;
        let folder = first.folder.with_file_name(format!("n{GUEST}"));
        let mut guest = TestNode::new(GUEST, role, self.network.address(GUEST), folder, first.system.clone());
        (guest.command_prefix, guest.joins) = (self.network.command_prefix(GUEST), true);
        Ok(guest)
    }

    /// Tries each running broker and returns the first response.
    pub fn request_any<R: Request>(&self, request: &R, version: i16, timeout: Duration) -> Option<R::Response> {
        let mut running = self.nodes.iter().filter(|node| node.is_broker() && node.pid().is_some());
        running.find_map(|node| send_with_timeout(node, request, version, timeout).ok())
    }

    /// Ids of brokers.
    pub fn brokers(&self) -> Vec<i32> {
        self.nodes.iter().filter(|node| node.is_broker()).map(|node| node.id).collect()
    }

    /// Ids of controllers.
    pub fn controllers(&self) -> Vec<i32> {
        self.nodes.iter().filter(|node| node.role != Role::Broker).map(|node| node.id).collect()
    }

    /// Starts the recovery timer now, excluding the time spent mounting or replacing disks.
    pub fn mark_healed(&mut self) {
        self.healed_at = self.traffic.now();
    }

    /// Marks the fault as healed and starts these stopped nodes together. Each must open its port within `timeout`.
    pub fn restart(&mut self, ids: &[i32], timeout: Duration) -> anyhow::Result<()> {
        self.mark_healed();
        ids.iter().try_for_each(|id| self.node(*id).spawn())?;
        ids.iter().try_for_each(|id| self.node(*id).wait_listening(timeout))
    }

    /// Sleeps while a fault is active, for at most a quarter of the row's duration.
    pub fn hold(&self, duration: Duration) {
        std::thread::sleep(duration.min(self.duration / 4));
    }

    /// Returns a random broker.
    pub fn any_broker(&mut self) -> i32 {
        let brokers = self.brokers();
        brokers[self.rng.random_range(0..brokers.len())]
    }

    /// Returns the leader of a load partition.
    ///
    /// # Errors
    /// Fails if no leader appears in time.
    pub fn leader(&self, partition: i32) -> anyhow::Result<i32> {
        wait_until("a leader", Duration::from_secs(30), || {
            self.nodes.iter().filter(|node| node.is_broker()).find_map(|node| partition_leader(node, LOAD, partition))
        })
    }

    /// Returns a broker that does not lead the given load partition.
    ///
    /// # Errors
    /// See [`Testbed::leader`].
    pub fn follower(&self, partition: i32) -> anyhow::Result<i32> {
        let leader = self.leader(partition)?;
        self.brokers().into_iter().find(|id| *id != leader).context("the cluster has only one broker")
    }

    /// Returns the active controller and its epoch.
    ///
    /// # Errors
    /// Fails if none appears in time.
    pub fn controller(&self) -> anyhow::Result<(i32, i32)> {
        wait_until("an active controller", Duration::from_secs(30), || {
            self.nodes.iter().filter(|node| node.is_broker()).find_map(|node| quorum(node).ok())
        })
    }

    /// Waits until every broker reports a leader and a full ISR for every partition.
    ///
    /// # Errors
    /// Fails on timeout.
    pub fn wait_fully_replicated(&self, timeout: Duration) -> anyhow::Result<()> {
        wait_until("a full ISR on every partition", timeout, || {
            let brokers = self.nodes.iter().filter(|node| node.is_broker() && node.pid().is_some());
            brokers.into_iter().all(is_fully_replicated).then_some(())
        })
    }

    /// Whether a load partition acknowledged a write within the last `window`.
    pub fn acked_within(&self, partition: i32, window: Duration) -> bool {
        let (now, progress) = (self.traffic.now(), self.traffic.progress());
        let at = progress.acked_at.get(&(LOAD.to_owned(), partition));
        at.is_some_and(|at| now.saturating_sub(*at) <= window)
    }

    /// Waits until every load partition has acknowledged a write after `since`, and returns how long that took.
    ///
    /// # Errors
    /// Fails on timeout.
    pub fn wait_acked(&self, since: Duration, timeout: Duration) -> anyhow::Result<Duration> {
        wait_until("an acknowledgement from every partition", timeout, || {
            self.traffic.all_acked_since(since).then_some(())
        })?;
        Ok(self.traffic.now().saturating_sub(since))
    }
}

/// Polls until the closure returns a value.
///
/// # Errors
/// Fails on timeout.
pub fn wait_until<T>(condition: &str, timeout: Duration, mut poll: impl FnMut() -> Option<T>) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = poll() {
            return Ok(found);
        }
        anyhow::ensure!(start.elapsed() < timeout, "timed out after {timeout:?} waiting for {condition}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Sends one request on a new connection.
///
/// # Errors
/// Fails if there is no response.
pub fn send_request<R: Request>(node: &TestNode, request: &R, version: i16) -> anyhow::Result<R::Response> {
    send_with_timeout(node, request, version, REQUEST_TIMEOUT)
}

fn send_with_timeout<R: Request>(
    node: &TestNode,
    request: &R,
    version: i16,
    timeout: Duration,
) -> anyhow::Result<R::Response> {
    let mut peer = Peer::connect_with_timeout(node.listener(), timeout)?;
    peer.request(request, version)?.context("the node closed the connection")
}

/// Fetches the full cluster metadata from a node.
///
/// # Errors
/// Fails if there is no response.
pub fn metadata(node: &TestNode) -> anyhow::Result<MetadataResponse> {
    send_request(node, &MetadataRequest { topics: None, ..MetadataRequest::default() }, 12)
}

/// Returns a partition's leader according to one node.
pub fn partition_leader(node: &TestNode, topic: &str, partition: i32) -> Option<i32> {
    let response = metadata(node).ok()?;
    let topic = response.topics.into_iter().find(|found| found.name.as_deref() == Some(topic))?;
    let found = topic.partitions.into_iter().find(|found| found.partition_index == partition)?;
    Some(found.leader_id).filter(|leader| *leader > 0)
}

/// Whether a node reports a leader and a full ISR for every partition.
pub fn is_fully_replicated(node: &TestNode) -> bool {
    let Ok(response) = metadata(node) else { return false };
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.all(|partition| partition.leader_id > 0 && partition.isr_nodes.len() == partition.replica_nodes.len())
}

/// Returns the quorum leader and epoch.
///
/// # Errors
/// Fails if the node knows no leader or does not respond.
pub fn quorum(node: &TestNode) -> anyhow::Result<(i32, i32)> {
    let partition = describe_quorum(node)?;
    Ok((partition.leader_id, partition.leader_epoch))
}

/// Describes the quorum through a node.
///
/// # Errors
/// Fails if the node knows no leader or does not respond.
pub fn describe_quorum(node: &TestNode) -> anyhow::Result<DescribeQuorumPartition> {
    let partitions = vec![DescribeQuorumRequestPartition { partition_index: 0 }];
    let topics = vec![DescribeQuorumRequestTopic { topic_name: "__cluster_metadata".into(), partitions }];
    let response = send_request(node, &DescribeQuorumRequest { topics }, 2)?;
    let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    let partition = partitions.next().context("no partition")?;
    anyhow::ensure!(response.error_code == 0 && partition.leader_id > 0, "no leader");
    Ok(partition)
}

/// Creates a topic with three replicas.
///
/// # Errors
/// Fails if the request is rejected or there is no response.
pub fn create_topic(node: &TestNode, name: &str, partitions: i32) -> anyhow::Result<()> {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: 3,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 15_000, ..CreateTopicsRequest::default() };
    let result =
        send_request(node, &request, 7)?.topics.into_iter().next().context("the response has no topic result")?;
    let created = [0, ErrorCode::TopicAlreadyExists.code()].contains(&result.error_code);
    anyhow::ensure!(created, "{:?}", result.error_message);
    Ok(())
}
