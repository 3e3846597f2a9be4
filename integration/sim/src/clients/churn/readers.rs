//! A `read_committed` consumer that keeps returning to the oldest records, and a member of the share group.

use std::collections::BTreeMap;

use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use goatq_protocol::message::share_acknowledge::AcknowledgementBatch;
use goatq_protocol::message::share_fetch::{
    ShareFetchPartition, ShareFetchRequest, ShareFetchTopic, ShareFetchedPartition,
};
use goatq_traffic::checks::{Replica, TxnRole};
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::random_sleep;
use goatq_traffic::share_consumer::ACCEPT;
use rand::RngExt;

use super::{Incarnation, QUEUE, leader};
use crate::clients::tiered::aborted_offsets;
use crate::invariants::delivered::{Deliveries, Reader};

/// Returns how far past the acknowledged end a consumer looks for the log start offset. It begins again at the limit.
fn probe_distance(misses: i64) -> i64 {
    const MISSES_PER_OFFSET: i64 = 8;
    const LIMIT: i64 = 32;
    misses / MISSES_PER_OFFSET % LIMIT
}

impl Incarnation<'_> {
    /// Fetches from leaders and followers without end.
    pub(super) async fn consume(&self) {
        let mut client = self.churn.client();
        let mut misses = 0;
        loop {
            random_sleep(&mut client.rng, if misses > 0 { 20 } else { 150 }).await;
            let node = client.random_node();
            let Deliveries { log_start, end, .. } = *self.deliveries.borrow();
            let offset = match client.rng.random_range(0..4) {
                // The response tells where the log starts now. That may be after batches that were never acknowledged.
                _ if misses > 0 => end.max(log_start) + client.rng.random_range(0..3) + probe_distance(misses),
                0 => client.rng.random_range(log_start..=end.max(log_start)),
                _ => log_start,
            };
            let Some(data) = self.fetch(&mut client, node, offset).await else { continue };
            misses = if data.error_code == ErrorCode::OffsetOutOfRange.code() { misses + 1 } else { 0 };
            if data.error_code == 0 {
                self.judge(|deliveries| judge_fetch(deliveries, node, offset, data));
            }
        }
    }

    async fn fetch(&self, client: &mut Client, node: i32, fetch_offset: i64) -> Option<PartitionData> {
        let partition_max_bytes = if client.rng.random_bool(0.2) { 1 } else { 1 << client.rng.random_range(10..18) };
        let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes, ..Default::default() }];
        let topics = vec![FetchTopic { topic_id: self.id, partitions, ..Default::default() }];
        let request = FetchRequest { max_wait_ms: 100, min_bytes: 1, isolation_level: 1, topics, ..Default::default() };
        client.request(node, &request, 13).await.ok()?.responses.pop()?.partitions.pop()
    }

    /// Accepts the share group's records without end.
    pub(super) async fn work(&self) {
        let mut client = self.churn.client();
        self.start_group(&mut client).await;
        loop {
            let node = leader(&mut client, self.churn.name).await;
            self.run_session(&mut client, node).await;
            random_sleep(&mut client.rng, 200).await;
        }
    }

    fn report_waiting(&self, node: Option<i32>) {
        if self.churn.name == QUEUE {
            self.churn.ledger.waiting_worker.set(node.map(|node| (node, self.churn.shared.now())));
        }
    }

    /// Returns at the first error.
    async fn run_session(&self, client: &mut Client, node: i32) -> Option<()> {
        let member = format!("worker-{}", client.rng.random::<u32>());
        let mut accepts = Vec::new();
        for share_session_epoch in 0.. {
            let is_draining = !self.churn.is_racing();
            let partitions = vec![ShareFetchPartition { partition_index: 0, acknowledgement_batches: accepts }];
            let request = ShareFetchRequest {
                group_id: Some(self.churn.name.into()),
                member_id: Some(member.as_str().into()),
                share_session_epoch,
                max_wait_ms: 300,
                min_bytes: 1,
                max_records: if is_draining { 100 } else { client.rng.random_range(1..6) },
                topics: vec![ShareFetchTopic { topic_id: self.id, partitions }],
                ..ShareFetchRequest::default()
            };
            self.report_waiting(self.deliveries.borrow().first_awaited().map(|_| node));
            let response = client.request(node, &request, 1).await;
            self.report_waiting(None);
            let mut response = response.ok().filter(|all| all.error_code == 0)?;
            let data = response.responses.pop().and_then(|mut topic| topic.partitions.pop()).unwrap_or_default();
            let runs = Vec::from_iter(data.acquired_records.iter().map(|run| (run.first_offset, run.last_offset)));
            self.churn.note(format_args!("acquired {runs:?} at node {node}: {}", data.error_code));
            if data.error_code != 0 {
                break;
            }
            self.judge(|deliveries| deliveries.on_delivery(Reader::ShareGroup { node }, &acquired_values(data)?));
            let accept = |(first_offset, last_offset)| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![ACCEPT],
            };
            accepts = runs.into_iter().map(accept).collect();
            // A slow worker falls behind, to where retention acts.
            random_sleep(&mut client.rng, if is_draining { 1 } else { 100 }).await;
        }
        None
    }
}

fn judge_fetch(deliveries: &mut Deliveries, node: i32, from: i64, data: PartitionData) -> Result<(), String> {
    deliveries.log_start = deliveries.log_start.max(data.log_start_offset);
    let mut fetched = Replica::default();
    let end = fetched.add_batches(&data.records.unwrap_or_default().into_bytes())?.unwrap_or(from);
    let aborted = aborted_offsets(&fetched.records, data.aborted_transactions.unwrap_or_default());
    deliveries.on_fetch(node, from..end, &values(&fetched, |offset| offset >= from && !aborted.contains(&offset)))
}

fn acquired_values(data: ShareFetchedPartition) -> Result<BTreeMap<i64, Value>, String> {
    let mut fetched = Replica::default();
    fetched.add_batches(&data.records.unwrap_or_default().into_bytes())?;
    let runs = data.acquired_records;
    Ok(values(&fetched, |offset| runs.iter().any(|run| (run.first_offset..=run.last_offset).contains(&offset))))
}

/// Returns the values that a client passes to its application.
fn values(fetched: &Replica, is_delivered: impl Fn(i64) -> bool) -> BTreeMap<i64, Value> {
    let data = fetched.records.iter().filter(|(_, record)| matches!(record.txn_role, None | Some(TxnRole::Data(_))));
    data.filter(|(offset, _)| is_delivered(**offset)).filter_map(|(at, record)| Some((*at, record.value?))).collect()
}
