//! Computes the target assignment from a snapshot of the group, on any thread.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_config::group::streams::StreamsSettings;

use super::assignor::{MemberSpec, assign};
use super::topics::ResolvedTopology;
use super::{ReportedOffsets, StreamsGroup};
use crate::group::records::streams::Change;
use crate::group::state::streams::{MemberMetadata, TargetMetadata, Tasks};
use crate::group::table::Table;
use crate::runtime::machine::Now;

impl StreamsGroup {
    /// Returns a function that computes the targets that change.
    pub(super) fn into_assignor(
        self,
        resolved: Arc<ResolvedTopology>,
        offsets: Table<ReportedOffsets>,
        settings: StreamsSettings,
    ) -> impl FnOnce() -> Vec<(ByteString, Tasks)> {
        move || {
            let no_tasks = Tasks::default();
            let specs = self.members.iter().map(|(id, member)| MemberSpec {
                process: &member.process_id,
                tags: settings.rack_aware_tags.iter().map(|key| client_tag(member, key)).collect(),
                previous: self.targets.get(id).map_or(&no_tasks, Arc::as_ref),
                offsets: offsets.get(id).map_or(&[], |offsets| &offsets.restored),
            });
            let targets = assign(&specs.collect::<Vec<_>>(), &resolved.tasks, settings.standby_replicas);
            self.members.keys().cloned().zip(targets).filter(|(id, target)| *self.target(id) != *target).collect()
        }
    }

    /// Returns the records for the targets of `epoch`, without the members that have left since.
    pub(in crate::group) fn adopt_targets(
        &self,
        epoch: i32,
        changed: Vec<(ByteString, Tasks)>,
        now: Now,
    ) -> Vec<Change> {
        let present = changed.into_iter().filter(|(id, _)| self.members.contains_key(id));
        let targets = present.map(|(id, tasks)| Change::Target(id, Some(tasks.into())));
        let metadata = TargetMetadata { assignment_epoch: epoch, assignment_timestamp: now.wall_ms };
        targets.chain([Change::TargetMetadata(Some(metadata))]).collect()
    }
}

pub(super) fn client_tag<'a>(member: &'a MemberMetadata, key: &str) -> Option<&'a str> {
    member.client_tags.iter().find(|tag| tag.key == key).map(|tag| &*tag.value)
}
