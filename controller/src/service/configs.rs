//! Lets config changes name dedicated controllers, which are in the quorum's membership but not in the metadata.

use goatq_metadata::decide::{
    Command, Context, Decision,
    configs::{AlterConfigsResponse, ConfigCommand},
    guardrails::{Judge, Judged},
};

use super::Controller;

#[derive(Clone)]
pub(super) struct WithQuorum<C> {
    command: C,
    quorum: Vec<i32>,
}

impl<C: ConfigCommand> Command for WithQuorum<C> {
    type Response = AlterConfigsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<AlterConfigsResponse> {
        self.decide_before(&mut Judge::exempt(), cx)
    }
}

impl<C: ConfigCommand> Judged for WithQuorum<C> {
    fn decide_before(self, judge: &mut Judge<'_>, cx: &mut Context<'_>) -> Decision<AlterConfigsResponse> {
        self.command.decide_with(judge, cx, &self.quorum)
    }
}

impl Controller {
    pub(super) fn with_quorum<C>(&self, command: C) -> WithQuorum<C> {
        let status = self.status();
        WithQuorum { command, quorum: status.voters.into_keys().chain(status.learners.into_keys()).collect() }
    }
}
