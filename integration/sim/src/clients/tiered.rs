//! Reads tiered partitions from their start, on leaders and followers, with `read_committed`.

use std::collections::{BTreeMap, BTreeSet};

use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{AbortedTransaction, FetchPartition, FetchRequest, FetchTopic, PartitionData};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use goatq_traffic::checks::{Replica, StoredRecord, TxnRole};
use goatq_traffic::client::Client;
use goatq_traffic::history::PartitionKey;
use goatq_traffic::{LOAD, Shared, TXN_TOPIC, partitions_of, random_sleep};

/// Returns the partitions that a tiered run uploads.
pub(crate) fn tiered_partitions() -> Vec<PartitionKey> {
    [LOAD, TXN_TOPIC].into_iter().flat_map(partitions_of).collect()
}

/// What one node has returned of a partition.
#[derive(Default)]
pub(super) struct Scan {
    pub(super) next: i64,
    pub(super) replica: Replica,
    /// The offsets that a consumer drops, going by the aborted transactions in each response.
    dropped: BTreeSet<i64>,
}

impl Scan {
    /// Fetches once, and records any violation. Returns whether the node responded without an error.
    pub(super) async fn advance(
        &mut self,
        shared: &Shared,
        client: &mut Client,
        node: i32,
        key: &PartitionKey,
    ) -> bool {
        self.next = self.next.max(shared.history.borrow().deleted_to(key));
        let partition_max_bytes = client.rng.random_range(1..8_000);
        let partition =
            FetchPartition { partition: key.1, fetch_offset: self.next, partition_max_bytes, ..Default::default() };
        let topics =
            vec![FetchTopic { topic: key.0.as_str().into(), partitions: vec![partition], ..Default::default() }];
        let request = FetchRequest { max_wait_ms: 100, min_bytes: 1, isolation_level: 1, topics, ..Default::default() };
        let topic = client.request(node, &request, 12).await.ok().and_then(|mut response| response.responses.pop());
        let data = topic.and_then(|mut topic| topic.partitions.pop());
        if data.as_ref().is_some_and(|data| data.error_code == ErrorCode::OffsetOutOfRange.code()) {
            // A replica may start at the end of the gap in which the leader's log starts.
            self.next = shared.history.borrow().skip_gap(key, self.next);
        }
        let Some(data) = data.filter(|data| data.error_code == 0) else {
            random_sleep(&mut client.rng, 100).await;
            return false;
        };
        if let Err(problem) = self.add(shared, key, data) {
            shared.history.borrow_mut().violation(shared.now(), format!("{key:?} on node {node}: {problem}"));
        }
        true
    }

    fn add(&mut self, shared: &Shared, key: &PartitionKey, data: PartitionData) -> Result<(), String> {
        let mut fetched = Replica::default();
        let end = fetched.add_batches(&data.records.unwrap_or_default().into_bytes())?;
        let records = fetched.records.split_off(&self.next);
        self.dropped.extend(aborted_offsets(&records, data.aborted_transactions.unwrap_or_default()));
        for (offset, stored) in records {
            // Deduplication leaves gaps in a queue.
            if offset != shared.history.borrow().skip_gap(key, self.next) && [LOAD, TXN_TOPIC].contains(&key.0.as_str())
            {
                return Err(format!("record lost: offset {offset} came in place of {}", self.next));
            }
            match (stored.txn_role, stored.value) {
                (Some(TxnRole::Data(_)), Some(value)) if !self.dropped.contains(&offset) => {
                    shared.history.borrow_mut().delivered.insert(value);
                }
                (None, Some(value)) => shared.history.borrow_mut().seen(shared.now(), key, offset, value),
                _ => {}
            }
            self.replica.records.insert(offset, stored);
            self.next = offset + 1;
        }
        self.next = self.next.max(end.unwrap_or(0));
        self.replica.high_watermark = self.next;
        Ok(())
    }

    /// Checks that a consumer dropped exactly the records whose marker is an abort.
    fn check_aborted(&self, shared: &Shared, node: i32, key: &PartitionKey) {
        let mut next_is_abort = BTreeMap::new();
        for (offset, stored) in self.replica.records.iter().rev() {
            match stored.txn_role {
                Some(TxnRole::Abort(producer)) => drop(next_is_abort.insert(producer, true)),
                Some(TxnRole::Commit(producer)) => drop(next_is_abort.insert(producer, false)),
                Some(TxnRole::Data(producer))
                    if next_is_abort.get(&producer) == Some(&!self.dropped.contains(offset)) =>
                {
                    let message = format!("node {node} lists the wrong aborted transactions for {key:?} at {offset}");
                    shared.history.borrow_mut().violation(shared.now(), message);
                }
                _ => {}
            }
        }
    }
}

/// Returns the offsets that a consumer drops from a response that lists these aborted transactions.
pub(super) fn aborted_offsets(
    records: &BTreeMap<i64, StoredRecord>,
    mut listed: Vec<AbortedTransaction>,
) -> BTreeSet<i64> {
    let mut aborting = BTreeSet::new();
    let mut dropped = BTreeSet::new();
    for (offset, stored) in records {
        aborting.extend(listed.extract_if(.., |txn| txn.first_offset <= *offset).map(|txn| txn.producer_id));
        match stored.txn_role {
            Some(TxnRole::Abort(producer)) => drop(aborting.remove(&producer)),
            Some(TxnRole::Data(producer)) if aborting.contains(&producer) => drop(dropped.insert(*offset)),
            _ => {}
        }
    }
    dropped
}

/// Keeps reading old records until the load ends.
pub(crate) async fn reread(shared: &Shared) {
    let mut client = Client::once_ready(shared, StdRng::seed_from_u64(!shared.seed)).await;
    let partitions = tiered_partitions();
    while let Some(key) = partitions.choose(&mut client.rng).filter(|_| !shared.draining()) {
        let node = client.random_node();
        let next = shared.history.borrow().random_offset(key, &mut client.rng);
        let mut scan = Scan { next, ..Scan::default() };
        while scan.advance(shared, &mut client, node, key).await && client.rng.random_bool(0.8) {}
        scan.check_aborted(shared, node, key);
    }
}

/// Reads a node's replica up to `end`.
pub(crate) async fn read_replica(shared: &Shared, node: i32, key: &PartitionKey, end: i64) -> Replica {
    let (mut client, mut scan) = (Client::new(shared, StdRng::seed_from_u64(shared.seed)), Scan::default());
    while scan.next.max(shared.history.borrow().deleted_to(key)) < end {
        scan.advance(shared, &mut client, node, key).await;
    }
    scan.check_aborted(shared, node, key);
    Replica { high_watermark: scan.replica.high_watermark.max(end), ..scan.replica }
}
