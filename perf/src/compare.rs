//! The `compare` command: runs the same workloads against several brokers for several rounds, and writes one report.

mod goals;
mod html;
mod idle_disk;
mod kind;
mod markdown;
mod omb;
mod plot;
mod side_by_side;
mod summary;
mod system;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use crate::args::CompareArgs;
use crate::clock::wall_ms;
use crate::compare::system::System;
pub(crate) use crate::compare::system::{Running, Start};
use crate::limit::{self, Limits, ProbeResult};
use crate::process::raise_file_limit;
use crate::report::{Machine, Report, write_json, write_text};
use crate::signals::Signals;
use crate::workload::{self, Durability, Rate, Target, Task, Workload, execute};
use idle_disk::Disk;

/// The longest that a warm-up run lasts before its topics are deleted.
const MAX_PRIMING_RUN: Duration = Duration::from_secs(20);

/// All results, from which the tables and plots are generated.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Comparison {
    pub(crate) machine: Machine,
    pub(crate) file_system: String,
    /// The end time, in milliseconds since the Unix epoch.
    pub(crate) finished_ms: i64,
    /// The system that the others are compared with.
    pub(crate) reference: String,
    /// System names, in command-line order.
    pub(crate) systems: Vec<String>,
    pub(crate) workloads: Vec<WorkloadResults>,
}

/// All runs of one workload.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct WorkloadResults {
    pub(crate) workload: Workload,
    pub(crate) runs: Vec<Round>,
    /// The results of the workload's `limit` probes, one per probe and round.
    pub(crate) floor: Vec<ProbeResult>,
    /// The error messages of failed runs.
    pub(crate) failures: Vec<String>,
}

/// One run of one system.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Round {
    pub(crate) system: String,
    pub(crate) durability: Durability,
    pub(crate) report: Report,
}

/// Runs the command.
pub(crate) fn run(args: &CompareArgs) -> Result<()> {
    if args.list {
        print!("{}", workload::list());
        return Ok(());
    }
    let workloads = selected_workloads(args)?;
    let mut comparison = start(args)?;
    if !workloads.is_empty() {
        raise_file_limit();
        let mut bench = Bench::new(args)?;
        comparison.systems.extend(bench.systems.iter().map(|system| system.name.clone()));
        comparison.systems = distinct(std::mem::take(&mut comparison.systems));
        if args.states_load() {
            bench.check()?;
        }
        bench.prime(&workloads)?;
        for workload in workloads {
            bench.measure(workload, &mut comparison)?;
            comparison.finished_ms = wall_ms();
            // Save after each workload, so that results survive an interruption.
            write(args, &comparison)?;
        }
    }
    write(args, &comparison)?;
    print!("{}", markdown::render(&comparison));
    if args.states_load() {
        let is_complete = |measured: &WorkloadResults| {
            measured.failures.is_empty() && measured.rows().iter().all(|row| row.failed() == 0)
        };
        ensure!(comparison.workloads.iter().all(is_complete), "some runs or records failed; see the report");
    }
    Ok(())
}

fn write(args: &CompareArgs, comparison: &Comparison) -> Result<()> {
    if let Some(path) = &args.json {
        write_json(path, comparison)?;
    }
    if let Some(path) = &args.html {
        write_text(path, &html::render(comparison))?;
    }
    if let Some(folder) = &args.omb {
        std::fs::create_dir_all(folder).with_context(|| format!("{}", folder.display()))?;
        for (name, result) in omb::results(comparison) {
            write_json(&folder.join(name), &result)?;
        }
    }
    Ok(())
}

/// Creates a comparison that holds the earlier results given with `--from`, if any.
fn start(args: &CompareArgs) -> Result<Comparison> {
    let dir = args.dir.canonicalize().context("--dir")?;
    let mut comparison = Comparison {
        machine: Machine::current(),
        file_system: Limits::file_system(&dir),
        finished_ms: wall_ms(),
        reference: args.reference.clone(),
        systems: Vec::new(),
        workloads: Vec::new(),
    };
    for path in &args.from {
        let text = crate::text_file::read(path)?;
        let earlier: Comparison = serde_json::from_str(&text).with_context(|| format!("{}", path.display()))?;
        comparison.systems.extend(earlier.systems);
        comparison.finished_ms = earlier.finished_ms;
        (comparison.machine, comparison.file_system) = (earlier.machine, earlier.file_system);
        for measured in earlier.workloads {
            comparison.add(measured);
        }
    }
    comparison.systems = distinct(std::mem::take(&mut comparison.systems));
    Ok(comparison)
}

impl Comparison {
    /// Adds results, merging them with earlier runs of the same workload.
    fn add(&mut self, measured: WorkloadResults) {
        match self.workloads.iter_mut().find(|known| known.workload.name == measured.workload.name) {
            Some(known) => {
                known.workload = measured.workload;
                known.runs.extend(measured.runs);
                known.floor.extend(measured.floor);
                known.failures.extend(measured.failures);
            }
            None => self.workloads.push(measured),
        }
    }
}

fn distinct(names: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names.into_iter().filter(|name| seen.insert(name.clone())).collect()
}

/// Returns the requested workloads, each preceded by any workload whose result it needs.
fn selected_workloads(args: &CompareArgs) -> Result<Vec<Workload>> {
    let mut selected: Vec<Workload> = Vec::new();
    let overrides = args.overrides();
    ensure!(args.in_flight != Some(0), "--in-flight must be above 0");
    if args.states_load() {
        ensure!(args.rate.is_some(), "state a load with --rate, or name one with --workload; see --help");
        ensure!(args.backlog.is_none(), "--backlog needs a --workload that has one, such as backlog-drain");
        ensure!(args.rounds > 0 && args.producers != Some(0), "--rounds and --producers must be above 0");
        selected.push(workload::stated(&overrides));
    }
    for name in &args.workload {
        for mut workload in workload::named(name)? {
            overrides.apply(&mut workload);
            if let Rate::ShareOf { workload: needed, .. } = &workload.rate
                && args.from.is_empty()
                && !selected.iter().any(|earlier| earlier.name == *needed)
            {
                for mut needed in workload::named(needed)? {
                    overrides.apply(&mut needed);
                    selected.push(needed);
                }
            }
            if !selected.iter().any(|earlier| earlier.name == workload.name) {
                selected.push(workload);
            }
        }
    }
    Ok(selected)
}

/// Returns the run order of a round. It rotates, so that each contender gets to go first.
fn order(contenders: usize, round: usize) -> impl Iterator<Item = usize> {
    (0..contenders).map(move |index| (index + round) % contenders)
}

/// The running systems under test.
struct Bench<'a> {
    args: &'a CompareArgs,
    runtime: Runtime,
    signals: Signals,
    systems: Vec<System>,
}

impl<'a> Bench<'a> {
    fn new(args: &'a CompareArgs) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("runtime")?;
        let signals = runtime.block_on(async { Signals::install() })?;
        let mut bench = Self { args, runtime, signals, systems: Vec::new() };
        for system in &args.system {
            let system = bench.interruptible(System::running(system))?;
            bench.systems.push(system);
        }
        for (index, start) in args.start.iter().enumerate() {
            let port = args.port_base + 10 * u16::try_from(index)?;
            let system = bench.interruptible(System::start(start, port, &args.dir))?;
            eprintln!("{} is listening on {} (pids {:?})", system.name, system.bootstrap, system.pids);
            bench.systems.push(system);
        }
        if bench.systems.is_empty() {
            bail!("no broker to measure: pass --start or --system");
        }
        Ok(bench)
    }

    /// Runs `work`, but returns an error on a signal so that the started brokers are stopped too.
    fn interruptible<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.runtime.block_on(self.signals.interruptible(work))
    }

    /// Looks for mistakes before any cluster gets load.
    fn check(&self) -> Result<()> {
        for folder in self.args.html.iter().chain(&self.args.json).filter_map(|path| path.parent()) {
            ensure!(folder.as_os_str().is_empty() || folder.is_dir(), "{} is not a directory", folder.display());
        }
        let mut names = BTreeSet::new();
        for system in &self.systems {
            ensure!(names.insert(&system.name), "two clusters are named {}; give each its own name=", system.name);
        }
        Ok(())
    }

    /// Runs a workload once, when the disk is idle.
    fn execute(&mut self, workload: &Workload, target: &Target) -> Result<Report> {
        let args = self.args;
        self.interruptible(async {
            Disk::for_dir(&args.dir).wait_until_idle(args.settle()).await;
            Ok(())
        })?;
        self.runtime.block_on(execute(workload, target, args.patience, &mut self.signals))
    }

    /// Runs the first workload against every system, unmeasured, to warm up JIT compilers, caches and files. Uses
    /// several short runs with fresh topics, because minutes at full speed would fill the disk.
    fn prime(&mut self, workloads: &[Workload]) -> Result<()> {
        let Some(first) = workloads.first().filter(|_| !self.args.prime.is_zero()) else { return Ok(()) };
        let times = self.args.prime.div_duration_f64(MAX_PRIMING_RUN).ceil();
        let mut first = Workload { duration_s: self.args.prime.as_secs_f64() / times, warm_up_s: 0.0, ..first.clone() };
        if matches!(first.rate, Rate::ShareOf { .. }) || matches!(first.task, Task::Drain | Task::ColdRead) {
            (first.rate, first.task) = (Rate::Full, Task::Produce);
        }
        for index in 0..self.systems.len() {
            for durability in &first.durabilities {
                let target = self.systems[index].target(*durability, None);
                eprintln!("warming up {}", target.label);
                for _ in 0..times as u32 {
                    self.execute(&first, &target).with_context(|| target.label.clone())?;
                }
            }
        }
        Ok(())
    }

    fn measure(&mut self, workload: Workload, comparison: &mut Comparison) -> Result<()> {
        let contenders: Vec<(usize, Durability)> = (0..self.systems.len())
            .flat_map(|system| workload.durabilities.iter().map(move |durability| (system, *durability)))
            .collect();
        for round in 0..self.args.rounds {
            for index in order(contenders.len(), round) {
                let (system, durability) = contenders[index];
                let mut measured = empty(&workload);
                self.run_one(&workload, system, durability, comparison, &mut measured)?;
                comparison.add(measured);
            }
            if !self.args.no_floor && !workload.floor.is_empty() {
                let names = workload.floor.iter().map(String::as_str).collect();
                let floor = limit::lines(&self.args.limit_scope(&workload), &names)?;
                comparison.add(WorkloadResults { floor, ..empty(&workload) });
            }
        }
        Ok(())
    }

    /// Executes one run. A failed run is recorded in the report.
    fn run_one(
        &mut self,
        workload: &Workload,
        system: usize,
        durability: Durability,
        comparison: &Comparison,
        measured: &mut WorkloadResults,
    ) -> Result<()> {
        let rate = match &workload.rate {
            Rate::ShareOf { workload, share } => {
                summary::records_per_s(comparison, workload, &self.systems[system].name).map(|full| full * share)
            }
            _ => None,
        };
        let target = self.systems[system].target(durability, rate);
        match self.execute(workload, &target) {
            Ok(report) => {
                eprintln!("{}: {}: {}", workload.name, target.label, summary::one_line(&report));
                measured.runs.push(Round { system: self.systems[system].name.clone(), durability, report });
            }
            Err(error) if self.signals.has_received() => return Err(error),
            Err(error) => {
                eprintln!("{}: {}: {error:#}", workload.name, target.label);
                measured.failures.push(format!("{}: {error:#}", target.label));
            }
        }
        Ok(())
    }
}

fn empty(workload: &Workload) -> WorkloadResults {
    WorkloadResults { workload: workload.clone(), runs: Vec::new(), floor: Vec::new(), failures: Vec::new() }
}

impl CompareArgs {
    /// Measures the floor for as long as the brokers, because burst and sustained rates of memory and disk differ.
    fn limit_scope(&self, workload: &Workload) -> limit::ProbeConfig {
        let dir: PathBuf = self.dir.clone();
        let time = self.floor_seconds.unwrap_or(Duration::from_secs_f64(workload.duration_s.clamp(0.1, 10.0)));
        limit::ProbeConfig { dir, time, bytes: self.floor_bytes, frame: 64 << 10 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_order_rotates() {
        let rounds: Vec<Vec<usize>> = (0..4).map(|round| order(3, round).collect()).collect();
        assert_eq!(rounds, [vec![0, 1, 2], vec![1, 2, 0], vec![2, 0, 1], vec![0, 1, 2]]);
    }

    #[test]
    fn results_are_merged_by_workload() {
        let workload = workload::named("produce-64k").unwrap().remove(0);
        let mut comparison = summary::tests::comparison();
        let before = comparison.workloads[0].runs.len();
        let run = comparison.workloads[0].runs[0].clone();
        comparison.add(WorkloadResults { runs: vec![run], ..empty(&workload) });
        comparison.add(empty(&workload::named("latency-1000").unwrap().remove(0)));
        assert_eq!(comparison.workloads[0].runs.len(), before + 1);
        assert_eq!(comparison.workloads.last().unwrap().workload.name, "latency-1000");
        let json = serde_json::to_string(&comparison).unwrap();
        assert_eq!(serde_json::from_str::<Comparison>(&json).unwrap(), comparison);
    }
}
