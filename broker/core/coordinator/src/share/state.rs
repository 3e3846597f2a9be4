//! The persisted state of one share partition: its start offset and the delivery states of later records.

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::error::ShareStateError;
use super::runs::{Run, Runs};

/// Maximum state batches per share partition: the most a leader can have in flight, plus headroom.
const MAX_STATE_BATCHES: usize = 20_000;
/// Start offset that the leader resolves from the group's offset reset config on first use.
pub const UNINITIALIZED_START_OFFSET: i64 = -1;
/// The state epoch with which a heartbeat starts an added partition at offset 0. No group has this epoch, so the
/// coordinator can tell the request from an offset reset, and keeps any existing state.
pub const ADDED_PARTITION_EPOCH: i32 = 0;
/// Marks a start offset that a request leaves unchanged.
const UNCHANGED: i64 = -1;

/// Identifies a share partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareKey {
    pub group: ByteString,
    pub topic: Uuid,
    pub partition: i32,
}

impl ShareKey {
    /// Returns the FindCoordinator key, whose hash selects the `__share_group_state` partition.
    pub fn text(&self) -> String {
        format!("{}:{}:{}", self.group, self.topic, self.partition)
    }
}

/// The persisted state of a record that is not currently acquired, with Kafka's codes. Later variants are more final.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeliveryState {
    /// Can be acquired.
    Available = 0,
    /// Accepted by a member.
    Acknowledged = 2,
    /// Never delivered again: the record was rejected, reached the delivery limit or does not exist.
    Archived = 4,
}

impl DeliveryState {
    /// Parses Kafka's code. Returns `None` for states that are never persisted.
    pub(crate) fn from_id(id: i8) -> Option<Self> {
        [Self::Available, Self::Acknowledged, Self::Archived].into_iter().find(|state| *state as i8 == id)
    }
}

/// A record's delivery count and state. A greater value is more recent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Delivery {
    pub count: i16,
    pub state: DeliveryState,
}

/// A share group's progress on one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareProgress {
    /// Increases when the group's offsets are reset.
    pub state_epoch: i32,
    /// The highest leader epoch that has read or written this state.
    pub leader_epoch: i32,
    /// The share-partition start offset (SPSO): the first record not yet completed, or [`UNINITIALIZED_START_OFFSET`].
    pub start_offset: i64,
    /// Number of completed records after `start_offset`, or -1 if unknown.
    pub delivery_complete_count: i32,
    /// Delivery states from `start_offset` onwards. Gaps have no recorded state.
    pub records: Runs<Delivery>,
}

/// A share partition snapshot, as stored in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareState {
    pub progress: ShareProgress,
    /// Incremented for each snapshot written.
    pub(crate) snapshot_epoch: i32,
    /// Milliseconds since 1970-01-01 UTC.
    pub(crate) created_ms: i64,
    /// Milliseconds since 1970-01-01 UTC.
    pub(crate) written_ms: i64,
}

/// A state update from the partition leader.
#[derive(Debug, Clone)]
pub struct StateChange {
    /// The state epoch the leader read, or -1 if omitted.
    pub state_epoch: i32,
    /// The leader's epoch, or -1 if omitted.
    pub leader_epoch: i32,
    /// The new start offset, or -1 if unchanged.
    pub start_offset: i64,
    pub delivery_complete_count: i32,
    pub records: Vec<Run<Delivery>>,
}

impl ShareState {
    /// Initializes or resets a share partition. Returns `None` if it is already initialized at this epoch.
    ///
    /// # Errors
    /// Fails if the stored state epoch is newer.
    pub(super) fn initialize(
        before: Option<&Self>,
        state_epoch: i32,
        start_offset: i64,
        now_ms: i64,
    ) -> Result<Option<Self>, ShareStateError> {
        let known = before.map(|before| &before.progress);
        if (state_epoch, start_offset) == (ADDED_PARTITION_EPOCH, 0) && known.is_some() {
            return Ok(None);
        }
        if state_epoch != -1 && known.is_some_and(|known| known.state_epoch > state_epoch) {
            return Err(ShareStateError::FencedState);
        }
        // Members that join together each initialize the partition, under different group epochs. Resetting it the
        // second time would skip or repeat the records delivered in between.
        if start_offset == UNINITIALIZED_START_OFFSET && known.is_some() {
            return Ok(None);
        }
        let progress = ShareProgress {
            state_epoch,
            leader_epoch: known.map_or(0, |known| known.leader_epoch),
            start_offset,
            delivery_complete_count: if start_offset == UNINITIALIZED_START_OFFSET { -1 } else { 0 },
            records: Runs::default(),
        };
        let snapshot_epoch = before.map_or(0, |before| before.snapshot_epoch.saturating_add(1));
        Ok(Some(Self { progress, snapshot_epoch, created_ms: now_ms, written_ms: now_ms }))
    }

    /// Records a reading leader's epoch, which fences earlier leaders. Returns `None` if the epoch is unchanged.
    ///
    /// # Errors
    /// Fails if a newer leader has read or written the state.
    pub(super) fn update_leader_epoch(&self, leader_epoch: i32, now_ms: i64) -> Result<Option<Self>, ShareStateError> {
        self.progress.check_leader(leader_epoch)?;
        let is_new = leader_epoch > self.progress.leader_epoch;
        Ok(is_new.then(|| self.next(ShareProgress { leader_epoch, ..self.progress.clone() }, now_ms)))
    }

    /// Applies a leader's update.
    ///
    /// # Errors
    /// Fails if the leader epoch or state epoch is stale, or the result has too many state batches.
    pub(crate) fn write(&self, change: &StateChange, now_ms: i64) -> Result<Self, ShareStateError> {
        self.progress.check_leader(change.leader_epoch)?;
        if change.state_epoch >= 0 && change.state_epoch < self.progress.state_epoch {
            return Err(ShareStateError::FencedState);
        }
        let mut progress = self.progress.clone();
        progress.apply(change);
        if progress.records.len() > MAX_STATE_BATCHES {
            return Err(ShareStateError::TooManyBatches);
        }
        Ok(self.next(progress, now_ms))
    }

    fn next(&self, progress: ShareProgress, now_ms: i64) -> Self {
        debug_assert!(progress.leader_epoch >= self.progress.leader_epoch, "a fenced leader stays fenced");
        debug_assert!(
            progress.state_epoch == self.progress.state_epoch && progress.start_offset >= self.progress.start_offset,
            "a leader's update does not reset a share partition: {self:?} to {progress:?}"
        );
        let snapshot_epoch = self.snapshot_epoch.saturating_add(1);
        Self { progress, snapshot_epoch, created_ms: self.created_ms, written_ms: now_ms }
    }
}

impl ShareProgress {
    /// Merges an update. Requests can arrive out of order, so values older than the stored ones are ignored.
    pub fn apply(&mut self, change: &StateChange) {
        self.leader_epoch = self.leader_epoch.max(change.leader_epoch);
        if change.start_offset == UNCHANGED || change.start_offset >= self.start_offset {
            self.start_offset = self.start_offset.max(change.start_offset);
            self.delivery_complete_count = change.delivery_complete_count;
        }
        for run in &change.records {
            let older: Vec<(i64, i64)> = self
                .records
                .within(run.first, run.last)
                .filter(|known| *known.value <= run.value)
                .map(|known| (known.first, known.last))
                .collect();
            for (first, last) in missing(&self.records, run.first, run.last).into_iter().chain(older) {
                self.records.set(first, last, run.value);
            }
        }
        self.records.remove_below(self.start_offset);
    }

    fn check_leader(&self, leader_epoch: i32) -> Result<(), ShareStateError> {
        if leader_epoch >= 0 && leader_epoch < self.leader_epoch { Err(ShareStateError::FencedLeader) } else { Ok(()) }
    }
}

/// Returns the ranges from `first` through `last` that have no recorded state.
fn missing(known: &Runs<Delivery>, first: i64, last: i64) -> Vec<(i64, i64)> {
    let mut next = first;
    let mut gaps = Vec::new();
    for run in known.within(first, last) {
        gaps.push((next, run.first - 1));
        next = run.last.saturating_add(1);
    }
    gaps.push((next, last));
    gaps.retain(|(from, to)| from <= to);
    gaps
}

/// Formats state batches in the syntax of the test scripts.
pub fn show_records(records: &Runs<Delivery>) -> String {
    let records = records.iter().map(|run| {
        let state = match run.value.state {
            DeliveryState::Available => "free",
            DeliveryState::Acknowledged => "accepted",
            DeliveryState::Archived => "archived",
        };
        format!("{}-{}:{state}*{}", run.first, run.last, run.value.count)
    });
    records.collect::<Vec<_>>().join(" ")
}
