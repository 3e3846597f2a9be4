//! What is known of one partition as one group has it: where the group is, and what became of records behind that.

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::error::ShareStateError;
use crate::share::runs::{Run, Runs};

/// Ranges of records that a state may have: as many as a partition's leader may have given out, and some.
const MAX_RUNS: usize = 20_000;
/// Where a group begins is decided by its configuration, when the leader first looks.
pub(crate) const NOT_BEGUN: i64 = -1;
/// What a leader or an administrator does not say.
const AS_IT_WAS: i64 = -1;

/// A partition as a group has it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareKey {
    pub(crate) group: ByteString,
    pub(crate) topic: Uuid,
    pub(crate) partition: i32,
}

impl ShareKey {
    /// What FindCoordinator asks for, and the hash of which says which partition of `__share_group_state` has it.
    pub(crate) fn text(&self) -> String {
        format!("{}:{}:{}", self.group, self.topic, self.partition)
    }
}

/// What became of a record that nobody has at present, with Kafka's numbers. Later ones are more final.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fate {
    /// Somebody may have it.
    Available = 0,
    /// Somebody has accepted it.
    Acknowledged = 2,
    /// Nobody gets it any more: it was rejected, given out too often, or is not there.
    Archived = 4,
}

impl Fate {
    /// By its number; `None` for one that is never stored.
    pub(crate) fn from_id(id: i8) -> Option<Self> {
        [Self::Available, Self::Acknowledged, Self::Archived].into_iter().find(|fate| *fate as i8 == id)
    }
}

/// A record's fate, and how often it was given out. The greater one is the newer one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Delivery {
    pub(crate) count: i16,
    pub(crate) fate: Fate,
}

/// Where a group is with a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Standing {
    /// Grows when somebody sets where the group is to be.
    pub(crate) state_epoch: i32,
    /// Of the last leader of the partition that asked or wrote.
    pub(crate) leader_epoch: i32,
    /// The first record that is not done with (Kafka's SPSO), or [`NOT_BEGUN`].
    pub(crate) start_offset: i64,
    /// Records behind `start_offset` that are done with, -1 if unknown.
    pub(crate) done: i32,
    /// What became of records behind `start_offset`. Nothing is known of those that are missing.
    pub(crate) records: Runs<Delivery>,
}

/// The same as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareState {
    pub(crate) standing: Standing,
    /// Grows with each record written.
    pub(crate) snapshot_epoch: i32,
    /// Milliseconds since 1970-01-01 UTC.
    pub(crate) created_ms: i64,
    /// Milliseconds since 1970-01-01 UTC.
    pub(crate) written_ms: i64,
}

/// What a leader has to say of a partition.
#[derive(Debug, Clone)]
pub(crate) struct StateChange {
    /// The one it was told, -1 if it does not say.
    pub(crate) state_epoch: i32,
    /// Its own, -1 if it does not say.
    pub(crate) leader_epoch: i32,
    /// -1 if that is as it was.
    pub(crate) start_offset: i64,
    pub(crate) done: i32,
    pub(crate) records: Vec<Run<Delivery>>,
}

impl ShareState {
    /// A group begins with a partition, or begins anew. `None` when it has begun already.
    ///
    /// # Errors
    /// When it has begun anew since the question was asked.
    pub(super) fn begin(
        before: Option<&Self>,
        state_epoch: i32,
        start_offset: i64,
        now_ms: i64,
    ) -> Result<Option<Self>, ShareStateError> {
        let known = before.map(|before| &before.standing);
        if state_epoch != -1 && known.is_some_and(|known| known.state_epoch > state_epoch) {
            return Err(ShareStateError::FencedState);
        }
        // Members that join together each initialize the partition, under different group epochs. Resetting it the second
        // time would skip or repeat the records delivered in between.
        if start_offset == NOT_BEGUN && known.is_some() {
            return Ok(None);
        }
        let standing = Standing {
            state_epoch,
            leader_epoch: known.map_or(0, |known| known.leader_epoch),
            start_offset,
            done: if start_offset == NOT_BEGUN { -1 } else { 0 },
            records: Runs::default(),
        };
        let snapshot_epoch = before.map_or(0, |before| before.snapshot_epoch.saturating_add(1));
        Ok(Some(Self { standing, snapshot_epoch, created_ms: now_ms, written_ms: now_ms }))
    }

    /// A leader asks: from now on those before it are not listened to. `None` when that is so already.
    ///
    /// # Errors
    /// When a later leader has asked or written.
    pub(super) fn lead(&self, leader_epoch: i32, now_ms: i64) -> Result<Option<Self>, ShareStateError> {
        self.standing.check_leader(leader_epoch)?;
        let is_new = leader_epoch > self.standing.leader_epoch;
        Ok(is_new.then(|| self.next(Standing { leader_epoch, ..self.standing.clone() }, now_ms)))
    }

    /// A leader tells what has changed.
    ///
    /// # Errors
    /// When there is a later leader, or the group has begun anew, or there is more to remember than there can be.
    pub(super) fn write(&self, change: &StateChange, now_ms: i64) -> Result<Self, ShareStateError> {
        self.standing.check_leader(change.leader_epoch)?;
        if change.state_epoch >= 0 && change.state_epoch < self.standing.state_epoch {
            return Err(ShareStateError::FencedState);
        }
        let mut standing = self.standing.clone();
        standing.apply(change);
        if standing.records.len() > MAX_RUNS {
            return Err(ShareStateError::TooMuch);
        }
        Ok(self.next(standing, now_ms))
    }

    fn next(&self, standing: Standing, now_ms: i64) -> Self {
        let snapshot_epoch = self.snapshot_epoch.saturating_add(1);
        Self { standing, snapshot_epoch, created_ms: self.created_ms, written_ms: now_ms }
    }
}

impl Standing {
    /// Takes in what has changed. Requests may overtake each other: what is older than what is known is left out.
    pub(crate) fn apply(&mut self, change: &StateChange) {
        self.leader_epoch = self.leader_epoch.max(change.leader_epoch);
        if change.start_offset == AS_IT_WAS || change.start_offset >= self.start_offset {
            self.start_offset = self.start_offset.max(change.start_offset);
            self.done = change.done;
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
        self.records.forget_below(self.start_offset);
    }

    fn check_leader(&self, leader_epoch: i32) -> Result<(), ShareStateError> {
        if leader_epoch >= 0 && leader_epoch < self.leader_epoch { Err(ShareStateError::FencedLeader) } else { Ok(()) }
    }
}

/// The offsets between `first` and `last` that nothing is known of.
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
