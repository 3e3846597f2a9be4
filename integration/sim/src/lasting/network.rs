//! A network of TCP connections with a firewall. Turmoil's own network can only cut whole hosts, and does not
//! retransmit.
//!
//! A segment waits in its sender's queue until [`Network::deliver`] finds it due. A dropping rule holds the segments
//! of a connection until the rule goes, as retransmission does. A rejecting rule resets the caller at the next segment.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;

/// The node id under which all clients connect.
pub(crate) const CLIENTS: i32 = 0;
/// The index of the end that opened a connection.
pub(super) const CALLER: usize = 0;
/// The index of the end that accepted it.
pub(super) const CALLEE: usize = 1;
/// What a segment costs besides its payload: the IP and TCP headers.
const HEADER_BYTES: usize = 40;

/// What a firewall does to the segments that it matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Drop,
    Reject,
}

/// A firewall rule for new and existing connections. `None` matches everything.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rule {
    pub(crate) caller: Option<i32>,
    pub(crate) callee: Option<i32>,
    pub(crate) port: Option<u16>,
    pub(crate) action: Action,
}

impl Rule {
    fn matches(&self, connection: &Connection) -> bool {
        let [caller, callee] = [CALLER, CALLEE].map(|side| connection.ends[side].node);
        caller != callee
            && self.caller.is_none_or(|node| node == caller)
            && self.callee.is_none_or(|node| node == callee)
            && self.port.is_none_or(|port| port == connection.port)
    }
}

#[derive(Debug)]
pub(super) enum Segment {
    Open,
    Accept,
    Data(Bytes),
    Finish,
    Reset,
}

/// What an end has heard from its peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Status {
    #[default]
    Connecting,
    Open,
    Finished,
    Reset,
}

#[derive(Debug, Default)]
pub(super) struct End {
    pub(super) node: i32,
    pub(super) status: Status,
    pub(super) received: VecDeque<Bytes>,
    pub(super) waker: Option<Waker>,
    /// Whether the process has let go of the socket.
    is_closed: bool,
    /// Segments on their way to the peer, and when they arrive.
    sent: VecDeque<(Duration, Segment)>,
}

impl End {
    fn enter(&mut self, status: Status) {
        if self.status != Status::Reset {
            self.status = status;
        }
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

#[derive(Debug)]
struct Connection {
    port: u16,
    ends: [End; 2],
}

/// The connections that a listener has not accepted yet, with their callers.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) connections: VecDeque<(u64, i32)>,
    pub(super) waker: Option<Waker>,
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    now: Duration,
    rules: Vec<Rule>,
    /// The round trip between a node and any other. Of two nodes' values, the longer applies.
    round_trips: BTreeMap<i32, Duration>,
    pub(super) listeners: BTreeMap<(i32, u16), Backlog>,
    connections: BTreeMap<u64, Connection>,
    /// The connections that have segments on their way and that no rule is known to hold.
    busy: BTreeSet<u64>,
    opened: u64,
    /// The bytes that each node has sent to each other node.
    bytes: BTreeMap<(i32, i32), usize>,
}

impl Network {
    pub(crate) fn add_rule(&mut self, rule: Rule) {
        self.rules.push(rule);
    }

    pub(crate) fn clear_rules(&mut self) {
        self.rules.clear();
        self.busy.extend(self.connections.keys());
    }

    pub(crate) fn set_round_trip(&mut self, node: i32, round_trip: Duration) {
        self.round_trips.insert(node, round_trip);
    }

    /// Returns the bytes sent since the last call, by sender and receiver.
    pub(crate) fn take_bytes(&mut self) -> BTreeMap<(i32, i32), usize> {
        std::mem::take(&mut self.bytes)
    }

    /// Closes the sockets of a node whose process has ended.
    pub(crate) fn end_process(&mut self, node: i32) {
        self.listeners.retain(|(owner, _), _| *owner != node);
        for side in [CALLER, CALLEE] {
            let owned = self.connections.iter().filter(|(_, connection)| connection.ends[side].node == node);
            for id in owned.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.close(id, side);
            }
        }
    }

    /// Starts to connect, and returns the connection's id.
    pub(super) fn open(&mut self, caller: i32, callee: i32, port: u16) -> u64 {
        self.opened += 1;
        let ends = [caller, callee].map(|node| End { node, ..End::default() });
        self.connections.insert(self.opened, Connection { port, ends });
        self.send(self.opened, CALLER, Segment::Open);
        self.opened
    }

    /// Returns an end that has not been closed.
    pub(super) fn end(&mut self, id: u64, side: usize) -> Option<&mut End> {
        self.connections.get_mut(&id).map(|connection| &mut connection.ends[side]).filter(|end| !end.is_closed)
    }

    pub(super) fn send(&mut self, id: u64, side: usize, segment: Segment) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let (from, to) = (connection.ends[side].node, connection.ends[1 - side].node);
        let mut due = self.now;
        if from != to && from != CLIENTS && to != CLIENTS {
            let payload = if let Segment::Data(bytes) = &segment { bytes.len() } else { 0 };
            *self.bytes.entry((from, to)).or_default() += HEADER_BYTES + payload;
            due += self.round_trips.get(&from).max(self.round_trips.get(&to)).copied().unwrap_or_default() / 2;
        }
        connection.ends[side].sent.push_back((due, segment));
        self.busy.insert(id);
    }

    pub(super) fn close(&mut self, id: u64, side: usize) {
        let Some(end) = self.end(id, side) else { return };
        end.is_closed = true;
        if matches!(end.sent.front(), Some((_, Segment::Open))) {
            self.connections.remove(&id);
        } else if end.status != Status::Reset {
            self.send(id, side, Segment::Finish);
        }
        self.busy.insert(id);
    }

    /// Delivers the segments that are due. The simulation calls this between its steps.
    pub(crate) fn deliver(&mut self, now: Duration) {
        self.now = now;
        for id in std::mem::take(&mut self.busy) {
            let Some(connection) = self.connections.get(&id) else { continue };
            let action = self.rules.iter().find(|rule| rule.matches(connection)).map(|rule| rule.action);
            if action == Some(Action::Drop) {
                continue;
            }
            for side in [CALLER, CALLEE] {
                while let Some(segment) = self.take_due(id, side) {
                    self.receive(id, 1 - side, segment, action == Some(Action::Reject));
                }
            }
            let Some(Connection { ends, .. }) = self.connections.get(&id) else { continue };
            if ends.iter().any(|end| !end.sent.is_empty()) {
                self.busy.insert(id);
            } else if ends.iter().all(|end| end.is_closed || end.status == Status::Connecting) && ends[CALLER].is_closed
            {
                self.connections.remove(&id);
            }
        }
    }

    fn take_due(&mut self, id: u64, side: usize) -> Option<Segment> {
        let sent = &mut self.connections.get_mut(&id)?.ends[side].sent;
        if sent.front()?.0 > self.now {
            return None;
        }
        sent.pop_front().map(|(_, segment)| segment)
    }

    fn receive(&mut self, id: u64, side: usize, segment: Segment, is_rejected: bool) {
        let Some(Connection { port, ends }) = self.connections.get_mut(&id) else { return };
        if is_rejected {
            // The callee learns of it only when it sends something itself.
            ends[CALLER].enter(Status::Reset);
            ends[1 - side].enter(Status::Reset);
            return;
        }
        let caller = ends[CALLER].node;
        let end = &mut ends[side];
        match segment {
            Segment::Open => {
                let Some(backlog) = self.listeners.get_mut(&(end.node, *port)).filter(|_| !end.is_closed) else {
                    return self.send(id, side, Segment::Reset);
                };
                end.enter(Status::Open);
                backlog.connections.push_back((id, caller));
                backlog.waker.take().into_iter().for_each(Waker::wake);
                self.send(id, side, Segment::Accept);
            }
            Segment::Accept => end.enter(Status::Open),
            Segment::Data(_) if end.is_closed || end.status == Status::Reset => self.send(id, side, Segment::Reset),
            Segment::Data(bytes) => {
                end.received.push_back(bytes);
                end.enter(Status::Open);
            }
            Segment::Finish => end.enter(Status::Finished),
            Segment::Reset => end.enter(Status::Reset),
        }
    }
}
