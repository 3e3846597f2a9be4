//! An exhaustive model check of one partition's replication. It runs the real leader, follower and controller logic on
//! logs that crash and a network that delays, duplicates, reorders and drops messages. [`simulation`] defines the
//! events and [`search`] explores them.
//!
//! The search is hand-written: a crate such as stateright brings its own actor model, HTTP explorer and threads, while
//! this needs only a queue and a set of hashes.
//!
//! [`simulation::Fault`] validates the checker itself. Each fault breaks one rule, by feeding it false input or
//! bypassing it, and the model must detect that. An undetected fault reveals a blind spot.

mod controller;
mod durabilities;
mod log;
mod node;
mod search;
mod simulation;

pub(super) use log::{ModelLog, Record, spans};
use search::{SearchResult, search, walk};
use simulation::{Budget, Disks, Fault, Fetches, Scope, Simulation};

/// Maximum states per exhaustive search, to bound the test time.
const MAX_STATES: usize = 400_000;

const ONCE: Budget = Budget { appends: 1, crashes: 0, fences: 0, ticks: 0, retries: 0, repeats: 0 };

const BASE: Scope = Scope {
    nodes: 2,
    min_insync: 1,
    disks: Disks::Synced,
    fetches: Fetches::Immediate,
    fetch_ahead: false,
    budget: ONCE,
    checkpoints: false,
    majority: None,
    fault: None,
};

/// Checks every reachable state. Requires `at_least` states, to catch a scope that is smaller than intended.
fn exhaustive(min_insync: usize, nodes: i32, fetches: Fetches, budget: Budget, at_least: usize) {
    // High watermark checkpoints only matter with crashes.
    let checkpoint_modes: &[bool] = if budget.crashes > 0 { &[false, true] } else { &[false] };
    for &checkpoints in checkpoint_modes {
        search_all(Scope { min_insync, nodes, fetches, budget, checkpoints, ..BASE }, at_least);
    }
}

fn search_all(scope: Scope, at_least: usize) {
    search_from(Simulation::new(scope), scope, at_least);
}

fn search_from(start: Simulation, scope: Scope, at_least: usize) {
    match search(start, MAX_STATES) {
        SearchResult::NoViolation { states } => {
            println!("{states} states: {scope:?}");
            assert!(states >= at_least, "only {states} states");
        }
        SearchResult::Violation { what, trace } => panic!("{what}\n{trace}"),
        SearchResult::TooMany => panic!("more than {MAX_STATES} states: {scope:?}"),
    }
}

/// A node crashes while records are on only one of the disks; requests and responses are delayed.
#[test]
fn crashes_with_late_requests() {
    exhaustive(1, 2, Fetches::Late, Budget { crashes: 1, ..ONCE }, 1_000);
}

#[test]
fn crashes_and_fencing() {
    exhaustive(1, 2, Fetches::Immediate, Budget { crashes: 1, fences: 1, ..ONCE }, 1_000);
    exhaustive(2, 2, Fetches::Immediate, Budget { crashes: 2, ..ONCE }, 1_000);
}

/// Followers fetch with unsynced records, which a crash loses or a new leader lacks.
#[test]
fn fetching_ahead() {
    let ahead = Scope { fetch_ahead: true, ..BASE };
    let crash = Budget { crashes: 1, ..ONCE };
    search_all(Scope { fetches: Fetches::Late, budget: crash, ..ahead }, 1_000);
    search_all(Scope { budget: Budget { fences: 1, ..crash }, checkpoints: true, ..ahead }, 1_000);
    search_all(Scope { budget: Budget { appends: 2, ..crash }, ..ahead }, 500);
}

/// Leaders are deposed and re-elected; their truncated records must not reappear.
#[test]
fn leader_changes() {
    exhaustive(1, 2, Fetches::LateResponses, Budget { fences: 2, ..ONCE }, 1_000);
}

#[test]
fn leader_changes_with_late_requests() {
    exhaustive(1, 2, Fetches::Late, Budget { appends: 2, fences: 1, ..ONCE }, 1_000);
    exhaustive(1, 2, Fetches::Late, Budget { fences: 1, repeats: 1, ..ONCE }, 1_000);
}

/// Replicas leave and join the ISR through delayed, resent and stale proposals.
#[test]
fn proposals() {
    exhaustive(1, 2, Fetches::Immediate, Budget { appends: 2, ticks: 1, retries: 1, ..ONCE }, 1_000);
    exhaustive(1, 2, Fetches::Immediate, Budget { appends: 1, ticks: 2, retries: 1, ..ONCE }, 1_000);
}

#[test]
fn proposals_and_fencing() {
    exhaustive(2, 2, Fetches::Immediate, Budget { ticks: 1, fences: 1, retries: 1, ..ONCE }, 1_000);
}

#[test]
fn three_replicas() {
    exhaustive(2, 3, Fetches::Immediate, Budget { fences: 1, ..ONCE }, 1_000);
}

/// Up to `min.insync.replicas` - 1 replicas may restart without records that they acknowledged.
#[test]
fn lossy_crashes() {
    for disks in [Disks::Cached, Disks::Replaced] {
        for (nodes, budget) in [
            (2, Budget { crashes: 1, fences: 1, ..ONCE }),
            (2, Budget { appends: 2, crashes: 1, ..ONCE }),
            (3, Budget { crashes: 1, ..ONCE }),
        ] {
            let fetches = Fetches::Immediate;
            search_all(Scope { min_insync: 2, disks, nodes, fetches, budget, ..BASE }, 500);
        }
    }
}

/// One log loses its end. The searches and walks together must apply every row of the table.
#[test]
fn lost_log_ends() {
    let damaged = Scope { disks: Disks::Damaged, checkpoints: true, ..BASE };
    for (min_insync, budget) in [
        (1, Budget { appends: 0, crashes: 2, fences: 1, ..ONCE }),
        (2, Budget { appends: 0, crashes: 2, ..ONCE }),
        (2, Budget { appends: 2, crashes: 1, ..ONCE }),
        (1, Budget { crashes: 1, fences: 1, ..ONCE }),
    ] {
        let scope = Scope { min_insync, budget, ..damaged };
        search_from(Simulation::new(scope).with_prompt_metadata().with_committed_record(), scope, 100);
    }
    let budget = Budget { appends: 4, crashes: 4, fences: 2, ticks: 2, ..ONCE };
    for (min_insync, nodes) in [(1, 2), (2, 2), (1, 3), (2, 3)] {
        for seed in 0..200 {
            let scope = Scope { min_insync, nodes, budget, checkpoints: seed % 2 == 0, ..damaged };
            if let Some((what, trace)) = walk(Simulation::new(scope).with_committed_record(), seed, 80) {
                panic!("seed {seed} of {scope:?}: {what}\n{trace}");
            }
        }
    }
    assert_eq!(super::log_end::tests::unused_rows(), [""; 0]);
}

/// Trades exhaustiveness for depth: long random histories with many events of every kind.
#[test]
fn long_histories() {
    let budget = Budget { appends: 6, crashes: 5, fences: 5, ticks: 8, retries: 5, repeats: 6 };
    for (min_insync, nodes) in [(1, 2), (1, 3), (2, 3)] {
        for fetches in [Fetches::Immediate, Fetches::Late] {
            for seed in 0..150 {
                let checkpoints = seed % 2 == 0;
                let fetch_ahead = seed % 4 < 2;
                let scope = Scope { min_insync, nodes, fetches, budget, checkpoints, fetch_ahead, ..BASE };
                if let Some((what, trace)) = walk(Simulation::new(scope), seed, 120) {
                    panic!("seed {seed}: {what}\n{trace}");
                }
            }
        }
    }
}

/// The model detects every injected fault.
#[test]
fn injected_faults_are_detected() {
    let mut missed = Vec::new();
    for fault in Fault::ALL {
        match search(Simulation::to_detect(fault), MAX_STATES) {
            SearchResult::Violation { .. } => {}
            SearchResult::NoViolation { states } => missed.push(format!("{fault:?}: not detected in {states} states")),
            SearchResult::TooMany => missed.push(format!("{fault:?}: not detected in {MAX_STATES} states")),
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
}
