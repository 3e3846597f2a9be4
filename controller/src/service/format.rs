//! Setting the format level: the leader first requests the supported range from every member of the quorum.
//!
//! The ranges are not stored, because a node that was rolled back would leave its newer range behind. A node that does
//! not respond, or does not know the request, counts as supporting level 1 only.

use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::{Controller, QuorumNode, SubmitError, calls::LeaderRequest};
use crate::{
    decide::{
        Command, Context, Decision,
        cluster::FormCluster,
        features::{FeatureRefusal, UpdateFeatures, UpdateFeaturesError, raise_format_level},
        subjects::HISTORY,
    },
    format::{BASE_FORMAT_LEVEL, FORMAT_FEATURE, LATEST_FORMAT_LEVEL},
    raft::{guard::NodeClient, origin::Origin},
};

/// How long a node may take to report its range.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Between attempts to reach a node; it may have just restarted.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Requests the format levels that a node supports. Every node responds for itself, leader or not.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DescribeFormat;

/// The format levels that a node supports.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct FormatRange {
    min: i16,
    max: i16,
}

impl FormatRange {
    const THIS_BUILD: Self = Self { min: BASE_FORMAT_LEVEL, max: LATEST_FORMAT_LEVEL };
    const UNREPORTED: Self = Self { min: BASE_FORMAT_LEVEL, max: BASE_FORMAT_LEVEL };
}

impl LeaderRequest for DescribeFormat {
    const NAME: &'static str = "DescribeFormat";
    type Answer = FormatRange;

    async fn answer(self, _: &Controller) -> Result<FormatRange, SubmitError> {
        Ok(FormatRange::THIS_BUILD)
    }
}

impl LeaderRequest for UpdateFeatures {
    const NAME: &'static str = "UpdateFeatures";
    type Answer = Result<(), UpdateFeaturesError>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        let image = controller.image();
        if image.cluster_id.is_empty() {
            return Err(controller.not_leader());
        }
        let requested = self.updates.iter().find(|update| update.name == FORMAT_FEATURE).map(|update| update.level);
        let Some(level) = requested.filter(|level| *level > image.features.format_level()) else {
            return controller.submit_here(self).await;
        };
        if let Err(invalid) = controller.submit_here(Self { validate_only: true, ..self.clone() }).await? {
            return Ok(Err(invalid));
        }
        // No node joins between the reports and the record.
        let _membership = controller.running.membership_lock.lock().await;
        let ranges = controller.format_ranges().await;
        match ranges.into_iter().find(|(_, range)| !(range.min..=range.max).contains(&level)) {
            Some((node, _)) => {
                let reason = FeatureRefusal::Broker(i32::try_from(node).unwrap_or(i32::MAX));
                Ok(Err(UpdateFeaturesError { feature: FORMAT_FEATURE.into(), level, reason }))
            }
            None => controller.submit_here(self).await,
        }
    }
}

/// Forms a cluster and sets its format level in the same entry. An existing cluster keeps its level.
#[derive(Clone)]
struct FormAtLevel {
    form: FormCluster,
    level: i16,
    origin: Origin,
}

impl Command for FormAtLevel {
    type Response = <FormCluster as Command>::Response;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let level = cx.supported.get(FORMAT_FEATURE).map_or(BASE_FORMAT_LEVEL, |range| range.max.min(self.level));
        let mut decision = self.form.decide(cx);
        if cx.image.cluster_id.is_empty() && level > BASE_FORMAT_LEVEL {
            decision.records.extend(raise_format_level(cx, level));
            decision.records.extend((level >= HISTORY.row.gate.level()).then(|| self.origin.record()));
        }
        decision
    }
}

impl Controller {
    /// Submits `form` on this node. A new cluster gets the newest format level that all its members support.
    pub(super) async fn form_cluster(
        &self,
        form: FormCluster,
    ) -> Result<<FormCluster as Command>::Response, SubmitError> {
        if !self.image().cluster_id.is_empty() {
            return self.submit_here(form).await;
        }
        let level = self.format_ranges().await.iter().map(|(_, range)| range.max).fold(LATEST_FORMAT_LEVEL, i16::min);
        self.submit_here(FormAtLevel { form, level, origin: self.new_origin().await }).await
    }

    /// The ranges of the other voters and of the learners, by node id.
    async fn format_ranges(&self) -> Vec<(u64, FormatRange)> {
        let server = self.running.server_metrics();
        let others = server.membership_config.nodes().filter(|(id, _)| **id != server.id);
        let requests: Vec<_> = others.map(|(id, node)| self.format_range(*id, node.clone())).collect();
        join_all(requests).await
    }

    async fn format_range(&self, id: u64, recorded: QuorumNode) -> (u64, FormatRange) {
        let node = self.running.members.get(id).unwrap_or(recorded);
        let client =
            NodeClient { transport: &*self.running.transport, target: id, node: &node, timeout: REPORT_TIMEOUT };
        let request = async {
            loop {
                match client.call(DescribeFormat::NAME, &DescribeFormat).await {
                    Ok(range) => return range,
                    Err(_) => tokio::time::sleep(RETRY_BACKOFF).await,
                }
            }
        };
        let reported: Option<FormatRange> = tokio::time::timeout(REPORT_TIMEOUT, request).await.ok().flatten();
        if reported.is_none() {
            tracing::info!(node = id, "node reported no format levels and counts as supporting level 1 only");
        }
        (id, reported.unwrap_or(FormatRange::UNREPORTED))
    }
}
