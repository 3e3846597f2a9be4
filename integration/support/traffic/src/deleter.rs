//! Repeatedly deletes a prefix of a partition's acknowledged records.

use std::rc::Rc;

use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};

use super::client::Client;
use super::{Shared, Task, random_sleep};

const DELETE_RECORDS: i16 = 2;

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let target = task.partition;
    let mut client = Client::once_ready(&shared, task.rng).await;
    loop {
        let last = shared.draining();
        random_sleep(&mut client.rng, 1_500).await;
        let offset = shared.history.borrow().random_offset(&target, &mut client.rng);
        {
            let mut history = shared.history.borrow_mut();
            let deleted = history.deleted.entry(target.clone()).or_default();
            *deleted = (*deleted).max(offset);
        }
        let partition = DeleteRecordsPartition { partition_index: target.1, offset };
        let topic = DeleteRecordsTopic { name: target.0.as_str().into(), partitions: vec![partition] };
        let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1_000 };
        loop {
            let code = match client.leader(&target).await {
                Some(leader) => {
                    let response = client.request(leader.node, &request, DELETE_RECORDS).await;
                    let topic = response.ok().and_then(|response| response.topics.into_iter().next());
                    let partition = topic.and_then(|topic| topic.partitions.into_iter().next());
                    partition.and_then(|partition| ErrorCode::from_code(partition.error_code))
                }
                None => None,
            };
            let message = format_args!("delete {target:?} below {offset}: {code:?}");
            shared.history.borrow_mut().trace.note(shared.now(), message);
            // The offset may be below the log start, or above a new leader's high watermark.
            let done = code == Some(ErrorCode::None) || (code == Some(ErrorCode::OffsetOutOfRange) && !last);
            if done || (!last && shared.draining()) {
                break;
            }
            client.invalidate_leader(&target);
            random_sleep(&mut client.rng, 200).await;
        }
        if last {
            return;
        }
    }
}
