//! Follows the metadata for all queues, so that a change costs only the queues that it concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use goatq_config::queue::registry;
use goatq_coordinator::share::state::ShareKey;
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage, TopicImage};
use goatq_protocol::Uuid;

use super::{Loaded, Shares};

/// What differs between two images.
pub(crate) struct Changes<'a> {
    old: &'a MetadataImage,
    new: &'a MetadataImage,
    groups: BTreeSet<String>,
    topics: BTreeSet<String>,
    has_brokers: bool,
}

impl<'a> Changes<'a> {
    pub(crate) fn between(old: &'a MetadataImage, new: &'a MetadataImage) -> Self {
        let has_brokers = old.brokers != new.brokers;
        let mut changes = Self { old, new, groups: BTreeSet::new(), topics: BTreeSet::new(), has_brokers };
        for ConfigResource { kind, name } in old.configs.changed(&new.configs) {
            match kind {
                ConfigKind::Group => _ = changes.groups.insert(name),
                ConfigKind::Topic => _ = changes.topics.insert(name),
                ConfigKind::Broker => changes.has_brokers = true,
                ConfigKind::ClientMetrics | ConfigKind::ClientQuota | ConfigKind::ScramUser => {}
            }
        }
        changes
    }

    /// Returns whether a queue's group or topic has changed. `find` looks the topic up.
    fn concern(&self, group: &str, find: impl Fn(&MetadataImage) -> Option<&Arc<TopicImage>>) -> bool {
        let is_read_only = |image: &MetadataImage, id: Uuid| image.topics.mirrors().is_read_only(id);
        self.groups.contains(group)
            || match (find(self.old), find(self.new)) {
                (Some(old), Some(new)) => {
                    !Arc::ptr_eq(old, new)
                        || self.topics.contains(&*new.name)
                        || is_read_only(self.old, new.id) != is_read_only(self.new, new.id)
                }
                (old, new) => old.is_some() || new.is_some(),
            }
    }

    /// Returns the group and topic of each registered queue that has changed.
    fn registered(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        registry::all(self.new).filter(|(group, topic)| self.concern(group, |image| image.topics.by_name(topic)))
    }

    fn concern_loaded(&self, key: &ShareKey) -> bool {
        self.has_brokers || self.concern(&key.group, |image| image.topics.by_id(&key.topic))
    }
}

/// The registered queues that have changed lately, by group and topic, with the time of that.
#[derive(Default)]
pub(crate) struct Recent(BTreeMap<(String, String), Duration>);

impl Recent {
    /// Returns whether the changes concern any registered queue.
    pub(crate) fn add(&mut self, changes: &Changes<'_>, now: Duration) -> bool {
        let added = Vec::from_iter(changes.registered().map(|(group, topic)| ((group.into(), topic.into()), now)));
        let has_any = !added.is_empty();
        self.0.extend(added);
        has_any
    }

    pub(crate) fn forget_before(&mut self, time: Duration) {
        self.0.retain(|_, changed| *changed >= time);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.keys().map(|(group, topic)| (&**group, &**topic))
    }
}

impl Shares {
    /// Makes the loaded queues that a change concerns read their settings and their leadership again.
    pub(crate) async fn wake_changed_queues(&self) {
        let mut images = self.images.clone();
        let mut seen = images.borrow_and_update().clone();
        while images.changed().await.is_ok() {
            let image = images.borrow_and_update().clone();
            let changes = Changes::between(&seen, &image);
            for (key, cell) in self.partitions.lock().iter() {
                if let Some(Loaded::Queue(queue)) = cell.get()
                    && changes.concern_loaded(key)
                {
                    queue.on_metadata_change();
                }
            }
            seen = image;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_concerns_only_its_own_queue() {
        let mut old = MetadataImage::default();
        for name in ["a", "b"] {
            old.configs.set(&ConfigResource::group(name), registry::TOPICS, Some(name));
        }
        let key = |group: &str| ShareKey { group: group.into(), topic: Uuid::ZERO, partition: 0 };
        for (resource, registered, loaded) in [
            (ConfigResource::group("b"), vec![("b", "b")], [false, true]),
            (ConfigResource::group("c"), vec![], [false, false]),
            (ConfigResource::all_brokers(), vec![], [true, true]),
        ] {
            let mut new = old.clone();
            new.configs.set(&resource, "share.delivery.count.limit", Some("3"));
            let changes = Changes::between(&old, &new);
            assert_eq!(Vec::from_iter(changes.registered()), registered, "{resource}");
            assert_eq!(["a", "b"].map(|group| changes.concern_loaded(&key(group))), loaded, "{resource}");
        }
    }
}
