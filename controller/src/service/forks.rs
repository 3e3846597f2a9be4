//! Keeps empty voters from forming a second cluster, and stops one that has formed. See [`crate::raft::origin`].

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use goatq_metadata::origin::{HistoryClaim, Origin};
use goatq_storage::io::{OpenMode, replace_file};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{sync::OnceCell, time::Instant};

use super::{Controller, MetadataStorage, StartError, SubmitError, calls::LeaderRequest, formation::JoinState};
use crate::raft::{guard::NodeClient, history::FormationBlocker, log_store};

/// Marks the metadata folder of the younger cluster, so that a restart does not serve it again.
const MARKER_FILE: &str = "superseded";
/// A running node tries to connect to a voter within this time: its longest reconnect backoff and a heartbeat.
const RECONNECT_TIME: Duration = Duration::from_millis(1_500);
/// How long a connection from an existing cluster keeps this node from forming one.
const CLAIM_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Forks {
    /// Whether this node started without a metadata log.
    is_new: bool,
    auto_join: bool,
    /// The last node that knew this one with another disk while it had no cluster.
    caller: Mutex<Option<(u64, Instant)>>,
    /// Set as soon as an older cluster is known.
    notice: Mutex<Option<Superseded>>,
    /// Set once that is on disk and the other members were told.
    stopped: OnceCell<()>,
}

impl Forks {
    pub(super) fn new(is_new: bool, auto_join: bool) -> Self {
        Self { is_new, auto_join, ..Self::default() }
    }

    pub(super) fn is_superseded(&self) -> bool {
        self.notice.lock().is_some()
    }
}

/// Tells any member of the cluster with this origin that `witness` belongs to an older one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Superseded {
    origin: Origin,
    witness: i32,
}

impl LeaderRequest for Superseded {
    const NAME: &'static str = "Superseded";
    type Answer = ();

    async fn answer(self, controller: &Controller) -> Result<(), SubmitError> {
        if Origin::of(&controller.image()) == Some(self.origin) {
            controller.begin_to_stop(self, false);
        }
        Ok(())
    }
}

fn message(storage: &MetadataStorage, witness: &str) -> String {
    format!(
        "two clusters have this cluster id: this node's was formed on empty disks, and {witness} belongs to an older \
         one. This node stops and keeps its data. To join the older cluster, replace controller.quorum.voters with \
         controller.quorum.bootstrap.servers that name its voters, and start with empty log directories. To keep this \
         one instead, stop the older nodes for good and delete {}. See \"Two clusters with one id\" in \
         docs/operate/recovery.md",
        log_store::directory(storage).join(MARKER_FILE).display()
    )
}

/// Fails if an earlier process has learned of an older cluster. Blocks.
pub(super) fn check_not_superseded(storage: &MetadataStorage) -> io::Result<()> {
    match storage.disk.exists(&log_store::directory(storage).join(MARKER_FILE))? {
        true => Err(io::Error::other(message(storage, "another node"))),
        false => Ok(()),
    }
}

impl Controller {
    /// Returns a function that describes this node's history to a node, for [`Controller::check_history_claim`] there.
    pub(super) fn history_claims(&self) -> impl Fn(u64) -> Option<Bytes> + Send + Sync + use<> {
        let running = Arc::downgrade(&self.running);
        move |target| {
            let running = running.upgrade()?;
            let image = Some(running.images.borrow().clone()).filter(|image| !image.cluster_id.is_empty())?;
            let server = running.server_metrics();
            let membership = server.membership_config.membership();
            let disk = |id| Some((id, membership.get_node(&id)?.directory_id));
            let claim = HistoryClaim {
                origin: Origin::of(&image),
                is_voter: membership.voter_ids().any(|id| id == server.id),
                disks: membership.voter_ids().chain([target]).filter_map(disk).collect(),
            };
            serde_json::to_vec(&claim).ok().map(Bytes::from)
        }
    }

    /// Handles the claim of an authorized node with this cluster id.
    ///
    /// # Errors
    /// That node belongs to an older cluster. This one stops, and the connection must be refused.
    pub fn check_history_claim(&self, sender: i32, claim: &[u8]) -> Result<(), String> {
        let running = &self.running;
        let image = self.image();
        let id = *running.raft.node_id();
        let claim = serde_json::from_slice::<HistoryClaim>(claim).ok();
        let Some(claim) = claim.filter(|claim| claim.lists_other_disk(id, running.directory_id)) else { return Ok(()) };
        if image.cluster_id.is_empty() {
            *running.forks.caller.lock() = Some((sender.unsigned_abs().into(), Instant::now()));
        }
        let has_topics = image.topics.all().next().is_some();
        let Some(origin) = Origin::of(&image).filter(|own| claim.supersedes(*own, has_topics)) else { return Ok(()) };
        self.begin_to_stop(Superseded { origin, witness: sender }, true);
        Err(format!("node {id} belongs to a second, younger cluster with this cluster id, and stops"))
    }

    /// On a new cluster of one or two voters, gives the nodes of an existing cluster the time to connect. That many
    /// voters remain in a configuration after a cluster has grown or has replaced a node.
    ///
    /// # Errors
    /// An older cluster with this id exists.
    pub async fn listen_for_older_cluster(&self) -> Result<(), StartError> {
        let running = &self.running;
        let voters = &self.running.configured_voters;
        if running.forks.is_new && voters.len() <= 2 && voters.contains(running.raft.node_id()) {
            tokio::time::sleep(RECONNECT_TIME).await;
        }
        let Some(notice) = *running.forks.notice.lock() else { return Ok(()) };
        self.stop_as_superseded(notice, true).await;
        self.joined().await
    }

    /// Whether this node has stopped because its metadata is not the cluster's.
    pub fn has_other_history(&self) -> bool {
        self.divergence().is_some()
    }

    fn begin_to_stop(&self, notice: Superseded, tells_members: bool) {
        if self.running.forks.notice.lock().replace(notice).is_none() {
            let controller = self.clone();
            tokio::spawn(async move { controller.stop_as_superseded(notice, tells_members).await });
        }
    }

    async fn stop_as_superseded(&self, notice: Superseded, tells_members: bool) {
        let running = &self.running;
        let stop = || async move {
            let reason = message(&running.storage, &format!("node {}", notice.witness));
            tracing::error!("{reason}");
            let mark = self
                .on_disk(|storage| replace_file(&*storage.disk, &log_store::directory(storage).join(MARKER_FILE), b""));
            if let Err(error) = mark.await {
                tracing::error!(%error, "cannot record that an older cluster exists; do not restart this node");
            }
            let mut notices = Vec::new();
            for target in running.members.ids().into_iter().filter(|id| tells_members && id != running.raft.node_id()) {
                notices.push(self.send_notice(target, notice));
            }
            join_all(notices).await;
            self.advance_join_state(JoinState::Diverged(reason));
        };
        running.forks.stopped.get_or_init(stop).await;
    }

    async fn send_notice(&self, target: u64, notice: Superseded) {
        let running = &self.running;
        let Some(node) = &running.members.get(target) else { return };
        let client = NodeClient { transport: &*running.transport, target, node, timeout: running.election_timeout };
        if let Err(error) = client.call::<()>(Superseded::NAME, &notice).await {
            tracing::warn!(node = target, %error, "cannot tell a node that an older cluster exists; stop that node");
        }
    }

    /// Reports a cluster that is not among the configured voters, but has recently connected to this node.
    pub(super) fn calling_cluster(&self) -> Option<FormationBlocker> {
        let caller = self.running.forks.caller.lock().filter(|(_, at)| at.elapsed() < CLAIM_LIFETIME);
        caller.map(|(id, _)| FormationBlocker::ClusterExists(id))
    }

    /// Returns the origin of a cluster that this node forms.
    pub(super) async fn new_origin(&self) -> Origin {
        let marker = self.running.storage.log_dir.join(log_store::MARKER_FILE);
        let created = self.on_disk(move |storage| storage.disk.open(&marker, OpenMode::Read)?.modified_ms()).await;
        Origin { time_ms: created.ok().flatten().unwrap_or(0), directory_id: self.running.directory_id }
    }

    /// Warns if the configured voters could form a cluster without one of the actual voters.
    pub(super) fn configuration_problem(&self) -> Option<String> {
        let server = self.running.server_metrics();
        let configured = &self.running.configured_voters;
        let voters: std::collections::BTreeSet<_> = server.membership_config.voter_ids().collect();
        let is_short = configured.contains(&server.id) && configured.is_subset(&voters) && *configured != voters;
        // The Helm chart extends the bootstrap servers of such a node without restarting it.
        (is_short && !self.running.forks.auto_join).then(|| {
            format!(
                "node {} is configured with voters {configured:?} of {voters:?}, which could form a second cluster on \
                 empty disks. Replace controller.quorum.voters with controller.quorum.bootstrap.servers that name all \
                 voters, set cluster.id, and restart the node",
                server.id
            )
        })
    }
}
