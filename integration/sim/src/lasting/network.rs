//! A network of TCP connections with a firewall. Turmoil's own network can only cut whole hosts, and does not
//! retransmit.
//!
//! A segment waits in its sender's queue until [`Network::deliver`] finds it due. A dropping rule holds the segments
//! of a connection until the rule goes, as retransmission does. A rejecting rule resets the caller at the next segment.
//!
//! With a bandwidth, data also waits for its share of the links, and a sender waits while the window is full.

mod bandwidth;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;

use self::bandwidth::Flow;

/// The node id under which all clients connect.
pub(crate) const CLIENTS: i32 = 0;
/// The index of the end that opened a connection.
pub(super) const CALLER: usize = 0;
/// The index of the end that accepted it.
pub(super) const CALLEE: usize = 1;
/// What a segment costs besides its payload: the IP and TCP headers.
const HEADER_BYTES: usize = 40;
/// With a bandwidth, the bytes that an end may have sent and its peer not read.
const WINDOW_BYTES: usize = 256 << 10;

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

impl Segment {
    fn payload_bytes(&self) -> usize {
        if let Self::Data(bytes) = self { bytes.len() } else { 0 }
    }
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
    /// The task that waits for room in the window.
    writer: Option<Waker>,
    /// The bytes that this end has sent and its peer has not read.
    unread: usize,
    /// With a bandwidth, the bytes that may still reach the peer in this step.
    share: usize,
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
        self.waker.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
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
    /// The bandwidth of each node's links.
    bytes_per_second: Option<usize>,
    /// The nodes that had a full link in the last step.
    full_links: BTreeSet<i32>,
}

impl Network {
    pub(crate) fn with_bandwidth(bytes_per_second: usize) -> Self {
        Self { bytes_per_second: Some(bytes_per_second), ..Self::default() }
    }

    pub(crate) fn has_full_link(&self, node: i32) -> bool {
        self.full_links.contains(&node)
    }

    /// Whether a peer has yet to read something that the node has sent.
    pub(crate) fn has_unread_from(&self, node: i32) -> bool {
        self.connections.values().flat_map(|connection| &connection.ends).any(|end| end.node == node && end.unread > 0)
    }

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

    /// Returns how many bytes an end may send, or waits for its peer to read.
    pub(super) fn poll_window(&mut self, id: u64, side: usize, waker: &Waker) -> Poll<usize> {
        let Some(Connection { ends, .. }) = self.connections.get_mut(&id) else { return Poll::Ready(usize::MAX) };
        if self.bytes_per_second.is_none() || ends[side].status == Status::Reset {
            return Poll::Ready(usize::MAX);
        }
        if ends[side].unread < WINDOW_BYTES {
            return Poll::Ready(WINDOW_BYTES - ends[side].unread);
        }
        ends[side].writer = Some(waker.clone());
        Poll::Pending
    }

    /// Opens the peer's window by the bytes that an end has read.
    pub(super) fn record_read(&mut self, id: u64, side: usize, bytes: usize) {
        let Some(Connection { ends, .. }) = self.connections.get_mut(&id) else { return };
        ends[1 - side].unread -= bytes;
        ends[1 - side].writer.take().into_iter().for_each(Waker::wake);
    }

    pub(super) fn send(&mut self, id: u64, side: usize, segment: Segment) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let (from, to) = (connection.ends[side].node, connection.ends[1 - side].node);
        let mut due = self.now;
        if from != to && from != CLIENTS && to != CLIENTS {
            *self.bytes.entry((from, to)).or_default() += HEADER_BYTES + segment.payload_bytes();
            due += self.round_trips.get(&from).max(self.round_trips.get(&to)).copied().unwrap_or_default() / 2;
        }
        connection.ends[side].unread += segment.payload_bytes();
        connection.ends[side].sent.push_back((due, segment));
        self.busy.insert(id);
    }

    pub(super) fn close(&mut self, id: u64, side: usize) {
        let Some(end) = self.end(id, side) else { return };
        end.is_closed = true;
        let discarded = end.received.drain(..).map(|bytes| bytes.len()).sum();
        if matches!(end.sent.front(), Some((_, Segment::Open))) {
            self.connections.remove(&id);
        } else if end.status != Status::Reset {
            self.send(id, side, Segment::Finish);
        }
        // A peer that waits for the window sends again, and is reset.
        self.record_read(id, side, discarded);
        self.busy.insert(id);
    }

    /// Delivers the segments that are due. The simulation calls this between its steps.
    pub(crate) fn deliver(&mut self, now: Duration) {
        self.share_links(now);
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

    /// Divides what the links can carry until `now` among the connections.
    fn share_links(&mut self, now: Duration) {
        let Some(bytes_per_second) = self.bytes_per_second else { return };
        let mut flows = Vec::new();
        for &connection in &self.busy {
            let Some(Connection { ends, .. }) = self.connections.get(&connection) else { continue };
            for (side, end) in ends.iter().enumerate().filter(|(_, end)| !end.sent.is_empty()) {
                let due = end.sent.iter().take_while(|(due, _)| *due <= now);
                let bytes = due.map(|(_, segment)| segment.payload_bytes()).sum();
                flows.push(Flow { connection, side, from: end.node, to: ends[1 - side].node, bytes });
            }
        }
        let elapsed_ms = usize::try_from(now.saturating_sub(self.now).as_millis()).unwrap_or(usize::MAX);
        self.full_links = bandwidth::share(&mut flows, bytes_per_second.saturating_mul(elapsed_ms) / 1_000);
        for flow in flows {
            self.connections.entry(flow.connection).and_modify(|it| it.ends[flow.side].share = flow.bytes);
        }
    }

    fn take_due(&mut self, id: u64, side: usize) -> Option<Segment> {
        let End { sent, share, .. } = &mut self.connections.get_mut(&id)?.ends[side];
        if sent.front()?.0 > self.now {
            return None;
        }
        if self.bytes_per_second.is_some()
            && let (_, Segment::Data(bytes)) = sent.front_mut()?
        {
            if *share == 0 {
                return None;
            }
            if *share < bytes.len() {
                return Some(Segment::Data(bytes.split_to(std::mem::take(share))));
            }
            *share -= bytes.len();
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
