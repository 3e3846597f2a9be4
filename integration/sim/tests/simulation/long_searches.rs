//! The simulations that take minutes together. `scripts/test` runs them only with `--long`.

use super::simulator;

#[test]
fn simulations_pass() {
    simulator(&["run", "--seeds", "8"]);
}

#[test]
fn operator_mistakes_neither_delete_nor_fork_data() {
    simulator(&["run", "--operator", "--seeds", "8"]);
}

#[test]
fn a_promoted_mirror_matches_its_source() {
    simulator(&["run", "--mirror", "--seeds", "2"]);
}

#[test]
fn a_faulty_object_store_loses_nothing() {
    simulator(&["run", "--tiered", "--seeds", "4"]);
}

#[test]
fn a_restore_has_what_was_committed_before_its_backup() {
    simulator(&["run", "--backup", "--seeds", "2"]);
}

#[test]
fn a_queue_accounts_for_every_record() {
    simulator(&["run", "--queue", "--seeds", "3"]);
}

/// Seed 2 finds a planted defect, so it must pass without it.
#[test]
fn combined_features_lose_and_revive_nothing() {
    simulator(&["run", "--combined", "--seeds", "3"]);
}

/// Seeds 4 and 20 find planted defects, so they must pass without them.
#[test]
fn a_half_broken_node_does_not_stop_the_others() {
    simulator(&["run", "--lasting", "--seeds", "4"]);
    simulator(&["run", "--lasting", "--first", "17", "--seeds", "4"]);
}

/// Seed 1 finds a planted defect, so it must pass without it.
#[test]
fn clients_that_use_up_the_memory_do_not_stop_the_others() {
    simulator(&["run", "--scarce", "--seeds", "2"]);
}

#[test]
fn each_kind_of_damage_to_each_kind_of_file_is_repaired() {
    simulator(&["run", "--damage-table", "--seeds", "10"]);
}

/// After a crash, a last batch has a flipped epoch (94) or base offset (212), and a corrupt batch names a producer that
/// never was (304). A leader takes writes while a repair has yet to complete its producer state (650).
#[test]
fn damage_that_recovery_passes_over_does_not_spread() {
    for seed in ["94", "212", "304", "650"] {
        simulator(&["replay", seed, "--damage"]);
    }
}

/// SQS workers delete through an isolated node that still believes it leads the queue and its coordinator.
#[test]
fn a_deposed_leader_confirms_no_deletion() {
    simulator(&["replay", "550", "--queue"]);
}

#[test]
fn simulation_is_deterministic() {
    simulator(&["meta", "--first", "100", "--seeds", "2"]);
    simulator(&["meta", "--combined", "--first", "10", "--seeds", "1"]);
    simulator(&["meta", "--lasting", "--first", "100", "--seeds", "1"]);
}

#[test]
fn regression_seeds_pass() {
    let seeds = include_str!("../../testdata/seeds.txt").lines().filter(|line| !line.starts_with('#'));
    for seed in seeds.filter_map(|line| line.split_whitespace().next()) {
        simulator(&["run", "--first", seed, "--seeds", "1"]);
    }
}

/// The backup's log starts inside a batch, and a follower's fetch is in flight when the leader moves the start.
#[test]
fn every_replica_has_the_log_start_when_a_restore_ends() {
    simulator(&["replay", "141", "--combined"]);
}
