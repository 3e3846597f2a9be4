//! The memory of a streams group, and what a heartbeat adds to it.

use super::topology::input_topics;
use super::{ReportedOffsets, StreamsGroup, VolatileState};
use crate::footprint::{Footprint, sum_of_fields, tree_entry};
use crate::group::request::streams::StreamsHeartbeat;
use crate::group::sizes::{Growth, assignment_bytes};

sum_of_fields! { ReportedOffsets { restored, end } }

impl Footprint for StreamsGroup {
    fn footprint(&self) -> usize {
        let members = self.members.footprint() + self.static_members.footprint();
        // The resolved topology is at most as large as the stored one.
        tree_entry::<Self>()
            + members
            + self.targets.footprint()
            + self.assignments.footprint()
            + 2 * self.topology_bytes
    }
}

impl Footprint for VolatileState {
    fn footprint(&self) -> usize {
        let tasks = self.resolved.as_ref().filter(|_| !self.has_assigned).map_or(0, |(_, it)| it.task_count());
        tree_entry::<Self>() + self.task_offsets.footprint() + self.description_bytes + tasks * TASK
    }
}

/// A task in the target, in its member's assignment and among the assignment epochs. It is charged from the first
/// join, because the first assignment comes later and cannot be refused.
const TASK: usize = 420;

impl StreamsGroup {
    pub(in crate::group) fn heartbeat_growth(
        &self,
        heartbeat: &StreamsHeartbeat,
        volatile: Option<&VolatileState>,
    ) -> Growth {
        let request = &heartbeat.request;
        let replaced = request.instance_id.as_ref().and_then(|instance| self.static_member(instance));
        let known = self.members.get(replaced.unwrap_or(&request.member_id));
        if request.member_epoch < 0 || (request.member_epoch > 0 && known.is_none()) {
            return Growth::Existing(0);
        }
        let none = ReportedOffsets::default();
        let reported = volatile.and_then(|it| it.task_offsets.get(&request.member_id)).unwrap_or(&none);
        let mut added = request.task_offsets.footprint().saturating_sub(reported.restored.footprint())
            + request.task_end_offsets.footprint().saturating_sub(reported.end.footprint());
        if let Some(topology) = request.topology.as_ref().filter(|_| self.is_empty()) {
            let inputs = topology.subtopologies.iter().flat_map(input_topics);
            added += topology.subtopologies.footprint() + assignment_bytes(inputs, &heartbeat.image);
        }
        Growth::of_member(
            known.map(|known| known.as_ref().footprint()),
            self.member_metadata(heartbeat).footprint() + added,
        )
    }
}
