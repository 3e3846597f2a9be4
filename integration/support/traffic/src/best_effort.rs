//! A non-idempotent producer with `acks=0` or `acks=1`. Its records may be lost or duplicated, but must persist once a
//! consumer has seen them.

use std::rc::Rc;

use goatq_protocol::ErrorCode;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use rand::RngExt;

use super::client::Client;
use super::history::{PartitionKey, Value};
use super::{Shared, Task, random_sleep};

/// The version of its Produce requests.
pub const PRODUCE: i16 = 9;
/// Keeps its values distinct from those of idempotent producers.
const FIRST_PRODUCER: u32 = 1_000;

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let target = task.partition;
    let mut client = Client::once_ready(&shared, task.rng).await;
    for number in 0.. {
        let last = shared.draining();
        let value = Value { producer: FIRST_PRODUCER + task.number, number };
        shared.history.borrow_mut().best_effort.entry(target.clone()).or_default().insert(value);
        // The last record must be acknowledged.
        let acks = i16::from(last || client.rng.random_bool(0.5));
        let request = request(&shared, &target, value, acks);
        loop {
            let Some(leader) = client.leader(&target).await else {
                random_sleep(&mut client.rng, 200).await;
                continue;
            };
            if acks == 0 {
                if client.send_one_way(leader.node, &request, PRODUCE).await.is_err() {
                    client.invalidate_leader(&target);
                }
                break;
            }
            let response = client.request(leader.node, &request, PRODUCE).await;
            let topic = response.ok().and_then(|response| response.responses.into_iter().next());
            let partition = topic.and_then(|topic| topic.partition_responses.into_iter().next());
            let code = partition.and_then(|partition| ErrorCode::from_code(partition.error_code));
            shared
                .history
                .borrow_mut()
                .trace
                .note(shared.now(), format_args!("best-effort produce {value:?}: {code:?}"));
            if code == Some(ErrorCode::None) {
                break;
            }
            client.invalidate_leader(&target);
            random_sleep(&mut client.rng, 200).await;
        }
        if last {
            return;
        }
        random_sleep(&mut client.rng, 300).await;
    }
}

/// Builds a request with one record and no producer id.
pub fn request(shared: &Shared, target: &PartitionKey, value: Value, acks: i16) -> ProduceRequest {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let bytes = value.to_bytes();
    let record = NewRecord { timestamp: shared.env.wall_ms(), value: Some(&bytes), ..NewRecord::default() };
    builder.push(record).expect("a small record always fits");
    let records = builder.build().expect("a small batch always encodes");
    let data = PartitionProduceData { index: target.1, records: Some(records.into()) };
    let topic =
        TopicProduceData { name: target.0.as_str().into(), partition_data: vec![data], ..TopicProduceData::default() };
    ProduceRequest { acks, timeout_ms: 1_000, topic_data: vec![topic], ..ProduceRequest::default() }
}
