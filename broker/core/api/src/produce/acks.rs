//! The second stage of Produce: waits until appended records satisfy `acks`.

use std::sync::Arc;

use goatq_partition::{Appended, CommitError, Partition};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::produce::TopicProduceResponse;
use tokio::time::Instant;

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
        if acks == Acks::AllInSync || is_in_doubt(cx, acks) {
            self.partition.is_committed(last_offset, leader_epoch)
        } else {
            self.partition.is_durable(last_offset, leader_epoch)
        }
    }

    async fn acknowledged(&self, cx: &RequestContext, acks: Acks) -> Result<(), CommitError> {
        let Appended { last_offset, leader_epoch, .. } = self.appended;
        self.partition.wait_acknowledged(acks == Acks::AllInSync, last_offset, leader_epoch).await?;
        if is_in_doubt(cx, acks) { Box::pin(self.confirmed(cx)).await } else { Ok(()) }
    }

    /// Waits until the followers or the controller show that this broker still leads.
    async fn confirmed(&self, cx: &RequestContext) -> Result<(), CommitError> {
        let Appended { last_offset, leader_epoch, .. } = self.appended;
        tokio::select! {
            biased;
            committed = self.partition.wait_acknowledged(true, last_offset, leader_epoch) => return committed,
            () = cx.node.applied.pauses().until_certain() => {}
        }
        let leads = self.partition.is_durable(last_offset, leader_epoch) && !cx.node.is_fenced_unaware();
        if leads { Ok(()) } else { Err(CommitError::NotLeader) }
    }

    async fn wait(&self, cx: &RequestContext, rule: AckRule) -> Result<(), ErrorCode> {
        let Self { partition, appended: Appended { last_offset, leader_epoch, .. }, .. } = self;
        let all_in_sync = rule.acks == Acks::AllInSync;
        match cx.connection.timer.limit(rule.deadline, self.acknowledged(cx, rule.acks)).await {
            Some(Ok(())) if all_in_sync && partition.has_too_few_in_sync() => {
                Err(ErrorCode::NotEnoughReplicasAfterAppend)
            }
            Some(Ok(())) => Ok(()),
            // A reassignment of followers starts a new epoch with the same leader.
            Some(Err(CommitError::NotLeader)) if rule.would_duplicate || partition.is_leader() => {
                let now = cx.node.clock.monotonic();
                let outcome = Box::pin(partition.is_committed_by_successor(*last_offset, *leader_epoch, now));
                match cx.connection.timer.limit(rule.deadline, outcome).await {
                    Some(true) => Ok(()),
                    Some(false) | None => Err(ErrorCode::NotLeaderOrFollower),
                }
            }
            Some(Err(error)) => Err(commit_code(error)),
            None => Err(ErrorCode::RequestTimedOut),
        }
    }
}

/// Whether the leader's own copy is not enough for `acks=1`, because it has woken from a pause.
fn is_in_doubt(cx: &RequestContext, acks: Acks) -> bool {
    acks == Acks::Leader && cx.node.applied.pauses().is_in_doubt()
}

/// What a request waits for.
#[derive(Clone, Copy)]
pub(super) struct AckRule {
    pub(super) acks: Acks,
    pub(super) deadline: Instant,
    /// Whether the producer retries without idempotence. An idempotent one had better move to a new leader at once.
    pub(super) would_duplicate: bool,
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
