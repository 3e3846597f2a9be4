//! A partition's producer state: sequences, duplicates, epochs, and markers that an operator writes.

use anyhow::Result;
use goatq_protocol::message::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use goatq_protocol::message::{InitProducerIdRequest, ProduceRequest, WriteTxnMarkersRequest};
use goatq_protocol::record::{BatchOptions, add_sequence};

use super::{PARTITIONS, UNASSIGNED_ID, inspect, partition_index, produce_request};
use crate::{ADMIN, Client, Operation, Permission, Sequence, Topic};

/// An idempotent producer that writes to partition 0.
struct Producer {
    id: i64,
    epoch: i16,
    next_sequence: i32,
    /// Base sequence and record count of each accepted batch.
    accepted: Vec<(i32, i32)>,
}

pub(super) fn run(s: &Sequence) -> Result<()> {
    let topic = s.create_topic("a", PARTITIONS, &[])?;
    let permissions = [
        Permission::topic(&topic.name, Operation::Write),
        Permission::cluster(Operation::IdempotentWrite),
        Permission::cluster(Operation::Alter),
        Permission::cluster(Operation::ClusterAction),
    ];
    let clients = [ADMIN, s.user_missing_one(&permissions)?, s.user(&[s.pick(&permissions)])?];
    let assigned =
        s.send(ADMIN, 4, &InitProducerIdRequest { transactional_id: None, ..Default::default() })?.producer_id;
    for (id, next_sequence) in [(assigned, 0), (UNASSIGNED_ID, 7), (i64::MAX, i32::MAX - s.range(0..4))] {
        let mut producer = Producer { id, epoch: s.pick(&[0, 0, i16::MAX - 1]), next_sequence, accepted: Vec::new() };
        for _ in 0..50 {
            match s.range(0..10) {
                0 => producer.init(s, s.pick(&clients)),
                1 => producer.write_marker(s, s.pick(&clients), &topic),
                2 => inspect::describe_producers(s, ADMIN, &topic),
                _ => producer.produce(s, s.mostly(ADMIN, &clients), &topic),
            }?;
        }
    }
    inspect::fetch_committed(s, &topic)
}

impl Producer {
    fn draw_epoch(&self, s: &Sequence) -> i16 {
        s.mostly(self.epoch, &[(self.epoch - 1).max(0), self.epoch.saturating_add(1)])
    }

    fn init(&self, s: &Sequence, client: Client) -> Result<()> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: s.pick(&[-1, 0, i32::MAX]),
            producer_id: s.pick(&[-1, self.id]),
            producer_epoch: s.pick(&[-1, self.epoch]),
            ..Default::default()
        };
        s.check(client, &request)
    }

    fn produce(&mut self, s: &Sequence, client: Client, topic: &Topic) -> Result<()> {
        let (producer_epoch, next) = (self.draw_epoch(s), self.next_sequence);
        // Brokers recognize the last five batches.
        let batch = match self.accepted.iter().rev().nth(s.range(0..7)) {
            _ if producer_epoch > self.epoch => (s.pick(&[0, 0, next]), 1),
            Some(&(sequence, count)) if s.chance(30) => (sequence, s.mostly(count, &[count + 1])),
            _ => (s.mostly(next, &[-1, 0, add_sequence(next, 1), i32::MAX]), s.range(1..4)),
        };
        let (base_sequence, count) = batch;
        let options = BatchOptions { producer_id: self.id, producer_epoch, base_sequence, ..Default::default() };
        let mut request = produce_request(s, topic, 0, options, count)?;
        request.transactional_id = s.chance(10).then(|| s.name("unused"));
        let is_repeat = producer_epoch == self.epoch && self.accepted.contains(&batch);
        let response =
            s.request(client, s.version::<ProduceRequest>(), &request).case("repeated batch", is_repeat).send()?;
        if response.responses[0].partition_responses[0].error_code == 0 && !is_repeat {
            self.set_epoch(producer_epoch);
            self.next_sequence = add_sequence(base_sequence, count);
            self.accepted.push(batch);
        }
        Ok(())
    }

    fn write_marker(&mut self, s: &Sequence, client: Client, topic: &Topic) -> Result<()> {
        let (producer_epoch, index) = (self.draw_epoch(s), partition_index(s));
        let name = s.mostly(topic.name.clone(), &[s.name("unknown")]);
        let markers = vec![WritableTxnMarker {
            producer_id: self.id,
            producer_epoch,
            transaction_result: s.chance(50),
            topics: vec![WritableTxnMarkerTopic { name, partition_indexes: vec![index] }],
            coordinator_epoch: s.range(-1..3),
            transaction_version: s.range(0..=2),
        }];
        let response = s.send(client, s.version::<WriteTxnMarkersRequest>(), &WriteTxnMarkersRequest { markers })?;
        if index == 0 && response.markers[0].topics[0].partitions[0].error_code == 0 {
            self.set_epoch(producer_epoch);
            if self.accepted.is_empty() {
                self.next_sequence = 0;
            }
        }
        Ok(())
    }

    fn set_epoch(&mut self, epoch: i16) {
        if epoch != self.epoch {
            self.epoch = epoch;
            self.accepted.clear();
        }
    }
}
