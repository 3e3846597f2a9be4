//! Explains to the operator what is wrong with the quorum, and which node is at fault.

use std::collections::BTreeSet;

use openraft::{Instant as _, async_runtime::watch::WatchReceiver};

use super::{Controller, formation::JoinState};
use crate::links::{NodeFault, Verdict};

/// Election timeouts without contact after which a node reports that it has no quorum.
const QUORUM_LOST_AFTER: u32 = 3;

impl Controller {
    /// Explains why this node has no working metadata quorum; `None` if it has one. A node that is cut off cannot know
    /// whether a majority lives, so it does not advise a recovery.
    pub fn quorum_problem(&self) -> Option<String> {
        if let JoinState::Blocked(blocker) = self.running.join_state.borrow().clone() {
            return Some(blocker.to_string());
        }
        let silence = self.running.quorum_contact.lock().elapsed();
        let id = self.running.raft.node_id();
        (silence > self.running.election_timeout * QUORUM_LOST_AFTER && !self.leads_majority()).then(|| {
            format!(
                "node {id} cannot reach a majority of the voters. Start the missing voters or repair the network; \
                 `goatq cluster doctor` asks the other nodes"
            )
        })
    }

    /// Describes each node that cannot do its job, and a missing quorum. A description changes only when the
    /// problem does.
    pub fn problems(&self) -> Vec<String> {
        self.link_problems().into_iter().chain(self.storage_problems()).chain(self.configuration_problem()).collect()
    }

    fn link_problems(&self) -> Vec<String> {
        let local_id = i32::try_from(*self.running.raft.node_id()).unwrap_or(i32::MAX);
        let own = self.own_verdict();
        let quorum = self.quorum_problem();
        let links = self.running.links.links.lock();
        let verdict = own.or_else(|| links.verdict().cloned());
        let is_stalled = links.is_stalled();
        let unreachable: Vec<i32> =
            links.suspects().into_iter().filter(|id| links.unreachable_brokers.contains_key(id)).collect();
        drop(links);
        let stall = is_stalled.then_some((local_id, NodeFault::StalledDisk));
        let Some(Verdict { leader, mut faults, .. }) = verdict else {
            let quorum = quorum.map(|reason| format!("no metadata quorum: {reason}"));
            return stall.map(|fault| self.describe_fault(fault, local_id)).into_iter().chain(quorum).collect();
        };
        faults.extend(stall);
        let named: BTreeSet<_> =
            faults.iter().filter(|(_, fault)| *fault != NodeFault::FullDisk).map(|(id, _)| *id).collect();
        // A write that hangs keeps the metadata out too, before it counts as a stall.
        let is_writing = self.running.guard.log.oldest_write().is_some();
        if named.is_disjoint(&[local_id, leader].into()) && quorum.is_some() && !is_writing {
            faults.insert((local_id, NodeFault::Unreachable));
        }
        let unexplained = unreachable.into_iter().filter(|id| named.is_disjoint(&[local_id, *id].into())).map(|id| {
            format!(
                "node {local_id} cannot reach the inter-broker listener of node {id}. Check the network between them"
            )
        });
        faults.into_iter().map(|fault| self.describe_fault(fault, leader)).chain(unexplained).collect()
    }

    /// Whether this node leads, and a majority of the voters have recently responded to it.
    pub(super) fn leads_majority(&self) -> bool {
        let running = &self.running;
        if !running.is_leader() {
            return false;
        }
        let voters: Vec<u64> = running.server_metrics().membership_config.voter_ids().collect();
        let responds = |id: &&u64| {
            let last = running.raft.metrics().borrow_watched().heartbeat.as_ref().and_then(|all| *all.get(id)?);
            *id == running.raft.node_id() || last.is_some_and(|last| last.elapsed() < running.election_timeout * 2)
        };
        voters.iter().filter(responds).count() * 2 > voters.len()
    }

    fn describe_fault(&self, (id, fault): (i32, NodeFault), leader: i32) -> String {
        let address = |id| {
            let endpoint = self.member(id).and_then(|(node, _)| node.endpoints.into_iter().next());
            endpoint.map(|endpoint| format!(" at {}:{}", endpoint.host, endpoint.port)).unwrap_or_default()
        };
        match fault {
            NodeFault::Absent => format!(
                "node {id} is down or cut off: the active controller has no contact with it. Start it, or check the \
                 network between them"
            ),
            NodeFault::Unreachable => format!(
                "node {id} gets no metadata, because the active controller cannot reach it{}. Check the firewall and \
                 the network in front of that address. If the name has a new address, DNS caches must expire first",
                address(id)
            ),
            NodeFault::CannotConnect => format!(
                "node {id} cannot connect to the active controller{}. Check its outgoing connections and its \
                 credentials",
                address(leader)
            ),
            NodeFault::CutOffController => format!(
                "node {id} is the active controller, but its connections with other nodes fail in one direction. Check \
                 that they run, and then the firewall and the network of its listener{}",
                address(id)
            ),
            NodeFault::StalledDisk => {
                format!("node {id} has a stalled disk: writes to its metadata log do not complete. Check that disk")
            }
            NodeFault::FullDisk => format!("node {id} has almost no space left for its metadata log. Add space"),
            NodeFault::UnreachableByBrokers => format!(
                "node {id} cannot be reached by other brokers. Check the firewall and the advertised address of its \
                 inter-broker listener"
            ),
            NodeFault::CannotConnectToBrokers => format!(
                "node {id} cannot connect to other brokers. Check its outgoing connections and its credentials for the \
                 inter-broker listener"
            ),
        }
    }
}
