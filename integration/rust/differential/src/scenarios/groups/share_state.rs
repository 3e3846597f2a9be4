//! The inter-broker APIs of the share coordinator, in any order and with stale epochs.
//!
//! As with real brokers, a start offset only grows between initializations, and a new leader reads before it writes.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::delete_share_group_state::{DeleteStatePartition, DeleteStateTopic};
use goatq_protocol::message::initialize_share_group_state::{InitializeStatePartition, InitializeStateTopic};
use goatq_protocol::message::read_share_group_state::{
    ReadShareGroupStateResponse, ReadStatePartition, ReadStateTopic,
};
use goatq_protocol::message::write_share_group_state::{StateBatch, WriteStatePartition, WriteStateTopic};
use goatq_protocol::message::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use goatq_protocol::wire::Request;

use crate::{ADMIN, Client, Exchange, Operation, Permission, Sequence};

/// The sender and the share partition of one request.
struct Target<'a> {
    seq: &'a Sequence<'a>,
    client: Client,
    group_id: ByteString,
    topic_id: Uuid,
    partition: Option<i32>,
    exists: bool,
}

pub(super) fn reads_and_writes(seq: &Sequence) -> Result<()> {
    let topic = seq.create_topic("queue", 1, &[])?;
    let broker = seq.user(&[Permission::cluster(Operation::ClusterAction)])?;
    let operator = seq.user(&[Permission::cluster(Operation::Alter)])?;
    let valid = || Target {
        seq,
        client: broker,
        group_id: seq.name("group"),
        topic_id: topic.id,
        partition: Some(0),
        exists: true,
    };
    // Initializing offset 0 in state epoch 0 keeps existing state in goatQ.
    let (mut state_epoch, mut leader_epoch, mut start_offset) = (2, 0, 0);
    valid().initialize(state_epoch, -1)?;
    let denied = Target { client: operator, ..valid() };
    denied.initialize(state_epoch, -1)?;
    denied.read(leader_epoch)?;
    denied.summarize()?;
    denied.write(state_epoch, leader_epoch, start_offset)?;
    denied.delete()?;
    for _ in 0..80 {
        let mut target = valid();
        target.client = seq.mostly(broker, &[ADMIN, operator]);
        match seq.range(0..20) {
            0 => target.group_id = "".into(),
            1 => target.partition = seq.pick(&[None, Some(-1)]),
            2 => (target.partition, target.exists) = (Some(1), false),
            3 => (target.topic_id, target.exists) = (seq.uuid(), false),
            _ => {}
        }
        let around = |epoch: i32| seq.mostly(epoch, &[(epoch - 1).max(0)]);
        match seq.range(0..20) {
            0..3 => {
                state_epoch += seq.range(0..2);
                target.initialize(seq.mostly(state_epoch, &[state_epoch - 1]), start_offset)?;
                leader_epoch += 1;
                valid().read(leader_epoch)?;
            }
            3 => target.delete()?,
            4..8 => target.read(around(leader_epoch))?,
            8..11 => target.summarize()?,
            _ => {
                start_offset += seq.range(0..3);
                target.write(around(state_epoch), around(leader_epoch), start_offset)?;
            }
        }
    }
    Ok(())
}

/// Lists states offset by offset. Kafka does not always merge equal neighbors.
fn split_batches(response: &mut ReadShareGroupStateResponse) {
    for partition in response.results.iter_mut().flat_map(|topic| &mut topic.partitions) {
        let singles = partition.state_batches.iter().flat_map(|batch| {
            (batch.first_offset..=batch.last_offset).map(|offset| StateBatch {
                first_offset: offset,
                last_offset: offset,
                ..*batch
            })
        });
        partition.state_batches = singles.collect();
    }
}

impl Target<'_> {
    fn request<R: Request + Clone>(&self, request: &R) -> Exchange<'_, R> {
        self.seq.request(self.client, self.seq.version::<R>(), request).case("unknown partition", !self.exists)
    }

    fn check<R: Request + Clone>(&self, request: &R) -> Result<()> {
        self.request(request).check()
    }

    fn partitions<T>(&self, element: impl FnOnce(i32) -> T) -> Vec<T> {
        self.partition.map(element).into_iter().collect()
    }

    fn initialize(&self, state_epoch: i32, start_offset: i64) -> Result<()> {
        let partitions = self.partitions(|partition| InitializeStatePartition { partition, state_epoch, start_offset });
        let topics = vec![InitializeStateTopic { topic_id: self.topic_id, partitions }];
        self.check(&InitializeShareGroupStateRequest { group_id: self.group_id.clone(), topics })
    }

    fn delete(&self) -> Result<()> {
        let partitions = self.partitions(|partition| DeleteStatePartition { partition });
        let topics = vec![DeleteStateTopic { topic_id: self.topic_id, partitions }];
        self.check(&DeleteShareGroupStateRequest { group_id: self.group_id.clone(), topics })
    }

    fn read_topics(&self, leader_epoch: i32) -> Vec<ReadStateTopic> {
        let partitions = self.partitions(|partition| ReadStatePartition { partition, leader_epoch });
        vec![ReadStateTopic { topic_id: self.topic_id, partitions }]
    }

    fn read(&self, leader_epoch: i32) -> Result<()> {
        let request =
            ReadShareGroupStateRequest { group_id: self.group_id.clone(), topics: self.read_topics(leader_epoch) };
        self.request(&request).normalize(split_batches).check()
    }

    fn summarize(&self) -> Result<()> {
        self.check(&ReadShareGroupStateSummaryRequest { group_id: self.group_id.clone(), topics: self.read_topics(0) })
    }

    fn write(&self, state_epoch: i32, leader_epoch: i32, start_offset: i64) -> Result<()> {
        let seq = self.seq;
        let batch = || {
            let first_offset = (start_offset + seq.range(-2..10)).max(0);
            StateBatch {
                first_offset,
                last_offset: first_offset + seq.range(0..4),
                delivery_state: seq.pick(&[0, 2, 4]),
                delivery_count: seq.range(1..4),
            }
        };
        let partitions = self.partitions(|partition| WriteStatePartition {
            partition,
            state_epoch,
            leader_epoch,
            start_offset: seq.mostly(start_offset, &[-1]),
            delivery_complete_count: seq.range(0..5),
            state_batches: seq.several(0..3, batch),
        });
        let topics = vec![WriteStateTopic { topic_id: self.topic_id, partitions }];
        self.check(&WriteShareGroupStateRequest { group_id: self.group_id.clone(), topics })
    }
}
