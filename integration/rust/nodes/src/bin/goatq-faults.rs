//! `goatq-faults`: runs the fault matrix against real processes, each row in its own namespaces.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Output};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Args, Parser, Subcommand};
use goatq_integration::faults::campaign::{self, Outcome, Plan};
use goatq_integration::faults::driver::Load;
use goatq_integration::faults::gaps::{Gaps, StopKind, percentile};
use goatq_integration::faults::lasting::SETTLE_LIMIT;
use goatq_integration::faults::lasting::catalog::{self, LastingFault};
use goatq_integration::faults::lasting::thaw::ThawGuard;
use goatq_integration::faults::rows::{ROWS, find_row};
use goatq_integration::faults::test_node::TestNode;
use goatq_integration::faults::{network, volume};
use goatq_integration::{client_log, node};
use parking_lot::Mutex;

/// How much longer than its fault a run may keep a volume frozen.
const THAW_MARGIN: Duration = Duration::from_secs(300);
/// The exit status if no row has failed, but this machine could not run one.
const SKIPPED: u8 = 77;

/// Inject faults into real broker processes.
#[derive(Parser)]
#[command(name = "goatq-faults")]
struct Cli {
    #[command(subcommand)]
    command: Task,
}

#[derive(Subcommand)]
enum Task {
    /// List the rows of the fault matrix and the lasting faults.
    List,
    /// Run rows and print a table of results.
    Run(RunArgs),
    /// Keep one node half broken, and check the cluster meanwhile.
    Lasting(LastingArgs),
    /// Stop or kill leaders repeatedly and measure the outage seen by librdkafka clients.
    Gaps(GapArgs),
    /// Run one row in this process, which must already be in its own namespaces.
    #[command(hide = true)]
    Inside(RowArgs),
    /// Run one lasting fault in this process.
    #[command(hide = true)]
    LastingInside(LastingArgs),
    /// Run `gaps` in this process.
    #[command(hide = true)]
    GapsInside(GapArgs),
}

#[derive(Args)]
struct RunArgs {
    /// Row numbers to run (default: all).
    #[arg(long, value_delimiter = ',')]
    rows: Vec<u8>,
    /// Values of `log.durability` to test. `default` sets neither that nor a minimum ISR.
    #[arg(long, value_delimiter = ',', default_value = "default,fsync,page-cache", value_parser = durability)]
    durability: Vec<&'static str>,
    /// Number of rows to run in parallel.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    #[command(flatten)]
    how: RowOptions,
}

#[derive(Args)]
struct LastingArgs {
    /// Names of faults, or parts of names such as `disk` (default: all).
    names: Vec<String>,
    /// How long each fault lasts.
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u64).range(SETTLE_LIMIT.as_secs() + 5..))]
    seconds: u64,
    /// Number of faults to run in parallel.
    #[arg(long, default_value_t = 3)]
    jobs: usize,
    /// `log.durability`, or `default`.
    #[arg(long, default_value = "default", value_parser = durability)]
    durability: &'static str,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Directory for node data while a fault runs.
    #[arg(long)]
    folder: Option<PathBuf>,
}

#[derive(Args)]
struct RowArgs {
    row: u8,
    #[arg(value_parser = durability)]
    durability: &'static str,
    #[command(flatten)]
    how: RowOptions,
}

#[derive(Args, Clone)]
struct GapArgs {
    /// Number of leaders to kill.
    #[arg(long, default_value_t = 50)]
    kills: usize,
    /// Number of leaders to shut down cleanly.
    #[arg(long, default_value_t = 50)]
    stops: usize,
    /// `log.durability`, or `default`.
    #[arg(long, default_value = "default", value_parser = durability)]
    durability: &'static str,
    /// File to append measurements to. The summary covers the whole file, so short runs accumulate.
    #[arg(long)]
    book: PathBuf,
    /// Print the consumer's activity during each failover.
    #[arg(long)]
    loud: bool,
    /// Script that starts an Apache Kafka node to test instead of goatq.
    #[arg(long)]
    kafka: Option<PathBuf>,
}

#[derive(Args, Clone)]
struct RowOptions {
    /// Duration of fault injection per row.
    #[arg(long, default_value_t = 120)]
    seconds: u64,
    /// Inject at least this many faults per row, however long they take.
    #[arg(long, default_value_t = 1)]
    rounds: u32,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Script that starts an Apache Kafka node to test instead of goatq.
    #[arg(long)]
    kafka: Option<PathBuf>,
    /// Directory for node data while a row runs.
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Print events as they happen.
    #[arg(long)]
    loud: bool,
}

fn durability(name: &str) -> Result<&'static str, String> {
    let known = ["default", "fsync", "fsync-majority", "page-cache"];
    known.into_iter().find(|known| *known == name).ok_or_else(|| format!("must be one of {}", known.join(", ")))
}

fn main() -> anyhow::Result<ExitCode> {
    let passed = match Cli::parse().command {
        Task::List => {
            for row in ROWS {
                println!("{:>3} {} {}", row.number, row.name, row.expects);
            }
            catalog::all().iter().for_each(|fault| println!("lasting {}", fault.name));
            true
        }
        Task::Run(args) => return run(&args),
        Task::Lasting(args) => run_lasting(&args)?,
        Task::LastingInside(args) => run_lasting_inside(&args)?,
        Task::Gaps(args) => {
            let status = isolated_command()?.arg("gaps-inside").args(std::env::args_os().skip(2)).status()?;
            status.success() && print_summary(&args.book)?
        }
        Task::Inside(args) => return run_row(&args),
        Task::GapsInside(args) => gaps(&args)?,
    };
    Ok(exit_code(passed))
}

fn exit_code(passed: bool) -> ExitCode {
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs one row, and prints its line of the table.
fn run_row(args: &RowArgs) -> anyhow::Result<ExitCode> {
    let row = find_row(args.row).with_context(|| format!("there is no row {}", args.row))?;
    if let Err(error) = (row.prerequisites)() {
        println!("| {} | {} | {} | | | | | skipped: {error:#} |", row.number, row.name, args.durability);
        return Ok(SKIPPED.into());
    }
    let RowOptions { seconds, rounds, seed, kafka, folder, loud } = args.how.clone();
    let plan = Plan {
        durability: args.durability,
        duration: Duration::from_secs(seconds),
        rounds: rounds as usize,
        load: Load::BUSY,
        seed,
        kafka,
        loud,
    };
    let outcome = campaign::run(row, &plan, &folder.context("no folder")?)?;
    outcome.violations.iter().for_each(|violation| println!("VIOLATION {violation}"));
    let Outcome { injections: strikes, acked, gap, resumed, summary, violations } = &outcome;
    let verdict = if violations.is_empty() { "ok" } else { "FAILED" };
    let verdict = if summary.is_empty() { verdict.to_owned() } else { format!("{verdict}: {summary}") };
    println!(
        "| {} | {} | {} | {strikes} | {} + {} | {:.1} | {:.1} | {verdict} |",
        row.number,
        row.name,
        args.durability,
        acked.0,
        acked.1,
        gap.as_secs_f64(),
        resumed.as_secs_f64()
    );
    Ok(exit_code(violations.is_empty()))
}

/// Runs rows, each in a process of its own.
fn run(args: &RunArgs) -> anyhow::Result<ExitCode> {
    if let Err(error) = network::check_prerequisites() {
        println!("skipped: needs root, network namespaces, iptables ({error:#})");
        return Ok(SKIPPED.into());
    }
    let rows: Vec<_> =
        if args.rows.is_empty() { ROWS.iter().map(|row| row.number).collect() } else { args.rows.clone() };
    let mut pending = Vec::new();
    for row in rows {
        match find_row(row).and_then(|row| row.durability) {
            Some(only) if args.how.kafka.is_some() => println!("row {row} skipped: Kafka has no {only}"),
            Some(only) => pending.push((row, only)),
            None => pending.extend(args.durability.iter().map(|kind| (row, *kind))),
        }
    }
    let mut lines = in_parallel(pending, args.jobs, |(row, durability)| {
        let output = spawn_row(row, durability, &args.how)?;
        let line = result_line(&format!("row {row}, {durability}"), &output, args.how.loud);
        let line = line.unwrap_or_else(|| format!("| {row} | ended early | {durability} | | | | | FAILED |"));
        println!("{line}");
        Ok((row, line, output.status.code()))
    })?;
    lines.sort();
    println!(
        "\n| row | fault | durability | injections | acknowledged, ours + librdkafka | longest gap, s | resumed \
         within, s | |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    lines.iter().for_each(|(_, line, _)| println!("{line}"));
    ensure!(!lines.is_empty(), "no rows");
    let mut status = ExitCode::SUCCESS;
    for (.., code) in lines {
        if code == Some(SKIPPED.into()) {
            status = SKIPPED.into();
        } else if code != Some(0) {
            return Ok(ExitCode::FAILURE);
        }
    }
    Ok(status)
}

/// Runs `task` for each item on `jobs` threads, and returns the results in any order.
fn in_parallel<T: Send, R: Send>(
    items: Vec<T>,
    jobs: usize,
    task: impl Fn(T) -> anyhow::Result<R> + Sync,
) -> anyhow::Result<Vec<R>> {
    // Build the binary now instead of in the first worker.
    node::binary()?;
    let pending = Mutex::new(items.into_iter());
    let worker = || std::iter::from_fn(|| pending.lock().next()).map(&task).collect::<anyhow::Result<Vec<R>>>();
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs.max(1)).map(|_| scope.spawn(worker)).collect();
        let mut results = Vec::new();
        for worker in workers {
            results.extend(worker.join().map_err(|_| anyhow::anyhow!("a worker panicked"))??);
        }
        Ok(results)
    })
}

/// Returns a child's line of the table. Prints all its output if it failed or `verbose` is set.
fn result_line(title: &str, output: &Output, verbose: bool) -> Option<String> {
    let text = String::from_utf8_lossy(&output.stdout);
    if verbose || !output.status.success() {
        println!("{title}:\n{text}{}", String::from_utf8_lossy(&output.stderr));
    }
    text.lines().rev().find(|line| line.starts_with("| ")).map(str::to_owned)
}

/// Runs lasting faults, each in a process of its own.
fn run_lasting(args: &LastingArgs) -> anyhow::Result<bool> {
    let faults = catalog::select(&args.names)?;
    for fault in &faults {
        fault.check_prerequisites().with_context(|| format!("this machine cannot inject {}", fault.name))?;
    }
    let passed = in_parallel(faults, args.jobs, |fault| {
        let output = spawn_lasting(&fault, args)?;
        let line = result_line(&fault.name, &output, false);
        println!("{}", line.unwrap_or_else(|| format!("| {} | ended early | | FAILED |", fault.name)));
        Ok(output.status.success())
    })?;
    println!("{} of {} lasting faults passed", passed.iter().filter(|passed| **passed).count(), passed.len());
    Ok(passed.iter().all(|passed| *passed))
}

fn spawn_lasting(fault: &LastingFault, args: &LastingArgs) -> anyhow::Result<Output> {
    let parent = args.folder.clone().unwrap_or_else(std::env::temp_dir);
    let folder = tempfile::Builder::new().prefix("goatq-faults-").tempdir_in(parent)?;
    let (images, deadline) = (volume::folder_of_run(folder.path())?, Duration::from_secs(args.seconds) + THAW_MARGIN);
    let _guard = fault.freezes().then(|| ThawGuard::start(&images, deadline)).transpose()?;
    let mut command = isolated_command()?;
    command.args(["lasting-inside", &fault.name, "--durability", args.durability]);
    command.args(["--seconds", &args.seconds.to_string(), "--seed", &args.seed.to_string()]);
    if let Some(logs) = client_log::output_dir() {
        std::fs::create_dir_all(logs.join(&fault.name))?;
        command.env("GOATQ_DIARIES", logs.join(&fault.name));
    }
    Ok(command.arg("--folder").arg(folder.path()).output()?)
}

/// Runs one lasting fault, and prints its line of the table.
fn run_lasting_inside(args: &LastingArgs) -> anyhow::Result<bool> {
    let [fault] = &catalog::select(&args.names)?[..] else { anyhow::bail!("name one fault") };
    let (durability, duration, seed) = (args.durability, Duration::from_secs(args.seconds), args.seed);
    let plan = Plan { durability, duration, rounds: 1, load: Load::LIGHT, seed, kafka: None, loud: false };
    let Outcome { acked, summary, violations, .. } = fault.run(&plan, args.folder.as_deref().context("no folder")?)?;
    violations.iter().for_each(|violation| println!("VIOLATION {}: {violation}", fault.name));
    let verdict = if violations.is_empty() { "ok" } else { "FAILED" };
    println!("| {} | {summary} | {} + {} records | {verdict} |", fault.name, acked.0, acked.1);
    Ok(violations.is_empty())
}

/// Stops or kills leaders and appends the outages seen by clients to the results file.
fn gaps(args: &GapArgs) -> anyhow::Result<bool> {
    let duration = Duration::ZERO;
    let plan = Plan {
        durability: args.durability,
        duration,
        rounds: 0,
        load: Load::BUSY,
        seed: 1,
        kafka: args.kafka.clone(),
        loud: true,
    };
    let folder = tempfile::Builder::new().prefix("goatq-gaps-").tempdir()?;
    let (_network, mut sites) = campaign::build_cluster(network::Kind::Loopback, false, &plan, folder.path())?;
    sites.iter_mut().try_for_each(TestNode::spawn)?;
    sites.iter_mut().try_for_each(|site| site.wait_listening(Duration::from_secs(60)))?;
    let mut gaps = Gaps::start(&sites, args.loud)?;
    let mut results = OpenOptions::new().create(true).append(true).open(&args.book)?;
    let name = if args.kafka.is_some() { "kafka".to_owned() } else { format!("goatq,{}", args.durability) };
    for (how, word, count) in [(StopKind::Stop, "stop", args.stops), (StopKind::Kill, "kill", args.kills)] {
        for _ in 0..count {
            let gap = gaps.fail_over(&mut sites, how)?;
            let line = format!("{name} {word} {:.1} {:.1}", millis(gap.producer), millis(gap.consumer));
            let role = if gap.controller { "; the old one was the active controller" } else { "" };
            println!("{line} (new leader after {:.1} ms{role})", millis(gap.elected));
            writeln!(results, "{line}")?;
        }
    }
    Ok(true)
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

/// Prints a summary table of a results file.
fn print_summary(results: &Path) -> anyhow::Result<bool> {
    let mut found: BTreeMap<(String, String), [Vec<Duration>; 2]> = BTreeMap::new();
    for line in std::fs::read_to_string(results)?.lines() {
        let [name, how, producer, consumer] = line.split(' ').collect::<Vec<_>>()[..] else { continue };
        let times = found.entry((how.to_owned(), name.to_owned())).or_default();
        for (times, text) in times.iter_mut().zip([producer, consumer]) {
            times.push(Duration::from_secs_f64(text.parse::<f64>()? / 1_000.0));
        }
    }
    println!(
        "\n| leader | samples | producer: median, p99, max (ms) | consumer: median, p99, max (ms) \
         |\n|---|---|---|---|"
    );
    for ((how, name), mut times) in found {
        let count = times[0].len();
        let figures =
            times.each_mut().map(|times| [50, 99, 100].map(|part| format!("{:.0}", millis(percentile(times, part)))));
        println!("| {name}, {how} | {count} | {} | {} |", figures[0].join(", "), figures[1].join(", "));
    }
    Ok(true)
}

/// Builds a command that reruns this program in new namespaces, so that everything it creates is cleaned up however it
/// exits.
fn isolated_command() -> anyhow::Result<Command> {
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"]);
    command.arg(std::env::current_exe()?).env("GOATQ", node::binary()?);
    Ok(command)
}

fn spawn_row(row: u8, durability: &str, how: &RowOptions) -> anyhow::Result<Output> {
    let parent = how.folder.clone().unwrap_or_else(std::env::temp_dir);
    let folder = tempfile::Builder::new().prefix("goatq-faults-").tempdir_in(parent)?;
    let deadline = Duration::from_secs(how.seconds) + THAW_MARGIN * how.rounds.max(1);
    let _guard = ThawGuard::start(&volume::folder_of_run(folder.path())?, deadline)?;
    let mut command = isolated_command()?;
    command.args(["inside", &row.to_string(), durability, "--rounds", &how.rounds.to_string()]);
    command.args(["--seconds", &how.seconds.to_string(), "--seed", &how.seed.to_string()]);
    command.args(how.loud.then_some("--loud"));
    if let Some(script) = &how.kafka {
        command.arg("--kafka").arg(script);
    }
    Ok(command.arg("--folder").arg(folder.path()).output()?)
}
