//! Lets leaders drain before a planned change deposes them: an election, maintenance or a reassignment.
//!
//! The command is decided again after each drain, and is committed once it deposes no leader that was not asked to drain.
//! A leader that proposes the change itself, because it stops or completes a reassignment, drains without being asked.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
    time::Duration,
};

use futures_util::future::{BoxFuture, join, join_all};
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};
use tokio::{sync::RwLock, time::timeout};

use super::{Controller, SubmitError, calls::LeaderRequest};
use crate::{
    decide::{Command, Context, Decision, elect_leaders::ElectLeaders, syncs::ConfirmSyncs},
    format::Gate,
    raft::guard::NodeClient,
    record::MetadataRecord,
};

/// How long a change waits for a drain. The leaders that are done hold their producers meanwhile, for at most twice this.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

type HandoverListener = Box<dyn Fn(BeginHandover) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Default)]
pub(super) struct Handovers {
    listener: OnceLock<HandoverListener>,
    /// Shared by the commands that wait for a drain. Later ones must not overtake them.
    order: RwLock<()>,
}

/// Asks a broker to drain these partitions.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BeginHandover(pub Vec<DeposedLeader>);

/// A leadership that a planned change ends.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeposedLeader {
    pub topic_id: Uuid,
    pub partition: i32,
    pub leader_epoch: i32,
    /// The leader that the broker will follow, unless it loses its replica.
    pub successor: Option<i32>,
}

impl LeaderRequest for BeginHandover {
    const NAME: &'static str = "BeginHandover";
    /// Whether the drain has ended in time.
    type Answer = bool;

    async fn answer(self, controller: &Controller) -> Result<bool, SubmitError> {
        let Some(drain) = controller.running.handovers.listener.get() else { return Ok(true) };
        Ok(timeout(DRAIN_TIMEOUT, drain(self)).await.is_ok())
    }
}

impl LeaderRequest for ElectLeaders {
    const NAME: &'static str = "ElectLeaders";
    type Answer = <Self as Command>::Response;

    fn answer(self, controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send {
        controller.submit_with_handover(self)
    }
}

/// It may complete a reassignment that removes the leader.
impl LeaderRequest for ConfirmSyncs {
    const NAME: &'static str = "ConfirmSyncs";
    type Answer = <Self as Command>::Response;

    fn answer(self, controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send {
        controller.submit_with_handover(self)
    }
}

/// Carries out a command, or else returns the request for each leader that it would depose.
#[derive(Clone)]
struct UnlessDeposing<C> {
    command: C,
    /// The partitions that need no further drain.
    drained: BTreeSet<(Uuid, i32)>,
}

impl<C: Command> Command for UnlessDeposing<C> {
    type Response = Result<C::Response, BTreeMap<u64, BeginHandover>>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let Decision { records, response } = self.command.decide(cx);
        let mut deposed: BTreeMap<u64, BeginHandover> = BTreeMap::new();
        for record in &records {
            if let MetadataRecord::PartitionChange(change) = record
                && let Some(topic) = cx.image.topics.by_id(&change.topic_id)
                && let Some(before) = topic.partition(change.partition_id)
                && let Ok(leader) = u64::try_from(before.leader)
                && change.leader >= 0
                && change.leader != before.leader
                && !self.drained.contains(&(topic.id, change.partition_id))
            {
                let stays = change.replicas.as_ref().is_none_or(|replicas| replicas.contains(&before.leader));
                deposed.entry(leader).or_default().0.push(DeposedLeader {
                    topic_id: topic.id,
                    partition: change.partition_id,
                    leader_epoch: before.leader_epoch,
                    successor: stays.then_some(change.leader),
                });
            }
        }
        if deposed.is_empty() || !cx.image.features.allows(Gate::Handovers) {
            return Decision { records, response: Ok(response) };
        }
        Decision::unchanged(Err(deposed))
    }
}

impl Controller {
    /// Sets what drains the local broker's partitions. Only the first call counts.
    #[doc(hidden)]
    pub fn on_handover(&self, listener: HandoverListener) {
        self.running.handovers.listener.get_or_init(|| listener);
    }

    /// Like [`Controller::submit_once_formed`], after the leaders that the command deposes have drained.
    pub(super) fn submit_with_handover<C: Command>(
        &self,
        command: C,
    ) -> BoxFuture<'_, Result<C::Response, SubmitError>> {
        Box::pin(async move {
            drop(self.running.handovers.order.write().await);
            let mut command = UnlessDeposing { command, drained: BTreeSet::new() };
            let mut deposed = match self.submit_once_formed(command.clone()).await? {
                Ok(response) => return Ok(response),
                Err(deposed) => deposed,
            };
            let controller = self.clone();
            // Producers now wait for the change, so it goes on even if the caller gives up.
            let change = tokio::spawn(async move {
                loop {
                    let place = controller.running.handovers.order.read().await;
                    command.drained.extend(deposed.values().flat_map(|it| &it.0).map(|it| (it.topic_id, it.partition)));
                    join_all(deposed.into_iter().map(|(leader, request)| controller.drain(leader, request))).await;
                    // The first poll queues the command.
                    match join(controller.submit_here(command.clone()), async move { drop(place) }).await.0? {
                        Ok(response) => return Ok(response),
                        Err(others) => deposed = others,
                    }
                }
            });
            change.await.unwrap_or(Err(SubmitError::Stopped))
        })
    }

    async fn drain(&self, leader: u64, request: BeginHandover) {
        let is_drained = if leader == *self.running.raft.node_id() {
            request.answer(self).await == Ok(true)
        } else if let Some(node) = self.running.members.get(leader) {
            let transport = &*self.running.transport;
            let client = NodeClient { transport, target: leader, node: &node, timeout: DRAIN_TIMEOUT * 3 / 2 };
            matches!(client.call(BeginHandover::NAME, &request).await, Ok(Some(true)))
        } else {
            false
        };
        if !is_drained {
            tracing::info!(broker = leader, "moving leaderships although their broker has not drained them in time");
        }
    }
}
