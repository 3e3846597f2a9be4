//! Lets config changes name dedicated controllers, which are in the quorum's membership but not in the metadata.

use goatq_metadata::decide::{
    Command, Context, Decision,
    configs::{AlterConfigs, AlterConfigsResponse, ConfigCommand, IncrementalAlterConfigs},
};

use super::{Controller, SubmitError, calls::LeaderRequest};

#[derive(Clone)]
struct WithQuorum<C> {
    command: C,
    quorum: Vec<i32>,
}

impl<C: ConfigCommand> Command for WithQuorum<C> {
    type Response = AlterConfigsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<AlterConfigsResponse> {
        self.command.decide_with(cx, &self.quorum)
    }
}

impl Controller {
    fn with_quorum<C>(&self, command: C) -> WithQuorum<C> {
        let status = self.status();
        WithQuorum { command, quorum: status.voters.into_keys().chain(status.learners.into_keys()).collect() }
    }
}

impl LeaderRequest for AlterConfigs {
    const NAME: &'static str = "AlterConfigs";
    type Answer = AlterConfigsResponse;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        controller.submit_here(controller.with_quorum(self)).await
    }
}

impl LeaderRequest for IncrementalAlterConfigs {
    const NAME: &'static str = "IncrementalAlterConfigs";
    type Answer = AlterConfigsResponse;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        controller.submit_here(controller.with_quorum(self)).await
    }
}
