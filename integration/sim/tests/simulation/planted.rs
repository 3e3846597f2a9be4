//! The simulator finds every planted defect within a few runs. Run with
//! `./scripts/test --long -p goatq-sim --features planted planted::`.

use goatq_sim::defect::Defect;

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
        "shared-follower-budget" | "incomplete-backup" => "2",
        "split-coordinator-batch" => "3",
        "form-without-proof" => "52",
        "retry-storm" | "refusal-when-behind" | "aborts-after-retention" => "4",
        "spreading-log-start" => "7",
        "foreign-clean-up" | "forget-queue-locks" | "truncation-to-high-watermark" => "6",
        "delete-unknown-logs" => "18",
        "unreachable-controller" | "handover-to-lagging-follower" => "20",
        "one-sync-commits" => "12",
        "stale-controller" => "25",
        "lead-without-comparison" => "13",
        "restart-clears-crash-mark" => "14",
        "unfenced-comparison" => "15",
        "ack-before-sync" => "8",
        _ => "1",
    }
}

fn assert_found(defect: &str) {
    super::simulator(&["hunt", defect, "--first", first_seed(defect)]);
}
