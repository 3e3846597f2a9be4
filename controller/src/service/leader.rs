//! The quorum leader's duties other than commands: admitting nodes, and sending and handling heartbeats.
//! Also covers how a node announces itself to the leader.

use std::{collections::BTreeMap, sync::atomic::Ordering, time::Duration};

use futures_util::future::BoxFuture;
use goatq_metadata::{
    decide::{
        brokers::{BrokerChange, ChangeBroker, UnknownBroker, registered},
        fencing::absent_successors,
        successors::{AfterDrain, IncompleteDrain},
    },
    image::MetadataImage,
};
use openraft::{ChangeMembers, ReadPolicy, async_runtime::watch::WatchReceiver};
use tokio::time::{Instant, MissedTickBehavior};

use super::calls::Announce;
use super::disconnects::PROBE_INTERVAL;
use super::{Controller, QuorumNode, QuorumStatus, SubmitError};
use crate::{
    liveness::{BrokerHeartbeat, HeartbeatOutcome, change},
    raft::admission::{Admission, Refusal, admit},
};

/// A voter contacted within this many milliseconds is a candidate for leadership transfer.
pub(super) const RECENT_CONTACT_MS: u64 = 2_000;
/// Backoff before retrying an announcement. Each attempt also backs off within itself.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// A node announces itself again after this long without leader contact.
const REANNOUNCE_AFTER: Duration = Duration::from_secs(5);

impl Controller {
    /// Sends a broker heartbeat to the active controller.
    ///
    /// # Errors
    /// Fails if the controller is unreachable; the broker should retry. On [`UnknownBroker`] it must re-register.
    pub async fn heartbeat(
        &self,
        beat: BrokerHeartbeat,
    ) -> Result<Result<HeartbeatOutcome, UnknownBroker>, SubmitError> {
        self.heartbeat_after_drain(beat, Vec::new()).await
    }

    /// Like [`Self::heartbeat`], with the reports that choose the successors in a controlled shutdown.
    pub async fn heartbeat_after_drain(
        &self,
        beat: BrokerHeartbeat,
        drains: Vec<IncompleteDrain>,
    ) -> Result<Result<HeartbeatOutcome, UnknownBroker>, SubmitError> {
        if u64::try_from(beat.id) == Ok(*self.running.raft.node_id()) {
            *self.running.beacons.broker_epoch.lock() = Some(beat.epoch);
        }
        self.call(AfterDrain { request: beat, drains }).await
    }

    /// Has Raft send heartbeats whenever this node leads, until the controller stops.
    pub(super) async fn send_leader_heartbeats(self, interval: Duration) {
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut stop = self.running.stop.subscribe();
        loop {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                _ = ticks.tick() => {}
            }
            if self.running.is_leader() && self.running.raft.trigger().heartbeat().await.is_err() {
                return;
            }
        }
    }

    /// Returns the leader's view of the quorum.
    ///
    /// # Errors
    /// Fails if no leader is reachable.
    pub async fn describe(&self) -> Result<QuorumStatus, SubmitError> {
        self.call(super::calls::Describe).await
    }

    /// Transfers quorum leadership to the most up-to-date live voter, if this node leads and there is one. Returns when
    /// another node leads or after `timeout`. On a clean shutdown, this saves the others an election timeout.
    pub async fn resign(&self, timeout: Duration) {
        let status = self.status();
        if !self.running.is_leader() {
            return;
        }
        let others = status.voters.keys().filter(|id| **id != status.node_id);
        let recent = self.running.election_timeout.max(Duration::from_millis(RECENT_CONTACT_MS));
        let active =
            others.filter(|id| status.heard_ms.get(id).is_some_and(|ago| Duration::from_millis(*ago) < recent));
        let Some(next) = active.max_by_key(|id| status.replicated.get(id)) else { return };
        let (Ok(next), mut metrics) = (u64::try_from(*next), self.running.raft.server_metrics()) else { return };
        let local_id = *self.running.raft.node_id();
        if self.running.raft.trigger().transfer_leader(next).await.is_err() {
            return;
        }
        let handed_over = async {
            while metrics.borrow_watched().current_leader.is_none_or(|leader| leader == local_id) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        if tokio::time::timeout(timeout, handed_over).await.is_err() {
            tracing::debug!("quorum leadership transfer timed out");
        }
    }

    /// On the only voter, ends all changes and waits up to `timeout` until the brokers have applied the last one. A
    /// broker that missed it would disagree with the others about a leader until this node returns.
    pub async fn deliver_last_change(&self, timeout: Duration) {
        if !self.votes_alone() {
            return;
        }
        self.running.stop.send_replace(true);
        let delivered = async {
            self.running.queue.closed().await;
            loop {
                let behind = self.running.sessions.lock().behind(self.image().changed_index);
                if behind.is_empty() || self.running.raft.trigger().heartbeat().await.is_err() {
                    return;
                }
                self.request_heartbeats(behind.into_iter());
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
        };
        if tokio::time::timeout(timeout, delivered).await.is_err() {
            tracing::info!("stopping the only voter, although a broker has not confirmed the last metadata change");
        }
    }

    /// Handles a broker heartbeat if this node is the leader.
    pub(super) fn handle_heartbeat(
        &self,
        beat: BrokerHeartbeat,
        drains: Vec<IncompleteDrain>,
    ) -> BoxFuture<'_, Result<Result<HeartbeatOutcome, UnknownBroker>, SubmitError>> {
        Box::pin(async move {
            if !self.running.is_leader() {
                return Err(self.not_leader());
            }
            let mut image = self.image();
            if registered(&image, beat.id, beat.epoch).is_err() {
                // A new leader, or one that was replaced without noticing, may have older metadata than the broker.
                self.confirm_leadership().await?;
                image = self.image();
            }
            let broker = match registered(&image, beat.id, beat.epoch) {
                Ok(broker) => broker,
                Err(unknown) => return Ok(Err(unknown)),
            };
            let now = self.running.started.elapsed();
            self.running.sessions.lock().record_heartbeat(beat.id, beat.epoch, beat.applied, now);
            self.record_contact(beat.id);
            self.running.ended.lock().remove(&(beat.id, beat.epoch));
            if u64::try_from(beat.id).ok() == Some(*self.running.raft.node_id()) {
                self.running.local_applied.fetch_max(beat.applied, Ordering::AcqRel);
            }
            if let Some(report) = beat.directory_changes(broker) {
                tracing::info!(
                    broker = beat.id,
                    online = report.online.len(),
                    cordoned = report.cordoned.len(),
                    "broker reported a change in its log directories"
                );
                if let Err(unknown) = self.submit_here(report).await? {
                    return Ok(Err(unknown));
                }
                image = self.image();
            }
            let Some(broker) = image.brokers.get(beat.id) else {
                return Ok(Err(UnknownBroker::NotRegistered(beat.id)));
            };
            let beat = BrokerHeartbeat { ready: beat.ready && (!broker.fenced || self.may_unfence(beat.id)), ..beat };
            let mut next = change(broker, self.must_stay_unfenced(&image, &beat), &beat);
            if next == Some(BrokerChange::ControlledShutdown) {
                // Without a majority, the entry would commit at the next start, when the successors may be down.
                self.confirm_leadership().await?;
                let image = self.image();
                if !absent_successors(&image, &[beat.id], &self.failing_brokers(&image)).is_empty() {
                    // The broker asks again. Those others respond or are fenced meanwhile, or it stops within its ISRs.
                    next = None;
                }
            }
            // At most two transitions: controlled shutdown, then fencing.
            for _ in 0..2 {
                let Some(change_now) = next else { break };
                let request = ChangeBroker { id: beat.id, epoch: beat.epoch, change: change_now };
                if let Err(unknown) = self.submit_here(AfterDrain { request, drains: drains.clone() }).await? {
                    return Ok(Err(unknown));
                }
                let image = self.image();
                let broker = image.brokers.get(beat.id);
                next = broker.and_then(|broker| change(broker, self.must_stay_unfenced(&image, &beat), &beat));
            }
            let image = self.image();
            let fenced = image.brokers.get(beat.id).is_none_or(|broker| broker.fenced);
            let may_shut_down = beat.want_shut_down && fenced && !leads_any(&image, beat.id);
            Ok(Ok(HeartbeatOutcome { fenced, may_shut_down }))
        })
    }

    /// Whether a shutting-down broker must stay unfenced: it still leads partitions, or other brokers have not seen the
    /// handover and would route clients to it.
    fn must_stay_unfenced(&self, image: &MetadataImage, beat: &BrokerHeartbeat) -> bool {
        if leads_any(image, beat.id) {
            return true;
        }
        if !beat.want_shut_down {
            return false;
        }
        let local_id = i32::try_from(*self.running.raft.node_id()).unwrap_or(-1);
        let serves = image.brokers.get(local_id).is_some_and(|broker| !broker.fenced);
        let local_applied = if serves { self.running.local_applied.load(Ordering::Acquire) } else { i64::MAX };
        let known =
            self.running.sessions.lock().check_handover((beat.id, beat.epoch), image.applied_index, local_applied);
        known.map_err(|lagging| self.request_heartbeats(lagging.into_iter())).is_err()
    }

    /// Confirms that this node is the leader and has applied all committed entries.
    pub(super) fn confirm_leadership(&self) -> BoxFuture<'_, Result<(), SubmitError>> {
        Box::pin(async move {
            let confirmed = self.running.raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
            confirmed.map(drop).map_err(|_| self.not_leader())
        })
    }

    /// Adds a node to the quorum or updates its endpoints, if this node is the leader.
    pub(super) async fn admit(&self, announce: Announce) -> Result<Result<(), Refusal>, SubmitError> {
        // A younger cluster that is stopping would tell the older one's node that it has diverged.
        if !self.running.is_leader() || self.running.forks.is_superseded() {
            return Err(self.not_leader());
        }
        // Membership changes are serialized. A node that arrives during one retries.
        let Ok(_guard) = self.running.membership_lock.try_lock() else { return Err(self.not_leader()) };
        let Announce { node_id, node, .. } = announce;
        let admission = {
            let metrics = self.running.server_metrics();
            if metrics.membership_config != metrics.committed_membership_config {
                return Err(self.not_leader());
            }
            admit(metrics.membership_config.membership(), node_id, &node)
        };
        let id = u64::try_from(node_id).unwrap_or_default();
        let change = match admission {
            Err(refusal) => {
                tracing::error!(%refusal, "rejected a node's request to join the quorum");
                return Ok(Err(refusal));
            }
            Ok(Admission::Known) => return Ok(Ok(())),
            Ok(Admission::Add) => {
                tracing::info!(node = node_id, directory = %node.directory_id, "adding node to the quorum as an observer");
                ChangeMembers::AddNodes(BTreeMap::from([(id, node)]))
            }
            Ok(Admission::Update) => {
                tracing::info!(node = node_id, directory = %node.directory_id, "updating a quorum node's endpoints or directory id");
                ChangeMembers::SetNodes(BTreeMap::from([(id, node)]))
            }
        };
        // If another membership change is in progress, the node retries.
        self.change_members(change, true).await?.map_err(|_| self.not_leader())?;
        Ok(Ok(()))
    }

    /// Announces this node to the leader and returns whether it was admitted. An observer gets no metadata until then.
    pub(super) async fn announce(&self, node: QuorumNode) -> bool {
        let node_id = i32::try_from(*self.running.raft.node_id()).unwrap_or(i32::MAX);
        let mut stop = self.running.stop.subscribe();
        loop {
            let call = self.call(Announce {
                node_id,
                node: node.clone(),
                is_controller: self.running.local.is_controller,
                process_id: Some(self.running.process_id),
            });
            let response = tokio::select! {
                response = call => response,
                _ = stop.wait_for(|stop| *stop) => return false,
            };
            match response {
                Ok(Ok(())) => return true,
                Ok(Err(refusal)) => {
                    self.log_refusal(&node, &refusal).await;
                    self.running.refused.send_replace(Some(refusal));
                    return false;
                }
                Err(SubmitError::Stopped) => return false,
                Err(error) => tracing::debug!(%error, "failed to announce this node to the quorum leader; retrying"),
            }
            tokio::select! {
                () = tokio::time::sleep(RETRY_BACKOFF) => {}
                _ = stop.wait_for(|stop| *stop) => return false,
            }
        }
    }

    /// Waits until the leader has been silent for so long that this node may have been removed from the quorum. A
    /// removal during a network partition is not in the node's own log and is never sent to it. Returns `false` on
    /// shutdown.
    pub(super) async fn wait_for_leader_timeout(&self) -> bool {
        let mut stop = self.running.stop.subscribe();
        loop {
            let wake = *self.running.last_leader_contact.lock() + REANNOUNCE_AFTER;
            tokio::select! {
                () = tokio::time::sleep_until(wake) => {}
                _ = stop.wait_for(|stop| *stop) => return false,
            }
            let now = Instant::now();
            let mut last_contact = self.running.last_leader_contact.lock();
            if *last_contact + REANNOUNCE_AFTER <= now {
                *last_contact = now;
                if !self.running.is_leader() {
                    return true;
                }
            }
        }
    }
}

fn leads_any(image: &MetadataImage, broker: i32) -> bool {
    image.topics.all().any(|topic| topic.partitions.iter().any(|partition| partition.leader == broker))
}
