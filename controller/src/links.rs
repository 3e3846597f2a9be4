//! Finds nodes that run but cannot do their job, from the [`Report`]s that beacons and their responses carry.
//!
//! A node *hears* a peer whose beacons arrive, and *reaches* a peer that responds to its own. Both together are a
//! *link*. A blocked port breaks one direction, and neither end can tell alone which of them is at fault. So:
//!
//! 1. The active controller resigns in favor of a voter that has more links, or if its own disk stalls.
//! 2. Once no voter has more links, a broken link is the other node's fault.
//! 3. A broker is blamed for failed inter-broker connections only if at least two other brokers are affected.
//!
//! As in [`crate::silence`], a node counts its own ticks, so its own pause accuses no peer.

mod brokers;
pub(crate) mod unfit;

use core::net::IpAddr;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use goatq_metadata::stall::{StallDetector, StallLimits};
use serde::{Deserialize, Serialize};

/// A peer counts as reached for this many timeouts after its last response. Voters probe observers once per timeout.
const REACHED_FOR_TIMEOUTS: u32 = 2;
/// A difference between two voters' links, or between two directions, counts after this many timeouts. Nodes need
/// about as long to reconnect to a peer that has restarted.
const SETTLE_TIMEOUTS: u32 = 3;
/// A write to the metadata log that takes this many timeouts is a stall.
const STALL_TIMEOUTS: u32 = 4;
/// A stall that begins this soon after the last one shows a disk that is slow for good.
const RELAPSE_TIMEOUTS: u32 = 8;
/// Such a disk counts as stalled for this long after its last stall. Otherwise the entry that unfences its broker would
/// stall it again at once.
const PROBATION_TIMEOUTS: u32 = 24;

/// What a node tells a peer about itself. A field that a release does not know takes its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// Whether writes to the metadata log have stopped completing.
    pub(crate) is_stalled: bool,
    /// With `is_stalled`: whether they complete again, after repeated stalls.
    pub(crate) is_on_probation: bool,
    /// From a node without a broker, which no client can ask: whether the disk of the metadata log is full.
    pub(crate) is_disk_full: bool,
    /// The epoch of the node's broker.
    pub(crate) broker_epoch: Option<i64>,
    /// The brokers that it cannot reach on the inter-broker listener, with their epochs.
    pub(crate) unreachable_brokers: BTreeMap<i32, i64>,
    /// From a voter: the number of its links.
    pub(crate) links: usize,
    /// From a voter: whether it could take over as the active controller.
    pub(crate) can_lead: bool,
    /// From a voter: the running brokers that some broker cannot reach. Every broker probes them.
    pub(crate) suspects: BTreeSet<i32>,
    /// The sender's peers that cannot reach the receiver's broker.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) cut_off: BTreeSet<i32>,
    /// The addresses from which other nodes have recently connected to it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) addresses: BTreeMap<i32, IpAddr>,
    /// From the active controller.
    pub(crate) verdict: Option<Verdict>,
}

/// The active controller's findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(crate) leader: i32,
    pub(crate) term: u64,
    pub(crate) faults: BTreeSet<(i32, NodeFault)>,
    /// The controller's applied index, if the receiver's broker is fenced at that index.
    pub(crate) fenced_at: Option<i64>,
}

/// Why a node cannot do its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum NodeFault {
    /// Nothing passes between it and the active controller. It may not be running.
    Absent,
    /// The active controller cannot connect to it.
    Unreachable,
    /// It cannot connect to the active controller.
    CannotConnect,
    /// It is the active controller, and most of its links work in one direction only.
    CutOffController,
    /// Writes to its metadata log do not complete.
    StalledDisk,
    /// Other brokers cannot connect to its inter-broker listener.
    UnreachableByBrokers,
    /// It cannot connect to other brokers.
    CannotConnectToBrokers,
    /// It has no broker, and the disk of its metadata log is full.
    FullDisk,
}

#[derive(Debug)]
struct Peer {
    /// The ticks since its last beacon.
    unheard: Duration,
    /// The ticks since its last response.
    unreached: Duration,
    /// The ticks since the last beacon to it.
    unprobed: Duration,
    /// For how long only one direction has worked.
    one_way: Duration,
    /// For how long neither has.
    absent: Duration,
    /// The longer of both nodes' timeouts.
    timeout: Duration,
    /// `None` from a node that sends no reports.
    report: Option<Report>,
}

impl Peer {
    fn new(timeout: Duration) -> Self {
        let never = Duration::MAX;
        let zero = Duration::ZERO;
        Self { unheard: never, unreached: never, unprobed: never, one_way: zero, absent: zero, timeout, report: None }
    }

    fn is_heard(&self) -> bool {
        self.unheard <= self.timeout
    }

    fn is_reached(&self) -> bool {
        self.unreached <= self.timeout * REACHED_FOR_TIMEOUTS
    }

    fn is_linked(&self) -> bool {
        self.is_heard() && self.is_reached()
    }

    fn current_report(&self) -> Option<&Report> {
        self.report.as_ref().filter(|_| self.is_heard() || self.is_reached())
    }
}

/// What a node knows about itself at a tick.
#[derive(Debug, Default)]
pub(crate) struct LocalState {
    pub(crate) voters: BTreeSet<i32>,
    /// The voters and observers.
    pub(crate) members: BTreeSet<i32>,
    pub(crate) is_leader: bool,
    pub(crate) may_campaign: bool,
    pub(crate) broker_epoch: Option<i64>,
    /// The number of the oldest unfinished write to the metadata log.
    pub(crate) oldest_write: Option<u64>,
}

/// One node's links. It holds at most one report for each member of the quorum.
#[derive(Debug, Default)]
pub(crate) struct Links {
    local_id: i32,
    timeout: Duration,
    local: LocalState,
    peers: BTreeMap<i32, Peer>,
    pub(crate) stall: StallDetector,
    /// See [`Report::unreachable_brokers`].
    pub(crate) unreachable_brokers: BTreeMap<i32, i64>,
    /// Whether the disk of the metadata log is full.
    pub(crate) is_disk_full: bool,
    /// The brokers that are blamed for failed inter-broker connections, and for how long.
    blamed: BTreeMap<i32, (NodeFault, Duration)>,
    suspects: BTreeSet<i32>,
    /// For how long another voter has been fitter to lead than this leader.
    outranked: Duration,
    /// For how long this node still counts as cut off. Its links return one by one, and the last are not at fault.
    reconnecting: Duration,
}

impl Links {
    pub(crate) fn new(local_id: i32, timeout: Duration) -> Self {
        let stall = StallDetector::new(StallLimits {
            timeout: timeout.saturating_mul(STALL_TIMEOUTS),
            probation: Duration::ZERO,
            relapse_window: timeout.saturating_mul(RELAPSE_TIMEOUTS),
            relapse_probation: timeout.saturating_mul(PROBATION_TIMEOUTS),
        });
        Self { local_id, timeout, stall, ..Self::default() }
    }

    /// Counts one beacon interval. Returns the peers that are due a beacon.
    pub(crate) fn tick(&mut self, interval: Duration, local: LocalState) -> Vec<i32> {
        self.stall.tick(interval, local.oldest_write.is_some() && local.oldest_write == self.local.oldest_write);
        let watched = if local.voters.contains(&self.local_id) { &local.members } else { &local.voters };
        self.peers.retain(|id, _| watched.contains(id));
        let mut due = Vec::new();
        for id in watched.iter().filter(|id| **id != self.local_id) {
            let peer = self.peers.entry(*id).or_insert_with(|| Peer::new(self.timeout));
            for age in [&mut peer.unheard, &mut peer.unreached, &mut peer.unprobed, &mut peer.one_way, &mut peer.absent]
            {
                *age = age.saturating_add(interval);
            }
            if peer.is_heard() == peer.is_reached() || peer.report.is_none() {
                peer.one_way = Duration::ZERO;
            }
            if peer.is_heard() || peer.is_reached() {
                peer.absent = Duration::ZERO;
            }
            let has_returned = peer.is_heard() && !peer.is_reached();
            if local.voters.contains(id) || has_returned || peer.unprobed >= self.timeout {
                peer.unprobed = Duration::ZERO;
                due.push(*id);
            }
        }
        self.local = local;
        self.blame_brokers(interval);
        self.outranked = if self.is_outranked() { self.outranked.saturating_add(interval) } else { Duration::ZERO };
        self.reconnecting =
            if self.is_cut_off() { self.timeout * SETTLE_TIMEOUTS } else { self.reconnecting.saturating_sub(interval) };
        due
    }

    /// Records a peer's beacon, which has that peer's timeout.
    pub(crate) fn on_beacon(&mut self, id: i32, timeout: Duration, report: Option<Report>) {
        if let Some(peer) = self.peers.get_mut(&id) {
            (peer.unheard, peer.timeout, peer.report) = (Duration::ZERO, timeout.max(self.timeout), report);
        }
    }

    /// Records a peer's response to a beacon.
    pub(crate) fn on_response(&mut self, id: i32, report: Option<Report>) {
        if let Some(peer) = self.peers.get_mut(&id) {
            (peer.unreached, peer.report) = (Duration::ZERO, report);
        }
    }

    /// Returns this node's report, without a verdict.
    pub(crate) fn report(&self) -> Report {
        let linked_voters = self.linked().filter(|id| self.local.voters.contains(id)).count();
        let has_majority = linked_voters + 1 > self.local.voters.len() / 2;
        Report {
            is_stalled: self.stall.is_suspended(),
            is_on_probation: self.stall.is_on_probation(),
            is_disk_full: self.reports_full_disk(),
            broker_epoch: self.local.broker_epoch,
            unreachable_brokers: self.unreachable_brokers.clone(),
            links: self.linked().count(),
            can_lead: has_majority && self.local.may_campaign && !self.stall.is_suspended(),
            suspects: self.suspects.clone(),
            cut_off: BTreeSet::new(),
            addresses: BTreeMap::new(),
            verdict: None,
        }
    }

    fn reports_full_disk(&self) -> bool {
        // Without beacons, neither the id nor the broker epoch is known here.
        self.is_disk_full && !self.timeout.is_zero() && self.local.broker_epoch.is_none()
    }

    fn linked(&self) -> impl Iterator<Item = i32> + '_ {
        self.peers.iter().filter(|(_, peer)| peer.is_linked()).map(|(id, _)| *id)
    }

    fn current_reports(&self) -> impl Iterator<Item = (i32, &Report)> {
        self.peers.iter().filter_map(|(id, peer)| Some((*id, peer.current_report()?)))
    }

    /// Returns the voter that should lead instead of this node. It must be reached, to receive the leadership.
    fn fitter_voter(&self) -> Option<i32> {
        let own_links = self.linked().count();
        let voters = self.peers.iter().filter(|(id, peer)| self.local.voters.contains(id) && peer.is_reached());
        let able = voters.filter_map(|(id, peer)| Some((peer.report.as_ref().filter(|it| it.can_lead)?.links, *id)));
        able.max().filter(|(links, _)| *links > own_links || self.stall.is_suspended()).map(|(_, id)| id)
    }

    /// Whether this node leads although another voter is fitter. It then fences no broker on its own evidence.
    pub(crate) fn is_outranked(&self) -> bool {
        self.local.is_leader && self.fitter_voter().is_some()
    }

    /// Returns the voter to transfer the leadership to, once per settling time.
    pub(crate) fn take_successor(&mut self) -> Option<i32> {
        let settling = if self.stall.is_suspended() { self.timeout } else { self.timeout * SETTLE_TIMEOUTS };
        let successor = self.fitter_voter().filter(|_| self.outranked >= settling)?;
        self.outranked = Duration::ZERO;
        Some(successor)
    }

    fn blame_brokers(&mut self, interval: Duration) {
        let own = self.report();
        // A paused broker fails every probe too, but is left to the silence and session timeouts.
        let running = self.peers.iter().filter(|(_, peer)| peer.unheard <= peer.timeout / 2);
        let reports = running.filter_map(|(id, peer)| Some((*id, peer.report.as_ref()?)));
        let is_voter = self.local.voters.contains(&self.local_id);
        let reports = reports.chain([(self.local_id, &own)]).filter(|_| is_voter);
        let failures = brokers::Failures::among(reports.collect());
        let before = std::mem::take(&mut self.blamed);
        for (id, fault) in failures.blame(|id| before.contains_key(&id)) {
            let duration = before.get(&id).map_or(Duration::ZERO, |(_, duration)| duration.saturating_add(interval));
            self.blamed.insert(id, (fault, duration));
        }
        self.suspects = failures.targets();
    }

    /// Returns the peers whose own reports say that they cannot reach the current process of `broker`.
    pub(crate) fn cut_off_from(&self, broker: i32) -> impl Iterator<Item = i32> {
        let epoch = if broker == self.local_id {
            self.local.broker_epoch
        } else {
            self.peers.get(&broker).and_then(|peer| peer.report.as_ref()?.broker_epoch)
        };
        self.current_reports()
            .filter(move |(_, report)| epoch.is_some() && report.unreachable_brokers.get(&broker) == epoch.as_ref())
            .map(|(id, _)| id)
    }

    /// Returns the brokers that cannot reach this one, by their own reports or by those that a peer has passed on.
    pub(crate) fn cut_off_brokers(&self) -> BTreeSet<i32> {
        let relayed = self.current_reports().flat_map(|(_, report)| &report.cut_off);
        relayed.copied().chain(self.cut_off_from(self.local_id)).collect()
    }

    /// Returns the brokers that a voter has asked every broker to probe.
    pub(crate) fn suspects(&self) -> BTreeSet<i32> {
        self.current_reports().flat_map(|(_, report)| &report.suspects).chain(&self.suspects).copied().collect()
    }

    /// On the active controller, returns the nodes whose brokers should give way to others; see [`unfit`]. A node that
    /// cannot connect is left to its session: its heartbeats stop too.
    pub(crate) fn unfit(&self) -> Vec<(i32, NodeFault)> {
        use NodeFault::{Absent, CannotConnect, CutOffController, FullDisk};
        let fences = |fault: &NodeFault| !matches!(fault, Absent | CannotConnect | CutOffController | FullDisk);
        // After a stall of shared storage, the others' reports of their recovery are still on the way.
        let is_shared =
            |fault: &NodeFault| *fault == NodeFault::StalledDisk && self.stall.was_overdue_within(self.timeout);
        self.faults().into_iter().filter(|(_, fault)| fences(fault) && !is_shared(fault)).collect()
    }

    /// Returns the nodes whose metadata disk counts as stalled, but works now.
    pub(crate) fn on_probation(&self) -> BTreeSet<i32> {
        let peers = self.current_reports().filter(|(_, report)| report.is_on_probation).map(|(id, _)| id);
        peers.chain(self.stall.is_on_probation().then_some(self.local_id)).collect()
    }

    /// Whether this node should not wait for its metadata disk. On probation it does, unless a voter is fitter.
    pub(crate) fn distrusts_disk(&self) -> bool {
        self.stall.is_suspended() && (!self.stall.is_on_probation() || self.fitter_voter().is_some())
    }

    fn one_way_faults(&self) -> BTreeSet<(i32, NodeFault)> {
        // A stalled broker that polls for its requests may stop responding to beacons too.
        let is_stalled = |peer: &Peer| peer.report.as_ref().is_some_and(|report| report.is_stalled);
        let one_way =
            self.peers.iter().filter(|(_, peer)| peer.one_way >= self.timeout * SETTLE_TIMEOUTS && !is_stalled(peer));
        let fault = |peer: &Peer| if peer.is_heard() { NodeFault::Unreachable } else { NodeFault::CannotConnect };
        one_way.map(|(id, peer)| (*id, fault(peer))).collect()
    }

    /// Whether most of this node's links work in one direction only.
    fn is_cut_off(&self) -> bool {
        self.one_way_faults().len() > self.linked().count() + 1
    }

    /// On the active controller, returns the nodes at fault.
    pub(crate) fn faults(&self) -> BTreeSet<(i32, NodeFault)> {
        let mut faults = self.one_way_faults();
        if !faults.is_empty() && (!self.reconnecting.is_zero() || self.is_outranked()) {
            faults = [(self.local_id, NodeFault::CutOffController)].into();
        }
        let absent = self.peers.iter().filter(|(_, peer)| peer.absent >= self.timeout * SETTLE_TIMEOUTS);
        faults.extend(absent.filter(|_| !self.is_outranked()).map(|(id, _)| (*id, NodeFault::Absent)));
        let stalled = self.current_reports().filter(|(_, report)| report.is_stalled).map(|(id, _)| id);
        let stalled = stalled.chain(self.stall.is_suspended().then_some(self.local_id));
        faults.extend(stalled.map(|id| (id, NodeFault::StalledDisk)));
        let full = self.current_reports().filter(|(_, report)| report.is_disk_full).map(|(id, _)| id);
        faults
            .extend(full.chain(self.reports_full_disk().then_some(self.local_id)).map(|id| (id, NodeFault::FullDisk)));
        let blamed = self.blamed.iter().filter(|(_, (_, duration))| *duration >= self.timeout);
        faults.extend(blamed.map(|(id, (fault, _))| (*id, *fault)));
        faults
    }

    /// Returns the newest verdict that a peer has sent recently.
    pub(crate) fn verdict(&self) -> Option<&Verdict> {
        self.current_reports().filter_map(|(_, report)| report.verdict.as_ref()).max_by_key(|verdict| verdict.term)
    }

    /// Whether writes to this node's metadata log have stopped completing.
    pub(crate) fn is_stalled(&self) -> bool {
        self.stall.is_suspended()
    }
}

#[cfg(test)]
mod tests;
