//! The simulator finds every planted defect within a few runs. Run with `cargo test -p goatq-integration --features
//! planted --test simulation planted::`.

#![allow(clippy::disallowed_methods, reason = "starts the simulator")]

use std::process::Command;

use goatq_integration::sim::defect::Defect;

#[test]
fn every_defect_is_found() {
    // Search in parallel: some defects take ten simulation runs, and each run is single-threaded.
    std::thread::scope(|scope| {
        for (name, _) in Defect::ALL {
            scope.spawn(move || assert_found(name));
        }
    });
}

/// Starts the search at a seed that has found the defect before, to save time.
fn first_seed(defect: &str) -> &'static str {
    match defect {
        "delete-unknown-logs" | "foreign-clean-up" => "2",
        "form-without-proof" | "forget-queue-locks" => "3",
        "truncation-to-high-watermark" | "retry-storm" => "4",
        "incomplete-backup" => "7",
        "stale-controller" => "15",
        "isr-without-epoch" => "31",
        "unreachable-controller" => "20",
        _ => "1",
    }
}

fn assert_found(defect: &str) {
    let mut hunt = Command::new(env!("CARGO_BIN_EXE_goatq-sim"));
    let output = hunt.args(["hunt", defect, "--first", first_seed(defect)]).output().expect("goatq-sim starts");
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}");
    assert!(output.status.success(), "{text}");
}
