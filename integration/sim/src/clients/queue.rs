//! A work queue: its settings, its jobs and the clients' history.

pub(super) mod operator;
mod pause;
pub(crate) mod planned;
mod producers;
pub(crate) mod sqs;
mod worker;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::future::{OptionFuture, join_all};
use goatq_protocol::Uuid;
use goatq_protocol::message::DescribeShareGroupOffsetsRequest;
use goatq_protocol::message::describe_share_group_offsets::ShareOffsetsGroup;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::simulation::backup::Operator;
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::share_consumer::{GROUP, reset_offsets};
use goatq_traffic::{Shared, creator, group, random_sleep};
use pause::Pause;

pub(crate) const DEAD_LETTERS: &str = "dlq.load";
pub(crate) const LOCK_MS: i64 = 2_500;
pub(crate) const DELIVERY_LIMIT: i16 = 3;
const WORKERS: u32 = 4;
const SQS_WORKERS: u32 = 3;
/// A delay that outlasts the run.
const LONG_DELAY_MS: i64 = 3_600_000;

/// A partition and an offset.
pub(crate) type Position = (i32, i64);

/// What a run does to the queue, besides its faults.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) partitions: i32,
    /// Whether `queue.topics` starts the queue. Otherwise an offset reset does, as below format level 3.
    is_registered: bool,
    /// Retention removes every record that it may. Jobs then have no message ids, which would hold it back.
    pub(crate) has_retention: bool,
    changes_settings: bool,
    /// Whether a size limit dead-letters the oldest jobs.
    pub(crate) sheds: bool,
    pub(crate) restores: bool,
    /// Whether clients of the SQS API share the queue.
    pub(crate) has_sqs: bool,
    /// Whether the operator pauses the queue once.
    pauses: bool,
}

impl Shape {
    pub(crate) const SIMPLE: Self = Self {
        partitions: 1,
        is_registered: false,
        has_retention: false,
        changes_settings: false,
        sheds: false,
        restores: false,
        has_sqs: false,
        pauses: false,
    };

    pub(crate) const WITH_SQS: Self = Self { is_registered: true, has_sqs: true, ..Self::SIMPLE };

    pub(crate) fn draw(rng: &mut StdRng, has_sqs: bool) -> Self {
        let shape = Self {
            partitions: rng.random_range(1..=3),
            is_registered: true,
            has_retention: rng.random_bool(0.5),
            changes_settings: rng.random_bool(0.6),
            sheds: rng.random_bool(0.15),
            restores: rng.random_bool(0.35),
            has_sqs,
            pauses: false,
        };
        // A restore stops the workers itself.
        Self { pauses: !shape.restores && rng.random_bool(0.7), ..shape }
    }
}

/// A message. Its copies have the same id, timestamp and headers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Job {
    partition: i32,
    key: Option<u8>,
    timestamp_ms: i64,
    delay_ms: i64,
    pub(crate) expires_ms: Option<i64>,
    priority: u8,
    pub(crate) is_filtered: bool,
    /// Workers always release it.
    is_poison: bool,
}

impl Job {
    /// A job without options, in any partition.
    const PLAIN: Self = Self {
        partition: -1,
        key: None,
        timestamp_ms: 0,
        delay_ms: 0,
        expires_ms: None,
        priority: 0,
        is_filtered: false,
        is_poison: false,
    };

    /// Whether the job is still waiting when the run ends.
    pub(crate) fn stays_pending(&self) -> bool {
        self.delay_ms == LONG_DELAY_MS && !self.is_filtered
    }
}

/// What the clients did and saw.
#[derive(Debug, Default)]
pub(crate) struct QueueHistory {
    pub(crate) jobs: BTreeMap<Value, Job>,
    /// Jobs with a copy that was acknowledged, and committed if it was transactional.
    pub(crate) produced: BTreeSet<Value>,
    pub(crate) delivered: BTreeMap<Position, Value>,
    /// Offsets for which an accept was sent, whatever the result.
    pub(crate) accepts_sent: BTreeSet<Position>,
    pub(crate) rejects_sent: BTreeSet<Position>,
    /// Offsets whose accept was confirmed.
    pub(crate) accepted: BTreeSet<Position>,
    /// By offset and delivery count, the earliest time that the backoff allows.
    retries: BTreeMap<(Position, i16), i64>,
    /// By worker and partition, the keys that it is processing and a time until which its locks certainly last.
    holds: BTreeMap<(u32, i32), (Vec<u8>, i64)>,
    /// The member that holds each record, and a time until which its lock certainly lasts.
    locks: BTreeMap<Position, (String, i64)>,
    /// The latest offset delivered of each partition and key.
    positions: BTreeMap<(i32, u8), i64>,
    /// Records that were unfinished at a backup. The old topic may have dead-lettered them afterwards.
    pub(crate) restored: BTreeSet<Position>,
    /// The jobs that must arrive promptly, each with the time at which it was both acknowledged and due.
    probes: BTreeMap<Value, i64>,
}

impl QueueHistory {
    /// A backup has no locks.
    fn on_restore(&mut self) {
        self.restored.extend(self.delivered.keys().filter(|position| !self.accepted.contains(position)));
        self.locks.clear();
        self.retries.clear();
    }
}

/// The last phase of a run, in which the cluster is healthy and some workers are slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probe {
    NotYet,
    Running,
    Done,
}

/// The queue's clients.
pub(crate) struct QueueLoad {
    shared: Rc<Shared>,
    pub(crate) topic: &'static str,
    topic_id: Cell<Uuid>,
    pub(crate) shape: Shape,
    key_order: bool,
    single_consumer: bool,
    backoff_ms: i64,
    pub(crate) history: RefCell<QueueHistory>,
    /// The group's lag, polled once the producers have finished.
    pub(crate) lag: Cell<Option<i64>>,
    pub(crate) probe: Cell<Probe>,
    pause: Pause,
    /// Set during a restore, which waits until no client is busy.
    is_restoring: Cell<bool>,
    busy: Cell<u32>,
}

impl QueueLoad {
    pub(crate) fn new(shared: Rc<Shared>, topic: &'static str, shape: Shape, rng: &mut StdRng) -> Self {
        Self {
            shared,
            topic,
            topic_id: Cell::default(),
            shape,
            key_order: rng.random_bool(0.6),
            single_consumer: rng.random_bool(0.2) && !shape.has_sqs,
            backoff_ms: if rng.random_bool(0.7) { rng.random_range(20..300) } else { 0 },
            history: RefCell::default(),
            lag: Cell::new(None),
            probe: Cell::new(Probe::NotYet),
            is_restoring: Cell::new(false),
            pause: Pause::default(),
            busy: Cell::new(0),
        }
    }

    /// Creates the queue and runs its clients without end. Only the producers and the operator count as working.
    pub(crate) async fn run(&self, backups: Option<Operator>) {
        let shared = &self.shared;
        let client = |number: u32| Client::new(shared, StdRng::seed_from_u64(shared.seed.wrapping_add(number.into())));
        let mut admin = client(0);
        self.configure(&mut admin).await;
        if self.shape.is_registered {
            self.learn_topic_id(&mut admin).await;
        } else {
            self.topic_id.set(reset_offsets(&mut admin, self.topic, self.shape.partitions).await);
        }
        shared.working.update(|working| working + 1);
        shared.ready.set(true);
        let producing = async {
            let restoring = OptionFuture::from(backups.map(|backups| Box::pin(self.restore(client(100), backups))));
            let changing = self.change_settings(client(101));
            tokio::join!(
                self.produce(client(1)),
                self.produce_in_transactions(client(2)),
                restoring,
                changing,
                self.pause_once(client(104)),
                self.send_through_sqs(client(103))
            );
            shared.working.update(|working| working - 1);
            tokio::join!(self.poll_lag(admin), self.produce_probes(client(102)));
        };
        let workers =
            (1..=WORKERS * self.shape.partitions.unsigned_abs()).map(|number| self.work(number, client(2 + number)));
        let sqs_workers = (200..200 + SQS_WORKERS).filter(|_| self.shape.has_sqs);
        let sqs_workers = sqs_workers.map(|number| self.work_through_sqs(number, client(number)));
        tokio::join!(producing, join_all(workers), join_all(sqs_workers));
    }

    async fn configure(&self, client: &mut Client) {
        let mut configs = self.shared.config.load_configs.clone();
        // Delays count from the producers' timestamps.
        configs.retain(|(name, _)| *name != "message.timestamp.type");
        configs.push(("queue.enable", "true".to_owned()));
        if self.shape.has_retention {
            configs.extend([("retention.ms", "300".to_owned()), ("segment.ms", "300".to_owned())]);
        }
        creator::create(&self.shared, client, (self.topic, &configs), self.shape.partitions).await;
        let configs = [("errors.deadletterqueue.group.enable", "true".to_owned())];
        creator::create(&self.shared, client, (DEAD_LETTERS, &configs), 1).await;
        let (backoff_ms, single_consumer) = (self.backoff_ms.to_string(), self.single_consumer.to_string());
        let (limit, lock_ms) = (DELIVERY_LIMIT.to_string(), LOCK_MS.to_string());
        let mut settings = vec![
            ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
            ("errors.deadletterqueue.copy.record.enable", "true"),
            ("queue.fairness.header", if client.rng.random() { "tenant" } else { "" }),
            ("queue.filter", "!skip"),
            ("queue.lookahead.records", if client.rng.random_bool(0.7) { "12" } else { "20000" }),
            ("queue.ordering", if self.key_order { "key" } else { "none" }),
            ("queue.retry.backoff.ms", &backoff_ms),
            ("queue.single.active.consumer", &single_consumer),
            ("share.delivery.count.limit", &limit),
            ("share.isolation.level", "read_committed"),
            ("share.record.lock.duration.ms", &lock_ms),
        ];
        if self.shape.is_registered {
            settings.extend([("queue.topics", self.topic), ("share.auto.offset.reset", "earliest")]);
        }
        if self.shape.sheds {
            settings.extend([("queue.max.depth", "60"), ("queue.overflow", "dead-letter")]);
        }
        self.set_configs(client, &settings).await;
    }

    async fn poll_lag(&self, mut client: Client) {
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![ShareOffsetsGroup { group_id: GROUP.into(), topics: None }],
        };
        loop {
            let node = group::coordinator(&mut client, GROUP).await;
            let response = client.request(node, &request, 1).await.ok();
            // A restore under another name gives the group offsets in that topic too.
            let mut topics = response.into_iter().flat_map(|response| response.groups).flat_map(|group| group.topics);
            let topic = topics.find(|topic| &*topic.topic_name == self.topic);
            let lags = topic.map(|topic| topic.partitions).filter(|all| all.len() == self.shape.partitions as usize);
            self.lag.set(lags.and_then(|all| all.iter().map(|it| (it.lag >= 0).then_some(it.lag)).sum()));
            random_sleep(&mut client.rng, 400).await;
        }
    }
}
