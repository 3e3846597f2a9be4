//! The topics that are recoverable or have been undeleted.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::ordered::OrderedMap;
use crate::{record::TopicDeletionRecord, topic_name::is_hidden};

/// The last deletion of each topic that still exists. It outlasts an undelete, so that a broker or coordinator that was
/// down can find the logs, offsets and transactions that it knows by a former name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletionsImage {
    by_id: OrderedMap<Uuid, Arc<TopicDeletionRecord>>,
    by_former_name: OrderedMap<(ByteString, Uuid), ()>,
}

impl DeletionsImage {
    /// Returns a topic's last deletion.
    pub fn get(&self, id: Uuid) -> Option<&TopicDeletionRecord> {
        self.by_id.get(&id).map(|deletion| &**deletion)
    }

    /// Iterates over all deletions in the order of their topic ids.
    pub fn iter(&self) -> impl Iterator<Item = &TopicDeletionRecord> + '_ {
        self.by_id.values().map(|deletion| &**deletion)
    }

    /// Iterates over the deletions that can be undone.
    pub fn recoverable(&self) -> impl Iterator<Item = &TopicDeletionRecord> + '_ {
        self.iter().filter(|deletion| is_hidden(&deletion.current_name))
    }

    /// Returns the topics that were once deleted under this name.
    pub fn formerly(&self, name: &ByteString) -> Vec<&TopicDeletionRecord> {
        let first = (name.clone(), Uuid::ZERO);
        let named = self.by_former_name.range_from(&first).take_while(|((former, _), ())| former == name);
        named.filter_map(|((_, id), ())| self.get(*id)).collect()
    }

    /// Whether two images differ, in time proportional to the changes.
    pub fn differs(&self, other: &Self) -> bool {
        let mut differs = false;
        self.by_id.diff(&other.by_id, |_, old, new| differs |= old != new);
        differs
    }

    pub(crate) fn set(&mut self, deletion: Arc<TopicDeletionRecord>) {
        self.remove(deletion.topic_id);
        for name in &deletion.former_names {
            self.by_former_name.insert((name.clone(), deletion.topic_id), ());
        }
        self.by_id.insert(deletion.topic_id, deletion);
    }

    pub(crate) fn remove(&mut self, id: Uuid) {
        for name in self.by_id.remove(&id).iter().flat_map(|deletion| &deletion.former_names) {
            self.by_former_name.remove(&(name.clone(), id));
        }
    }

    /// Notes a possible loss, if the topic is recoverable.
    pub(crate) fn mark_incomplete(&mut self, id: Uuid, partition: i32) {
        if let Some(deletion) = self.by_id.get_mut(&id).filter(|deletion| is_hidden(&deletion.current_name))
            && let Err(at) = deletion.incomplete_partitions.binary_search(&partition)
        {
            Arc::make_mut(deletion).incomplete_partitions.insert(at, partition);
        }
    }
}
