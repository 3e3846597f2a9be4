//! The second stage of Produce: waits until appended records satisfy `acks`.

use std::sync::Arc;
use std::time::Duration;

use goatq_partition::{Appended, CommitError, Partition};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::produce::TopicProduceResponse;
use tokio::time::{Instant, timeout_at};

use super::Acks;
use super::response::{ResponseIndex, failed};
use crate::RequestContext;
use crate::common::partition_error::commit_code;

/// An append awaiting acknowledgement.
pub(super) struct PendingAck {
    response_index: ResponseIndex,
    pub(super) partition: Arc<Partition>,
    appended: Appended,
}

impl PendingAck {
    pub(super) fn new(response_index: ResponseIndex, partition: Arc<Partition>, appended: &Appended) -> Self {
        Self { response_index, partition, appended: *appended }
    }

    /// Returns whether the append already satisfies `acks`.
    pub(super) fn is_satisfied(&self, cx: &RequestContext, acks: Acks) -> bool {
        let Appended { last_offset, leader_epoch, .. } = self.appended;
        if acks == Acks::AllInSync {
            self.partition.is_committed(last_offset, leader_epoch)
        } else {
            self.partition.is_durable(last_offset, leader_epoch) && !self.is_at_risk(cx, acks)
        }
    }

    /// Whether a failover of which this leader knows nothing yet could truncate the record.
    fn is_at_risk(&self, cx: &RequestContext, acks: Acks) -> bool {
        let Appended { last_offset, leader_epoch, .. } = self.appended;
        acks == Acks::Leader
            && self.partition.may_fail_over()
            && cx.node.applied.confirmations().are_needed()
            && (self.partition.has_elr() || !self.partition.is_received(last_offset, leader_epoch))
    }

    async fn acknowledged(&self, cx: &RequestContext, rule: AckRule) -> Result<(), CommitError> {
        let Appended { last_offset, leader_epoch, .. } = self.appended;
        self.partition.wait_acknowledged(rule.acks == Acks::AllInSync, last_offset, leader_epoch).await?;
        if self.is_at_risk(cx, rule.acks) { Box::pin(self.confirmed(cx, rule)).await } else { Ok(()) }
    }

    /// Waits until the followers have the record. If one is slow, or a replica outside the ISR could take over, the
    /// controller must confirm that this broker still leads.
    async fn confirmed(&self, cx: &RequestContext, rule: AckRule) -> Result<(), CommitError> {
        let Self { partition, appended: Appended { last_offset, leader_epoch, .. }, .. } = self;
        let confirmations = cx.node.applied.confirmations();
        let received = || partition.wait_received(*last_offset, *leader_epoch);
        let due = rule.appended + confirmations.follower_timeout().min(rule.timeout / 2);
        let mut is_overdue = false;
        if !partition.has_slow_follower() {
            match timeout_at(due, received()).await {
                Ok(Ok(())) if partition.has_elr() => {}
                Ok(result) => return result,
                Err(_) => is_overdue = true,
            }
        }
        if is_overdue {
            partition.mark_overdue(*last_offset);
        }
        tokio::select! {
            biased;
            result = received(), if !partition.has_elr() => return result,
            // The follower may be silent because this broker has just been cut off.
            () = confirmations.as_of(due), if is_overdue => {}
            () = confirmations.recent(), if !is_overdue => {}
        }
        let leads = partition.is_durable(*last_offset, *leader_epoch) && !cx.node.is_fenced_unaware();
        if leads { Ok(()) } else { Err(CommitError::NotLeader) }
    }

    async fn wait(&self, cx: &RequestContext, rule: AckRule) -> Result<(), ErrorCode> {
        let Self { partition, appended: Appended { last_offset, leader_epoch, .. }, .. } = self;
        let all_in_sync = rule.acks == Acks::AllInSync;
        match cx.connection.timer.limit(rule.deadline(), self.acknowledged(cx, rule)).await {
            Some(Ok(())) if all_in_sync && partition.has_too_few_in_sync() => {
                Err(ErrorCode::NotEnoughReplicasAfterAppend)
            }
            Some(Ok(())) => Ok(()),
            // A reassignment of followers starts a new epoch with the same leader.
            Some(Err(CommitError::NotLeader)) if rule.would_duplicate || partition.is_leader() => {
                let now = cx.node.clock.monotonic();
                let outcome = Box::pin(partition.is_committed_by_successor(*last_offset, *leader_epoch, now));
                match cx.connection.timer.limit(rule.deadline(), outcome).await {
                    Some(true) => Ok(()),
                    Some(false) | None => Err(ErrorCode::NotLeaderOrFollower),
                }
            }
            Some(Err(error)) => Err(commit_code(error)),
            None => Err(ErrorCode::RequestTimedOut),
        }
    }
}

/// What a request waits for.
#[derive(Clone, Copy)]
pub(super) struct AckRule {
    pub(super) acks: Acks,
    /// When the last record was appended.
    pub(super) appended: Instant,
    pub(super) timeout: Duration,
    /// Whether the producer retries without idempotence. An idempotent one had better move to a new leader at once.
    pub(super) would_duplicate: bool,
}

impl AckRule {
    fn deadline(self) -> Instant {
        self.appended + self.timeout
    }
}

/// Waits for every partition to satisfy `acks`, or for the request to time out.
pub(super) async fn wait_for_acks(
    cx: &RequestContext,
    rule: AckRule,
    pending: Vec<PendingAck>,
    responses: &mut [TopicProduceResponse],
) {
    for pending in pending {
        if let Err(error) = pending.wait(cx, rule).await
            && let Some(response) = pending.response_index.find(responses)
        {
            *response = failed(response.index, error.into());
        }
    }
}
