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
    pub(super) fn is_satisfied(&self, acks: Acks) -> bool {
        let Appended { last_offset, leader_epoch, .. } = self.appended;
        match acks {
            Acks::AllInSync => self.partition.is_committed(last_offset, leader_epoch),
            Acks::Leader | Acks::None => self.partition.is_durable(last_offset, leader_epoch),
        }
    }

    async fn wait(&self, cx: &RequestContext, rule: AckRule) -> Result<(), ErrorCode> {
        let Self { partition, appended: Appended { last_offset, leader_epoch, .. }, .. } = self;
        let all_in_sync = rule.acks == Acks::AllInSync;
        let acknowledged = partition.wait_acknowledged(all_in_sync, *last_offset, *leader_epoch);
        match cx.connection.timer.limit(rule.deadline, acknowledged).await {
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
