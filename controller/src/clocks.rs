//! Finds the time that most nodes agree on. The active controller keeps each node's latest reading.
//!
//! A reading is kept as its clock's origin: the wall time minus the controller's monotonic time. An origin stays
//! constant while the clock runs, and the controller's own wall clock counts no more than any other.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// A reading counts for this long. Nodes send one every 10 seconds.
const READING_LIFETIME_MS: i64 = 60_000;
/// A new active controller waits this long for the nodes that have sent no reading. They may be down or too old.
const COLLECTION_MS: i64 = 30_000;
/// Bounds the size of a response.
const MAX_NAMED: usize = 16;

/// The result of comparing the nodes' clocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// Too few nodes have sent a reading yet.
    Pending,
    /// More than half of the nodes agree.
    Majority {
        /// The median of the clocks, in Unix milliseconds.
        wall_ms: i64,
        /// The first nodes whose clocks are too far from the median, and by how many milliseconds they are ahead.
        outliers: Vec<(i32, i64)>,
    },
    /// No majority agrees.
    #[serde(rename = "SplitAfter")]
    Split {
        /// The first of the nodes that were compared.
        nodes: Vec<i32>,
        /// The time that all clocks have reached, in Unix milliseconds.
        earliest_ms: i64,
    },
}

/// The readings of one term. Times are the controller's monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Readings {
    since_ms: i64,
    nodes: BTreeMap<i32, Reading>,
}

#[derive(Debug)]
struct Reading {
    origin_ms: i64,
    received_ms: i64,
}

impl Readings {
    pub(crate) fn record(&mut self, node_id: i32, wall_ms: i64, now_ms: i64) {
        self.nodes.retain(|_, reading| now_ms - reading.received_ms < READING_LIFETIME_MS);
        if self.nodes.is_empty() {
            self.since_ms = now_ms;
        }
        self.nodes.insert(node_id, Reading { origin_ms: wall_ms.saturating_sub(now_ms), received_ms: now_ms });
    }

    /// `members` are the voters and the registered brokers.
    pub(crate) fn compare(&self, members: &BTreeSet<i32>, max_skew_ms: u64, now_ms: i64) -> Comparison {
        let mut origins: Vec<_> = self.nodes.values().map(|reading| reading.origin_ms).collect();
        let middle = origins.len() / 2;
        if origins.is_empty() {
            return Comparison::Pending;
        }
        let median = *origins.select_nth_unstable(middle).1;
        let skews = self.nodes.iter().map(|(id, reading)| (*id, reading.origin_ms.saturating_sub(median)));
        let outliers = skews.filter(|(_, skew_ms)| skew_ms.unsigned_abs() > max_skew_ms);
        let is_collecting = now_ms - self.since_ms < COLLECTION_MS;
        let awaited = members.iter().filter(|id| is_collecting && !self.nodes.contains_key(id)).count();
        let agreeing = self.nodes.len() - outliers.clone().count();
        if 2 * agreeing > self.nodes.len() + awaited {
            Comparison::Majority {
                wall_ms: median.saturating_add(now_ms),
                outliers: outliers.take(MAX_NAMED).collect(),
            }
        } else if awaited > 0 {
            Comparison::Pending
        } else {
            let earliest_ms = origins.into_iter().fold(median, i64::min).saturating_add(now_ms);
            Comparison::Split { nodes: self.nodes.keys().copied().take(MAX_NAMED).collect(), earliest_ms }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    /// Nodes 1 to `members` exist. The first ones report these clocks at time 0, and again at `now_ms`.
    fn compare(members: i32, clocks: &[i64], now_ms: i64) -> Comparison {
        let mut readings = Readings::default();
        for at_ms in [0, now_ms] {
            (1..).zip(clocks).for_each(|(id, clock)| readings.record(id, clock.saturating_add(at_ms), at_ms));
        }
        readings.compare(&(1..=members).collect(), 30_000, now_ms)
    }

    fn majority(wall_ms: i64, outliers: &[(i32, i64)]) -> Comparison {
        Comparison::Majority { wall_ms, outliers: outliers.to_vec() }
    }

    #[test]
    fn the_majority_decides() {
        assert_eq!(compare(1, &[DAY], 0), majority(DAY, &[]));
        assert_eq!(compare(2, &[0, 300], 0), majority(300, &[]));
        assert_eq!(compare(3, &[0, 0, DAY], 0), majority(0, &[(3, DAY)]));
        assert_eq!(compare(5, &[-DAY, 0, 0, 0, DAY], 0), majority(0, &[(1, -DAY), (5, DAY)]));
        assert_eq!(compare(5, &[i64::MIN, 0, 0, 0, i64::MAX], 0), majority(0, &[(1, i64::MIN), (5, i64::MAX)]));
        assert!(matches!(compare(2, &[0, DAY], 0), Comparison::Split { nodes, .. } if nodes == [1, 2]));
        assert!(matches!(compare(4, &[0, 0, DAY, DAY], 0), Comparison::Split { nodes, .. } if nodes == [1, 2, 3, 4]));
    }

    #[test]
    fn missing_nodes_are_awaited_for_a_while() {
        assert_eq!(compare(3, &[0, 0], 0), majority(0, &[]));
        assert_eq!(compare(3, &[DAY], COLLECTION_MS - 1), Comparison::Pending);
        assert_eq!(compare(3, &[DAY, 0], COLLECTION_MS - 1), Comparison::Pending);
        assert!(matches!(compare(3, &[DAY, 0], COLLECTION_MS), Comparison::Split { nodes, .. } if nodes == [1, 2]));
        assert_eq!(compare(3, &[0], COLLECTION_MS), majority(COLLECTION_MS, &[]));
    }

    #[test]
    fn a_stopped_node_is_forgotten() {
        let mut readings = Readings::default();
        readings.record(2, DAY, 0);
        for at_ms in [COLLECTION_MS, READING_LIFETIME_MS] {
            readings.record(1, at_ms, at_ms);
        }
        assert_eq!(readings.compare(&[1, 2].into(), 30_000, READING_LIFETIME_MS), majority(READING_LIFETIME_MS, &[]));
    }
}
