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
use super::{LOAD, PARTITIONS, Shared, Task, load_partitions, random_sleep};

/// The share group.
pub const GROUP: &str = "queue";
const ALTER_OFFSETS: i16 = 0;
const HEARTBEAT: i16 = 1;
const SHARE_FETCH: i16 = 1;
const SHARE_ACKNOWLEDGE: i16 = 1;
/// The acknowledgement type for a processed record.
pub const ACCEPT: i8 = 1;
/// The acknowledgement type for a record to deliver again.
pub const RELEASE: i8 = 2;

/// Acquired offset ranges by partition.
type AcquiredRanges = BTreeMap<i32, Vec<(i64, i64)>>;

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::once_ready(&shared, task.rng).await;
    if task.number == 0 {
        reset_offsets(&mut client, LOAD, PARTITIONS).await;
        shared.history.borrow_mut().share.initialized = true;
    }
    while !shared.history.borrow().share.initialized {
        random_sleep(&mut client.rng, 100).await;
    }
    for incarnation in 0.. {
        let id = format!("sharer-{}-{incarnation}", task.number).into();
        let mut consumer =
            ShareConsumer { id, epoch: 0, topic: Uuid::ZERO, partitions: Vec::new(), sessions: BTreeMap::new() };
        let done = consumer.work(&shared, &mut client).await;
        consumer.leave(&mut client).await;
        if done {
            return;
        }
    }
}

/// Sets the group's start offsets to 0 before any member joins. Returns the topic's id.
pub async fn reset_offsets(client: &mut Client, topic: &str, partitions: i32) -> Uuid {
    reset_group_offsets(client, GROUP, topic, partitions).await
}

/// Like [`reset_offsets`], for another group.
pub async fn reset_group_offsets(client: &mut Client, group: &'static str, topic: &str, partitions: i32) -> Uuid {
    let partition = |partition_index| AlterSharePartition { partition_index, start_offset: 0 };
    let topic = AlterShareTopic { topic_name: topic.into(), partitions: (0..partitions).map(partition).collect() };
    let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics: vec![topic] };
    loop {
        let node = coordinator(client, group).await;
        if let Ok(response) = client.request(node, &request, ALTER_OFFSETS).await
            && response.error_code == 0
            && !response.responses.is_empty()
            && response.responses.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.error_code == 0)
        {
            return response.responses[0].topic_id;
        }
        random_sleep(&mut client.rng, 200).await;
    }
}

struct ShareConsumer {
    id: ByteString,
    epoch: i32,
    topic: Uuid,
    partitions: Vec<i32>,
    /// The next share session epoch for each leader.
    sessions: BTreeMap<i32, i32>,
}

impl ShareConsumer {
    /// Consumes until it randomly leaves (`false`) or every record is accepted (`true`).
    async fn work(&mut self, shared: &Shared, client: &mut Client) -> bool {
        loop {
            self.send_heartbeat(client).await;
            let mut by_leader: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
            for partition in self.partitions.clone() {
                if let Some(leader) = client.leader(&(LOAD.to_owned(), partition)).await {
                    by_leader.entry(leader.node).or_default().push(partition);
                }
            }
            for (node, partitions) in by_leader {
                let acquired = self.fetch(shared, client, node, &partitions).await;
                if !acquired.is_empty() {
                    self.acknowledge(shared, client, node, acquired).await;
                }
            }
            if is_done(shared) {
                return true;
            }
            if !shared.draining() && client.rng.random_bool(0.05) {
                return false;
            }
            random_sleep(&mut client.rng, 100).await;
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

    async fn send_heartbeat(&mut self, client: &mut Client) {
        let node = coordinator(client, GROUP).await;
        let Ok(response) = client.request(node, &self.heartbeat(self.epoch), HEARTBEAT).await else { return };
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => self.epoch = response.member_epoch,
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => self.epoch = 0,
            _ => return,
        }
        if let Some(topic) = response.assignment.and_then(|assigned| assigned.topic_partitions.into_iter().next()) {
            (self.topic, self.partitions) = (topic.topic_id, topic.partitions);
        }
    }

    async fn leave(&mut self, client: &mut Client) {
        let node = coordinator(client, GROUP).await;
        // If this request is lost, the session times out.
        let _ = client.request(node, &self.heartbeat(-1), HEARTBEAT).await;
        for (node, epoch) in std::mem::take(&mut self.sessions) {
            if epoch > 0 {
                let last =
                    ShareAcknowledgeRequest { share_session_epoch: -1, ..self.acknowledgement(epoch, Vec::new()) };
                let _ = client.request(node, &last, SHARE_ACKNOWLEDGE).await;
            }
        }
    }

    /// Acquires records from partitions led by `node`.
    async fn fetch(&mut self, shared: &Shared, client: &mut Client, node: i32, partitions: &[i32]) -> AcquiredRanges {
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
        let response = client.request(node, &request, SHARE_FETCH).await;
        let Some(response) = response.ok().filter(|response| response.error_code == 0) else {
            partitions.iter().for_each(|partition| client.invalidate_leader(&(LOAD.to_owned(), *partition)));
            return AcquiredRanges::new();
        };
        self.sessions.insert(node, epoch + 1);
        self.acquired_ranges(shared, client, node, response)
    }

    fn acquired_ranges(
        &self,
        shared: &Shared,
        client: &mut Client,
        node: i32,
        response: ShareFetchResponse,
    ) -> AcquiredRanges {
        let mut history = shared.history.borrow_mut();
        let mut acquired = AcquiredRanges::new();
        for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            let index = partition.partition_index;
            if partition.error_code != 0 {
                let code = ErrorCode::from_code(partition.error_code);
                history
                    .trace
                    .note(shared.now(), format_args!("{} failed to fetch partition {index}: {code:?}", self.id));
                client.invalidate_leader(&(LOAD.to_owned(), index));
            }
            let records: Vec<_> =
                partition.acquired_records.iter().map(|run| (run.first_offset, run.last_offset)).collect();
            if !records.is_empty() {
                history.trace.note(
                    shared.now(),
                    format_args!("{} acquired {records:?} of partition {index} from node {node}", self.id),
                );
                acquired.insert(index, records);
            }
        }
        acquired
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
    async fn acknowledge(&mut self, shared: &Shared, client: &mut Client, node: i32, acquired: AcquiredRanges) {
        let chance = if shared.draining() { 1.0 } else { client.rng.random_range(0.0..1.0) };
        if chance < 0.05 {
            return;
        }
        let ack_type = if chance < 0.2 { RELEASE } else { ACCEPT };
        let batch = |(first_offset, last_offset): &(i64, i64)| AcknowledgementBatch {
            first_offset: *first_offset,
            last_offset: *last_offset,
            acknowledge_types: vec![ack_type],
        };
        let partition = |(index, records): (&i32, &Vec<_>)| AcknowledgePartition {
            partition_index: *index,
            acknowledgement_batches: records.iter().map(batch).collect(),
        };
        let offsets = |index: &i32| acquired[index].iter().flat_map(|(first, last)| *first..=*last);
        if ack_type == ACCEPT {
            let sent = &mut shared.history.borrow_mut().share.accepts_sent;
            acquired.keys().for_each(|index| sent.entry(*index).or_default().extend(offsets(index)));
        }
        let epoch = self.sessions.remove(&node).unwrap_or(0);
        let request = self.acknowledgement(epoch, acquired.iter().map(partition).collect());
        let sent_at = shared.now();
        let Ok(response) = client.request(node, &request, SHARE_ACKNOWLEDGE).await else { return };
        if response.error_code != 0 {
            return;
        }
        self.sessions.insert(node, epoch + 1);
        let mut history = shared.history.borrow_mut();
        for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            let index = partition.partition_index;
            let code = ErrorCode::from_code(partition.error_code);
            history.trace.note(
                shared.now(),
                format_args!("{} acknowledged partition {index} with type {ack_type}: {code:?}", self.id),
            );
            if code == Some(ErrorCode::None) && ack_type == ACCEPT {
                let accepted = history.share.accepted.entry(index).or_default();
                let duplicate = offsets(&index).find(|offset| accepted.get(offset).is_some_and(|at| *at < sent_at));
                accepted.extend(offsets(&index).map(|offset| (offset, shared.now())));
                if let Some(offset) = duplicate {
                    let message =
                        format!("offset {offset} of partition {index} was accepted a second time, by {}", self.id);
                    history.violation(shared.now(), message);
                }
            }
        }
    }
}

/// Whether the producers have finished and an accept was sent for every record.
fn is_done(shared: &Shared) -> bool {
    let history = shared.history.borrow();
    let is_done = |partition| {
        let (acked, sent) = (history.acked.get(partition), history.share.accepts_sent.get(&partition.1));
        let from = history.deleted_to(partition);
        let mut offsets = acked.into_iter().flat_map(BTreeMap::values).filter(|offset| **offset >= from);
        offsets.all(|offset| sent.is_some_and(|sent| sent.contains(offset)))
    };
    shared.draining() && shared.producing.get() == 0 && load_partitions().iter().all(is_done)
}
