//! A group's offsets are reset again and again while its members run. The coordinator crashes after the first reset,
//! and the usual faults follow.

use std::rc::Rc;

use goatq_traffic::{LOAD, Task, member};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Options, Report, Simulation};
use crate::clients::resetter::{self, Failover, Resets};
use crate::machine::CrashKind;

const MEMBERS: u32 = 3;

/// Also returns how many resets removed members, in one line.
pub(crate) fn run_group_resets(seed: u64, options: Options) -> (Report, String) {
    // Like a queue run, it has neither page-cache durability nor corrupt disks, and its clients keep their links.
    let mut simulation = Simulation::without_clients(seed, options, true);
    let resets = Rc::new(Resets::default());
    let rng = StdRng::seed_from_u64(simulation.rng.random());
    simulation.add_worker("resetter", resetter::run(simulation.shared.clone(), resets.clone(), rng));
    for number in 0..MEMBERS {
        let rng = StdRng::seed_from_u64(simulation.rng.random());
        let task = Task { number, partition: (LOAD.to_owned(), 0), rng };
        simulation.add_worker(&format!("member-{number}"), member::run(simulation.shared.clone(), task));
    }
    let outcome = simulation.fail_over_after_reset(&resets).and_then(|()| simulation.run_faults());
    let outcome = outcome.and_then(|()| simulation.verify());
    (simulation.report(seed, outcome), format!("{} resets removed members", resets.with_members.get()))
}

impl Simulation {
    /// Adds a client that must finish after the faults.
    fn add_worker(&mut self, name: &str, client: impl Future<Output = ()> + 'static) {
        let shared = self.shared.clone();
        shared.working.update(|count| count + 1);
        self.sim.client(name, async move {
            Box::pin(client).await;
            shared.working.update(|count| count - 1);
            Ok(())
        });
    }

    /// Times out unless the run reaches its case.
    fn fail_over_after_reset(&mut self, resets: &Resets) -> Result<(), String> {
        loop {
            let is_ready = |_: &Self| matches!(resets.failover.get(), Failover::Wanted(_) | Failover::Survived);
            self.run_until("the group is reset under an open transaction, or that has ended", is_ready)?;
            let Failover::Wanted(node) = resets.failover.get() else { break };
            let how = if self.rng.random_bool(0.5) { CrashKind::Kill } else { CrashKind::PowerCut };
            self.crash(node, how, self.sim.elapsed());
            resets.failover.set(Failover::Crashed);
        }
        self.run_until("a reset has removed members that commit", |_| resets.with_members.get() > 0)
    }
}
