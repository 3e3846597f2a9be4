//! Gives a new cluster a past. The workload's topics arrive by a restore, with high offsets, gaps and leader epochs. The
//! transactional ids get their last few epochs.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::message::internal::{TransactionLogKey, TransactionLogValue, encode_versioned};
use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::Message;
use goatq_traffic::client::Client;
use goatq_traffic::history::{PartitionKey, Value};
use goatq_traffic::txn_producer::{OLD_EPOCH, TxnProducer};
use goatq_traffic::{LOAD, PARTITIONS, Shared, TXN_PRODUCERS, TXN_TOPIC, partitions_of, random_sleep};
use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::{Value as Json, json};

use crate::machine::Machine;

const PRODUCER: u32 = 9_500;
/// The highest leader epoch that a restore or a promotion takes over.
const MAX_LEADER_EPOCH: i32 = 1 << 30;
const TXN_STATE: &str = "__transaction_state";

#[derive(Message)]
#[message(key = Envelope, versions = "10008", flexible = "10008+")]
struct BackupRequest {
    json: Bytes,
    records: Bytes,
}

#[derive(Message)]
#[message(key = Envelope, versions = "10008", flexible = "10008+")]
struct BackupResponse {
    outcome: Outcome,
}

#[derive(Message)]
struct Outcome {
    json: Bytes,
}

pub(crate) struct Past {
    pub(crate) shared: Rc<Shared>,
    pub(crate) machines: Vec<Arc<Machine>>,
    pub(crate) client: Client,
    /// Draws the counters. The client's retries do not affect it.
    pub(crate) rng: StdRng,
}

impl Past {
    /// Writes the past. The transaction coordinators see theirs when they next load their logs.
    pub(crate) async fn write(mut self) -> Result<()> {
        let mut configs = BTreeMap::from_iter(self.shared.config.load_configs.clone());
        self.restore(LOAD, &configs).await?;
        if self.shared.config.extra_clients {
            configs.remove("durability");
            self.restore(TXN_TOPIC, &configs).await?;
            for number in 0..TXN_PRODUCERS {
                self.use_up_epochs(TxnProducer::new(number)).await?;
            }
        }
        Ok(())
    }

    async fn restore(&mut self, name: &str, configs: &BTreeMap<&str, String>) -> Result<()> {
        let epochs: Vec<_> = (0..PARTITIONS).map(|_| MAX_LEADER_EPOCH - self.rng.random_range(0..6)).collect();
        let replicas = self.shared.config.replication;
        let topic = json!({
            "name": name, "id": Uuid::ZERO, "replication_factor": replicas, "leader_epochs": epochs, "configs": configs,
        });
        let begin = json!({"begin": {
            "name": name, "source": "the past", "topics": [topic], "topic_defaults": {}, "validate_only": false,
        }});
        let begun = self.call(None, begin, Bytes::new()).await;
        let id: Uuid = serde_json::from_value(begun["topic_ids"][0].clone())?;
        self.shared.history.borrow_mut().topics.insert(name.to_owned(), id);
        for key in partitions_of(name) {
            if name == LOAD && self.rng.random_bool(0.7) {
                self.append_with_gaps(id, &key).await?;
            } else {
                let start = self.limit() - self.rng.random_range(0..20);
                self.shared.history.borrow_mut().deleted.insert(key.clone(), start);
                self.shared.history.borrow_mut().gaps.entry(key.clone()).or_default().push(0..start);
                self.append(id, &key, start, Bytes::new()).await;
            }
        }
        let finish = json!({"name": name, "topics": [[id, epochs]], "settings": {"configs": [], "acls": []}});
        self.call(None, json!({"finish": finish}), Bytes::new()).await;
        Ok(())
    }

    /// Draws 2^31 or 2^32.
    fn limit(&mut self) -> i64 {
        1 << self.rng.random_range(31..=32)
    }

    /// Restores what compaction has left of billions of records. The load goes on to cross a multiple of 2^31.
    async fn append_with_gaps(&mut self, id: Uuid, key: &PartitionKey) -> Result<()> {
        let mut offset = self.rng.random_range(0..2);
        let mut records = Vec::new();
        let mut end = 0;
        for number in 0..self.rng.random_range(2..=4) {
            let value = Value { producer: PRODUCER, number };
            let mut batch = Batch::parse(self.batch(None, &value.to_bytes())?)?;
            batch.assign(offset, 0)?;
            records.extend(batch.to_bytes());
            let distance =
                if self.rng.random() { self.rng.random_range(-2..=2) } else { self.rng.random_range(-40..0) };
            let next = offset + self.limit() + distance;
            let mut history = self.shared.history.borrow_mut();
            history.sent.entry(key.clone()).or_default().insert(value);
            history.acknowledged(self.shared.now(), key, offset, &[value]);
            history.gaps.entry(key.clone()).or_default().push(end..offset);
            end = offset + 1;
            offset = next;
        }
        self.append(id, key, 0, records.into()).await;
        Ok(())
    }

    async fn append(&mut self, id: Uuid, key: &PartitionKey, log_start: i64, records: Bytes) {
        let append = json!({"append": {"topic_id": id, "partition": key.1, "after": 0, "log_start": log_start}});
        self.call(Some(key), append, records).await;
    }

    /// Repeats a call to a partition's leader, or to any node, until it succeeds.
    async fn call(&mut self, partition: Option<&PartitionKey>, call: Json, records: Bytes) -> Json {
        let request = BackupRequest { json: call.to_string().into(), records };
        loop {
            let node = match partition {
                Some(key) => {
                    self.client.invalidate_leader(key);
                    self.client.leader(key).await.map(|leader| leader.node)
                }
                None => Some(self.client.random_node()),
            };
            if let Some(node) = node
                && let Ok(response) = self.client.request(node, &request, 10_008).await
            {
                let result: Json = serde_json::from_slice(&response.outcome.json).unwrap_or_default();
                self.shared.history.borrow_mut().trace.note(self.shared.now(), format_args!("{call}: {result}"));
                if let Some(value) = result.get("Ok") {
                    return value.clone();
                }
            }
            random_sleep(&mut self.client.rng, 100).await;
        }
    }

    /// Appends the record that some 32,760 more InitProducerId requests would leave.
    async fn use_up_epochs(&mut self, mut producer: TxnProducer) -> Result<()> {
        producer.init(&self.shared, &mut self.client).await;
        let now_ms = self.shared.env.wall_ms();
        let key = encode_versioned(&TransactionLogKey { transactional_id: producer.id() }, 0)?;
        let state = TransactionLogValue {
            producer_id: producer.batch_options(0).producer_id,
            producer_epoch: self.rng.random_range(OLD_EPOCH..i16::MAX - 1),
            transaction_last_update_timestamp_ms: now_ms,
            transaction_start_timestamp_ms: -1,
            ..TransactionLogValue::default()
        };
        let batch = self.batch(Some(&key), &encode_versioned(&state, 1)?)?;
        // Java's hash code selects one of the two partitions, and its parity is that of the bytes' sum.
        let index = producer.id().bytes().map(i32::from).sum::<i32>() % 2;
        let mut replicas = self.machines.iter().filter_map(|it| it.node()?.1.partitions().get(TXN_STATE, index));
        let leader = replicas.find(|replica| replica.is_leader()).context("the transaction log has no leader")?;
        let appended = leader.append_internal(batch, None, now_ms)?;
        while leader.high_watermark() <= appended.base_offset {
            random_sleep(&mut self.client.rng, 20).await;
        }
        Ok(())
    }

    fn batch(&self, key: Option<&[u8]>, value: &[u8]) -> Result<Bytes> {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(NewRecord {
            timestamp: self.shared.env.wall_ms(),
            key,
            value: Some(value),
            ..Default::default()
        })?;
        Ok(builder.build()?)
    }
}
