//! A node's process. Turmoil cannot skip a host, so each process has a simulation of its own, which a pause leaves out.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use turmoil::{Builder, Sim};

use crate::machine::Machine;
use crate::simulation::add_host;

/// The duration of one step, and the time that a segment takes between two close nodes.
pub(super) const TICK: Duration = Duration::from_millis(10);

pub(super) struct Process {
    machine: Arc<Machine>,
    sim: Sim<'static>,
    /// Whether none of its tasks runs. Its clocks go on, and its sockets accept connections and data.
    pub(super) is_paused: bool,
    /// The time that its clocks have yet to catch up.
    missed: Duration,
    /// Whether it has ever served.
    pub(super) has_served: bool,
}

impl Process {
    pub(super) fn start(machine: &Arc<Machine>, now: Duration) -> Self {
        let mut sim = new_sim(now);
        machine.prepare_restart();
        add_host(&mut sim, machine);
        Self { machine: machine.clone(), sim, is_paused: false, missed: Duration::ZERO, has_served: false }
    }

    /// Lets a [`TICK`] pass, and returns whether the process still exists.
    pub(super) fn step(&mut self) -> Result<bool, String> {
        if self.is_paused {
            self.missed += TICK;
            return Ok(true);
        }
        if !self.missed.is_zero() {
            // The clocks jump before any of the node's tasks is polled. The jump also uses up this step.
            self.machine.pause(std::mem::take(&mut self.missed) + TICK);
        }
        self.sim.step().map_err(|error| format!("a node has exited: {error:#}"))?;
        self.has_served = self.has_served || self.machine.is_serving();
        Ok(self.sim.is_host_running(self.machine.host.as_str()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.sim.crash(self.machine.host.as_str());
    }
}

/// Creates a simulation that begins at `now`.
pub(super) fn new_sim(now: Duration) -> Sim<'static> {
    Builder::new().rng_seed(0).epoch(UNIX_EPOCH + now).simulation_duration(Duration::MAX).tick_duration(TICK).build()
}
