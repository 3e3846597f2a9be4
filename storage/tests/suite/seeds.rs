//! Selects the seeds that a test runs.

use std::ops::Range;

/// Reads a number from an environment variable.
pub(crate) fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{variable}={text}")))
}

/// Returns the single seed `GOATQ_SEED`, else the first `GOATQ_SEEDS` seeds, else the first `default_count`.
pub(crate) fn chosen(default_count: u64) -> Range<u64> {
    match number("GOATQ_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("GOATQ_SEEDS").unwrap_or(default_count),
    }
}
