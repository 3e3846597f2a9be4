//! Method names of earlier releases, kept so that programs written against them still compile.

use std::time::Duration;

use goatq_storage::error::LogError;

use crate::Partition;
use crate::fetch::FetchState;
use crate::replication::follower::{FetchPosition, FetchRejection, Follower, ReplicaLog, Step};
use crate::replication::leader::{Effects, IsrProposal, IsrResponse, Leader};

#[doc(hidden)]
impl FetchState {
    #[deprecated(note = "use `watcher_count`")]
    pub fn places(&self) -> usize {
        self.watcher_count()
    }

    #[deprecated(note = "use `partition_polls`")]
    pub fn looks(&self) -> u64 {
        self.partition_polls()
    }
}

#[doc(hidden)]
impl Partition {
    #[deprecated(note = "use `report_corruption`")]
    pub fn report_damage(&self, segment: i64) -> bool {
        self.report_corruption(segment)
    }

    #[deprecated(note = "use `cancel_handover`")]
    pub fn lead_on_after_all(&self) {
        self.cancel_handover()
    }

    #[deprecated(note = "use `on_isr_response`")]
    pub fn on_isr_answer(&self, proposal: &IsrProposal, response: IsrResponse) {
        self.on_isr_response(proposal, response)
    }

    #[deprecated(note = "use `on_fetch_rejected`")]
    pub fn on_leader_objection(
        &self,
        requested: &FetchPosition,
        rejection: FetchRejection,
        now: Duration,
    ) -> Result<(), LogError> {
        self.on_fetch_rejected(requested, rejection, now)
    }
}

#[doc(hidden)]
impl Follower {
    #[deprecated(note = "use `on_rejection`")]
    pub fn on_objection(
        &mut self,
        requested: &FetchPosition,
        rejection: FetchRejection,
        log: &impl ReplicaLog,
        now: Duration,
    ) -> Step {
        self.on_rejection(requested, rejection, log, now)
    }
}

#[doc(hidden)]
impl Leader {
    #[deprecated(note = "use `on_isr_response`")]
    pub fn on_isr_answer(&mut self, sent: &IsrProposal, response: IsrResponse) -> Effects {
        self.on_isr_response(sent, response)
    }
}
