//! Copies the offsets of the groups that this broker coordinates.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use futures_util::future::{BoxFuture, join_all, try_join_all};
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::GroupQueue;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request::{
    CommitRequest, FetchRequest, FetchedOffset, OffsetToCommit, TopicOutcomes, TopicToCommit,
};
use goatq_net::pipelines::WIDTH;
use goatq_protocol::message::list_groups::ListedGroup;
use goatq_protocol::message::offset_fetch::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use goatq_protocol::message::{ListGroupsRequest, OffsetFetchRequest};
use goatq_protocol::record::NO_LEADER_EPOCH;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::mirror::{CopiedOffsets, EndOffsets, MirrorError};
use goatq_runtime::resources::Holder;
use goatq_text::host_port::HostPort;

use super::link::Link;
use super::share_groups::read_starts;
use super::source::{SourceMetadata, check};
use super::status::end_offsets;
use super::{Mirrors, queues};

/// Offsets per commit. With 4 KiB of metadata each, they fit into one batch.
const OFFSETS_PER_COMMIT: usize = 200;
/// How often an unchanged offset is committed again within `offsets.retention.minutes`.
const RENEWALS_PER_RETENTION: u32 = 100;

/// One round of copying offsets.
struct Round<'a> {
    link: &'a Link,
    ends: EndOffsets,
    /// The share groups that are copied as queues.
    queues: BTreeSet<String>,
    require_stable: bool,
}

/// What became of one group.
struct CopiedGroup {
    /// Whether it has offsets in the topics of the round.
    is_read: bool,
    /// Whether they differed.
    written: Result<bool, MirrorError>,
}

/// Lists the mirror's groups with their coordinators in the source. Adds to `problems` if the list may be incomplete.
pub(crate) async fn list_groups(
    link: &Link,
    source: &SourceMetadata,
    problems: &mut Vec<String>,
) -> Vec<(HostPort, ListedGroup)> {
    let shards = source.topics.get(InternalTopic::ConsumerOffsets.name());
    if shards.is_some_and(|topic| topic.partitions.iter().any(|shard| !source.brokers.contains_key(&shard.leader_id))) {
        problems.push("a group coordinator of the source is offline".to_owned());
    }
    let mut groups = Vec::new();
    let request = &ListGroupsRequest::default();
    let responses = join_all(source.brokers.values().map(|address| link.source.send(address, request, 5))).await;
    for (address, response) in source.brokers.values().zip(responses) {
        match response.and_then(|response| check(response.error_code, "its groups").map(|()| response.groups)) {
            Ok(listed) => groups.extend(listed.into_iter().map(|group| (address.clone(), group))),
            Err(error) => problems.push(format!("cannot list groups: {error}")),
        }
    }
    groups.retain(|(_, group)| link.groups.matches(&group.group_id));
    groups
}

pub(crate) fn is_share_group(group: &ListedGroup) -> bool {
    group.protocol_type == "share"
}

/// Returns what to commit for a partition whose high watermark is `end`, if anything.
pub(crate) fn offset_to_commit(
    source: &OffsetFetchResponsePartition,
    local: Option<&FetchedOffset>,
    end: i64,
) -> Option<OffsetToCommit> {
    // A new leader may report a lower high watermark than the one that an earlier copy saw.
    let offset = source.committed_offset.min(end.max(local.map_or(-1, |local| local.offset)));
    let metadata = source.metadata.clone().unwrap_or_default();
    let is_kept = local.is_some_and(|local| match local.leader_epoch {
        NO_LEADER_EPOCH => local.offset == offset && local.metadata == metadata,
        // A consumer of this cluster has read this far.
        _ => local.offset >= offset,
    });
    // The source's leader epochs mean nothing in this log.
    let partition = source.partition_index;
    let leader_epoch = NO_LEADER_EPOCH;
    (offset >= 0 && !is_kept).then_some(OffsetToCommit { partition, offset, leader_epoch, metadata: Some(metadata) })
}

/// Repeats a copy that was committed by `due_ms`. The source's members do not keep it from expiring in this cluster, so
/// the offset of a quiet partition could otherwise expire just after a promotion.
fn renewal(local: &FetchedOffset, due_ms: i64) -> Option<OffsetToCommit> {
    let FetchedOffset { partition, offset, leader_epoch, .. } = *local;
    let is_due = leader_epoch == NO_LEADER_EPOCH && local.commit_ms? <= due_ms;
    is_due.then(|| OffsetToCommit { partition, offset, leader_epoch, metadata: Some(local.metadata.clone()) })
}

impl Mirrors {
    /// Copies the offsets of the topics in `ends` for a promotion.
    pub fn copy_final_offsets(
        &self,
        mirror_id: Uuid,
        applied_index: i64,
        ends: EndOffsets,
    ) -> BoxFuture<'_, Result<CopiedOffsets, MirrorError>> {
        Box::pin(async move {
            self.wait_applied(applied_index).await?;
            let link = self.link(mirror_id)?;
            let source = link.refresh().await?;
            self.copy_offsets(&link, &source, Some(ends)).await
        })
    }

    /// Copies offsets. With `final_ends`, covers only those topics and fails on offsets in open transactions.
    pub(crate) async fn copy_offsets(
        &self,
        link: &Link,
        source: &SourceMetadata,
        final_ends: Option<EndOffsets>,
    ) -> Result<CopiedOffsets, MirrorError> {
        let mut copied = CopiedOffsets::default();
        let mut groups = list_groups(link, source, &mut copied.problems).await;
        let topic = InternalTopic::ConsumerOffsets;
        if !groups.is_empty() {
            self.auto_create.internal(topic).await.map_err(MirrorError::unavailable)?;
        }
        copied.shards = self.group_shards();
        let queues = queues::copied(&self.applied.image(), link.mirror.id);
        groups.retain(|(_, group)| copied.shards.contains(&self.groups.partition_of(&group.group_id)));
        if groups.is_empty() {
            return Ok(copied);
        }
        let require_stable = final_ends.is_some();
        let mut ends = match final_ends {
            Some(ends) => ends,
            None => end_offsets(&self.gather(link.mirror.id).await.partitions),
        };
        // The offsets of a recreated topic refer to other records.
        for topic in self.applied.image().topics.mirrors().topics_of(link.mirror.id) {
            if source
                .topics
                .get(&topic.name)
                .is_none_or(|found| ![Uuid::ZERO, found.topic_id].contains(&topic.source_topic_id))
            {
                ends.remove(&topic.name);
            }
        }
        let round = Round { link, ends, queues, require_stable };
        for groups in groups.chunks(WIDTH) {
            let _copying = link.copying_offsets.lock().await;
            let copies = groups.iter().map(|(address, group)| Box::pin(self.copy_group(&round, address, group)));
            for ((_, group), CopiedGroup { is_read, written }) in groups.iter().zip(try_join_all(copies).await?) {
                let id = group.group_id.clone();
                if is_read && !["", "Empty", "Dead"].contains(&&*group.group_state) {
                    copied.active.push(id.clone());
                }
                match written {
                    Ok(changed) => copied.changed.extend(changed.then_some(id)),
                    Err(error) => copied.problems.push(format!("group {:.200}: {error}", &*id)),
                }
            }
        }
        Ok(copied)
    }

    /// Fails only if the group's coordinator in the source does not respond.
    async fn copy_group(
        &self,
        round: &Round<'_>,
        address: &HostPort,
        group: &ListedGroup,
    ) -> Result<CopiedGroup, MirrorError> {
        let Round { link, ends, queues, require_stable } = round;
        let id = &group.group_id;
        if is_share_group(group) && queues.contains(&**id) {
            let topics = GroupQueue::of(&self.applied.image(), id).topics;
            let is_read = topics.iter().any(|topic| ends.contains_key(topic.as_str()));
            return Ok(CopiedGroup { is_read, written: Box::pin(self.copy_queue(link, (address, id), ends)).await });
        }
        if is_share_group(group) {
            let starts = read_starts(link, address, id, Some(ends)).await;
            let is_read = starts.as_ref().is_ok_and(|starts| !starts.is_empty());
            let copy = async { self.copy_start_offsets(link, (address, id), &starts?, ends).await };
            return Ok(CopiedGroup { is_read, written: Box::pin(copy).await });
        }
        let require_stable = *require_stable;
        let request = OffsetFetchRequest { group_id: id.clone(), topics: None, require_stable, groups: Vec::new() };
        let mut response = link.source.send(address, &request, 7).await?;
        response.topics.retain(|topic| ends.contains_key(&topic.name));
        let written = match check(response.error_code, "its offsets") {
            Ok(()) => self.write_offsets(id, &response.topics, ends).await,
            Err(error) => Err(error),
        };
        Ok(CopiedGroup { is_read: !response.topics.is_empty(), written })
    }

    /// Commits the offsets that differ or are due for renewal. Returns whether any differed.
    async fn write_offsets(
        &self,
        group: &ByteString,
        topics: &[OffsetFetchResponseTopic],
        ends: &EndOffsets,
    ) -> Result<bool, MirrorError> {
        let interval = self.config.current().offsets.retention / RENEWALS_PER_RETENTION;
        let due_ms = self.clock.wall_ms().saturating_sub(i64::try_from(interval.as_millis()).unwrap_or(i64::MAX));
        let mut commits = Vec::new();
        let mut differs = false;
        let mut is_behind = false;
        for topic in topics {
            let (Some(topic_id), Some(ends)) = (self.applied.image().topics.id_of(&topic.name), ends.get(&topic.name))
            else {
                continue;
            };
            let topics = Some(vec![(topic.name.clone(), topic_id, ends.keys().copied().collect())]);
            let request =
                FetchRequest { group: group.clone(), topics, require_stable: false, member: None, client: None };
            let local = self.groups.fetch(request).await.map_err(MirrorError::unavailable)?;
            let local: BTreeMap<_, _> =
                local.into_iter().flat_map(|topic| topic.offsets).map(|offset| (offset.partition, offset)).collect();
            let mut offsets = Vec::new();
            for source in &topic.partitions {
                if source.error_code == ErrorCode::UnstableOffsetCommit.code() {
                    return Err(MirrorError::unavailable(
                        "it has offsets in an open transaction on the source; wait until that ends",
                    ));
                }
                check(source.error_code, &topic.name)?;
                let index = source.partition_index;
                let moved = ends.get(&index).and_then(|end| offset_to_commit(source, local.get(&index), *end));
                differs |= moved.is_some();
                offsets.extend(moved.or_else(|| renewal(local.get(&index)?, due_ms)));
            }
            is_behind |= offsets.iter().any(|new| local.get(&new.partition).is_none_or(|old| old.offset < new.offset));
            commits.push(TopicToCommit { topic: topic.name.clone(), topic_id, offsets });
        }
        match self.commit(group, &commits).await {
            Ok(()) => Ok(differs),
            Err(GroupError::UnknownMember) if is_behind => {
                Err(MirrorError::unavailable("it has members in this cluster and is further on the source; stop them"))
            }
            Err(GroupError::UnknownMember) => Ok(false),
            Err(error) => Err(MirrorError::unavailable(error)),
        }
    }

    /// Commits a group's offsets in those of the topics that are still read-only.
    pub(crate) async fn commit(&self, group: &ByteString, topics: &[TopicToCommit]) -> Result<(), GroupError> {
        for mut topics in commits_of(topics) {
            topics.retain(|topic| self.applied.image().topics.mirrors().is_read_only(topic.topic_id));
            if topics.is_empty() {
                continue;
            }
            let request = CommitRequest::without_member(group.clone(), topics);
            first_error(self.groups.commit(Holder::default(), request).await?)?;
        }
        Ok(())
    }
}

/// Divides offsets into commits of [`OFFSETS_PER_COMMIT`].
fn commits_of(topics: &[TopicToCommit]) -> Vec<Vec<TopicToCommit>> {
    let all = Vec::from_iter(topics.iter().flat_map(|topic| topic.offsets.iter().map(move |offset| (topic, offset))));
    let of_topic = |offsets: &[(&TopicToCommit, &OffsetToCommit)]| TopicToCommit {
        topic: offsets[0].0.topic.clone(),
        topic_id: offsets[0].0.topic_id,
        offsets: offsets.iter().map(|(_, offset)| (*offset).clone()).collect(),
    };
    let commits = all.chunks(OFFSETS_PER_COMMIT);
    commits.map(|commit| commit.chunk_by(|a, b| a.0.topic_id == b.0.topic_id).map(of_topic).collect()).collect()
}

pub(crate) fn first_error(outcomes: TopicOutcomes) -> Result<(), GroupError> {
    outcomes.into_iter().flat_map(|(_, partitions)| partitions).find_map(|(_, error)| error).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fetched(offset: i64, leader_epoch: i32) -> FetchedOffset {
        FetchedOffset {
            partition: 0,
            offset,
            leader_epoch,
            metadata: ByteString::new(),
            commit_ms: Some(1_000),
            error: None,
        }
    }

    fn copied(committed_offset: i64, local: Option<(i64, i32)>, end: i64) -> Option<i64> {
        let source = OffsetFetchResponsePartition { committed_offset, committed_leader_epoch: 9, ..Default::default() };
        let local = local.map(|(offset, leader_epoch)| fetched(offset, leader_epoch));
        let commit = offset_to_commit(&source, local.as_ref(), end)?;
        assert_eq!(commit.leader_epoch, NO_LEADER_EPOCH);
        Some(commit.offset)
    }

    #[test]
    fn only_an_old_copy_is_renewed() {
        let renewed = |local, due_ms| renewal(&local, due_ms).map(|commit| commit.offset);
        assert_eq!([999, 1_000].map(|due_ms| renewed(fetched(50, -1), due_ms)), [None, Some(50)]);
        assert_eq!(renewed(fetched(50, 0), 1_000), None, "consumed in this cluster");
        assert_eq!(renewed(FetchedOffset { commit_ms: None, ..fetched(-1, -1) }, 1_000), None);
    }

    #[test]
    fn offsets_follow_the_source_within_the_copy() {
        assert_eq!(copied(50, None, 80), Some(50));
        assert_eq!(copied(90, None, 80), Some(80), "ahead of the copy");
        assert_eq!(copied(90, Some((80, -1)), 70), None, "a new leader's high watermark");
        assert_eq!(copied(10, Some((80, -1)), 80), Some(10), "reset on the source");
        assert_eq!(copied(10, Some((80, 0)), 80), None, "consumed in this cluster");
        assert_eq!(copied(70, Some((60, 0)), 80), Some(70));
        assert_eq!(copied(-1, None, 80), None);
    }
}
