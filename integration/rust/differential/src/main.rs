//! The command line of the differential test.

use std::process::ExitCode;

use clap::Parser;
use goatq_differential::{Options, run};

fn main() -> anyhow::Result<ExitCode> {
    Ok(if run(&Options::parse())? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
