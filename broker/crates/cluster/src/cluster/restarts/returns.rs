//! Finds the brokers that restarted so recently that clients' DNS caches may have their old addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Holds one entry per registered broker.
#[derive(Debug)]
pub(super) struct Returns {
    dns_cache_time: Duration,
    /// Each broker's epoch, and when it replaced an earlier one.
    brokers: BTreeMap<i32, (i64, Option<Duration>)>,
}

impl Returns {
    pub(super) fn new(dns_cache_time: Duration) -> Self {
        Self { dns_cache_time, brokers: BTreeMap::new() }
    }

    /// Takes the ids and epochs of all registered brokers.
    pub(super) fn observe(&mut self, brokers: impl Iterator<Item = (i32, i64)>, now: Duration) {
        let before = std::mem::take(&mut self.brokers);
        for (id, epoch) in brokers {
            let returned = before.get(&id).and_then(|&(known, at)| if known == epoch { at } else { Some(now) });
            self.brokers.insert(id, (epoch, returned));
        }
    }

    pub(super) fn recent(&self, now: Duration) -> BTreeSet<i32> {
        let is_recent = |at: Duration| now.saturating_sub(at) < self.dns_cache_time;
        self.brokers.iter().filter(|(_, (_, at))| at.is_some_and(is_recent)).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_epoch_of_a_known_broker_is_a_return() {
        let at = Duration::from_secs;
        let mut returns = Returns::new(at(30));
        returns.observe([(1, 5), (2, 6)].into_iter(), at(0));
        assert!(returns.recent(at(0)).is_empty());
        for now in [at(10), at(20)] {
            returns.observe([(1, 5), (2, 9), (3, 10)].into_iter(), now);
        }
        assert_eq!(returns.recent(at(39)), [2].into());
        assert!(returns.recent(at(40)).is_empty());
    }
}
