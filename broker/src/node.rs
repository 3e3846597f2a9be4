//! The components of a running node that request handlers use. [`crate::server::assembly`] builds them.

use std::sync::Arc;

use goatq_controller::Controller;
use goatq_controller::image::MetadataImage;
use goatq_controller::service::SubmitError;
use goatq_controller::service::calls::LeaderRequest;

use crate::cluster::auto_create::AutoCreate;
use crate::cluster::fencing;
use crate::cluster::inter_broker::InterBrokerClient;
use crate::cluster::lost::LostBrokers;
use crate::cluster::metadata::applied::AppliedMetadata;
use crate::config::LiveConfig;
use crate::coordinator::group::GroupCoordinator;
use crate::coordinator::producer_ids::ProducerIds;
use crate::coordinator::share::ShareCoordinator;
use crate::coordinator::txn::TxnCoordinator;
use crate::coordinator::txn::markers::Markers;
use crate::fetch::FetchState;
use crate::mirror::Mirrors;
use crate::net::certificates::Certificates;
use crate::net::sasl::SaslServer;
use crate::partition::PartitionRegistry;
use crate::partition::directories::Directories;
use crate::replica::tiering::Tiering;
use crate::replication::throttle::Throttles;
use crate::runtime::clock::Clock;
use crate::runtime::purgatory::Purgatory;
use crate::runtime::threads::offload::DecompressionSlots;
use crate::runtime::threads::offload::Offload;
use crate::security::audit::AuditLog;
use crate::security::authorizer::Authorizer;
use crate::security::quotas::ClientQuotas;
use crate::share::Shares;
use crate::telemetry::health::Health;
use crate::telemetry::log_limiter::SharedLogLimiter;
use crate::telemetry::loggers::Loggers;
use crate::telemetry::metrics::Metrics;

/// The state available to request handlers. Shared by `Arc`.
pub struct Node {
    pub(crate) id: i32,
    pub(crate) config: Arc<LiveConfig>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) health: Arc<Health>,
    pub(crate) controller: Controller,
    pub(crate) directories: Arc<Directories>,
    pub(crate) partitions: Arc<PartitionRegistry>,
    pub(crate) fetch: FetchState,
    /// The purgatory for producers and coordinators waiting for their writes to commit.
    pub(crate) commit_purgatory: Arc<Purgatory>,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) txns: Arc<TxnCoordinator>,
    pub(crate) share_states: Arc<ShareCoordinator>,
    /// The records acquired by share group members.
    pub(crate) shares: Arc<Shares>,
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) tiering: Arc<Tiering>,
    /// Writes transaction markers.
    pub(crate) markers: Arc<Markers>,
    /// Sends transaction requests to other brokers.
    pub(crate) inter_broker: Arc<InterBrokerClient>,
    pub(crate) auto_create: AutoCreate,
    pub(crate) applied: AppliedMetadata,
    pub(crate) loggers: Loggers,
    /// Limits the lines that every retry of a request would log.
    pub(crate) log_limiter: SharedLogLimiter,
    pub(crate) offload: Offload,
    /// Bounds the large batches that are decompressed at a time.
    pub(crate) decompression_lock: Arc<DecompressionSlots>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) certificates: Arc<Certificates>,
    /// Leaders suspected to be down, regardless of the metadata.
    pub(crate) lost_brokers: LostBrokers,
    /// Replication throttles.
    pub(crate) throttles: Arc<Throttles>,
    /// Client quotas.
    pub(crate) quotas: Arc<ClientQuotas>,
    /// The ACL authorizer; `None` allows everything.
    pub(crate) access: Option<Arc<Authorizer>>,
    /// Authenticates clients.
    pub(crate) sasl: Arc<SaslServer>,
}

impl Node {
    /// Returns `node.id`.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Returns this node's controller handle.
    pub fn controller(&self) -> &Controller {
        &self.controller
    }

    /// Returns the partitions hosted on this node.
    pub fn partitions(&self) -> &Arc<PartitionRegistry> {
        &self.partitions
    }

    /// Replays the log of each idle group coordinator shard on this node. Returns the partition, the leader epoch and
    /// whether the in-memory state matches the replay. For cluster tests.
    pub async fn audit_groups(&self) -> Vec<(i32, i32, bool)> {
        self.groups.audit().await
    }

    /// Like `audit_groups`, for transaction coordinators.
    pub async fn audit_transactions(&self) -> Vec<(i32, i32, bool)> {
        self.txns.audit().await
    }

    /// Like `audit_groups`, for share coordinators.
    pub async fn audit_shares(&self) -> Vec<(i32, i32, bool)> {
        self.share_states.audit().await
    }

    /// Submits a command to the active controller and waits until its changes are applied on this node.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub(crate) async fn submit<C: LeaderRequest>(&self, command: C) -> Result<C::Answer, SubmitError> {
        let response = self.controller.submit(command).await?;
        self.applied.wait_for(self.controller.image().applied_index).await;
        Ok(response)
    }

    /// See [`fencing::is_fenced_unaware`].
    pub(crate) fn is_fenced_unaware(&self) -> bool {
        fencing::is_fenced_unaware(self.id, &self.controller, &self.applied)
    }

    /// Returns the applied metadata image. A request that does several lookups should keep one image for a consistent
    /// view.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.applied.image()
    }
}
