//! Lookup of the partitions hosted on this node.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use goatq_metadata::topic_name::is_hidden;
use goatq_protocol::Uuid;
use parking_lot::RwLock;

use crate::Partition;

/// The local partitions of one topic. A reader's copy never changes.
#[derive(Debug, Clone)]
pub struct TopicPartitions {
    name: Arc<str>,
    id: Uuid,
    partitions: BTreeMap<i32, Arc<Partition>>,
}

impl TopicPartitions {
    /// Returns the topic name.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Returns the partition with this index, if it is local.
    pub fn get(&self, index: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(&index)
    }

    /// Returns the local partitions in their order.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.partitions.values().cloned().collect()
    }
}

/// All partitions that this node holds, by topic name or id and index. Only [`Self::all`] and the `any_` lookups
/// include those of recoverable topics.
#[derive(Debug, Default)]
pub struct PartitionRegistry {
    topics: RwLock<Topics>,
    /// On the monotonic clock.
    compaction_paused_until: RwLock<Duration>,
}

#[derive(Debug, Default)]
struct Topics {
    by_name: HashMap<Arc<str>, Arc<TopicPartitions>>,
    by_id: HashMap<Uuid, Arc<TopicPartitions>>,
    /// All partitions in order, once a caller has needed them since the last change.
    sorted: Arc<OnceLock<Arc<[Arc<Partition>]>>>,
}

impl PartitionRegistry {
    /// Keeps the cleaner from starting on any log while a backup reads compacted ones.
    pub fn pause_compaction(&self, until: Duration) {
        *self.compaction_paused_until.write() = until;
    }

    pub fn is_compaction_paused(&self, now: Duration) -> bool {
        now < *self.compaction_paused_until.read()
    }

    /// Returns a topic's partitions by topic name.
    pub fn topic(&self, name: &str) -> Option<Arc<TopicPartitions>> {
        let found = self.any_topic(name)?;
        if is_hidden(name) { None } else { Some(found) }
    }

    pub fn any_topic(&self, name: &str) -> Option<Arc<TopicPartitions>> {
        self.topics.read().by_name.get(name).cloned()
    }

    /// Returns a topic's partitions by topic id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<Arc<TopicPartitions>> {
        self.any_topic_by_id(id).filter(|topic| !is_hidden(&topic.name))
    }

    pub fn any_topic_by_id(&self, id: Uuid) -> Option<Arc<TopicPartitions>> {
        self.topics.read().by_id.get(&id).cloned()
    }

    /// Looks up a local partition by topic name and index.
    pub fn get(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        let found = self.any_by_name(topic, index)?;
        if is_hidden(topic) { None } else { Some(found) }
    }

    pub fn any_by_name(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.topics.read().by_name.get(topic)?.get(index).cloned()
    }

    /// Looks up a local partition by topic id and index.
    pub fn get_by_id(&self, topic_id: Uuid, index: i32) -> Option<Arc<Partition>> {
        self.any_by_id(topic_id, index).filter(|partition| !partition.is_deleted())
    }

    pub fn any_by_id(&self, topic_id: Uuid, index: i32) -> Option<Arc<Partition>> {
        self.topics.read().by_id.get(&topic_id)?.get(index).cloned()
    }

    /// Returns all local partitions, ordered by topic name and index (for retention, metrics and DescribeLogDirs).
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.snapshot().to_vec()
    }

    /// Like [`Self::all`], without a copy. For timers.
    pub fn snapshot(&self) -> Arc<[Arc<Partition>]> {
        let (sorted, mut topics) = {
            let topics = self.topics.read();
            if let Some(sorted) = topics.sorted.get() {
                return sorted.clone();
            }
            (topics.sorted.clone(), topics.by_id.values().cloned().collect::<Vec<_>>())
        };
        // Sort outside the lock, which every request needs.
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        sorted.get_or_init(|| topics.iter().flat_map(|topic| topic.partitions.values().cloned()).collect()).clone()
    }

    /// Adds a partition, replacing any with the same topic id and index.
    pub fn insert(&self, partition: Arc<Partition>) {
        let id = partition.topic_id();
        let mut topics = self.topics.write();
        let mut partitions = topics.take(id).map(|topic| topic.partitions).unwrap_or_default();
        let name = Arc::clone(&partition.name.topic);
        partitions.insert(partition.index(), partition);
        topics.put(TopicPartitions { name, id, partitions });
    }

    /// Removes and closes a partition, waking its waiters.
    pub fn remove(&self, topic_id: Uuid, index: i32) -> Option<Arc<Partition>> {
        let removed = {
            let mut topics = self.topics.write();
            let removed = Arc::clone(topics.by_id.get(&topic_id)?.get(index)?);
            let mut topic = topics.take(topic_id)?;
            topic.partitions.remove(&index);
            topics.put(topic);
            removed
        };
        removed.close();
        Some(removed)
    }
}

impl Topics {
    /// Takes a topic out to change it. Copies it only if a reader holds it: a copy per partition would make opening or
    /// deleting a topic quadratic.
    fn take(&mut self, id: Uuid) -> Option<TopicPartitions> {
        self.sorted = Arc::default();
        let topic = self.by_id.remove(&id)?;
        // A recreated topic has the same name as the deleted one, and the name must resolve to the new topic.
        if self.by_name.get(&topic.name).is_some_and(|named| named.id == id) {
            self.by_name.remove(&topic.name);
        }
        Some(Arc::unwrap_or_clone(topic))
    }

    /// Stores a topic, unless it has no partitions.
    fn put(&mut self, topic: TopicPartitions) {
        if !topic.partitions.is_empty() {
            let topic = Arc::new(topic);
            self.by_id.insert(topic.id, Arc::clone(&topic));
            self.by_name.insert(Arc::clone(&topic.name), topic);
        }
    }
}
