//! Runs the targeted ISR race scenario.

use std::time::Duration;

use rand::RngExt;

use super::super::invariants::NodeView;
use super::super::machine::{CrashKind, host};
use super::Simulation;
use crate::crash_budget::CrashBudget;
use crate::isr_race::{IsrRace, RaceAction};
use goatq_traffic::Stage;

impl Simulation {
    /// Starts the scenario when conditions allow, or advances it.
    pub(super) fn drive_isr_race(&mut self, nodes: &[NodeView], now: Duration) {
        let Some(race) = &mut self.isr_race else {
            let allowed = self.page_cache
                && self.crash_budget == CrashBudget::Unused
                && self.network_fault.is_none()
                // The steps that write a past would not advance the race, so its link would stay held.
                && !self.shared.is_aging.get()
                && self.shared.stage.get() == Stage::Load;
            if allowed && let Some((race, first)) = IsrRace::try_start(nodes, now) {
                self.note("ISR race started");
                self.isr_race = Some(race);
                self.perform(first);
            }
            return;
        };
        let actions = race.next(nodes, now);
        if race.is_over() {
            self.isr_race = None;
        }
        actions.into_iter().for_each(|action| self.perform(action));
    }

    pub(super) fn perform(&mut self, action: RaceAction) {
        self.note(&format!("ISR race: {action:?}"));
        match action {
            RaceAction::Hold(one, other) => self.sim.hold(host(one), host(other)),
            RaceAction::Release(one, other) => self.sim.release(host(one), host(other)),
            RaceAction::PowerCut(id) => {
                let until = self.sim.elapsed() + Duration::from_millis(self.rng.random_range(20..150));
                self.crash(id, CrashKind::PowerCut, until);
            }
        }
    }
}
