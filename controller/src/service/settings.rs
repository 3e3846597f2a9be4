//! The call with which nodes share their static settings; see [`goatq_metadata::decide::settings`].

use futures_util::future::BoxFuture;
use goatq_metadata::decide::{
    Command, Context, Decision,
    settings::{FileSettings, Quorum, ReportSettings},
};

use super::{Controller, SubmitError, calls::LeaderRequest};

#[derive(Clone)]
struct ReportInQuorum {
    report: ReportSettings,
    quorum: Quorum,
}

impl Command for ReportInQuorum {
    type Response = ();
    /// A starting broker waits for it.
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<()> {
        Decision { records: self.report.records(cx.image, &self.quorum), response: () }
    }
}

impl LeaderRequest for ReportSettings {
    const NAME: &'static str = "ReportSettings";
    type Answer = ();

    async fn answer(self, controller: &Controller) -> Result<(), SubmitError> {
        controller.submit_here(ReportInQuorum { report: self, quorum: controller.quorum_ids() }).await
    }
}

impl Controller {
    /// Reports this node's settings, unless that would change nothing. A broker must have registered, so that the
    /// controller has judged its replicas by the durability with which they were written.
    pub fn report_settings(&self, node_id: i32, file: FileSettings) -> BoxFuture<'_, Result<(), SubmitError>> {
        Box::pin(async move {
            let report = ReportSettings { node_id, file };
            if report.records(&self.image(), &self.quorum_ids()).is_empty() {
                return Ok(());
            }
            self.call(report).await
        })
    }

    fn quorum_ids(&self) -> Quorum {
        let status = self.status();
        // A voter with a new disk is a learner without a directory id, until it has caught up.
        let pending = status.learners.iter().filter(|(_, node)| node.directory_id.is_zero()).map(|(id, _)| *id);
        let voters = status.voters.into_keys().chain(pending).collect();
        Quorum { voters, observers: status.learners.into_keys().collect() }
    }
}
