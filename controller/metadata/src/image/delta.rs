//! The difference between two images.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::{ConfigResource, MetadataImage, TopicImage};

/// A topic that differs between two images.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicChange {
    /// The topic's id.
    pub id: Uuid,
    /// The topic's name.
    pub name: ByteString,
    /// The old state; `None` for a new topic.
    pub before: Option<Arc<TopicImage>>,
    /// The new state; `None` for a deleted topic.
    pub after: Option<Arc<TopicImage>>,
    /// Indexes of new or changed partitions, in order. For a deleted topic, all its partitions.
    pub partitions: Vec<i32>,
}

/// The difference between two images, computed in time proportional to the changes rather than the image size.
///
/// It works for any two images, so a subscriber that skipped some gets the combined changes. A topic that was deleted
/// and recreated under the same name appears as two changes, one per id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataDelta {
    /// Created, deleted or changed topics, deleted ones first.
    pub topics: Vec<TopicChange>,
    /// Ids of brokers that were registered, changed or unregistered.
    pub brokers: Vec<i32>,
    /// Resources whose configuration changed.
    pub configs: Vec<ConfigResource>,
    /// Whether some feature level changed.
    pub features: bool,
    /// Whether any ACL was created or deleted.
    pub acls: bool,
}

impl MetadataDelta {
    /// Computes the changes from `before` to `after`.
    pub fn between(before: &MetadataImage, after: &MetadataImage) -> MetadataDelta {
        let features = before.features != after.features;
        let acls = before.acls.differs(&after.acls);
        let mut delta = MetadataDelta { features, acls, ..MetadataDelta::default() };
        before.topics.ids().diff(after.topics.ids(), |id, old, new| {
            delta.topics.extend(topic_change(*id, old, new));
        });
        delta.topics.sort_by_key(|change| change.after.is_some());
        before.brokers.map().diff(after.brokers.map(), |id, old, new| {
            if old != new {
                delta.brokers.push(*id);
            }
        });
        delta.configs = before.configs.changed(&after.configs);
        delta
    }

    /// Whether nothing differs.
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.brokers.is_empty() && self.configs.is_empty() && !self.features && !self.acls
    }
}

fn topic_change(id: Uuid, old: Option<&Arc<TopicImage>>, new: Option<&Arc<TopicImage>>) -> Option<TopicChange> {
    if let (Some(old), Some(new)) = (old, new)
        && (Arc::ptr_eq(old, new) || old == new)
    {
        return None;
    }
    let partitions = match (old, new) {
        (Some(old), Some(new)) => changed_partitions(old, new),
        (Some(only), None) | (None, Some(only)) => (0..only.partition_count()).collect(),
        (None, None) => return None,
    };
    let name = new.or(old).map(|topic| topic.name.clone())?;
    Some(TopicChange { id, name, before: old.cloned(), after: new.cloned(), partitions })
}

/// Returns the changed partitions. Partitions are never removed, so scanning the new topic is enough.
fn changed_partitions(old: &TopicImage, new: &TopicImage) -> Vec<i32> {
    let same = |partition: i32| match (old.partition(partition), new.partition(partition)) {
        (Some(old), Some(new)) => std::ptr::eq(old, new) || old == new,
        _ => false,
    };
    (0..new.partition_count()).filter(|partition| !same(*partition)).collect()
}
