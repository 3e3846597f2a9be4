//! Keeps the assignment schedules of the groups that have members, and takes the results of background assignments.

use bytestring::ByteString;

use super::GroupShard;
use crate::group::context::{EventContext, Written};
use crate::group::request::assigned::{Assigned, Targets};
use crate::group::schedule::Schedule;
use crate::own::own;

impl GroupShard {
    /// Runs a heartbeat with its group's schedule. A heartbeat that fails must leave the schedule unchanged.
    pub(super) fn with_schedule<T, E>(
        &mut self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        heartbeat: impl FnOnce(&mut Self, &mut EventContext<'_>, &mut Schedule) -> Result<T, E>,
    ) -> Result<T, E> {
        let known = self.schedules.remove_entry(id);
        let was_known = known.is_some();
        let (id, mut schedule) = known.unwrap_or_else(|| (own(id), Schedule::default()));
        let result = heartbeat(self, cx, &mut schedule);
        if !cx.effects.records.is_empty() {
            cx.effects.written = Some(Written::Heartbeat { group: id.clone() });
        }
        if was_known || result.is_ok() {
            self.schedules.insert(id, schedule);
        }
        result
    }

    /// Discards what was derived from records that the log refused.
    pub(super) fn on_heartbeat_refused(&mut self, id: &ByteString) {
        if let Some(group) = self.consumers.get_mut(id) {
            group.clear_caches();
        }
        if let Some(group) = self.shares.get_mut(id) {
            group.clear_caches();
        }
        if let Some(schedule) = self.schedules.get_mut(id) {
            schedule.cancel();
        }
        self.drop_unused_schedule(id);
    }

    pub(super) fn drop_unused_schedule(&mut self, id: &ByteString) {
        let has_members = self.consumers.get(id).is_some_and(|group| !group.is_empty())
            || self.shares.get(id).is_some_and(|group| !group.is_empty())
            || self.streams.get(id).is_some_and(|group| !group.is_empty());
        if !has_members {
            self.schedules.remove(id);
        }
    }

    /// If the log refuses the targets, a heartbeat starts the assignment again.
    pub(super) fn on_assigned(&mut self, cx: &mut EventContext<'_>, assigned: Assigned) {
        let id = assigned.group.clone();
        cx.effects.divisible = true;
        match self.schedules.get_mut(&id).and_then(|schedule| schedule.finish(assigned, cx.now.monotonic)) {
            Some(Targets::Consumer { epoch, changed }) => {
                let Some(group) = self.consumers.get(&id) else { return };
                cx.write_consumer_changes(&id, group.adopt_targets(epoch, changed));
            }
            Some(Targets::Share { epoch, all }) => {
                let Some(group) = self.shares.get_mut(&id) else { return };
                group.adopt_targets(epoch, all);
            }
            Some(Targets::Streams { epoch, changed }) => {
                let Some(group) = self.streams.get(&id) else { return };
                cx.write_streams_changes(&id, group.adopt_targets(epoch, changed, cx.now));
            }
            None => {}
        }
    }
}
