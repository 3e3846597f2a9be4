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
use super::ground::Ground;
use super::site::{Role, Site};
use super::watch::Watch;
use crate::peer::Peer;
use crate::traffic::LOAD;

/// The id of the guest, an extra node that joins temporarily.
pub const GUEST: i32 = 4;
/// Request timeout, kept short because some nodes may be unreachable.
const ANSWER: Duration = Duration::from_secs(3);
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// The cluster and clients of a campaign.
pub struct Field {
    /// The nodes.
    pub sites: Vec<Site>,
    /// The network.
    pub ground: Ground,
    /// The running clients.
    pub watch: Watch,
    /// `log.durability` of the nodes.
    pub durability: &'static str,
    /// How long the row lasts.
    pub lasts: Duration,
    /// When the last fault ended, on the clients' clock.
    pub healed: Duration,
    /// The random number generator.
    pub rng: StdRng,
}

impl Field {
    /// Creates a testbed seeded from `plan`.
    pub fn new(sites: Vec<Site>, ground: Ground, watch: Watch, plan: &Plan) -> Self {
        let Plan { durability, lasts, seed, .. } = *plan;
        Self { sites, ground, watch, durability, lasts, healed: Duration::ZERO, rng: StdRng::seed_from_u64(seed) }
    }

    /// Returns the node with this id.
    ///
    /// # Panics
    /// Panics if there is no such node.
    pub fn site(&mut self, id: i32) -> &mut Site {
        self.sites.iter_mut().find(|site| site.id == id).expect("unknown node id")
    }

    /// Creates the guest node, which finds the quorum through bootstrap servers.
    ///
    /// # Errors
    /// Fails if it cannot be added to the network.
    pub fn guest(&mut self, role: Role) -> anyhow::Result<Site> {
        self.ground.add(GUEST)?;
        let first = self.sites.first().context("no nodes")?;
        let folder = first.folder.with_file_name(format!("n{GUEST}"));
        let mut guest = Site::new(GUEST, role, self.ground.address(GUEST), folder, first.system.clone());
        (guest.entrance, guest.joins) = (self.ground.entrance(GUEST), true);
        Ok(guest)
    }

    /// Tries each running broker and returns the first response.
    pub fn ask_any<R: Request>(&self, request: &R, version: i16, within: Duration) -> Option<R::Response> {
        let mut running = self.sites.iter().filter(|site| site.is_broker() && site.pid().is_some());
        running.find_map(|site| ask_within(site, request, version, within).ok())
    }

    /// Ids of brokers.
    pub fn brokers(&self) -> Vec<i32> {
        self.sites.iter().filter(|site| site.is_broker()).map(|site| site.id).collect()
    }

    /// Ids of controllers.
    pub fn controllers(&self) -> Vec<i32> {
        self.sites.iter().filter(|site| site.role != Role::Broker).map(|site| site.id).collect()
    }

    /// Starts the recovery timer now, excluding the time spent mounting or replacing disks.
    pub fn is_healed_now(&mut self) {
        self.healed = self.watch.now();
    }

    /// Marks the fault as healed and starts these stopped nodes together. Each must open its port within `timeout`.
    pub fn start_again(&mut self, nodes: &[i32], within: Duration) -> anyhow::Result<()> {
        self.is_healed_now();
        nodes.iter().try_for_each(|id| self.site(*id).spawn())?;
        nodes.iter().try_for_each(|id| self.site(*id).until_open(within))
    }

    /// Sleeps while a fault is active, for at most a quarter of the row's duration.
    pub fn hold(&self, wanted: Duration) {
        std::thread::sleep(wanted.min(self.lasts / 4));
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
        until("a leader", Duration::from_secs(30), || {
            self.sites.iter().filter(|site| site.is_broker()).find_map(|site| ask_who_leads(site, LOAD, partition))
        })
    }

    /// Returns a broker that does not lead the given load partition.
    ///
    /// # Errors
    /// See [`Field::leader`].
    pub fn follower(&self, partition: i32) -> anyhow::Result<i32> {
        let leader = self.leader(partition)?;
        self.brokers().into_iter().find(|id| *id != leader).context("the cluster has only one broker")
    }

    /// Returns the active controller and its epoch.
    ///
    /// # Errors
    /// Fails if none appears in time.
    pub fn controller(&self) -> anyhow::Result<(i32, i32)> {
        until("an active controller", Duration::from_secs(30), || {
            self.sites.iter().filter(|site| site.is_broker()).find_map(|site| quorum(site).ok())
        })
    }

    /// Waits until every broker reports a leader and a full ISR for every partition.
    ///
    /// # Errors
    /// Fails on timeout.
    pub fn until_whole(&self, within: Duration) -> anyhow::Result<()> {
        until("a full ISR on every partition", within, || {
            let brokers = self.sites.iter().filter(|site| site.is_broker() && site.pid().is_some());
            brokers.into_iter().all(is_whole).then_some(())
        })
    }

    /// Whether a load partition acknowledged a write within the last `window`.
    pub fn acked_within(&self, partition: i32, lately: Duration) -> bool {
        let (now, progress) = (self.watch.now(), self.watch.progress());
        let at = progress.acked_at.get(&(LOAD.to_owned(), partition));
        at.is_some_and(|at| now.saturating_sub(*at) <= lately)
    }

    /// Waits until every load partition has acknowledged a write after `since`, and returns how long that took.
    ///
    /// # Errors
    /// Fails on timeout.
    pub fn until_acked(&self, since: Duration, within: Duration) -> anyhow::Result<Duration> {
        until("an acknowledgement from every partition", within, || self.watch.all_acked_since(since).then_some(()))?;
        Ok(self.watch.now().saturating_sub(since))
    }
}

/// Polls until the closure returns a value.
///
/// # Errors
/// Fails on timeout.
pub fn until<T>(what: &str, within: Duration, mut look: impl FnMut() -> Option<T>) -> anyhow::Result<T> {
    let begun = Instant::now();
    loop {
        if let Some(found) = look() {
            return Ok(found);
        }
        anyhow::ensure!(begun.elapsed() < within, "timed out after {within:?} waiting for {what}");
        std::thread::sleep(LOOK_AGAIN);
    }
}

/// Sends one request on a new connection.
///
/// # Errors
/// Fails if there is no response.
pub fn ask<R: Request>(site: &Site, request: &R, version: i16) -> anyhow::Result<R::Response> {
    ask_within(site, request, version, ANSWER)
}

fn ask_within<R: Request>(site: &Site, request: &R, version: i16, within: Duration) -> anyhow::Result<R::Response> {
    let mut peer = Peer::connect_within(site.listener(), within)?;
    peer.ask(request, version)?.context("the node closed the connection")
}

/// Fetches the full cluster metadata from a node.
///
/// # Errors
/// Fails if there is no response.
pub fn metadata(site: &Site) -> anyhow::Result<MetadataResponse> {
    ask(site, &MetadataRequest { topics: None, ..MetadataRequest::default() }, 12)
}

/// Returns a partition's leader according to one node.
pub fn ask_who_leads(site: &Site, topic: &str, partition: i32) -> Option<i32> {
    let answer = metadata(site).ok()?;
    let topic = answer.topics.into_iter().find(|found| found.name.as_deref() == Some(topic))?;
    let found = topic.partitions.into_iter().find(|found| found.partition_index == partition)?;
    Some(found.leader_id).filter(|leader| *leader > 0)
}

/// Whether a node reports a leader and a full ISR for every partition.
pub fn is_whole(site: &Site) -> bool {
    let Ok(answer) = metadata(site) else { return false };
    let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.all(|partition| partition.leader_id > 0 && partition.isr_nodes.len() == partition.replica_nodes.len())
}

/// Returns the quorum leader and epoch.
///
/// # Errors
/// Fails if the node knows no leader or does not respond.
pub fn quorum(site: &Site) -> anyhow::Result<(i32, i32)> {
    let partition = describe_quorum(site)?;
    Ok((partition.leader_id, partition.leader_epoch))
}

/// Describes the quorum through a node.
///
/// # Errors
/// Fails if the node knows no leader or does not respond.
pub fn describe_quorum(site: &Site) -> anyhow::Result<DescribeQuorumPartition> {
    let partitions = vec![DescribeQuorumRequestPartition { partition_index: 0 }];
    let topics = vec![DescribeQuorumRequestTopic { topic_name: "__cluster_metadata".into(), partitions }];
    let answer = ask(site, &DescribeQuorumRequest { topics }, 2)?;
    let mut partitions = answer.topics.into_iter().flat_map(|topic| topic.partitions);
    let partition = partitions.next().context("no partition")?;
    anyhow::ensure!(answer.error_code == 0 && partition.leader_id > 0, "no leader");
    Ok(partition)
}

/// Creates a topic with three replicas.
///
/// # Errors
/// Fails if the request is rejected or there is no response.
pub fn create_topic(site: &Site, name: &str, partitions: i32) -> anyhow::Result<()> {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: 3,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 15_000, ..CreateTopicsRequest::default() };
    let result = ask(site, &request, 7)?.topics.into_iter().next().context("the response has no topic result")?;
    let made = [0, ErrorCode::TopicAlreadyExists.code()].contains(&result.error_code);
    anyhow::ensure!(made, "{:?}", result.error_message);
    Ok(())
}
