//! What a request can reach: the parts of a running node. [`crate::assembly`] puts them together.

use std::sync::Arc;

use goatq_controller::Controller;
use goatq_controller::image::MetadataImage;
use goatq_controller::service::SubmitError;
use goatq_controller::service::calls::LeaderRequest;

use crate::clock::Clock;
use crate::config::LiveConfig;
use crate::coordinator::group::GroupCoordinator;
use crate::coordinator::share::ShareCoordinator;
use crate::coordinator::txn::TxnCoordinator;
use crate::coordinator::txn::colleagues::Colleagues;
use crate::coordinator::txn::markers::Markers;
use crate::directories::Directories;
use crate::fetch::FetchState;
use crate::fetcher::lost::LostBrokers;
use crate::loggers::Loggers;
use crate::metadata::applied::Applied;
use crate::metrics::Metrics;
use crate::net::Transport;
use crate::partition::PartitionRegistry;
use crate::producer_ids::ProducerIds;
use crate::purgatory::Purgatory;
use crate::quotas::ClientQuotas;
use crate::replication::throttle::Throttles;
use crate::security::access::Access;
use crate::security::users::Users;
use crate::share::Shares;
use crate::threads::offload::DecompressionSlots;
use crate::threads::offload::Offload;
use crate::topics::auto_create::AutoCreate;

/// What handlers work with. Shared by `Arc`.
pub struct Node {
    pub(crate) id: i32,
    pub(crate) config: Arc<LiveConfig>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) controller: Controller,
    pub(crate) directories: Arc<Directories>,
    pub(crate) partitions: Arc<PartitionRegistry>,
    pub(crate) fetch: FetchState,
    /// Producers and coordinators that wait until what they wrote is committed.
    pub(crate) waiting: Arc<Purgatory>,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) txns: Arc<TxnCoordinator>,
    pub(crate) share_states: Arc<ShareCoordinator>,
    /// What members of share groups have.
    pub(crate) shares: Arc<Shares>,
    /// Writes the ends of transactions.
    pub(crate) markers: Arc<Markers>,
    /// Other brokers, to ask them about transactions.
    pub(crate) colleagues: Arc<Colleagues>,
    pub(crate) auto_create: AutoCreate,
    pub(crate) applied: Applied,
    pub(crate) loggers: Loggers,
    pub(crate) offload: Offload,
    /// Bounds the large batches that are decompressed at a time.
    pub(crate) inflating: Arc<DecompressionSlots>,
    pub(crate) transport: Transport,
    /// Leaders that may be gone, whatever the metadata says.
    pub(crate) lost: LostBrokers,
    /// How fast replicas may be copied.
    pub(crate) throttles: Arc<Throttles>,
    /// How much clients may ask of this node.
    pub(crate) quotas: Arc<ClientQuotas>,
    /// What they may do; `None` for everything.
    pub(crate) access: Option<Arc<Access>>,
    /// Who clients can be.
    pub(crate) users: Users,
}

impl Node {
    /// `node.id`.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// The controller of this node.
    pub fn controller(&self) -> &Controller {
        &self.controller
    }

    /// The partitions that this node holds.
    pub fn partitions(&self) -> &Arc<PartitionRegistry> {
        &self.partitions
    }

    /// Reads the logs of the group coordinators of this node once more: partition and leader epoch of each that has nothing under way, and
    /// whether what it knows is the replay of its log. For tests of whole clusters.
    pub async fn audit_groups(&self) -> Vec<(i32, i32, bool)> {
        self.groups.audit().await
    }

    /// The same of transaction coordinators.
    pub async fn audit_transactions(&self) -> Vec<(i32, i32, bool)> {
        self.txns.audit().await
    }

    /// The same of share coordinators.
    pub async fn audit_shares(&self) -> Vec<(i32, i32, bool)> {
        self.share_states.audit().await
    }

    /// Has the leader of the quorum carry out a command, and waits until what it changed is in effect on this node.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub(crate) async fn submit<C: LeaderRequest>(&self, command: C) -> Result<C::Answer, SubmitError> {
        let answer = self.controller.submit(command).await?;
        self.applied.until(self.controller.image().applied_index).await;
        Ok(answer)
    }

    /// The metadata that is in effect on this node. Requests that need several looks at it keep one image, so that they see
    /// one state.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.applied.image()
    }
}
