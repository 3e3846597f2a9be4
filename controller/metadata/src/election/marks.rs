//! How a change of a partition sets and clears its [`Marks`].

use std::collections::BTreeMap;

use goatq_protocol::Uuid;

use super::{Change, RestartState};
use crate::decide::subjects::REPLICA_MARKS;
use crate::durability::{ALL_SYNCS, CommitPolicy, Durability, Loss, Marks};
use crate::image::TopicImage;
use crate::record::{IncompletePartitionRecord, MetadataRecord, PartitionChangeRecord};

fn lower(numbers: &mut BTreeMap<i32, usize>, replica: i32, syncs: usize) {
    let known = numbers.entry(replica).or_insert(syncs);
    *known = syncs.min(*known);
}

impl Change<'_> {
    /// Like [`Self::restarted`], for a replica that has also lost whatever it had not synced.
    #[must_use]
    pub fn crashed(mut self, replica: i32, reported: RestartState, alive: impl Fn(i32) -> bool) -> Self {
        self.mark_crash(replica);
        let is_torn = self.syncs_of(replica).contains(&0);
        self.restarted(replica, if is_torn { reported.max(RestartState::Torn) } else { reported }, alive)
    }

    /// Follows a change of the topic's policy. The new partition epoch voids the proposals of a leader that has
    /// not applied it.
    #[must_use]
    pub fn changed_from(mut self, former: CommitPolicy) -> Self {
        self.note_former_syncs(former.needed_syncs(self.before));
        if self.durability() == Durability::PageCache {
            self.marks.changing.clear();
        }
        self.in_new_partition_epoch()
    }

    /// Records that a replica has applied the change of this partition epoch, and then synced its log.
    #[must_use]
    pub fn confirmed(mut self, replica: i32, changed_in: i32) -> Self {
        if changed_in == self.marks.changed_in {
            self.marks.changing.remove(&replica);
        }
        self
    }

    /// Returns the record, if there is one, and the marks after the change.
    pub fn finish(mut self, topic_id: Uuid, partition_id: i32) -> (Option<PartitionChangeRecord>, Marks) {
        self.update_elr();
        self.drop_obsolete_marks();
        // A comparison holds for one partition epoch.
        self.bumps_partition_epoch |=
            self.marks.crashed != self.marks_before.crashed || self.marks.lossy != self.marks_before.lossy;
        let marks = std::mem::take(&mut self.marks);
        (self.into_record(topic_id, partition_id), marks)
    }
}

impl Change<'_> {
    /// Returns the records of the change and of its marks. Adds a note if a recoverable topic is left to a replica that
    /// may have lost records.
    pub(crate) fn records(self, topic: &TopicImage, partition_id: i32) -> impl Iterator<Item = MetadataRecord> + use<> {
        let is_incomplete = topic.is_deleted() && self.ineligible.iter().any(|replica| self.after.isr == [*replica]);
        let note = is_incomplete.then(|| IncompletePartitionRecord { topic_id: topic.id, partition_id }.into());
        let before = self.marks_before.clone();
        let (record, marks) = self.finish(topic.id, partition_id);
        let stored = (!marks.is_empty()).then_some(&marks);
        let marked = (marks != before).then(|| REPLICA_MARKS.set(&(topic.id, partition_id), stored));
        record.map(MetadataRecord::from).into_iter().chain(marked).chain(note)
    }

    /// Bumps the partition epoch even if nothing else changes.
    #[must_use]
    pub(crate) fn in_new_partition_epoch(self) -> Self {
        Self { bumps_partition_epoch: true, ..self }
    }

    pub(crate) fn marks(&self) -> &Marks {
        &self.marks
    }

    fn durability(&self) -> Durability {
        self.policy.durability(self.before.factor())
    }

    /// Returns the numbers of syncs with which a replica's unsynced records may have been committed.
    fn syncs_of(&self, replica: i32) -> [usize; 2] {
        [self.policy.needed_syncs(self.before), self.marks.former_syncs(replica).unwrap_or(ALL_SYNCS)]
    }

    pub(super) fn mark_crash(&mut self, replica: i32) {
        for syncs in self.syncs_of(replica) {
            if (1..ALL_SYNCS).contains(&syncs) {
                lower(&mut self.marks.crashed, replica, syncs);
            }
        }
    }

    /// Marks a replica that may have lost synced records, if a comparison could rely on them.
    pub(super) fn mark_loss(&mut self, replica: i32, state: RestartState) {
        self.mark_crash(replica);
        if self.durability() == Durability::FsyncMajority || !self.marks.is_empty() {
            let loss = if state == RestartState::Unknown { Loss::Certain } else { Loss::Possible };
            let known = self.marks.lossy.entry(replica).or_insert(loss);
            *known = loss.max(*known);
        }
    }

    /// If commits need more syncs than before, the former number holds for each replica until it confirms the change.
    pub(super) fn note_former_syncs(&mut self, former: usize) {
        if former < self.policy.needed_syncs(&self.after) {
            self.before.replicas.iter().for_each(|replica| lower(&mut self.marks.changing, *replica, former));
            self.marks.changed_in = self.before.partition_epoch.saturating_add(1);
        }
    }

    fn drop_obsolete_marks(&mut self) {
        let after = &self.after;
        let is_in_sync = |id: &i32| after.has_leader() && after.isr.contains(id);
        let may_return = |id: &i32| [&after.isr, &after.elr, &after.last_known_elr].iter().any(|ids| ids.contains(id));
        self.marks.crashed.retain(|id, _| may_return(id) && !is_in_sync(id));
        self.marks.lossy.retain(|id, _| after.replicas.contains(id) && !is_in_sync(id));
        self.marks.changing.retain(|id, _| after.replicas.contains(id));
        if self.marks.changing.is_empty() {
            self.marks.changed_in = 0;
        }
    }
}
