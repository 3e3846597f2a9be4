//! Incidents in clusters of every shape, with the balancer on and the default failure timeouts. The odd seeds of the
//! lasting and operator runs have them.
//!
//! - `layout`: the nodes, topics and config files. `plan`: draws the steps of each incident. `steps`: carries them out.
//! - `cluster`: the machines, and the truth about them. `process`: a node's process, which can pause.
//! - `availability`: what must work while a fault lasts. `checks`: what goatQ must never do by itself.
//! - `scenarios`: incidents with a fixed layout and fixed steps.

mod availability;
mod checks;
mod cluster;
mod layout;
mod plan;
mod process;
pub(crate) mod scenarios;
mod steps;

use std::rc::Rc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use turmoil::Sim;

use crate::clients::incidents::Clients;
use crate::invariants::{self, Invariant};
use crate::simulation::{Options, Report, poll_to_completion};
use availability::Availability;
use checks::ElrStaysComplete;
use cluster::Cluster;
use layout::Layout;
use plan::Step;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a run waits for anything that must happen.
const TIMEOUT: Duration = Duration::from_secs(60);

/// What a run begins with. A fault follows.
#[derive(Debug, Clone, Copy)]
pub enum Opening {
    /// Another fault.
    Fault,
    /// An operator adds machines or changes a config file.
    Operator,
}

/// Runs the incidents of a seed. Also returns its layout and steps, in one line.
pub fn run_incidents(seed: u64, opening: Opening, options: Options) -> (Report, String) {
    Run::new(seed, Layout::draw, options).play(seed, |run| run.suffer(opening))
}

struct Run {
    cluster: Cluster,
    clients: Rc<Clients>,
    /// Runs the clients.
    sim: Sim<'static>,
    rng: StdRng,
    invariants: Vec<Box<dyn Invariant>>,
    availability: Availability,
    elr: ElrStaysComplete,
    incidents: usize,
    scenario: String,
}

impl Run {
    fn new(seed: u64, layout: impl FnOnce(&mut StdRng) -> Layout, options: Options) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let layout = layout(&mut rng);
        let scenario = layout.to_string();
        let cluster = Cluster::new(layout, options.defect, rng.random());
        let clients = Clients::new(&cluster.network, rng.random());
        clients.shared.history.borrow_mut().trace.loud = options.loud;
        Self {
            cluster,
            clients,
            sim: process::new_sim(Duration::ZERO),
            rng,
            invariants: invariants::all(),
            availability: Availability::default(),
            elr: ElrStaysComplete::default(),
            incidents: 0,
            scenario,
        }
    }

    fn play(mut self, seed: u64, incidents: impl FnOnce(&mut Self) -> Result<(), String>) -> (Report, String) {
        let outcome = self.start().and_then(|()| incidents(&mut self)).and_then(|()| self.verify());
        (Report::new(seed, &self.clients.shared, self.now(), self.incidents, outcome), self.scenario)
    }

    fn start(&mut self) -> Result<(), String> {
        self.note(&self.scenario);
        self.cluster.layout.topology.nodes().into_iter().for_each(|id| self.cluster.start(id));
        self.run_until("the cluster has started", |run| run.cluster.is_settled())?;
        self.complete("the topics are filled", self.clients.clone().fill(self.cluster.layout.factors))?;
        self.spawn(self.clients.clone().write());
        self.availability.watch_partitions(&self.cluster);
        for member in self.cluster.members.values_mut() {
            member.disk_bytes = self.cluster.layout.free_bytes.map(|free| member.log_bytes() + free);
        }
        self.take(Step::Hold(2))?;
        self.take(Step::Settle)
    }

    fn suffer(&mut self, opening: Opening) -> Result<(), String> {
        let first = match opening {
            Opening::Fault => plan::fault(&self.cluster, &mut self.rng),
            Opening::Operator => plan::operation(&self.cluster, &mut self.rng),
        };
        let before = self.cluster.image.clone();
        self.go_through(first)?;
        if matches!(opening, Opening::Operator) {
            checks::check_zones(&self.cluster, &before)?;
        }
        let second = plan::last_fault(&self.cluster, &mut self.rng);
        self.go_through(second)
    }

    fn go_through(&mut self, incident: Vec<Step>) -> Result<(), String> {
        self.incidents += 1;
        self.scenario += &format!("; with controller {}:", self.cluster.controller());
        incident.into_iter().try_for_each(|step| {
            self.scenario += &format!(" {step:?}");
            self.take(step)
        })
    }

    /// Checks the logs. A partition may lack records only if all its complete replicas have left for good.
    fn verify(&mut self) -> Result<(), String> {
        let nodes = self.cluster.nodes();
        let replicas = poll_to_completion(invariants::read_all(&nodes, None)).ok_or("reading a replica blocked")??;
        let mut history = self.clients.shared.history.borrow_mut();
        history.content.retain(|key, _| self.availability.has_complete_replica(&self.cluster, key));
        goatq_traffic::checks::check(&history, &replicas).into_iter().next().map_or(Ok(()), Err)
    }

    /// Starts a client, and returns its host.
    fn spawn(&mut self, client: impl Future<Output = ()> + 'static) -> String {
        let host = format!("client-{}", self.rng.random::<u64>());
        self.sim.client(host.as_str(), async move {
            client.await;
            Ok(())
        });
        host
    }

    fn complete(&mut self, goal: &str, client: impl Future<Output = ()> + 'static) -> Result<(), String> {
        let host = self.spawn(client);
        self.run_until(goal, |run| !run.sim.is_host_running(host.as_str()))
    }

    fn run_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.now() + time;
        while self.now() < end {
            self.advance()?;
        }
        Ok(())
    }

    fn run_until(&mut self, goal: &str, reached: impl Fn(&mut Self) -> bool) -> Result<(), String> {
        let end = self.now() + TIMEOUT;
        while !reached(self) {
            if self.now() > end {
                return Err(format!("liveness: timed out after {TIMEOUT:?} waiting until {goal}; {}", self.cluster));
            }
            self.advance()?;
        }
        self.note(goal);
        Ok(())
    }

    /// Advances by [`CHECK_INTERVAL`], and checks what must always hold.
    fn advance(&mut self) -> Result<(), String> {
        let end = self.now() + CHECK_INTERVAL;
        while self.now() < end {
            self.tick()?;
        }
        self.check()
    }

    fn tick(&mut self) -> Result<(), String> {
        self.cluster.step()?;
        self.sim.step().map(drop).map_err(|error| format!("a client failed: {error:#}"))
    }

    fn check(&mut self) -> Result<(), String> {
        let nodes = self.cluster.nodes();
        if self.cluster.update_image(&nodes) {
            self.clients.learn_addresses(&self.cluster.image);
            self.note(&self.cluster.to_string());
        }
        self.cluster.members.values().for_each(|member| member.resize_disk(&self.cluster.image));
        self.invariants.iter_mut().try_for_each(|invariant| invariant.check(&nodes))?;
        checks::check_members(&self.cluster)?;
        let history = self.clients.shared.history.borrow();
        self.elr.check(&self.cluster, &history)?;
        self.availability.check(&self.cluster, &history)?;
        if history.violations.is_empty() { Ok(()) } else { Err("see above".to_owned()) }
    }

    fn now(&self) -> Duration {
        self.cluster.now
    }

    fn note(&self, message: &str) {
        self.clients.shared.history.borrow_mut().trace.note(self.now(), format_args!("{message}"));
    }
}
