//! Setting the format level: the leader first requests the supported range from every member of the quorum.
//!
//! The ranges are not stored, because a node that was rolled back would leave its newer range behind. A node that does
//! not respond counts as supporting [`MIN_FORMAT_LEVEL`] only.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_metadata::origin::Origin;
use goatq_metadata::{
    decide::{
        Command, Context, Decision,
        cluster::FormCluster,
        features::{FeatureRefusal, UpdateFeatures, UpdateFeaturesError, raise_format_level},
    },
    format::{BASE_FORMAT_LEVEL, FORMAT_FEATURE, Gate, LATEST_FORMAT_LEVEL, MIN_FORMAT_LEVEL},
};
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{Controller, QuorumNode, SubmitError, calls::LeaderRequest};
use crate::{
    migration::Obstacles,
    raft::{guard::NodeClient, network::TransportError},
};

/// How long a node may take to report its range.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Between attempts to reach a node; it may have just restarted.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Requests the format levels that a node supports. Every node responds for itself, leader or not.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DescribeFormat;

/// The format levels at which a node serves, and what it knows of a [migration](crate::migration).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FormatSupport {
    pub(super) min: i16,
    max: i16,
    #[serde(default)]
    pub(super) lost_voters: BTreeSet<i32>,
    pub(super) obstacles: Option<Obstacles>,
}

impl LeaderRequest for DescribeFormat {
    const NAME: &'static str = "DescribeFormat";
    type Answer = FormatSupport;

    async fn answer(self, controller: &Controller) -> Result<FormatSupport, SubmitError> {
        let migration = &controller.running.migration;
        Ok(FormatSupport {
            min: MIN_FORMAT_LEVEL,
            max: LATEST_FORMAT_LEVEL,
            lost_voters: migration.lost_voters.clone(),
            obstacles: migration.obstacles.borrow().clone(),
        })
    }
}

impl LeaderRequest for UpdateFeatures {
    const NAME: &'static str = "UpdateFeatures";
    type Answer = Result<(), UpdateFeaturesError>;

    async fn answer(self, controller: &Controller) -> Result<Self::Answer, SubmitError> {
        let image = controller.image();
        let requested = self.updates.iter().find(|update| update.name == FORMAT_FEATURE).map(|update| update.level);
        let Some(level) = requested.filter(|level| *level > image.features.format_level()) else {
            return controller.submit_here(self).await;
        };
        if let Err(invalid) = controller.submit_here(Self { validate_only: true, ..self.clone() }).await? {
            return Ok(Err(invalid));
        }
        // No node joins between the reports and the record.
        let _membership = controller.running.membership_lock.lock().await;
        let newest = controller.newest_levels().await;
        match newest.into_iter().find(|(_, newest)| *newest < level) {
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
        let mut decision = self.form.decide(cx);
        if cx.image.cluster_id.is_empty() && self.level > BASE_FORMAT_LEVEL {
            decision.records.extend(raise_format_level(cx, self.level));
            decision.records.extend((self.level >= Gate::Annotations.level()).then(|| self.origin.record()));
        }
        decision
    }
}

impl Controller {
    /// Submits `form` on this node. A new cluster gets the newest format level that all its members support, up to
    /// `max_level`.
    pub(super) async fn form_cluster(
        &self,
        form: FormCluster,
        max_level: i16,
    ) -> Result<<FormCluster as Command>::Response, SubmitError> {
        if !self.image().cluster_id.is_empty() {
            return self.enqueue(form).await;
        }
        let mut level = max_level;
        if level > MIN_FORMAT_LEVEL {
            let newest = self.newest_levels().await.into_iter().map(|(_, newest)| newest);
            level = newest.fold(level, i16::min).max(MIN_FORMAT_LEVEL);
        }
        self.enqueue(FormAtLevel { form, level, origin: self.new_origin().await }).await
    }

    /// The newest levels of the other voters and of the learners, by node id.
    async fn newest_levels(&self) -> Vec<(u64, i16)> {
        let server = self.running.server_metrics();
        let others = server.membership_config.nodes().filter(|(id, _)| **id != server.id);
        let requests: Vec<_> = others.map(|(id, node)| self.newest_level(*id, node)).collect();
        join_all(requests).await
    }

    async fn newest_level(&self, id: u64, recorded: &QuorumNode) -> (u64, i16) {
        let request = async {
            loop {
                match self.ask_format(id, recorded, REPORT_TIMEOUT).await {
                    Ok(support) => return support,
                    Err(_) => tokio::time::sleep(RETRY_BACKOFF).await,
                }
            }
        };
        let reported = tokio::time::timeout(REPORT_TIMEOUT, request).await.ok().flatten();
        if reported.is_none() {
            tracing::info!(
                node = id,
                "node reported no format levels and counts as supporting level {MIN_FORMAT_LEVEL} only"
            );
        }
        (id, reported.map_or(MIN_FORMAT_LEVEL, |support| support.max))
    }

    /// Returns `None` if the node runs release 0.1, which does not know the request.
    pub(super) async fn ask_format(
        &self,
        id: u64,
        recorded: &QuorumNode,
        timeout: Duration,
    ) -> Result<Option<FormatSupport>, TransportError> {
        let member = self.running.members.get(id).unwrap_or_else(|| recorded.clone());
        // Any disk may respond. A voter that has lost its disk is admitted only after a migration.
        let node = QuorumNode { directory_id: Uuid::ZERO, ..member };
        let client = NodeClient { transport: &*self.running.transport, target: id, node: &node, timeout };
        client.call(DescribeFormat::NAME, &DescribeFormat).await
    }
}
