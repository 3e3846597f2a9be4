//! Two topics whose logs never rest: retention, compaction, trims, moves and re-creation all act while clients read.
//!
//! Each has one partition, a producer, two consumers and a share group of its name. Requests name the topic by its id, so
//! each belongs to one [`Incarnation`]. [`crate::invariants::delivered`] judges what the readers get.

mod producer;
mod readers;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use goatq_protocol::Uuid;
use goatq_protocol::message::MetadataRequest;
use goatq_protocol::message::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use goatq_traffic::client::Client;
use goatq_traffic::share_consumer::reset_group_offsets;
use goatq_traffic::txn_producer::TxnProducer;
use goatq_traffic::{Shared, creator, random_sleep};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use super::combined::Ledger;
use super::combined::purger::delete_records_at;
use super::queue::operator::{delete_topic, set_group_configs};
use crate::invariants::delivered::{Cleanup, Deliveries};

pub(crate) const STREAM: &str = "churn-stream";
pub(crate) const QUEUE: &str = "churn-queue";
pub(crate) const TOPICS: [&str; 2] = [STREAM, QUEUE];
pub(crate) const LOCK_MS: &str = "1000";
/// The default of `max.message.bytes`.
pub(crate) const MAX_BATCH_BYTES: usize = 1_048_588;
/// How long the share group may go without its next record, once the producer has finished.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// One of the topics, as the seed has drawn it.
pub(crate) struct Churn {
    shared: Rc<Shared>,
    ledger: Rc<Ledger>,
    name: &'static str,
    rng: RefCell<StdRng>,
    cleanup: Cleanup,
    configs: Vec<(&'static str, String)>,
    max_batch_bytes: usize,
    /// The number of records sent, in all incarnations.
    sent: Cell<u32>,
    /// The highest DeleteRecords offset without a response.
    unanswered_trim: Cell<i64>,
}

/// The topic from one creation to its deletion.
struct Incarnation<'a> {
    churn: &'a Churn,
    id: Uuid,
    deliveries: RefCell<Deliveries>,
}

impl Churn {
    pub(crate) fn draw(
        ledger: Rc<Ledger>,
        name: &'static str,
        seed: u64,
        may_tier: bool,
        max_batch_bytes: usize,
    ) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let cleanup = match name {
            QUEUE => Cleanup::Queue,
            _ if rng.random_bool(0.4) => Cleanup::RetentionAndCompaction,
            _ => Cleanup::Retention,
        };
        let mut configs = vec![
            ("segment.bytes", (2 * MAX_BATCH_BYTES).to_string()),
            ("segment.ms", rng.random_range(150..600).to_string()),
            ("retention.ms", rng.random_range(400..2_000).to_string()),
            ("file.delete.delay.ms", if rng.random() { "0" } else { "1000" }.to_owned()),
        ];
        if cleanup == Cleanup::Queue {
            configs.push(("queue.enable", "true".to_owned()));
        }
        if cleanup == Cleanup::RetentionAndCompaction {
            configs.push(("cleanup.policy", "compact,delete".to_owned()));
            configs.push(("min.cleanable.dirty.ratio", "0".to_owned()));
        } else if may_tier && rng.random_bool(0.4) {
            configs.push(("remote.storage.enable", "true".to_owned()));
            configs.push(("local.retention.ms", "400".to_owned()));
        }
        Self {
            shared: ledger.shared.clone(),
            ledger,
            name,
            rng: RefCell::new(rng),
            cleanup,
            configs,
            max_batch_bytes,
            sent: Cell::new(0),
            unanswered_trim: Cell::new(0),
        }
    }

    /// Runs until the races have ended and the share group has every record.
    pub(crate) async fn run(self) {
        let mut client = self.client();
        // An odd number makes the producer bump its epoch. The other clients have the lower ones.
        let mut producer = TxnProducer::new(if self.name == QUEUE { 3 } else { 5 });
        let mut deleted = Vec::new();
        let mut id = self.create(&mut client, &deleted).await;
        self.configure_group(&mut client).await;
        producer.init(&self.shared, &mut client).await;
        loop {
            let topic = Incarnation { churn: &self, id, deliveries: RefCell::new(Deliveries::new(self.cleanup)) };
            topic.deliveries.borrow_mut().trimmed = self.unanswered_trim.get();
            let until = self.shared.now() + Duration::from_millis(client.rng.random_range(2_000..10_000));
            let life = async {
                topic.produce(&mut producer, until).await;
                if !self.is_racing() {
                    topic.await_deliveries().await;
                    return None;
                }
                delete_topic(&mut client, id).await;
                deleted.push(id);
                Some(self.create(&mut client, &deleted).await)
            };
            let others = async { tokio::join!(topic.consume(), topic.consume(), topic.work(), topic.trim(until)) };
            let successor = tokio::select! {
                biased;
                successor = life => successor,
                _ = others => None,
            };
            let Some(successor) = successor else { return };
            id = successor;
        }
    }

    fn is_racing(&self) -> bool {
        self.ledger.is_racing.get()
    }

    fn client(&self) -> Client {
        Client::new(&self.shared, StdRng::seed_from_u64(self.rng.borrow_mut().random()))
    }

    async fn create(&self, client: &mut Client, deleted: &[Uuid]) -> Uuid {
        loop {
            creator::create(&self.shared, client, (self.name, &self.configs), 1).await;
            match describe(client, self.name).await {
                Some(topic) if !deleted.contains(&topic.topic_id) => {
                    self.note(format_args!("has the id {} and {:?}", topic.topic_id, self.configs));
                    return topic.topic_id;
                }
                _ => random_sleep(&mut client.rng, 100).await,
            }
        }
    }

    async fn configure_group(&self, client: &mut Client) {
        let mut settings = vec![
            ("share.auto.offset.reset", "earliest"),
            ("share.isolation.level", "read_committed"),
            ("share.record.lock.duration.ms", LOCK_MS),
        ];
        if self.cleanup == Cleanup::Queue {
            settings.extend([("queue.topics", self.name), ("share.delivery.count.limit", "32767")]);
        }
        set_group_configs(client, self.name, &settings).await;
    }

    fn note(&self, event: std::fmt::Arguments<'_>) {
        self.shared.history.borrow_mut().trace.note(self.shared.now(), format_args!("{} {event}", self.name));
    }
}

impl Incarnation<'_> {
    /// Adds an event to the history, and records any violation.
    fn judge(&self, event: impl FnOnce(&mut Deliveries) -> Result<(), String>) {
        let Churn { shared, name, .. } = self.churn;
        if let Err(problem) = event(&mut self.deliveries.borrow_mut()) {
            shared.history.borrow_mut().violation(shared.now(), format!("in {name}, {problem}"));
        }
    }

    /// Gives a plain share group its offset. A queue starts by itself.
    async fn start_group(&self, client: &mut Client) {
        let name = self.churn.name;
        while name != QUEUE && reset_group_offsets(client, name, name, 1).await != self.id {
            random_sleep(&mut client.rng, 200).await;
        }
    }

    async fn trim(&self, until: Duration) {
        let mut client = self.churn.client();
        // Trimming unread records hides their loss, so most incarnations do not.
        let trims_unread = client.rng.random_bool(0.2);
        while self.churn.is_racing() {
            random_sleep(&mut client.rng, 1_500).await;
            let node = leader(&mut client, self.churn.name).await;
            // A request that is still open at the deletion would excuse losses in the next incarnation.
            if self.churn.shared.now() + Duration::from_secs(1) > until {
                return;
            }
            let offset = {
                let mut deliveries = self.deliveries.borrow_mut();
                let limit = if trims_unread { None } else { deliveries.first_awaited() }.unwrap_or(deliveries.end);
                let offset = client.rng.random_range(deliveries.log_start.min(limit)..=limit);
                deliveries.trimmed = deliveries.trimmed.max(offset);
                offset
            };
            // The request names the topic, so one without a response may reach a later incarnation.
            let unanswered = self.churn.unanswered_trim.get();
            self.churn.unanswered_trim.set(unanswered.max(offset));
            let code = delete_records_at(&mut client, node, &(self.churn.name.to_owned(), 0), offset).await;
            if code.is_some() {
                self.churn.unanswered_trim.set(unanswered);
            }
            self.churn.note(format_args!("trim below {offset}: {code:?}"));
        }
    }

    async fn await_deliveries(&self) {
        let first_awaited = || self.deliveries.borrow().first_awaited();
        while let Some(offset) = first_awaited() {
            let deadline = self.churn.shared.now() + DELIVERY_TIMEOUT;
            while first_awaited() == Some(offset) {
                if self.churn.shared.now() > deadline {
                    return self.judge(|_| Err(format!("the committed offset {offset} never reached a worker")));
                }
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Asks a random node for a topic's metadata.
pub(super) async fn describe(client: &mut Client, name: &str) -> Option<MetadataResponseTopic> {
    let topic = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let node = client.random_node();
    client.request(node, &request, 12).await.ok()?.topics.pop().filter(|topic| !topic.topic_id.is_zero())
}

/// Finds the leader of partition 0. [`Client::leader`] would ignore the low epochs of a re-created topic.
async fn leader(client: &mut Client, name: &str) -> i32 {
    loop {
        match describe(client, name).await.and_then(|topic| Some(topic.partitions.first()?.leader_id)) {
            Some(node) if node > 0 => return node,
            _ => random_sleep(&mut client.rng, 200).await,
        }
    }
}
