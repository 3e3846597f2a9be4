//! Follows what the source deletes, and notes the [gaps](crate::gaps) that this leaves.

use std::ops::Range;

use goatq_partition::AppendPermit;
use goatq_protocol::record::Batch;
use goatq_rpc::mirror::MirrorError;

use super::{Assigned, Fetcher, Followed};
use crate::gaps;

impl Fetcher {
    /// Notes offsets that the source has deleted, unless that was before the copy began. Returns whether it did.
    pub(super) fn note_gap(&self, assigned: &Assigned, gap: Range<i64>) -> bool {
        let has_begun = gap.start > 0 || self.link.gaps(&self.mirrors.applied.image(), assigned.id()).is_some();
        // A deposed leader's log ends early.
        if gap.is_empty() || !has_begun || assigned.partition.check_leader(assigned.leader_epoch).is_err() {
            return false;
        }
        tracing::warn!(
            mirror = &*self.link.mirror.name,
            topic = &*assigned.topic.name,
            partition = assigned.partition.index(),
            first_offset = gap.start,
            last_offset = gap.end - 1,
            "the source deleted offsets before the mirror copied them; see `goatq mirror status`"
        );
        self.link.unrecorded_gaps.lock().entry(assigned.id()).or_default().add(gap);
        true
    }

    /// Advances the log start offset to the source's, durably: nothing repeats that once the source is lost. Blocks.
    pub(super) fn follow_log_start(
        &self,
        permit: &AppendPermit,
        assigned: &Assigned,
        source_start: i64,
    ) -> Result<(), MirrorError> {
        let Assigned { partition, topic, leader_epoch, .. } = assigned;
        let before = partition.log_start_offset();
        permit.follow_log_start(*leader_epoch, source_start).map_err(MirrorError::unavailable)?;
        if partition.log_start_offset() > before
            && let Some(dir) = self.mirrors.directories.of(&topic.name, partition.index())
        {
            dir.save_start_offset(partition.log().name()).map_err(MirrorError::unavailable)?;
        }
        Ok(())
    }

    /// Notes that a copy begins, where its log will not show that later. `copied` are the offsets about to be appended.
    pub(super) fn note_beginning(&self, assigned: &Assigned, copied: Range<i64>, source_start: i64) {
        let is_compacted = assigned.partition.config().compact;
        let begins = copied.start == 0 && if copied.is_empty() { source_start == 0 } else { is_compacted };
        if begins && self.link.gaps(&self.mirrors.applied.image(), assigned.id()).is_none() {
            let mut unrecorded = self.link.unrecorded_gaps.lock();
            let gaps = unrecorded.entry(assigned.id()).or_default();
            if is_compacted {
                gaps.begin(self.mirrors.clock.wall_ms());
            }
            self.link.gap_noted.notify_one();
        }
    }

    /// Notes the offsets after the copy's `end` that compaction has removed, if the copy has been behind for so long
    /// that they may have held the tombstones of its keys.
    pub(super) fn note_compaction(&self, followed: &Followed, batches: &[Batch], end: i64, source_start: i64) {
        let (Assigned { partition, topic, .. }, id) = (&followed.assigned, followed.id());
        let config = partition.config();
        let has_keys = config.compact && end > source_start;
        let Some(range) = has_keys.then(|| gaps::compacted(batches, end)).flatten() else { return };
        let known = self.link.gaps(&self.mirrors.applied.image(), id).unwrap_or_default();
        let caught_up = self.link.progress.lock().get(&id).and_then(|progress| progress.caught_up);
        // Without a time of its own, a new leader knows that the copy was behind no earlier than its last batch.
        let own_ms = caught_up.map(|it| it.time_ms).or(followed.last_timestamp);
        let now_ms = self.mirrors.clock.wall_ms();
        if gaps::behind_for_ms(&known, own_ms, range.start, now_ms) < config.log.delete_retention_ms {
            return;
        }
        self.link.unrecorded_gaps.lock().entry(id).or_default().add_compacted(range.clone());
        if !known.may_lack_tombstones() {
            self.link.gap_noted.notify_one();
            tracing::warn!(
                mirror = &*self.link.mirror.name,
                topic = &*topic.name,
                partition = id.1,
                first_offset = range.start,
                "the mirror was behind for longer than delete.retention.ms and may lack tombstones; see \
                 `goatq mirror status`"
            );
        }
    }
}
