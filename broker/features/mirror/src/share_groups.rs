//! Reads the source's share groups. Copies the start offsets of those that are not copied as [queues](crate::queues).
//!
//! The records that a group has finished after its start offset are delivered again in the copy.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_config::group::ShareStart;
use goatq_config::queue::registry;
use goatq_coordinator::group::error::GroupError;
use goatq_metadata::image::ConfigKind;
use goatq_protocol::message::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use goatq_protocol::message::describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, ShareOffsetsGroup};
use goatq_queues::SourceStart;
use goatq_rpc::mirror::{EndOffsets, MirrorError};
use goatq_text::host_port::HostPort;

use super::link::Link;
use super::source::check;
use super::{Mirrors, standby};

/// The `config_source` of a value that is set on the group.
const GROUP_OVERRIDE: i8 = 8;
const OFFSET_RESET: &str = "share.auto.offset.reset";

/// A group's start offsets by topic and partition. That of a partition in which it has not started is negative.
pub(crate) type Starts = BTreeMap<ByteString, BTreeMap<i32, i64>>;

/// The configs of a share group in the source.
#[derive(Default)]
pub(crate) struct GroupConfigs {
    /// Those that are set on the group.
    pub(crate) own: BTreeMap<String, String>,
    /// Whether the source is a goatQ release that knows QueueBacklog.
    pub(crate) exports: bool,
}

pub(crate) async fn read_configs(
    link: &Link,
    coordinator: &HostPort,
    group: &ByteString,
) -> Result<GroupConfigs, MirrorError> {
    let resource_type = ConfigKind::Group.id();
    let resource_name = group.clone();
    let resources = vec![DescribeConfigsResource { resource_type, resource_name, configuration_keys: None }];
    let described =
        link.source.send(coordinator, &DescribeConfigsRequest { resources, ..Default::default() }, 4).await?;
    let mut configs = GroupConfigs::default();
    for result in described.results {
        check(result.error_code, "its configs")?;
        configs.exports |= result.configs.iter().any(|config| config.name == registry::TOPICS);
        let own = result.configs.into_iter().filter(|config| config.config_source == GROUP_OVERRIDE);
        configs.own.extend(own.filter_map(|config| Some((config.name.to_string(), config.value?.to_string()))));
    }
    Ok(configs)
}

/// Reads a group's start offsets in all topics, or in those of `only`.
pub(crate) async fn read_starts(
    link: &Link,
    coordinator: &HostPort,
    group: &ByteString,
    only: Option<&EndOffsets>,
) -> Result<Starts, MirrorError> {
    let groups = vec![ShareOffsetsGroup { group_id: group.clone(), topics: None }];
    let mut starts = Starts::new();
    for mut offsets in link.source.send(coordinator, &DescribeShareGroupOffsetsRequest { groups }, 0).await?.groups {
        check(offsets.error_code, "its offsets")?;
        offsets.topics.retain(|topic| only.is_none_or(|only| only.contains_key(&topic.topic_name)));
        for topic in offsets.topics {
            topic.partitions.iter().try_for_each(|partition| check(partition.error_code, &topic.topic_name))?;
            let partitions = topic.partitions.iter().map(|it| (it.partition_index, it.start_offset));
            starts.insert(topic.topic_name, partitions.collect());
        }
    }
    Ok(starts)
}

/// Returns whether the group would start before the end of a log on the source, by a config that the copy lacks.
async fn starts_earlier(link: &Link, coordinator: &HostPort, group: &ByteString) -> Result<bool, MirrorError> {
    if standby::kinds(&link.mirror).contains(&ConfigKind::Group) {
        return Ok(false);
    }
    let configs = read_configs(link, coordinator, group).await?;
    Ok(configs.own.get(OFFSET_RESET).is_some_and(|value| value.trim().parse::<ShareStart>() != Ok(ShareStart::Latest)))
}

impl Mirrors {
    /// Copies the start offsets of a group that this broker coordinates. Returns whether they differed.
    pub(crate) async fn copy_start_offsets(
        &self,
        link: &Link,
        (coordinator, group): (&HostPort, &ByteString),
        starts: &Starts,
        ends: &EndOffsets,
    ) -> Result<bool, MirrorError> {
        let image = self.applied.image();
        let mut wanted = Vec::new();
        for (name, partitions) in starts {
            let Some((topic, ends)) = image.topics.id_of(name).zip(ends.get(name)) else { continue };
            for (&partition, &start_offset) in partitions {
                wanted.extend(ends.get(&partition).map(|&end| SourceStart { topic, partition, start_offset, end }));
            }
        }
        if wanted.is_empty() {
            return Ok(false);
        }
        if wanted.iter().any(|start| start.start_offset < 0) && starts_earlier(link, coordinator, group).await? {
            wanted.iter_mut().for_each(|start| start.start_offset = start.start_offset.max(0));
        }
        self.shares.copy_start_offsets(group, wanted).await.map_err(|error| match error {
            GroupError::NonEmptyGroup => {
                MirrorError::unavailable("it has members in this cluster; stop them until the promotion")
            }
            GroupError::GroupNotFound => MirrorError::unavailable(
                "a group of another type has its name in this cluster; delete that, or leave it out with --groups",
            ),
            error => MirrorError::unavailable(error),
        })
    }
}
