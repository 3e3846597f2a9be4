//! The events of a scope with [`Streams`], in which followers fetch over ordered connections.
//!
//! A *stream* is a fetch whose response comes in *parts*. The leader reads each part at a *cursor*, which acknowledges
//! nothing, and the part names that position. The follower acknowledges with *reports*, which get no response. It sends
//! its next request after the last part or on a new connection. Only that rewinds the cursor after a dropped part, so
//! progress relies on the leader to end every stream.

use std::collections::VecDeque;

use super::cases::Case;
use super::{Event, Fault, Simulation, Violation, index};
use crate::replication::follower::{FetchPosition, FetchRejection, ReplicaLog};
use crate::replication::model::node::{NOW, Response, Role};

/// Maximum in-flight reports, and parts, per connection.
const MAX_IN_FLIGHT: usize = 2;

/// How many times each further kind of event may occur.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) struct Streams {
    /// Streams and plain fetches, or `None` for any number.
    pub(in crate::replication::model) requests: Option<u8>,
    /// Parts that a follower does not append.
    pub(in crate::replication::model) drops: u8,
    pub(in crate::replication::model) reconnects: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(in crate::replication::model) struct ConnectionId {
    follower: usize,
    leader: usize,
    /// Numbers the connections that the follower has given up, from 1.
    former: u8,
}

impl ConnectionId {
    fn is_current(self) -> bool {
        self.former == 0
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Connection {
    /// Whether the follower waits for a last part.
    is_waiting: bool,
    /// The leader epoch of the latest request, if that has started a stream.
    stream_epoch: Option<i32>,
    requests: VecDeque<Request>,
    cursor: Option<Cursor>,
    parts: VecDeque<Part>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) enum RequestKind {
    Fetch,
    Stream,
    Report,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Request {
    kind: RequestKind,
    broker_epoch: i64,
    position: FetchPosition,
    durable_end: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Cursor {
    position: FetchPosition,
    /// Whether records have moved it from the request's position.
    has_moved: bool,
    /// The high watermark of the latest part.
    high_watermark: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Part {
    position: FetchPosition,
    response: Result<Response, PartError>,
    is_from_cursor: bool,
    is_last: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum PartError {
    FencedLeaderEpoch,
    /// The follower only backs off, which takes no time in the model.
    Retriable,
}

/// An event on one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::replication::model) enum StreamStep {
    /// The follower sends a request or a report.
    Request(RequestKind),
    /// The leader handles the oldest request or report.
    Receive,
    /// The leader sends a part, and goes on.
    Send { records: usize },
    /// The leader sends the last part.
    End,
    /// The follower handles the oldest part.
    Apply,
    /// The follower fails to append the oldest part.
    Drop,
    /// The follower gives up the connection. What is in flight may still arrive, in both directions.
    Reconnect,
    /// A connection that was given up loses what is still in flight.
    Close,
}

impl StreamStep {
    pub(super) fn is_limited(self) -> bool {
        matches!(self, Self::Drop | Self::Reconnect)
    }

    /// Returns its weight in a random walk, in which streams last for several parts and old messages arrive late.
    pub(in crate::replication::model) fn weight(self, on: ConnectionId) -> u64 {
        match self {
            Self::Reconnect | Self::Close => 2,
            _ if !on.is_current() => 6,
            Self::Drop | Self::End => 15,
            Self::Request(RequestKind::Fetch | RequestKind::Report) => 40,
            Self::Request(RequestKind::Stream) | Self::Receive | Self::Send { .. } | Self::Apply => 120,
        }
    }
}

impl Simulation {
    pub(super) fn stream_events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        let Some(budget) = self.scope.streams else { return events };
        for (at, node) in self.nodes.iter().enumerate() {
            let Some(id) = self.connection_of(at) else { continue };
            let is_waiting = self.connections.get(&id).is_some_and(|connection| connection.is_waiting);
            if is_waiting || budget.requests == Some(0) || !self.nodes[id.leader].up {
                continue;
            }
            if node.next_fetch(&self.scope).is_some() {
                events.extend(node.is_in_sync.then_some(Event::Stream(id, StreamStep::Request(RequestKind::Stream))));
                events.push(Event::Stream(id, StreamStep::Request(RequestKind::Fetch)));
            }
        }
        for (id, connection) in &self.connections {
            events.extend(self.steps_on(*id, connection, budget).into_iter().map(|step| Event::Stream(*id, step)));
        }
        events
    }

    /// Returns the connection on which a follower sends to its leader.
    fn connection_of(&self, follower: usize) -> Option<ConnectionId> {
        let Role::Follows(_, leader) = self.nodes[follower].role else { return None };
        Some(ConnectionId { follower, leader: index(leader), former: 0 })
    }

    fn steps_on(&self, id: ConnectionId, connection: &Connection, budget: Streams) -> Vec<StreamStep> {
        let mut steps = Vec::new();
        if !connection.requests.is_empty() {
            steps.push(StreamStep::Receive);
        }
        if let Some(cursor) = connection.cursor
            && connection.parts.len() < MAX_IN_FLIGHT
        {
            if let Some(Response::Records { records, high_watermark }) = self.nodes[id.leader].read(&cursor.position) {
                let fewest = usize::from(!records.is_empty() || cursor.high_watermark == Some(high_watermark));
                steps.extend((fewest..=records.len()).rev().map(|records| StreamStep::Send { records }));
            }
            steps.push(StreamStep::End);
        }
        if !connection.parts.is_empty() {
            steps.push(StreamStep::Apply);
            steps.extend((budget.drops > 0).then_some(StreamStep::Drop));
        }
        if connection.stream_epoch.is_some()
            && connection.requests.len() < MAX_IN_FLIGHT
            && self.request(id, RequestKind::Report).is_some_and(|report| !connection.requests.contains(&report))
        {
            steps.push(StreamStep::Request(RequestKind::Report));
        }
        if !id.is_current() {
            steps.push(StreamStep::Close);
        } else if budget.reconnects > 0 {
            steps.push(StreamStep::Reconnect);
        }
        steps
    }

    /// Builds what the follower would send now.
    fn request(&self, id: ConnectionId, kind: RequestKind) -> Option<Request> {
        let node = &self.nodes[id.follower];
        let broker_epoch = node.broker_epoch;
        if self.scope.fault == Some(Fault::ReportPassesFence)
            && kind == RequestKind::Report
            && node.log.durable_end() == node.log.end()
        {
            let position = self.log_position(id.follower, self.connections[&id].stream_epoch?);
            return Some(Request { kind, broker_epoch, position, durable_end: position.offset });
        }
        let (leader, position, durable_end) = node.next_fetch(&self.scope)?;
        (index(leader) == id.leader).then_some(Request { kind, broker_epoch, position, durable_end })
    }

    /// Returns the end of a log without asking the follower, as only faults do.
    fn log_position(&self, node: usize, leader_epoch: i32) -> FetchPosition {
        let log = &self.nodes[node].log;
        let last_epoch = log.last_epoch().unwrap_or(-1);
        FetchPosition { leader_epoch, offset: log.end(), last_epoch, log_start: log.start() }
    }

    fn connection(&mut self, id: ConnectionId) -> &mut Connection {
        self.connections.entry(id).or_default()
    }

    fn stream_budget(&mut self) -> &mut Streams {
        self.scope.streams.as_mut().expect("the scope has these events")
    }

    pub(super) fn stream(&mut self, id: ConnectionId, step: StreamStep) {
        match step {
            StreamStep::Request(kind) => self.send_request(id, kind),
            StreamStep::Receive => self.receive_request(id),
            StreamStep::Send { records } => self.send_part(id, records, false),
            StreamStep::End => self.send_part(id, usize::MAX, true),
            StreamStep::Apply => {
                let part = self.take_part(id);
                self.apply_part(id, &part);
            }
            StreamStep::Drop => {
                self.stream_budget().drops -= 1;
                let part = self.take_part(id);
                Case::DroppedRecords.note_if(part.has_records());
            }
            StreamStep::Reconnect => {
                self.stream_budget().reconnects -= 1;
                self.give_up(id);
            }
            StreamStep::Close => drop(self.connections.remove(&id)),
        }
    }

    fn send_request(&mut self, id: ConnectionId, kind: RequestKind) {
        let request = self.request(id, kind).expect("the follower may fetch");
        self.connection(id).requests.push_back(request);
        if kind == RequestKind::Report {
            return;
        }
        if let Some(requests) = &mut self.stream_budget().requests {
            *requests -= 1;
        }
        let connection = self.connection(id);
        connection.is_waiting = true;
        connection.stream_epoch = (kind == RequestKind::Stream).then_some(request.position.leader_epoch);
    }

    fn receive_request(&mut self, id: ConnectionId) {
        let request = self.connection(id).requests.pop_front().expect("a request is in flight");
        let position = request.position;
        let high_watermark = self.nodes[id.leader].high_watermark;
        let response = self.record_fetch(id, request.broker_epoch, &position, request.durable_end);
        let is_accepted = matches!(response, Some(Response::Records { .. }));
        Case::RequestOnFormerConnection.note_if(is_accepted && !id.is_current());
        Case::PlainFetch.note_if(is_accepted && request.kind == RequestKind::Fetch);
        match request.kind {
            RequestKind::Report => {
                Case::CommitByReport.note_if(self.nodes[id.leader].high_watermark > high_watermark);
                Case::RejectedReport.note_if(!is_accepted);
            }
            RequestKind::Stream if is_accepted => {
                self.connection(id).cursor = Some(Cursor { position, has_moved: false, high_watermark: None });
            }
            RequestKind::Stream | RequestKind::Fetch => {
                let response = response.ok_or(self.error_for(id, &position));
                self.connection(id).parts.push_back(Part { position, response, is_from_cursor: false, is_last: true });
            }
        }
    }

    fn record_fetch(
        &mut self,
        id: ConnectionId,
        broker_epoch: i64,
        position: &FetchPosition,
        durable_end: i64,
    ) -> Option<Response> {
        let from = self.nodes[id.follower].id;
        let leader = &mut self.nodes[id.leader];
        let (response, proposal) = leader.on_fetch(from, broker_epoch, (position, durable_end), &self.scope);
        self.propose(id.leader, proposal);
        response
    }

    fn error_for(&self, id: ConnectionId, position: &FetchPosition) -> PartError {
        let is_fenced = self.nodes[id.leader].leader_epoch > position.leader_epoch;
        if is_fenced { PartError::FencedLeaderEpoch } else { PartError::Retriable }
    }

    fn send_part(&mut self, id: ConnectionId, max_records: usize, is_last: bool) {
        let mut cursor = self.connection(id).cursor.take().expect("the stream has not ended");
        let position = cursor.position;
        let is_from_cursor = cursor.has_moved;
        if is_from_cursor && self.scope.fault == Some(Fault::CursorAcknowledged) {
            self.record_fetch(id, self.nodes[id.follower].broker_epoch, &position, position.offset);
        }
        let mut response = self.nodes[id.leader].read(&position).ok_or(self.error_for(id, &position));
        Case::ErrorAtCursor.note_if(is_from_cursor && response.is_err());
        if let Ok(Response::Records { records, high_watermark }) = &mut response {
            records.truncate(max_records);
            for record in records {
                cursor.position.offset += 1;
                cursor.position.last_epoch = record.epoch;
                cursor.has_moved = true;
            }
            cursor.high_watermark = Some(*high_watermark);
            self.connection(id).cursor = (!is_last).then_some(cursor);
        }
        self.connection(id).parts.push_back(Part { position, response, is_from_cursor, is_last });
    }

    fn take_part(&mut self, id: ConnectionId) -> Part {
        let connection = self.connection(id);
        let part = connection.parts.pop_front().expect("a part is in flight");
        connection.is_waiting &= !part.is_last;
        part
    }

    fn apply_part(&mut self, id: ConnectionId, part: &Part) {
        let position = match self.scope.fault {
            Some(Fault::PartAppliedAfterGap) => self.log_position(id.follower, part.position.leader_epoch),
            _ => part.position,
        };
        let node = &mut self.nodes[id.follower];
        let end = node.log.end();
        let high_watermark = node.high_watermark;
        match (&part.response, &mut node.role) {
            (Ok(response), _) => node.on_response(&position, response, &self.scope),
            (Err(PartError::FencedLeaderEpoch), Role::Follows(follower, _)) => {
                let _ = follower.on_rejection(&position, FetchRejection::Fenced, &node.log, NOW);
            }
            (Err(_), _) => {}
        }
        let is_same_epoch = position.leader_epoch == node.leader_epoch;
        Case::RecordsFromCursor.note_if(part.is_from_cursor && node.log.end() > end);
        Case::HighWatermarkFromCursor.note_if(part.is_from_cursor && node.high_watermark > high_watermark);
        Case::RecordsAfterGap.note_if(part.has_records() && is_same_epoch && position.offset > end);
        Case::RecordsOfEarlierEpoch.note_if(part.has_records() && position.leader_epoch < node.leader_epoch);
        Case::RecordsOnFormerConnection.note_if(!id.is_current() && node.log.end() > end);
        Case::Truncation.note_if(node.log.end() < end);
        self.settle(id.follower);
    }

    fn give_up(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.remove(&id) else { return };
        let mut ids = (1..=u8::MAX).map(|former| ConnectionId { former, ..id });
        let unused = ids.find(|id| !self.connections.contains_key(id)).expect("reconnects are few");
        self.connections.insert(unused, Connection { is_waiting: false, stream_epoch: None, ..connection });
    }

    /// Breaks the connections of a node that has crashed. What it has sent may still arrive.
    pub(super) fn disconnect(&mut self, node: usize) {
        let broken =
            Vec::from_iter(self.connections.keys().copied().filter(|id| [id.follower, id.leader].contains(&node)));
        for id in &broken {
            let connection = self.connection(*id);
            connection.cursor = None;
            if id.leader == node {
                connection.requests.clear();
            } else {
                connection.parts.clear();
                // The leader records the requests, but its responses reach nobody.
                connection.requests.iter_mut().for_each(|request| request.kind = RequestKind::Report);
            }
        }
        broken.into_iter().filter(|id| id.is_current()).for_each(|id| self.give_up(id));
    }

    /// Ends the reports of streams that are over in an earlier epoch, and forgets idle connections.
    pub(super) fn prune_connections(&mut self) {
        self.connections.retain(|id, connection| {
            if !connection.is_waiting && connection.stream_epoch != Some(self.nodes[id.follower].leader_epoch) {
                connection.stream_epoch = None;
            }
            *connection != Connection::default()
        });
    }

    /// Takes the wanted steps that use up no budget, often enough for a request and its response.
    pub(in crate::replication::model) fn exchange(
        &mut self,
        is_wanted: impl Fn(StreamStep) -> bool,
    ) -> Result<(), Violation> {
        for _ in 0..4 {
            for event in self.stream_events() {
                let Event::Stream(_, step) = event else { continue };
                if !step.is_limited() && is_wanted(step) && self.stream_events().contains(&event) {
                    self.apply(&event)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the event for a script's step on a follower's connection.
    pub(super) fn stream_event(&self, verb: &str, follower: usize) -> Event {
        let step = match verb {
            "stream" => StreamStep::Request(RequestKind::Stream),
            "receive" => StreamStep::Receive,
            "send" => StreamStep::Send { records: 1 },
            "end" => StreamStep::End,
            "drop" => StreamStep::Drop,
            _ => panic!("unknown step {verb}"),
        };
        let event = Event::Stream(self.connection_of(follower).expect("the node follows"), step);
        assert!(self.stream_events().contains(&event), "{event:?} is not possible in\n{self:?}");
        event
    }
}

impl Part {
    fn has_records(&self) -> bool {
        matches!(&self.response, Ok(Response::Records { records, .. }) if !records.is_empty())
    }
}
