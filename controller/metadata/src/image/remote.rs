//! The manifests of tiered partitions in the image.

use std::sync::Arc;

use goatq_protocol::Uuid;

use super::ordered::OrderedMap;
use crate::record::RemoteLogRecord;

/// The manifests, by topic id and partition. Those of a removed topic stay until its objects are deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteLogsImage {
    manifests: OrderedMap<(Uuid, i32), Arc<RemoteLogRecord>>,
}

impl RemoteLogsImage {
    /// Looks up a partition's manifest.
    pub fn get(&self, topic_id: Uuid, partition: i32) -> Option<&Arc<RemoteLogRecord>> {
        self.manifests.get(&(topic_id, partition))
    }

    /// Iterates over all manifests, ordered by topic id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<RemoteLogRecord>> + '_ {
        self.manifests.values()
    }

    /// Returns the partitions whose manifest differs in `after`.
    pub fn changed(&self, after: &Self) -> Vec<(Uuid, i32)> {
        let mut changed = Vec::new();
        self.manifests.diff(&after.manifests, |key, old, new| changed.extend((old != new).then_some(*key)));
        changed
    }

    pub(crate) fn of_topic(&self, topic_id: Uuid) -> Vec<Arc<RemoteLogRecord>> {
        let first = (topic_id, 0);
        let following = self.manifests.range_from(&first).map(|(_, manifest)| manifest);
        following.take_while(|manifest| manifest.topic_id == topic_id).cloned().collect()
    }

    pub(crate) fn set(&mut self, manifest: RemoteLogRecord) {
        self.manifests.insert((manifest.topic_id, manifest.partition_id), Arc::new(manifest));
    }

    pub(crate) fn on_topic_removed(&mut self, topic_id: Uuid) {
        for RemoteLogRecord { partition_id, .. } in self.of_topic(topic_id).iter().map(Arc::as_ref) {
            self.set(RemoteLogRecord {
                topic_id,
                partition_id: *partition_id,
                topic_removed: true,
                ..Default::default()
            });
        }
    }

    pub(crate) fn remove(&mut self, topic_id: Uuid) {
        for manifest in self.of_topic(topic_id) {
            self.manifests.remove(&(topic_id, manifest.partition_id));
        }
    }
}
