//! The clients of a queue during planned changes. Its workers finish no job, and its locks outlast the run.
//!
//! Each job must therefore arrive exactly once, as its first delivery. A lock that reached no worker hides its job.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use futures_util::future::join_all;
use goatq_protocol::message::ShareFetchRequest;
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic};
use goatq_traffic::checks::Replica;
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::share_consumer::GROUP;
use goatq_traffic::{LOAD, Shared, creator, random_sleep};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::json;

use super::operator::{learn_topic_id, set_group_configs};
use super::pause::Pause;
use super::worker::Delivery;
use super::{Position, sqs};
use crate::clients::combined::maintenance;

const SQS_WORKERS: u64 = 3;
/// The sender keeps this many jobs waiting, so that some receive is always in progress.
const BACKLOG: usize = 30;

pub(crate) struct PlannedLoad {
    shared: Rc<Shared>,
    /// The jobs that were acknowledged, and that no worker has received.
    pub(crate) waiting: RefCell<BTreeSet<Value>>,
    received: RefCell<BTreeSet<Value>>,
    positions: RefCell<BTreeSet<Position>>,
    /// The brokers that the operator is to put into maintenance.
    pub(crate) maintenance: Cell<Option<i32>>,
    /// Whether the operator is to pause the queue.
    pub(crate) wants_pause: Cell<bool>,
    pub(crate) pause: Pause,
}

impl PlannedLoad {
    pub(crate) fn new(shared: Rc<Shared>) -> Self {
        Self {
            shared,
            waiting: RefCell::default(),
            received: RefCell::default(),
            positions: RefCell::default(),
            maintenance: Cell::default(),
            wants_pause: Cell::default(),
            pause: Pause::default(),
        }
    }

    pub(crate) fn deliveries(&self) -> usize {
        self.positions.borrow().len()
    }

    /// Creates the queue and runs its clients without end.
    pub(crate) async fn run(&self) {
        let client = |number| Client::new(&self.shared, StdRng::seed_from_u64(self.shared.seed.wrapping_add(number)));
        let mut admin = client(0);
        creator::create(&self.shared, &mut admin, (LOAD, &[("queue.enable", "true".to_owned())]), 1).await;
        let settings = [
            ("queue.topics", LOAD),
            ("share.auto.offset.reset", "earliest"),
            ("share.partition.max.record.locks", "4000"),
            ("share.record.lock.duration.ms", "3600000"),
        ];
        set_group_configs(&mut admin, GROUP, &settings).await;
        let sqs_workers = join_all((0..SQS_WORKERS).map(|number| self.receive(client(3 + number))));
        tokio::join!(self.operate(admin), self.send(client(1)), self.fetch(client(2)), sqs_workers);
    }

    async fn operate(&self, mut client: Client) {
        let mut applied = None;
        let mut is_paused = false;
        loop {
            if self.wants_pause.get() != is_paused {
                is_paused = !is_paused;
                match is_paused {
                    true => self.pause.begin(&self.shared, &mut client).await,
                    false => self.pause.end(&self.shared, &mut client).await,
                }
            }
            let wanted = self.maintenance.get();
            if wanted != applied {
                maintenance::set(&mut client, &wanted.map(|id| id.to_string()).unwrap_or_default()).await;
                applied = wanted;
            }
            random_sleep(&mut client.rng, 50).await;
        }
    }

    async fn send(&self, mut client: Client) {
        let mut numbers = 0..10_000;
        while !self.shared.draining() {
            random_sleep(&mut client.rng, 50).await;
            if self.waiting.borrow().len() >= BACKLOG {
                continue;
            }
            let bodies = Vec::from_iter(numbers.by_ref().take(10).map(|number| format!("sqs:{number:04}")));
            let entries = Vec::from_iter(bodies.iter().map(|body| json!({ "Id": body[4..], "MessageBody": body })));
            let response = sqs::exchange(client.random_node(), "SendMessageBatch", json!({ "Entries": entries })).await;
            if response.is_some_and(|(_, it)| it["Successful"].as_array().is_some_and(|all| all.len() == bodies.len()))
            {
                let sent = bodies.iter().filter_map(|body| Value::from_bytes(body.as_bytes()));
                self.waiting.borrow_mut().extend(sent.filter(|value| !self.received.borrow().contains(value)));
            }
        }
    }

    async fn receive(&self, mut client: Client) {
        loop {
            let request = json!({ "WaitTimeSeconds": 1, "AttributeNames": ["ApproximateReceiveCount"] });
            let requested_ms = self.shared.env.wall_ms();
            let (_, response) =
                sqs::exchange(client.random_node(), "ReceiveMessage", request).await.unwrap_or_default();
            for message in response["Messages"].as_array().into_iter().flatten() {
                self.on_delivery(sqs::parse(message).expect("a message of this run"), requested_ms);
            }
            random_sleep(&mut client.rng, 20).await;
        }
    }

    /// Each fetch is a new member's, to which no leader sends a record again.
    async fn fetch(&self, mut client: Client) {
        let key = (LOAD.to_owned(), 0);
        let topic_id = Cell::default();
        learn_topic_id(&mut client, LOAD, &topic_id).await;
        let topic_id = topic_id.get();
        for member in 0..u32::MAX {
            random_sleep(&mut client.rng, 40).await;
            let Some(leader) = client.leader(&key).await else { continue };
            let request = ShareFetchRequest {
                group_id: Some(GROUP.into()),
                member_id: Some(member.to_string().into()),
                max_wait_ms: 200,
                max_records: 1,
                topics: vec![ShareFetchTopic { topic_id, partitions: vec![ShareFetchPartition::default()] }],
                ..ShareFetchRequest::default()
            };
            let requested_ms = self.shared.env.wall_ms();
            let response = client.request(leader.node, &request, 1).await.ok();
            let partition = response.and_then(|mut response| response.responses.pop()?.partitions.pop());
            let Some(partition) = partition.filter(|partition| partition.error_code == 0) else {
                client.invalidate_leader(&key);
                continue;
            };
            if partition.acquired_records.is_empty() {
                self.pause.on_empty_poll(requested_ms);
            }
            let mut sent = Replica::default();
            sent.add_batches(&partition.records.unwrap_or_default().into_bytes()).expect("whole batches");
            for run in partition.acquired_records {
                let value = sent.records[&run.first_offset].value.expect("a job of this run");
                let delivery = Delivery { position: (0, run.first_offset), count: run.delivery_count, value };
                self.on_delivery(delivery, requested_ms);
            }
        }
    }

    fn on_delivery(&self, delivery: Delivery, requested_ms: i64) {
        if self.pause.covers(requested_ms) {
            self.shared
                .history
                .borrow_mut()
                .violation(self.shared.now(), format!("{delivery:?} came during the pause"));
        }
        self.waiting.borrow_mut().remove(&delivery.value);
        self.received.borrow_mut().insert(delivery.value);
        if !self.positions.borrow_mut().insert(delivery.position) || delivery.count != 1 {
            let message = format!("{delivery:?} is not the job's only delivery");
            self.shared.history.borrow_mut().violation(self.shared.now(), message);
        }
    }
}
