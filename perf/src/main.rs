//! `goatq-perf`: load generation and measurement against any Kafka broker.

#[macro_use]
mod output;

mod args;
mod clock;
mod cluster;
mod compare;
mod consume;
mod end_to_end;
mod fail_over;
mod fetch;
mod group;
mod limit;
mod open_loop;
mod payload;
mod process;
mod produce;
mod queue;
mod rebalance;
mod report;
mod run;
mod security;
mod signals;
mod spread;
mod start;
mod stats;
mod table;
mod text_file;
mod topic;
mod wire;
mod workload;

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;

use crate::args::{Cli, Command};

fn main() -> ExitCode {
    match run(&Cli::parse()).and_then(|()| output::check()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("goatq-perf: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: &Cli) -> Result<()> {
    if let Some(path) = &cli.command_config {
        security::configure(path)?;
    }
    match &cli.command {
        Command::Produce(args) => report::emit(&block_on(produce::run(args))?, &args.run),
        Command::Consume(args) => report::emit(&block_on(consume::run(args))?, &args.run),
        Command::EndToEnd(args) => report::emit(&block_on(end_to_end::run(args))?, &args.run),
        Command::Queue(args) => report::emit(&block_on(queue::run(args))?, &args.run),
        Command::Rebalance(args) => block_on(rebalance::run(args)),
        Command::FailOver(args) => block_on(fail_over::run(args)),
        Command::Start(args) => block_on(start::run(args)),
        Command::Limit(args) => limit::run(args),
        Command::Compare(args) => compare::run(args),
        Command::Topic(args) => block_on(topic::run(args)),
        Command::Table(args) => table::run(args),
    }
}

/// Runs `work` on a single thread, because the load generator shares the machine with the broker.
fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("runtime")?.block_on(work)
}
