//! Mirrors: read-only copies of another cluster's topics, with the same offsets, until they are promoted.
//!
//! The leader of a mirrored partition fetches from the source as a consumer, and its followers replicate as usual. Each
//! group coordinator copies the offsets of its own groups and queues. One broker copies topics, configs and ACLs.
//!
//! 1. A record in a mirrored log is the source's record at that offset.
//! 2. Batches carry this cluster's leader epochs, and an epoch starts where its leader's log ended.
//! 3. Only the mirror appends before promotion, and it never appends afterwards: promotion starts a new leader epoch.
//! 4. No local producer has the id of a mirrored one ([`goatq_metadata::image::ProducerIdRanges`]).
//! 5. A copied group offset or start offset is not above the partition's high watermark.
//! 6. Every leader of a promoted partition aborts the source's open transactions.
//! 7. A leader records the offsets that the source deleted too early before its log passes them.
//! 8. A mirror does not change who has access to a promoted topic, and audits every change of access.
//! 9. A [reversed](reverse) mirror copies nothing until it has set aside all that the source lacks.
//! 10. A mirror changes neither the logins of this cluster's nodes, nor a config that names its brokers or places.
//! 11. A mirror copies no record of a topic while a [DENY for it](denials) cannot apply here, unless that is accepted.
//!
//! The other parts of mirrors:
//!
//! | Part | Where |
//! |---|---|
//! | Metadata and its rules | `goatq_metadata::decide::mirrors` |
//! | Appends to a mirrored log | `mirrored` in `goatq-partition` |
//! | The private request | `goatq_rpc::mirror`, and its handler in `goatq-api` |
//! | Commands | `mirror` in `goatq-cli` |

mod access;
mod access_keys;
mod acls;
mod boundary;
mod create;
mod cursor;
mod defaults;
mod denials;
mod fetcher;
mod gaps;
mod guardrails;
mod handover;
mod link;
mod offsets;
mod origins;
mod promote;
mod queues;
mod readers;
mod rebuild;
pub mod restore;
mod reverse;
pub mod safety;
mod schema_ids;
mod schemas;
pub(crate) mod security;
mod share_groups;
mod source;
mod spread;
pub mod standby;
mod status;
mod topics;
mod unsupported;

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_auth::audit::AuditLog;
use goatq_auth::owners::Owners;
use goatq_cluster::auto_create::AutoCreate;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_config::{ConfiguredUsers, LiveConfig};
use goatq_controller::Controller;
use goatq_metadata::decide::mirrors::reversal::Origin;
use goatq_metadata::decide::mirrors::{ChangeMirror, MirrorChange};
use goatq_metadata::image::MetadataImage;
use goatq_metadata::record::MirrorRecord;
use goatq_net::Transport;
use goatq_net::reloads::Reloads;
use goatq_partition::directories::Directories;
use goatq_partition::{PartitionRegistry, Writer};
use goatq_protocol::{ErrorCode, PartitionId, Uuid};
use goatq_runtime::clock::Clock;
use goatq_runtime::threads::offload::Offload;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

pub use defaults::Requester;
use goatq_coordinator_host::group::GroupCoordinator;
use goatq_coordinator_host::txn::TxnCoordinator;
use goatq_queues::Shares;
use goatq_rpc::mirror::{MirrorCall, MirrorError, VERSION};
use link::Link;
pub use link::pattern;

/// How often topics, configs, ACLs and group offsets are copied.
const SYNC_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before retrying after a failure.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// How long a broker may work on another broker's call.
pub const PEER_WAIT: Duration = Duration::from_secs(20);

/// A mirror and its task.
type RunningLink = (Arc<Link>, AbortOnDropHandle<()>);

/// The mirrors that run on a broker, by id.
#[derive(Default)]
pub struct Links(Mutex<BTreeMap<Uuid, RunningLink>>);

/// One broker's part in all mirrors.
pub struct Mirrors {
    pub node_id: i32,
    pub config: Arc<LiveConfig>,
    pub clock: Arc<dyn Clock>,
    pub controller: Controller,
    pub applied: AppliedMetadata,
    pub partitions: Arc<PartitionRegistry>,
    pub directories: Arc<Directories>,
    pub groups: Arc<GroupCoordinator>,
    pub shares: Arc<Shares>,
    pub txns: Arc<TxnCoordinator>,
    pub users: ConfiguredUsers,
    pub auto_create: AutoCreate,
    pub peers: InterBrokerClient,
    pub transport: Transport,
    pub reloads: Arc<Reloads>,
    pub offload: Offload,
    pub audit: Arc<AuditLog>,
    pub owners: Owners,
    pub links: Links,
}

impl Mirrors {
    /// Starts and stops mirrors as the metadata changes, until cancelled.
    pub async fn run(self: Arc<Self>, cancel: CancellationToken) {
        let mut images = self.applied.watch();
        let mut settled = BTreeMap::new();
        while self.config.current().quorum.is_broker {
            let image = images.borrow_and_update().clone();
            self.update_links(&image);
            let is_settled = self.abort_source_transactions(&image, &mut settled);
            tokio::select! {
                biased;
                () = cancel.cancelled() => break,
                changed = images.changed() => if changed.is_err() { break },
                () = tokio::time::sleep(RETRY_BACKOFF), if !is_settled => {}
            }
        }
        self.links.0.lock().clear();
    }

    fn update_links(self: &Arc<Self>, image: &MetadataImage) {
        let mirrors = image.topics.mirrors();
        let mut links = self.links.0.lock();
        links.retain(|_, (link, _)| mirrors.by_name(&link.mirror.name) == Some(&link.mirror));
        for mirror in mirrors.iter().filter(|mirror| !mirror.promoted && !restore::is_restore(mirror)) {
            if links.contains_key(&mirror.id) {
                continue;
            }
            match Link::new(self, mirror.clone()).map(Arc::new) {
                Ok(link) => {
                    let task = AbortOnDropHandle::new(tokio::spawn(link::run(self.clone(), link.clone())));
                    links.insert(mirror.id, (link, task));
                }
                Err(error) => tracing::error!(mirror = &*mirror.name, %error, "cannot start mirror"),
            }
        }
    }

    /// Keeps invariant 6. `settled` holds the leader epoch in which each partition was done. Returns whether all are.
    fn abort_source_transactions(&self, image: &MetadataImage, settled: &mut BTreeMap<PartitionId, i32>) -> bool {
        let Some(ids) = image.topics.mirrors().producer_ids() else { return true };
        let before = std::mem::take(settled);
        let mut complete = true;
        for partition in self.partitions.all() {
            let id = (partition.topic_id(), partition.index());
            let epoch = partition.leader_epoch();
            if partition.check_leader(epoch).is_err() || partition.is_mirrored() {
                continue;
            }
            let abort = || {
                let Ok(Some(permit)) = partition.try_permit(Writer::Internal) else { return false };
                let mut open = partition.log().open_transactions();
                // A reversed mirror may not have copied the markers of this cluster's earlier producers.
                let promoted_in = LazyCell::new(|| Origin::of(image, id.0).map(|origin| origin.fork(id.1).epoch));
                let is_earlier = |offset| partition.epoch_at(offset).is_some_and(|epoch| Some(epoch) < *promoted_in);
                open.retain(|it| ids.is_mirrored(it.producer_id) || is_earlier(it.current_txn_start_offset));
                permit.abort_transactions(open, self.clock.wall_ms()).is_ok()
            };
            if before.get(&id) == Some(&epoch) || abort() {
                settled.insert(id, epoch);
            } else {
                complete = false;
            }
        }
        complete
    }

    /// Looks up a mirror by name.
    pub fn find(&self, name: &str) -> Result<Arc<MirrorRecord>, MirrorError> {
        let found = self.applied.image().topics.mirrors().by_name(name).cloned();
        found.ok_or_else(|| {
            MirrorError::new(ErrorCode::ResourceNotFound, format!("There is no mirror named {name:.100}."))
        })
    }

    fn link(&self, mirror_id: Uuid) -> Result<Arc<Link>, MirrorError> {
        let found = self.links.0.lock().get(&mirror_id).map(|(link, _)| link.clone());
        found.ok_or_else(|| MirrorError::unavailable(format!("the mirror is not running on broker {}", self.node_id)))
    }

    /// Returns whether a log's directory has space outside its reserve, as for a producer.
    fn has_space(&self, topic: &ByteString, partition: i32) -> bool {
        self.directories.of(topic, partition).is_none_or(|dir| dir.health().has_space())
    }

    /// Submits a change and waits until this node has applied it. Returns a message for each topic that failed.
    async fn change(&self, mirror_id: Uuid, change: MirrorChange) -> Result<Vec<String>, MirrorError> {
        let failures = self.controller.submit(ChangeMirror { mirror_id, change }).await??;
        self.applied.wait_for(self.controller.image().applied_index).await;
        Ok(failures)
    }

    async fn call_peer<T: DeserializeOwned>(&self, broker: i32, call: &MirrorCall) -> Result<T, MirrorError> {
        let response = self.peers.send(broker, &call.request(), VERSION).await;
        response.map_err(|error| MirrorError::unavailable(format!("broker {broker}: {error}")))?.result()
    }
}
