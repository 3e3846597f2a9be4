//! Lets leaders drain before a planned change deposes them: an election, maintenance or a reassignment.
//!
//! The command is decided again after each drain, and is committed once it deposes no leader that was not asked to drain.
//! A leader that proposes the change itself, because it stops or completes a reassignment, drains without being asked.
//! Either way it reports the followers that lack records, and those [are passed over](goatq_metadata::decide::successors).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
    time::Duration,
};

use futures_util::future::{BoxFuture, FutureExt, join, join_all};
use goatq_metadata::{
    decide::{
        Command, Context, Decision,
        alter_partition::AlterPartition,
        elect_leaders::{ElectLeaders, ElectLongest, ElectedLeaders},
        successors::{AfterDrain, HandoverCause, IncompleteDrain},
        syncs::ConfirmSyncs,
    },
    image::MetadataImage,
    record::MetadataRecord,
};
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};
use tokio::{sync::RwLock, time::Instant};

use super::{Controller, SubmitError, calls::LeaderRequest};
use crate::raft::guard::NodeClient;

/// How long a change waits for a drain. The leaders that are done hold their producers meanwhile, for at most twice this.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// For how long drains are repeated while only a follower that may not take over has the records. A forwarded request
/// still gets its response in time.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(6);

/// Drains the partitions for at most the given time.
type HandoverListener = Box<dyn Fn(BeginHandover, Duration) -> BoxFuture<'static, Vec<IncompleteDrain>> + Send + Sync>;

/// Preferred replicas whose election does not take place, as topic id, partition and broker.
type PassedOver = BTreeSet<(Uuid, i32, i32)>;

#[derive(Default)]
pub(super) struct Handovers {
    listener: OnceLock<HandoverListener>,
    /// Shared by the commands that wait for a drain. Later ones must not overtake them.
    order: RwLock<()>,
}

/// Asks a broker to drain these partitions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BeginHandover(pub Vec<DeposedLeader>);

/// A leadership that a planned change ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeposedLeader {
    pub topic_id: Uuid,
    pub partition: i32,
    pub leader_epoch: i32,
    /// The leader that the broker will follow, unless it loses its replica.
    pub successor: Option<i32>,
    /// Release 0.7 sends none. Without the drain, a direct upgrade from it would lose `acks=1` records.
    #[serde(default)]
    pub cause: HandoverCause,
}

impl LeaderRequest for BeginHandover {
    const NAME: &'static str = "BeginHandover";
    type Answer = Vec<IncompleteDrain>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        let Some(drain) = controller.running.handovers.listener.get() else { return Ok(Vec::new()) };
        Ok(drain(self, DRAIN_TIMEOUT).await)
    }
}

impl LeaderRequest for ElectLeaders {
    const NAME: &'static str = "ElectLeaders";
    type Answer = ElectedLeaders;

    async fn answer(self, controller: &Controller) -> Result<ElectedLeaders, SubmitError> {
        Ok(controller.elect_with_handover(self, HandoverCause::OperatorElection).await?.0)
    }
}

impl LeaderRequest for AlterPartition {
    const NAME: &'static str = "AlterPartition";
    type Answer = <Self as Command>::Response;

    fn answer(self, controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send {
        AfterDrain { request: self, drains: Vec::new() }.answer(controller)
    }
}

impl LeaderRequest for AfterDrain<AlterPartition> {
    const NAME: &'static str = AlterPartition::NAME;
    type Answer = <Self as Command>::Response;

    fn answer(self, controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send {
        controller.submit_here(self).boxed()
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
    command: AfterDrain<C>,
    cause: HandoverCause,
    /// The partitions that need no further drain.
    drained: BTreeSet<(Uuid, i32)>,
    may_repeat: bool,
}

impl<C: Command> Command for UnlessDeposing<C> {
    type Response = Result<C::Response, BTreeMap<u64, BeginHandover>>;

    fn decide(mut self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let drains = self.command.drains.clone();
        let Decision { records, response } = self.command.decide(cx);
        if self.may_repeat && drops_records(cx.image, &records, &drains) {
            // The other leaders would take records again meanwhile, so they drain again too.
            self.drained.clear();
        }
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
                    cause: self.cause,
                });
            }
        }
        if deposed.is_empty() {
            return Decision { records, response: Ok(response) };
        }
        Decision::unchanged(Err(deposed))
    }
}

/// Whether a new leader lacks records that an in-sync follower has.
fn drops_records(image: &MetadataImage, records: &[MetadataRecord], drains: &[IncompleteDrain]) -> bool {
    let drains: BTreeMap<_, _> = drains.iter().map(|it| ((it.topic_id, it.partition), it)).collect();
    records.iter().any(|record| {
        let MetadataRecord::PartitionChange(change) = record else { return false };
        let Some(drain) = drains.get(&(change.topic_id, change.partition_id)) else { return false };
        let before = image.topics.by_id(&change.topic_id).and_then(|topic| topic.partition(change.partition_id));
        before.is_some_and(|it| {
            change.leader >= 0 && change.leader != it.leader && drain.has_longer_follower(change.leader, &it.isr)
        })
    })
}

impl Controller {
    /// Sets what drains the local broker's partitions. Only the first call counts.
    pub fn on_handover(&self, listener: HandoverListener) {
        self.running.handovers.listener.get_or_init(|| listener);
    }

    /// Like [`Controller::submit_here`], after the leaders that the command deposes have drained.
    pub(super) fn submit_with_handover<C: Command>(
        &self,
        command: C,
    ) -> BoxFuture<'_, Result<C::Response, SubmitError>> {
        let change = self.hand_over(HandoverCause::Departure, move |_| command.clone());
        change.map(|result| Ok(result?.0)).boxed()
    }

    /// Runs elections after a drain. Also returns those that a leader has declined, because its successor lags.
    pub(super) fn elect_with_handover(
        &self,
        request: ElectLeaders,
        cause: HandoverCause,
    ) -> BoxFuture<'_, Result<(ElectedLeaders, PassedOver), SubmitError>> {
        self.hand_over(cause, move |shorter| ElectLongest { request: request.clone(), shorter: shorter.clone() })
    }

    fn hand_over<C: Command>(
        &self,
        cause: HandoverCause,
        command_without: impl Fn(&PassedOver) -> C + Send + 'static,
    ) -> BoxFuture<'_, Result<(C::Response, PassedOver), SubmitError>> {
        Box::pin(async move {
            drop(self.running.handovers.order.write().await);
            let mut passed_over = PassedOver::new();
            let command = AfterDrain { request: command_without(&passed_over), drains: Vec::new() };
            let mut change = UnlessDeposing { command, cause, drained: BTreeSet::new(), may_repeat: false };
            let mut deposed = match self.submit_here(change.clone()).await? {
                Ok(response) => return Ok((response, passed_over)),
                Err(deposed) => deposed,
            };
            let controller = self.clone();
            // Producers now wait for the change, so it goes on even if the caller gives up.
            let task = tokio::spawn(async move {
                let started = Instant::now();
                loop {
                    let place = controller.running.handovers.order.read().await;
                    let all =
                        join_all(deposed.iter().map(|(leader, request)| controller.drain(*leader, request))).await;
                    for (request, reports) in deposed.values().zip(all) {
                        let drained: BTreeSet<_> = request.0.iter().map(|it| (it.topic_id, it.partition)).collect();
                        change.command.drains.retain(|it| !drained.contains(&(it.topic_id, it.partition)));
                        change.drained.extend(drained);
                        passed_over.extend(declined(request, cause, reports.as_deref()));
                        // An election that takes place is for the preferred replica alone.
                        if cause == HandoverCause::Departure {
                            change.command.drains.extend(reports.unwrap_or_default());
                        }
                    }
                    change.command.request = command_without(&passed_over);
                    change.may_repeat = started.elapsed() < REPEAT_TIMEOUT;
                    // The first poll queues the command.
                    match join(controller.submit_here(change.clone()), async move { drop(place) }).await.0? {
                        Ok(response) => return Ok((response, passed_over)),
                        Err(others) => deposed = others,
                    }
                }
            });
            task.await.unwrap_or(Err(SubmitError::Stopped))
        })
    }

    /// Returns `None` if it is unknown what the leader's followers have.
    async fn drain(&self, leader: u64, request: &BeginHandover) -> Option<Vec<IncompleteDrain>> {
        let response = if leader == *self.running.raft.node_id() {
            request.clone().answer(self).await.ok()
        } else if let Some(node) = self.running.members.get(leader) {
            let transport = &*self.running.transport;
            let client = NodeClient { transport, target: leader, node: &node, timeout: DRAIN_TIMEOUT * 3 / 2 };
            client.call(BeginHandover::NAME, request).await.ok().flatten()
        } else {
            None
        };
        if response.is_none() {
            tracing::info!(broker = leader, "a broker has not drained its leaderships in time");
        }
        response
    }
}

/// Returns the successors of the leaderships that stay where they are.
fn declined(request: &BeginHandover, cause: HandoverCause, reports: Option<&[IncompleteDrain]>) -> PassedOver {
    let kept = reports.into_iter().flatten().filter(|it| it.keeps_leader);
    let kept: BTreeSet<_> = kept.map(|it| (it.topic_id, it.partition)).collect();
    let keeps_all = reports.is_none() && cause.keeps_leader(false);
    let declined = request.0.iter().filter(|it| keeps_all || kept.contains(&(it.topic_id, it.partition)));
    declined.filter_map(|it| Some((it.topic_id, it.partition, it.successor?))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;
    use crate::liveness::BrokerHeartbeat;

    fn report(partition: i32, keeps_leader: bool) -> IncompleteDrain {
        IncompleteDrain { topic_id: Uuid::ZERO, partition, leader_epoch: 4, ends: vec![(2, 10), (3, 20)], keeps_leader }
    }

    #[test]
    fn only_an_automatic_election_is_put_off_without_a_report() {
        let deposed = |partition| DeposedLeader {
            topic_id: Uuid::ZERO,
            partition,
            leader_epoch: 4,
            successor: Some(2),
            cause: HandoverCause::Departure,
        };
        let request = BeginHandover(Vec::from([0, 1, 2].map(deposed)));
        let reports = [report(0, false), report(1, true)];
        let partitions = |cause, reports| Vec::from_iter(declined(&request, cause, reports).into_iter().map(|it| it.1));
        assert_eq!(partitions(HandoverCause::AutomaticElection, Some(&reports[..])), [1]);
        assert_eq!(partitions(HandoverCause::AutomaticElection, None), [0, 1, 2]);
        assert!(partitions(HandoverCause::OperatorElection, None).is_empty());
    }

    #[test]
    fn drains_extend_the_json_of_a_request() {
        let beat =
            BrokerHeartbeat { id: 1, epoch: 7, directories: Some(vec![Uuid::from_u128(9)]), ..Default::default() };
        let extended = to_value(AfterDrain { request: beat.clone(), drains: vec![report(0, false)] }).unwrap();
        assert_eq!(from_value::<BrokerHeartbeat>(extended.clone()).unwrap(), beat);
        assert_eq!(from_value::<AfterDrain<BrokerHeartbeat>>(extended).unwrap().drains, [report(0, false)]);
        assert_eq!(from_value::<AfterDrain<BrokerHeartbeat>>(to_value(&beat).unwrap()).unwrap().request, beat);
    }

    #[test]
    fn a_request_without_a_cause_still_drains() {
        let old = json!([{ "topic_id": Uuid::ZERO, "partition": 0, "leader_epoch": 4, "successor": 2 }]);
        assert_eq!(from_value::<BeginHandover>(old).unwrap().0[0].cause, HandoverCause::Departure);
    }
}
