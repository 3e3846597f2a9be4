//! Chooses the brokers to probe, and decides which of them are unreachable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A broker is unreachable once every probe has failed for this long.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);
/// While a probe fails, this many other brokers are probed too. If they fail as well, this broker is at fault.
const CONTROLS: usize = 2;

/// Another broker, as the metadata has it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Broker {
    pub(super) epoch: i64,
    pub(super) is_fenced: bool,
}

/// Holds at most two entries per registered broker.
#[derive(Debug, Default)]
pub(super) struct ProbeTargets {
    /// The epoch of each broker whose last probe failed, and the start of the first such probe.
    failing: BTreeMap<i32, (i64, Duration)>,
    /// The epoch in which each broker last responded. A new process may have a wrong address or a new firewall, and
    /// must be found before it leads a partition.
    responded: BTreeMap<i32, i64>,
}

impl ProbeTargets {
    /// Returns the ids and epochs to probe now. `failures` are the brokers to which a connection has failed since the
    /// last call. A fenced broker is probed only while the voters name it in `suspects`, so a stopped one is not.
    pub(super) fn due(
        &mut self,
        brokers: &BTreeMap<i32, Broker>,
        failures: &BTreeSet<i32>,
        suspects: &BTreeSet<i32>,
    ) -> Vec<(i32, i64)> {
        self.responded.retain(|id, epoch| brokers.get(id).is_some_and(|broker| broker.epoch == *epoch));
        let is_watched = |id: &i32, broker: &Broker| !broker.is_fenced || suspects.contains(id);
        self.failing
            .retain(|id, (epoch, _)| brokers.get(id).is_some_and(|it| it.epoch == *epoch && is_watched(id, it)));
        let is_doubted = |id: &i32| failures.contains(id) || suspects.contains(id) || !self.responded.contains_key(id);
        let (doubted, others): (Vec<_>, Vec<_>) =
            brokers.iter().filter(|(id, broker)| is_watched(id, broker)).partition(|(id, _)| is_doubted(id));
        let needs_controls = doubted.iter().any(|(id, broker)| !broker.is_fenced && self.failing.contains_key(id));
        let controls = others.into_iter().take(if needs_controls { CONTROLS } else { 0 });
        doubted.into_iter().chain(controls).map(|(id, broker)| (*id, broker.epoch)).collect()
    }

    /// Records the result of a probe that began at `started`.
    pub(super) fn record(&mut self, (id, epoch): (i32, i64), responded: bool, started: Duration) {
        if responded {
            self.failing.remove(&id);
            self.responded.insert(id, epoch);
        } else {
            self.responded.remove(&id);
            self.failing.entry(id).or_insert((epoch, started));
        }
    }

    /// Returns the ids and epochs of the unreachable brokers.
    pub(super) fn unreachable(&self, now: Duration) -> BTreeMap<i32, i64> {
        let lasting = self.failing.iter().filter(|(_, (_, since))| now.saturating_sub(*since) >= UNREACHABLE_AFTER);
        lasting.map(|(id, (epoch, _))| (*id, *epoch)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_probed_after_a_start_or_a_failure_until_it_responds_or_stops() {
        let due = |targets: &mut ProbeTargets, first: Broker, failures: &[i32], suspects: &[i32]| {
            let others = (2..=4).map(|id| (id, Broker { epoch: 7, is_fenced: false }));
            let brokers = others.chain([(1, first)]).collect();
            let due = targets.due(&brokers, &failures.iter().copied().collect(), &suspects.iter().copied().collect());
            due.into_iter().map(|(id, _)| id).collect::<Vec<_>>()
        };
        let (serving, fenced) = (Broker { epoch: 7, is_fenced: false }, Broker { epoch: 7, is_fenced: true });
        let (targets, at) = (&mut ProbeTargets::default(), Duration::from_secs);
        assert_eq!(due(targets, serving, &[], &[]), [1, 2, 3, 4]);
        (1..=4).for_each(|id| targets.record((id, 7), true, at(0)));
        assert!(due(targets, serving, &[], &[]).is_empty());
        assert_eq!(due(targets, serving, &[1], &[]), [1]);
        targets.record((1, 7), false, at(10));
        assert!(targets.unreachable(at(11)).is_empty());
        assert_eq!(due(targets, serving, &[], &[]), [1, 2, 3], "with two controls");
        assert_eq!(due(targets, fenced, &[], &[1]), [1]);
        assert_eq!(targets.unreachable(at(12)), [(1, 7)].into());
        targets.record((1, 7), true, at(12));
        assert!(targets.unreachable(at(20)).is_empty());
        assert_eq!(due(targets, Broker { epoch: 8, ..serving }, &[], &[]), [1], "restarted");
        for (gone, expected) in [(fenced, &[][..]), (Broker { epoch: 8, ..serving }, &[1])] {
            targets.record((1, 7), false, at(10));
            assert_eq!(due(targets, gone, &[], &[]), expected);
            assert!(targets.unreachable(at(20)).is_empty());
        }
    }
}
