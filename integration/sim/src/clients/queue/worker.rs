//! A consumer of the queue. It accepts, releases, rejects or abandons its records, and checks each delivery.
//!
//! No record arrives early, expired, filtered or during a pause. With key order, a key has one consumer at a time and
//! its offsets ascend. With a single active consumer, the partition has one. No record is accepted twice, or handed
//! out while its lock lasts. In a healthy cluster, no due record waits while a worker is idle.

use std::collections::BTreeMap;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::message::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic};
use goatq_protocol::message::{ShareAcknowledgeRequest, ShareFetchRequest};
use rand::RngExt;

use super::{DELIVERY_LIMIT, LOCK_MS, Position, Probe, QueueLoad};
use goatq_traffic::checks::Replica;
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::random_sleep;
use goatq_traffic::share_consumer::{ACCEPT, GROUP, RELEASE};

const REJECT: i8 = 3;
/// The clocks of two simulated hosts differ by up to a step.
const CLOCK_ERROR_MS: i64 = 5;
/// How long a due job may take to reach an idle worker. A fetch waits longer, and a slow worker takes longer still.
const PROMPT_MS: i64 = 700;
const PROBING_WAIT_MS: i32 = 1_200;
const SLOW_WORK_MS: i64 = 2_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Delivery {
    pub(super) position: Position,
    pub(super) count: i16,
    pub(super) value: Value,
}

#[derive(Clone, Copy)]
pub(super) struct Recipient<'a> {
    pub(super) worker: u32,
    pub(super) member: &'a str,
    /// Whether the broker may send it records again that it holds.
    pub(super) is_resumed: bool,
}

/// One share session. After any failure, the worker starts another, usually with a new member id.
struct Session<'a> {
    load: &'a QueueLoad,
    client: &'a mut Client,
    worker: u32,
    member: ByteString,
    node: i32,
    partitions: Vec<i32>,
    /// Whether the member had an earlier session, whose records the broker sends again as they are.
    is_resumed: bool,
    epochs: std::ops::RangeFrom<i32>,
}

impl QueueLoad {
    /// Fetches from the leader of the worker's own partition, and from the other partitions that it leads.
    pub(super) async fn work(&self, worker: u32, mut client: Client) {
        let (key, mut incarnation, mut is_resumed) = (|index| (self.topic.to_owned(), index), 0_u32, false);
        loop {
            if let Some(leader) = client.leader(&key(worker.cast_signed() % self.shape.partitions)).await {
                let (member, node) = (format!("worker-{worker}-{incarnation}").into(), leader.node);
                let mut partitions = Vec::new();
                for index in 0..self.shape.partitions {
                    partitions.extend(client.leader(&key(index)).await.filter(|it| it.node == node).map(|_| index));
                }
                let (load, client, epochs) = (self, &mut client, 0..);
                let mut session = Session { load, client, worker, member, node, partitions, is_resumed, epochs };
                while !session.partitions.is_empty() && session.round().await.is_some() {}
            }
            (0..self.shape.partitions).for_each(|index| client.invalidate_leader(&key(index)));
            is_resumed = self.shape.is_registered && !self.shared.draining() && client.rng.random_bool(0.3);
            incarnation += u32::from(!is_resumed);
            random_sleep(&mut client.rng, 200).await;
        }
    }

    pub(super) fn violation(&self, message: String) {
        self.shared.history.borrow_mut().violation(self.shared.now(), message);
    }

    /// Checks a record that the worker requested at `requested_ms`, and notes that it holds the record.
    pub(super) fn on_delivery(
        &self,
        Recipient { worker, member, is_resumed }: Recipient<'_>,
        Delivery { position, count, value }: Delivery,
        requested_ms: i64,
    ) -> Result<(), String> {
        let (partition, offset) = position;
        let (mut history, now_ms) = (self.history.borrow_mut(), self.shared.env.wall_ms() + CLOCK_ERROR_MS);
        let job = history.jobs[&value];
        // A broker's clock may be behind, but never ahead.
        let clocks_agree = !self.shared.history.borrow().clock_jumped;
        let is_locked = |(holder, until_ms): &(String, i64)| holder != member && now_ms < *until_ms;
        let has_expired = !is_resumed && job.expires_ms.is_some_and(|at| at + CLOCK_ERROR_MS < requested_ms);
        let rules = [
            (now_ms < job.timestamp_ms + job.delay_ms, "before it is due"),
            (job.is_filtered, "despite the filter"),
            (self.pause.covers(requested_ms) && !is_resumed, "during the pause"),
            (count > DELIVERY_LIMIT, "beyond the delivery limit"),
            (history.delivered.insert(position, value).is_some_and(|before| before != value), "with another value"),
            (clocks_agree && has_expired, "after it expired"),
            (history.accepted.contains(&position) && !is_resumed, "after it was accepted"),
            (history.locks.get(&position).is_some_and(is_locked) && !is_resumed, "while its lock lasts"),
            (clocks_agree && history.probes.remove(&value).is_some_and(|at| now_ms > at + PROMPT_MS), "too late"),
            (
                clocks_agree && history.retries.get(&(position, count)).is_some_and(|at| now_ms < *at),
                "during its backoff",
            ),
        ];
        if let Some((_, rule)) = rules.iter().find(|(is_broken, _)| *is_broken) {
            return Err(format!("{rule}: {job:?}"));
        }
        // The lock of a record that was sent again may be about to end.
        if is_resumed {
            return Ok(());
        }
        let key = job.key.filter(|_| self.key_order);
        let holds = history.holds.iter().filter(|((_, at), (_, until_ms))| *at == partition && now_ms < *until_ms);
        for ((other, _), (keys, _)) in holds {
            if key.is_some_and(|key| keys.contains(&key)) {
                return Err(format!("while worker {other} holds its key"));
            }
            if self.single_consumer && *other != worker {
                return Err(format!("while worker {other} is the single active consumer"));
            }
        }
        history.locks.insert(position, (member.to_string(), requested_ms + LOCK_MS));
        history.holds.entry((worker, partition)).or_insert((Vec::new(), requested_ms + LOCK_MS)).0.extend(key);
        match key.and_then(|key| history.positions.insert((partition, key), offset)) {
            Some(later) if later > offset => Err(format!("after offset {later} of its key")),
            _ => Ok(()),
        }
    }
}

impl Session<'_> {
    /// Fetches, processes and acknowledges records. Returns `None` when the session is over.
    async fn round(&mut self) -> Option<()> {
        let _busy = self.load.enter().await;
        let (load, requested_ms) = (self.load, self.load.shared.env.wall_ms());
        let deliveries = self.fetch().await?;
        if deliveries.is_empty() {
            load.pause.on_empty_poll(requested_ms);
            return Some(());
        }
        self.note(format_args!(
            "acquired {:?}",
            Vec::from_iter(deliveries.iter().map(|one| (one.position, one.count)))
        ));
        let recipient = Recipient { worker: self.worker, member: &self.member, is_resumed: self.is_resumed };
        for delivery in &deliveries {
            if let Err(rule) = load.on_delivery(recipient, *delivery, requested_ms) {
                load.violation(format!("{} got {delivery:?} {rule}", self.member));
            }
        }
        // Some workers are slow enough to outlast a leader or their locks, and some vanish or close their session.
        let chance = if load.shared.draining() { 100 } else { self.client.rng.random_range(0..100) };
        let work_ms = if chance < 6 { LOCK_MS / 2..LOCK_MS + 200 } else { 0..30 };
        // Each partition keeps three quick workers.
        let is_slow = self.worker.cast_signed() <= load.shape.partitions && !load.single_consumer;
        let work_ms =
            if is_slow && load.probe.get() == Probe::Running { SLOW_WORK_MS..SLOW_WORK_MS + 1 } else { work_ms };
        tokio::time::sleep(Duration::from_millis(self.client.rng.random_range(work_ms).unsigned_abs())).await;
        load.history.borrow_mut().holds.retain(|(worker, _), _| *worker != self.worker);
        if chance != 6 {
            // A close also releases what the member held in an earlier session.
            load.history.borrow_mut().locks.retain(|_, (member, _)| *member != *self.member);
        }
        match chance {
            6 => None,
            7..10 => self.send_acknowledgements(-1, Vec::new()).await.and(None),
            _ => self.acknowledge(&deliveries, requested_ms).await,
        }
    }

    async fn fetch(&mut self) -> Option<Vec<Delivery>> {
        let partition = |&partition_index: &i32| ShareFetchPartition { partition_index, ..Default::default() };
        let (topic_id, partitions) = (self.load.topic_id.get(), self.partitions.iter().map(partition).collect());
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epochs.next()?,
            max_wait_ms: if self.load.probe.get() == Probe::NotYet { 500 } else { PROBING_WAIT_MS },
            min_bytes: 1,
            max_records: if self.load.shared.draining() { 50 } else { self.client.rng.random_range(1..10) },
            topics: vec![ShareFetchTopic { topic_id, partitions }],
            ..ShareFetchRequest::default()
        };
        let response = self.client.request(self.node, &request, 1).await.ok().filter(|all| all.error_code == 0)?;
        let mut deliveries = Vec::new();
        for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            (partition.error_code == 0).then_some(())?;
            let mut sent = Replica::default();
            let parsed = sent.add_batches(&partition.records.unwrap_or_default().into_bytes());
            for run in partition.acquired_records {
                for offset in run.first_offset..=run.last_offset {
                    let (position, count) = ((partition.partition_index, offset), run.delivery_count);
                    match sent.records.get(&offset).and_then(|record| record.value) {
                        Some(value) => deliveries.push(Delivery { position, count, value }),
                        None => self.load.violation(format!("acquired offset {offset} has no record: {parsed:?}")),
                    }
                }
            }
        }
        Some(deliveries)
    }

    async fn acknowledge(&mut self, deliveries: &[Delivery], requested_ms: i64) -> Option<()> {
        let (load, sent_ms) = (self.load, self.load.shared.env.wall_ms());
        let (mut batches, mut kinds) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for &Delivery { position, value, .. } in deliveries {
            let mut history = load.history.borrow_mut();
            let chance = self.client.rng.random_range(0..20);
            let kind = if history.jobs[&value].is_poison || chance < 2 {
                RELEASE
            } else if chance < 4 {
                history.rejects_sent.insert(position);
                REJECT
            } else {
                history.accepts_sent.insert(position);
                ACCEPT
            };
            let (first_offset, last_offset, acknowledge_types) = (position.1, position.1, vec![kind]);
            batches.entry(position.0).or_default().push(AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types,
            });
            kinds.push(kind);
        }
        let partition = |(partition_index, acknowledgement_batches)| AcknowledgePartition {
            partition_index,
            acknowledgement_batches,
        };
        let topic = AcknowledgeTopic {
            topic_id: load.topic_id.get(),
            partitions: batches.into_iter().map(partition).collect(),
        };
        let epoch = self.epochs.next()?;
        let code = self.send_acknowledgements(epoch, vec![topic]).await;
        self.note(format_args!("acknowledged with types {kinds:?}: {code:?}"));
        code.filter(|code| *code == 0)?;
        let mut history = load.history.borrow_mut();
        for (&Delivery { position, count, .. }, kind) in deliveries.iter().zip(kinds) {
            if kind == RELEASE {
                // After the lock's expiry, the backoff has begun then.
                if sent_ms < requested_ms + LOCK_MS && !self.is_resumed {
                    history.retries.insert((position, count + 1), sent_ms + (load.backoff_ms << (count - 1)));
                }
            } else if kind == ACCEPT && !history.accepted.insert(position) {
                load.violation(format!("{position:?} was accepted a second time, by {}", self.member));
            }
        }
        Some(())
    }

    /// Returns the highest of the partitions' error codes.
    async fn send_acknowledgements(&mut self, share_session_epoch: i32, topics: Vec<AcknowledgeTopic>) -> Option<i16> {
        let (group_id, member_id) = (Some(GROUP.into()), Some(self.member.clone()));
        let request =
            ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, topics, ..Default::default() };
        let response = self.client.request(self.node, &request, 1).await.ok()?;
        response
            .responses
            .first()?
            .partitions
            .iter()
            .map(|partition| partition.error_code)
            .max_by_key(|code| code.abs())
    }

    fn note(&self, event: std::fmt::Arguments<'_>) {
        let shared = &self.load.shared;
        shared
            .history
            .borrow_mut()
            .trace
            .note(shared.now(), format_args!("{} at node {} {event}", self.member, self.node));
    }
}
