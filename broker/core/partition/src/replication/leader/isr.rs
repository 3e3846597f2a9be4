//! The leader's view of the ISR: the committed ISR, plus a pending proposal that the controller may already have
//! applied (KIP-497).
//!
//! One proposal is in flight at a time. A replica being added counts toward the high watermark immediately; one being
//! removed counts until the controller agrees. Each proposal carries the partition epoch it is based on, so the
//! controller rejects it after any other change.
//!
//! A proposal that was sent more than once and then rejected may still be applied, because an earlier copy can arrive
//! late. Reverting to the committed ISR would let the high watermark pass a replica that is about to become eligible
//! for leadership. The leader therefore proposes the committed ISR itself: the new partition epoch invalidates every
//! copy.

/// An ISR change that a leader proposes to the controller (AlterPartition).
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct IsrProposal {
    /// The proposer's leader epoch.
    pub leader_epoch: i32,
    /// The partition epoch of the ISR being replaced.
    pub partition_epoch: i32,
    /// The proposed ISR, with the broker epoch from each replica's last fetch, or -1 if it has not fetched.
    pub isr: Vec<(i32, i64)>,
    /// The attempt number, starting at 1.
    pub attempt: u32,
}

/// The outcome of a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum IsrResponse {
    /// The controller applied the proposal.
    Altered {
        /// The new partition epoch.
        partition_epoch: i32,
        /// The new ISR.
        isr: Vec<i32>,
    },
    /// A replica is not eligible for the ISR (INELIGIBLE_REPLICA), or the controller did not try
    /// (OPERATION_NOT_ATTEMPTED).
    Ineligible,
    /// The controller has newer state (INVALID_UPDATE_VERSION, FENCED_LEADER_EPOCH, unknown topic), which will arrive
    /// with the metadata.
    Superseded,
    /// There was no response, or an inconclusive one; the proposal is resent.
    Unanswered,
}

/// An in-flight proposal.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Pending {
    pub(super) isr: Vec<(i32, i64)>,
    /// A replica that is not in the committed ISR but may already be in the controller's.
    pub(super) added: Option<i32>,
    pub(super) attempt: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct IsrState {
    partition_epoch: i32,
    committed: Vec<i32>,
    pending: Option<Pending>,
}

impl IsrState {
    pub(super) fn new(partition_epoch: i32, isr: &[i32]) -> Self {
        Self { partition_epoch, committed: isr.to_vec(), pending: None }
    }

    /// Returns the ISR committed by the controller.
    pub(super) fn committed(&self) -> &[i32] {
        &self.committed
    }

    pub(super) fn contains(&self, id: i32) -> bool {
        self.committed.contains(&id)
    }

    /// Returns whether a replica is in the maximal ISR.
    pub(super) fn may_contain(&self, id: i32) -> bool {
        self.contains(id) || self.pending.as_ref().is_some_and(|pending| pending.added == Some(id))
    }

    pub(super) fn maximal_len(&self) -> usize {
        let added = self.pending.as_ref().and_then(|pending| pending.added);
        self.committed.len() + usize::from(added.is_some())
    }

    pub(super) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    pub(super) fn propose(&mut self, leader_epoch: i32, pending: Pending) -> IsrProposal {
        let partition_epoch = self.partition_epoch;
        let proposal =
            IsrProposal { leader_epoch, partition_epoch, isr: pending.isr.clone(), attempt: pending.attempt };
        self.pending = Some(pending);
        proposal
    }

    /// Applies a committed ISR if its partition epoch is newer, discarding any pending proposal. Returns whether it was
    /// newer.
    pub(super) fn on_committed(&mut self, partition_epoch: i32, isr: &[i32]) -> bool {
        if partition_epoch <= self.partition_epoch {
            return false;
        }
        *self = Self::new(partition_epoch, isr);
        true
    }

    /// Handles the response to a proposal and returns the next proposal to send, if any.
    pub(super) fn on_response(
        &mut self,
        leader_epoch: i32,
        sent: &IsrProposal,
        response: IsrResponse,
    ) -> Option<IsrProposal> {
        if let IsrResponse::Altered { partition_epoch, isr } = &response {
            self.on_committed(*partition_epoch, isr);
            return None;
        }
        let pending = self.pending.clone()?;
        let matches_pending = sent.partition_epoch == self.partition_epoch && sent.isr == pending.isr;
        if !matches_pending || sent.attempt != pending.attempt {
            return None;
        }
        let retry = |isr| Pending { isr, attempt: pending.attempt.saturating_add(1), added: pending.added };
        match response {
            IsrResponse::Unanswered => Some(self.propose(leader_epoch, retry(pending.isr.clone()))),
            IsrResponse::Ineligible if pending.attempt > 1 => {
                let committed = self.committed.iter().map(|id| (*id, super::UNKNOWN_EPOCH)).collect();
                Some(self.propose(leader_epoch, retry(committed)))
            }
            IsrResponse::Ineligible => {
                self.pending = None;
                None
            }
            IsrResponse::Superseded | IsrResponse::Altered { .. } => None,
        }
    }
}
