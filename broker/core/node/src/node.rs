//! The components of a running node that request handlers use. `goatq_broker::server::assembly` builds them.

use std::sync::Arc;

use goatq_auth::audit::AuditLog;
use goatq_auth::authorizer::Authorizer;
use goatq_auth::quotas::ClientQuotas;
use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::fencing;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::lost::LostBrokers;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_cluster::replica::scrub::Scrubber;
use goatq_cluster::tiering::Tiering;
use goatq_config::LiveConfig;
use goatq_controller::Controller;
use goatq_controller::service::calls::LeaderRequest;
use goatq_metadata::SubmitError;
use goatq_metadata::image::MetadataImage;
use goatq_net::certificates::Certificates;
use goatq_net::open::OpenConnections;
use goatq_net::sasl::SaslServer;
use goatq_partition::PartitionRegistry;
use goatq_partition::directories::Directories;
use goatq_partition::fetch::FetchState;
use goatq_runtime::clock::Clock;
use goatq_runtime::purgatory::Purgatory;
use goatq_runtime::telemetry::health::Health;
use goatq_runtime::telemetry::log_limiter::SharedLogLimiter;
use goatq_runtime::telemetry::loggers::Loggers;
use goatq_runtime::telemetry::metrics::Metrics;
use goatq_runtime::threads::offload::{DecompressionSlots, Offload};
use goatq_runtime::throttle::Throttles;

use crate::audit_trail::AuditTrail;
use crate::schemas::Schemas;
use goatq_coordinator_host::group::GroupCoordinator;
use goatq_coordinator_host::producer_ids::ProducerIds;
use goatq_coordinator_host::share::ShareCoordinator;
use goatq_coordinator_host::txn::TxnCoordinator;
use goatq_coordinator_host::txn::markers::Markers;
use goatq_mirror::Mirrors;
use goatq_queues::Shares;

/// The state available to request handlers. Shared by `Arc`.
pub struct Node {
    pub id: i32,
    pub config: Arc<LiveConfig>,
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<Metrics>,
    pub health: Arc<Health>,
    pub controller: Controller,
    pub directories: Arc<Directories>,
    pub partitions: Arc<PartitionRegistry>,
    pub fetch: FetchState,
    /// The purgatory for producers and coordinators waiting for their writes to commit.
    pub commit_purgatory: Arc<Purgatory>,
    pub producer_ids: Arc<ProducerIds>,
    pub groups: Arc<GroupCoordinator>,
    pub txns: Arc<TxnCoordinator>,
    pub share_states: Arc<ShareCoordinator>,
    /// The records acquired by share group members.
    pub shares: Arc<Shares>,
    pub mirrors: Arc<Mirrors>,
    pub schemas: Arc<Schemas>,
    pub tiering: Arc<Tiering>,
    pub scrubber: Arc<Scrubber>,
    /// Writes transaction markers.
    pub markers: Arc<Markers>,
    /// Sends transaction requests to other brokers.
    pub inter_broker: Arc<InterBrokerClient>,
    pub auto_create: AutoCreate,
    /// Bounds the large listings, such as Metadata for all topics, that are built at a time.
    pub listing_slots: Arc<tokio::sync::Semaphore>,
    pub applied: AppliedMetadata,
    pub loggers: Loggers,
    /// Limits the lines that every retry of a request would log.
    pub log_limiter: SharedLogLimiter,
    pub offload: Offload,
    /// Bounds the large batches that are decompressed at a time.
    pub decompression_lock: Arc<DecompressionSlots>,
    pub audit: Arc<AuditLog>,
    pub audit_trail: Arc<AuditTrail>,
    /// The open connections of the broker's and the controller's listeners.
    pub connections: Arc<OpenConnections>,
    pub certificates: Arc<Certificates>,
    /// Leaders suspected to be down, regardless of the metadata.
    pub lost_brokers: LostBrokers,
    /// Replication throttles.
    pub throttles: Arc<Throttles>,
    /// Client quotas.
    pub quotas: Arc<ClientQuotas>,
    /// The ACL authorizer; `None` allows everything.
    pub access: Option<Arc<Authorizer>>,
    /// Authenticates clients.
    pub sasl: Arc<SaslServer>,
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
    pub async fn submit<C: LeaderRequest>(&self, command: C) -> Result<C::Answer, SubmitError> {
        let response = self.controller.submit(command).await?;
        self.applied.wait_for(self.controller.image().applied_index).await;
        Ok(response)
    }

    /// See [`fencing::is_fenced_unaware`].
    pub fn is_fenced_unaware(&self) -> bool {
        fencing::is_fenced_unaware(self.id, &self.controller, &self.applied)
    }

    /// Returns the applied metadata image. A request that does several lookups should keep one image for a consistent
    /// view.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.applied.image()
    }
}
