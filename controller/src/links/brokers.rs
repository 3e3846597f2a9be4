//! Decides which brokers are to blame for failed inter-broker connections.

use std::collections::{BTreeMap, BTreeSet};

use super::{NodeFault, Report};

/// The failed connections among the running brokers.
#[derive(Debug)]
pub(super) struct Failures {
    brokers: usize,
    /// The broker that connects, and its target.
    pairs: BTreeSet<(i32, i32)>,
}

impl Failures {
    /// Collects the failures in the reports of running nodes. A failure to reach an earlier process does not count.
    pub(super) fn among(reports: BTreeMap<i32, &Report>) -> Self {
        let epoch = |id: &i32| reports.get(id).and_then(|report| report.broker_epoch);
        let pairs = reports.iter().flat_map(|(from, report)| {
            let current = report.unreachable_brokers.iter().filter(|(to, known)| epoch(to) == Some(**known));
            current.map(|(to, _)| (*from, *to))
        });
        Self { brokers: reports.keys().filter_map(epoch).count(), pairs: pairs.collect() }
    }

    pub(super) fn targets(&self) -> BTreeSet<i32> {
        self.pairs.iter().map(|(_, to)| *to).collect()
    }

    /// Blames the broker that fails with the most others, until none fails with two. On a tie it keeps the broker that
    /// `was_blamed`. If half the brokers would be blamed, the cause is elsewhere, and it blames none.
    pub(super) fn blame(&self, was_blamed: impl Fn(i32) -> bool) -> Vec<(i32, NodeFault)> {
        let mut others: BTreeMap<i32, BTreeSet<i32>> = BTreeMap::new();
        for (from, to) in &self.pairs {
            others.entry(*from).or_default().insert(*to);
            others.entry(*to).or_default().insert(*from);
        }
        let mut blamed = Vec::new();
        while let Some((2.., _, id)) = others.iter().map(|(id, others)| (others.len(), was_blamed(*id), *id)).max() {
            let affected = others.remove(&id).unwrap_or_default();
            let is_target = affected.iter().all(|from| self.pairs.contains(&(*from, id)));
            blamed.push((
                id,
                if is_target { NodeFault::UnreachableByBrokers } else { NodeFault::CannotConnectToBrokers },
            ));
            others.values_mut().for_each(|others| _ = others.remove(&id));
        }
        // Three brokers that all fail with each other leave one pair.
        let unresolved = usize::from(others.values().any(|others| !others.is_empty()));
        if (blamed.len() + unresolved) * 2 >= self.brokers {
            blamed.clear();
        }
        blamed
    }
}
