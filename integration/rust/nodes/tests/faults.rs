//! Fault injection on real processes: a few rows of the fault matrix, for a few seconds each, and three lasting faults.
//!
//! `goatq-faults run` runs all rows for two minutes each. GOATQ_ROWS selects the rows (default 1,3,4,7) and
//! GOATQ_FAULTS sets the seconds per row (default 6). GOATQ_POWER_FAILURES sets how often all nodes lose power with one
//! disk held back (default 3).
//!
//! Needs root, network namespaces, iptables, loop devices and xfsprogs. Without them the test reports that it was
//! skipped, or fails if GOATQ_FAULTS or CI=true is set.

#![allow(clippy::disallowed_methods, reason = "starts the program")]

use std::process::{Command, ExitCode};

use goatq_integration::faults::{network, volume};
use goatq_integration::node;
use goatq_integration::privileged::PrivilegedTest;

/// They run one at a time, because a cluster of debug builds takes most of a core.
const LASTING: [&str; 3] = ["controller-in-drop-active", "broker-in-reject-other", "no-metadata"];

fn main() -> ExitCode {
    let test = PrivilegedTest {
        name: "as_root::faults",
        needs: "root, network namespaces, iptables, loop devices and xfsprogs",
        length_var: "GOATQ_FAULTS",
        check_prerequisites: || network::check_prerequisites().and_then(|()| volume::check_prerequisites()),
        run,
    };
    test.main()
}

fn run() -> anyhow::Result<()> {
    let seconds = &std::env::var("GOATQ_FAULTS").unwrap_or_else(|_| "6".to_owned());
    let rows = std::env::var("GOATQ_ROWS").unwrap_or_else(|_| "1,3,4,7".to_owned());
    let matrix =
        goatq_faults(&["run", "--rows", &rows, "--seconds", seconds, "--durability", "default", "--jobs", "2"])?;
    let rounds = std::env::var("GOATQ_POWER_FAILURES").unwrap_or_else(|_| "3".to_owned());
    let held_disk = goatq_faults(&["run", "--rows", "13", "--seconds", "0", "--rounds", &rounds])?;
    let lasting = goatq_faults(&[&["lasting", "--jobs", "1"], &LASTING[..]].concat())?;
    anyhow::ensure!(matrix && held_disk && lasting, "see above");
    Ok(())
}

/// Runs at a raised priority. The nodes have default timeouts, so they lose their quorum if other work starves them.
fn goatq_faults(args: &[&str]) -> anyhow::Result<bool> {
    let mut command = Command::new("nice");
    command.args(["-n", "-10", env!("CARGO_BIN_EXE_goatq-faults")]);
    Ok(command.args(args).env("GOATQ", node::binary()?).status()?.success())
}
