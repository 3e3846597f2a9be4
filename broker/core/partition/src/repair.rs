//! What a partition's repair task is asked to do, and what it has found.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use goatq_metadata::image::{PartitionImage, SharedImage};
use goatq_metadata::planted::Planted;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::fetch::planner::{ReadBounds, ReadRange};
use crate::replication::log_end::OpenedEnd;
use crate::{Corruption, Partition, PartitionReadError, tiered};

/// The ranges that a partition remembers of each kind.
const MAX_RANGES: usize = 1024;

/// The result of the latest repair attempt.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepairStatus {
    /// Offsets of which no replica has a copy.
    pub lost: Vec<Range<i64>>,
    /// Why the attempt failed otherwise.
    pub error: Option<String>,
    /// The offsets that an operator has given up since the node started.
    pub skipped: Vec<Range<i64>>,
}

/// Instructions for the next repair attempt.
#[derive(Debug, Clone, Default)]
pub struct RepairOrders {
    /// Offsets to give up if no copy can be read.
    pub accepted_losses: Vec<Range<i64>>,
    /// A replica, and an offset whose segment is to be copied from it.
    pub replacements: Vec<(i32, i64)>,
    /// Records that may be committed, and that the leader would have this follower truncate.
    pub disputed: Option<LogEnd>,
}

/// The last batches of a log, as long as neither the log nor the leader changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    pub offsets: Range<i64>,
    pub leader: i32,
    leader_epoch: i32,
    last_epoch: Option<i32>,
}

#[derive(Debug, Default)]
pub(crate) struct RepairState {
    opened_end: Mutex<OpenedEnd>,
    /// The partition epoch of the last assignment.
    applied_epoch: Mutex<Option<i32>>,
    /// Whether acknowledged records may be missing from the log's end, and no leader has been compared with it since.
    has_suspect_end: AtomicBool,
    /// Whether a report waits in the queue of the repair task.
    is_reported: AtomicBool,
    /// Whether an attempt has taken the orders and has not reported its result.
    is_attempting: AtomicBool,
    changed: Notify,
    status: Mutex<RepairStatus>,
    orders: Mutex<RepairOrders>,
}

fn push_bounded<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.drain(..list.len().saturating_sub(MAX_RANGES - 1));
        list.push(item);
    }
}

impl Partition {
    /// Has a segment inspected; the log's own reads do so by themselves. Returns whether a repair may succeed.
    pub fn report_corruption(&self, segment: i64) -> bool {
        if segment == tiered::REMOTE_SEGMENT {
            return false;
        }
        self.log().suspect(segment);
        self.is_replicated() || self.repair.status.lock().lost.is_empty()
    }

    /// Lets the next report start a repair task.
    pub fn finish_repair(&self) {
        self.repair.is_reported.store(false, Ordering::Release);
    }

    /// Returns whether a repair may yet complete the producer state. Until then a retry could be stored twice, and the
    /// next batch be refused for good.
    pub(crate) fn awaits_producers(&self) -> bool {
        let log = self.log();
        (log.is_damaged() || self.repair.is_attempting.load(Ordering::Acquire))
            && self.is_replicated()
            && log.has_incomplete_producers()
            && self.repair.status.lock().lost.is_empty()
    }

    /// Has the records from `offset` on compared with the leader's.
    pub(crate) fn dispute(&self, offset: i64) {
        let disputed = self.end_from(offset);
        self.repair.orders.lock().disputed = Some(disputed);
        self.request_repair(offset);
    }

    pub(crate) fn request_repair(&self, segment: i64) {
        self.repair.changed.notify_one();
        if !self.repair.is_reported.swap(true, Ordering::AcqRel) {
            let corruption = Corruption { topic_id: self.name.topic_id, index: self.name.index, segment };
            // The receiver is gone during shutdown.
            let _ = self.context.damages.send(corruption);
        }
    }
}

impl Partition {
    /// Identifies the batches from `offset` on.
    pub fn end_from(&self, offset: i64) -> LogEnd {
        let (leader, leader_epoch) = self.leader();
        LogEnd { offsets: offset..self.log_end_offset(), leader, leader_epoch, last_epoch: self.log().latest_epoch() }
    }

    pub fn opened_end(&self) -> OpenedEnd {
        *self.repair.opened_end.lock()
    }

    pub fn set_opened_end(&self, end: OpenedEnd) {
        *self.repair.opened_end.lock() = end;
    }

    /// Records that this log was compared with the leader's, so that the high watermark alone limits truncation.
    pub fn confirm_opened_end(&self) {
        self.repair.opened_end.lock().may_be_committed = false;
        self.repair.has_suspect_end.store(false, Ordering::Release);
    }

    /// Records that acknowledged records may be missing from the log's end.
    pub fn suspect_end(&self) {
        self.repair.has_suspect_end.store(true, Ordering::Release);
    }

    /// Reports such an end as a possible loss, because no leader will supply the records. Blocks.
    pub fn report_suspect_end(&self) {
        if self.repair.has_suspect_end.swap(false, Ordering::AcqRel) {
            self.log().report_uncertain_end();
        }
    }

    /// Records that this assignment is in effect. A disk that hangs can delay that beyond the rest of its image.
    pub fn on_applied(&self, assigned: &PartitionImage) {
        *self.repair.applied_epoch.lock() = Some(assigned.partition_epoch);
    }

    pub fn has_applied(&self, assigned: &PartitionImage) -> bool {
        *self.repair.applied_epoch.lock() == Some(assigned.partition_epoch)
    }

    /// Returns the partition epoch in which this log counts in a comparison after a crash. The replica has applied
    /// that epoch, and its marks show whatever the log has lost. Call before reading the log.
    pub fn comparable_epoch(&self, newest_image: impl FnOnce() -> SharedImage) -> Option<i32> {
        // A log forgets its loss once the newest image has the report.
        if self.is_failed() || self.is_stalled() || self.log().loss().is_some() {
            return None;
        }
        let image = newest_image();
        let assigned = image.topics.any_by_id(&self.topic_id())?.partition(self.index())?;
        self.has_applied(assigned).then_some(assigned.partition_epoch)
    }

    /// Returns whether a planted defect lets this marked replica lead with the log that it has.
    pub fn skips_comparison(&self) -> bool {
        let is_cleared = |planted: Planted| planted.clears_crash_mark_on_restart() && !self.opened_end().is_uncertain;
        self.context.planted.is_some_and(|planted| planted.skips_comparison() || is_cleared(planted))
    }

    /// Returns whether the comparison without a fence is planted.
    pub fn compares_without_fence(&self) -> bool {
        self.context.planted.is_some_and(Planted::compares_without_fence)
    }

    /// Returns whether the repair that drops intact batches is planted.
    pub fn cuts_overlapping_segments(&self) -> bool {
        self.context.planted.is_some_and(Planted::cuts_overlapping_segments)
    }

    pub fn repair_status(&self) -> RepairStatus {
        self.repair.status.lock().clone()
    }

    /// Lets the repair give up the damaged records in this range, where it can read no copy.
    pub fn accept_loss(&self, offsets: Range<i64>) {
        let first = offsets.start;
        push_bounded(&mut self.repair.orders.lock().accepted_losses, offsets);
        self.request_repair(first);
    }

    /// Has the segment with this offset copied from another replica.
    pub fn replace_from(&self, peer: i32, offset: i64) {
        push_bounded(&mut self.repair.orders.lock().replacements, (peer, offset));
        self.request_repair(offset);
    }

    /// Reads batches from the object store, even if the local log covers `offset`. Returns none if it lacks them.
    pub async fn read_stored_copy(&self, offset: i64) -> Result<Bytes, PartitionReadError> {
        let upper_bound = self.remote_end_offset().unwrap_or(0);
        let Some(remote) = self.remote() else { return Ok(Bytes::new()) };
        if offset >= upper_bound {
            return Ok(Bytes::new());
        }
        let bounds = ReadBounds { max_bytes: 1 << 20, min_one_batch: true };
        let read = Box::pin(remote.read(ReadRange { offset, upper_bound, bounds, wants_aborted: false })).await?;
        Ok(read.map_or_else(Bytes::new, |batches| batches.to_bytes()))
    }

    pub fn needs_repair(&self) -> bool {
        let has_work = |orders: &RepairOrders| !orders.replacements.is_empty() || orders.disputed.is_some();
        self.log().is_damaged() || has_work(&self.repair.orders.lock())
    }

    /// Returns whether a repair is needed or in progress.
    pub fn is_under_repair(&self) -> bool {
        self.needs_repair() || self.repair.is_attempting.load(Ordering::Acquire)
    }

    /// Waits for new damage or orders.
    pub async fn repair_requested(&self) {
        self.repair.changed.notified().await;
    }

    /// Returns the orders. Accepted losses hold until the log is sound, and the others are tried once.
    pub fn take_repair_orders(&self) -> RepairOrders {
        self.repair.is_attempting.store(true, Ordering::Release);
        let mut orders = self.repair.orders.lock();
        RepairOrders {
            replacements: std::mem::take(&mut orders.replacements),
            disputed: orders.disputed.take(),
            ..orders.clone()
        }
    }

    pub fn on_repair_attempt(&self, result: RepairStatus) {
        if !self.log().is_damaged() {
            self.repair.orders.lock().accepted_losses.clear();
        }
        let mut status = self.repair.status.lock();
        status.lost = result.lost;
        status.lost.truncate(MAX_RANGES);
        status.error = result.error;
        result.skipped.into_iter().for_each(|offsets| push_bounded(&mut status.skipped, offsets));
        drop(status);
        self.repair.is_attempting.store(false, Ordering::Release);
        // The repair may have restored a transaction marker.
        self.last_stable.advance(self.log().last_stable_offset(self.high_watermark()));
        self.nudge_readers();
    }
}
