//! A replica deletes a record only if a client asked for that, or if a manifest lists the record.

use std::rc::Rc;

use super::{Invariant, NodeView};
use crate::clients::tiered::tiered_partitions;
use goatq_traffic::Shared;

pub(crate) struct RecordedBeforeDeleted(pub(crate) Rc<Shared>);

impl Invariant for RecordedBeforeDeleted {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for key in tiered_partitions() {
            let deleted = self.0.history.borrow().deleted_to(&key);
            for NodeView { id, node, .. } in nodes {
                let Some(partition) = node.partitions().get(&key.0, key.1) else { continue };
                let image = node.controller().image();
                let manifest = image.topics.remote_logs().get(partition.topic_id(), key.1);
                let recorded = manifest.map_or(0, |manifest| manifest.end_offset());
                let (start, local_start) = (partition.log_start_offset(), partition.log().log_start_offset());
                if start > deleted || local_start > recorded.max(deleted) {
                    return Err(format!(
                        "records were deleted before their upload was recorded: {key:?} on node {id} starts at {start} \
                         and locally at {local_start}; the manifest ends at {recorded}, and clients deleted up to {deleted}"
                    ));
                }
            }
        }
        Ok(())
    }
}
