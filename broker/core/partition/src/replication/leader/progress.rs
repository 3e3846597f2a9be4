//! What a leader knows of one follower's progress.
//!
//! In Kafka, a follower catches up only by reaching the log end of its previous fetch. Pipelined requests can keep the
//! log end several responses ahead, so here any earlier log end counts too, as of the time when the leader had it.

use std::time::Duration;

use super::declining::Intake;
use super::{BrokerStatus, FollowerFetch, UNKNOWN_EPOCH};

/// A replica joins the ISR with a lag of at most `replica.lag.time.max.ms` divided by this, so it does not leave again
/// soon. That also bounds how long the high watermark waits for one that gets stuck before it has joined.
const JOIN_LAG_DIVISOR: u32 = 4;

/// The leader's offsets at the time of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct LeaderOffsets {
    pub(super) log_end: i64,
    pub(super) high_watermark: i64,
    pub(super) at: Duration,
}

/// The leader's state for one follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Follower {
    /// The end of the synced records; `None` before the first fetch in this epoch.
    pub(super) end: Option<i64>,
    /// The end of the records that the follower has, at least in memory.
    pub(super) received: Option<i64>,
    /// The follower's log start offset, or -1 if unknown.
    pub(super) log_start: i64,
    pub(super) broker_epoch: i64,
    last_fetch: Option<LeaderOffsets>,
    /// An earlier fetch, kept until the follower reaches its log end.
    goal: Option<LeaderOffsets>,
    /// The follower has synced all records that the leader had at this time.
    pub(super) caught_up: Option<Duration>,
    /// Whether the last fetch has reached what was committed at the one before.
    is_within_one_response: bool,
    /// Whether the follower is outside the ISR but keeping up, so that the high watermark waits for it.
    pub(super) joining: bool,
    pub(super) intake: Intake,
}

impl Follower {
    pub(super) const fn unknown(caught_up: Option<Duration>) -> Self {
        Self {
            end: None,
            received: None,
            log_start: -1,
            broker_epoch: UNKNOWN_EPOCH,
            last_fetch: None,
            goal: None,
            caught_up,
            is_within_one_response: false,
            joining: false,
            intake: Intake::Stores,
        }
    }

    pub(super) fn on_fetch(&mut self, fetch_offset: i64, fetch: FollowerFetch, current: LeaderOffsets) {
        let known = [Some(current), self.last_fetch, self.goal];
        if let Some(reached) = known.into_iter().flatten().find(|offsets| fetch.offset >= offsets.log_end) {
            self.caught_up = self.caught_up.max(Some(reached.at));
            self.goal = None;
        }
        self.goal.get_or_insert(current);
        if fetch.broker_epoch != self.broker_epoch {
            self.last_fetch = None;
        }
        self.is_within_one_response = fetch_offset >= self.last_fetch.unwrap_or(current).high_watermark;
        self.last_fetch = Some(current);
        self.end = Some(fetch.offset);
        self.received = Some(fetch_offset);
        self.broker_epoch = fetch.broker_epoch;
        self.log_start = fetch.log_start;
    }

    /// Returns whether the follower is at the log end or was caught up within `max_lag`.
    pub(super) fn keeps_up(&self, log_end: i64, max_lag: Duration, now: Duration) -> bool {
        self.end == Some(log_end) || self.caught_up.is_some_and(|at| now.saturating_sub(at) <= max_lag)
    }

    /// The test for joining the ISR. Being near the high watermark is not enough: it stands still while it waits for
    /// this follower.
    pub(super) fn is_about_to_join(
        &self,
        status: Option<BrokerStatus>,
        log_end: i64,
        max_lag: Duration,
        now: Duration,
    ) -> bool {
        self.is_eligible(status)
            && self.is_within_one_response
            && self.keeps_up(log_end, max_lag / JOIN_LAG_DIVISOR, now)
    }

    /// Returns whether the follower has reported a fault that the leader does not share.
    pub(super) fn is_faulty(&self) -> bool {
        self.intake == Intake::Declines
    }

    /// Returns whether the follower has the registered broker epoch and may join the ISR.
    pub(super) fn is_eligible(&self, status: Option<BrokerStatus>) -> bool {
        !self.is_faulty() && status.is_some_and(|status| status.may_join && status.epoch == self.broker_epoch)
    }
}
