//! Corrects the base offset or leader epoch of a log's last batches.
//!
//! No CRC covers those fields. Elsewhere in a log the next batch or the epoch file reveals a wrong value, but after a
//! crash the last batch has neither. Another replica's copy of the batch has the same CRC and the right values.
//!
//! 1. A replica that starts after a crash compares such a batch with the replicas that are running.
//! 2. If a wrong epoch gets past that, a follower seems to diverge. This file compares its batches with the leader's,
//!    and [`Divergence`] decides.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryFutureExt;
use goatq_partition::replication::log_end::{Comparison, DivergedStep, Divergence};
use goatq_partition::{LogEnd, Partition, ReplicaAppendError, verified_batches};
use goatq_protocol::record::{Batch, BatchHeader};
use goatq_protocol::wire::Records;
use goatq_rpc::read_replica::ReadReplicaResponse;
use goatq_storage::log::ViewError;

use super::SegmentRepairer;

const MAX_READ_BYTES: usize = 1 << 20;

/// Why the last batches could not be compared or replaced.
#[derive(Debug, thiserror::Error)]
pub(super) enum HeaderRepairError {
    #[error("{0}")]
    ReadLeader(String),
    #[error(transparent)]
    ReadLocal(#[from] ViewError),
    /// The batches are corrupt, or the log refused them.
    #[error(transparent)]
    Batches(#[from] ReplicaAppendError),
    #[error("the leader cannot read those records")]
    LeaderCannotRead,
    #[error("cannot compare all records")]
    IncompleteComparison,
    #[error("the leader has those records with a later epoch than its own")]
    EpochAfterLeader,
}

#[derive(Debug, PartialEq, Eq)]
enum Replacement {
    Done,
    /// The replica has changed meanwhile.
    Superseded,
}

/// The result of a comparison, and the leader's batches.
type Compared = (Comparison, Vec<Batch>);

impl SegmentRepairer {
    /// Replaces the last batch if the other replicas have it at another offset or a lower epoch.
    pub(super) async fn confirm_last_batch(
        &self,
        partition: &Arc<Partition>,
        end: LogEnd,
        responses: Vec<(i32, ReadReplicaResponse)>,
    ) -> Result<(), HeaderRepairError> {
        let [own] = &read_local(partition, &end).await?[..] else { return Ok(()) };
        let mut copies = Vec::new();
        for (_, response) in responses {
            copies.push((parse(response.batches)?, response.high_watermark));
        }
        let original = find_original(own.header(), &copies);
        let original = original.filter(|it| may_replace(own.header(), it.header(), end.offsets.start));
        let Some(original) = original else { return Ok(()) };
        // Another epoch alone proves no damage: a producer may have sent the batch to two leaders.
        let is_corrupt = own.header().base_offset != original.header().base_offset;
        if self.replace_end(partition, end, vec![original.clone()]).await? == Replacement::Done && is_corrupt {
            partition.log().count_repair();
        }
        Ok(())
    }

    /// Compares records with those of a leader that reports them as diverged.
    pub(super) async fn settle(&self, partition: &Arc<Partition>, disputed: LogEnd) -> Result<(), HeaderRepairError> {
        let committed = partition.high_watermark();
        let is_committed = disputed.offsets.start < committed;
        let compared = match is_committed {
            true => self.compare_committed(partition, &disputed, committed).await,
            false => self.compare_uncommitted(partition, &disputed).await,
        };
        // The follower has truncated since, or has another leader. Its next fetch disputes whatever still diverges.
        if partition.end_from(disputed.offsets.start) != disputed {
            return Ok(());
        }
        let (comparison, theirs) = compared?;
        let divergence = Divergence { opened: partition.opened_end(), is_committed, comparison: Some(comparison) };
        match divergence.next_step() {
            // The next fetch truncates.
            DivergedStep::Truncate => partition.confirm_opened_end(),
            DivergedStep::Replace => {
                if self.replace_end(partition, disputed, theirs).await? == Replacement::Done && is_committed {
                    partition.log().count_repair();
                }
            }
            DivergedStep::Halt => partition.refuse_truncation(&disputed),
            DivergedStep::Compare | DivergedStep::FetchAgain => {}
        }
        Ok(())
    }

    /// Compares all records below `committed`.
    async fn compare_committed(
        &self,
        partition: &Partition,
        disputed: &LogEnd,
        committed: i64,
    ) -> Result<Compared, HeaderRepairError> {
        let read_leader =
            |offset: i64| self.read_replica(disputed.leader, partition, offset).map_err(HeaderRepairError::ReadLeader);
        let mut leader = read_leader(disputed.offsets.start).await?;
        if leader.log_start_offset > disputed.offsets.start {
            leader = read_leader(leader.log_start_offset).await?;
        }
        if leader.log_end_offset < committed {
            return Ok((Comparison::OtherRecords, Vec::new()));
        }
        let mut ours = read_local(partition, disputed).await?;
        let has_all_ours = has_all_below(&ours, committed);
        ours.retain(|batch| batch.header().base_offset < committed);
        let mut theirs = parse(leader.batches)?;
        while needs_more(&theirs, committed) {
            let more = parse(read_leader(end_of(&theirs)).await?.batches)?;
            if more.is_empty() {
                return Err(HeaderRepairError::LeaderCannotRead);
            }
            theirs.extend(more);
        }
        theirs.retain(|batch| batch.header().partition_leader_epoch <= partition.leader_epoch());
        let cleaned = leader.log_start_offset.max(leader.first_dirty_offset).max(partition.log().first_dirty_offset());
        let comparison = compare(&ours, &theirs, cleaned);
        if comparison != Comparison::OtherRecords && (!has_all_ours || end_of(&theirs) < committed) {
            return Err(HeaderRepairError::IncompleteComparison);
        }
        Ok((comparison, theirs))
    }

    /// Compares as far as both logs have the same records.
    async fn compare_uncommitted(
        &self,
        partition: &Partition,
        disputed: &LogEnd,
    ) -> Result<Compared, HeaderRepairError> {
        let ours = read_local(partition, disputed).await.unwrap_or_default();
        let mut theirs = Vec::new();
        let mut leader_end = 0;
        // A damaged leader may be unable to read.
        while let Ok(leader) =
            self.read_replica(disputed.leader, partition, end_of(&theirs).max(disputed.offsets.start)).await
        {
            leader_end = leader.log_end_offset;
            let more = parse(leader.batches).unwrap_or_default();
            let is_last = more.is_empty();
            theirs.extend(more);
            if is_last || !needs_more(&theirs, disputed.offsets.end) {
                break;
            }
        }
        theirs.truncate(count_shared(&ours, &theirs, leader_end)?);
        if theirs.iter().any(|batch| batch.header().partition_leader_epoch > partition.leader_epoch()) {
            return Err(HeaderRepairError::EpochAfterLeader);
        }
        let comparison = if theirs.is_empty() { Comparison::OtherRecords } else { compare(&ours, &theirs, 0) };
        Ok((comparison, theirs))
    }

    async fn replace_end(
        &self,
        partition: &Arc<Partition>,
        end: LogEnd,
        batches: Vec<Batch>,
    ) -> Result<Replacement, HeaderRepairError> {
        let offset = end.offsets.start;
        let target = partition.clone();
        let now_ms = self.clock.wall_ms();
        let replaced = self.offload.run(move || target.replace_end(&end, batches, now_ms)).await;
        if !replaced? {
            return Ok(Replacement::Superseded);
        }
        partition.wait_all_durable().await;
        tracing::warn!(
            ?partition,
            offset,
            "replicas had a batch at different offsets or epochs; copied it again. Either its producer sent it again \
             to a new leader, which is harmless, or its header was corrupt"
        );
        Ok(Replacement::Done)
    }
}

async fn read_local(partition: &Partition, end: &LogEnd) -> Result<Vec<Batch>, HeaderRepairError> {
    let log = partition.log();
    let mut batches = Vec::new();
    loop {
        let offset = end.offsets.start.max(log.log_start_offset()).max(end_of(&batches));
        let read = async { log.read(offset, MAX_READ_BYTES, i64::MAX, true)?.batches().await };
        batches.extend(parse(read.await?.to_bytes())?);
        if end_of(&batches) <= offset || !needs_more(&batches, end.offsets.end) {
            return Ok(batches);
        }
    }
}

/// Counts the leading batches that both logs have. Fails if they agree until the leader's reads stop early. This replica
/// may then have the only good copy of the rest, and may have forgotten in a crash that it was committed.
fn count_shared(ours: &[Batch], theirs: &[Batch], leader_end: i64) -> Result<usize, HeaderRepairError> {
    let shared = ours.iter().zip(theirs).take_while(|(own, copy)| has_same_records(own, copy)).count();
    let has_stopped_early = shared == theirs.len() && needs_more(theirs, leader_end.min(end_of(ours)));
    if has_stopped_early { Err(HeaderRepairError::LeaderCannotRead) } else { Ok(shared) }
}

fn has_same_records(own: &Batch, copy: &Batch) -> bool {
    (own.header().base_offset, own.header().crc) == (copy.header().base_offset, copy.header().crc)
}

/// A read ends with its segment.
fn needs_more(batches: &[Batch], end: i64) -> bool {
    !batches.is_empty() && end_of(batches) < end && is_below_read_limit(batches)
}

/// Returns whether [`read_local`] has read every batch below `offset`. A log can end in a gap.
fn has_all_below(batches: &[Batch], offset: i64) -> bool {
    end_of(batches) >= offset || is_below_read_limit(batches)
}

fn is_below_read_limit(batches: &[Batch]) -> bool {
    batches.iter().map(Batch::size).sum::<usize>() < MAX_READ_BYTES
}

fn parse(batches: Bytes) -> Result<Vec<Batch>, ReplicaAppendError> {
    verified_batches(Records::from_iter([batches]))
}

fn end_of(batches: &[Batch]) -> i64 {
    batches.last().map_or(0, |batch| batch.header().next_offset())
}

/// Returns the batch of which `own` is a damaged copy. Each replica supplies its batches from that place on, and its
/// high watermark.
fn find_original<'a>(own: &BatchHeader, copies: &'a [(Vec<Batch>, i64)]) -> Option<&'a Batch> {
    if copies.iter().flat_map(|(batches, _)| batches).any(|batch| batch.header() == own) {
        return None;
    }
    copies.iter().find_map(|(batches, high_watermark)| {
        let batch = batches.first().filter(|batch| batch.header().crc == own.crc)?;
        let header = batch.header();
        let votes = copies.iter().filter(|(batches, _)| batches.first().map(Batch::header) == Some(header)).count();
        // A producer may have sent the same batch to two leaders.
        let is_final = header.base_offset < *high_watermark || votes > 1;
        let is_lower = header.partition_leader_epoch < own.partition_leader_epoch;
        (header.partition_leader_epoch == own.partition_leader_epoch || (is_lower && is_final)).then_some(batch)
    })
}

/// Returns whether `original` can follow a batch that ends at `previous_end`. It leaves a gap only if `own` does too.
fn may_replace(own: &BatchHeader, original: &BatchHeader, previous_end: i64) -> bool {
    original.base_offset == previous_end || original.base_offset.min(own.base_offset) > previous_end
}

/// Compares as far as `theirs` reach. Below `cleaned`, either replica may have removed records.
fn compare(ours: &[Batch], theirs: &[Batch], cleaned: i64) -> Comparison {
    let mut comparison = Comparison::Equal;
    for own in ours.iter().map(Batch::header).filter(|own| own.base_offset < end_of(theirs)) {
        let found = theirs.binary_search_by_key(&own.base_offset, |batch| batch.header().base_offset);
        let copy = found.ok().map(|index| theirs[index].header());
        if own.base_offset >= cleaned && copy.is_none_or(|copy| copy.crc != own.crc) {
            return Comparison::OtherRecords;
        }
        if copy.is_none_or(|copy| copy.partition_leader_epoch != own.partition_leader_epoch) {
            comparison = Comparison::SameRecords;
        }
    }
    comparison
}

#[cfg(test)]
pub(super) mod tests {
    use goatq_protocol::record::control::EndTxnMarker;

    use super::*;

    /// Batches with the same `content` have the same CRC.
    pub(crate) fn batch(offset: i64, epoch: i32, content: i64) -> Batch {
        let mut batch = EndTxnMarker { committed: true, coordinator_epoch: 0 }.to_batch(content, 0, 0).unwrap();
        batch.assign(offset, epoch).unwrap();
        batch
    }

    #[test]
    fn only_the_same_records_may_replace_committed_ones() {
        let ours = [batch(5, 1, 50), batch(6, 3, 60)];
        assert_eq!(compare(&ours, &ours, 0), Comparison::Equal);
        assert_eq!(compare(&ours, &[batch(5, 1, 50), batch(6, 1, 60)], 0), Comparison::SameRecords);
        assert_eq!(compare(&ours, &[batch(5, 2, 50), batch(6, 4, 61)], 0), Comparison::OtherRecords);
        assert_eq!(compare(&ours, &[batch(7, 4, 70)], 6), Comparison::OtherRecords);
        assert_eq!(compare(&ours, &[batch(7, 4, 70)], 7), Comparison::SameRecords);
    }

    #[test]
    fn records_that_the_leader_cannot_read_do_not_count_as_diverged() {
        let ours = [batch(5, 1, 50), batch(6, 1, 60), batch(7, 1, 70)];
        let count = |theirs: &[Batch], leader_end| count_shared(&ours, theirs, leader_end).ok();
        assert_eq!(count(&[batch(5, 2, 50)], 8), None);
        assert_eq!(count(&[batch(5, 2, 50)], 6), Some(1));
        assert_eq!(count(&[batch(5, 2, 50), batch(6, 2, 61)], 8), Some(1));
        assert_eq!(count(&ours, 9), Some(3));
        assert_eq!(count(&[], 8), Some(0));
    }

    #[test]
    fn only_the_read_limit_leaves_local_batches_uncompared() {
        let one = [batch(5, 1, 50)];
        assert!(has_all_below(&one, 3_000_000_000));
        let many = vec![batch(5, 1, 50); MAX_READ_BYTES / one[0].size() + 1];
        assert!(has_all_below(&many, 6) && !has_all_below(&many, 7));
    }

    #[test]
    fn a_last_batch_can_move_within_a_gap_but_opens_none() {
        let may_move = |from, to| may_replace(batch(from, 1, 50).header(), batch(to, 1, 50).header(), 5);
        assert!(may_move(7, 5) && may_move(7, 900) && may_move(900, 7));
        assert!(!may_move(5, 7) && !may_move(7, 4));
    }

    #[test]
    fn a_copy_with_a_lower_offset_or_a_final_lower_epoch_is_the_original() {
        let is_damaged = |own: Batch, copies: &[_]| find_original(own.header(), copies).is_some();
        let copy = |high_watermark| (vec![batch(5, 1, 50)], high_watermark);
        assert!(is_damaged(batch(7, 1, 50), &[copy(0)]));
        assert!(is_damaged(batch(5, 3, 50), &[copy(6)]));
        assert!(is_damaged(batch(5, 3, 50), &[copy(5), copy(5)]));
        assert!(!is_damaged(batch(5, 3, 50), &[copy(5)]));
        assert!(!is_damaged(batch(5, 0, 50), &[copy(6)]));
        assert!(!is_damaged(batch(7, 1, 70), &[copy(6)]));
        assert!(!is_damaged(batch(6, 1, 50), &[(vec![batch(5, 1, 50), batch(6, 1, 50)], 7)]));
    }
}
