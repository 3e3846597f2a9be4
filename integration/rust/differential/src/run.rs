//! A run: starts the servers, executes sequences on several threads and prints the report.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};
use parking_lot::Mutex;

use crate::connection::Server;
use crate::intended::{self, Intended};
use crate::launch::Launcher;
use crate::report::{Report, missing_versions};
use crate::scenarios::{self, Scenario};
use crate::sequence::{Diverged, Sequence};

/// Sequences that may fail, for example because a server died, before the run gives up.
const MAX_FAILURES: u32 = 20;
/// A shorter run goes on up to this many requests while an advertised version has not been sent.
const COVERAGE_REQUESTS: u64 = 50_000;

/// Sends the same seeded request sequences to goatQ and Apache Kafka, and fails on any difference that
/// docs/reference/kafka-differences.md does not list.
#[derive(Debug, clap::Parser)]
pub struct Options {
    /// The goatQ binary to start, or the IP:PORT of a node that --keep left running.
    #[arg(long, default_value = "target/release/goatq")]
    goatq: String,
    /// The IP:PORT of a Kafka that --keep left running. By default Kafka is installed and started.
    #[arg(long)]
    kafka: Option<SocketAddr>,
    /// Compare at least this many requests. Setup, polling and retries do not count.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    requests: u64,
    /// Selects the sequences.
    #[arg(long, default_value_t = 0)]
    seed: u32,
    /// Run only the scenarios whose names start with one of these, and skip the check that every version was sent.
    #[arg(long, value_delimiter = ',')]
    scenario: Vec<String>,
    /// Run one sequence of --scenario and print every request and response.
    #[arg(long, requires = "scenario", value_name = "SEQUENCE")]
    replay: Option<u64>,
    /// Sequences that run at the same time.
    #[arg(long, default_value = "8")]
    jobs: NonZeroUsize,
    /// Leave the servers running.
    #[arg(long)]
    keep: bool,
}

/// What the sequences of a run share.
pub(crate) struct Run {
    pub(crate) servers: [Server; 2],
    pub(crate) intended: Vec<Intended>,
    pub(crate) report: Mutex<Report>,
    pub(crate) is_replay: bool,
    /// Starts at a random value, so that several runs can use one server.
    next_namespace: AtomicU32,
    failures: AtomicU32,
}

/// Runs the test and prints its report. Returns whether it passed.
pub fn run(options: &Options) -> Result<bool> {
    let scenarios = select(options)?;
    let intended = Intended::parse_all(&std::fs::read_to_string(intended::PATH).context(intended::PATH)?)?;
    let mut directory =
        tempfile::Builder::new().prefix("goatq-differential-").disable_cleanup(options.keep).tempdir()?;
    let mut launcher = Launcher::new(directory.path(), options.keep);
    let goatq = match options.goatq.parse() {
        Ok(address) => Server::attach("goatQ", address)?,
        Err(_) => launcher.goatq(&PathBuf::from(&options.goatq))?,
    };
    let kafka = options.kafka.map_or_else(|| launcher.kafka(), |address| Server::attach("Kafka", address))?;
    let run = Run {
        servers: [kafka, goatq],
        intended,
        report: Mutex::default(),
        is_replay: options.replay.is_some(),
        next_namespace: AtomicU32::new(RandomState::new().hash_one(()) as u32),
        failures: AtomicU32::new(0),
    };
    let setup = run.sequence("setup", 0);
    setup.pin_scram_mechanisms()?;
    setup.start_coordinators()?;
    let start = Instant::now();
    match options.replay {
        Some(seed) => run.execute(scenarios[0], seed),
        None => run.execute_all(&scenarios, options),
    }
    let passed = run.print_report(options, start);
    if !passed || options.keep {
        directory.disable_cleanup(true);
        println!("server logs and data: {}", directory.path().display());
    }
    Ok(passed)
}

fn select(options: &Options) -> Result<Vec<Scenario>> {
    let all = scenarios::all();
    let matches = |name: &str, filter: &str| name == filter || (options.replay.is_none() && name.starts_with(filter));
    let names: Vec<_> = all.iter().map(|(name, _)| *name).collect();
    for filter in &options.scenario {
        ensure!(names.iter().any(|name| matches(name, filter)), "no scenario {filter}; use {}", names.join(", "));
    }
    let is_selected = |name| options.scenario.is_empty() || options.scenario.iter().any(|filter| matches(name, filter));
    Ok(all.into_iter().filter(|(name, _)| is_selected(name)).collect())
}

impl Run {
    fn sequence(&self, scenario: &'static str, seed: u64) -> Sequence<'_> {
        Sequence::new(self, scenario, seed, self.next_namespace.fetch_add(1, Relaxed))
    }

    fn execute_all(&self, scenarios: &[Scenario], options: &Options) {
        let next = AtomicU32::new(0);
        std::thread::scope(|scope| {
            for _ in 0..options.jobs.get() {
                scope.spawn(|| {
                    while !self.is_finished(options) {
                        let index = next.fetch_add(1, Relaxed);
                        let seed = u64::from(options.seed) << 32 | u64::from(index);
                        self.execute(scenarios[index as usize % scenarios.len()], seed);
                    }
                });
            }
        });
    }

    fn is_finished(&self, options: &Options) -> bool {
        let is_covered = self.never_sent(options).is_empty();
        let report = self.report.lock();
        let is_decided = is_covered || report.findings() > 0 || report.requests() >= COVERAGE_REQUESTS;
        (report.requests() >= options.requests && is_decided) || self.failures.load(Relaxed) >= MAX_FAILURES
    }

    fn never_sent(&self, options: &Options) -> Vec<String> {
        if !options.scenario.is_empty() {
            return Vec::new();
        }
        let ([kafka, goatq], report) = (&self.servers, self.report.lock());
        [report.never_sent(&goatq.advertised), report.never_denied(&kafka.advertised)].concat()
    }

    /// Lists the API versions that Kafka advertises and goatQ does not. No intended difference excuses them.
    fn not_served(&self) -> Vec<String> {
        let [kafka, goatq] = &self.servers;
        missing_versions(&kafka.advertised, |api, version| {
            goatq.advertised.get(api).is_some_and(|served| served.contains(version))
        })
    }

    fn execute(&self, (name, scenario): Scenario, seed: u64) {
        let (sequence, start) = (self.sequence(name, seed), Instant::now());
        let outcome = catch_unwind(AssertUnwindSafe(|| scenario(&sequence))).unwrap_or_else(|_| Err(anyhow!("panic")));
        let cleanup = sequence.clean_up();
        self.report.lock().count_sequence(name, outcome.is_err(), start.elapsed());
        if let Some(error) = outcome.err().filter(|error| !error.is::<Diverged>()).or(cleanup.err()) {
            self.failures.fetch_add(1, Relaxed);
            sequence.record_failure(&error);
        }
    }

    /// Returns whether the run passed.
    fn print_report(&self, options: &Options, start: Instant) -> bool {
        let never_sent = self.never_sent(options);
        let report = self.report.lock();
        report.print_totals();
        let program = std::env::args().next().unwrap_or_default();
        let kafka = options.kafka.map(|address| format!(" --kafka {address}")).unwrap_or_default();
        report.print_findings(&format!("{program} --goatq {}{kafka}", options.goatq));
        if !never_sent.is_empty() {
            println!("\n== advertised by goatQ but never sent: {}", never_sent.join(", "));
        }
        let not_served = self.not_served();
        if !not_served.is_empty() {
            println!("\n== advertised by Kafka but not by goatQ: {}", not_served.join(", "));
        }
        let unmatched: Vec<_> =
            self.intended.iter().map(|row| row.line).filter(|line| !report.matched_rows.contains(line)).collect();
        if options.scenario.is_empty() && !unmatched.is_empty() {
            println!("\nnote: the differences on lines {unmatched:?} of kafka-differences.md did not occur");
        }
        let passed = report.findings() == 0 && never_sent.is_empty() && not_served.is_empty();
        println!(
            "\n{}: {} requests in {:.0?}; {} unlisted differences or failures, {} intended differences",
            if passed { "PASSED" } else { "FAILED" },
            report.requests(),
            start.elapsed(),
            report.findings(),
            report.matched_rows.len(),
        );
        passed
    }
}
