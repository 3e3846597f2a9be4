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
        } else if self.needs_followers(cx, acks) {
            self.partition.is_received(last_offset, leader_epoch) && !self.partition.has_elr()
        } else {
            self.partition.is_durable(last_offset, leader_epoch)
        }
    }

    /// Whether a failover of which this leader knows nothing yet could truncate a record that only it has.
    fn needs_followers(&self, cx: &RequestContext, acks: Acks) -> bool {
        acks == Acks::Leader && self.partition.may_fail_over() && cx.node.applied.confirmations().are_needed()
    }

    async fn acknowledged(&self, cx: &RequestContext, rule: AckRule) -> Result<(), CommitError> {
        let Appended { last_offset, leader_epoch, .. } = self.appended;
        if !self.needs_followers(cx, rule.acks) {
            self.partition.wait_acknowledged(rule.acks == Acks::AllInSync, last_offset, leader_epoch).await?;
        }
        // The process may have been paused meanwhile.
        if self.needs_followers(cx, rule.acks) { Box::pin(self.received(cx, rule)).await } else { Ok(()) }
    }

    /// Waits until the followers have the record. If one is slow, or a replica outside the ISR could take over, the
    /// controller must confirm that this broker still leads.
    async fn received(&self, cx: &RequestContext, rule: AckRule) -> Result<(), CommitError> {
        let Self { partition, appended: Appended { last_offset, leader_epoch, .. }, .. } = self;
        let received = || partition.wait_received(*last_offset, *leader_epoch);
        let due = rule.appended + cx.node.applied.confirmations().follower_timeout().min(rule.timeout / 2);
        let mut missed = None;
        if !partition.has_slow_follower() {
            match timeout_at(due, received()).await {
                Ok(Ok(())) if partition.has_elr() => {}
                Ok(result) => return result,
                Err(_) => missed = Some(due),
            }
        }
        tokio::select! {
            biased;
            result = received(), if !partition.has_elr() => result,
            result = Box::pin(self.confirmed(cx, missed)) => result,
        }
    }

    /// Waits for this leader's sync, and then for the controller. `missed` is when the followers should have had the
    /// record.
    async fn confirmed(&self, cx: &RequestContext, missed: Option<Instant>) -> Result<(), CommitError> {
        let Appended { last_offset, leader_epoch, .. } = self.appended;
        let confirmations = cx.node.applied.confirmations();
        self.partition.wait_acknowledged(false, last_offset, leader_epoch).await?;
        if let Some(due) = missed {
            self.partition.mark_overdue(last_offset);
            // The follower may be silent because this broker has just been cut off.
            confirmations.as_of(due).await;
        } else {
            confirmations.recent().await;
        }
        let leads = self.partition.is_durable(last_offset, leader_epoch) && !cx.node.is_fenced_unaware();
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
