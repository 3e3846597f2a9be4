//! Runs the simulator on a few seeds and checks that it is deterministic.
//!
//! For more seeds: `cargo run -p goatq-sim -- run --seeds 1000`.

#![allow(clippy::disallowed_methods, reason = "starts the simulator")]

mod long_searches;
mod mirror_check;
#[cfg(any(feature = "planted", clippy))]
mod planted;

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Output};

use goatq_sim::defect::Defect;
use goatq_sim::hunt::expected_violation;
use goatq_sim::operator::SCRIPT_COUNT;
use goatq_sim::simulation::{Options, run_overlapping_switches};

/// Runs the simulator at the lowest priority. It keeps every core busy, while other tests have real timeouts.
fn output_of(arguments: &[&str]) -> Output {
    let mut command = Command::new("nice");
    command.args(["-n", "19", env!("CARGO_BIN_EXE_goatq-sim")]).args(arguments);
    command.output().expect("the simulator starts")
}

/// Returns what a command prints. It must succeed.
fn simulator(arguments: &[&str]) -> String {
    let output = output_of(arguments);
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    text.into_owned()
}

/// Runs a scenario with two timings. Each run fails unless it reaches its case.
fn scenario(name: &str) -> String {
    simulator(&["run", "--scenario", name, "--seeds", "2"])
}

/// Asserts that the `SCENARIO` line of some run has this text.
#[track_caller]
fn assert_ran(output: &str, case: &str) {
    assert!(output.lines().any(|line| line.starts_with("SCENARIO") && line.contains(case)), "no run has {case:?}");
}

#[test]
fn one_good_copy_repairs_the_others_during_faults() {
    assert_ran(&simulator(&["run", "--damage", "--first", "2", "--seeds", "2"]), "damaged replicas");
}

#[test]
fn a_follower_behind_a_cut_link_leaves_the_isr_within_seconds() {
    assert_ran(&scenario("cut-link"), "Blocked(To(");
}

#[test]
fn planned_changes_give_back_the_jobs_that_no_worker_received() {
    let output = scenario("queue-handovers");
    assert_ran(&output, "1 replicas");
    assert_ran(&output, "3 replicas");
}

#[test]
fn no_earlier_commit_undoes_the_reset_of_a_running_group() {
    assert_ran(&simulator(&["run", "--scenario", "group-resets", "--seeds", "1"]), "resets removed members");
}

#[test]
fn each_script_reaches_its_case_and_passes() {
    simulator(&["run", "--scripted", "--seeds", &SCRIPT_COUNT.to_string()]);
}

#[test]
fn a_crash_or_another_violation_does_not_count_as_finding_a_defect() {
    let is_found = |status, text: &str| {
        let run = Output { status: ExitStatus::from_raw(status), stdout: text.into(), stderr: Vec::new() };
        expected_violation(Defect::AckBeforeSync, &run).is_some()
    };
    let [failed, panicked, killed] = [1 << 8, 101 << 8, 9];
    assert!(is_found(failed, "seed 1: BAD\nVIOLATION record lost"));
    assert!(!is_found(failed, "record lost\nVIOLATION liveness: timed out"));
    assert!(!is_found(panicked, "VIOLATION record lost"));
    assert!(!is_found(killed, ""));
}

#[test]
fn a_seed_that_exceeds_its_time_limit_fails_each_command_and_is_named() {
    let cases: [(&[&str], &str); 4] = [
        (&["run", "--queue", "--seeds", "1"], "replay 7 --queue\n"),
        (&["soak", "--jobs", "1"], "replay 7\n"),
        (&["meta", "--seeds", "1"], "replay 7\n"),
        (&["hunt", "ack-before-sync"], "replay 7 --scripted --defect ack-before-sync\n"),
    ];
    for (command, replay) in cases {
        let output = output_of(&[command, &["--first", "7", "--time-limit", "0"]].concat());
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(text.contains("seed 7: killed, because it hung") && text.contains(replay), "{text}");
    }
}

#[test]
fn a_produce_request_waits_for_each_switch_separately() {
    let violations = run_overlapping_switches(1, Options::default()).violations;
    assert!(violations.is_empty(), "{violations:?}");
}
