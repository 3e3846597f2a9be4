//! Half of the seeds start old: their counters begin so near to a limit that the run crosses it.

use std::cell::Cell;
use std::rc::Rc;

use goatq_traffic::Counters;
use goatq_traffic::client::Client;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{LIVENESS_TIMEOUT, MACHINES, Simulation};
use crate::clients::past::Past;
use crate::machine::CrashKind;

/// Separates the draws for the age from those for the cluster and its faults.
const STREAM: u64 = u64::from_be_bytes(*b"old goat");

impl Simulation {
    /// Like [`Self::run_faults`]. With an odd seed, the cluster first gets a past.
    pub(super) fn run_faults_at_any_age(&mut self, seed: u64) -> Result<(), String> {
        if seed % 2 == 1 {
            self.age(StdRng::seed_from_u64(seed ^ STREAM))?;
        }
        self.run_faults()
    }

    fn age(&mut self, mut rng: StdRng) -> Result<(), String> {
        let counters = Counters {
            sequence: i32::MAX - rng.random_range(0..40),
            producer_epoch: i16::MAX - rng.random_range(0..3),
            correlation_id: i32::MAX - rng.random_range(0..10),
        };
        self.note(&format!("starts old: {counters:?}"));
        self.shared.counters.set(counters);
        self.shared.is_aging.set(true);
        self.run_until("the new cluster serves", Self::all_serving)?;
        let client = Client::new(&self.shared, StdRng::seed_from_u64(rng.random()));
        let past = Past { shared: self.shared.clone(), machines: self.machines.clone(), client, rng };
        let is_written = Rc::new(Cell::new(false));
        let output = is_written.clone();
        self.sim.client("past", async move {
            Box::pin(past.write()).await?;
            output.set(true);
            Ok(())
        });
        // These steps check no invariant: a coordinator's log is ahead of its memory until the restart.
        let deadline = self.sim.elapsed() + LIVENESS_TIMEOUT;
        while !is_written.get() {
            if self.sim.elapsed() > deadline {
                return Err(format!("liveness: timed out writing the cluster's past; {}", self.describe()));
            }
            self.sim.step().map_err(|error| format!("a node or client failed: {error:#}"))?;
        }
        for id in 1..=MACHINES {
            self.crash(id, CrashKind::Kill, self.sim.elapsed());
        }
        self.run_until("the old cluster is fully replicated", Self::fully_replicated)?;
        self.shared.is_aging.set(false);
        Ok(())
    }
}
