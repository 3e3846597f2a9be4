//! `goatq-sim`: runs deterministic simulations, each in its own process.

use std::io::IsTerminal;
use std::process::{Command, ExitCode, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Parser, Subcommand, ValueEnum};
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
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

/// CPU time limit per simulation. Most take a second or two, or ten times that in a debug build. A livelocked run is
/// killed and counts as a failure.
const CPU_LIMIT_SECONDS: u64 = 300;
/// The same for a deadlocked run, which takes no CPU time.
const TIME_LIMIT: Duration = Duration::from_secs(3 * CPU_LIMIT_SECONDS);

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
}

/// The kind of simulation.
#[derive(Clone, Copy)]
enum Mode {
    Faults,
    Operator,
    Mirror,
    Tiered,
    Queue,
    Backup,
    Lasting,
    Combined,
    Majority,
    Scarce,
    Busy,
    Damage,
    DamageTable,
    Files,
    Scripted,
    Scenario(Scenario),
}

impl Mode {
    /// Returns the mode in which a defect shows.
    fn to_find(defect: Defect) -> Self {
        match defect.planted() {
            _ if defect.needs_operator() => Self::Operator,
            Some(planted) if planted.forgets_queue_locks() => Self::Queue,
            Some(planted) if planted.omits_deleted_records() || planted.hides_lagging_followers() => Self::Scripted,
            Some(planted) if planted.acknowledges_alone() => Self::Scenario(Scenario::ShortCuts),
            Some(planted) if planted.cleans_up_foreign_objects() => Self::Combined,
            Some(planted) if planted.shares_follower_budget() => Self::Scarce,
            Some(planted) if planted.skips_missing_head() => Self::Damage,
            Some(planted) if planted.cuts_overlapping_segments() => Self::Files,
            _ if matches!(defect.name(), "isr-without-epoch" | "ack-before-sync") => Self::Scripted,
            _ if defect.needs_majority() => Self::Scripted,
            _ if defect.needs_racing_reads() => Self::Combined,
            _ if defect.needs_overload() => Self::Busy,
            _ if defect.needs_tiering() => Self::Tiered,
            _ if defect.needs_lasting_fault() => Self::Lasting,
            _ => Self::Faults,
        }
    }

    /// Returns the argument that selects this mode.
    fn argument(self) -> Option<String> {
        match self {
            Self::Scenario(scenario) => scenario.to_possible_value().map(|it| format!("--scenario={}", it.get_name())),
            _ => self.flag().map(str::to_owned),
        }
    }

    fn flag(self) -> Option<&'static str> {
        match self {
            Self::Faults | Self::Scenario(_) => None,
            Self::Operator => Some("--operator"),
            Self::Mirror => Some("--mirror"),
            Self::Tiered => Some("--tiered"),
            Self::Queue => Some("--queue"),
            Self::Backup => Some("--backup"),
            Self::Lasting => Some("--lasting"),
            Self::Combined => Some("--combined"),
            Self::Majority => Some("--majority"),
            Self::Scarce => Some("--scarce"),
            Self::Busy => Some("--busy"),
            Self::Damage => Some("--damage"),
            Self::DamageTable => Some("--damage-table"),
            Self::Files => Some("--files"),
            Self::Scripted => Some("--scripted"),
        }
    }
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
    let run_once = |seed| run_once(seed, mode, &totals);
    let run_twice = |seed| run_twice(seed, mode);
    let has_totals = matches!(command, Task::Run(_) | Task::Soak { .. });
    let passed = match command {
        Task::Replay { seed, loud, defect } => return Ok(replay(seed, mode, Options { loud, defect })),
        Task::Hunt { defect, within, first } => hunt(defect, first, within)?,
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
fn run_once(seed: u64, mode: Mode, totals: &Mutex<Totals>) -> anyhow::Result<bool> {
    let output = child(seed, mode, None)?;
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
    let flag = mode.argument().unwrap_or_default();
    println!("seed {seed}: {}. To run it again: goatq-sim replay {seed} {flag}", output.status);
    Ok(false)
}

fn run_twice(seed: u64, mode: Mode) -> anyhow::Result<bool> {
    let (first, second) = (child(seed, mode, None)?, child(seed, mode, None)?);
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
fn hunt(defect: Defect, first: u64, within: u64) -> anyhow::Result<bool> {
    for seed in (first..).zip(0..within).map(|(seed, _)| seed) {
        let mode = Mode::to_find(defect);
        let output = child(seed, mode, Some(defect))?;
        if let Some(violation) = expected_violation(defect, &output) {
            println!("{}: found with seed {seed}: {violation}\nWithout the defect:", defect.name());
            return run_once(seed, mode, &Mutex::default());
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

#[expect(clippy::disallowed_methods, reason = "the thread watches a simulation from outside")]
fn child(seed: u64, mode: Mode, defect: Option<Defect>) -> anyhow::Result<Output> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("replay").arg(seed.to_string()).args(mode.argument());
    if let Some(defect) = defect {
        command.args(["--defect", defect.name()]);
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let process = command.spawn().context("failed to spawn the simulation process")?;
    let limit = Rlimit { current: Some(CPU_LIMIT_SECONDS), maximum: Some(CPU_LIMIT_SECONDS) };
    let pid = Pid::from_child(&process);
    // Ignore errors: the process may have exited already.
    let _ = prlimit(Some(pid), Resource::Cpu, limit);
    let (_running, ended) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        if exceeds_time_limit(&ended) {
            eprintln!("seed {seed} has not ended after {TIME_LIMIT:?}");
            let _ = kill_process(pid, Signal::KILL);
        }
    });
    process.wait_with_output().context("failed to wait for the simulation process")
}

/// Waits until the sender is dropped or the limit has passed. It counts sleeps, because the simulator replaces this
/// program's clock with one that stands still. A wait with a deadline would spin and never end.
#[expect(clippy::disallowed_methods, reason = "waits outside the simulation")]
fn exceeds_time_limit(ended: &Receiver<()>) -> bool {
    (0..TIME_LIMIT.as_secs()).all(|_| {
        std::thread::sleep(Duration::from_secs(1));
        ended.try_recv() == Err(TryRecvError::Empty)
    })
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
