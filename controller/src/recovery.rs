//! Rebuilds a lost metadata quorum from the log of one stopped node, the survivor.
//!
//! Recovery appends two ordinary entries in a new term: the records of a [`RecoveryPlan`], and a membership in which
//! the survivor is the only voter. The other voters become pending voters and regain their votes when they return. A
//! node that holds committed entries which the survivor lacks would be refused as diverged, so the survivor first copies
//! the newest metadata of the running brokers.

mod peers;
mod plan;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use goatq_metadata::image::{MetadataImage, SharedImage};
use goatq_protocol::Uuid;
use openraft::{
    EntryPayload, RaftLogReader,
    storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine},
};
use parking_lot::Mutex;
pub use plan::{LocalReplica, PartitionOutcome, RecoveryPlan};
use tokio::sync::watch;

use crate::{
    raft::{
        Entry, EntryData, LogId, Membership, QuorumNode, SnapshotMeta, Vote,
        admission::is_pending_voter,
        guard::NodeClient,
        log_id,
        log_store::{self, LogStore},
        missing::Missing,
        network::{Members, QuorumTransport},
        snapshot::SnapshotStore,
        state_machine::StateMachine,
    },
    service::{
        ClusterConfig, MetadataStorage,
        open::{Opened, Source, open_storage},
    },
};

/// Terms that recovery skips, so that its entries outrank those of elections which the survivor missed.
pub(crate) const TERM_GAP: u64 = 1_000;
/// Nodes that are probed at a time.
const CONCURRENT_PROBES: usize = 64;

/// The state of another member of the quorum, relative to the survivor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// It did not respond.
    Unreachable,
    /// It runs without a metadata log.
    Empty,
    /// It runs, and the survivor's metadata log reaches as far as what it has committed.
    Intact,
    /// It runs and has committed metadata past the end of the survivor's log.
    Ahead,
}

/// The metadata log of a stopped node, replayed to its end.
pub struct Survivor {
    config: ClusterConfig,
    id: u64,
    store: LogStore,
    last: LogId,
    membership: Membership,
    image: SharedImage,
    snapshots: SnapshotStore,
    /// A peer's snapshot that ends at `last` and is not on this disk yet.
    copied: Option<(SnapshotMeta, Bytes)>,
    storage: MetadataStorage,
    missing: Option<Missing>,
    /// The peers that lacked entries at the last probe. They may be unable to vote.
    damaged_peers: Mutex<BTreeSet<u64>>,
}

impl Survivor {
    /// Replays every entry, committed or not: the lost voters may have committed it. `storage.commit` must be running.
    ///
    /// # Errors
    /// The log cannot be read, or holds no cluster.
    pub async fn open(config: ClusterConfig, storage: &MetadataStorage) -> io::Result<Self> {
        Self::open_boxed(config, storage).await
    }

    fn open_boxed(config: ClusterConfig, storage: &MetadataStorage) -> BoxFuture<'_, io::Result<Self>> {
        Box::pin(async move {
            let id = u32::try_from(config.node_id).map_err(io::Error::other)?;
            let Opened { log_store: mut store, snapshots, content, missing, .. } =
                open_storage(storage, id, config.directory_id, Source::Elsewhere)?;
            let (published, images) = watch::channel(SharedImage::default());
            let mut machine = StateMachine::new(snapshots, content, published, Members::default());
            let mut reader = store.reader();
            let end = store.get_log_state().await?.last_log_id.map_or(0, |last| last.index + 1);
            let (last, membership) = loop {
                let (applied, membership) = machine.applied_state().await?;
                let entries = reader.limited_get_log_entries(applied.map_or(0, |last| last.index + 1), end).await?;
                if entries.is_empty() {
                    break (applied, membership.membership().clone());
                }
                machine.apply(stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await?;
            };
            let image = images.borrow().clone();
            let last = last.filter(|_| !image.cluster_id.is_empty());
            let last = last.ok_or_else(|| io::Error::other("the metadata log is empty; recover from another node"))?;
            if store.get_log_state().await?.last_log_id < Some(last) {
                // The node stopped between installing a snapshot and purging the entries that it replaces.
                store.purge(last).await?;
            }
            let (snapshots, _) = SnapshotStore::open(storage.disk.clone(), &log_store::directory(storage))?;
            Ok(Self {
                config,
                id: id.into(),
                store,
                last,
                membership,
                image,
                snapshots,
                copied: None,
                storage: storage.clone(),
                missing,
                damaged_peers: Mutex::default(),
            })
        })
    }

    /// The metadata at the end of the log.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Names the damaged files, if they have cost the survivor the end of its log.
    pub fn damage(&self) -> Option<&str> {
        self.missing.as_ref().filter(|missing| missing.entries_up_to.is_some()).map(|missing| &*missing.cause)
    }

    /// The epoch and offset of the last entry. The best survivor has the highest pair.
    pub fn log_end(&self) -> (u64, u64) {
        (self.last.leader_id.term, self.last.index)
    }

    /// The voters of the quorum, and those that are waiting to regain their votes.
    pub fn voters(&self) -> BTreeSet<i32> {
        let pending = self.membership.non_write_voter_ids().filter(|id| is_pending_voter(&self.membership, *id));
        self.membership.voter_ids().chain(pending).filter_map(|id| i32::try_from(id).ok()).collect()
    }

    /// Whether the survivor and these peers can elect a leader without recovery.
    pub fn has_quorum(&self, peers: &BTreeMap<i32, PeerState>) -> bool {
        let own_disk = |node: &QuorumNode| node.directory_id.is_zero() || node.directory_id == self.config.directory_id;
        let can_vote = |id: &&u64| match i32::try_from(**id).ok().and_then(|id| peers.get(&id)) {
            Some(_) if self.damaged_peers.lock().contains(*id) => false,
            Some(state) => matches!(state, PeerState::Intact | PeerState::Ahead),
            None => self.missing.is_none() && self.membership.get_node(&self.id).is_some_and(own_disk),
        };
        let configs = self.membership.get_joint_config();
        configs.iter().all(|voters| voters.iter().filter(can_vote).count() * 2 > voters.len())
    }

    /// Probes every other member of the quorum, brokers included.
    pub async fn probe_peers(&self, transport: &dyn QuorumTransport) -> BTreeMap<i32, PeerState> {
        self.damaged_peers.lock().clear();
        let others = self.membership.nodes().filter(|(id, _)| **id != self.id);
        let probes = others.map(|(&target, _)| async move {
            let id = i32::try_from(target).unwrap_or(i32::MAX);
            let client = NodeClient { transport, target, node: &self.address(target), timeout: self.probe_timeout() };
            let probed = client.probe(0).await;
            if matches!(&probed, Ok(Some(summary)) if summary.lacks_entries) {
                self.damaged_peers.lock().insert(target);
            }
            let state = match probed {
                Err(_) => PeerState::Unreachable,
                Ok(Some(summary)) if !summary.has_history() => PeerState::Empty,
                Ok(Some(summary)) if summary.committed > Some(self.last.into()) => PeerState::Ahead,
                Ok(_) => PeerState::Intact,
            };
            (id, state)
        });
        stream::iter(probes).buffered(CONCURRENT_PROBES).collect().await
    }

    fn probe_timeout(&self) -> Duration {
        self.config.timing.election_timeout * 3
    }

    /// Returns a member's endpoints, whichever disk it has.
    fn address(&self, id: u64) -> QuorumNode {
        let configured = i32::try_from(id).ok().and_then(|id| self.config.voters.get(&id));
        let node = configured.or(self.membership.get_node(&id)).cloned().unwrap_or_default();
        QuorumNode { directory_id: Uuid::ZERO, ..node }
    }

    /// Writes the plan and makes this node the only voter, durably. An interrupted recovery can be repeated.
    ///
    /// # Errors
    /// The log cannot be written.
    pub async fn rebuild(self, plan: &RecoveryPlan) -> io::Result<()> {
        self.rebuild_boxed(plan).await
    }

    fn rebuild_boxed(mut self, plan: &RecoveryPlan) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.install_copied().await?;
            let mut records = BytesMut::new();
            for record in &plan.records {
                record.encode(&mut records).map_err(io::Error::other)?;
            }
            let data = EntryData { based_on: self.image.changed_index, records: records.freeze() };
            let mut nodes: BTreeMap<_, _> = self.membership.nodes().map(|(id, node)| (*id, node.clone())).collect();
            for id in self.membership.voter_ids() {
                nodes.entry(id).or_default().directory_id = Uuid::ZERO;
            }
            nodes.insert(
                self.id,
                QuorumNode { directory_id: self.config.directory_id, endpoints: self.config.endpoints },
            );
            let membership = Membership::new(vec![BTreeSet::from([self.id])], nodes).map_err(io::Error::other)?;

            let voted = self.store.reader().read_vote().await?.map_or(0, |vote| vote.leader_id.term);
            let term = voted.max(self.last.leader_id.term) + TERM_GAP;
            self.store.save_vote(&Vote::new_committed(term, self.id)).await?;
            let entries = [
                Entry { log_id: log_id(term, self.last.index + 1), payload: EntryPayload::Normal(data) },
                Entry { log_id: log_id(term, self.last.index + 2), payload: EntryPayload::Membership(membership) },
            ];
            self.store.blocking_append(entries).await.map_err(io::Error::other)?;
            Missing::remove(&*self.storage.disk, &log_store::directory(&self.storage))?;
            self.store.log().close(0).map(drop).map_err(io::Error::other)
        })
    }
}
