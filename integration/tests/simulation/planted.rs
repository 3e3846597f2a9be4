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

fn assert_found(defect: &str) {
    let mut hunt = Command::new(env!("CARGO_BIN_EXE_goatq-sim"));
    let output = hunt.args(["hunt", defect]).output().expect("goatq-sim starts");
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}");
    assert!(output.status.success(), "{text}");
}
