//! Keeps a running node's id from a second process, such as one with a copy of its config file or of its disk.
//!
//! The leader asks the node that the membership lists which process it is. A node that has restarted responds itself,
//! and a dead one not at all.

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{
    Controller, QuorumNode, SubmitError,
    calls::{Announce, LeaderRequest},
};
use crate::raft::{admission::Refusal, guard::NodeClient, network::TransportError};

/// Requests the random id of a node's process. Every node responds for itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Identify;

impl LeaderRequest for Identify {
    const NAME: &'static str = "Identify";
    type Answer = Uuid;

    async fn answer(self, controller: &Controller) -> Result<Uuid, SubmitError> {
        Ok(controller.running.process_id)
    }
}

fn address(node: &QuorumNode) -> String {
    node.endpoints.first().map_or_else(String::new, |endpoint| format!("{}:{}", endpoint.host, endpoint.port))
}

impl Controller {
    /// On the leader, refuses a node whose id another process uses. Returns `NotLeader` to make the node retry.
    pub(super) async fn check_identity(&self, announce: &Announce) -> Result<Result<(), Refusal>, SubmitError> {
        if !self.running.is_leader() {
            return Err(self.not_leader());
        }
        let Announce { node_id, node, process_id, .. } = announce;
        let Some((listed, _)) = self.member(*node_id).filter(|(listed, _)| !listed.directory_id.is_zero()) else {
            return Ok(Ok(()));
        };
        let has_other_disk = listed.directory_id != node.directory_id;
        let response = self.identify(*node_id, &listed).await;
        // Two processes of release 0.6 differ only in their disks.
        if response.is_ok_and(|running| running != *process_id || (running.is_none() && has_other_disk)) {
            tracing::warn!(
                node = node_id,
                running = address(&listed),
                refused = address(node),
                "refused a process with the node.id of a running node"
            );
            return Ok(Err(Refusal::SwappedDisk {
                node: *node_id,
                expected: listed.directory_id,
                given: node.directory_id,
            }));
        }
        // As in Kafka, a broker that is paused or cut off keeps its id for as long as its session.
        if has_other_disk && self.image().brokers.get(*node_id).is_some_and(|broker| !broker.fenced) {
            return Err(self.not_leader());
        }
        Ok(Ok(()))
    }

    /// On the leader, returns whether a voter has announced an address at which it does not respond. Storing that
    /// address would cost the quorum its vote. A voter in `controller.quorum.voters` is called at the address there.
    pub(super) async fn has_wrong_address(&self, announce: &Announce) -> bool {
        let Announce { node_id, node, .. } = announce;
        let Some((listed, true)) = self.member(*node_id) else { return false };
        let is_configured = u64::try_from(*node_id).is_ok_and(|id| self.running.configured_voters.contains(&id));
        if is_configured || listed.directory_id != node.directory_id || listed.endpoints == node.endpoints {
            return false;
        }
        let Err(error) = self.identify(*node_id, node).await else { return false };
        tracing::warn!(
            node = node_id, kept = address(&listed), %error,
            "a voter does not respond at its new address, so the quorum keeps the old one. Check its advertised.listeners"
        );
        true
    }

    /// Returns the process that responds as this node, or `None` if its release lacks the request.
    async fn identify(&self, id: i32, node: &QuorumNode) -> Result<Option<Uuid>, TransportError> {
        let running = &self.running;
        let target = u64::from(id.unsigned_abs());
        if target == *running.raft.node_id() {
            return Ok(Some(running.process_id));
        }
        let client = NodeClient { transport: &*running.transport, target, node, timeout: running.election_timeout * 2 };
        client.call(Identify::NAME, &Identify).await
    }

    /// Logs why the leader has refused this node, and where the node with the same id runs.
    pub(super) async fn log_refusal(&self, own: &QuorumNode, refusal: &Refusal) {
        let mut other = None;
        if let Refusal::SwappedDisk { node, .. } = refusal
            && let Ok(Ok(status)) = tokio::time::timeout(self.running.election_timeout, self.describe()).await
        {
            other = status.voters.get(node).or(status.learners.get(node)).map(address);
        }
        tracing::error!(%refusal, this_node = address(own), other_node = other, "the quorum leader rejected this node");
    }
}
