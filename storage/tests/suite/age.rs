//! Where the counters of an old log begin, and how far its offsets leap.

use rand::{RngExt, SeedableRng, rngs::StdRng};

/// The default is a new log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Age {
    pub(crate) offset: i64,
    pub(crate) sequence: i32,
    pub(crate) leader_epoch: i32,
    pub(crate) producer_epoch: i16,
}

impl Age {
    /// Makes two seeds in three old. Their offsets and sequences pass a limit within a short test.
    pub(crate) fn of(seed: u64) -> Age {
        if seed.is_multiple_of(3) {
            return Age::default();
        }
        let mut rng = StdRng::seed_from_u64(seed ^ 0xA6E);
        Age {
            offset: (1_i64 << rng.random_range(31..=32_u32)) - rng.random_range(0..100),
            sequence: i32::MAX - rng.random_range(0..20),
            leader_epoch: i32::MAX - 100,
            producer_epoch: i16::MAX - 100,
        }
    }

    pub(crate) fn is_old(&self) -> bool {
        self.offset > 0
    }
}

/// Returns a gap as years of compaction leave it, often near the narrowest jump or the reach of an index.
pub(crate) fn wide_gap(seed: u64) -> i64 {
    let mut rng = StdRng::seed_from_u64(seed);
    let any = rng.random_range(100..1 << 31);
    let widths: [i64; 7] = [any, any, (1 << 31) - (1 << 24), 1 << 31, 1 << 31, 1 << 32, 1 << 44];
    widths[rng.random_range(0..widths.len())] + rng.random_range(-6..3)
}
