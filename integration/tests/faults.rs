//! Fault injection on real processes: a few rows of the fault matrix, for a few seconds each, and three lasting faults.
//!
//! `goatq-faults run` runs all rows for two minutes each. GOATQ_ROWS selects the rows (default 1,3,4,7) and
//! GOATQ_FAULTS sets the seconds per row (default 6). Needs root, network namespaces and iptables. Without them the
//! test reports that it was skipped, or fails if GOATQ_FAULTS is set.

#![allow(clippy::disallowed_methods, reason = "starts the program")]

use std::process::{Command, ExitCode};

use goatq_integration::faults::network;
use goatq_integration::node;

/// They run at the same time and need no loop device.
const LASTING: [&str; 3] = ["controller-in-drop-active", "broker-in-reject-other", "no-metadata"];

fn main() -> ExitCode {
    // Test runners list the tests before running them.
    if std::env::args().any(|argument| argument == "--list") {
        println!("faults: test");
        return ExitCode::SUCCESS;
    }
    let seconds = std::env::var("GOATQ_FAULTS").ok();
    if let Err(error) = network::check_prerequisites() {
        println!("test faults ... skipped: needs root, network namespaces, iptables ({error:#})");
        return if seconds.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS };
    }
    match run(seconds.as_deref().unwrap_or("6")) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("test faults ... FAILED: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(seconds: &str) -> anyhow::Result<bool> {
    let rows = std::env::var("GOATQ_ROWS").unwrap_or_else(|_| "1,3,4,7".to_owned());
    let matrix = goatq_faults(&["run", "--rows", &rows, "--seconds", seconds, "--durability", "fsync", "--jobs", "2"])?;
    let lasting = goatq_faults(&[&["lasting"], &LASTING[..]].concat())?;
    Ok(matrix && lasting)
}

fn goatq_faults(args: &[&str]) -> anyhow::Result<bool> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_goatq-faults"));
    Ok(command.args(args).env("GOATQ", node::binary()?).status()?.success())
}
