//! A consumer of the queue. It accepts, releases, rejects or abandons its records, and checks each delivery.
//!
//! No record arrives early, expired or filtered. With key order, a key has one consumer at a time and its offsets
//! ascend. With a single active consumer, the partition has one. No record is accepted twice.

use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic};
use goatq_protocol::message::{ShareAcknowledgeRequest, ShareFetchRequest};
use rand::RngExt;

use super::{DELIVERY_LIMIT, LOCK_MS, QueueLoad};
use goatq_traffic::checks::Replica;
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::random_sleep;
use goatq_traffic::share_consumer::{ACCEPT, GROUP, RELEASE};

const REJECT: i8 = 3;
/// The clocks of two simulated hosts differ by up to a step.
const CLOCK_ERROR_MS: i64 = 5;

#[derive(Debug, Clone, Copy)]
struct Delivery {
    offset: i64,
    count: i16,
    value: Value,
}

/// One share session. After any failure, the worker starts another with a new member id.
struct Session<'a> {
    load: &'a QueueLoad,
    client: &'a mut Client,
    worker: u32,
    member: ByteString,
    node: i32,
    topic_id: Uuid,
    epochs: std::ops::RangeFrom<i32>,
}

impl QueueLoad {
    pub(super) async fn work(&self, worker: u32, topic_id: Uuid, mut client: Client) {
        let partition = (self.topic.to_owned(), 0);
        for incarnation in 0_u32.. {
            if let Some(leader) = client.leader(&partition).await {
                let member = format!("worker-{worker}-{incarnation}").into();
                let mut session = Session {
                    load: self,
                    client: &mut client,
                    worker,
                    member,
                    node: leader.node,
                    topic_id,
                    epochs: 0..,
                };
                while session.round().await.is_some() {}
            }
            client.invalidate_leader(&partition);
            random_sleep(&mut client.rng, 200).await;
        }
    }

    pub(super) fn violation(&self, message: String) {
        self.shared.history.borrow_mut().violation(self.shared.now(), message);
    }

    /// Checks a record that `worker` requested at `requested_ms`, and notes that the worker holds it.
    fn on_delivery(&self, worker: u32, delivery: Delivery, requested_ms: i64) -> Result<(), String> {
        let (mut history, now_ms) = (self.history.borrow_mut(), self.shared.env.wall_ms() + CLOCK_ERROR_MS);
        let Delivery { offset, count, value } = delivery;
        let job = history.jobs[&value];
        // A broker's clock may be behind, but never ahead.
        let clocks_agree = !self.shared.history.borrow().clock_jumped;
        let rules = [
            (now_ms < job.timestamp_ms + job.delay_ms, "before it is due"),
            (job.is_filtered, "despite the filter"),
            (count > DELIVERY_LIMIT, "beyond the delivery limit"),
            (history.delivered.insert(offset, value).is_some_and(|before| before != value), "with another value"),
            (clocks_agree && job.expires_ms.is_some_and(|at| at + CLOCK_ERROR_MS < requested_ms), "after it expired"),
            (
                clocks_agree && history.retries.get(&(offset, count)).is_some_and(|at| now_ms < *at),
                "during its backoff",
            ),
        ];
        if let Some((_, rule)) = rules.iter().find(|(is_broken, _)| *is_broken) {
            return Err(format!("{rule}: {job:?}"));
        }
        let key = job.key.filter(|_| self.key_order);
        for (other, (keys, _)) in history.holds.iter().filter(|(_, (_, until_ms))| now_ms < *until_ms) {
            if key.is_some_and(|key| keys.contains(&key)) {
                return Err(format!("while worker {other} holds its key"));
            }
            if self.single_consumer && *other != worker {
                return Err(format!("while worker {other} is the single active consumer"));
            }
        }
        history.holds.entry(worker).or_insert((Vec::new(), requested_ms + LOCK_MS)).0.extend(key);
        match key.and_then(|key| history.positions.insert(key, offset)) {
            Some(later) if later > offset => Err(format!("after offset {later} of its key")),
            _ => Ok(()),
        }
    }
}

impl Session<'_> {
    /// Fetches, processes and acknowledges records. Returns `None` when the session is over.
    async fn round(&mut self) -> Option<()> {
        let (load, requested_ms) = (self.load, self.load.shared.env.wall_ms());
        let deliveries = self.fetch().await?;
        if deliveries.is_empty() {
            return Some(());
        }
        self.note(format_args!("acquired {:?}", Vec::from_iter(deliveries.iter().map(|one| (one.offset, one.count)))));
        for delivery in &deliveries {
            if let Err(rule) = load.on_delivery(self.worker, *delivery, requested_ms) {
                load.violation(format!("{} got {delivery:?} {rule}", self.member));
            }
        }
        // Some workers are slow enough to outlast a leader or their locks, and some vanish or close their session.
        let chance = if load.shared.draining() { 100 } else { self.client.rng.random_range(0..100) };
        let work_ms = if chance < 6 { LOCK_MS / 2..LOCK_MS + 200 } else { 0..30 };
        tokio::time::sleep(Duration::from_millis(self.client.rng.random_range(work_ms).unsigned_abs())).await;
        load.history.borrow_mut().holds.remove(&self.worker);
        match chance {
            6 => None,
            7..10 => self.send_acknowledgements(-1, Vec::new()).await.and(None),
            _ => self.acknowledge(&deliveries).await,
        }
    }

    async fn fetch(&mut self) -> Option<Vec<Delivery>> {
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epochs.next()?,
            max_wait_ms: 500,
            min_bytes: 1,
            max_records: if self.load.shared.draining() { 50 } else { self.client.rng.random_range(1..10) },
            topics: vec![ShareFetchTopic { topic_id: self.topic_id, partitions: vec![ShareFetchPartition::default()] }],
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
                    match sent.records.get(&offset).and_then(|record| record.value) {
                        Some(value) => deliveries.push(Delivery { offset, count: run.delivery_count, value }),
                        None => self.load.violation(format!("acquired offset {offset} has no record: {parsed:?}")),
                    }
                }
            }
        }
        Some(deliveries)
    }

    async fn acknowledge(&mut self, deliveries: &[Delivery]) -> Option<()> {
        let (load, sent_ms) = (self.load, self.load.shared.env.wall_ms());
        let mut batches = Vec::new();
        for &Delivery { offset, value, .. } in deliveries {
            let mut history = load.history.borrow_mut();
            let chance = self.client.rng.random_range(0..20);
            let kind = if history.jobs[&value].is_poison || chance < 2 {
                RELEASE
            } else if chance < 4 {
                history.rejects_sent.insert(offset);
                REJECT
            } else {
                history.accepts_sent.insert(offset);
                ACCEPT
            };
            batches.push(AcknowledgementBatch {
                first_offset: offset,
                last_offset: offset,
                acknowledge_types: vec![kind],
            });
        }
        let kinds: Vec<_> = batches.iter().map(|batch| batch.acknowledge_types[0]).collect();
        let partitions = vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches: batches }];
        let epoch = self.epochs.next()?;
        let code =
            self.send_acknowledgements(epoch, vec![AcknowledgeTopic { topic_id: self.topic_id, partitions }]).await;
        self.note(format_args!("acknowledged with types {kinds:?}: {code:?}"));
        code.filter(|code| *code == 0)?;
        let mut history = load.history.borrow_mut();
        for (&Delivery { offset, count, .. }, kind) in deliveries.iter().zip(kinds) {
            if kind == RELEASE {
                history.retries.insert((offset, count + 1), sent_ms + (load.backoff_ms << (count - 1)));
            } else if kind == ACCEPT && !history.accepted.insert(offset) {
                load.violation(format!("offset {offset} was accepted a second time, by {}", self.member));
            }
        }
        Some(())
    }

    /// Returns the partition's error code.
    async fn send_acknowledgements(&mut self, share_session_epoch: i32, topics: Vec<AcknowledgeTopic>) -> Option<i16> {
        let (group_id, member_id) = (Some(GROUP.into()), Some(self.member.clone()));
        let request =
            ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, topics, ..Default::default() };
        let response = self.client.request(self.node, &request, 1).await.ok()?;
        Some(response.responses.first()?.partitions.first()?.error_code)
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
