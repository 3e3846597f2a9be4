//! Finds nodes that have stopped without closing their connections.
//!
//! Every node sends a [`Beacon`] to every voter at a fixed interval. A voter *misses* a node whose beacons have stopped
//! for the timeout, and names it in its own beacons. A node that a majority of the voters miss is *silent*.
//!
//! 1. A voter counts its own ticks instead of reading a clock, so a pause of the voter adds at most one interval.
//! 2. A voter judges only the process that sent the beacons, by its broker epoch or term. A process that sends none,
//!    such as one of an older release, is left to the session and election timeouts.
//! 3. Of the sender's and the voter's timeout, the longer applies.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use goatq_metadata::image::MetadataImage;
use serde::{Deserialize, Serialize};

use crate::links::Report;

/// Beacons, and ticks, in one timeout.
pub(crate) const BEACONS_PER_TIMEOUT: u32 = 5;
/// A voter forgets a node after this many timeouts without a beacon.
const FORGET_AFTER_TIMEOUTS: u32 = 10;

/// Shows that a node's process runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Beacon {
    pub(crate) node_id: i32,
    /// The sender's `node.silence.timeout.ms`.
    pub(crate) timeout: Duration,
    /// The sender's broker epoch, if it may be fenced for silence.
    pub(crate) broker_epoch: Option<i64>,
    /// The sender's term, if it takes part in replacing a silent quorum leader.
    pub(crate) term: Option<u64>,
    /// The last index of the sender's metadata log.
    pub(crate) last_index: Option<u64>,
    /// The nodes that the sender misses.
    pub(crate) missed: BTreeSet<i32>,
    /// Absent in the beacons of release 0.2.
    #[serde(default)]
    pub(crate) report: Option<Report>,
}

#[derive(Debug)]
struct WatchedNode {
    beacon: Beacon,
    /// The sum of the ticks since the last contact. It exceeds the real time by less than one interval.
    age: Duration,
}

impl WatchedNode {
    fn is_late(&self) -> bool {
        self.age > self.beacon.timeout / 2
    }

    fn is_missed(&self) -> bool {
        self.age > self.beacon.timeout
    }
}

/// One voter's view of the other nodes. It holds at most one beacon for each member of the quorum.
#[derive(Debug, Default)]
pub(crate) struct SilenceDetector {
    local_id: i32,
    timeout: Duration,
    voters: BTreeSet<i32>,
    nodes: BTreeMap<i32, WatchedNode>,
    /// How often a node's beacons stopped for half the timeout.
    pub(crate) late_count: u64,
    /// How often they stopped for the whole timeout.
    pub(crate) missed_count: u64,
}

impl SilenceDetector {
    pub(crate) fn new(local_id: i32, timeout: Duration) -> Self {
        Self { local_id, timeout, ..Self::default() }
    }

    /// Counts one beacon interval.
    pub(crate) fn tick(&mut self, voters: BTreeSet<i32>) {
        self.voters = voters;
        let is_voter = self.voters.contains(&self.local_id);
        self.nodes.retain(|_, node| is_voter && node.age / FORGET_AFTER_TIMEOUTS < node.beacon.timeout);
        for node in self.nodes.values_mut() {
            let was_late = node.is_late();
            let was_missed = node.is_missed();
            node.age = node.age.saturating_add(self.timeout / BEACONS_PER_TIMEOUT);
            self.late_count += u64::from(node.is_late() && !was_late);
            self.missed_count += u64::from(node.is_missed() && !was_missed);
        }
    }

    /// Stops watching the nodes that have left the quorum. Their beacons are ignored, so they would appear silent.
    pub(crate) fn retain_members(&mut self, is_member: impl Fn(i32) -> bool) {
        self.nodes.retain(|id, _| is_member(*id));
    }

    pub(crate) fn record_beacon(&mut self, mut beacon: Beacon) {
        self.on_return(beacon.node_id);
        beacon.timeout = beacon.timeout.max(self.timeout);
        self.nodes.insert(beacon.node_id, WatchedNode { beacon, age: Duration::ZERO });
    }

    /// Records another message from a node. A missed node is no longer watched until its next beacon; otherwise a broker
    /// whose beacons alone fail would be fenced again after each heartbeat.
    pub(crate) fn record_contact(&mut self, id: i32) {
        self.on_return(id);
        match self.nodes.get_mut(&id) {
            Some(node) if !node.is_missed() => node.age = Duration::ZERO,
            _ => drop(self.nodes.remove(&id)),
        }
    }

    /// If a node returns while this voter misses most, the voter itself was probably cut off. The others are about to
    /// reconnect too, and are left to their sessions.
    fn on_return(&mut self, id: i32) {
        if self.nodes.get(&id).is_some_and(WatchedNode::is_missed) && self.missed().count() * 2 > self.nodes.len() + 1 {
            self.nodes.retain(|_, node| !node.is_missed());
        }
    }

    /// Whether a node's beacons arrive in time.
    pub(crate) fn hears(&self, id: i32) -> bool {
        self.nodes.get(&id).is_some_and(|node| !node.is_late())
    }

    /// Whether a node's broker has agreed to be fenced for its silence.
    pub(crate) fn may_fence(&self, id: i32) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.beacon.broker_epoch.is_some())
    }

    /// Returns the nodes that this voter misses.
    pub(crate) fn missed(&self) -> impl Iterator<Item = i32> + '_ {
        self.nodes.iter().filter(|(_, node)| node.is_missed()).map(|(id, _)| *id)
    }

    /// Returns the current beacons of the other voters that miss a node.
    fn confirmations(&self, id: i32) -> impl Iterator<Item = &Beacon> {
        let current = self.voters.iter().filter_map(|voter| self.nodes.get(voter)).filter(|voter| !voter.is_late());
        current.map(|voter| &voter.beacon).filter(move |beacon| beacon.missed.contains(&id))
    }

    fn is_majority_with(&self, others: usize) -> bool {
        others + 1 > self.voters.len() / 2
    }

    /// Returns the last beacon of each silent node.
    pub(crate) fn silent(&self) -> impl Iterator<Item = &Beacon> {
        let missed = self.nodes.values().filter(|node| node.is_missed()).map(|node| &node.beacon);
        missed.filter(|beacon| self.is_majority_with(self.confirmations(beacon.node_id).count()))
    }

    /// Whether this voter, whose log ends at `last_index`, should start an election against the leader of `term`. Only
    /// the voter with the longest log does, because the others could not win and would split the vote.
    pub(crate) fn should_replace(&self, leader: i32, term: u64, last_index: Option<u64>) -> bool {
        let others = || self.confirmations(leader).filter(|beacon| beacon.term == Some(term));
        let own_rank = (last_index, Reverse(self.local_id));
        self.silent().any(|beacon| beacon.node_id == leader && beacon.term == Some(term))
            && self.is_majority_with(others().count())
            && others().all(|other| (other.last_index, Reverse(other.node_id)) < own_rank)
    }

    /// Returns the silent brokers, or `None` if there are none.
    pub(crate) fn silent_brokers(&self) -> Option<SilentBrokers> {
        self.failed_brokers(self.silent().filter_map(|beacon| Some((beacon.node_id, beacon.broker_epoch?))).collect())
    }

    /// Treats the brokers with these ids and epochs as the silent ones.
    pub(crate) fn failed_brokers(&self, silent: Vec<(i32, i64)>) -> Option<SilentBrokers> {
        let late = self.nodes.iter().filter(|(_, node)| node.is_late()).map(|(id, _)| *id);
        let late = late.chain(silent.iter().map(|(id, _)| *id));
        (!silent.is_empty()).then(|| late.collect()).map(|late| SilentBrokers { silent, late })
    }
}

/// A copy of the detector's result, so that a search through all partitions delays no beacon.
#[derive(Debug)]
pub(crate) struct SilentBrokers {
    /// Ids and broker epochs.
    silent: Vec<(i32, i64)>,
    /// Includes the silent brokers.
    late: BTreeSet<i32>,
}

impl SilentBrokers {
    /// Returns the id and epoch of each broker to fence: it is in the ISR of a partition that a live replica can lead.
    /// Fencing any other broker restores nothing, so it keeps its session.
    pub(crate) fn to_fence(&self, image: &MetadataImage) -> Vec<(i32, i64)> {
        let is_live = |id: &i32| image.brokers.may_lead(*id) && !self.late.contains(id);
        let blocks_partition = |(id, epoch): &(i32, i64)| {
            let partitions = image.topics.iter().flat_map(|topic| &topic.partitions);
            let mut in_sync = partitions.filter(|partition| partition.isr.contains(id));
            image.brokers.get(*id).is_some_and(|broker| broker.epoch == *epoch && !broker.fenced)
                && in_sync.any(|partition| partition.isr.iter().chain(&partition.elr).any(is_live))
        };
        self.silent.iter().copied().filter(blocks_partition).collect()
    }
}

#[cfg(test)]
mod tests;
