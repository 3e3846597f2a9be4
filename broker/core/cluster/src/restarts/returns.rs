//! Tracks when the other brokers stop and return.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Brokers that stop within this time of each other count as one stop, as in an uninstall.
const TOGETHER: Duration = Duration::from_secs(10);

/// Holds one entry per registered broker.
#[derive(Debug)]
pub(super) struct Returns {
    dns_cache_time: Duration,
    brokers: BTreeMap<i32, Seen>,
}

#[derive(Debug)]
struct Seen {
    epoch: i64,
    /// When this epoch replaced an earlier one.
    returned: Option<Duration>,
    is_serving: bool,
    /// When the broker stopped serving in this epoch.
    left: Option<Duration>,
}

impl Returns {
    pub(super) fn new(dns_cache_time: Duration) -> Self {
        Self { dns_cache_time, brokers: BTreeMap::new() }
    }

    /// Takes the id and epoch of every registered broker, and whether it serves.
    pub(super) fn observe(&mut self, brokers: impl Iterator<Item = (i32, i64, bool)>, now: Duration) {
        let before = std::mem::take(&mut self.brokers);
        for (id, epoch, is_serving) in brokers {
            let (returned, left) = match before.get(&id) {
                Some(seen) if seen.epoch != epoch => (Some(now), None),
                Some(seen) if seen.is_serving => (seen.returned, Some(now)),
                Some(seen) => (seen.returned, seen.left),
                None => (None, None),
            };
            self.brokers.insert(id, Seen { epoch, returned, is_serving, left: left.filter(|_| !is_serving) });
        }
    }

    /// Returns the brokers that restarted so recently that clients' DNS caches may have their old addresses.
    pub(super) fn recent(&self, now: Duration) -> BTreeSet<i32> {
        self.select(|seen| seen.returned.is_some_and(|at| now.saturating_sub(at) < self.dns_cache_time))
    }

    /// Returns the brokers that do not serve, except those that stopped together with a broker signalled at `signal`.
    pub(super) fn down_before(&self, signal: Duration) -> BTreeSet<i32> {
        self.select(|seen| !seen.is_serving && seen.left.is_none_or(|at| at + TOGETHER < signal))
    }

    fn select(&self, wanted: impl Fn(&Seen) -> bool) -> BTreeSet<i32> {
        self.brokers.iter().filter(|(_, seen)| wanted(seen)).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_epoch_of_a_known_broker_is_a_return() {
        let at = Duration::from_secs;
        let mut returns = Returns::new(at(30));
        returns.observe([(1, 5, true), (2, 6, true)].into_iter(), at(0));
        assert!(returns.recent(at(0)).is_empty());
        for now in [at(10), at(20)] {
            returns.observe([(1, 5, true), (2, 9, true), (3, 10, true)].into_iter(), now);
        }
        assert_eq!(returns.recent(at(39)), [2].into());
        assert!(returns.recent(at(40)).is_empty());
    }

    #[test]
    fn a_broker_is_down_if_it_starts_or_stopped_long_ago() {
        let at = Duration::from_secs;
        let mut returns = Returns::new(at(30));
        returns.observe([(1, 5, true), (2, 6, true), (3, 7, false), (4, 8, true)].into_iter(), at(0));
        for now in [at(100), at(105)] {
            returns.observe([(1, 5, false), (2, 9, false), (3, 7, false), (4, 8, true)].into_iter(), now);
        }
        assert_eq!(returns.down_before(at(110)), [2, 3].into());
        assert_eq!(returns.down_before(at(111)), [1, 2, 3].into());
    }
}
