//! Reads and deletes the offsets of groups. Share groups have their own APIs.

use bytestring::ByteString;
use goatq_protocol::message::delete_share_group_offsets::DeleteShareTopic;
use goatq_protocol::message::describe_share_group_offsets::{DescribedShareOffsets, ShareOffsetsGroup};
use goatq_protocol::message::offset_delete::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use goatq_protocol::message::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchResponseGroup};
use goatq_protocol::message::{
    DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, OffsetDeleteRequest, OffsetFetchRequest,
};

use super::{ByGroup, GroupOffset, GroupType};
use crate::error::on_topic;
use crate::{Admin, Result, Target, check, known, single};

impl Admin {
    pub async fn committed(
        &self,
        coordinator: Target,
        group_type: GroupType,
        ids: Vec<ByteString>,
    ) -> Result<ByGroup<GroupOffset>> {
        if group_type == GroupType::Share {
            let groups = ids.into_iter().map(|group_id| ShareOffsetsGroup { group_id, topics: None }).collect();
            let response = self.send(coordinator, &DescribeShareGroupOffsetsRequest { groups }, 1).await?;
            return Ok(response
                .groups
                .iter()
                .map(|group| (group.group_id.to_string(), share_offsets(group)))
                .collect());
        }
        let group = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let request = OffsetFetchRequest { groups: ids.into_iter().map(group).collect(), ..Default::default() };
        let response = self.send(coordinator, &request, 8).await?;
        Ok(response.groups.iter().map(|group| (group.group_id.to_string(), offsets(group))).collect())
    }

    /// Deletes a group's offsets in a topic that it no longer reads.
    pub async fn delete_offsets(&self, group: &str, topic: &str) -> Result<()> {
        self.changing(|| async {
            let listing = single(self.find_groups(&[group.to_owned()]).await?)?;
            let coordinator = Target::Broker(listing.coordinator);
            let group_id = group.into();
            let indexes = self.topic(topic).await?.indexes();
            if listing.group_type == GroupType::Share {
                let topics = vec![DeleteShareTopic { topic_name: topic.into() }];
                let response = self.send(coordinator, &DeleteShareGroupOffsetsRequest { group_id, topics }, 0).await?;
                check(response.error_code, response.error_message.as_deref())?;
                let result = single(response.responses)?;
                return check(result.error_code, result.error_message.as_deref()).map_err(on_topic("Read"));
            }
            let partitions =
                indexes.into_iter().map(|partition_index| OffsetDeleteRequestPartition { partition_index });
            let topics = vec![OffsetDeleteRequestTopic { name: topic.into(), partitions: partitions.collect() }];
            let response = self.send(coordinator, &OffsetDeleteRequest { group_id, topics }, 0).await?;
            check(response.error_code, None)?;
            single(response.topics)?
                .partitions
                .iter()
                .try_for_each(|result| check(result.error_code, None))
                .map_err(on_topic("Read"))
        })
        .await
    }
}

fn offsets(group: &OffsetFetchResponseGroup) -> Result<Vec<GroupOffset>> {
    check(group.error_code, None)?;
    let mut offsets = Vec::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check(partition.error_code, None)?;
            offsets.push(GroupOffset {
                topic: topic.name.to_string(),
                partition: partition.partition_index,
                committed: known(partition.committed_offset),
                ..Default::default()
            });
        }
    }
    Ok(offsets)
}

fn share_offsets(group: &DescribedShareOffsets) -> Result<Vec<GroupOffset>> {
    check(group.error_code, group.error_message.as_deref())?;
    let mut offsets = Vec::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check(partition.error_code, partition.error_message.as_deref())?;
            offsets.push(GroupOffset {
                topic: topic.topic_name.to_string(),
                partition: partition.partition_index,
                committed: known(partition.start_offset),
                lag: known(partition.lag),
                ..Default::default()
            });
        }
    }
    Ok(offsets)
}
