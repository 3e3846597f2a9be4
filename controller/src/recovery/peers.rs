//! What the survivor learns from the nodes that still run: whether a quorum works after all, and newer metadata.

use std::{collections::BTreeMap, io, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use openraft::storage::RaftLogStorage;

use super::{CONCURRENT_PROBES, PeerState, Survivor};
use crate::{
    raft::{
        guard::{HistoryGuard, NodeClient},
        history::divergence,
        network::{LeaderCall, QuorumRequest, QuorumResponse, QuorumTransport},
        snapshot::{self, MAX_SNAPSHOT},
    },
    service::{
        QuorumStatus,
        calls::{Describe, LeaderRequest},
        export::{ReadSnapshot, SnapshotChunk},
    },
};

/// How long a node may take to write a snapshot, or to send a part of it.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

impl Survivor {
    /// Returns an active controller that one of these peers reaches and that has a majority without the survivor. The
    /// survivor's own probes miss it if only they are blocked.
    pub async fn working_leader(
        &self,
        transport: &dyn QuorumTransport,
        peers: &BTreeMap<i32, PeerState>,
    ) -> Option<i32> {
        let running = peers.iter().filter(|(_, state)| matches!(state, PeerState::Intact | PeerState::Ahead));
        let views = running.filter_map(|(id, _)| u64::try_from(*id).ok()).map(|id| self.ask_for_leader(transport, id));
        let views: Vec<_> = stream::iter(views).buffered(CONCURRENT_PROBES).collect().await;
        let limit = self.config.timing.election_timeout;
        let has_majority = |status: &QuorumStatus| {
            let is_recent = |id| status.heard_ms.get(id).is_some_and(|ago| Duration::from_millis(*ago) < limit);
            let voters = status.voters.keys().filter(|id| **id != self.config.node_id);
            voters.filter(|id| **id == status.node_id || is_recent(*id)).count() * 2 > status.voters.len()
        };
        views.into_iter().flatten().find(has_majority).map(|status| status.node_id)
    }

    async fn ask_for_leader(&self, transport: &dyn QuorumTransport, peer: u64) -> Option<QuorumStatus> {
        let body = serde_json::to_vec(&Describe).ok()?.into();
        let deadline = self.probe_timeout();
        let call = LeaderCall { name: Describe::NAME.into(), body, deadline, relayed: false };
        match transport.send(peer, &self.address(peer), QuorumRequest::Call(call), deadline).await.ok()? {
            QuorumResponse::Call(response) => serde_json::from_slice(&response.result.ok()?).ok(),
            _ => None,
        }
    }

    /// Continues from the metadata of a peer that is [`PeerState::Ahead`]. Only [`Survivor::rebuild`] writes it.
    ///
    /// # Errors
    /// The peer does not supply its metadata, or has another history. The survivor is then unchanged.
    pub async fn catch_up(&mut self, transport: &dyn QuorumTransport, peer: i32) -> io::Result<()> {
        let target = u64::try_from(peer).map_err(io::Error::other)?;
        let client = NodeClient { transport, target, node: &self.address(target), timeout: SNAPSHOT_TIMEOUT };
        let theirs = client.probe(self.last.index).await.map_err(io::Error::other)?.ok_or_else(too_old)?;
        let up_to = theirs.entries.keys().next_back().copied().unwrap_or(self.last.index);
        let committed = self.store.read_committed().await?;
        let ours = HistoryGuard::new(self.store.reader()).summary(0, committed, up_to).await?;
        if let Some(index) = divergence(&theirs, &ours) {
            return Err(io::Error::other(format!("the two metadata logs have diverged at or before offset {index}")));
        }
        let bytes = download(&client).await?;
        let content = snapshot::decode(bytes.clone())?;
        let last = content.last.filter(|last| *last > self.last && content.image.cluster_id == self.image.cluster_id);
        self.last = last.ok_or_else(|| io::Error::other("its snapshot does not continue the survivor's metadata"))?;
        self.membership = content.membership.membership().clone();
        self.copied = Some((content.meta(), bytes));
        self.image = content.image.into();
        Ok(())
    }

    /// Replaces the log with the snapshot that [`Survivor::catch_up`] has copied, if any.
    pub(super) async fn install_copied(&mut self) -> io::Result<()> {
        let Some((meta, bytes)) = self.copied.take() else { return Ok(()) };
        // Entries that were never committed may reach beyond the snapshot.
        self.store.truncate_after(Some(self.last)).await?;
        self.snapshots.save(meta, &bytes).await?;
        self.store.purge(self.last).await
    }
}

fn too_old() -> io::Error {
    io::Error::other("its release cannot send metadata to this command")
}

async fn download(client: &NodeClient<'_>) -> io::Result<Bytes> {
    let mut bytes = Vec::new();
    let mut identity = None;
    loop {
        let request = ReadSnapshot { offset: bytes.len() as u64 };
        let chunk: SnapshotChunk =
            client.call(ReadSnapshot::NAME, &request).await.map_err(io::Error::other)?.ok_or_else(too_old)?;
        if *identity.get_or_insert((chunk.last, chunk.total)) != (chunk.last, chunk.total) || chunk.bytes.is_empty() {
            return Err(io::Error::other("its snapshot changed during the transfer"));
        }
        if chunk.total > MAX_SNAPSHOT {
            return Err(io::Error::other(format!(
                "its snapshot has {} bytes; the limit is {MAX_SNAPSHOT}",
                chunk.total
            )));
        }
        bytes.extend(chunk.bytes);
        if bytes.len() as u64 >= chunk.total {
            return Ok(bytes.into());
        }
    }
}
