//! Decides when the balancer runs. Pure: time is an argument (monotonic, from any fixed origin).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{BalanceMode, BalanceSettings, Goals};
use crate::image::MetadataImage;

/// Interval between plans while a repair or rebalance is in progress.
const PACE: Duration = Duration::from_millis(250);
/// Minimum interval after a plan that found nothing more to do.
const REST: Duration = Duration::from_secs(5);

/// The balancing work that is due now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Look {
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
pub struct Turns {
    away: BTreeMap<i32, Duration>,
    known: BTreeSet<i32>,
    /// Time of the next balance check; `None` before the first poll.
    next_even: Option<Duration>,
    next_leaders: Option<Duration>,
    /// A rebalance is in progress. It continues until a plan finds nothing to do.
    evening: bool,
    /// Unregistered brokers may still have replicas assigned.
    left: bool,
    /// Earliest time of the next plan.
    next_look: Duration,
    /// The metadata index and lost brokers of the last plan, if it found nothing to do.
    idle_at: Option<(i64, BTreeSet<i32>)>,
    lost: BTreeSet<i32>,
    /// Work is pending, now or at the next poll.
    working: bool,
}

impl Turns {
    /// Returns the work that is due now.
    pub fn look(&mut self, image: &MetadataImage, settings: &BalanceSettings, now: Duration) -> Look {
        let away = image.brokers.iter().filter(|broker| broker.fenced).map(|broker| broker.id);
        let before = std::mem::take(&mut self.away);
        self.away = away.map(|id| (id, before.get(&id).copied().unwrap_or(now))).collect();
        let known: BTreeSet<i32> = image.brokers.iter().map(|broker| broker.id).collect();
        self.left |= self.next_even.is_none() || !known.is_superset(&self.known);
        self.known = known;
        let next_even = *self.next_even.get_or_insert(now.saturating_add(settings.interval));
        // A shortened interval takes effect immediately.
        let next_even = next_even.min(now.saturating_add(settings.interval));
        self.next_even = Some(next_even);
        self.evening |= next_even <= now;
        let next_leaders = *self.next_leaders.get_or_insert(now.saturating_add(settings.leader_interval));
        let leaders = settings.restore_leaders && next_leaders <= now;
        if next_leaders <= now {
            self.next_leaders = Some(now.saturating_add(settings.leader_interval));
        }
        let gone = self.away.iter().filter(|(_, since)| now.saturating_sub(**since) >= settings.repair_delay);
        let lost: BTreeSet<i32> = gone.map(|(id, _)| *id).collect();
        let repair = self.left || !lost.is_empty() || settings.drain.iter().any(|id| self.known.contains(id));
        let goals = match settings.mode {
            BalanceMode::Off => None,
            BalanceMode::Even if self.evening => Some(Goals::Even),
            BalanceMode::Even | BalanceMode::Repair => repair.then_some(Goals::Repair),
        };
        let idle = self.idle_at.as_ref().is_some_and(|(at, known)| *at == image.changed_index && *known == lost);
        self.working = goals.is_some_and(|goals| goals == Goals::Even || !idle);
        self.lost.clone_from(&lost);
        let goals = goals.filter(|_| now >= self.next_look && self.working);
        Look { lost, goals, leaders }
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
        self.next_look = now.saturating_add(if busy { PACE } else { REST });
        self.idle_at = (!busy).then(|| (image.changed_index, self.lost.clone()));
        self.working = busy;
        if !busy {
            self.left = false;
            if self.evening {
                self.evening = false;
                self.next_even = Some(now.saturating_add(settings.interval));
            }
        }
    }

    /// Returns when to poll again if nothing changes. A change before then can wait for [`Turns::PACE`].
    pub fn wake(&self, settings: &BalanceSettings, now: Duration) -> Duration {
        let ends = self.away.values().map(|since| since.saturating_add(settings.repair_delay));
        let lost = ends.filter(|end| *end > now).min();
        let working = self.working.then_some(self.next_look);
        let restored = self.next_leaders.filter(|_| settings.restore_leaders);
        let next = [lost, working, self.next_even, restored].into_iter().flatten().min();
        next.unwrap_or(now.saturating_add(settings.interval)).max(now.saturating_add(PACE))
    }

    /// Maximum delay before the balancer reacts to a metadata change.
    pub const PACE: Duration = PACE;
}
