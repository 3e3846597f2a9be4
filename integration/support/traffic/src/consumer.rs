//! Consumes a partition from the beginning and follows it as it grows.

use std::rc::Rc;

use bytes::Bytes;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use goatq_protocol::record::{Limits, split};

use super::client::{Client, Leader};
use super::history::{PartitionKey, Value};
use super::{Shared, Task, random_sleep};

const FETCH: i16 = 12;

/// Reads the task's partition to its end.
pub async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::new(&shared, task.rng);
    let mut reader = Reader { partition: task.partition, position: 0 };
    loop {
        let finished = shared.ready.get() && shared.draining() && shared.producing.get() == 0;
        if finished && reader.position >= shared.history.borrow().acked_end(&reader.partition) {
            return;
        }
        let Some(leader) = client.leader(&reader.partition).await else {
            random_sleep(&mut client.rng, 200).await;
            continue;
        };
        let response = client.request(leader.node, &reader.request(leader), FETCH).await;
        let data = response.ok().filter(|response| response.error_code == 0);
        let data = data.and_then(|response| response.responses.into_iter().next());
        let data = data.and_then(|topic| topic.partitions.into_iter().next());
        if !data.is_some_and(|data| reader.handle_response(&shared, data)) {
            client.invalidate_leader(&reader.partition);
            random_sleep(&mut client.rng, 150).await;
        }
    }
}

struct Reader {
    partition: PartitionKey,
    position: i64,
}

impl Reader {
    fn request(&self, leader: Leader) -> FetchRequest {
        let partition = FetchPartition {
            partition: self.partition.1,
            current_leader_epoch: leader.epoch,
            fetch_offset: self.position,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = FetchTopic {
            topic: self.partition.0.as_str().into(),
            partitions: vec![partition],
            ..FetchTopic::default()
        };
        FetchRequest { max_wait_ms: 300, min_bytes: 1, topics: vec![topic], ..FetchRequest::default() }
    }

    /// Processes fetched data. Returns `false` on an error that needs a retry.
    fn handle_response(&mut self, shared: &Shared, data: PartitionData) -> bool {
        let mut history = shared.history.borrow_mut();
        let code = ErrorCode::from_code(data.error_code);
        let start = if data.log_start_offset < 0 { history.deleted_to(&self.partition) } else { data.log_start_offset };
        if code == Some(ErrorCode::OffsetOutOfRange)
            && (self.position + 1..=history.deleted_to(&self.partition)).contains(&start)
        {
            history.trace.note(shared.now(), format_args!("read {:?} skips to {start}", self.partition));
            self.position = start;
            return true;
        }
        if code == Some(ErrorCode::OffsetOutOfRange) {
            let message =
                format!("visible records were lost: {:?} no longer has offset {}", self.partition, self.position);
            history.violation(shared.now(), message);
        }
        if code != Some(ErrorCode::None) {
            history.trace.note(shared.now(), format_args!("read {:?} {}: {code:?}", self.partition, self.position));
            return false;
        }
        let bytes: Bytes = data.records.unwrap_or_default().into_bytes();
        let from = self.position;
        for batch in split(&bytes) {
            let Ok(batch) = batch else { break };
            for record in batch.records(Limits::default()) {
                let Ok(record) = record else {
                    history.violation(
                        shared.now(),
                        format!("corrupt record in {:?} at offset {}", self.partition, self.position),
                    );
                    return false;
                };
                if record.offset < self.position {
                    continue;
                }
                if record.offset >= data.high_watermark {
                    let message =
                        format!("uncommitted record is visible: {:?} offset {}", self.partition, record.offset);
                    history.violation(shared.now(), message);
                }
                match record.value.as_deref().and_then(Value::from_bytes) {
                    Some(value) => history.seen(shared.now(), &self.partition, record.offset, value),
                    None => history.violation(
                        shared.now(),
                        format!("unexpected record: {:?} offset {}", self.partition, record.offset),
                    ),
                }
                self.position = record.offset + 1;
            }
        }
        if self.position > from {
            history.trace.note(shared.now(), format_args!("read {:?} {from}..{}", self.partition, self.position));
        }
        true
    }
}
