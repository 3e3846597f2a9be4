//! Seeded tests of power losses, process kills and disk faults under a random workload.
//!
//! Each seed takes a log through several restarts on a simulated disk that loses, tears and reorders unsynced writes.
//! After every restart, each acknowledged record must be present exactly once at its offset. Offsets must be
//! contiguous, except for compaction gaps. Indexes, epochs, aborted transactions and producer state must match a full
//! scan of the batches.
//!
//! `GOATQ_SEEDS=10000` sets the number of seeds. `GOATQ_SEED=n` replays one seed and, with `--nocapture`, prints its
//! events.

mod check;
mod model;
mod workload;

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::age::Age;
use crate::bench;
use crate::seeds;

const SEEDS: u64 = 300;

/// Seeds that once failed. Their runs change with the code, so `workload::scripts` has their cases. Add a script there,
/// not a seed here.
const REGRESSION_SEEDS: [u64; 12] = [1281, 1508, 10_164, 3817, 4682, 6989, 2664, 2912, 8148, 14_016, 6521, 8192];

/// Enables the journal for three seeds in four. The regression seeds need it disabled.
fn has_journal(seed: u64) -> bool {
    !REGRESSION_SEEDS.contains(&seed) && !seed.is_multiple_of(4)
}

/// Enables batches large enough for direct writes for half of the seeds.
fn has_large_batches(seed: u64) -> bool {
    !REGRESSION_SEEDS.contains(&seed) && seed % 8 >= 4
}

/// The regression seeds need a new log.
fn age(seed: u64) -> Age {
    if REGRESSION_SEEDS.contains(&seed) { Age::default() } else { Age::of(seed) }
}

#[test]
fn acknowledged_records_survive() {
    let seeds = seeds::chosen(SEEDS);
    let regressions =
        REGRESSION_SEEDS.into_iter().filter(|seed| seeds::number("GOATQ_SEED").is_none() && !seeds.contains(seed));
    let mut seen = workload::Coverage::default();
    let mut failed = Vec::new();
    for seed in seeds.clone().chain(regressions) {
        match catch_unwind(AssertUnwindSafe(|| {
            workload::run_seed(
                seed,
                seeds::number("GOATQ_SEED").is_some(),
                (has_journal(seed), has_large_batches(seed)),
                None,
            )
        })) {
            Ok(coverage) => seen.add(&coverage),
            Err(_) => failed.push(seed),
        }
    }
    assert!(
        failed.is_empty(),
        "{failed:?}: replay with GOATQ_SEED=<n> cargo test -p goatq-storage --test suite crash::"
    );
    println!("{seen:?}");
    if seeds.end - seeds.start >= SEEDS {
        seen.assert_complete();
    }
}

/// Verifies the test itself: the default seeds must detect an acknowledgement that precedes the segment or journal
/// sync.
#[test]
fn an_acknowledgement_before_the_sync_is_caught() {
    // Without a journal, and with one.
    for path_part in ["t-0/0", "goatq-journal-"] {
        let caught = |seed: &u64| {
            catch_unwind(AssertUnwindSafe(|| {
                workload::run_seed(*seed, false, (path_part != "t-0/0", has_large_batches(*seed)), Some(path_part))
            }))
            .is_err()
        };
        let caught = (0..SEEDS).filter(caught).take(3).count();
        assert_eq!(caught, 3, "{path_part}: too few of {SEEDS} seeds detect the bug");
    }
}
