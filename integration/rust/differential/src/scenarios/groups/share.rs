//! Share group membership, and the admin APIs for share group offsets.

use anyhow::Result;
use goatq_protocol::message::alter_share_group_offsets::{AlterSharePartition, AlterShareTopic};
use goatq_protocol::message::delete_share_group_offsets::DeleteShareTopic;
use goatq_protocol::message::describe_share_group_offsets::{ShareOffsetsGroup, ShareOffsetsTopic};
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::message::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ProduceRequest,
    ShareGroupHeartbeatRequest,
};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use super::consumer;
use super::fixture::{Fixture, Identity};
use crate::{ADMIN, Sequence, Topic};

const LEAVE: i32 = -1;

/// Members share one partition that is initialized beforehand, so assignments depend on neither timing nor topic ids.
pub(super) fn heartbeats(seq: &Sequence) -> Result<()> {
    let fixture = Fixture::new(seq)?;
    fixture.create_share_group()?;
    let mut members = ["a", "b", &"c".repeat(36)].map(|id| Identity { id: id.into(), instance: None, epoch: 0 });
    for _ in 0..100 {
        let has_members = members.iter().any(|member| member.epoch > 0);
        let member = &mut members[seq.range(0..3)];
        match seq.range(0..24) {
            0..12 => heartbeat(&fixture, member)?,
            12 => seq.check(fixture.client(), &consumer::join(&fixture, member))?,
            13 => seq.check(fixture.client(), &fixture.join_request("consumer")?)?,
            14 => seq.check(fixture.client(), &fixture.leave_request(member.clone()))?,
            15 if has_members => fixture.alter_share_offsets()?,
            16 if has_members => fixture.delete_share_offsets()?,
            17 if has_members => fixture.delete_groups()?,
            _ => fixture.probe(member)?,
        }
    }
    for member in members {
        let (group_id, member_id) = (fixture.group.clone(), member.id);
        seq.check(
            ADMIN,
            &ShareGroupHeartbeatRequest { group_id, member_id, member_epoch: LEAVE, ..Default::default() },
        )?;
    }
    fixture.finish()
}

fn heartbeat(fixture: &Fixture, member: &mut Identity) -> Result<()> {
    let (seq, epoch) = (fixture.seq, member.epoch);
    let member_epoch = if seq.chance(70) { epoch } else { seq.pick(&[0, LEAVE, -2, epoch - 1, epoch + 1, i32::MAX]) };
    let mut names = fixture.some_topic_names();
    names.retain(|name| *name != fixture.topics[1].name);
    let request = ShareGroupHeartbeatRequest {
        group_id: if member_epoch == 0 { fixture.group.clone() } else { fixture.group_id() },
        member_id: seq.mostly(member.id.clone(), &["".into(), " ".into(), "x".repeat(37).into()]),
        member_epoch,
        rack_id: seq.mostly(None, &[Some("".into()), Some("east".into())]),
        subscribed_topic_names: seq.chance(if member_epoch == 0 { 95 } else { 25 }).then_some(names),
    };
    let response = seq
        .request(fixture.client(), seq.version::<ShareGroupHeartbeatRequest>(), &request)
        .case("previous epoch", member_epoch < epoch)
        .send()?;
    if response.error_code == 0 {
        member.epoch = response.member_epoch.max(0);
    }
    Ok(())
}

pub(super) fn offsets(seq: &Sequence) -> Result<()> {
    let fixture = Fixture::new(seq)?;
    fixture.produce(10)?;
    for _ in 0..60 {
        match seq.range(0..20) {
            0..6 => fixture.alter_share_offsets()?,
            6..9 => fixture.delete_share_offsets()?,
            9..11 => fixture.delete_groups()?,
            // Creates a classic group if there is no group.
            11 => fixture.commit_offsets(&Identity::outsider())?,
            _ => fixture.describe_share_offsets()?,
        }
    }
    fixture.finish()
}

impl Fixture<'_> {
    /// Creates the share group at offset 0 of the first topic.
    pub(super) fn create_share_group(&self) -> Result<()> {
        let partitions = vec![AlterSharePartition { partition_index: 0, start_offset: 0 }];
        let topics = vec![AlterShareTopic { topic_name: self.topics[0].name.clone(), partitions }];
        self.seq.check(ADMIN, &AlterShareGroupOffsetsRequest { group_id: self.group.clone(), topics })
    }

    /// Appends one batch to the first topic.
    pub(super) fn produce(&self, records: i64) -> Result<()> {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for timestamp in 1..=records {
            batch.push(NewRecord { timestamp, value: Some(b"job"), ..Default::default() })?;
        }
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.build()?.into()) }];
        let topic_data =
            vec![TopicProduceData { name: self.topics[0].name.clone(), partition_data, ..Default::default() }];
        self.seq.set_up(9, &ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() }).map(drop)
    }

    fn alter_share_offsets(&self) -> Result<()> {
        let seq = self.seq;
        let partition =
            |partition_index| AlterSharePartition { partition_index, start_offset: seq.pick(&[0, 0, 4, 10, -1]) };
        let topic = |topic: &Topic| AlterShareTopic {
            topic_name: topic.name.clone(),
            partitions: self.some_partitions(topic).into_iter().filter(|index| *index >= 0).map(partition).collect(),
        };
        let request = AlterShareGroupOffsetsRequest {
            group_id: seq.mostly(self.group.clone(), &["".into()]),
            topics: self.some_topics().into_iter().map(topic).collect(),
        };
        let client = self.client();
        seq.request(client, seq.version::<AlterShareGroupOffsetsRequest>(), &request)
            .case("restricted user", client != ADMIN)
            .check()
    }

    fn delete_share_offsets(&self) -> Result<()> {
        let topics = self.some_topic_names().into_iter().map(|topic_name| DeleteShareTopic { topic_name }).collect();
        self.seq.check(self.client(), &DeleteShareGroupOffsetsRequest { group_id: self.group_id(), topics })
    }

    fn describe_share_offsets(&self) -> Result<()> {
        let seq = self.seq;
        let topic = |topic: &Topic| ShareOffsetsTopic {
            topic_name: topic.name.clone(),
            // Kafka retries an unknown partition for longer than a client waits.
            partitions: (seq.range(0..topic.partitions)..topic.partitions).collect(),
        };
        let topics = seq.chance(60).then(|| self.some_topics().into_iter().map(topic).collect());
        let group_id = seq.mostly(self.group.clone(), &[seq.name("absent")]);
        seq.check(
            self.client(),
            &DescribeShareGroupOffsetsRequest { groups: vec![ShareOffsetsGroup { group_id, topics }] },
        )
    }
}
