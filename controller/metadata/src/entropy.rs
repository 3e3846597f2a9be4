//! Injected randomness for ids and replica placement, reproducible from a seed.

use goatq_protocol::Uuid;
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};

/// A deterministic random number source.
#[derive(Debug)]
pub struct Entropy {
    rng: StdRng,
}

impl Entropy {
    /// Creates a source from a seed. In production the seed comes from the operating system, so that ids do not collide
    /// across clusters.
    pub fn from_seed(seed: [u8; 32]) -> Self {
        Entropy { rng: StdRng::from_seed(seed) }
    }

    /// Creates a source from a small seed, for tests and simulation.
    pub fn from_number(seed: u64) -> Self {
        Entropy { rng: StdRng::seed_from_u64(seed) }
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        if bound == 0 { 0 } else { self.rng.random_range(0..bound) }
    }

    /// Shuffles a slice.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for end in (1..items.len()).rev() {
            let other = self.below(end + 1);
            items.swap(end, other);
        }
    }

    /// Generates a random id.
    pub fn uuid(&mut self) -> Uuid {
        let mut bytes = [0u8; 16];
        self.rng.fill_bytes(&mut bytes);
        Uuid::from_random(bytes)
    }

    /// Generates a cluster id in Kafka's text format.
    pub(crate) fn cluster_id(&mut self) -> String {
        self.uuid().to_string()
    }
}
