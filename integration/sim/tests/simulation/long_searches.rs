//! The simulations that take minutes together. `scripts/test` runs them only with `--long`.

use goatq_sim::cases::Cases;
use goatq_sim::operator::FILE_ACTION_COUNT;
use goatq_sim::overlaps::{CHANGES, Overlaps};
use goatq_sim::simulation::DAMAGE_TABLE_SEEDS;

use super::{assert_ran, scenario, simulator};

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

#[test]
fn combined_features_lose_and_revive_nothing_while_reads_overlap_each_change() {
    let mut overlaps = Overlaps::default();
    let mut has_changed_routes = false;
    // A seed's run changes with the code, so go on until the runs have reached every case.
    for first in (1..30).step_by(3) {
        let output = simulator(&["run", "--combined", "--first", &first.to_string(), "--seeds", "3"]);
        overlaps.add_line(output.lines().last().unwrap());
        has_changed_routes |= output.split("route changes: ").skip(1).any(|count| !count.starts_with('0'));
        if has_changed_routes && CHANGES.iter().all(|change| overlaps.total(change) > 0) {
            return;
        }
    }
    panic!("no log changed its route, or some kind of change never met a read; {overlaps}");
}

#[test]
fn majority_commits_survive_power_failures_of_all_nodes() {
    let mut cases = Cases::default();
    for first in (1..40).step_by(4) {
        let output = simulator(&["run", "--majority", "--first", &first.to_string(), "--seeds", "4"]);
        cases.add_line(output.lines().last().unwrap());
        if cases.are_all_reached() {
            return;
        }
    }
    panic!("some case never occurred; {cases}");
}

#[test]
fn a_half_broken_node_does_not_stop_the_others() {
    simulator(&["run", "--lasting", "--seeds", "4"]);
    simulator(&["run", "--lasting", "--first", "17", "--seeds", "4"]);
}

/// The voters stop before the brokers, and the broker that stopped last stays down.
#[test]
fn a_shutdown_without_a_quorum_hands_nothing_over_later() {
    scenario("shutdown-without-quorum");
}

#[test]
fn a_restarted_controller_does_not_fence_a_broker_that_has_moved() {
    scenario("moved-broker");
}

#[test]
fn every_broker_learns_of_an_election_that_commits_as_the_only_voter_stops() {
    scenario("last-election");
}

#[test]
fn a_replica_that_has_just_arrived_takes_space() {
    scenario("small-new-disk");
}

#[test]
fn a_short_cut_or_pause_of_a_leader_loses_no_record_with_acks_one() {
    scenario("short-cuts");
}

#[test]
fn clients_that_use_up_the_memory_do_not_stop_the_others() {
    simulator(&["run", "--scarce", "--seeds", "2"]);
}

/// One seed fills the links, and one the disks.
#[test]
fn overload_only_slows_clients_down() {
    let output = simulator(&["run", "--busy", "--seeds", "2"]);
    assert_ran(&output, "bottleneck: Links");
    assert_ran(&output, "bottleneck: Disks");
}

#[test]
fn each_kind_of_damage_to_each_kind_of_file_is_repaired() {
    simulator(&["run", "--damage-table", "--seeds", &DAMAGE_TABLE_SEEDS.to_string()]);
}

/// Each action on a single node, and on one of three.
#[test]
fn copied_and_stale_files_cost_no_last_copy() {
    simulator(&["run", "--files", "--first", "0", "--seeds", &(2 * FILE_ACTION_COUNT).to_string()]);
}

#[test]
fn simulation_is_deterministic() {
    simulator(&["meta", "--first", "100", "--seeds", "2"]);
    simulator(&["meta", "--combined", "--first", "10", "--seeds", "1"]);
    simulator(&["meta", "--majority", "--first", "100", "--seeds", "1"]);
    simulator(&["meta", "--lasting", "--first", "100", "--seeds", "2"]);
}
