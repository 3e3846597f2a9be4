//! Reads a partition and deletes what it has read, as Kafka Streams does with a repartition topic.

use std::time::Duration;

use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use rand::RngExt;

use super::Ledger;
use crate::clients::tiered::Scan;
use goatq_traffic::client::Client;
use goatq_traffic::history::PartitionKey;
use goatq_traffic::random_sleep;

pub(crate) async fn run(ledger: &Ledger, key: PartitionKey) {
    let (shared, mut client, mut scan) = (&ledger.shared, ledger.client(key.0.len() as u64).await, Scan::default());
    while !shared.draining() {
        random_sleep(&mut client.rng, 300).await;
        let Some(leader) = client.leader(&key).await else { continue };
        if !scan.advance(shared, &mut client, leader.node, &key).await {
            client.invalidate_leader(&key);
            continue;
        }
        ledger.purged.borrow_mut().entry(key.clone()).or_default().append(&mut scan.replica.records);
        let offset = if client.rng.random() { scan.next } else { client.rng.random_range(0..=scan.next) };
        ledger.allow_removal(&key, offset, shared.env.wall_ms());
        let code = delete_records(&mut client, &key, offset).await;
        ledger.note(format_args!("delete {key:?} below {offset}: {code:?}"));
        if code == Some(ErrorCode::None) {
            let mut accounts = ledger.accounts.borrow_mut();
            let account = accounts.entry(key.clone()).or_default();
            account.removed = account.removed.max(offset);
        }
    }
}

/// Sends one DeleteRecords request. The offset -1 stands for the high watermark.
pub(crate) async fn delete_records(client: &mut Client, key: &PartitionKey, offset: i64) -> Option<ErrorCode> {
    let leader = client.leader(key).await?;
    delete_records_at(client, leader.node, key, offset).await
}

pub(crate) async fn delete_records_at(
    client: &mut Client,
    node: i32,
    key: &PartitionKey,
    offset: i64,
) -> Option<ErrorCode> {
    let partitions = vec![DeleteRecordsPartition { partition_index: key.1, offset }];
    let topics = vec![DeleteRecordsTopic { name: key.0.as_str().into(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 2_500 };
    let response = client.request_within(Duration::from_secs(3), node, &request, 2).await.ok()?;
    ErrorCode::from_code(response.topics.first()?.partitions.first()?.error_code)
}
