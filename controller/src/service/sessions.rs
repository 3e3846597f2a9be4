//! Decides on the active controller which brokers are fenced, and which may return.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use goatq_metadata::{
    decide::{
        brokers::registered,
        fencing::{FenceBrokers, absent_successors},
    },
    image::MetadataImage,
    planted::Planted,
};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::{Controller, QuorumStatus, disconnects::PROBE_INTERVAL};

/// Backoff before retrying a failed fencing.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The longest sleep while sessions run. A pause of the controller costs a session at most this much.
const MAX_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A fenced broker may return if it has responded to an append within this many election timeouts.
const RESPONSIVE_TIMEOUTS: u32 = 2;

/// A broker's id and epoch, and the reason to fence it.
pub(super) type Fencing = ((i32, i64), &'static str);

/// What the sessions and connections say about the brokers.
struct Review {
    expired: Vec<Fencing>,
    /// The brokers whose lease has ended after their connections closed.
    disconnected: Vec<(i32, i64)>,
    next_check: Option<Duration>,
}

/// Returns how long ago a node responded to an append. The leader sends none to itself or to a node outside the quorum.
fn last_append(status: &QuorumStatus, id: i32) -> Duration {
    if id == status.node_id || !(status.voters.contains_key(&id) || status.learners.contains_key(&id)) {
        return Duration::ZERO;
    }
    status.heard_ms.get(&id).map_or(Duration::MAX, |ago| Duration::from_millis(*ago))
}

impl Controller {
    /// Fences failed brokers whenever this node is the leader. Sleeps until something changes or a session expires.
    pub(super) async fn monitor_sessions(self) {
        let mut stop = self.running.stop.subscribe();
        let mut images = self.watch();
        let mut metrics = self.running.raft.server_metrics();
        let mut losses = self.running.losses.subscribe();
        let mut logged = BTreeSet::new();
        loop {
            let wake = self.check_sessions(&mut logged).await;
            let now = Instant::now();
            let wake = wake.map(|wake| wake.clamp(now, now + MAX_CHECK_INTERVAL));
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                changed = images.changed() => if changed.is_err() { return },
                changed = metrics.changed() => if changed.is_err() { return },
                changed = losses.changed() => if changed.is_err() { return },
                () = sleep_until(wake) => {}
            }
            if let Some(pause) = wake.map(|wake| wake.elapsed()).filter(|late| *late > PROBE_INTERVAL) {
                self.running.sessions.lock().discount_pause(pause, self.running.started.elapsed());
            }
        }
    }

    /// Whether a fenced broker takes metadata again, and no other fault keeps it out.
    pub(super) fn may_unfence(&self, id: i32) -> bool {
        self.takes_metadata(&self.status(), id) && !self.gives_way(id, &self.image())
    }

    fn takes_metadata(&self, status: &QuorumStatus, id: i32) -> bool {
        last_append(status, id) < self.running.election_timeout * RESPONSIVE_TIMEOUTS
    }

    /// Checks the sessions once and returns the deadline for the next check. `logged` holds the brokers whose fencing
    /// has been logged and has not succeeded yet.
    async fn check_sessions(&self, logged: &mut BTreeSet<(i32, i64)>) -> Option<Instant> {
        let running = &self.running;
        if !running.is_leader() {
            running.sessions.lock().forget();
            running.ended.lock().clear();
            logged.clear();
            return self.elect_if_leader_dead().await.map(|next| running.started + next);
        }
        if self.waits_for_disk() {
            // Raft may be waiting for the disk, and then neither sends appends nor notices that it was replaced.
            running.sessions.lock().forget();
            return Some(Instant::now() + RETRY_BACKOFF);
        }
        if let Some(before) = running.last_leader.lock().take() {
            running.lost.lock().lead_after(Some(before));
        }
        let image = self.image();
        let Review { expired: mut fencings, disconnected, next_check } = self.review(&image);
        let has_expired = !fencings.is_empty();
        let silent = self.silent_brokers_to_fence(&image).into_iter();
        fencings.extend(silent.map(|broker| (broker, "it was silent for node.silence.timeout.ms")));
        fencings.extend(self.unfit_brokers_to_fence(&image));
        fencings.extend(self.former_local_broker(&image));
        let unconfirmed = disconnected.into_iter().filter(|broker| fencings.iter().all(|(other, _)| other != broker));
        let ended = self.ended_brokers(unconfirmed.collect()).await;
        fencings.extend(ended);
        if fencings.is_empty() {
            logged.clear();
            self.replace_unreachable_leaders(&image).await;
            return next_check.map(|next| running.started + next);
        }
        let Some(fencings) = self.with_absent_successors(fencings, has_expired) else {
            return Some(Instant::now() + PROBE_INTERVAL);
        };
        logged.retain(|broker| fencings.iter().any(|(other, _)| other == broker));
        for ((id, epoch), reason) in fencings {
            if logged.insert((id, epoch)) {
                tracing::warn!(broker = id, epoch, "fencing broker: {reason}");
            }
        }
        if let Err(error) = self.submit_here(FenceBrokers(logged.clone())).await {
            tracing::debug!(%error, "failed to fence brokers; retrying");
        }
        // Failed fencings are retried. Successful ones change the image, which wakes this task.
        Some(Instant::now() + RETRY_BACKOFF)
    }

    /// Returns the unfenced brokers whose process has ended. Asks the other voters about the `disconnected` ones.
    async fn ended_brokers(&self, mut disconnected: Vec<(i32, i64)>) -> Vec<Fencing> {
        disconnected.retain(|broker| !self.running.ended.lock().contains_key(broker));
        let confirm = |broker: (i32, i64)| async move { self.confirm_loss(broker.0).await.then_some(broker) };
        let confirmed = join_all(disconnected.into_iter().map(confirm)).await.into_iter().flatten();
        let image = self.image();
        let mut ended = self.running.ended.lock();
        ended.extend(confirmed.map(|broker| (broker, "its connections closed and it sent no heartbeat")));
        ended.retain(|(id, epoch), _| registered(&image, *id, *epoch).is_ok_and(|broker| !broker.fenced));
        ended.iter().map(|(broker, reason)| (*broker, *reason)).collect()
    }

    /// Adds the absent brokers that would be left with a partition. Returns `None` if they still have time to respond:
    /// they are not silent, and no session has expired.
    fn with_absent_successors(&self, mut fencings: Vec<Fencing>, has_expired: bool) -> Option<Vec<Fencing>> {
        let image = self.image();
        let leaving: Vec<i32> = fencings.iter().map(|((id, _), _)| *id).collect();
        let absent = if has_expired { self.absent_brokers(&image) } else { self.failing_brokers(&image) };
        let successors = absent_successors(&image, &leaving, &absent);
        let silent = self.silent_nodes();
        if !has_expired && successors.iter().any(|id| !silent.contains(id)) {
            return None;
        }
        for broker in successors.into_iter().filter_map(|id| image.brokers.get(id)) {
            fencings.push(((broker.id, broker.epoch), "it has failed together with another broker"));
        }
        Some(fencings)
    }

    /// Returns the absent brokers that will soon respond or be fenced.
    pub(super) fn failing_brokers(&self, image: &MetadataImage) -> BTreeSet<i32> {
        let mut absent = self.absent_brokers(image);
        absent.retain(|id| !self.may_be_paused(*id));
        absent
    }

    /// Whether a broker has responded to this controller, is still connected, and may stay silent for its whole session.
    /// The failover or shutdown of another broker does not wait that long.
    fn may_be_paused(&self, id: i32) -> bool {
        let beacons = &self.running.beacons;
        let fences_early = beacons.config.get().is_some_and(|it| it.fences) && beacons.detector.lock().may_fence(id);
        let is_connected = self.running.lost.lock().end(id).is_none();
        !fences_early && is_connected && self.status().heard_ms.contains_key(&id)
    }

    /// Returns the unfenced brokers that have disconnected, or that this controller has not recently heard from.
    pub(super) fn absent_brokers(&self, image: &MetadataImage) -> BTreeSet<i32> {
        let running = &self.running;
        let status = self.status();
        let mut absent = BTreeSet::new();
        for broker in image.brokers.unfenced() {
            let has_ended = running.ended.lock().contains_key(&(broker.id, broker.epoch));
            let has_disconnected = running.lost.lock().end(broker.id).is_some();
            let is_heard = self.takes_metadata(&status, broker.id) || running.beacons.detector.lock().hears(broker.id);
            if has_ended || has_disconnected || !is_heard {
                absent.insert(broker.id);
            }
        }
        absent
    }

    /// Whether a partition of `leaving` would be left to brokers that have not responded within `since`, although one
    /// of them is not absent yet.
    pub(super) fn has_successor_in_doubt(&self, image: &MetadataImage, leaving: i32, since: Duration) -> bool {
        let status = self.status();
        let unheard = image.brokers.unfenced().map(|broker| broker.id).filter(|id| last_append(&status, *id) > since);
        let successors = absent_successors(image, &[leaving], &unheard.collect());
        successors.into_iter().any(|id| self.takes_metadata(&status, id) && !self.may_be_paused(id))
    }

    /// Returns this node's broker if the node has restarted without that role. It has no session that could expire.
    fn former_local_broker(&self, image: &MetadataImage) -> Option<Fencing> {
        let id = i32::try_from(*self.running.raft.node_id()).ok()?;
        let broker = image.brokers.get(id).filter(|broker| !broker.fenced && !self.running.local.is_broker)?;
        Some(((id, broker.epoch), "its node no longer has the broker role"))
    }

    /// Updates the sessions, and probes the brokers that have just disconnected.
    fn review(&self, image: &MetadataImage) -> Review {
        let running = &self.running;
        let status = self.status();
        let now = running.started.elapsed();
        let is_outranked = self.is_outranked();
        let has_majority = self.leads_majority();
        let mut sessions = running.sessions.lock();
        sessions.follow(image.brokers.unfenced().map(|broker| (broker.id, broker.epoch)), now);
        sessions.record_appends(|id| last_append(&status, id), now);

        let is_planted = running.planted.is_some_and(Planted::leads_while_unreachable);
        let spared = if is_planted { Vec::new() } else { sessions.spared(now) };
        sessions.prolong(|id| !has_majority || is_outranked || spared.contains(&id), now);
        let silent = sessions.expired(now).into_iter().map(|broker| (broker, "its heartbeat session expired"));
        let starved = sessions.without_metadata(now).into_iter().map(|broker| (broker, "it takes no metadata"));
        let expired = silent.chain(starved).collect();

        let lost = running.lost.lock();
        let mut suspected: Vec<_> = lost.suspected().filter_map(|id| Some((id, sessions.epoch(id)?))).collect();
        // A sole voter has no witness for a loss of most brokers.
        if status.voters.len() == 1 && sessions.are_most(suspected.len()) {
            suspected.clear();
        }
        let (disconnected, to_probe): (Vec<_>, Vec<_>) =
            suspected.into_iter().partition(|(id, _)| lost.is_gone(*id, Duration::ZERO, now));
        let probes = to_probe.iter().filter_map(|(id, _)| Some(lost.end(*id)?.min(now.saturating_add(PROBE_INTERVAL))));
        let next_check = probes.chain(sessions.next_expiry()).min();
        drop((lost, sessions));
        self.request_heartbeats(to_probe.iter().map(|(id, _)| *id));
        Review { expired, disconnected, next_check }
    }
}

async fn sleep_until(wake: Option<Instant>) {
    match wake {
        Some(wake) => tokio::time::sleep_until(wake).await,
        None => std::future::pending().await,
    }
}
