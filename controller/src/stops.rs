//! Lets stopping brokers take turns, so that no partition loses two replicas at once.
//!
//! A broker keeps serving, and asks the active controller until it gets its turn. The controller keeps the turns in
//! memory: a broker that has its turn leaves the ISRs at once, and a later controller sees that in the metadata.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use goatq_metadata::image::PartitionImage;
use serde::{Deserialize, Serialize};

/// A broker that has not asked for this long no longer waits.
const REQUEST_LIFETIME: Duration = Duration::from_secs(5);
/// A broker that got its turn counts as stopped for this long, which covers its controlled shutdown.
const TURN_LIFETIME: Duration = Duration::from_secs(30);

/// A broker's request for its turn.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RequestStop {
    pub(crate) id: i32,
    pub(crate) epoch: i64,
    /// The brokers that restarted so recently that clients may not reach them yet.
    pub(crate) returned: BTreeSet<i32>,
    /// The brokers that are starting, or that stopped well before the sender's signal. They are expected back.
    pub(crate) down: BTreeSet<i32>,
}

/// Holds at most one entry per serving broker.
#[derive(Debug, Default)]
pub(crate) struct StopTurns {
    /// In the order of arrival, each with the time at which it last asked.
    waiting: Vec<(RequestStop, Duration)>,
    /// The epoch of each broker that got its turn, and when.
    granted: BTreeMap<i32, (i64, Duration)>,
}

impl StopTurns {
    /// Returns the brokers that the sender must wait for; none if it may stop. `serving` has the epochs of the brokers
    /// that are neither fenced nor shutting down.
    pub(crate) fn ask(
        &mut self,
        request: RequestStop,
        serving: &BTreeMap<i32, i64>,
        partitions: &[&PartitionImage],
        now: Duration,
    ) -> BTreeSet<i32> {
        let sender = request.id;
        match self.waiting.iter_mut().find(|(known, _)| known.id == sender) {
            Some(known) => *known = (request, now),
            None => self.waiting.push((request, now)),
        }
        self.granted.retain(|id, (epoch, at)| serving.get(id) == Some(epoch) && now < *at + TURN_LIFETIME);
        self.waiting.retain(|(it, at)| serving.get(&it.id) == Some(&it.epoch) && now < *at + REQUEST_LIFETIME);
        let is_stopping = |id: &i32| self.granted.contains_key(id) || self.waiting.iter().any(|(it, _)| it.id == *id);
        let all_stop = serving.keys().all(is_stopping);
        let mut awaited = BTreeSet::new();
        for (request, at) in std::mem::take(&mut self.waiting) {
            let missing = self.missing_replicas(&request, partitions);
            let none_returns = all_stop && missing.is_disjoint(&request.down);
            if missing.is_empty() || none_returns || self.granted.contains_key(&request.id) {
                self.granted.insert(request.id, (request.epoch, now));
                continue;
            }
            if request.id == sender {
                awaited = missing;
            }
            self.waiting.push((request, at));
        }
        awaited
    }

    /// Returns the replicas that could not stand in for the broker. New replicas and lost disks do not count.
    fn missing_replicas(&self, request: &RequestStop, partitions: &[&PartitionImage]) -> BTreeSet<i32> {
        let mut missing = BTreeSet::new();
        for partition in partitions.iter().filter(|partition| partition.isr.contains(&request.id)) {
            let counts = |id: &i32| *id != request.id && !partition.adding_replicas.contains(id);
            let is_out = |id: &i32| {
                !partition.isr.contains(id) || self.granted.contains_key(id) || request.returned.contains(id)
            };
            missing.extend(partition.replicas.iter().filter(|id| counts(id) && is_out(id) && !partition.is_lost(**id)));
        }
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Brokers 1 to 3 share a partition, and broker 4 has none. Returns whom broker `id` waits for.
    fn ask(turns: &mut StopTurns, id: i32, isr: &[i32], returned: &[i32]) -> Vec<i32> {
        let returned = returned.iter().copied().collect();
        send(turns, RequestStop { id, epoch: 7, returned, down: BTreeSet::new() }, isr)
    }

    fn send(turns: &mut StopTurns, request: RequestStop, isr: &[i32]) -> Vec<i32> {
        let partition = PartitionImage {
            leader: isr[0],
            leader_epoch: 0,
            partition_epoch: 0,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            unclean_epoch: -1,
            directories: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
        };
        let serving = isr.iter().chain(&[4]).map(|id| (*id, 7)).collect();
        turns.ask(request, &serving, &[&partition], Duration::ZERO).into_iter().collect()
    }

    #[test]
    fn replicas_of_one_partition_stop_in_the_order_of_their_requests() {
        let turns = &mut StopTurns::default();
        assert!(ask(turns, 1, &[1, 2, 3], &[]).is_empty());
        assert_eq!(ask(turns, 2, &[1, 2, 3], &[]), [1], "before the metadata shows the first stop");
        assert!(ask(turns, 1, &[1, 2, 3], &[]).is_empty(), "a repeated request");
        assert_eq!(ask(turns, 2, &[2, 3], &[]), [1]);
        assert_eq!(ask(turns, 2, &[1, 2, 3], &[1]), [1], "it has just returned");
        assert_eq!(ask(turns, 2, &[2, 3], &[]), [1]);
        assert_eq!(ask(turns, 3, &[1, 2, 3], &[]), [2]);
        assert!(ask(turns, 2, &[1, 2, 3], &[]).is_empty());
    }

    #[test]
    fn no_broker_waits_if_all_are_stopping() {
        let turns = &mut StopTurns::default();
        assert_eq!(ask(turns, 2, &[2, 3], &[]), [1]);
        assert!(ask(turns, 4, &[2, 3], &[]).is_empty(), "it shares no partition");
        assert!(ask(turns, 3, &[2, 3], &[]).is_empty());
        assert!(ask(turns, 2, &[2, 3], &[]).is_empty());
    }

    #[test]
    fn the_last_brokers_wait_for_one_that_was_already_down() {
        let turns = &mut StopTurns::default();
        let request = |id| RequestStop { id, epoch: 7, returned: BTreeSet::new(), down: [1].into() };
        assert!(send(turns, request(4), &[2, 3]).is_empty(), "it shares no partition");
        for id in [2, 3, 2] {
            assert_eq!(send(turns, request(id), &[2, 3]), [1]);
        }
    }
}
