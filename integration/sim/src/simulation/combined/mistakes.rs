//! The operator's mistakes in a combined run: a second cluster on copies of the disks, and a store that is not mounted.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::super::{Simulation, add_host};
use crate::clients::combined::purger::delete_records;
use crate::machine::{CrashKind, Machine};
use crate::net::CopyClientEnv;
use goatq_traffic::client::Client;
use goatq_traffic::{self as traffic, Shared, Stage, load_partitions};

/// When each mistake begins and ends.
#[derive(Default)]
pub(in crate::simulation) struct Mistakes {
    copy_at: Option<Duration>,
    copy: Option<(Vec<Arc<Machine>>, Rc<Shared>, Duration)>,
    is_copy_running: Rc<Cell<bool>>,
    swap_at: Option<Duration>,
    swapped_until: Option<Duration>,
}

impl Mistakes {
    pub(super) fn draw(rng: &mut StdRng, copies_disks: bool, swaps_store: bool) -> Self {
        let mut time = || Duration::from_millis(rng.random_range(3_000..7_000));
        Self { copy_at: copies_disks.then(&mut time), swap_at: swaps_store.then(time), ..Self::default() }
    }

    pub(super) fn is_copy_running(&self) -> Rc<Cell<bool>> {
        self.is_copy_running.clone()
    }
}

impl Simulation {
    /// Makes and ends the mistakes that are due.
    pub(in crate::simulation) fn step_mistakes(&mut self, now: Duration) {
        let Some(mut mistakes) = self.mistakes.take() else { return };
        let is_loaded = self.shared.ready.get() && self.shared.stage.get() == Stage::Load;
        if is_loaded && self.disks.is_sound() && mistakes.copy_at.take_if(|at| now >= *at).is_some() {
            let (machines, shared) = self.start_copy();
            mistakes.copy = Some((machines, shared, now + Duration::from_millis(self.rng.random_range(3_000..10_000))));
        }
        if let Some((machines, shared, _)) = mistakes.copy.take_if(|copy| now >= copy.2) {
            self.note("the copy of the cluster is switched off");
            shared.stage.set(Stage::Drain);
            for machine in machines {
                machine.crash(CrashKind::PowerCut);
                self.sim.crash(machine.host.as_str());
            }
        }
        mistakes.is_copy_running.set(mistakes.copy.is_some());
        // Until the first upload, any store is the right one.
        let has_uploads = || self.nodes().iter().any(|view| view.node.image().topics.remote_logs().iter().count() > 0);
        if is_loaded && mistakes.swap_at.take_if(|at| now >= *at && has_uploads()).is_some() {
            self.swap_store();
            mistakes.swapped_until = Some(now + Duration::from_millis(self.rng.random_range(300..5_000)));
        }
        if mistakes.swapped_until.take_if(|until| now >= *until || !is_loaded).is_some() {
            self.note("the store is mounted again");
            self.machines
                .iter()
                .filter_map(|machine| machine.state.lock().store.clone())
                .for_each(|store| store.swap(None));
        }
        self.mistakes = Some(mistakes);
    }

    /// Puts one empty store in the place of the real one, on one node or on all.
    fn swap_store(&mut self) {
        let (only, empty) = (self.rng.random_bool(0.4).then(|| self.rng.random_range(1..=3)), Arc::default());
        self.note(&format!("the store is swapped for an empty one; only on node {only:?}"));
        for machine in self.machines.iter().filter(|machine| only.is_none_or(|id| id == machine.id)) {
            machine.state.lock().store.iter().for_each(|store| store.swap(Some(Arc::clone(&empty))));
        }
        self.injections += 1;
    }

    /// Starts a copy of every machine, on a network of its own but with the same store. Its users write other records,
    /// and some delete all of the load.
    fn start_copy(&mut self) -> (Vec<Arc<Machine>>, Rc<Shared>) {
        let machines: Vec<_> = self.machines.iter().map(|machine| machine.copy(self.rng.random())).collect();
        machines.iter().for_each(|machine| add_host(&mut self.sim, machine));
        let shared = Shared::new(self.shared.config.clone(), Rc::new(CopyClientEnv), self.rng.random());
        shared.ready.set(true);
        let (writes, deletes) = (self.rng.random_bool(0.7), self.rng.random_bool(0.5));
        self.note(&format!("a copy of the cluster starts; writes: {writes}, deletes: {deletes}"));
        let mut producers = traffic::create_clients(&shared);
        producers.retain(|(name, _)| writes && name.starts_with("producer-0"));
        let (mut client, users) = (Client::new(&shared, StdRng::seed_from_u64(shared.seed)), shared.clone());
        self.sim.client("copy-clients", async move {
            let delete = async {
                while users.stage.get() == Stage::Load {
                    tokio::time::sleep(Duration::from_millis(client.rng.random_range(100..1_500))).await;
                    for key in load_partitions().into_iter().filter(|_| deletes) {
                        delete_records(&mut client, &key, -1).await;
                        client.invalidate_leader(&key);
                    }
                }
            };
            let produce = async {
                join_all(producers.into_iter().map(|(_, producer)| producer)).await;
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = delete => {}
                () = produce => {}
            }
            Ok(())
        });
        self.injections += 1;
        (machines, shared)
    }
}
