//! `goatq-sim`: runs deterministic simulations, each in its own process.

use std::io::IsTerminal;
use std::process::{Command, ExitCode, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;
use clap::{Args, Parser, Subcommand};
use goatq_integration::sim::defect::Defect;
use goatq_integration::sim::world::{Options, Report, run};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

/// CPU time limit per simulation. Most take a second or two, or ten times that in a debug build. A livelocked run is
/// killed and counts as a failure.
const WORLD_SECONDS: u64 = 300;

/// Run whole nodes in a deterministic simulation.
#[derive(Parser)]
#[command(name = "goatq-sim")]
struct Cli {
    #[command(subcommand)]
    command: Task,
    /// Simulate operator mistakes (wiped, swapped or restored disks, changed settings) instead of machine faults.
    #[arg(long, global = true)]
    operator: bool,
}

#[derive(Subcommand)]
enum Task {
    /// Run many seeds and print how to replay each failure.
    Run(Many),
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
    /// Run simulations with a deliberate defect until one detects it.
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
    Meta(Many),
}

#[derive(Args)]
struct Many {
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
    let Cli { command, operator } = Cli::parse();
    let (once, twice) = (|seed| once(seed, operator), |seed| twice(seed, operator));
    let good = match command {
        Task::Replay { seed, loud, defect } => return Ok(replay(seed, operator, Options { loud, defect })),
        Task::Hunt { defect, within, first } => hunt(defect, first, within)?,
        Task::Run(Many { seeds, first, jobs }) => many(first, seeds, jobs, Patience::ToTheEnd, once)?,
        Task::Soak { first, jobs } => many(first, u64::MAX - first, jobs, Patience::None, once)?,
        Task::Meta(Many { seeds, first, jobs }) => many(first, seeds, jobs, Patience::ToTheEnd, twice)?,
    };
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs one simulation in this process. All randomness derives from the seed.
fn replay(seed: u64, operator: bool, options: Options) -> ExitCode {
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_ansi(std::io::stdout().is_terminal())
        .without_time()
        .init();
    let report = if operator { goatq_integration::sim::operator::run(seed, options) } else { run(seed, options) };
    let Report { trace, lasted, faults, acked, violations, lines, .. } = report;
    let verdict = if violations.is_empty() { "good" } else { "BAD" };
    println!("seed {seed}: {verdict}, trace {trace:016x}, {lasted:?}, {faults} faults, {acked} records acknowledged");
    if violations.is_empty() {
        return ExitCode::SUCCESS;
    }
    if !options.loud {
        println!("Last events:");
        lines.iter().for_each(|line| println!("{line}"));
    }
    violations.iter().for_each(|what| println!("VIOLATION {what}"));
    ExitCode::FAILURE
}

/// Runs one simulation in a child process.
fn once(seed: u64, operator: bool) -> anyhow::Result<bool> {
    let output = child(seed, operator, None)?;
    let text = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        print!("{text}");
        return Ok(true);
    }
    print!("{}\n{}", text, String::from_utf8_lossy(&output.stderr));
    let flag = if operator { " --operator" } else { "" };
    println!("seed {seed}: {}. To run it again: goatq-sim replay {seed}{flag}", output.status);
    Ok(false)
}

fn twice(seed: u64, operator: bool) -> anyhow::Result<bool> {
    let (first, second) = (child(seed, operator, None)?, child(seed, operator, None)?);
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

/// Returns whether any simulation detects the defect.
fn hunt(defect: Defect, first: u64, within: u64) -> anyhow::Result<bool> {
    for seed in (first..).zip(0..within).map(|(seed, _)| seed) {
        let output = child(seed, defect.needs_operator(), Some(defect))?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stdout);
            let shown = text
                .lines()
                .find(|line| line.starts_with("VIOLATION"))
                .unwrap_or("failed without reporting a violation");
            println!("{}: found with seed {seed}: {shown}", defect.name());
            return Ok(true);
        }
    }
    println!("{}: not found in {within} simulations", defect.name());
    Ok(false)
}

fn child(seed: u64, operator: bool, defect: Option<Defect>) -> anyhow::Result<Output> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("replay").arg(seed.to_string()).args(operator.then_some("--operator"));
    if let Some(defect) = defect {
        command.args(["--defect", defect.name()]);
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let world = command.spawn().context("failed to spawn the simulation process")?;
    let limit = Rlimit { current: Some(WORLD_SECONDS), maximum: Some(WORLD_SECONDS) };
    // Ignore errors: the process may have exited already.
    let _ = prlimit(Pid::from_raw(i32::try_from(world.id())?), Resource::Cpu, limit);
    world.wait_with_output().context("failed to wait for the simulation process")
}

/// Whether to start more simulations after one fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Patience {
    None,
    ToTheEnd,
}

/// Runs seeds in parallel and returns whether all passed.
fn many(
    first: u64,
    seeds: u64,
    jobs: usize,
    patience: Patience,
    work: impl Fn(u64) -> anyhow::Result<bool> + Sync,
) -> anyhow::Result<bool> {
    let (next, bad) = (AtomicU64::new(first), AtomicU64::new(0));
    let each = || -> anyhow::Result<()> {
        while bad.load(Ordering::Relaxed) == 0 || patience == Patience::ToTheEnd {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed - first >= seeds {
                break;
            }
            if !work(seed)? {
                bad.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..jobs).map(|_| scope.spawn(each)).collect();
        each()?;
        others.into_iter().try_for_each(|other| other.join().map_err(|_| anyhow::anyhow!("a worker panicked"))?)
    })?;
    let bad = bad.into_inner();
    println!("{bad} failed");
    Ok(bad == 0)
}
