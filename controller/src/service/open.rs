//! Opens the metadata files, after replacing damaged ones.

use std::io;

use goatq_protocol::Uuid;

use super::MetadataStorage;
use crate::raft::{
    log_store::{self, LogStore},
    missing::Missing,
    salvage::Inspection,
    snapshot::{SnapshotContent, SnapshotStore},
};

/// Where lost entries can come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// The node has no quorum network.
    None,
    /// No other node is configured, but the log may name other voters.
    VotersInLog,
    /// Other nodes are configured, or the operator recovers the quorum.
    Elsewhere,
}

pub(crate) struct Opened {
    pub(crate) log_store: LogStore,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) content: Option<SnapshotContent>,
    pub(crate) findings: Vec<String>,
    pub(crate) missing: Option<Missing>,
}

/// Opens the metadata log and the newest snapshot. Blocks.
pub(crate) fn open_storage(
    storage: &MetadataStorage,
    node_id: u32,
    directory_id: Uuid,
    source: Source,
) -> io::Result<Opened> {
    let dir = log_store::directory(storage);
    let mut inspection = Inspection::run(storage, node_id, directory_id)?;
    let has_source = source == Source::Elsewhere || (source == Source::VotersInLog && inspection.has_other_voters());
    if let Some(Missing { cause, .. }) = inspection.missing().filter(|_| !has_source) {
        return Err(io::Error::other(format!(
            "{cause}, and no other voter is known that has a copy. Do not empty the log directories. If the cluster has \
             other voters, name them in controller.quorum.bootstrap.servers. Otherwise put back a copy of {}, or run \
             `goatq cluster recover` to continue without the lost changes. See \"Damaged metadata\" in \
             docs/operate/recovery.md",
            dir.display()
        )));
    }
    let open = |inspection: &Inspection| {
        if !inspection.findings.is_empty() {
            let cause = inspection.findings.join("; ");
            let failed = |error| format!("{cause}, and the repair failed: {error}. Free space or replace the disk");
            inspection.replace(storage).map_err(|error| io::Error::other(failed(error)))?;
        }
        LogStore::open(storage, node_id, directory_id)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", dir.display())))
    };
    let mut log_store = open(&inspection)?;
    let last = log_store::last_entry_id(log_store.log());
    if last.is_some_and(|last| inspection.term_at(last.index).is_some_and(|term| term != last.leader_id.term)) {
        log_store.log().close(0).map_err(io::Error::other)?;
        inspection.findings.push(format!("{}/leader-epoch-checkpoint contradicts the log", dir.display()));
        log_store = open(&inspection)?;
    }
    let (mut snapshots, content) = SnapshotStore::open(storage.disk.clone(), &dir)?;
    snapshots.offload = storage.offload;
    let snapshot_index = content.as_ref().and_then(|content| content.last).map(|last| last.index);
    if let Some(purged) = log_store.purged().filter(|purged| snapshot_index < Some(purged.index)) {
        let reason = format!(
            "{} was purged up to index {}, but no readable snapshot covers that index",
            dir.display(),
            purged.index
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    Ok(Opened { log_store, snapshots, content, missing: inspection.missing(), findings: inspection.findings })
}
