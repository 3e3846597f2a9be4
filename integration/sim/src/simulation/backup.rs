//! Backup runs: tiered runs with transactions, in which an operator backs up and restores during the faults.
//!
//! The commands are interrupted at random and run again. Each restore creates a new topic, which is checked at the end.

use std::cell::RefCell;
use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use goatq_backup::simulated::BackupCommand;
use goatq_metadata::planted::Planted;
use goatq_net::transport::Network;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{sleep, timeout};

use super::{MACHINES, Options, Report, Simulation, poll_to_completion};
use crate::admin::admin_at;
use crate::defect::Defect;
use crate::invariants::backup::{Backup, Progress, Restore};
use crate::invariants::read_all;
use crate::net::SimNetwork;
use crate::store::FaultyStore;
use goatq_traffic::{LOAD, Shared, Stage, TXN_TOPIC};

/// Lower than in a tiered run, because the simulated store has no retries and one fault fails a whole command.
const FAULT_RATE: f64 = 0.005;
/// Longer than the nodes' clocks differ.
const CLOCK_MARGIN: Duration = Duration::from_millis(100);

/// Runs the backup simulation for a seed.
pub fn run_backup(seed: u64, options: Options) -> Report {
    let mut simulation = Simulation::tiered(StdRng::seed_from_u64(seed), options, &["transactor"]);
    // A backup waits for the slowest clock, and requires that none steps back.
    simulation.clock_jump = |by_ms| by_ms.abs() % 10;
    let (shared, restores) = (simulation.shared.clone(), Rc::new(RefCell::new(Vec::new())));
    let operator = Operator::new(shared.clone(), simulation.rng.random(), options);
    let output = restores.clone();
    shared.working.update(|working| working + 1);
    simulation.sim.client("backup", async move {
        output.replace(Box::pin(operator.run()).await);
        shared.working.update(|working| working - 1);
        Ok(())
    });
    let outcome = simulation.run_faults_at_any_age(seed).and_then(|()| simulation.verify_restores(&restores.take()));
    Report::new(seed, &simulation.shared, simulation.sim.elapsed(), simulation.injections, outcome)
}

impl Simulation {
    fn verify_restores(&mut self, restores: &[Restore]) -> Result<(), String> {
        let sources = self.verify_tiered()?;
        let local = poll_to_completion(read_all(&self.nodes(), None)).ok_or("the final checks blocked on a disk")??;
        restores.iter().try_for_each(|restore| restore.check(&self.shared.history.borrow(), &sources, &local))
    }
}

/// Runs the backup commands.
pub(crate) struct Operator {
    shared: Rc<Shared>,
    store: FaultyStore,
    planted: Option<Planted>,
    pub(super) rng: StdRng,
}

impl Operator {
    pub(crate) fn new(shared: Rc<Shared>, seed: u64, options: Options) -> Self {
        let (mut rng, planted) = (StdRng::seed_from_u64(seed), options.defect.and_then(Defect::planted));
        Self { store: FaultyStore::new(rng.random(), FAULT_RATE), shared, planted, rng }
    }

    pub(super) fn command(&mut self, network: Arc<dyn Network>) -> BackupCommand {
        let admin = admin_at(network, self.rng.random_range(1..=MACHINES));
        BackupCommand::new(admin, Arc::new(self.store.clone())).with_planted(self.planted)
    }

    /// Makes backups until the faults have ended, and restores the transactions of each and the load of some.
    async fn run(mut self) -> Vec<Restore> {
        while !self.shared.ready.get() {
            sleep(CLOCK_MARGIN).await;
        }
        let (mut backups, mut restores) = (Vec::new(), Vec::new());
        loop {
            let is_last = self.shared.stage.get() == Stage::Drain;
            let newest = self.create().await;
            backups.push(newest.clone());
            let earlier = backups[self.rng.random_range(0..backups.len())].clone();
            let mut wanted = vec![(TXN_TOPIC, newest.clone())];
            if is_last || self.rng.random_bool(0.3) {
                wanted.extend([(LOAD, newest.clone()), (TXN_TOPIC, earlier)]);
            }
            for (source, as_of) in wanted {
                let name = format!("restored-{}", restores.len());
                let at_ms = Some(as_of.time_ms).filter(|at_ms| *at_ms != newest.time_ms);
                self.retry(&name, async |command| command.restore(newest.time_ms, at_ms, source, &name).await).await;
                restores.push(Restore { source, name, as_of });
            }
            if is_last {
                return restores;
            }
        }
    }

    async fn create(&mut self) -> Backup {
        let (shared, topics, mut full) = (self.shared.clone(), format!("{LOAD}|{TXN_TOPIC}"), false);
        let create = async |command: BackupCommand| {
            let before = Progress::of(&shared.history.borrow());
            sleep(CLOCK_MARGIN).await;
            let verified = command.create(&topics, full).await?;
            full = verified.is_none();
            let time_ms = verified.ok_or("the verification failed")?;
            Ok(Backup { time_ms, before, after: Progress::of(&shared.history.borrow()) })
        };
        self.retry("backup", create).await
    }

    /// Runs a command until it succeeds. While the faults last, some runs are killed.
    pub(crate) async fn retry<T>(
        &mut self,
        name: &str,
        mut run: impl AsyncFnMut(BackupCommand) -> Result<T, Box<dyn Error>>,
    ) -> T {
        loop {
            let has_faults = self.shared.stage.get() == Stage::Load;
            if !has_faults {
                self.store.heal();
            }
            let limit_ms = if has_faults { self.rng.random_range(1..4_000) } else { 5_000 };
            let command = self.command(Arc::new(SimNetwork));
            let result = timeout(Duration::from_millis(limit_ms), run(command)).await;
            let result = result.unwrap_or_else(|_| Err("killed".into()));
            let outcome = result.as_ref().map_or_else(ToString::to_string, |_| "done".to_owned());
            self.shared.history.borrow_mut().trace.note(self.shared.now(), format_args!("{name}: {outcome}"));
            match result {
                Ok(value) => return value,
                Err(_) => sleep(Duration::from_millis(self.rng.random_range(1..100))).await,
            }
        }
    }
}
