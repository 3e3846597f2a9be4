//! Tests three voters on an in-memory network, covering multi-node behavior and the transport interface.
//!
//! The tests use tokio's paused clock, which jumps to the next timer whenever all tasks are idle.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use crate::raft::support::{AnyConfig, directory_id, sim_storage};
use goatq_controller::{
    Controller,
    raft::{
        Entry,
        network::{Loss, LossListener, QuorumReply, QuorumRequest, QuorumTransport, TransportError},
    },
    service::{ClusterConfig, QuorumNode, QuorumTiming, StartError},
};
use goatq_metadata::SubmitError;
use goatq_metadata::{
    decide::configs::AlterConfigs,
    image::{ConfigResource, Endpoint},
};
use goatq_protocol::Uuid;
use goatq_storage::io::sim::SimDisk;
use openraft::EntryPayload;
use parking_lot::Mutex;

/// A fully connected network in which nodes can be isolated.
#[derive(Clone, Default)]
pub(crate) struct TestNetwork {
    pub(crate) nodes: Arc<Mutex<BTreeMap<u64, Controller>>>,
    pub(crate) isolated: Arc<Mutex<BTreeSet<u64>>>,
    /// Callers and targets whose requests are dropped. Requests in the other direction still get responses.
    pub(crate) blocked: Arc<Mutex<BTreeSet<(u64, u64)>>>,
    /// A node whose appends are dropped, except heartbeats.
    pub(crate) deaf_to_entries: Arc<Mutex<Option<u64>>>,
    /// Added to each request and each response.
    pub(crate) delay: Arc<Mutex<Duration>>,
    /// Each node's directory id. As in the real transport, Raft requests to a node with an unexpected directory fail.
    disks: Arc<Mutex<BTreeMap<u64, Uuid>>>,
    /// Each node's disconnect listener.
    listeners: Arc<Mutex<BTreeMap<u64, LossListener>>>,
    /// Optional bandwidth limit for entries.
    pub(crate) bytes_per_ms: Arc<Mutex<Option<usize>>>,
}

impl TestNetwork {
    /// Returns the transfer time of a request.
    fn latency(&self, request: &QuorumRequest) -> Duration {
        let (Some(bytes_per_ms), QuorumRequest::Append(append)) = (*self.bytes_per_ms.lock(), request) else {
            return Duration::from_millis(1);
        };
        let size = |entry: &Entry| if let EntryPayload::Normal(data) = &entry.payload { data.records.len() } else { 0 };
        let bytes: usize = append.entries.iter().map(size).sum();
        Duration::from_millis(1 + (bytes / bytes_per_ms) as u64)
    }

    /// Notifies one node that another refused its connection.
    pub(crate) fn refuse(&self, caller: u64, target: u64) {
        self.listeners.lock()[&caller](target, Loss::Refused);
    }

    /// Notifies all other nodes that this node's connections closed.
    pub(crate) fn disconnect(&self, node: u64) {
        let listeners = self.listeners.lock();
        listeners.iter().filter(|(other, _)| **other != node).for_each(|(_, listener)| listener(node, Loss::Ended));
    }
}

/// One node's handle to the network.
struct TestTransport {
    from: u64,
    network: TestNetwork,
}

impl QuorumTransport for TestTransport {
    fn tell_losses(&self, listener: LossListener) {
        self.network.listeners.lock().insert(self.from, listener);
    }

    fn send(&self, target: u64, node: &QuorumNode, request: QuorumRequest, deadline: Duration) -> QuorumReply {
        let (from, network) = (self.from, self.network.clone());
        let known = node.directory_id;
        let other_disk = network.disks.lock().get(&target).is_some_and(|disk| *disk != known) && !known.is_zero();
        if other_disk && !matches!(request, QuorumRequest::Call(_)) {
            let reason = "directory id mismatch".to_owned();
            return Box::pin(async move { Err(TransportError { target, reason, sent: false }) });
        }
        let has_entries = matches!(&request, QuorumRequest::Append(append) if !append.entries.is_empty());
        let is_dropped = has_entries && *network.deaf_to_entries.lock() == Some(target);
        let open = move |network: &TestNetwork| {
            !is_dropped
                && network.isolated.lock().is_disjoint(&BTreeSet::from([from, target]))
                && !network.blocked.lock().contains(&(from, target))
        };
        Box::pin(async move {
            let lost = |reason: &str| TransportError { target, reason: reason.to_owned(), sent: true };
            let delay = *network.delay.lock();
            let latency = network.latency(&request) + delay;
            tokio::time::sleep(latency.min(deadline)).await;
            let node = network.nodes.lock().get(&target).cloned();
            if latency > deadline {
                // The request still arrives after the timeout.
                tokio::spawn(async move {
                    tokio::time::sleep(latency - deadline).await;
                    if let Some(node) = node {
                        drop(node.handle(request).await);
                    }
                });
                return Err(lost("request timed out"));
            }
            let Some(node) = node.filter(|_| open(&network)) else {
                tokio::time::sleep(deadline).await;
                return Err(lost("no response"));
            };
            let response = tokio::time::timeout(deadline, node.handle(request)).await;
            let response =
                response.map_err(|_| lost("request timed out"))?.map_err(|error| lost(&error.to_string()))?;
            tokio::time::sleep(Duration::from_millis(1) + delay).await;
            if open(&network) && latency + delay <= deadline {
                Ok(response)
            } else {
                Err(lost("the response was lost"))
            }
        })
    }
}

pub(crate) struct Quorum {
    pub(crate) network: TestNetwork,
    pub(crate) disks: BTreeMap<u64, SimDisk>,
    voters: Vec<u64>,
    incarnations: u8,
}

pub(crate) const NODES: [u64; 3] = [1, 2, 3];

pub(crate) fn number(node: u64) -> i32 {
    i32::try_from(node).unwrap()
}

impl Quorum {
    pub(crate) async fn start() -> Quorum {
        Self::of(3).await
    }

    /// Starts voters 1 to `count`.
    pub(crate) async fn of(count: u64) -> Quorum {
        let voters = (1..=count).collect();
        let mut quorum = Quorum { network: TestNetwork::default(), disks: BTreeMap::new(), voters, incarnations: 0 };
        for node in 1..=count {
            quorum.start_node(node).await;
        }
        quorum
    }

    pub(crate) async fn start_node(&mut self, node: u64) {
        self.start_with(node, directory_id(number(node))).await;
    }

    /// Starts a node with the given directory id. Nodes outside [`NODES`] are observers.
    pub(crate) async fn start_with(&mut self, node: u64, directory: Uuid) {
        self.try_start(node, directory).await.unwrap();
    }

    pub(crate) async fn try_start(&mut self, node: u64, directory: Uuid) -> Result<(), StartError> {
        self.incarnations += 1;
        let voter = |node| QuorumNode { directory_id: directory_id(number(node)), endpoints: Vec::new() };
        let config = ClusterConfig {
            cluster_id: Some("three-three-three-thre".into()),
            voters: self.voters.iter().map(|&node| (number(node), voter(node))).collect(),
            // Voter endpoints are already known to the other nodes.
            endpoints: if NODES.contains(&node) { Vec::new() } else { vec![Endpoint::default()] },
            timing: QuorumTiming { snapshot_every: 20, ..QuorumTiming::default() },
            ..ClusterConfig::single(number(node), directory, [self.incarnations; 32])
        };
        self.network.disks.lock().insert(node, directory);
        let transport = Arc::new(TestTransport { from: node, network: self.network.clone() });
        let storage = sim_storage(self.disks.entry(node).or_insert_with(|| SimDisk::new(node)));
        let controller =
            Controller::start(config, super::support::COMBINED, storage, Arc::new(AnyConfig), transport).await?;
        self.network.nodes.lock().insert(node, controller);
        Ok(())
    }

    /// Stops a node cleanly.
    pub(crate) async fn stop(&mut self, node: u64) {
        let controller = self.network.nodes.lock().remove(&node).unwrap();
        controller.shutdown().await;
        self.disks.insert(node, self.disks[&node].restart());
    }

    /// Simulates a power loss on a node.
    pub(crate) async fn crash(&mut self, node: u64) {
        let controller = self.network.nodes.lock().remove(&node).unwrap();
        let disk = self.disks[&node].crash();
        controller.shutdown().await;
        self.disks.insert(node, disk);
    }

    /// Returns the disk state that a power loss would leave now.
    pub(crate) fn copy_disk(&self, node: u64) -> SimDisk {
        self.disks[&node].crash_image()
    }

    /// Replaces the disk of a stopped node.
    pub(crate) fn set_disk(&mut self, node: u64, disk: SimDisk) {
        self.disks.insert(node, disk);
    }

    /// Gives a stopped node an empty disk.
    pub(crate) fn wipe(&mut self, node: u64) {
        self.disks.insert(node, SimDisk::new(node + 100));
    }

    pub(crate) fn node(&self, node: u64) -> Controller {
        self.network.nodes.lock()[&node].clone()
    }

    /// Waits until a connected node leads and the cluster has an id.
    pub(crate) async fn leader(&self) -> u64 {
        loop {
            tokio::time::sleep(Duration::from_millis(20)).await;
            for (node, controller) in self.network.nodes.lock().iter() {
                let connected = !self.network.isolated.lock().contains(node);
                let leads = controller.status().leader == Some(number(*node));
                if connected && leads && !controller.image().cluster_id.is_empty() {
                    return *node;
                }
            }
        }
    }

    /// Sets a config value through the current leader.
    pub(crate) async fn set(&self, value: u32) {
        loop {
            let leader = self.node(self.leader().await);
            match leader.submit(set(value)).await {
                Ok(response) => return assert_eq!(response.resources[0].1, Ok(())),
                Err(SubmitError::NotLeader { .. } | SubmitError::Unknown) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Waits until all nodes have the same image with that value in it.
    pub(crate) async fn agree_on(&self, value: u32) {
        loop {
            let images: Vec<_> = self.network.nodes.lock().values().map(Controller::image).collect();
            let has = images.iter().all(|image| image.configs.value(&resource(), "k") == Some(&value.to_string()));
            if has && images.iter().all(|image| image.same_content(&images[0])) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

fn resource() -> ConfigResource {
    ConfigResource::all_brokers()
}

pub(crate) fn set(value: u32) -> AlterConfigs {
    AlterConfigs {
        resources: vec![(resource(), vec![("k".into(), Some(value.to_string().into()))])],
        validate_only: false,
    }
}

#[tokio::test(start_paused = true)]
async fn every_node_gets_every_change() {
    let quorum = Quorum::start().await;
    let leader = quorum.leader().await;
    quorum.set(1).await;
    quorum.agree_on(1).await;
    let follower = NODES.into_iter().find(|node| *node != leader).unwrap();
    let refused = quorum.node(follower).submit_here(set(2)).await.unwrap_err();
    assert_eq!(refused, SubmitError::NotLeader { leader: Some(number(leader)) });
    let status = quorum.node(leader).status();
    assert_eq!(status.voters.len(), 3);
    assert_eq!(status.replicated.len(), 3);
    assert_eq!(quorum.node(follower).image().cluster_id, "three-three-three-thre");
}

#[tokio::test(start_paused = true)]
async fn long_entries_pass_a_slow_link() {
    let quorum = Quorum::start().await;
    quorum.set(1).await;
    *quorum.network.bytes_per_ms.lock() = Some(4_000);
    let leader = quorum.node(quorum.leader().await);
    let long = || Some("v".repeat(30_000).into());
    let values = (0..40).map(|number| (format!("long.{number}").into(), long()));
    let change = AlterConfigs { resources: vec![(resource(), values.collect())], validate_only: false };
    let changed = tokio::time::timeout(Duration::from_secs(20), leader.submit(change)).await;
    assert_eq!(changed.expect("the append keeps timing out and being resent").unwrap().resources[0].1, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn voter_catches_up_from_an_older_log_copy() {
    let mut quorum = Quorum::start().await;
    quorum.set(1).await;
    quorum.agree_on(1).await;
    let leader = quorum.leader().await;
    let voter = NODES.into_iter().find(|node| *node != leader).unwrap();
    let older = quorum.copy_disk(voter);
    for value in 2..8 {
        quorum.set(value).await;
    }
    quorum.agree_on(7).await;
    quorum.crash(voter).await;
    quorum.set_disk(voter, older);
    quorum.start_node(voter).await;
    let agreed = tokio::time::timeout(Duration::from_secs(20), quorum.agree_on(7)).await;
    assert!(agreed.is_ok(), "the voter never caught up");
}

#[tokio::test(start_paused = true)]
async fn isolated_leader_is_replaced() {
    let quorum = Quorum::start().await;
    quorum.set(1).await;
    let old = quorum.leader().await;
    quorum.network.isolated.lock().insert(old);
    // The old leader has not noticed yet. Commands sent to it must not take effect.
    let pending = tokio::spawn({
        let old = quorum.node(old);
        async move { old.submit_here(set(99)).await }
    });
    quorum.set(2).await;
    let new = quorum.leader().await;
    assert_ne!(new, old);
    assert!(quorum.node(new).status().term > 1);
    quorum.network.isolated.lock().clear();
    quorum.agree_on(2).await;
    assert!(pending.await.unwrap().is_err(), "a change was acknowledged that did not happen");
}

#[tokio::test(start_paused = true)]
async fn lagging_node_receives_a_snapshot() {
    let mut quorum = Quorum::start().await;
    quorum.set(0).await;
    let leader = quorum.leader().await;
    let offline = NODES.into_iter().find(|node| *node != leader).unwrap();
    quorum.crash(offline).await;
    for value in 1..=150 {
        quorum.set(value).await;
    }
    quorum.start_node(offline).await;
    quorum.agree_on(150).await;
    assert!(quorum.node(offline).status().snapshot_index > 50);
    quorum.set(151).await;
    quorum.agree_on(151).await;
}

#[tokio::test(start_paused = true)]
async fn power_loss_on_all_nodes_loses_no_acknowledged_change() {
    let mut quorum = Quorum::start().await;
    for value in 1..=12 {
        quorum.set(value).await;
        let victim = NODES[value as usize % 3];
        if value % 4 == 0 {
            for node in NODES {
                quorum.crash(node).await;
            }
            for node in NODES {
                quorum.start_node(node).await;
            }
        } else {
            quorum.crash(victim).await;
            quorum.start_node(victim).await;
        }
        quorum.agree_on(value).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_quorum_can_be_stopped() {
    let quorum = Quorum::start().await;
    quorum.set(1).await;
    let leader = quorum.leader().await;
    quorum.network.isolated.lock().insert(leader);
    let controller = quorum.node(leader);
    let pending = tokio::spawn({
        let controller = controller.clone();
        async move { controller.submit(set(2)).await }
    });
    tokio::task::yield_now().await;
    controller.shutdown().await;
    assert!(pending.await.unwrap().is_err());
}
