//! Finds the groups of this cluster that have committed offsets for given topics.

use std::collections::BTreeSet;

use bytestring::ByteString;
use futures_util::future::{BoxFuture, try_join_all};
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::group::request::{FetchRequest, ListFilter};
use goatq_protocol::record::NO_LEADER_EPOCH;
use goatq_rpc::mirror::{MirrorCall, MirrorError, Readers};

use super::Mirrors;

impl Mirrors {
    /// Returns the partitions of `__consumer_offsets` that this broker leads.
    pub(crate) fn group_shards(&self) -> BTreeSet<i32> {
        let image = self.applied.image();
        let shards = image.topics.by_name(InternalTopic::ConsumerOffsets.name()).into_iter();
        let shards = (0..).zip(shards.flat_map(|topic| &topic.partitions));
        shards.filter(|(_, shard)| shard.leader == self.node_id).map(|(index, _)| index).collect()
    }

    /// Fails unless `shards` are all partitions of `__consumer_offsets`.
    pub(crate) fn require_all_shards(&self, shards: &BTreeSet<i32>) -> Result<(), MirrorError> {
        match self.applied.image().topics.by_name(InternalTopic::ConsumerOffsets.name()) {
            Some(topic) if shards.len() < topic.partitions.len() => {
                Err(MirrorError::unavailable("a group coordinator of this cluster is unavailable"))
            }
            _ => Ok(()),
        }
    }

    /// Asks every broker. Fails unless all coordinators respond.
    pub(crate) async fn readers(&self, topics: BTreeSet<ByteString>) -> Result<Readers, MirrorError> {
        let mut all = Readers::default();
        if topics.is_empty() {
            return Ok(all);
        }
        let brokers: Vec<_> = self.applied.image().brokers.unfenced().map(|broker| broker.id).collect();
        let (topics, call) = (&topics, &MirrorCall::Readers { topics: topics.clone() });
        let found = try_join_all(brokers.into_iter().map(|broker| async move {
            if broker == self.node_id { self.own_readers(topics).await } else { self.call_peer(broker, call).await }
        }));
        for readers in found.await? {
            all.shards.extend(readers.shards);
            all.groups.extend(readers.groups);
        }
        self.require_all_shards(&all.shards).map(|()| all)
    }

    /// Covers the groups that this broker coordinates.
    pub fn own_readers<'a>(&'a self, topics: &'a BTreeSet<ByteString>) -> BoxFuture<'a, Result<Readers, MirrorError>> {
        Box::pin(async move {
            let mut readers = Readers { shards: self.group_shards(), ..Readers::default() };
            let groups = self.groups.list(ListFilter::default()).await.map_err(MirrorError::unavailable)?;
            for group in groups.into_iter().filter(|group| group.kind != "share").map(|listed| listed.group) {
                let request = FetchRequest {
                    group: group.clone(),
                    topics: None,
                    require_stable: false,
                    member: None,
                    client: None,
                };
                let fetched = self.groups.fetch(request).await.map_err(MirrorError::unavailable)?;
                for topic in fetched.into_iter().filter(|topic| topics.contains(&topic.topic)) {
                    let offsets = topic.offsets.iter().map(|committed| {
                        let is_copied = committed.leader_epoch == NO_LEADER_EPOCH;
                        (committed.partition, if is_copied { committed.offset } else { -1 })
                    });
                    readers.groups.entry(group.clone()).or_default().entry(topic.topic).or_default().extend(offsets);
                }
            }
            readers.shards = &readers.shards & &self.group_shards();
            Ok(readers)
        })
    }
}
