//! ISR maintenance: sends leaders' ISR proposals to the controller, delivers the results, and drives the periodic lag
//! check.
//!
//! Queued proposals are batched into one AlterPartition request. A proposal that gets no response is retried after a
//! backoff. [`goatq_partition::replication::leader`] decides how to handle each result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_controller::Controller;
use goatq_metadata::decide::alter_partition::{AlterPartition, AlterPartitionError, AlteredPartition, NewIsr};
use goatq_metadata::decide::successors::{AfterDrain, IncompleteDrain};
use goatq_metadata::durability::{CommitPolicy, Marks};
use goatq_metadata::election::Change;
use goatq_metadata::image::MetadataImage;
use goatq_metadata::planted::Planted;
use goatq_partition::replication::leader::{BrokerStatus, IsrResponse, UNKNOWN_EPOCH};
use goatq_partition::{Partition, PartitionProposal, PartitionRegistry};
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::backlog::{BacklogWatch, NOT_GAINING};
use crate::lost::LostBrokers;
use crate::metadata::applied::AppliedMetadata;

/// How many times a leader checks its followers per `replica.lag.time.max.ms`.
pub const LAG_CHECKS: u32 = 12;
/// How often a leader reads the reports of followers that cannot reach it.
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum proposals per request.
const MAX_PROPOSALS: usize = 1_000;
/// Timeout for a controller request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Backoff before a proposal is retried.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// The background task that maintains ISRs.
pub struct IsrUpdater {
    pub node_id: i32,
    pub controller: Controller,
    pub partitions: Arc<PartitionRegistry>,
    pub applied: AppliedMetadata,
    pub clock: Arc<dyn Clock>,
    pub lost: LostBrokers,
    pub health: Arc<Health>,
    pub max_lag: Duration,
    pub injected_bug: Option<Planted>,
}

impl IsrUpdater {
    /// Runs until cancelled.
    pub async fn run(self, proposed: UnboundedReceiver<PartitionProposal>, cancel: CancellationToken) {
        tokio::select! {
            () = cancel.cancelled() => {}
            () = self.check_lags() => {}
            () = self.check_links() => {}
            () = self.propose(proposed) => {}
        }
    }

    /// Has each leader check for lagging followers and a hung log, and reports local followers that do not gain.
    async fn check_lags(&self) {
        let mut watch = BacklogWatch::default();
        let mut ticks = interval((self.max_lag / LAG_CHECKS).max(Duration::from_millis(1)));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let image = self.applied.image();
            let broker_status = |id| broker_status(&image, id);
            let partitions = self.partitions.snapshot();
            let mut backlogs = BTreeMap::new();
            for partition in partitions.iter().filter(|it| it.is_replicated()) {
                if partition.is_leader() {
                    partition.on_tick(broker_status, self.clock.monotonic());
                } else if let Some(backlog) = partition.backlog() {
                    backlogs.insert((partition.topic_id(), partition.index()), backlog);
                }
            }
            let problem = watch.is_stuck(backlogs, self.clock.monotonic()).then(|| Problem::degraded(NOT_GAINING));
            self.health.set_problems("partitions", Vec::from_iter(problem));
        }
    }

    /// Tells each leader about the followers that cannot reach this broker.
    async fn check_links(&self) {
        loop {
            sleep(LINK_CHECK_INTERVAL).await;
            for follower in self.controller.cut_off_brokers().into_iter().filter(|id| self.lost.is_cut_off(*id)) {
                for partition in self.partitions.snapshot().iter().filter(|it| it.is_leader()) {
                    partition.on_stalled_follower(follower, partition.leader_epoch());
                }
            }
        }
    }

    async fn propose(&self, mut proposed: UnboundedReceiver<PartitionProposal>) {
        let mut batch = Vec::new();
        let log_limiter = SharedLogLimiter::default();
        while proposed.recv_many(&mut batch, MAX_PROPOSALS).await > 0 {
            keep_newest(&mut batch);
            let drains = goatq_partition::begin_handover(self.reassigned_away(&batch)).await;
            let responses = self.send(&batch, drains, &log_limiter).await;
            let is_refused = responses.iter().all(|response| *response == IsrResponse::Ineligible);
            if responses.contains(&IsrResponse::Unanswered) {
                sleep(RETRY_BACKOFF).await;
            }
            for (entry, response) in batch.drain(..).zip(responses) {
                if let Some(partition) = self.partitions.any_by_id(entry.topic_id, entry.index) {
                    partition.on_isr_response(&entry.proposal, response);
                }
            }
            if is_refused {
                // The follower's next fetch brings the same proposal again.
                sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Returns the partitions whose proposal completes a reassignment that removes this leader's replica.
    fn reassigned_away(&self, batch: &[PartitionProposal]) -> Vec<Arc<Partition>> {
        let image = self.applied.image();
        let leaving = batch.iter().filter(|entry| entry.proposal.attempt == 1).filter_map(|entry| {
            let assigned = image.topics.by_id(&entry.topic_id)?.partition(entry.index)?;
            let isr: Vec<_> = entry.proposal.isr.iter().map(|(id, _)| *id).collect();
            // A proposal that drops a replica must not wait for that replica's acknowledgements.
            if !assigned.is_reassigning() || !assigned.isr.iter().all(|id| isr.contains(id)) {
                return None;
            }
            let partition = self.partitions.get_by_id(entry.topic_id, entry.index)?;
            let may_lead = |id| image.brokers.may_lead(id);
            let marks = Marks::of(&image, (entry.topic_id, entry.index));
            let change =
                Change::of(assigned, CommitPolicy::of(&image, partition.topic()), marks).in_sync(isr, may_lead);
            (change.completed(may_lead).leader() != self.node_id).then_some(partition)
        });
        leaving.collect()
    }

    /// Sends the proposals to the controller and returns the results in the same order.
    async fn send(
        &self,
        batch: &[PartitionProposal],
        drains: Vec<IncompleteDrain>,
        log_limiter: &SharedLogLimiter,
    ) -> Vec<IsrResponse> {
        let no_responses = || vec![IsrResponse::Unanswered; batch.len()];
        let Some(broker) = self.applied.image().brokers.get(self.node_id).cloned() else { return no_responses() };
        let omit_epochs = self.injected_bug.is_some_and(Planted::leaves_out_broker_epochs);
        let partitions = batch.iter().map(|entry| NewIsr {
            topic_id: entry.topic_id,
            partition: entry.index,
            leader_epoch: entry.proposal.leader_epoch,
            partition_epoch: entry.proposal.partition_epoch,
            isr: entry
                .proposal
                .isr
                .iter()
                .map(|(id, epoch)| (*id, if omit_epochs { UNKNOWN_EPOCH } else { *epoch }))
                .collect(),
        });
        let request =
            AlterPartition { broker_id: self.node_id, broker_epoch: broker.epoch, partitions: partitions.collect() };
        match timeout(REQUEST_TIMEOUT, self.controller.submit(AfterDrain { request, drains })).await {
            Ok(Ok(Ok(responses))) => responses.into_iter().map(|(_, _, result)| to_isr_response(result)).collect(),
            Ok(Ok(Err(unknown))) => {
                log_limited!(log_limiter, warn, %unknown, "ISR update failed: the controller does not recognize this broker's registration; retrying");
                no_responses()
            }
            Ok(Err(error)) => {
                tracing::debug!(%error, "ISR update failed: controller unavailable; retrying");
                no_responses()
            }
            Err(_) => no_responses(),
        }
    }
}

/// Keeps only the newest proposal per partition. Older ones are obsolete, and no leader is waiting for their result.
/// The controller also rejects a partition's second entry in a request, which the leader would misread as a sign that
/// newer metadata is coming.
fn keep_newest(batch: &mut Vec<PartitionProposal>) {
    let epochs = |entry: &PartitionProposal| (entry.proposal.leader_epoch, entry.proposal.partition_epoch);
    let mut newest = BTreeMap::new();
    for entry in batch.iter() {
        let known = newest.entry((entry.topic_id, entry.index)).or_insert(epochs(entry));
        *known = (*known).max(epochs(entry));
    }
    batch.retain(|entry| newest.get(&(entry.topic_id, entry.index)) == Some(&epochs(entry)));
}

/// Returns a broker's epoch and ISR eligibility from the metadata.
pub fn broker_status(image: &MetadataImage, id: i32) -> Option<BrokerStatus> {
    let broker = image.brokers.get(id)?;
    Some(BrokerStatus { epoch: broker.epoch, may_join: broker.may_lead() })
}

/// Returns the lowest log start offset of a partition's live replicas, or `None` if this node does not lead it.
pub fn low_watermark(image: &MetadataImage, partition: &Partition) -> Option<i64> {
    let replicas = image.topics.by_id(&partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
    let is_lost = |node| replicas.is_some_and(|replicas| replicas.is_lost(node));
    let is_alive = |node| !is_lost(node) && broker_status(image, node).is_some_and(|standing| standing.may_join);
    partition.low_watermark(is_alive)
}

fn to_isr_response(result: Result<AlteredPartition, AlterPartitionError>) -> IsrResponse {
    match result {
        Ok(altered) => IsrResponse::Altered { partition_epoch: altered.partition_epoch, isr: altered.isr },
        Err(AlterPartitionError::Ineligible(_)) => IsrResponse::Ineligible,
        // The controller's metadata is older than this node's, so it is no longer the active controller.
        Err(AlterPartitionError::NewerEpoch) => IsrResponse::Unanswered,
        Err(
            AlterPartitionError::UnknownTopic
            | AlterPartitionError::UnknownPartition
            | AlterPartitionError::FencedLeaderEpoch(_)
            | AlterPartitionError::InvalidUpdateVersion(_)
            | AlterPartitionError::NewLeaderElected
            | AlterPartitionError::Invalid(_),
        ) => IsrResponse::Superseded,
    }
}

#[cfg(test)]
mod tests {
    use goatq_partition::replication::leader::IsrProposal;
    use goatq_protocol::Uuid;

    use super::*;

    fn proposal(topic: u128, index: i32, (leader_epoch, partition_epoch): (i32, i32)) -> PartitionProposal {
        let proposal = IsrProposal { leader_epoch, partition_epoch, isr: vec![(1, -1)], attempt: 1 };
        PartitionProposal { topic_id: Uuid::from_u128(topic), index, proposal }
    }

    #[test]
    fn a_request_names_a_partition_once() {
        let (first, other, newest) = (proposal(1, 0, (3, 5)), proposal(1, 1, (3, 5)), proposal(1, 0, (4, 4)));
        let mut batch = vec![first.clone(), other.clone(), newest.clone()];
        keep_newest(&mut batch);
        assert_eq!(batch, [other.clone(), newest.clone()]);
        // Arrival order does not matter.
        let mut batch = vec![newest.clone(), proposal(2, 0, (0, 0)), first, other.clone()];
        keep_newest(&mut batch);
        assert_eq!(batch, [newest, proposal(2, 0, (0, 0)), other]);
    }
}
