//! The model's checks of `fsync-majority`, and of changes between the durabilities.

use goatq_metadata::durability::Durability;

use super::search::{SearchResult, search, walk_in_phases};
use super::simulation::{Budget, Fault, Fetches, Majority, Scope, Simulation};
use super::{BASE, MAX_STATES, ONCE, search_from};

const NOTHING: Budget = Budget { appends: 0, ..ONCE };
const THREE: Majority =
    Majority { durability: Some(Durability::FsyncMajority), factor: 3, stops: 0, wipes: 0, changes: 0, moves: 0 };

/// Commits a record that node 2 has only in memory.
const COMMIT: &str = "append 0, fetch 1 2, sync 0 1, fetch 1 2";

fn scope(majority: Majority, budget: Budget) -> Scope {
    let nodes = majority.factor + i32::from(majority.moves > 0);
    // Other durabilities survive a lost disk or page cache only with this minimum.
    let needs_two = majority.durability == Some(Durability::PageCache) || (majority.wipes > 0 && majority.changes > 0);
    Scope { nodes, min_insync: 1 + usize::from(needs_two), fetch_ahead: true, budget, majority: Some(majority), ..BASE }
}

/// Searches all that can follow. The rules must lose nothing, and must lose a record with the fault.
fn check(fault: Fault, majority: Majority, start: impl Fn(Simulation) -> Simulation) {
    let sound = scope(majority, NOTHING);
    match search(start(Simulation::new(Scope { fault: Some(fault), ..sound })), MAX_STATES) {
        SearchResult::Violation { what, .. } => assert!(what.contains("lacks committed records"), "{what}"),
        missed => panic!("{fault:?} was not detected: {missed:?}"),
    }
    search_from(start(Simulation::new(sound)), sound, 20);
}

#[test]
fn one_sync_is_not_enough() {
    let script = "append 0, fetch 1 2, sync 0, fetch 1 2, crash 0 1 2, fence 0, restart 1 2";
    check(Fault::OneSyncCommits, THREE, |start| start.with_prompt_metadata().after(script));
}

#[test]
fn a_crashed_replica_compares_its_log() {
    let script = "crash 0 1 2, fence 0, restart 1 2";
    check(Fault::NoComparison, THREE, |start| start.with_prompt_metadata().after(COMMIT).after(script));
}

/// Node 0 still leads node 1, and has node 2's acknowledgement from before the crash.
#[test]
fn a_comparison_needs_the_fence() {
    let script = "append 0, fetch 2 2, sync 0, crash 2, fence 1 0, restart 2, learn 2";
    check(Fault::NoFence, THREE, |start| start.after(script).without_returns());
}

#[test]
fn a_clean_restart_keeps_the_crash_mark() {
    let script = "crash 0 1 2, fence 0, restart 1 2";
    let start = |start: Simulation| start.with_prompt_metadata().after(COMMIT).after(script).without_returns();
    check(Fault::CleanRestartClearsMark, Majority { stops: 1, ..THREE }, start);
}

#[test]
fn a_lost_disk_does_not_count() {
    let start = |start: Simulation| start.with_prompt_metadata().after(COMMIT).after("crash 0 1 2, restart 0 2");
    check(Fault::LostDiskCounts, Majority { wipes: 1, ..THREE }, start);
}

/// The topic changes while a replica that has crashed is down.
#[test]
fn elections_remember_the_former_durability() {
    let start = |start: Simulation| start.with_prompt_metadata().after(COMMIT).after("crash 2");
    for durability in [Some(Durability::FsyncMajority), Some(Durability::PageCache), None] {
        check(Fault::FormerSyncsForgotten, Majority { durability, changes: 1, ..THREE }, start);
    }
}

/// The leader may commit by the former rule until it has applied the change.
#[test]
fn the_leader_confirms_a_change_first() {
    let start = |start: Simulation| start.after("append 0, fetch 1, sync 0 1, fetch 1").with_slow_disks();
    check(Fault::FollowerConfirmsFirst, Majority { changes: 1, ..THREE }, start);
}

/// Raft's figure 8. Nodes 0, 2 and 3 sync a record of the first epoch, in whose place node 1 has one of the second.
/// Node 4 loses the first from memory and copies the second, so the first must not have been committed.
#[test]
fn a_majority_commits_no_record_of_an_earlier_epoch_alone() {
    let script = "append 0, fetch 2, sync 0 2, fence 0, append 1, sync 1, fence 1, unfence 0, fetch 0 0 3 4, sync 3, \
                  fetch 3 4, crash 0 1 2 3 4, fence 0 2, restart 1 3 4";
    let start = |start: Simulation| start.with_prompt_metadata().after(script).without_returns();
    check(Fault::EarlierEpochCommitted, Majority { factor: 5, ..THREE }, start);
}

/// Long random histories, each of which must end in progress.
fn walk_all(majority: Majority, crashes: u8, seeds: u64) {
    let budget = Budget { appends: 8, crashes, fences: 4, ticks: 3, retries: 2, repeats: 2 };
    for seed in 0..seeds {
        let fetches = if seed % 3 == 0 { Fetches::Late } else { Fetches::Immediate };
        let checkpoints = seed % 2 == 0 && majority.durability != Some(Durability::PageCache);
        let scope = Scope { fetches, checkpoints, ..scope(majority, budget) };
        let factor = usize::try_from(majority.factor).unwrap();
        let can_spare = majority.wipes + majority.changes + majority.moves == 0;
        let minority = if can_spare { (factor - 1) / 2 } else { 0 };
        let lost: Vec<usize> = (0..factor).cycle().skip(usize::try_from(seed % 7).unwrap()).take(minority).collect();
        let finish = |end: Simulation| end.check_progress(&lost);
        if let Err(failure) = walk_in_phases(Simulation::new(scope), seed, 60 * factor, finish) {
            panic!("seed {seed} of {scope:?}: {failure}");
        }
    }
}

/// The histories reach the states in which the rules matter.
#[test]
fn histories_detect_weakenings_too() {
    let budget = Budget { appends: 8, crashes: 10, fences: 4, ..NOTHING };
    for fault in [Fault::OneSyncCommits, Fault::NoComparison] {
        let scope = Scope { fault: Some(fault), ..scope(THREE, budget) };
        let fails = |seed: &u64| walk_in_phases(Simulation::new(scope), *seed, 180, |_| Ok(())).is_err();
        let seed = (0..5_000).find(fails).unwrap_or_else(|| panic!("{fault:?} was not detected"));
        println!("seed {seed} detects {fault:?}");
    }
}

#[test]
fn histories_of_each_replication_factor() {
    for factor in 2..=5 {
        walk_all(Majority { factor, stops: 2, ..THREE }, 10, 40);
    }
}

#[test]
fn histories_with_lost_disks() {
    walk_all(Majority { wipes: 1, ..THREE }, 8, 40);
    walk_all(Majority { wipes: 1, changes: 3, ..THREE }, 8, 40);
    walk_all(Majority { factor: 5, wipes: 2, ..THREE }, 10, 20);
}

#[test]
fn histories_with_changes() {
    walk_all(Majority { changes: 4, stops: 1, ..THREE }, 8, 40);
    walk_all(Majority { durability: Some(Durability::PageCache), changes: 2, stops: 1, ..THREE }, 1, 20);
    for factor in 2..=4 {
        walk_all(Majority { factor, moves: 3, changes: 2, ..THREE }, 8, 30);
    }
}

/// The minimum ISR, the unclean setting and the replicas change what applies.
#[test]
fn histories_of_the_default_durability() {
    const UNSET: Majority = Majority { durability: None, ..THREE };
    walk_all(Majority { changes: 5, stops: 1, ..UNSET }, 8, 60);
    walk_all(Majority { wipes: 1, changes: 3, ..UNSET }, 8, 40);
    for factor in 2..=4 {
        walk_all(Majority { factor, moves: 3, changes: 3, ..UNSET }, 8, 30);
    }
}
