//! Queue runs: the usual machine and network faults, with a work queue's clients in place of the usual ones.

use std::rc::Rc;

use rand::RngExt;

use super::backup::Operator;
use super::{LIVENESS_TIMEOUT, Options, Report, Simulation, TRACE_INTERVAL, poll_to_completion};
use crate::clients::queue::{LOCK_MS, Probe, QueueLoad, Shape, sqs};
use crate::invariants;
use goatq_traffic::LOAD;
use goatq_traffic::checks::Replica;

/// Runs the queue simulation for a seed.
pub fn run_queue(seed: u64, options: Options) -> Report {
    let mut simulation = Simulation::without_clients(seed, options, true);
    let shape = Shape::draw(&mut simulation.rng, seed.is_multiple_of(2));
    simulation.note(&format!("{shape:?}"));
    // Due times follow the leader's clock, so the clocks only fall behind, and by little. A backup allows not even that.
    simulation.clock_jump = if shape.restores { |_| 0 } else { |by_ms| -(by_ms.abs() % 1_000) };
    for machine in &simulation.machines {
        let settings = &mut machine.state.lock().operator.settings;
        *settings = vec![
            ("group.share.min.record.lock.duration.ms", LOCK_MS.to_string()),
            ("log.initial.task.delay.ms", "500".to_owned()),
            ("log.retention.check.interval.ms", "700".to_owned()),
        ];
        settings.extend(sqs::SETTINGS.iter().filter(|_| shape.has_sqs).map(|&(name, value)| (name, value.to_owned())));
    }
    let load = Rc::new(QueueLoad::new(simulation.shared.clone(), LOAD, shape, &mut simulation.rng));
    let backups = shape.restores.then(|| Operator::new(simulation.shared.clone(), simulation.rng.random(), options));
    let clients = load.clone();
    simulation.sim.client("queue", async move {
        Box::pin(clients.run(backups)).await;
        Ok(())
    });
    let outcome = simulation.run_faults().and_then(|()| {
        simulation.drain_queue(&load, None)?;
        load.probe.set(Probe::Running);
        simulation.run_until("the probes are sent", |_| load.probe.get() == Probe::Done)?;
        simulation.drain_queue(&load, None)
    });
    let report = Report::new(seed, &simulation.shared, simulation.sim.elapsed(), simulation.injections, outcome);
    Report { acked: load.history.borrow().produced.len(), ..report }
}

impl Simulation {
    /// Runs until the final checks of the queue hold.
    pub(super) fn drain_queue(&mut self, load: &QueueLoad, log: Option<&Replica>) -> Result<(), String> {
        let deadline = self.sim.elapsed() + LIVENESS_TIMEOUT;
        loop {
            let checked = poll_to_completion(invariants::queue::check(load, &self.nodes(), log));
            let checked = checked.ok_or("the final checks blocked on a disk")?;
            if checked.is_ok() || self.sim.elapsed() > deadline {
                return checked;
            }
            let next = self.sim.elapsed() + TRACE_INTERVAL;
            while self.sim.elapsed() < next {
                self.step()?;
            }
        }
    }
}
