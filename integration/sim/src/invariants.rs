//! Invariants, one per file. Some are checked continuously and others at the end, along with
//! [`goatq_traffic::checks`].

pub(super) mod accounted;
pub(super) mod back_pressure;
pub(crate) mod backup;
pub mod coordinator_loads;
pub mod coordinators;
pub(super) mod delivered;
pub(super) mod false_alarm;
pub(super) mod good_copy;
pub mod high_watermark;
pub mod in_sync;
pub(super) mod maintenance;
pub(super) mod majority;
pub(super) mod memory;
pub mod metadata;
mod migration;
pub mod mirror;
pub mod one_leader;
pub(super) mod queue;
pub(super) mod silence;
pub(super) mod tiering;
pub(super) mod tokens;
pub mod topics;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use goatq_metadata::image::MetadataImage;
use goatq_node::Node;
use goatq_partition::Partition;

use goatq_traffic::checks::{Replica, Replicas};
use goatq_traffic::history::PartitionKey;

/// A running node.
pub struct NodeView {
    /// Its id.
    pub id: i32,
    /// The incarnation number.
    pub incarnation: u32,
    /// The node.
    pub node: Arc<Node>,
    /// Whether damage was ever injected on its disk.
    pub has_damage: bool,
    /// The replicas whose segments have had such damage.
    pub damaged_logs: Arc<BTreeSet<PartitionKey>>,
}

/// A property that must always hold.
pub trait Invariant {
    /// Checks all running nodes.
    ///
    /// # Errors
    /// Describes the violation.
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String>;
}

/// Returns the continuously checked invariants.
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(one_leader::OneLeader::default()),
        Box::new(high_watermark::HighWatermark::default()),
        Box::new(metadata::SameMetadata::default()),
        Box::new(in_sync::IsrHasCommitted::default()),
        Box::new(migration::NothingBeforeMigration),
        Box::new(false_alarm::NoFalseAlarm),
    ]
}

/// Returns the invariants that also hold while a reversed mirror sets committed records aside.
pub(crate) fn despite_truncation() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(one_leader::OneLeader::default()),
        Box::new(metadata::SameMetadata::default()),
        Box::new(false_alarm::NoFalseAlarm),
    ]
}

/// Replaces `newest` if a node has received newer metadata. A leader acts on an ISR change before its broker has
/// finished applying that metadata.
fn keep_newest_metadata(newest: &mut Arc<MetadataImage>, nodes: &[NodeView]) {
    for image in nodes.iter().map(|view| view.node.controller().image()) {
        if image.applied_index > newest.applied_index {
            *newest = image;
        }
    }
}

/// Reads every node's logs directly, bypassing the network. Skips replicas made unreadable by injected corruption.
///
/// # Errors
/// Fails if any other log cannot be read.
pub async fn read_all(nodes: &[NodeView], corrupt_node: Option<i32>) -> Result<Replicas, String> {
    let mut replicas = Replicas::new();
    for view in nodes {
        for partition in view.node.partitions().all() {
            let key = (partition.topic().to_owned(), partition.index());
            let replica = match read(&partition).await {
                Err(_) if corrupt_node == Some(view.id) => continue,
                replica => replica.map_err(|error| format!("{key:?} of {}: {error}", view.id))?,
            };
            replicas.entry(key).or_default().insert(view.id, replica);
        }
    }
    Ok(replicas)
}

async fn read(partition: &Partition) -> Result<Replica, String> {
    let log = partition.log();
    let mut replica = Replica { high_watermark: partition.high_watermark(), ..Replica::default() };
    let (mut offset, end) = (log.log_start_offset(), log.log_end_offset());
    while offset < end {
        let slice = log.read(offset, 1 << 20, end, true).map_err(|error| error.to_string())?;
        let chunks = slice.load().await.map_err(|error| error.to_string())?;
        let bytes = Bytes::from(chunks.concat());
        offset = replica
            .add_batches(&bytes)?
            .ok_or_else(|| format!("no batch at offset {offset}, below log end offset {end}"))?;
    }
    Ok(replica)
}
