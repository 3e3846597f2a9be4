//! Membership changes: brokers and voters are added, removed and replaced during controller kills and network
//! partitions.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use goatq_protocol::message::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use goatq_protocol::message::elect_leaders::ElectLeadersRequest;
use goatq_protocol::message::{RemoveRaftVoterRequest, UnregisterBrokerRequest};
use goatq_protocol::{ErrorCode, Uuid};

use super::Fault;
use crate::faults::test_node::{Role, TestNode};
use crate::faults::testbed;
use crate::faults::testbed::{GUEST, Testbed, wait_until};
use crate::traffic::{LOAD, PARTITIONS};

/// How long each step may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of a voter change request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Duration of a network partition.
const PARTITION_DURATION: Duration = Duration::from_secs(3);
const ELECTION_DELAY: Duration = Duration::from_millis(200);

/// Adds, removes and replaces brokers and voters.
#[derive(Debug, Default)]
pub struct Members {
    guest: Option<TestNode>,
}

impl Fault for Members {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        match round % 3 {
            0 => self.temporary_broker(testbed),
            1 => self.temporary_voter(testbed),
            _ => replace(testbed),
        }
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        testbed.network.heal()?;
        if let Some(mut guest) = self.guest.take() {
            guest.kill()?;
        }
        Ok(())
    }
}

impl Members {
    fn start(&mut self, testbed: &mut Testbed, role: Role) -> anyhow::Result<()> {
        let mut guest = testbed.guest(role)?;
        // Each guest starts with an empty disk.
        wipe(&guest.data)?;
        guest.start()?;
        self.guest = Some(guest);
        wait_until("the guest to appear in metadata", STEP_TIMEOUT, || is_advertised(testbed, GUEST).then_some(()))
    }

    /// Shuts the guest down cleanly and unregisters it.
    fn remove_guest(&mut self, testbed: &Testbed) -> anyhow::Result<()> {
        let mut guest = self.guest.take().context("no guest")?;
        if guest.is_running() {
            guest.terminate()?;
        }
        let request = UnregisterBrokerRequest { broker_id: GUEST };
        wait_until("the guest to be unregistered", STEP_TIMEOUT, || {
            testbed
                .request_any(&request, 0, REQUEST_TIMEOUT)
                .is_some_and(|response| response.error_code == 0)
                .then_some(())
        })
    }

    fn temporary_broker(&mut self, testbed: &mut Testbed) -> anyhow::Result<String> {
        self.start(testbed, Role::Broker)?;
        for partition in 0..PARTITIONS {
            let others = [1, 2, 3].into_iter().filter(|id| *id != 1 + partition % 3);
            reassign(testbed, partition, &[GUEST].into_iter().chain(others).collect::<Vec<_>>())?;
        }
        let killed = kill_controller(testbed)?;
        testbed.node(killed).start()?;
        wait_for_reassignments(testbed)?;
        elect_preferred(testbed);
        wait_until("the guest to become leader", STEP_TIMEOUT, || (testbed.leader(0).ok()? == GUEST).then_some(()))?;
        let since = testbed.traffic.now();
        testbed.wait_acked(since, STEP_TIMEOUT).context("writes to the guest failed")?;
        for partition in 0..PARTITIONS {
            reassign(testbed, partition, &[1, 2, 3])?;
        }
        wait_for_reassignments(testbed)?;
        self.remove_guest(testbed)?;
        Ok(format!("broker {GUEST} joined, led and left; active controller {killed} was killed meanwhile"))
    }

    fn temporary_voter(&mut self, testbed: &mut Testbed) -> anyhow::Result<String> {
        self.start(testbed, Role::Both)?;
        let directory = wait_for_voter(testbed, GUEST)?;
        let killed = kill_controller(testbed)?;
        testbed
            .wait_acked(testbed.traffic.now(), STEP_TIMEOUT)
            .context("writes did not resume after the active controller was killed")?;
        testbed.node(killed).start()?;
        let partitioned = testbed.any_broker();
        for other in testbed.brokers().into_iter().chain([GUEST]).filter(|other| *other != partitioned) {
            testbed.network.partition(partitioned, other)?;
        }
        std::thread::sleep(PARTITION_DURATION);
        testbed.network.heal()?;
        // Stop it first: a running node with auto-join would add itself again.
        self.guest.as_mut().context("no guest")?.terminate()?;
        remove_voter(testbed, GUEST, directory)?;
        self.remove_guest(testbed)?;
        Ok(format!(
            "voter {GUEST} joined and left; active controller {killed} was killed and node {partitioned} was partitioned"
        ))
    }
}

/// Kills a voter, removes it from the quorum, wipes its disk and lets it rejoin.
fn replace(testbed: &mut Testbed) -> anyhow::Result<String> {
    let id = testbed.any_broker();
    let directory = wait_for_voter(testbed, id)?;
    testbed.node(id).kill()?;
    remove_voter(testbed, id, directory)?;
    let node = testbed.node(id);
    wipe(&node.data)?;
    // From now on it uses bootstrap servers and auto-join.
    node.joins = true;
    node.start()?;
    let start = Instant::now();
    let new_directory = wait_for_voter(testbed, id)?;
    ensure!(new_directory != directory, "node {id} is still a voter with its old directory id");
    Ok(format!("node {id} was replaced and became a voter again after {:.1?}", start.elapsed()))
}

fn wipe(data: &PathBuf) -> anyhow::Result<()> {
    if data.exists() {
        std::fs::remove_dir_all(data)?;
    }
    Ok(())
}

fn kill_controller(testbed: &mut Testbed) -> anyhow::Result<i32> {
    // Never kill the guest: it may be the only node that knows about the pending change.
    let id = wait_until("an active controller other than the guest", STEP_TIMEOUT, || {
        testbed.controller().ok().map(|(id, _)| id).filter(|id| testbed.brokers().contains(id))
    })?;
    testbed.node(id).kill()?;
    Ok(id)
}

fn is_advertised(testbed: &Testbed, broker: i32) -> bool {
    let shown = |node: &TestNode| {
        testbed::metadata(node).is_ok_and(|response| response.brokers.iter().any(|known| known.node_id == broker))
    };
    testbed.nodes.iter().filter(|node| node.pid().is_some()).all(shown)
}

/// Waits until a node is a voter and returns its directory id.
fn wait_for_voter(testbed: &Testbed, id: i32) -> anyhow::Result<Uuid> {
    wait_until(&format!("node {id} to become a voter"), STEP_TIMEOUT, || {
        let quorum = testbed.nodes.iter().find_map(|node| testbed::describe_quorum(node).ok())?;
        let voter = quorum.current_voters.into_iter().find(|voter| voter.replica_id == id)?;
        Some(voter.replica_directory_id).filter(|directory| !directory.is_zero())
    })
}

fn remove_voter(testbed: &Testbed, id: i32, directory: Uuid) -> anyhow::Result<()> {
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id: directory };
    let done = [ErrorCode::None.code(), ErrorCode::VoterNotFound.code()];
    wait_until(&format!("voter {id} to be removed"), STEP_TIMEOUT, || {
        let response = testbed.request_any(&request, 0, REQUEST_TIMEOUT);
        response.is_some_and(|response| done.contains(&response.error_code)).then_some(())
    })
}

fn reassign(testbed: &Testbed, partition: i32, replicas: &[i32]) -> anyhow::Result<()> {
    let part = ReassignablePartition { partition_index: partition, replicas: Some(replicas.to_vec()) };
    let topic = ReassignableTopic { name: LOAD.into(), partitions: vec![part] };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 5_000,
        topics: vec![topic],
        ..AlterPartitionReassignmentsRequest::default()
    };
    wait_until("the reassignment to start", STEP_TIMEOUT, || {
        let response = testbed.request_any(&request, 1, REQUEST_TIMEOUT).filter(|response| response.error_code == 0)?;
        let mut parts = response.responses.iter().flat_map(|topic| &topic.partitions);
        parts.all(|part| part.error_code == 0).then_some(())
    })
}

/// Waits until all nodes report no reassignments and full ISRs.
fn wait_for_reassignments(testbed: &Testbed) -> anyhow::Result<()> {
    wait_until("reassignments to complete", STEP_TIMEOUT, || {
        let settled = |node: &TestNode| {
            let Ok(response) = testbed::metadata(node) else { return false };
            let load = response.topics.iter().filter(|topic| topic.name.as_deref() == Some(LOAD));
            let mut parts = load.flat_map(|topic| &topic.partitions);
            parts.all(|part| part.replica_nodes.len() == 3 && part.isr_nodes.len() == 3)
        };
        testbed.nodes.iter().all(settled).then_some(())
    })
}

fn elect_preferred(testbed: &Testbed) {
    let request = ElectLeadersRequest { timeout_ms: 5_000, ..ElectLeadersRequest::default() };
    // The caller checks the outcome.
    let _ = testbed.request_any(&request, 2, REQUEST_TIMEOUT);
    std::thread::sleep(ELECTION_DELAY);
}
