//! Decides when the balancer runs. Pure: time is an argument (monotonic, from any fixed origin).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{BalanceMode, BalanceSettings, Goals, LeaderRacks, in_maintenance};
use crate::image::MetadataImage;

/// Interval between plans while a repair or rebalance is in progress.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(250);
/// Minimum interval after a plan that found nothing more to do.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// The balancing work that is due now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DueWork {
    /// Brokers that have been fenced for longer than the repair delay.
    pub lost: BTreeSet<i32>,
    /// The goals to plan for, if a plan is due.
    pub goals: Option<Goals>,
    /// Whether to run preferred leader elections.
    pub leaders: bool,
}

/// The active controller's balancing timers. They reset on failover, so a broker that is fenced at that time gets the
/// full repair delay again.
#[derive(Debug, Default)]
pub struct BalanceSchedule {
    fenced_since: BTreeMap<i32, Duration>,
    known: BTreeSet<i32>,
    /// The highest broker epoch, which grows whenever a broker starts.
    last_registration: Option<i64>,
    /// Time of the next balance check; `None` before the first poll.
    next_rebalance: Option<Duration>,
    next_leader_check: Option<Duration>,
    /// A rebalance is in progress. It continues until a plan finds nothing to do.
    rebalancing: bool,
    /// Unregistered brokers may still have replicas assigned.
    may_have_orphans: bool,
    /// Earliest time of the next plan.
    next_plan: Duration,
    /// The metadata index and lost brokers of the last plan, if it found nothing to do.
    idle_at: Option<(i64, BTreeSet<i32>)>,
    lost: BTreeSet<i32>,
    leader_racks: LeaderRacks,
    /// Work is pending, now or at the next poll.
    working: bool,
}

impl BalanceSchedule {
    /// Returns the work that is due now.
    pub fn poll(&mut self, image: &MetadataImage, settings: &BalanceSettings, now: Duration) -> DueWork {
        // The repair delay of a broker that is still down begins when its maintenance ends.
        let maintained = in_maintenance(&image.configs);
        let fenced = image.brokers.iter().filter(|broker| broker.fenced).map(|broker| broker.id);
        let fenced = fenced.filter(|id| !maintained.contains(id));
        let before = std::mem::take(&mut self.fenced_since);
        self.fenced_since = fenced.map(|id| (id, before.get(&id).copied().unwrap_or(now))).collect();
        let known: BTreeSet<i32> = image.brokers.iter().map(|broker| broker.id).collect();
        self.may_have_orphans |= self.next_rebalance.is_none() || !known.is_superset(&self.known);
        self.known = known;
        // Evening waits for an interval in which no broker starts, and thus for the end of a rolling change.
        let last_registration = image.brokers.iter().map(|broker| broker.epoch).max();
        if last_registration > self.last_registration {
            self.last_registration = last_registration;
            self.rebalancing = false;
            self.next_rebalance = None;
        }
        let next_rebalance = *self.next_rebalance.get_or_insert(now.saturating_add(settings.interval));
        // A shortened interval takes effect immediately.
        let next_rebalance = next_rebalance.min(now.saturating_add(settings.interval));
        self.next_rebalance = Some(next_rebalance);
        let earlier_racks = std::mem::replace(&mut self.leader_racks, LeaderRacks::of(&image.configs));
        self.rebalancing |= next_rebalance <= now || earlier_racks != self.leader_racks;
        let next_leader_check = *self.next_leader_check.get_or_insert(now.saturating_add(settings.leader_interval));
        let leaders = settings.restore_leaders && next_leader_check <= now;
        if next_leader_check <= now {
            self.next_leader_check = Some(now.saturating_add(settings.leader_interval));
        }
        let expired =
            self.fenced_since.iter().filter(|(_, since)| now.saturating_sub(**since) >= settings.repair_delay);
        let lost: BTreeSet<i32> = expired.map(|(id, _)| *id).collect();
        let repair =
            self.may_have_orphans || !lost.is_empty() || settings.drain.iter().any(|id| self.known.contains(id));
        let goals = match settings.mode {
            BalanceMode::Off => None,
            BalanceMode::Even if self.rebalancing => Some(Goals::Even),
            BalanceMode::Repair if self.rebalancing && !self.leader_racks.is_empty() => Some(Goals::LeaderRacks),
            BalanceMode::Even | BalanceMode::Repair => repair.then_some(Goals::Repair),
        };
        let idle = self.idle_at.as_ref().is_some_and(|(at, known)| *at == image.changed_index && *known == lost);
        self.working = goals.is_some_and(|goals| goals != Goals::Repair || !idle);
        self.lost.clone_from(&lost);
        let goals = goals.filter(|_| now >= self.next_plan && self.working);
        DueWork { lost, goals, leaders }
    }

    /// Records that a plan with `changes` changes was made. `moving` is whether reassignments were in progress.
    pub fn planned(
        &mut self,
        image: &MetadataImage,
        settings: &BalanceSettings,
        changes: usize,
        moving: bool,
        now: Duration,
    ) {
        let busy = changes > 0 || moving;
        self.next_plan = now.saturating_add(if busy { ACTIVE_INTERVAL } else { IDLE_INTERVAL });
        self.idle_at = (!busy).then(|| (image.changed_index, self.lost.clone()));
        self.working = busy;
        if !busy {
            self.may_have_orphans = false;
            if self.rebalancing {
                self.rebalancing = false;
                self.next_rebalance = Some(now.saturating_add(settings.interval));
            }
        }
    }

    /// Plans again although the metadata stays the same, because a broker's next report may allow a held repair.
    pub fn retry_repairs(&mut self) {
        self.idle_at = None;
        self.may_have_orphans = true;
        self.working = true;
    }

    /// Returns when to poll again if nothing changes. A change before then can wait for
    /// [`BalanceSchedule::ACTIVE_INTERVAL`].
    pub fn next_wakeup(&self, settings: &BalanceSettings, now: Duration) -> Duration {
        let deadlines = self.fenced_since.values().map(|since| since.saturating_add(settings.repair_delay));
        let lost = deadlines.filter(|end| *end > now).min();
        let working = self.working.then_some(self.next_plan);
        let restored = self.next_leader_check.filter(|_| settings.restore_leaders);
        let next = [lost, working, self.next_rebalance, restored].into_iter().flatten().min();
        next.unwrap_or(now.saturating_add(settings.interval)).max(now.saturating_add(ACTIVE_INTERVAL))
    }

    /// Maximum delay before the balancer reacts to a metadata change.
    pub const ACTIVE_INTERVAL: Duration = ACTIVE_INTERVAL;
}
