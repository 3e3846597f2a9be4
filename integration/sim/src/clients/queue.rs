//! A work queue on a topic with one partition: its settings, its jobs and the clients' history.

mod producers;
mod worker;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::future::join_all;
use goatq_protocol::message::describe_share_group_offsets::ShareOffsetsGroup;
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::{DescribeShareGroupOffsetsRequest, IncrementalAlterConfigsRequest};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::share_consumer::{GROUP, reset_offsets};
use goatq_traffic::{Shared, creator, group, random_sleep};

pub(crate) const DEAD_LETTERS: &str = "dlq.load";
pub(crate) const LOCK_MS: i64 = 2_500;
pub(crate) const DELIVERY_LIMIT: i16 = 3;
const WORKERS: u32 = 4;
/// A delay that outlasts the run.
const LONG_DELAY_MS: i64 = 3_600_000;
const GROUP_RESOURCE: i8 = 32;

/// A message. Its copies have the same id, timestamp and headers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Job {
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
    pub(crate) delivered: BTreeMap<i64, Value>,
    /// Offsets for which an accept was sent, whatever the result.
    pub(crate) accepts_sent: BTreeSet<i64>,
    pub(crate) rejects_sent: BTreeSet<i64>,
    /// Offsets whose accept was confirmed.
    pub(crate) accepted: BTreeSet<i64>,
    /// By offset and delivery count, the earliest time that the backoff allows.
    retries: BTreeMap<(i64, i16), i64>,
    /// By worker, the keys that it is processing and a time until which its locks certainly last.
    holds: BTreeMap<u32, (Vec<u8>, i64)>,
    /// The latest offset delivered of each key.
    positions: BTreeMap<u8, i64>,
}

/// The queue's clients.
pub(crate) struct QueueLoad {
    shared: Rc<Shared>,
    pub(crate) topic: &'static str,
    key_order: bool,
    single_consumer: bool,
    backoff_ms: i64,
    pub(crate) history: RefCell<QueueHistory>,
    /// The group's lag, polled once the producers have finished.
    pub(crate) lag: Cell<Option<i64>>,
}

impl QueueLoad {
    pub(crate) fn new(shared: Rc<Shared>, topic: &'static str, rng: &mut StdRng) -> Self {
        Self {
            shared,
            topic,
            key_order: rng.random_bool(0.6),
            single_consumer: rng.random_bool(0.2),
            backoff_ms: if rng.random_bool(0.7) { rng.random_range(20..300) } else { 0 },
            history: RefCell::default(),
            lag: Cell::new(None),
        }
    }

    /// Creates the queue and runs its clients without end. Only the producers count as working.
    pub(crate) async fn run(&self) {
        let shared = &self.shared;
        let client = |number: u32| Client::new(shared, StdRng::seed_from_u64(shared.seed.wrapping_add(number.into())));
        let mut admin = client(0);
        self.configure(&mut admin).await;
        let topic_id = reset_offsets(&mut admin, self.topic, 1).await;
        shared.working.update(|working| working + 1);
        shared.ready.set(true);
        let producing = async {
            tokio::join!(self.produce(client(1)), self.produce_in_transactions(client(2)));
            shared.working.update(|working| working - 1);
            self.poll_lag(admin).await;
        };
        tokio::join!(producing, join_all((1..=WORKERS).map(|number| self.work(number, topic_id, client(2 + number)))));
    }

    async fn configure(&self, client: &mut Client) {
        let mut configs = self.shared.config.load_configs.clone();
        // Delays count from the producers' timestamps.
        configs.retain(|(name, _)| *name != "message.timestamp.type");
        configs.push(("queue.enable", "true".to_owned()));
        creator::create(&self.shared, client, (self.topic, &configs), 1).await;
        let configs = [("errors.deadletterqueue.group.enable", "true".to_owned())];
        creator::create(&self.shared, client, (DEAD_LETTERS, &configs), 1).await;
        let settings = [
            ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
            ("errors.deadletterqueue.copy.record.enable", "true"),
            ("queue.fairness.header", if client.rng.random() { "tenant" } else { "" }),
            ("queue.filter", "!skip"),
            ("queue.lookahead.records", if client.rng.random_bool(0.7) { "12" } else { "20000" }),
            ("queue.ordering", if self.key_order { "key" } else { "none" }),
            ("queue.retry.backoff.ms", &self.backoff_ms.to_string()),
            ("queue.single.active.consumer", &self.single_consumer.to_string()),
            ("share.delivery.count.limit", &DELIVERY_LIMIT.to_string()),
            ("share.isolation.level", "read_committed"),
            ("share.record.lock.duration.ms", &LOCK_MS.to_string()),
        ];
        self.shared.history.borrow_mut().trace.note(self.shared.now(), format_args!("group configs: {settings:?}"));
        let configs = settings.map(|(name, value)| AlterableConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        });
        let resource = AlterConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: GROUP.into(),
            configs: configs.into(),
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        creator::retry_until(client, &request, 1, |_, response| {
            response.is_some_and(|response| response.responses[0].error_code == 0)
        })
        .await;
    }

    async fn poll_lag(&self, mut client: Client) {
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![ShareOffsetsGroup { group_id: GROUP.into(), topics: None }],
        };
        loop {
            let node = group::coordinator(&mut client, GROUP).await;
            let response = client.request(node, &request, 1).await.ok();
            self.lag.set(
                response.and_then(|response| Some(response.groups.first()?.topics.first()?.partitions.first()?.lag)),
            );
            random_sleep(&mut client.rng, 400).await;
        }
    }
}
