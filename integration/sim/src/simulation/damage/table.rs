//! The damage table: each kind of damage to each kind of file, on a leader and a follower, running and stopped.
//!
//! There are no other faults. The seed selects a part of the table, and the positions of the damage.
//!
//! 1. Each topic gets three segments with committed and aborted transactions, in two leader epochs.
//! 2. The files are damaged.
//! 3. A `read_committed` consumer reads every replica, and the replicas' files must become equal.
//! 4. A node that was running restarts, since it reads some files only then, and step 3 is repeated.
//! 5. Each topic takes another transaction, and is read again.

mod rows;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use goatq_partition::Partition;
use goatq_storage::error::LogError;
use goatq_storage::log::Log;
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::rows::{Plan, Round};
use crate::clients::damage_table::{Load, OFFSETS_PER_TRANSACTION, Topic};
use crate::clock::wall_ms_at;
use crate::damage::Injector;
use crate::simulation::{Options, Report, Simulation};

const SEGMENTS: usize = 3;
/// Enough for several passes of the scrubber.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);

/// This many consecutive seeds run the whole table.
pub const DAMAGE_TABLE_SEEDS: u64 = 10;

/// Runs the part of the damage table that a seed selects.
pub fn run_damage_table(seed: u64, options: Options) -> Report {
    let mut rng = StdRng::seed_from_u64(seed);
    let Plan { topics, rounds } = Plan::of(seed, &mut rng);
    let simulation = Simulation::for_damage(seed, options, &[]);
    let load = Rc::new(Load::new(simulation.shared.clone(), topics));
    let mut run = Run { simulation, load, injector: Injector::new(rng), clients: 0, problems: BTreeMap::new() };
    let outcome = run.fill().and_then(|()| rounds.iter().try_for_each(|round| run.round(round))).and_then(|()| {
        run.client(async |load| load.write().await)?;
        run.read()
    });
    let Simulation { shared, sim, injections, .. } = &run.simulation;
    for (topic, problem) in run.problems {
        shared.history.borrow_mut().violation(sim.elapsed(), format!("{topic}: {problem}"));
    }
    Report::new(seed, shared, sim.elapsed(), *injections, outcome)
}

struct Run {
    simulation: Simulation,
    load: Rc<Load>,
    injector: Injector,
    /// The number of client hosts so far.
    clients: u32,
    /// The first problem of each topic. They do not end the run, so that it names all rows that fail.
    problems: BTreeMap<String, String>,
}

impl Run {
    fn fill(&mut self) -> Result<(), String> {
        self.simulation.run_until("the cluster has started", Simulation::all_serving)?;
        self.client(async |load| load.create().await)?;
        for segment in 1..=SEGMENTS {
            self.write()?;
            self.change_logs(|log, now_ms| log.checkpoint(now_ms).map(drop))?;
            self.injector.copy_files(&self.simulation.machine(1));
            self.write()?;
            if segment < SEGMENTS {
                self.change_logs(|log, now_ms| log.seal_at(log.log_end_offset(), now_ms))?;
                self.client(async move |load| load.trim(segment as i64 * OFFSETS_PER_TRANSACTION).await)?;
            }
            // Restarts begin a new leader epoch, write the checkpoints and empty the caches.
            let restarted: &[i32] = match segment {
                1 => &[2, 1],
                SEGMENTS => &[1],
                _ => &[],
            };
            for &node in restarted {
                self.await_compaction()?;
                self.while_stopped(&[node].into(), |_| {})?;
                self.settle()?;
            }
        }
        Ok(())
    }

    fn round(&mut self, round: &Round) -> Result<(), String> {
        let nodes = round.rows.iter().map(|row| row.node).collect();
        self.await_compaction()?;
        self.simulation.run_until("the files of the previous round are restored", |simulation| {
            round.rows.iter().all(|row| row.damage.file.is_restored(&simulation.machine(row.node).disk()))
        })?;
        if round.is_stopped {
            self.while_stopped(&nodes, |run| run.damage(round))?;
        } else {
            self.damage(round);
            self.check()?;
            self.while_stopped(&nodes, |_| {})?;
        }
        self.check()
    }

    fn damage(&mut self, round: &Round) {
        for row in &round.rows {
            match self.injector.apply(&self.simulation.machine(row.node), &(row.topic.clone(), 0), row.damage) {
                Some(line) => self.simulation.note(&line),
                None => self.report(&row.topic, format!("{:?} found no file to change", row.damage)),
            }
            self.simulation.injections += 1;
        }
    }

    fn check(&mut self) -> Result<(), String> {
        self.read()?;
        let load = self.load.clone();
        self.simulation.await_repairs(load.topics.iter().map(Topic::key).collect(), REPAIR_TIMEOUT)?;
        self.settle()?;
        for topic in &load.topics {
            let replicas = replicas(&self.simulation, topic);
            let states: BTreeSet<_> =
                replicas.iter().map(|one| (one.log_start_offset(), one.log().producers())).collect();
            if states.len() != 1 {
                self.report(&topic.name, format!("the replicas differ in start offset or producers: {states:?}"));
            }
        }
        Ok(())
    }

    fn report(&mut self, topic: &str, problem: String) {
        let now = self.simulation.sim.elapsed();
        self.problems.entry(topic.to_owned()).or_insert(format!("at {now:?}, {problem}"));
    }

    fn read(&mut self) -> Result<(), String> {
        // The election lets a damaged replica lead as soon as the cluster allows it.
        for (topic, problem) in self.client(async |load| tokio::join!(load.read(), load.elect()).0)? {
            self.report(&topic, problem);
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), String> {
        self.client(async |load| load.write().await)?;
        let end = self.load.end();
        self.await_replicas("all replicas have the records", |_, replica| replica.last_stable_offset() == end)
    }

    fn await_compaction(&mut self) -> Result<(), String> {
        self.change_logs(|log, now_ms| log.checkpoint(now_ms).map(drop))?;
        self.await_replicas("the sealed segments are compacted", |topic, replica| {
            let log = replica.log();
            let is_clean =
                || log.segment_spans().last().is_some_and(|(active, _)| log.first_dirty_offset() >= active.start);
            !topic.is_compacted || is_clean()
        })
    }

    /// Waits until all replicas are in sync, and the preferred ones lead.
    fn settle(&mut self) -> Result<(), String> {
        self.simulation.run_until("all partitions are fully replicated", Simulation::fully_replicated)?;
        let deadline = self.simulation.sim.elapsed() + REPAIR_TIMEOUT;
        let load = self.load.clone();
        for topic in &load.topics {
            while replicas(&self.simulation, topic).iter().any(|replica| replica.leader().0 != topic.replicas[0]) {
                if self.simulation.sim.elapsed() > deadline {
                    return Err(format!("the preferred replica of {} does not lead again", topic.name));
                }
                self.client(async |load| load.elect().await)?;
            }
        }
        Ok(())
    }

    fn while_stopped(&mut self, nodes: &BTreeSet<i32>, work: impl FnOnce(&mut Self)) -> Result<(), String> {
        for &node in nodes {
            self.simulation.stop(node);
            self.simulation.run_until("the node has stopped", |simulation| simulation.is_down(node))?;
            self.simulation.down.iter_mut().for_each(|(_, until)| *until = Duration::MAX);
        }
        work(self);
        self.simulation.heal();
        self.simulation.run_until("all nodes are serving", Simulation::all_serving)
    }

    fn await_replicas(&mut self, goal: &str, reached: impl Fn(&Topic, &Partition) -> bool) -> Result<(), String> {
        self.simulation.run_until(goal, |simulation| {
            self.load.topics.iter().all(|topic| replicas(simulation, topic).iter().all(|one| reached(topic, one)))
        })
    }

    /// Does to every replica what its node would do after some time.
    fn change_logs(&self, change: impl Fn(&Log, i64) -> Result<(), LogError>) -> Result<(), String> {
        let now_ms = wall_ms_at(self.simulation.sim.elapsed());
        let mut all = self.load.topics.iter().flat_map(|topic| replicas(&self.simulation, topic));
        all.try_for_each(|replica| change(&replica.log(), now_ms).map_err(|error| format!("{replica:?}: {error}")))
    }

    /// Runs a client to its end.
    fn client<T: 'static>(&mut self, work: impl AsyncFnOnce(&Load) -> T + 'static) -> Result<T, String> {
        let result = Rc::new(RefCell::new(None));
        let (load, output) = (self.load.clone(), result.clone());
        self.clients += 1;
        self.simulation.sim.client(format!("client-{}", self.clients), async move {
            output.replace(Some(work(&load).await));
            Ok(())
        });
        self.simulation.run_until("the client has finished", |_| result.borrow().is_some())?;
        result.take().ok_or_else(|| "the client has no result".to_owned())
    }
}

fn replicas(simulation: &Simulation, topic: &Topic) -> Vec<Arc<Partition>> {
    simulation.nodes().iter().filter_map(|view| view.node.partitions().get(&topic.name, 0)).collect()
}
