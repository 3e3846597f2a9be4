//! Runs the simulator on a few seeds and checks that it is deterministic.
//!
//! For more seeds: `cargo run -p goatq-sim -- run --seeds 1000`.

#![allow(clippy::disallowed_methods, reason = "starts the simulator")]

mod long_searches;
#[cfg(feature = "planted")]
mod planted;

use std::process::Command;

/// Runs the simulator at the lowest priority. It keeps every core busy, while other tests have real timeouts.
fn simulator(arguments: &[&str]) {
    let mut command = Command::new("nice");
    command.args(["-n", "19", env!("CARGO_BIN_EXE_goatq-sim")]).args(arguments);
    let output = command.output().expect("the simulator starts");
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn one_good_copy_repairs_the_others_during_faults() {
    simulator(&["run", "--damage", "--first", "2", "--seeds", "2"]);
}

/// A voter with a new disk restarts, so the leader handles two of its announcements at once.
#[test]
fn a_voter_that_announces_twice_regains_its_vote() {
    simulator(&["replay", "353", "--operator"]);
}

/// Two nodes restart between creating empty logs on new disks and reporting them.
#[test]
fn an_empty_replacement_log_does_not_lead() {
    simulator(&["replay", "166", "--operator"]);
}

/// The queue's leader restarts while the other voters are down, so it cannot compare its clock.
#[test]
fn a_restarted_leader_delivers_no_expired_job() {
    simulator(&["replay", "508", "--combined"]);
}
