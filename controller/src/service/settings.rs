//! The calls with which nodes share their static settings; see [`crate::decide::settings`].

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};

use super::{Controller, QuorumNode, SubmitError, calls::LeaderRequest};
use crate::{
    decide::{
        Command, Context, Decision,
        settings::{FileSettings, Quorum, ReportSettings, reported},
    },
    format::Gate,
    raft::guard::NodeClient,
};

/// How long a voter may take to describe its settings.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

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
        controller.submit_once_formed(ReportInQuorum { report: self, quorum: controller.quorum_ids() }).await
    }
}

/// Requests a node's settings. Every node responds for itself, leader or not.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DescribeSettings;

impl LeaderRequest for DescribeSettings {
    const NAME: &'static str = "DescribeSettings";
    type Answer = Option<FileSettings>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        Ok(controller.running.file_settings.get().cloned())
    }
}

impl Controller {
    /// Reports this node's settings, unless that would change nothing. A broker must have registered, so that the
    /// controller has judged its replicas by the durability with which they were written.
    pub fn report_settings(&self, node_id: i32, file: FileSettings) -> BoxFuture<'_, Result<(), SubmitError>> {
        Box::pin(async move {
            self.running.file_settings.get_or_init(|| file.clone());
            let report = ReportSettings { node_id, file };
            if report.records(&self.image(), &self.quorum_ids()).is_empty() {
                return Ok(());
            }
            self.call(report).await
        })
    }

    /// Returns the settings of all nodes or, below format level 5, of the dedicated controllers that respond.
    pub fn describe_settings(&self) -> BoxFuture<'_, BTreeMap<i32, FileSettings>> {
        Box::pin(async move {
            let image = self.image();
            let mut files = reported(&image);
            if !image.features.allows(Gate::ClusterSettings) {
                let dedicated = self.status().voters.into_iter().filter(|(id, _)| image.brokers.get(*id).is_none());
                let requests: Vec<_> = dedicated.map(|(id, node)| self.settings_of(id, node)).collect();
                files.extend(join_all(requests).await.into_iter().flatten());
            }
            files
        })
    }

    async fn settings_of(&self, id: i32, recorded: QuorumNode) -> Option<(i32, FileSettings)> {
        let target = u64::try_from(id).ok()?;
        let node = self.running.members.get(target).unwrap_or(recorded);
        let client = NodeClient { transport: &*self.running.transport, target, node: &node, timeout: DESCRIBE_TIMEOUT };
        let file: Option<FileSettings> = client.call(DescribeSettings::NAME, &DescribeSettings).await.ok()??;
        Some((id, file?))
    }

    fn quorum_ids(&self) -> Quorum {
        let status = self.status();
        // A voter with a new disk is a learner without a directory id, until it has caught up.
        let pending = status.learners.iter().filter(|(_, node)| node.directory_id.is_zero()).map(|(id, _)| *id);
        let voters = status.voters.into_keys().chain(pending).collect();
        Quorum { voters, observers: status.learners.into_keys().collect() }
    }
}
