//! A transactional producer. It tracks its epoch and sequences, so most of its requests are valid.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use bytestring::ByteString;
use goatq_protocol::message::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use goatq_protocol::message::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use goatq_protocol::message::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    InitProducerIdRequest, ProduceRequest, TxnOffsetCommitRequest,
};
use goatq_protocol::record::BatchOptions;
use goatq_protocol::wire::Request;

use super::{UNASSIGNED_ID, partition_index, produce_request};
use crate::{ADMIN, Client, Sequence, Topic};

/// The default of `transaction.max.timeout.ms`.
const MAX_TIMEOUT_MS: i32 = 900_000;
/// The default of `offset.metadata.max.bytes`.
const MAX_METADATA_BYTES: usize = 4096;

/// The request versions that a producer uses: those before KIP-890's transaction version 2, those from it on, or all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    V1,
    V2,
    Mixed,
}

pub(super) struct Producer<'s> {
    s: &'s Sequence<'s>,
    topic: &'s Topic,
    protocol: Protocol,
    pub(super) transactional_id: ByteString,
    pub(super) id: i64,
    epoch: i16,
    /// The next sequence of each partition in this epoch.
    sequences: BTreeMap<i32, i32>,
    /// Partitions that have refused a transactional batch and not accepted one since.
    refused: BTreeSet<i32>,
}

impl<'s> Producer<'s> {
    pub(super) fn start(s: &'s Sequence<'s>, topic: &'s Topic, protocol: Protocol) -> Result<Self> {
        let transactional_id = s.name(&format!("{protocol:?}"));
        let (sequences, refused) = Default::default();
        let mut producer = Self { s, topic, protocol, transactional_id, id: -1, epoch: -1, sequences, refused };
        producer.restart()?;
        Ok(producer)
    }

    /// Starts a new instance of the producer, which aborts the open transaction.
    pub(super) fn restart(&mut self) -> Result<()> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.transactional_id.clone()),
            transaction_timeout_ms: MAX_TIMEOUT_MS,
            ..Default::default()
        };
        let response = self.s.send(ADMIN, self.s.version::<InitProducerIdRequest>(), &request)?;
        ensure!(response.error_code == 0, "InitProducerId failed with error {}", response.error_code);
        self.id = response.producer_id;
        self.refresh().map(drop)
    }

    /// Waits for the markers and adopts the coordinator's epoch. Returns whether a transaction is open.
    fn refresh(&mut self) -> Result<bool> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![self.transactional_id.clone()] };
        let describe = self.s.request(ADMIN, 0, &request);
        let response = describe
            .until(|response| !response.transaction_states[0].transaction_state.starts_with("Prepare"))
            .send()?;
        let state = &response.transaction_states[0];
        if state.producer_epoch != self.epoch {
            self.epoch = state.producer_epoch;
            self.sequences.clear();
        }
        Ok(state.transaction_state == "Ongoing")
    }

    /// Draws a version of the producer's protocol, given the first version of transaction version 2.
    fn version<R: Request>(&self, first_v2: i16) -> i16 {
        loop {
            let version = self.s.version::<R>();
            if self.protocol == Protocol::Mixed || (version >= first_v2) == (self.protocol == Protocol::V2) {
                return version;
            }
        }
    }

    /// Draws the transactional id, producer id and epoch of a request. At most one of them is wrong.
    fn identity(&self) -> (ByteString, i64, i16) {
        let (s, name) = (self.s, self.transactional_id.clone());
        match s.range(0..25) {
            0 => (s.pick(&["".into(), s.name("unknown")]), self.id, self.epoch),
            1 => (name, UNASSIGNED_ID, self.epoch),
            2 => (name, self.id, s.pick(&[0, self.epoch + 1, i16::MAX])),
            3 | 4 => (name, self.id, (self.epoch - 1).max(0)),
            _ => (name, self.id, self.epoch),
        }
    }

    pub(super) fn init(&mut self, client: Client) -> Result<()> {
        let (s, (_, id, epoch)) = (self.s, self.identity());
        let (producer_id, producer_epoch) = s.mostly(s.pick(&[(-1, -1), (id, epoch)]), &[(-1, 0), (id, -1)]);
        let request = InitProducerIdRequest {
            transactional_id: Some(s.mostly(self.transactional_id.clone(), &["".into()])),
            transaction_timeout_ms: s.mostly(MAX_TIMEOUT_MS - s.range(0..2), &[-1, 0, MAX_TIMEOUT_MS + 1]),
            producer_id,
            producer_epoch,
            ..Default::default()
        };
        // In Kafka an old epoch aborts its successor's transaction, and the servers would diverge.
        if (0..self.epoch).contains(&producer_epoch) && self.refresh()? {
            return Ok(());
        }
        s.check(client, &request)?;
        self.refresh().map(drop)
    }

    pub(super) fn add_partitions(&self, client: Client) -> Result<()> {
        let (s, (transactional_id, producer_id, producer_epoch)) = (self.s, self.identity());
        let version = self.version::<AddPartitionsToTxnRequest>(4);
        let partitions = BTreeSet::from_iter(s.several(1..3, || partition_index(s))).into_iter().collect();
        let mut topics = vec![AddPartitionsToTxnTopic { name: self.topic.name.clone(), partitions }];
        if s.chance(10) {
            let name = s.pick(&[s.name("unknown"), "__consumer_offsets".into()]);
            topics.push(AddPartitionsToTxnTopic { name, partitions: vec![0] });
        }
        let verify_only = s.chance(50);
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transactional_id.clone(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: topics.clone(),
            transactions: vec![AddPartitionsToTxnTransaction {
                transactional_id,
                producer_id,
                producer_epoch,
                verify_only,
                topics,
            }],
        };
        s.request(client, version, &request).check()
    }

    pub(super) fn add_offsets(&self, client: Client) -> Result<()> {
        let (transactional_id, producer_id, producer_epoch) = self.identity();
        let group_id = self.s.mostly(self.s.name("g"), &["".into()]);
        self.s.check(client, &AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id })
    }

    pub(super) fn produce(&mut self, client: Client) -> Result<()> {
        let (s, (transactional_id, producer_id, producer_epoch)) = (self.s, self.identity());
        let index = partition_index(s);
        let next = self.sequences.get(&index).copied().unwrap_or(0);
        let base_sequence = s.mostly(next, &[0, (next - 1).max(0), next + 1]);
        let transactional = (producer_id, producer_epoch) != (self.id, self.epoch) || s.chance(95);
        let options = BatchOptions { producer_id, producer_epoch, base_sequence, transactional, ..Default::default() };
        let mut request = produce_request(s, self.topic, index, options, 1)?;
        request.transactional_id = s.chance(95).then_some(transactional_id);
        let response = s
            .request(client, self.version::<ProduceRequest>(12), &request)
            .case("repeated batch", base_sequence < next)
            .case("after a refused batch", base_sequence > 0 && self.refused.contains(&index))
            .send()?;
        if response.responses[0].partition_responses[0].error_code != 0 || base_sequence < next {
            self.refused.extend(transactional.then_some(index));
        } else {
            self.refused.retain(|refused| !transactional || *refused != index);
            self.sequences.insert(index, base_sequence + 1);
        }
        Ok(())
    }

    pub(super) fn commit_offsets(&self, client: Client) -> Result<()> {
        let (s, (transactional_id, producer_id, producer_epoch)) = (self.s, self.identity());
        let version = self.version::<TxnOffsetCommitRequest>(5);
        let mut partitions = vec![TxnOffsetCommitRequestPartition {
            partition_index: partition_index(s),
            committed_offset: s.mostly(s.range(0..100), &[-1, i64::MAX]),
            committed_leader_epoch: s.range(-1..2),
            committed_metadata: s
                .chance(80)
                .then(|| "m".repeat(s.mostly(1, &[0, MAX_METADATA_BYTES, MAX_METADATA_BYTES + 1])).into()),
        }];
        // A commit that stores no offset creates the group only in Kafka, so add one that is stored.
        if partitions[0].committed_metadata.as_ref().is_some_and(|metadata| metadata.len() > MAX_METADATA_BYTES) {
            let partition_index = i32::from(partitions[0].partition_index == 0);
            partitions.push(TxnOffsetCommitRequestPartition { partition_index, ..Default::default() });
        }
        let mut topics =
            vec![TxnOffsetCommitRequestTopic { name: self.topic.name.clone(), topic_id: self.topic.id, partitions }];
        if s.chance(10) {
            topics.push(TxnOffsetCommitRequestTopic {
                name: s.name("unknown"),
                topic_id: s.uuid(),
                ..topics[0].clone()
            });
        }
        let has_other_id = transactional_id != self.transactional_id;
        let request = TxnOffsetCommitRequest {
            transactional_id,
            group_id: s.mostly(s.name("g"), &["".into()]),
            producer_id,
            producer_epoch,
            generation_id: s.mostly(-1, &[-2, 0, 1]),
            member_id: s.mostly("", &["stranger"]).into(),
            group_instance_id: s.chance(5).then(|| "instance".into()),
            topics,
        };
        s.request(client, version, &request).case("wrong transactional id", has_other_id).check()
    }

    pub(super) fn end(&mut self, client: Client) -> Result<()> {
        let (transactional_id, producer_id, producer_epoch) = self.identity();
        let request = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: self.s.chance(60) };
        // The second request is a retry after a lost response.
        for _ in 0..self.s.pick(&[1, 1, 2]) {
            let is_replaced = self.protocol == Protocol::Mixed && producer_epoch == self.epoch - 1;
            let end = self.s.request(client, self.version::<EndTxnRequest>(5), &request);
            let is_late = request.committed && producer_epoch == self.epoch - 1;
            end.case("previous epoch, mixed versions", is_replaced).case("commit after an abort", is_late).check()?;
            self.refresh()?;
        }
        Ok(())
    }
}
