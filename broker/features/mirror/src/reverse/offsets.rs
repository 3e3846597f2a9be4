//! Replaces the offsets that groups committed in this cluster before its mirror was reversed. An ordinary mirror would
//! keep those that are ahead of the source's, and those that the source lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bytestring::ByteString;
use futures_util::future::{BoxFuture, try_join_all};
use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request::{FetchRequest, ListFilter, OffsetToCommit, TopicToCommit};
use goatq_metadata::decide::mirrors::{MirrorChange, SettingChange};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_net::pipelines::WIDTH;
use goatq_protocol::message::OffsetFetchRequest;
use goatq_protocol::message::offset_fetch::OffsetFetchResponseTopic;
use goatq_protocol::record::NO_LEADER_EPOCH;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::mirror::{CopiedOffsets, EndOffsets, MirrorCall, MirrorError};
use goatq_text::host_port::HostPort;

use crate::link::Link;
use crate::offsets::{first_error, list_groups, offset_to_commit};
use crate::source::check;
use crate::{Mirrors, queues};

pub(super) async fn read_source(
    link: &Link,
    coordinator: &HostPort,
    group: &ByteString,
) -> Result<Vec<OffsetFetchResponseTopic>, MirrorError> {
    let request =
        OffsetFetchRequest { group_id: group.clone(), topics: None, require_stable: false, groups: Vec::new() };
    let response = link.source.send(coordinator, &request, 7).await?;
    match check(response.error_code, format!("the offsets of group {:.200}", &**group)) {
        Err(error) if error.code != ErrorCode::GroupAuthorizationFailed.code() => Err(MirrorError::unavailable(error)),
        checked => checked.map(|()| response.topics),
    }
}

impl Mirrors {
    /// Has every broker replace the offsets of its groups in the topics of `ends`.
    pub(super) async fn reset_offsets(&self, mirror_id: Uuid, ends: EndOffsets) -> Result<(), MirrorError> {
        let image = self.applied.image();
        let applied_index = image.applied_index;
        let call = &MirrorCall::ResetOffsets { mirror_id, applied_index, ends: ends.clone() };
        let ends = &ends;
        let brokers: Vec<_> = image.brokers.unfenced().map(|broker| broker.id).collect();
        let resets = try_join_all(brokers.into_iter().map(|broker| async move {
            match broker == self.node_id {
                true => self.reset_own_offsets(mirror_id, applied_index, ends).await,
                false => self.call_peer(broker, call).await,
            }
        }));
        self.require_all_shards(&resets.await?.into_iter().flat_map(|reset| reset.shards).collect())
    }

    /// Responds to [`MirrorCall::ResetOffsets`].
    pub fn reset_own_offsets<'a>(
        &'a self,
        mirror_id: Uuid,
        applied_index: i64,
        ends: &'a EndOffsets,
    ) -> BoxFuture<'a, Result<CopiedOffsets, MirrorError>> {
        Box::pin(async move {
            self.wait_applied(applied_index).await?;
            let mirror = self.applied.image().topics.mirrors().iter().find(|mirror| mirror.id == mirror_id).cloned();
            let mirror = mirror.filter(|mirror| super::unfinished(mirror).is_some());
            let link = Link::new(self, mirror.ok_or_else(|| MirrorError::invalid("The reversal has ended."))?)?;
            self.abort_left_transactions(&link).await?;
            let source = link.refresh().await?;
            let mut problems = Vec::new();
            let listed = list_groups(&link, &source, &mut problems).await;
            problems.pop().map_or(Ok(()), |problem| Err(MirrorError::unavailable(problem)))?;
            let coordinators: BTreeMap<_, _> =
                listed.into_iter().map(|(address, group)| (group.group_id, address)).collect();
            let failure = |group: &str, error: &dyn Display| {
                MirrorError::unavailable(format!(
                    "cannot replace the offsets of group {group:.200} ({error}); stop its consumers in this cluster"
                ))
            };
            let readers = self.own_readers(&ends.keys().cloned().collect()).await?;
            let link = &link;
            let coordinators = &coordinators;
            let reset = |(group, local): (ByteString, EndOffsets)| async move {
                let wanted = match coordinators.get(&group) {
                    Some(address) => read_source(link, address, &group).await?,
                    None => Vec::new(),
                };
                let reset = match link.groups.matches(&group) {
                    true => self.reset_group(&group, local, &wanted, ends).await,
                    false => self.rewind_group(&group, ends).await,
                };
                reset.map_err(|error| failure(&group, &error))
            };
            stream::iter(readers.groups).map(Ok).try_for_each_concurrent(WIDTH, reset).await?;
            let queues = queues::copied(&self.applied.image(), mirror_id);
            let groups = self.groups.list(ListFilter::default()).await.map_err(MirrorError::unavailable)?;
            for group in groups.into_iter().filter(|listed| listed.kind == "share").map(|listed| listed.group) {
                let reset = match queues.contains(&*group) && !coordinators.contains_key(&group) {
                    true => {
                        self.unregister_queue(mirror_id, &group).await?;
                        self.shares.delete_group(&group).await
                    }
                    false => self.shares.rewind_group(&group, ends).await,
                };
                reset.map_err(|error| failure(&group, &error))?;
            }
            Ok(CopiedOffsets { shards: &readers.shards & &self.group_shards(), ..CopiedOffsets::default() })
        })
    }

    /// Removes a queue's configs, which would otherwise make its coordinator create the group again.
    async fn unregister_queue(&self, mirror_id: Uuid, name: &str) -> Result<(), MirrorError> {
        let resource = ConfigResource { kind: ConfigKind::Group, name: name.to_owned() };
        let configs = self.applied.image().config(&resource).cloned().unwrap_or_default();
        let removal = SettingChange::new(resource, configs, BTreeMap::new(), None);
        self.change(mirror_id, MirrorChange::Settings(vec![removal])).await?;
        Ok(())
    }

    /// Lowers the offsets of a group that the source does not have, so that it skips none of the source's records.
    async fn rewind_group(&self, group: &ByteString, ends: &EndOffsets) -> Result<(), GroupError> {
        let request =
            FetchRequest { group: group.clone(), topics: None, require_stable: false, member: None, client: None };
        for fetched in self.groups.fetch(request).await? {
            let lowered = fetched.offsets.into_iter().filter_map(|own| {
                let offset = *ends.get(&fetched.topic)?.get(&own.partition).filter(|end| **end < own.offset)?;
                Some(OffsetToCommit {
                    partition: own.partition,
                    offset,
                    leader_epoch: NO_LEADER_EPOCH,
                    metadata: Some(own.metadata),
                })
            });
            self.commit_all(group, &fetched.topic, &lowered.collect::<Vec<_>>()).await?;
        }
        Ok(())
    }

    async fn commit_all(
        &self,
        group: &ByteString,
        topic: &ByteString,
        offsets: &[OffsetToCommit],
    ) -> Result<(), GroupError> {
        let topic_id = self.applied.image().topics.id_of(topic).unwrap_or_default();
        self.commit(group, &[TopicToCommit { topic: topic.clone(), topic_id, offsets: offsets.to_vec() }]).await
    }

    async fn reset_group(
        &self,
        group: &ByteString,
        local: EndOffsets,
        source: &[OffsetFetchResponseTopic],
        ends: &EndOffsets,
    ) -> Result<(), GroupError> {
        for (topic, committed) in local {
            let Some(ends) = ends.get(&topic) else { continue };
            let wanted = source.iter().filter(|it| it.name == topic).flat_map(|it| &it.partitions);
            let offsets: Vec<_> =
                wanted.filter_map(|it| offset_to_commit(it, None, *ends.get(&it.partition_index)?)).collect();
            self.commit_all(group, &topic, &offsets).await?;
            let replaced: BTreeSet<_> = offsets.iter().map(|offset| offset.partition).collect();
            let stale: Vec<_> = committed.into_keys().filter(|partition| !replaced.contains(partition)).collect();
            if !stale.is_empty() {
                let outcomes = self.groups.delete_offsets(group.clone(), vec![(topic, stale)]).await?;
                first_error(outcomes)?;
            }
        }
        Ok(())
    }
}
