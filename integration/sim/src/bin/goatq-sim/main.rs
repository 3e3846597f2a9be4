//! `goatq-sim`: runs deterministic simulations, each in its own process.

mod child;
mod mode;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::{Args, Parser, Subcommand};
use goatq_sim::cases::Cases;
use goatq_sim::defect::Defect;
use goatq_sim::hunt::expected_violation;
use goatq_sim::incidents::{Opening, run_incidents};
use goatq_sim::invariants::coordinator_loads;
use goatq_sim::lasting::log_lines;
use goatq_sim::operator::{run_files, run_script};
use goatq_sim::overlaps::Overlaps;
use goatq_sim::scenario::Scenario;
use goatq_sim::simulation::{
    Options, Report, run, run_backup, run_busy, run_combined, run_damage, run_damage_table, run_lasting, run_majority,
    run_mirror, run_queue, run_scarce, run_tiered,
};
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::child::{Child, was_killed};
use crate::mode::Mode;

/// Run whole nodes in a deterministic simulation.
#[derive(Parser)]
#[command(name = "goatq-sim")]
struct Cli {
    #[command(subcommand)]
    command: Task,
    /// Simulate operator mistakes (wiped, swapped or restored disks, changed settings, unlike new brokers).
    #[arg(long, global = true)]
    operator: bool,
    /// Add a second cluster that mirrors the first and is promoted.
    #[arg(long, global = true)]
    mirror: bool,
    /// Use tiered storage on a faulty object store.
    #[arg(long, global = true)]
    tiered: bool,
    /// Run the clients of a work queue instead of the usual ones.
    #[arg(long, global = true)]
    queue: bool,
    /// Back up and restore tiered topics during the faults.
    #[arg(long, global = true)]
    backup: bool,
    /// Keep a fault in place, at default timeouts, and check the cluster while it lasts.
    #[arg(long, global = true)]
    lasting: bool,
    /// Draw any combination of tiering, backups, a mirror, undelete, queues and operator mistakes.
    #[arg(long, global = true)]
    combined: bool,
    /// Add fsync-majority, a slow disk and power failures of all nodes to plain and combined runs.
    #[arg(long, global = true)]
    majority: bool,
    /// Give the nodes tiny memory budgets, and add clients that use them up.
    #[arg(long, global = true)]
    scarce: bool,
    /// Give the disks and links a bandwidth, and add producers that fill it.
    #[arg(long, global = true)]
    busy: bool,
    /// Also damage files, leaving one good copy of each record, and give all nodes one fault at once.
    #[arg(long, global = true)]
    damage: bool,
    /// Apply each kind of damage to each kind of file. Ten consecutive seeds cover the table.
    #[arg(long, global = true)]
    damage_table: bool,
    /// Copy live directories, put back stale files and older snapshots, and lose the encryption key.
    #[arg(long, global = true)]
    files: bool,
    /// Run the scripts for cases that random faults reach too rarely. The seed selects the script.
    #[arg(long, global = true)]
    scripted: bool,
    /// Run this script at default timeouts. The seed varies its timing.
    #[arg(long, global = true)]
    scenario: Option<Scenario>,
    /// Fail a seed after this much CPU time, or three times as much real time. `replay` has no limit.
    // Most seeds take a second or two, or ten times that in a debug build.
    #[arg(long, global = true, value_name = "SECONDS", default_value_t = 300)]
    time_limit: u64,
}

#[derive(Subcommand)]
enum Task {
    /// Run many seeds and print how to replay each failure.
    Run(SeedArgs),
    /// Run one seed in this process.
    Replay {
        /// The seed.
        seed: u64,
        /// Print every event.
        #[arg(long)]
        loud: bool,
        /// Deliberate defect to enable.
        #[arg(long, value_parser = Defect::named)]
        defect: Option<Defect>,
    },
    /// Run simulations with a deliberate defect until one reports the expected violation. That seed must pass without it.
    Hunt {
        /// The defect.
        #[arg(value_parser = Defect::named)]
        defect: Defect,
        /// Maximum number of seeds to try.
        #[arg(long, default_value_t = 200)]
        within: u64,
        /// The first seed.
        #[arg(long, default_value_t = 1)]
        first: u64,
    },
    /// Run consecutive seeds until one fails.
    Soak {
        /// The first seed.
        #[arg(long, default_value_t = 1)]
        first: u64,
        /// Number of simulations to run in parallel.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
    },
    /// Check determinism: run each seed twice and require identical events.
    Meta(SeedArgs),
}

#[derive(Args)]
struct SeedArgs {
    /// Number of seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Number of simulations to run in parallel.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
}

fn main() -> anyhow::Result<ExitCode> {
    let Cli {
        command,
        operator,
        mirror,
        tiered,
        queue,
        backup,
        lasting,
        combined,
        majority,
        scarce,
        busy,
        damage,
        damage_table,
        files,
        scripted,
        scenario,
        time_limit,
    } = Cli::parse();
    let modes = [
        (operator, Mode::Operator),
        (mirror, Mode::Mirror),
        (tiered, Mode::Tiered),
        (queue, Mode::Queue),
        (backup, Mode::Backup),
        (lasting, Mode::Lasting),
        (combined, Mode::Combined),
        (majority, Mode::Majority),
        (scarce, Mode::Scarce),
        (busy, Mode::Busy),
        (damage, Mode::Damage),
        (damage_table, Mode::DamageTable),
        (files, Mode::Files),
        (scripted, Mode::Scripted),
    ];
    let flagged = modes.into_iter().filter_map(|(is_set, mode)| is_set.then_some(mode));
    let mut chosen = flagged.chain(scenario.map(Mode::Scenario));
    let mode = chosen.next().unwrap_or(Mode::Faults);
    anyhow::ensure!(chosen.next().is_none(), "give at most one kind of simulation");
    let totals = Mutex::default();
    let child = Child { mode, cpu_limit_seconds: time_limit };
    let run_once = |seed| run_once(seed, child, &totals);
    let run_twice = |seed| run_twice(seed, child);
    let has_totals = matches!(command, Task::Run(_) | Task::Soak { .. });
    let passed = match command {
        Task::Replay { seed, loud, defect } => return Ok(replay(seed, mode, Options { loud, defect })),
        Task::Hunt { defect, within, first } => {
            hunt(defect, Child { mode: Mode::to_find(defect), ..child }, first, within)?
        }
        Task::Run(SeedArgs { seeds, first, jobs }) => run_seeds(first, seeds, jobs, OnFailure::Continue, run_once)?,
        Task::Soak { first, jobs } => run_seeds(first, u64::MAX - first, jobs, OnFailure::Stop, run_once)?,
        Task::Meta(SeedArgs { seeds, first, jobs }) => run_seeds(first, seeds, jobs, OnFailure::Continue, run_twice)?,
    };
    if has_totals && combined {
        println!("In all runs, {}", totals.lock().overlaps);
    } else if has_totals && majority {
        println!("In all runs, {}", totals.lock().cases);
    }
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs one simulation in this process. All randomness derives from the seed.
fn replay(seed: u64, mode: Mode, options: Options) -> ExitCode {
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    goatq_sim::delays::init();
    let printed = tracing_subscriber::fmt::layer().with_ansi(std::io::stdout().is_terminal()).without_time();
    tracing_subscriber::registry()
        .with(printed.with_filter(EnvFilter::from_default_env()))
        .with(matches!(mode, Mode::Lasting | Mode::Scripted | Mode::Scenario(_)).then(log_lines::layer))
        .with(matches!(mode, Mode::Combined | Mode::Majority).then(coordinator_loads::layer))
        .init();
    let mut scenario = None;
    let mut described = |(report, line): (Report, String)| {
        scenario = Some(line);
        report
    };
    let report = match mode {
        Mode::Faults => run(seed, options),
        Mode::Operator if seed % 2 == 1 => described(run_incidents(seed, Opening::Operator, options)),
        Mode::Operator => goatq_sim::operator::run(seed, options),
        Mode::Mirror => run_mirror(seed, options),
        Mode::Tiered => run_tiered(seed, options),
        Mode::Queue => run_queue(seed, options),
        Mode::Backup => run_backup(seed, options),
        Mode::Lasting if seed % 2 == 1 => described(run_incidents(seed, Opening::Fault, options)),
        Mode::Lasting => described(run_lasting(seed, options)),
        Mode::Combined => described(run_combined(seed, options)),
        Mode::Majority => described(run_majority(seed, options)),
        Mode::Scarce => described(run_scarce(seed, options)),
        Mode::Busy => described(run_busy(seed, options)),
        Mode::Damage => described(run_damage(seed, options)),
        Mode::DamageTable => run_damage_table(seed, options),
        Mode::Files => described(run_files(seed, options)),
        Mode::Scripted => described(run_script(seed, options)),
        Mode::Scenario(named) => described(named.run(seed, options)),
    };
    let Report { trace, elapsed: lasted, faults, acked, overlaps, route_changes, cases, violations, lines, .. } =
        report;
    let verdict = if violations.is_empty() { "good" } else { "BAD" };
    println!("seed {seed}: {verdict}, trace {trace:016x}, {lasted:?}, {faults} faults, {acked} records acknowledged");
    overlaps.iter().for_each(|overlaps| println!("  {overlaps}"));
    route_changes.iter().for_each(|count| println!("  route changes: {count}"));
    cases.iter().for_each(|cases| println!("  {cases}"));
    if !violations.is_empty() && !options.loud {
        println!("Last events:");
        lines.iter().for_each(|line| println!("{line}"));
    }
    scenario.iter().for_each(|line| println!("SCENARIO seed {seed}: {line}"));
    violations.iter().for_each(|violation| println!("VIOLATION {violation}"));
    if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The counts of all runs so far.
#[derive(Default)]
struct Totals {
    overlaps: Overlaps,
    cases: Cases,
}

/// Runs one simulation in a child process, and adds its counts to `totals`.
fn run_once(seed: u64, child: Child, totals: &Mutex<Totals>) -> anyhow::Result<bool> {
    let output = child.run(seed, None)?;
    let text = String::from_utf8_lossy(&output.stdout);
    for line in text.lines() {
        let mut totals = totals.lock();
        totals.overlaps.add_line(line);
        totals.cases.add_line(line);
    }
    if output.status.success() {
        print!("{text}");
        return Ok(true);
    }
    print!("{}\n{}", text, String::from_utf8_lossy(&output.stderr));
    child.print_failure(seed, None, &output);
    Ok(false)
}

fn run_twice(seed: u64, child: Child) -> anyhow::Result<bool> {
    let first = child.run(seed, None)?;
    let second = if was_killed(&first) { first.clone() } else { child.run(seed, None)? };
    if was_killed(&second) {
        child.print_failure(seed, None, &second);
        return Ok(false);
    }
    let same = first == second;
    let line = String::from_utf8_lossy(&first.stdout);
    print!(
        "{}: {}",
        if same { "deterministic" } else { "NOT DETERMINISTIC" },
        line.lines().next().unwrap_or("no output")
    );
    println!();
    Ok(same)
}

/// Returns whether a seed reports the expected violation with the defect, and passes without it.
fn hunt(defect: Defect, child: Child, first: u64, within: u64) -> anyhow::Result<bool> {
    for seed in (first..).zip(0..within).map(|(seed, _)| seed) {
        let output = child.run(seed, Some(defect))?;
        if was_killed(&output) {
            child.print_failure(seed, Some(defect), &output);
            return Ok(false);
        }
        if let Some(violation) = expected_violation(defect, &output) {
            println!("{}: found with seed {seed}: {violation}\nWithout the defect:", defect.name());
            return run_once(seed, child, &Mutex::default());
        }
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stdout);
            let errors = String::from_utf8_lossy(&output.stderr);
            let reason = text.lines().find(|line| line.starts_with("VIOLATION")).unwrap_or(&errors);
            println!("{}: seed {seed} fails for another reason ({}): {reason}", defect.name(), output.status);
        }
    }
    println!("{}: not found in {within} simulations", defect.name());
    Ok(false)
}

/// Whether to start more simulations after one fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnFailure {
    Stop,
    Continue,
}

/// Runs seeds in parallel and returns whether all passed.
fn run_seeds(
    first: u64,
    seeds: u64,
    jobs: usize,
    on_failure: OnFailure,
    work: impl Fn(u64) -> anyhow::Result<bool> + Sync,
) -> anyhow::Result<bool> {
    let (next, failures) = (AtomicU64::new(first), AtomicU64::new(0));
    let worker = || -> anyhow::Result<()> {
        while failures.load(Ordering::Relaxed) == 0 || on_failure == OnFailure::Continue {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed - first >= seeds {
                break;
            }
            if !work(seed)? {
                failures.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..jobs).map(|_| scope.spawn(worker)).collect();
        worker()?;
        others.into_iter().try_for_each(|other| other.join().map_err(|_| anyhow::anyhow!("a worker panicked"))?)
    })?;
    let failures = failures.into_inner();
    println!("{failures} failed");
    Ok(failures == 0)
}
