//! Feeds [`crate::links`] and carries out what it decides.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicI64, AtomicU64, Ordering},
    time::Duration,
};

use goatq_metadata::{
    decide::{TopicDefaults, unreachable::ReplaceLeader},
    image::MetadataImage,
    planted::Planted,
};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Controller, sessions::Fencing};
use crate::{
    links::{Links, LocalState, NodeFault, Report, Verdict, unfit::UnfitNodes},
    raft::Vote,
};

#[derive(Default)]
pub(super) struct LinkState {
    pub(super) links: Mutex<Links>,
    /// This node's report as of the last tick.
    report: Mutex<Option<Report>>,
    /// [`Verdict::fenced_at`] of the last verdict, or 0. No broker is registered at index 0.
    fenced_at: AtomicI64,
    /// The last term in which this node has resigned. With a stalled disk, it goes on believing that it leads.
    resigned_term: AtomicU64,
    topic_defaults: TopicDefaults,
}

impl LinkState {
    pub(super) fn new(topic_defaults: TopicDefaults) -> Self {
        Self { topic_defaults, ..Self::default() }
    }
}

impl Controller {
    /// Returns a metadata index at which this node's broker is fenced, if the active controller has said that it is.
    /// The news arrives even when the metadata does not.
    pub fn fenced_at(&self) -> Option<i64> {
        Some(self.running.links.fenced_at.load(Ordering::Relaxed)).filter(|index| *index > 0)
    }

    /// Records that other brokers, whose metadata must be newer than `index`, find this node's broker fenced.
    pub fn assume_fenced_after(&self, index: i64) {
        self.running.links.fenced_at.store(index.saturating_add(1), Ordering::Relaxed);
    }

    /// Returns the running brokers that some broker cannot reach. The local broker should probe them.
    pub fn suspected_brokers(&self) -> BTreeSet<i32> {
        self.running.links.links.lock().suspects()
    }

    /// Returns the brokers that report that they cannot reach the local one.
    pub fn cut_off_brokers(&self) -> BTreeSet<i32> {
        self.running.links.links.lock().cut_off_brokers()
    }

    /// Tells the voters which brokers, by id and epoch, the local broker cannot reach on the inter-broker listener.
    pub fn report_unreachable_brokers(&self, brokers: BTreeMap<i32, i64>) {
        self.running.links.links.lock().unreachable_brokers = brokers;
    }

    /// Records whether the disk of the metadata log is full. A node without a broker tells the active controller.
    pub fn report_full_disk(&self, is_full: bool) {
        self.running.links.links.lock().is_disk_full = is_full;
    }

    /// Records whether the device of the metadata log completes writes, so that a slow one does not count as hung.
    pub fn report_busy_disk(&self, is_busy: bool) {
        self.running.links.links.lock().stall.set_busy(is_busy);
    }

    pub(super) fn start_links(&self, node_id: i32, timeout: Duration) {
        *self.running.links.links.lock() = Links::new(node_id, timeout.max(self.running.election_timeout));
    }

    /// Counts one beacon interval, and resigns if another voter is fitter. Returns the nodes that are due a beacon.
    pub(super) fn tick_links(&self, interval: Duration, voters: BTreeSet<i32>) -> Vec<i32> {
        let running = &self.running;
        let may_campaign = {
            let gate = running.guard.elections.lock();
            gate.open && !gate.disk_replaced
        };
        let members = running.members.ids().into_iter().filter_map(|id| i32::try_from(id).ok());
        let local = LocalState {
            members: members.chain(voters.iter().copied()).collect(),
            voters,
            is_leader: running.is_leader() && !running.planted.is_some_and(Planted::leads_while_unreachable),
            may_campaign,
            broker_epoch: *running.beacons.broker_epoch.lock(),
            oldest_write: running.guard.log.oldest_write(),
        };
        let mut links = running.links.links.lock();
        let due = links.tick(interval, local);
        if let Some(successor) = links.take_successor().and_then(|id| u64::try_from(id).ok()) {
            let reason = match links.is_stalled() {
                true => "writes to its metadata log do not complete",
                false => "its successor has working connections with more nodes",
            };
            let term = running.server_metrics().vote.leader_id.term;
            if running.links.resigned_term.swap(term, Ordering::Relaxed) != term {
                tracing::warn!(successor, "this node resigns as the active controller: {reason}");
            }
            let raft = running.raft.clone();
            tokio::spawn(async move { raft.trigger().transfer_leader(successor).await });
        }
        let mut report = links.report();
        drop(links);
        running.addresses.add_to(&mut report);
        let verdict = self.own_verdict();
        if verdict.is_some() {
            *running.quorum_contact.lock() = Instant::now();
        }
        *running.links.report.lock() = Some(Report { verdict, ..report });
        due
    }

    /// Returns this node's report to another, or `None` before the first tick.
    pub(super) fn report_for(&self, receiver: i32) -> Option<Report> {
        let mut report = self.running.links.report.lock().clone()?;
        report.cut_off = self.running.links.links.lock().cut_off_from(receiver).collect();
        report.verdict = report.verdict.filter(|_| self.running.is_leader()).map(|verdict| {
            let image = self.image();
            let is_fenced = image.brokers.get(receiver).is_some_and(|broker| broker.fenced);
            Verdict { fenced_at: is_fenced.then_some(image.applied_index), ..verdict }
        });
        Some(report)
    }

    /// Returns this node's verdict if it leads a majority.
    pub(super) fn own_verdict(&self) -> Option<Verdict> {
        let vote = self.running.server_metrics().vote;
        let leader = i32::try_from(*self.running.raft.node_id()).ok()?;
        if !self.leads_majority() || vote.leader_id.voted_for != *self.running.raft.node_id() || !vote.committed {
            return None;
        }
        let image = self.image();
        let mut faults = self.running.links.links.lock().faults();
        // A broker that was shut down or unregistered is absent on purpose.
        let is_expected = |id| match image.brokers.get(id) {
            Some(broker) => !broker.in_controlled_shutdown,
            None => self.member(id).is_some_and(|(_, is_voter)| is_voter),
        };
        faults.retain(|(id, fault)| *fault != NodeFault::Absent || is_expected(*id));
        Some(Verdict { leader, term: vote.leader_id.term, faults, fenced_at: None })
    }

    /// Records a node's beacon, which has a timeout, or its response to one.
    pub(super) fn on_report(&self, sender: i32, beacon_timeout: Option<Duration>, report: Option<Report>) {
        report.iter().for_each(|report| self.running.addresses.take_from(report));
        if let Some(verdict) = report.as_ref().and_then(|report| report.verdict.as_ref())
            && verdict.term >= self.running.server_metrics().vote.leader_id.term
        {
            self.running.links.fenced_at.store(verdict.fenced_at.unwrap_or(0), Ordering::Relaxed);
            self.yield_to(verdict);
        }
        let mut links = self.running.links.links.lock();
        match beacon_timeout {
            Some(timeout) => links.on_beacon(sender, timeout, report),
            None => links.on_response(sender, report),
        }
    }

    /// Ends this node's leadership if it has lost its majority to another leader. A leader that has resigned sends no
    /// heartbeats, so without incoming connections Raft would never learn that. The verdict stands in for that leader's
    /// heartbeat.
    fn yield_to(&self, verdict: &Verdict) {
        let Ok(leader) = u64::try_from(verdict.leader) else { return };
        if self.running.is_leader() && !self.leads_majority() {
            let raft = self.running.raft.clone();
            let vote = Vote::new_committed(verdict.term, leader);
            let heartbeat = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
            // A stalled disk keeps Raft from responding.
            tokio::spawn(tokio::time::timeout(self.running.election_timeout, async move {
                raft.append_entries(heartbeat).await
            }));
        }
    }

    /// See [`Links::is_outranked`].
    pub(super) fn is_outranked(&self) -> bool {
        self.running.links.links.lock().is_outranked()
    }

    /// Whether the disk of the metadata log has stalled, and a write still waits for it.
    pub(super) fn waits_for_disk(&self) -> bool {
        self.running.links.links.lock().distrusts_disk() && self.running.guard.log.oldest_write().is_some()
    }

    /// See [`Links::unfit`].
    pub(super) fn unfit_nodes(&self) -> Vec<(i32, NodeFault)> {
        self.running.links.links.lock().unfit()
    }

    /// See [`UnfitNodes::gives_way`].
    pub(super) fn gives_way(&self, id: i32, image: &MetadataImage) -> bool {
        let links = self.running.links.links.lock();
        let unfit = UnfitNodes { faults: links.unfit(), on_probation: links.on_probation() };
        drop(links);
        unfit.gives_way(id, image, &self.running.links.topic_defaults)
    }

    /// Returns the brokers that followers cannot reach, but that are not fenced.
    pub(super) fn unreachable_leaders(&self, image: &MetadataImage) -> Vec<i32> {
        let unreachable = self.unfit_nodes().into_iter().filter(|(_, fault)| *fault == NodeFault::UnreachableByBrokers);
        unreachable.map(|(id, _)| id).filter(|id| image.brokers.may_lead(*id)).collect()
    }

    /// Leaves those brokers only the partitions that no other can lead.
    pub(super) async fn replace_unreachable_leaders(&self, image: &MetadataImage) {
        for id in self.unreachable_leaders(image) {
            let unfit = self.unfit_nodes().into_iter().map(|(other, _)| other).chain([id]).collect();
            let command = ReplaceLeader { id, unfit };
            if command.is_needed(image)
                && let Ok(partitions) = self.submit_here(command).await
            {
                tracing::warn!(
                    broker = id,
                    partitions,
                    "moved leaderships off a broker that other brokers cannot reach"
                );
            }
        }
    }

    /// Returns the unfit brokers whose fencing lets another replica serve, and the stalled ones that serve nothing.
    pub(super) fn unfit_brokers_to_fence(&self, image: &MetadataImage) -> Vec<Fencing> {
        let unfit: BTreeMap<_, _> = self.unfit_nodes().into_iter().collect();
        let brokers = unfit.keys().filter_map(|id| image.brokers.get(*id)).filter(|broker| !broker.fenced);
        let brokers: Vec<_> = brokers.map(|broker| (broker.id, broker.epoch)).collect();
        let is_in_sync = |id| image.topics.all().flat_map(|topic| &topic.partitions).any(|one| one.isr.contains(id));
        let is_idle = |id| unfit.get(id) == Some(&NodeFault::StalledDisk) && !is_in_sync(id);
        let idle: Vec<_> = brokers.iter().filter(|(id, _)| is_idle(id)).copied().collect();
        let failed = self.running.beacons.detector.lock().failed_brokers(brokers);
        let reason = |id| match unfit.get(&id) {
            Some(NodeFault::StalledDisk) => "writes to its metadata log do not complete",
            Some(NodeFault::Unreachable) => "the active controller cannot reach it, so it gets no metadata",
            _ => "its connections with other brokers fail",
        };
        failed
            .iter()
            .flat_map(|failed| failed.to_fence(image))
            .chain(idle)
            .filter(|(id, _)| self.gives_way(*id, image))
            .map(|broker| (broker, reason(broker.0)))
            .collect()
    }
}
