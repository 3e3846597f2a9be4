//! The quorum leader's duties other than commands: admitting nodes, handling heartbeats and fencing silent brokers.
//! Also covers how a node announces itself to the leader.

use std::{collections::BTreeMap, sync::atomic::Ordering, time::Duration};

use openraft::{ChangeMembers, ReadPolicy, async_runtime::watch::WatchReceiver};
use tokio::time::Instant;

use super::{
    Controller, QuorumNode, QuorumStatus, SubmitError, calls::Announce, losses::ASK_AGAIN, writer::submit_error,
};
use crate::{
    decide::brokers::{BrokerChange, ChangeBroker, UnknownBroker, registered},
    image::MetadataImage,
    liveness::{BrokerHeartbeat, HeartbeatAnswer, change},
    raft::admission::{Admission, Refusal, admit},
};

/// A voter contacted within this many milliseconds is a candidate for leadership transfer.
pub(super) const HEARD_LATELY: u64 = 2_000;
/// Backoff before retrying an announcement or a failed fencing.
const ANNOUNCE_AGAIN: Duration = Duration::from_millis(500);
/// A node announces itself again after this long without leader contact.
const SILENCE: Duration = Duration::from_secs(5);

impl Controller {
    /// Sends a broker heartbeat to the active controller.
    ///
    /// # Errors
    /// Fails if the controller is unreachable; the broker should retry. On [`UnknownBroker`] it must re-register.
    pub async fn heartbeat(
        &self,
        beat: BrokerHeartbeat,
    ) -> Result<Result<HeartbeatAnswer, UnknownBroker>, SubmitError> {
        self.call(beat).await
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
    pub async fn resign(&self, patience: Duration) {
        let status = self.status();
        if !self.running.leads() {
            return;
        }
        let others = status.voters.keys().filter(|id| **id != status.node_id);
        let heard = others.filter(|id| status.heard_ms.get(id).is_some_and(|ago| *ago < HEARD_LATELY));
        let Some(next) = heard.max_by_key(|id| status.replicated.get(id)) else { return };
        let (Ok(next), mut metrics) = (u64::try_from(*next), self.running.raft.server_metrics()) else { return };
        let own = *self.running.raft.node_id();
        if self.running.raft.trigger().transfer_leader(next).await.is_err() {
            return;
        }
        let handed_over = async {
            while metrics.borrow_watched().current_leader.is_none_or(|leader| leader == own) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        if tokio::time::timeout(patience, handed_over).await.is_err() {
            tracing::debug!("quorum leadership transfer timed out");
        }
    }

    /// Handles a broker heartbeat if this node is the leader.
    pub(super) async fn handle_heartbeat(
        &self,
        beat: BrokerHeartbeat,
    ) -> Result<Result<HeartbeatAnswer, UnknownBroker>, SubmitError> {
        if !self.running.leads() {
            return Err(self.not_leader());
        }
        let mut image = self.image();
        if registered(&image, beat.id, beat.epoch).is_err() {
            // A new leader, or one that was replaced without noticing, may have older metadata than the broker.
            self.be_certain().await?;
            image = self.image();
        }
        let broker = match registered(&image, beat.id, beat.epoch) {
            Ok(broker) => broker,
            Err(unknown) => return Ok(Err(unknown)),
        };
        let now = self.running.started.elapsed();
        self.running.sessions.lock().heard(beat.id, beat.epoch, beat.applied, now);
        self.running.lost.lock().heard(beat.id);
        if u64::try_from(beat.id).ok() == Some(*self.running.raft.node_id()) {
            self.running.own_applied.fetch_max(beat.applied, Ordering::AcqRel);
        }
        if let Some(report) = beat.directories_news(broker) {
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
        let Some(broker) = image.brokers.get(beat.id) else { return Ok(Err(UnknownBroker::NotRegistered(beat.id))) };
        let mut next = change(broker, self.is_needed(&image, &beat), &beat);
        // At most two transitions: controlled shutdown, then fencing.
        for _ in 0..2 {
            let Some(change_now) = next else { break };
            let command = ChangeBroker { id: beat.id, epoch: beat.epoch, change: change_now };
            if let Err(unknown) = self.submit_here(command).await? {
                return Ok(Err(unknown));
            }
            let image = self.image();
            let broker = image.brokers.get(beat.id);
            next = broker.and_then(|broker| change(broker, self.is_needed(&image, &beat), &beat));
        }
        let image = self.image();
        let fenced = image.brokers.get(beat.id).is_none_or(|broker| broker.fenced);
        let may_shut_down = beat.want_shut_down && fenced && !leads_any(&image, beat.id);
        Ok(Ok(HeartbeatAnswer { fenced, may_shut_down }))
    }

    /// Whether a shutting-down broker must stay unfenced: it still leads partitions, or other brokers have not seen the
    /// handover and would route clients to it.
    fn is_needed(&self, image: &MetadataImage, beat: &BrokerHeartbeat) -> bool {
        if leads_any(image, beat.id) {
            return true;
        }
        if !beat.want_shut_down {
            return false;
        }
        let own = i32::try_from(*self.running.raft.node_id()).unwrap_or(-1);
        let serves = image.brokers.get(own).is_some_and(|broker| !broker.fenced);
        let own_applied = if serves { self.running.own_applied.load(Ordering::Acquire) } else { i64::MAX };
        let known = self.running.sessions.lock().gave_up((beat.id, beat.epoch), image.applied_index, own_applied);
        known.map_err(|behind| self.ask_for_heartbeats(behind.into_iter())).is_err()
    }

    /// Confirms that this node is the leader and has applied all committed entries.
    pub(super) async fn be_certain(&self) -> Result<(), SubmitError> {
        let certain = self.running.raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
        certain.map(drop).map_err(|_| self.not_leader())
    }

    /// Adds a node to the quorum or updates its endpoints, if this node is the leader.
    pub(super) async fn admit(&self, announce: Announce) -> Result<Result<(), Refusal>, SubmitError> {
        if !self.running.leads() {
            return Err(self.not_leader());
        }
        // Membership changes are serialized. A node that arrives during one retries.
        let Ok(_turn) = self.running.admitting.try_lock() else { return Err(self.not_leader()) };
        let Announce { node_id, node, .. } = announce;
        let raft = &self.running.raft;
        let admission = {
            let now = self.running.server();
            if now.membership_config != now.committed_membership_config {
                return Err(self.not_leader());
            }
            admit(now.membership_config.membership(), node_id, &node)
        };
        let id = u64::try_from(node_id).unwrap_or_default();
        let written = match admission {
            Err(refusal) => {
                tracing::error!(%refusal, "rejected a node's request to join the quorum");
                return Ok(Err(refusal));
            }
            Ok(Admission::Known) => return Ok(Ok(())),
            Ok(Admission::Add) => {
                tracing::info!(node = node_id, directory = %node.directory_id, "adding node to the quorum as an observer");
                raft.add_learner(id, node, false).await
            }
            Ok(Admission::Update) => {
                tracing::info!(node = node_id, directory = %node.directory_id, "updating a quorum node's endpoints or directory id");
                raft.change_membership(ChangeMembers::SetNodes(BTreeMap::from([(id, node)])), true).await
            }
        };
        match written {
            Ok(_) => Ok(Ok(())),
            // Another membership change is in progress; the node will retry.
            Err(error) => Err(match submit_error(error) {
                SubmitError::Defect(_) => self.not_leader(),
                other => other,
            }),
        }
    }

    /// Announces this node to the leader and returns whether it was admitted. An observer gets no metadata until then.
    pub(super) async fn announce(&self, node: QuorumNode) -> bool {
        let node_id = i32::try_from(*self.running.raft.node_id()).unwrap_or(i32::MAX);
        let mut stop = self.running.stop.subscribe();
        loop {
            let call =
                self.call(Announce { node_id, node: node.clone(), is_controller: self.running.local.is_controller });
            let answer = tokio::select! {
                answer = call => answer,
                _ = stop.wait_for(|stop| *stop) => return false,
            };
            match answer {
                Ok(Ok(())) => return true,
                Ok(Err(refusal)) => {
                    tracing::error!(%refusal, "the quorum leader rejected this node");
                    self.running.refused.send_replace(Some(refusal));
                    return false;
                }
                Err(SubmitError::Stopped) => return false,
                Err(error) => tracing::debug!(%error, "failed to announce this node to the quorum leader; retrying"),
            }
            tokio::select! {
                () = tokio::time::sleep(ANNOUNCE_AGAIN) => {}
                _ = stop.wait_for(|stop| *stop) => return false,
            }
        }
    }

    /// Waits until the leader has been silent for so long that this node may have been removed from the quorum. A
    /// removal during a network partition is not in the node's own log and is never sent to it. Returns `false` on
    /// shutdown.
    pub(super) async fn until_silence(&self) -> bool {
        let mut stop = self.running.stop.subscribe();
        loop {
            let wake = *self.running.heard.lock() + SILENCE;
            tokio::select! {
                () = tokio::time::sleep_until(wake) => {}
                _ = stop.wait_for(|stop| *stop) => return false,
            }
            let now = Instant::now();
            let mut heard = self.running.heard.lock();
            if *heard + SILENCE <= now {
                *heard = now;
                if !self.running.leads() {
                    return true;
                }
            }
        }
    }

    /// Fences silent brokers whenever this node is the leader. Sleeps until something changes or a session expires.
    pub(super) async fn keep_sessions(self) {
        let mut stop = self.running.stop.subscribe();
        let (mut images, mut metrics) = (self.watch(), self.running.raft.server_metrics());
        let mut losses = self.running.losses.subscribe();
        loop {
            let wake = self.look_after_sessions().await;
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                changed = images.changed() => if changed.is_err() { return },
                changed = metrics.changed() => if changed.is_err() { return },
                changed = losses.changed() => if changed.is_err() { return },
                () = sleep_until(wake) => {}
            }
        }
    }

    /// Checks the sessions once and returns the deadline for the next check.
    async fn look_after_sessions(&self) -> Option<Instant> {
        let running = &self.running;
        if !running.leads() {
            running.sessions.lock().forget();
            return self.succeed_leader().await.map(|next| running.started + next);
        }
        if let Some(before) = running.last_leader.lock().take() {
            running.lost.lock().lead_after(Some(before));
        }
        let (image, now) = (self.image(), running.started.elapsed());
        let (mut expired, gone, asked, next) = {
            let mut sessions = running.sessions.lock();
            sessions.follow(image.brokers.unfenced().map(|broker| (broker.id, broker.epoch)), now);
            let lost = running.lost.lock();
            let unheard = lost.unheard().filter_map(|id| Some((id, sessions.epoch(id)?)));
            let (gone, asked): (Vec<_>, Vec<_>) = unheard.partition(|(id, _)| lost.is_gone(*id, Duration::ZERO, now));
            let ends = asked.iter().filter_map(|(id, _)| Some(lost.end(*id)?.min(now.saturating_add(ASK_AGAIN))));
            (sessions.expired(now), gone, asked.clone(), ends.chain(sessions.next_end()).min())
        };
        self.ask_for_heartbeats(asked.iter().map(|(id, _)| *id));
        for (id, epoch) in &gone {
            tracing::warn!(broker = id, epoch, "fencing broker: its connections closed and it sent no heartbeat");
        }
        for (id, epoch) in &expired {
            tracing::warn!(broker = id, epoch, "fencing broker: its heartbeat session expired");
        }
        expired.extend(gone);
        for (id, epoch) in &expired {
            let fence = ChangeBroker { id: *id, epoch: *epoch, change: BrokerChange::Fence };
            if let Err(error) = self.submit_here(fence).await {
                tracing::debug!(broker = id, %error, "failed to fence broker; retrying");
            }
        }
        // Failed fencings are retried. Successful ones change the image, which wakes this task.
        let again = running.started + running.started.elapsed() + ANNOUNCE_AGAIN;
        if expired.is_empty() { next.map(|next| running.started + next) } else { Some(again) }
    }
}

async fn sleep_until(wake: Option<Instant>) {
    match wake {
        Some(wake) => tokio::time::sleep_until(wake).await,
        None => std::future::pending().await,
    }
}

fn leads_any(image: &MetadataImage, broker: i32) -> bool {
    image.topics.iter().any(|topic| topic.partitions.iter().any(|partition| partition.leader == broker))
}
