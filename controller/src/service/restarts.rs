//! What a rolling restart asks the quorum: whether a broker may stop, where a node has returned, and whether it counts
//! again.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Controller, SubmitError, calls::LeaderRequest};
use crate::{
    addresses::Addresses,
    links::Report,
    readiness::{Awaited, Starter, voters_to_ask},
    stops::RequestStop,
};

/// A voter counts as running for this many election timeouts after it has responded to the leader.
const RUNNING_FOR_TIMEOUTS: u32 = 5;

/// The addresses from which other nodes have connected in the last minute. Clones share them. A node that connects to
/// such an address must check which node responds.
#[derive(Clone, Debug)]
pub struct RecentAddresses {
    addresses: Arc<Mutex<Addresses>>,
    origin: Instant,
}

impl RecentAddresses {
    pub(super) fn new() -> Self {
        Self { addresses: Arc::default(), origin: Instant::now() }
    }

    /// Records a connection from a node that has been authenticated and authorized.
    pub fn record(&self, id: i32, address: IpAddr) {
        self.addresses.lock().on_connection(id, address, self.origin.elapsed());
    }

    /// Returns a node's address.
    pub fn get(&self, id: i32) -> Option<IpAddr> {
        self.addresses.lock().get(id, self.origin.elapsed())
    }

    pub(super) fn add_to(&self, report: &mut Report) {
        report.addresses = self.addresses.lock().observed(self.origin.elapsed());
    }

    pub(super) fn take_from(&self, report: &Report) {
        self.addresses.lock().on_report(&report.addresses, self.origin.elapsed());
    }
}

impl LeaderRequest for RequestStop {
    const NAME: &'static str = "RequestStop";
    type Answer = BTreeSet<i32>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        if !controller.running.is_leader() {
            return Err(controller.not_leader());
        }
        // A new leader may not have applied the last broker's shutdown yet.
        controller.confirm_leadership().await?;
        let running = &controller.running;
        let image = controller.image();
        let serving = image.brokers.unfenced().filter(|broker| !broker.in_controlled_shutdown);
        let serving = serving.map(|broker| (broker.id, broker.epoch)).collect();
        let partitions: Vec<_> = image.topics.all().flat_map(|topic| &topic.partitions).map(|one| &**one).collect();
        Ok(running.stop_turns.lock().ask(self, &serving, &partitions, running.started.elapsed()))
    }
}

impl Controller {
    /// Returns the addresses from which other nodes have recently connected.
    pub fn recent_addresses(&self) -> RecentAddresses {
        self.running.addresses.clone()
    }

    /// Asks whether a broker may stop now. Returns the other replicas of its partitions that it should wait for, among
    /// them those in `returned`. An empty set is the broker's turn, which it must use at once. If all serving
    /// brokers ask, they wait only where a replica is in `down`.
    ///
    /// # Errors
    /// Fails if no leader responds, or with [`SubmitError::Defect`] if the leader's release lacks the request.
    pub async fn request_stop(
        &self,
        id: i32,
        epoch: i64,
        returned: BTreeSet<i32>,
        down: BTreeSet<i32>,
    ) -> Result<BTreeSet<i32>, SubmitError> {
        self.call(RequestStop { id, epoch, returned, down }).await
    }

    /// Returns what this node lacks before another may stop: current metadata, its vote, or a voter that reaches it.
    /// With `auto_join`, a controller is expected to get a vote.
    pub async fn readiness_blocker(&self, auto_join: bool) -> Option<String> {
        self.check_readiness(auto_join).await.err().map(|awaited| awaited.to_string())
    }

    async fn check_readiness(&self, auto_join: bool) -> Result<(), Awaited> {
        let running = &self.running;
        let id = self.status().node_id;
        let leader = self.describe().await.map_err(|_| Awaited::Quorum)?;
        let node = Starter {
            id,
            directory_id: running.directory_id,
            is_controller: running.local.is_controller,
            auto_join,
            applied_index: self.image().applied_index,
        };
        let voters = voters_to_ask(node, &leader, running.election_timeout * RUNNING_FOR_TIMEOUTS)?;
        let ask = |voter: i32| async move {
            // A voter whose release does not know the question counts as reaching this node.
            let is_lost = match u64::try_from(voter) {
                Ok(target) => self.has_lost(target, id).await,
                Err(_) => None,
            };
            if matches!(is_lost, Some(None | Some(false))) { Ok(()) } else { Err(Awaited::Voter(voter)) }
        };
        join_all(voters.into_iter().map(ask)).await.into_iter().collect()
    }
}
