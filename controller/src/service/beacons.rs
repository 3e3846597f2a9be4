//! Exchanges beacons with the other nodes, and acts on the nodes that [`crate::silence`] finds silent.

use std::{collections::BTreeSet, sync::OnceLock, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use goatq_metadata::image::MetadataImage;
use goatq_metadata::silence::SilenceConfig;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::MissedTickBehavior;

use super::{Controller, QuorumNode, SubmitError, calls::LeaderRequest};
use crate::{
    links::Report,
    raft::guard::NodeClient,
    silence::{BEACONS_PER_TIMEOUT, Beacon, SilenceDetector},
};

/// Shorter timeouts count as this one.
const MIN_TIMEOUT: Duration = Duration::from_millis(50);
/// How often a stopping node asks whether the voters are still there.
const PROBES_PER_ELECTION_TIMEOUT: u32 = 10;

#[derive(Default)]
pub(super) struct Beacons {
    pub(super) config: OnceLock<SilenceConfig>,
    pub(super) detector: Mutex<SilenceDetector>,
    /// The epoch in the local broker's last heartbeat.
    pub(super) broker_epoch: Mutex<Option<i64>>,
}

/// Any node handles this call. Without a beacon, it only checks that the node responds.
pub(super) type BeaconCall = Option<Beacon>;

impl LeaderRequest for BeaconCall {
    const NAME: &'static str = "Beacon";
    /// `None` unless both nodes send reports. Release 0.2 accepts no other response.
    type Answer = Option<Report>;

    async fn answer(self, controller: &Controller) -> Result<Option<Report>, SubmitError> {
        let Some(mut beacon) = self.filter(|beacon| controller.is_member(beacon.node_id)) else { return Ok(None) };
        beacon.missed.retain(|id| controller.is_member(*id));
        let sender = beacon.node_id;
        let report = beacon.report.take();
        let may_confirm = !beacon.missed.is_empty();
        let wants_report = report.is_some() && controller.running.beacons.config.get().is_some();
        controller.on_report(sender, Some(beacon.timeout), report);
        controller.running.beacons.detector.lock().record_beacon(beacon);
        if may_confirm {
            controller.wake_if_any_failed();
        }
        Ok(wants_report.then(|| controller.report_for(sender)).flatten())
    }
}

impl Controller {
    /// Sends beacons and, on a voter, watches those of other nodes, until the controller stops. Run it, and the
    /// transport, on a thread that neither clients nor disks can delay.
    pub async fn detect_silence(self, config: SilenceConfig) {
        let running = &self.running;
        let beacons = &self.running.beacons;
        let config = beacons.config.get_or_init(|| config);
        let node_id = self.status().node_id;
        let timeout = config.timeout.max(MIN_TIMEOUT);
        *beacons.detector.lock() = SilenceDetector::new(node_id, timeout);
        self.start_links(node_id, timeout);
        let mut ticks = tokio::time::interval(timeout / BEACONS_PER_TIMEOUT);
        // A pause of this process must count as one tick.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut stop = running.stop.subscribe();
        loop {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                _ = ticks.tick() => {}
            }
            let metrics = running.server_metrics();
            let voters: BTreeSet<_> =
                metrics.membership_config.voter_ids().filter_map(|id| i32::try_from(id).ok()).collect();
            beacons.detector.lock().retain_members(|id| self.is_member(id));
            beacons.detector.lock().tick(voters.clone());
            let due = self.tick_links(timeout / BEACONS_PER_TIMEOUT, voters);
            let beacon = Beacon {
                node_id,
                timeout,
                broker_epoch: beacons.broker_epoch.lock().filter(|_| config.fences),
                term: config.elects.then_some(metrics.vote.leader_id().term),
                last_index: self.last_log_index(),
                missed: beacons.detector.lock().missed().collect(),
                report: None,
            };
            for target in due {
                let beacon = Beacon { report: self.report_for(target), ..beacon.clone() };
                tokio::spawn(self.clone().send_beacon(target, beacon));
            }
            self.wake_if_any_failed();
        }
    }

    /// Returns the nodes whose beacons this voter and a majority of all voters have recently stopped receiving.
    pub fn silent_nodes(&self) -> Vec<i32> {
        self.running.beacons.detector.lock().silent().map(|beacon| beacon.node_id).collect()
    }

    async fn send_beacon(self, id: i32, beacon: Beacon) {
        let Ok(target) = u64::try_from(id) else { return };
        let Some(node) = &self.running.members.get(target) else { return };
        let timeout = beacon.timeout.max(self.running.election_timeout);
        let client = NodeClient { transport: &*self.running.transport, target, node, timeout };
        if let Ok(report) = client.call::<Option<Report>>(BeaconCall::NAME, &Some(beacon)).await {
            self.on_report(id, None, report.flatten());
        }
    }

    /// Returns whether the node responds in time. A release without beacons responds with an error, which counts.
    pub(super) async fn responds(&self, target: u64, node: &QuorumNode, timeout: Duration) -> bool {
        let client = NodeClient { transport: &*self.running.transport, target, node, timeout };
        client.call::<()>(BeaconCall::NAME, &BeaconCall::None).await.is_ok()
    }

    /// Returns once no majority of the voters responds to this node.
    pub fn majority_unreachable(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            loop {
                tokio::time::sleep(self.running.election_timeout / PROBES_PER_ELECTION_TIMEOUT).await;
                let voters: Vec<u64> = self.running.server_metrics().membership_config.voter_ids().collect();
                let responses = join_all(voters.into_iter().map(|id| self.voter_responds(id))).await;
                if responses.iter().filter(|responds| **responds).count() * 2 <= responses.len() {
                    return;
                }
            }
        })
    }

    /// Returns whether requests to all these nodes fail at once. A node that is only silent may respond again soon.
    pub fn have_stopped(&self, ids: Vec<i32>) -> BoxFuture<'_, bool> {
        Box::pin(async move { !join_all(ids.into_iter().map(|id| self.has_stopped(id))).await.contains(&false) })
    }

    async fn has_stopped(&self, id: i32) -> bool {
        let Ok(id) = u64::try_from(id) else { return false };
        let Some(node) = self.running.members.get(id) else { return false };
        let timeout = self.running.election_timeout;
        tokio::time::timeout(timeout / 2, self.responds(id, &node, timeout)).await == Ok(false)
    }

    async fn voter_responds(&self, id: u64) -> bool {
        if id == *self.running.raft.node_id() {
            return true;
        }
        let Some(node) = self.running.members.get(id) else { return false };
        self.responds(id, &node, self.running.election_timeout).await
    }

    fn is_member(&self, id: i32) -> bool {
        u64::try_from(id).is_ok_and(|id| self.running.members.get(id).is_some())
    }

    fn wake_if_any_failed(&self) {
        if !self.silent_nodes().is_empty() || (self.running.is_leader() && !self.unfit_nodes().is_empty()) {
            self.running.losses.send_modify(|count| *count = count.wrapping_add(1));
        }
    }

    fn last_log_index(&self) -> Option<u64> {
        self.running.raft.metrics().borrow_watched().last_log_index
    }

    /// Whether this voter should start an election because the leader of `term` is silent.
    pub(super) fn should_replace_silent(&self, leader: i32, term: u64) -> bool {
        let beacons = &self.running.beacons;
        let last_index = self.last_log_index();
        beacons.config.get().is_some_and(|config| config.elects)
            && beacons.detector.lock().should_replace(leader, term, last_index)
    }

    /// Returns the id and epoch of each broker to fence for its silence.
    pub(super) fn silent_brokers_to_fence(&self, image: &MetadataImage) -> Vec<(i32, i64)> {
        let beacons = &self.running.beacons;
        let config = beacons.config.get().filter(|config| config.fences);
        let silent = config.and_then(|_| beacons.detector.lock().silent_brokers());
        silent.map_or_else(Vec::new, |silent| silent.to_fence(image))
    }
}
