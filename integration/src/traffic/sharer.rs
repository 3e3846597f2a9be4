//! A share group member that fetches from the load topic. It accepts most records, releases or abandons others, and
//! sometimes leaves and rejoins.
//!
//! Once an accept is confirmed, no member may accept that record again. A stale leader may redeliver it, but the
//! acknowledgement must then fail. By the end, every record must have been accepted.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytestring::ByteString;
use goatq_protocol::message::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterSharePartition, AlterShareTopic,
};
use goatq_protocol::message::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use goatq_protocol::message::share_fetch::{
    ShareFetchPartition, ShareFetchRequest, ShareFetchResponse, ShareFetchTopic,
};
use goatq_protocol::message::share_group_heartbeat::ShareGroupHeartbeatRequest;
use goatq_protocol::{ErrorCode, Uuid};
use rand::RngExt;

use super::client::Client;
use super::group::coordinator;
use super::{LOAD, PARTITIONS, Shared, Task, places, rest};

const GROUP: &str = "queue";
const ALTER_OFFSETS: i16 = 0;
const HEARTBEAT: i16 = 1;
const SHARE_FETCH: i16 = 1;
const SHARE_ACKNOWLEDGE: i16 = 1;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

/// Acquired offset ranges by partition.
type Got = BTreeMap<i32, Vec<(i64, i64)>>;

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::once_ready(&shared, task.rng).await;
    if task.number == 0 {
        begin(&mut client).await;
        shared.history.borrow_mut().queue.begun = true;
    }
    while !shared.history.borrow().queue.begun {
        rest(&mut client.rng, 100).await;
    }
    for life in 0.. {
        let id = format!("sharer-{}-{life}", task.number).into();
        let mut sharer = Sharer { id, epoch: 0, topic: Uuid::ZERO, partitions: Vec::new(), sessions: BTreeMap::new() };
        let done = sharer.work(&shared, &mut client).await;
        sharer.leave(&mut client).await;
        if done {
            return;
        }
    }
}

/// Sets the group's start offsets to 0 before any member joins.
async fn begin(client: &mut Client) {
    let partition = |partition_index| AlterSharePartition { partition_index, start_offset: 0 };
    let topic = AlterShareTopic { topic_name: LOAD.into(), partitions: (0..PARTITIONS).map(partition).collect() };
    let request = AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics: vec![topic] };
    loop {
        let node = coordinator(client, GROUP).await;
        if let Ok(answer) = client.ask(node, &request, ALTER_OFFSETS).await
            && answer.error_code == 0
            && !answer.responses.is_empty()
            && answer.responses.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.error_code == 0)
        {
            return;
        }
        rest(&mut client.rng, 200).await;
    }
}

struct Sharer {
    id: ByteString,
    epoch: i32,
    topic: Uuid,
    partitions: Vec<i32>,
    /// The next share session epoch for each leader.
    sessions: BTreeMap<i32, i32>,
}

impl Sharer {
    /// Consumes until it randomly leaves (`false`) or every record is accepted (`true`).
    async fn work(&mut self, shared: &Shared, client: &mut Client) -> bool {
        loop {
            self.beat(client).await;
            let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
            for partition in self.partitions.clone() {
                if let Some(leader) = client.leader(&(LOAD.to_owned(), partition)).await {
                    led.entry(leader.node).or_default().push(partition);
                }
            }
            for (node, partitions) in led {
                let got = self.take(shared, client, node, &partitions).await;
                if !got.is_empty() {
                    self.settle(shared, client, node, got).await;
                }
            }
            if is_done(shared) {
                return true;
            }
            if !shared.draining() && client.rng.random_bool(0.05) {
                return false;
            }
            rest(&mut client.rng, 100).await;
        }
    }

    fn heartbeat(&self, member_epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch,
            subscribed_topic_names: (member_epoch == 0).then(|| vec![LOAD.into()]),
            ..ShareGroupHeartbeatRequest::default()
        }
    }

    async fn beat(&mut self, client: &mut Client) {
        let node = coordinator(client, GROUP).await;
        let Ok(answer) = client.ask(node, &self.heartbeat(self.epoch), HEARTBEAT).await else { return };
        match ErrorCode::from_code(answer.error_code) {
            Some(ErrorCode::None) => self.epoch = answer.member_epoch,
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => self.epoch = 0,
            _ => return,
        }
        if let Some(topic) = answer.assignment.and_then(|assigned| assigned.topic_partitions.into_iter().next()) {
            (self.topic, self.partitions) = (topic.topic_id, topic.partitions);
        }
    }

    async fn leave(&mut self, client: &mut Client) {
        let node = coordinator(client, GROUP).await;
        // If this request is lost, the session times out.
        let _ = client.ask(node, &self.heartbeat(-1), HEARTBEAT).await;
        for (node, epoch) in std::mem::take(&mut self.sessions) {
            if epoch > 0 {
                let last =
                    ShareAcknowledgeRequest { share_session_epoch: -1, ..self.acknowledgement(epoch, Vec::new()) };
                let _ = client.ask(node, &last, SHARE_ACKNOWLEDGE).await;
            }
        }
    }

    /// Acquires records from partitions led by `node`.
    async fn take(&mut self, shared: &Shared, client: &mut Client, node: i32, partitions: &[i32]) -> Got {
        let partition =
            |partition_index: &i32| ShareFetchPartition { partition_index: *partition_index, ..Default::default() };
        let topic = ShareFetchTopic { topic_id: self.topic, partitions: partitions.iter().map(partition).collect() };
        let epoch = self.sessions.remove(&node).unwrap_or(0);
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: epoch,
            max_wait_ms: 300,
            min_bytes: 1,
            max_records: 20,
            batch_size: 20,
            topics: vec![topic],
            ..ShareFetchRequest::default()
        };
        let answer = client.ask(node, &request, SHARE_FETCH).await;
        let Some(answer) = answer.ok().filter(|answer| answer.error_code == 0) else {
            partitions.iter().for_each(|partition| client.forget(&(LOAD.to_owned(), *partition)));
            return Got::new();
        };
        self.sessions.insert(node, epoch + 1);
        self.look(shared, client, node, answer)
    }

    fn look(&self, shared: &Shared, client: &mut Client, node: i32, answer: ShareFetchResponse) -> Got {
        let mut history = shared.history.borrow_mut();
        let mut got = Got::new();
        for partition in answer.responses.into_iter().flat_map(|topic| topic.partitions) {
            let index = partition.partition_index;
            if partition.error_code != 0 {
                let code = ErrorCode::from_code(partition.error_code);
                history
                    .trace
                    .note(shared.now(), format_args!("{} failed to fetch partition {index}: {code:?}", self.id));
                client.forget(&(LOAD.to_owned(), index));
            }
            let records: Vec<_> =
                partition.acquired_records.iter().map(|run| (run.first_offset, run.last_offset)).collect();
            if !records.is_empty() {
                history.trace.note(
                    shared.now(),
                    format_args!("{} acquired {records:?} of partition {index} from node {node}", self.id),
                );
                got.insert(index, records);
            }
        }
        got
    }

    fn acknowledgement(&self, epoch: i32, partitions: Vec<AcknowledgePartition>) -> ShareAcknowledgeRequest {
        let topics = match partitions.is_empty() {
            true => Vec::new(),
            false => vec![AcknowledgeTopic { topic_id: self.topic, partitions }],
        };
        ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: epoch,
            topics,
            ..ShareAcknowledgeRequest::default()
        }
    }

    /// Accepts, releases or abandons the acquired records at random.
    async fn settle(&mut self, shared: &Shared, client: &mut Client, node: i32, got: Got) {
        let chance = if shared.draining() { 1.0 } else { client.rng.random_range(0.0..1.0) };
        if chance < 0.05 {
            return;
        }
        let verdict = if chance < 0.2 { RELEASE } else { ACCEPT };
        let batch = |(first_offset, last_offset): &(i64, i64)| AcknowledgementBatch {
            first_offset: *first_offset,
            last_offset: *last_offset,
            acknowledge_types: vec![verdict],
        };
        let partition = |(index, records): (&i32, &Vec<_>)| AcknowledgePartition {
            partition_index: *index,
            acknowledgement_batches: records.iter().map(batch).collect(),
        };
        let offsets = |index: &i32| got[index].iter().flat_map(|(first, last)| *first..=*last);
        if verdict == ACCEPT {
            let said = &mut shared.history.borrow_mut().queue.said;
            got.keys().for_each(|index| said.entry(*index).or_default().extend(offsets(index)));
        }
        let epoch = self.sessions.remove(&node).unwrap_or(0);
        let request = self.acknowledgement(epoch, got.iter().map(partition).collect());
        let asked = shared.now();
        let Ok(answer) = client.ask(node, &request, SHARE_ACKNOWLEDGE).await else { return };
        if answer.error_code != 0 {
            return;
        }
        self.sessions.insert(node, epoch + 1);
        let mut history = shared.history.borrow_mut();
        for partition in answer.responses.into_iter().flat_map(|topic| topic.partitions) {
            let index = partition.partition_index;
            let code = ErrorCode::from_code(partition.error_code);
            history.trace.note(
                shared.now(),
                format_args!("{} acknowledged partition {index} with type {verdict}: {code:?}", self.id),
            );
            if code == Some(ErrorCode::None) && verdict == ACCEPT {
                let accepted = history.queue.accepted.entry(index).or_default();
                let twice = offsets(&index).find(|offset| accepted.get(offset).is_some_and(|at| *at < asked));
                accepted.extend(offsets(&index).map(|offset| (offset, shared.now())));
                if let Some(offset) = twice {
                    let what =
                        format!("offset {offset} of partition {index} was accepted a second time, by {}", self.id);
                    history.violation(shared.now(), what);
                }
            }
        }
    }
}

/// Whether the producers have finished and an accept was sent for every record.
fn is_done(shared: &Shared) -> bool {
    let history = shared.history.borrow();
    let is_done = |place| {
        let (acked, said) = (history.acked.get(place), history.queue.said.get(&place.1));
        let from = history.deleted_to(place);
        let mut offsets = acked.into_iter().flat_map(BTreeMap::values).filter(|offset| **offset >= from);
        offsets.all(|offset| said.is_some_and(|said| said.contains(offset)))
    };
    shared.draining() && shared.producing.get() == 0 && places().iter().all(is_done)
}
