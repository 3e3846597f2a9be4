//! OffsetCommit, OffsetFetch and OffsetDelete.

use anyhow::Result;
use goatq_protocol::message::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use goatq_protocol::message::offset_delete::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use goatq_protocol::message::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use goatq_protocol::message::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};

use super::fixture::{Fixture, Identity};
use crate::{Sequence, Topic};

/// The default of `offset.metadata.max.bytes`.
const MAX_METADATA: usize = 4096;

/// A group that only stores offsets.
pub(super) fn without_members(seq: &Sequence) -> Result<()> {
    let fixture = Fixture::new(seq)?;
    for _ in 0..80 {
        if seq.chance(8) {
            fixture.delete_groups()?;
        }
        fixture.probe(&Identity::outsider())?;
    }
    fixture.finish()
}

impl Fixture<'_> {
    pub(super) fn commit_offsets(&self, member: &Identity) -> Result<()> {
        let seq = self.seq;
        let partition = |partition_index| {
            // Partition 1 never comes alone, so a commit that is accepted stores at least one offset.
            let longest = MAX_METADATA + usize::from(partition_index == 1);
            let length = seq.mostly(Some(2), &[None, Some(0), Some(MAX_METADATA), Some(longest)]);
            OffsetCommitRequestPartition {
                partition_index,
                committed_offset: seq.mostly(seq.range(0..100), &[-1, i64::MIN, i64::MAX]),
                committed_leader_epoch: seq.mostly(0, &[-1, -2, i32::MAX]),
                committed_metadata: length.map(|length| seq.pick(&["m", "é"]).repeat(length).into()),
            }
        };
        let topic = |topic: &Topic| OffsetCommitRequestTopic {
            topic_id: topic.id,
            name: topic.name.clone(),
            partitions: self.some_partitions(topic).into_iter().map(partition).collect(),
        };
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: member.epoch,
            member_id: member.id.clone(),
            group_instance_id: member.instance.clone(),
            retention_time_ms: seq.pick(&[-1, 86_400_000]),
            topics: self.some_topics().into_iter().map(topic).collect(),
        };
        // Members of consumer groups need version 9.
        let version = seq.version::<OffsetCommitRequest>().max(seq.pick(&[0, 9]));
        seq.request(self.client(), version, &request).check()
    }

    pub(super) fn fetch_offsets(&self, member: &Identity) -> Result<()> {
        let seq = self.seq;
        let version = seq.version::<OffsetFetchRequest>();
        let topic = |topic: &Topic| OffsetFetchRequestTopics {
            topic_id: topic.id,
            name: topic.name.clone(),
            partition_indexes: seq.mostly(self.some_partitions(topic), &[Vec::new()]),
        };
        let group = OffsetFetchRequestGroup {
            group_id: self.group_id(),
            member_id: Some(member.id.clone()).filter(|id| !id.is_empty() || seq.chance(20)),
            member_epoch: member.epoch,
            topics: (version < 2 || seq.chance(60)).then(|| self.some_topics().into_iter().map(topic).collect()),
        };
        let by_name = |topic: OffsetFetchRequestTopics| OffsetFetchRequestTopic {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
        };
        let has_empty_id = group.member_id.as_deref() == Some("") && group.member_epoch < 0;
        let has_only_epoch = group.member_id.is_none() && group.member_epoch >= 0;
        let other = seq.chance(20).then(|| OffsetFetchRequestGroup { group_id: seq.name("other"), ..group.clone() });
        let request = OffsetFetchRequest {
            group_id: group.group_id.clone(),
            topics: group.topics.clone().map(|topics| topics.into_iter().map(by_name).collect()),
            groups: [group].into_iter().chain(other).collect(),
            require_stable: seq.chance(50),
        };
        seq.request(self.client(), version, &request)
            .case("empty member id, no epoch", has_empty_id)
            .case("epoch without member id", has_only_epoch)
            .check()
    }

    pub(super) fn delete_offsets(&self) -> Result<()> {
        let partition = |partition_index| OffsetDeleteRequestPartition { partition_index };
        let topic = |topic: &Topic| OffsetDeleteRequestTopic {
            name: topic.name.clone(),
            partitions: self.some_partitions(topic).into_iter().map(partition).collect(),
        };
        let topics = self.some_topics().into_iter().map(topic).collect();
        self.seq.check(self.client(), &OffsetDeleteRequest { group_id: self.group_id(), topics })
    }
}
