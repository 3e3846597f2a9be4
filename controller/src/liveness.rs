//! Broker liveness as tracked by the active controller: a broker that stops sending heartbeats is fenced.
//!
//! When a process exits, its connections close, which is detected immediately. [`LostNodes`] then gives the node a
//! short lease, during which it is probed. If it refuses connections after a quarter of that lease, it is declared dead
//! without further waiting. A node whose connections stay open (paused or partitioned) gets the full session timeout,
//! unless the voters find it silent first (the `silence` module).
//!
//! A broker also loses its session if it takes no metadata, that is, if it responds to none of Raft's appends. When
//! most brokers lack only their heartbeats or only their responses, the controller suspects itself and spares them.
//!
//! Pure: time is an argument (monotonic, from any fixed origin). A new leader grants every broker a full session,
//! because it does not know their last heartbeat times. The broker in the leader's own process never expires.

use std::{collections::BTreeMap, time::Duration};

use goatq_metadata::{
    decide::{brokers::BrokerChange, directories::ReportDirectories},
    image::BrokerImage,
};
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use crate::raft::network::Loss;

/// The heartbeat that a broker sends every `broker.heartbeat.interval.ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerHeartbeat {
    /// `node.id`.
    pub id: i32,
    /// The broker epoch.
    pub epoch: i64,
    /// The broker has opened its partitions and can serve requests.
    pub ready: bool,
    /// The broker requests a controlled shutdown.
    pub want_shut_down: bool,
    /// The metadata log index that the broker has applied.
    pub applied: i64,
    /// The online log directories; `None` if not reported.
    #[serde(default)]
    pub directories: Option<Vec<Uuid>>,
    /// The online directories that accept no new replicas.
    #[serde(default)]
    pub cordoned: Vec<Uuid>,
}

impl BrokerHeartbeat {
    /// Returns the directory report if it differs from the broker's registration.
    pub(crate) fn directory_changes(&self, broker: &BrokerImage) -> Option<ReportDirectories> {
        let online = self.directories.clone()?;
        let report = ReportDirectories { id: self.id, epoch: self.epoch, online, cordoned: self.cordoned.clone() };
        report.differs_from(broker).then_some(report)
    }
}

/// The controller's response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatOutcome {
    /// Whether the broker is fenced.
    pub fenced: bool,
    /// Whether the broker has handed over all leaderships and may shut down.
    pub may_shut_down: bool,
}

/// Returns the state transition that a heartbeat triggers. `needed` means that the broker still leads partitions, or
/// that other brokers have not yet seen the handover. One transition may enable another.
pub fn change(broker: &BrokerImage, needed: bool, heartbeat: &BrokerHeartbeat) -> Option<BrokerChange> {
    match (heartbeat.want_shut_down, broker.in_controlled_shutdown) {
        (true, false) => Some(BrokerChange::ControlledShutdown),
        // Fencing stops clients from being routed to the broker.
        (true, true) => (!needed && !broker.fenced).then_some(BrokerChange::Fence),
        (false, shutting_down) => (broker.fenced && heartbeat.ready && !shutting_down).then_some(BrokerChange::Unfence),
    }
}

/// The applied index before any metadata is applied.
const NOT_APPLIED: i64 = -1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Session {
    epoch: i64,
    last_heartbeat: Duration,
    /// When the broker last responded to an append; `None` if the caller does not report that.
    last_append: Option<Duration>,
    /// The applied metadata index from the last heartbeat.
    applied: i64,
}

/// The sessions of brokers that are not fenced.
#[derive(Debug)]
pub struct BrokerSessions {
    timeout: Duration,
    /// The broker in the controller's own process.
    local_id: i32,
    has_local_broker: bool,
    sessions: BTreeMap<i32, Session>,
    /// Brokers in controlled shutdown that lead no partitions, with their epoch and the metadata index of the handover.
    shutting_down: BTreeMap<i32, (i64, i64)>,
}

impl BrokerSessions {
    /// Creates an empty tracker for the given local node. `timeout` is `broker.session.timeout.ms`.
    pub fn new(timeout: Duration, local_id: i32) -> Self {
        Self { timeout, local_id, has_local_broker: false, sessions: BTreeMap::new(), shutting_down: BTreeMap::new() }
    }

    /// Drops all sessions after losing quorum leadership.
    pub fn forget(&mut self) {
        self.sessions.clear();
        self.shutting_down.clear();
    }

    /// Syncs the sessions with the ids and epochs of the unfenced brokers. A new broker's session starts now.
    pub fn follow(&mut self, unfenced: impl Iterator<Item = (i32, i64)>, now: Duration) {
        let before = std::mem::take(&mut self.sessions);
        self.has_local_broker = false;
        for (id, epoch) in unfenced {
            if id == self.local_id {
                self.has_local_broker = true;
                continue;
            }
            let known = before.get(&id).filter(|session| session.epoch == epoch).copied();
            let new = Session { epoch, last_heartbeat: now, last_append: None, applied: NOT_APPLIED };
            self.sessions.insert(id, known.unwrap_or(new));
        }
    }

    /// Records a heartbeat from a broker that has applied metadata up to `applied`.
    pub fn record_heartbeat(&mut self, id: i32, epoch: i64, applied: i64, now: Duration) {
        if let Some(session) = self.sessions.get_mut(&id).filter(|session| session.epoch == epoch) {
            session.last_heartbeat = session.last_heartbeat.max(now);
            session.applied = session.applied.max(applied);
        }
    }

    /// Records how long ago each broker responded to an append. The first record of a session grants a full timeout.
    pub(crate) fn record_appends(&mut self, ago: impl Fn(i32) -> Duration, now: Duration) {
        for (id, session) in &mut self.sessions {
            session.last_append = Some(session.last_append.map_or(now, |last| last.max(now.saturating_sub(ago(*id)))));
        }
    }

    /// Whether `count` brokers are too many to fence on this controller's own evidence.
    pub(crate) fn are_most(&self, count: usize) -> bool {
        count >= 2 && count * 2 > self.sessions.len() + usize::from(self.has_local_broker)
    }

    /// Returns the brokers that this controller spares, because most brokers work with it in one direction only.
    pub(crate) fn spared(&self, now: Duration) -> Vec<i32> {
        let is_late = |last: Duration| now.saturating_sub(last) >= self.timeout / 2;
        let is_one_way = |it: &Session| it.last_append.is_some_and(|last| is_late(last) != is_late(it.last_heartbeat));
        let one_way: Vec<_> = self.sessions.iter().filter(|(_, it)| is_one_way(it)).map(|(id, _)| *id).collect();
        if self.are_most(one_way.len()) { one_way } else { Vec::new() }
    }

    /// Leaves these brokers half of their session, so that they can reconnect once the controller's own fault ends.
    pub(crate) fn prolong(&mut self, is_spared: impl Fn(i32) -> bool, now: Duration) {
        let earliest = now.saturating_sub(self.timeout / 2);
        for (_, session) in self.sessions.iter_mut().filter(|(id, _)| is_spared(**id)) {
            session.last_heartbeat = session.last_heartbeat.max(earliest);
            session.last_append = session.last_append.map(|last| last.max(earliest));
        }
    }

    /// Returns the id and epoch of each broker that still sends heartbeats but has taken no metadata for the timeout.
    pub(crate) fn without_metadata(&self, now: Duration) -> Vec<(i32, i64)> {
        let starves = |it: &Session| {
            it.last_append.is_some_and(|last| now.saturating_sub(last) >= self.timeout)
                && now.saturating_sub(it.last_heartbeat) < self.timeout / 2
        };
        self.sessions.iter().filter(|(_, it)| starves(it)).map(|(id, session)| (*id, session.epoch)).collect()
    }

    /// Extends every session by a time in which the controller did not run, and so could receive no heartbeat.
    pub(crate) fn discount_pause(&mut self, pause: Duration, now: Duration) {
        for session in self.sessions.values_mut() {
            session.last_heartbeat = session.last_heartbeat.saturating_add(pause).min(now);
            session.last_append = session.last_append.map(|last| last.saturating_add(pause).min(now));
        }
    }

    /// Checks that all other brokers have applied `index`, at which a shutting-down broker no longer leads any
    /// partition. Otherwise returns the lagging brokers, to be probed. `local_applied` is the local broker's applied
    /// index.
    pub fn check_handover(&mut self, (id, epoch): (i32, i64), index: i64, local_applied: i64) -> Result<(), Vec<i32>> {
        let known = self.shutting_down.entry(id).or_insert((epoch, index));
        if known.0 != epoch {
            *known = (epoch, index);
        }
        let index = known.1;
        let mut lagging = self.behind(index);
        lagging.retain(|other| *other != id);
        lagging.extend((id != self.local_id && local_applied < index).then_some(self.local_id));
        if lagging.is_empty() { Ok(()) } else { Err(lagging) }
    }

    /// Returns the brokers whose heartbeats have not reported `index` as applied.
    pub(crate) fn behind(&self, index: i64) -> Vec<i32> {
        self.sessions.iter().filter(|(_, session)| session.applied < index).map(|(id, _)| *id).collect()
    }

    /// Returns the epoch of a broker that has a session.
    pub(crate) fn epoch(&self, id: i32) -> Option<i64> {
        self.sessions.get(&id).map(|session| session.epoch)
    }

    /// Returns the id and epoch of each broker whose session has expired and that must be fenced.
    pub fn expired(&self, now: Duration) -> Vec<(i32, i64)> {
        let silent = |session: &Session| now.saturating_sub(session.last_heartbeat) >= self.timeout;
        self.sessions.iter().filter(|(_, session)| silent(session)).map(|(id, session)| (*id, session.epoch)).collect()
    }

    /// Returns when the next session expires if no heartbeat arrives.
    pub fn next_expiry(&self) -> Option<Duration> {
        self.sessions.values().map(|session| session.last_heartbeat.saturating_add(self.timeout)).min()
    }
}

/// Nodes that disconnected and have made no contact since. Their processes may have exited.
#[derive(Debug)]
pub struct LostNodes {
    lease: Duration,
    lost: BTreeMap<i32, Disconnection>,
}

#[derive(Debug, Clone, Copy)]
struct Disconnection {
    since: Duration,
    /// When the node is declared dead.
    deadline: Duration,
}

/// A connection refused at least lease / this value after the disconnect confirms that the node is down.
const REFUSAL_LEASE_DIVISOR: u32 = 4;

impl LostNodes {
    /// Creates an empty tracker. A disconnected node has `lease` to make contact again.
    pub fn new(lease: Duration) -> Self {
        Self { lease, lost: BTreeMap::new() }
    }

    /// Records a broken or refused connection. Returns whether the node's deadline changed.
    pub fn lost(&mut self, id: i32, loss: Loss, now: Duration) -> bool {
        let Some(disconnection) = self.lost.get_mut(&id) else {
            self.lost.insert(id, Disconnection { since: now, deadline: now.saturating_add(self.lease) });
            return true;
        };
        let confirmed =
            loss == Loss::Refused && now.saturating_sub(disconnection.since) >= self.lease / REFUSAL_LEASE_DIVISOR;
        let changed = confirmed && now < disconnection.deadline;
        if changed {
            disconnection.deadline = now;
        }
        changed
    }

    /// Records contact from a node, which clears the suspicion.
    pub fn record_contact(&mut self, id: i32) {
        self.lost.remove(&id);
    }

    /// Resets the tracker when this node becomes quorum leader. Only the previous leader's entry is kept, since that is
    /// the only node a follower hears from. Other failures are detected again immediately.
    pub fn lead_after(&mut self, leader: Option<i32>) {
        self.lost.retain(|id, _| Some(*id) == leader);
    }

    /// Iterates over the nodes to probe.
    pub fn suspected(&self) -> impl Iterator<Item = i32> + '_ {
        self.lost.keys().copied()
    }

    /// Whether a disconnected node has been silent for its lease plus `grace`.
    pub fn is_gone(&self, id: i32, grace: Duration, now: Duration) -> bool {
        self.end(id).is_some_and(|end| now >= end.saturating_add(grace))
    }

    /// Returns when a node's lease expires, or `None` if it is not disconnected.
    pub(crate) fn end(&self, id: i32) -> Option<Duration> {
        self.lost.get(&id).map(|disconnection| disconnection.deadline)
    }
}
