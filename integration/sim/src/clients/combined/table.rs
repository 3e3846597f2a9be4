//! Sets and deletes a few keys of a compacted topic, one idempotent write at a time.

use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use rand::RngExt;

use super::Ledger;
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::{producer, random_sleep};

pub(crate) const TABLE: &str = "table";
const KEYS: u8 = 12;
const PRODUCER: u32 = 3_000;

pub(crate) async fn run(ledger: &Ledger) {
    let (shared, mut client) = (&ledger.shared, ledger.client(1).await);
    let (producer_id, producer_epoch) = producer::new_id(&mut client).await;
    for base_sequence in (0_i32..).take_while(|_| !shared.draining()) {
        // Low keys change often, and high keys rarely.
        let key = client.rng.random_range(0..KEYS).min(client.rng.random_range(0..KEYS));
        let value = Value { producer: PRODUCER, number: base_sequence.unsigned_abs() };
        let value = client.rng.random_bool(0.7).then_some(value);
        let options = BatchOptions { producer_id, producer_epoch, base_sequence, ..BatchOptions::default() };
        let (mut builder, bytes) = (BatchBuilder::new(options), value.map(Value::to_bytes));
        let (timestamp, value_bytes) = (shared.env.wall_ms(), bytes.as_ref().map(|bytes| &bytes[..]));
        let record = NewRecord { timestamp, key: Some(&[key]), value: value_bytes, headers: &[] };
        builder.push(record).expect("a small record always fits");
        let records = Some(builder.build().expect("a small batch always encodes").into());
        let partition_data = vec![PartitionProduceData { index: 0, records }];
        let topic_data = vec![TopicProduceData { name: TABLE.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 1_000, topic_data, ..ProduceRequest::default() };
        let offset = loop {
            match produce(&mut client, &request).await {
                Some(offset) => break offset,
                None => client.invalidate_leader(&(TABLE.to_owned(), 0)),
            }
            random_sleep(&mut client.rng, 200).await;
        };
        ledger.note(format_args!("key {key} is {value:?} from offset {offset}"));
        ledger.table.borrow_mut().insert(offset, (key, value));
        random_sleep(&mut client.rng, 150).await;
    }
}

async fn produce(client: &mut Client, request: &ProduceRequest) -> Option<i64> {
    let leader = client.leader(&(TABLE.to_owned(), 0)).await?;
    let response = client.request(leader.node, request, 9).await.ok()?;
    let partition = response.responses.first()?.partition_responses.first()?;
    (partition.error_code == 0).then_some(partition.base_offset)
}
