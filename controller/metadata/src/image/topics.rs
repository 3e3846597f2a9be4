//! Topics and their partitions in the image.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::{DeletionsImage, MirrorsImage, RemoteLogsImage, Removal, RemovalHistory, ordered::OrderedMap};
use crate::topic_name;

/// The leader of a partition that has none.
pub const NO_LEADER: i32 = -1;

/// The directory id of a replica whose log directory failed or is unknown to its broker (KIP-858).
pub const LOST_DIRECTORY: Uuid = Uuid::from_u128(1);

/// A partition's replicas, leader and ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionImage {
    /// Id of the leading broker, [`NO_LEADER`] when no replica can lead.
    pub leader: i32,
    /// Incremented on every leader change and when the leader restarts.
    pub leader_epoch: i32,
    /// Incremented on every change to the partition.
    pub partition_epoch: i32,
    /// All replicas in order of preference; never empty.
    pub replicas: Vec<i32>,
    /// Replicas in sync with the leader.
    pub isr: Vec<i32>,
    /// Replicas outside the ISR that still have everything below the high watermark (KIP-966).
    pub elr: Vec<i32>,
    /// The last ISR member before the ISR became empty, at most one (KIP-966).
    pub last_known_elr: Vec<i32>,
    /// The latest leader epoch that began with an unclean election, or -1. Records acknowledged before it may be lost.
    pub unclean_epoch: i32,
    /// The log directory of each replica, in the order of `replicas`.
    pub directories: Vec<Uuid>,
    /// Replicas that a reassignment is adding.
    pub adding_replicas: Vec<i32>,
    /// Replicas that a reassignment is removing.
    pub removing_replicas: Vec<i32>,
}

impl PartitionImage {
    /// Whether the partition has a leader.
    pub fn has_leader(&self) -> bool {
        self.leader != NO_LEADER
    }

    /// Returns a replica's log directory, which is the zero id until its broker assigns one.
    pub fn directory(&self, replica: i32) -> Option<Uuid> {
        let at = self.replicas.iter().position(|other| *other == replica)?;
        self.directories.get(at).copied()
    }

    /// Whether a replica's log directory failed. Such a replica cannot lead or join the ISR, even if its broker is
    /// alive.
    pub fn is_lost(&self, replica: i32) -> bool {
        self.directory(replica) == Some(LOST_DIRECTORY)
    }

    /// Returns the preferred leader, which is the first replica.
    pub fn preferred_leader(&self) -> i32 {
        self.replicas.first().copied().unwrap_or(NO_LEADER)
    }

    /// Whether replicas are being added or removed (KIP-455).
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// Returns the reassignment target in preference order: all replicas except those being removed.
    pub fn target_replicas(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|replica| !self.removing_replicas.contains(replica)).collect()
    }

    /// Returns the replicas from before the reassignment, in unspecified order: all except those being added.
    pub fn assigned_replicas(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|replica| !self.adding_replicas.contains(replica)).collect()
    }

    /// Returns the number of [assigned replicas](Self::assigned_replicas).
    pub fn factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding_replicas.len())
    }

    /// Returns the ISR size that commits need: `min_insync`, or the replication factor if that is lower. Replicas that
    /// are being added do not count, so a reassignment stops no writes.
    pub fn needed_in_sync(&self, min_insync: usize) -> usize {
        min_insync.min(self.factor())
    }
}

/// One topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    /// The topic id. Never zero, and never reused after deletion.
    pub id: Uuid,
    /// The topic name; see [`crate::topic_name`] for the naming rules.
    pub name: ByteString,
    /// Partition `i` is at position `i`.
    pub partitions: Vec<Arc<PartitionImage>>,
}

impl TopicImage {
    /// Whether the topic is deleted but recoverable.
    pub fn is_deleted(&self) -> bool {
        topic_name::is_hidden(&self.name)
    }

    /// Looks up a partition by index.
    pub fn partition(&self, partition: i32) -> Option<&PartitionImage> {
        self.partitions.get(usize::try_from(partition).ok()?).map(|found| &**found)
    }

    /// Returns the partition count as the protocol's `i32`.
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).unwrap_or(i32::MAX)
    }

    fn reassigning(&self) -> usize {
        self.partitions.iter().filter(|partition| partition.is_reassigning()).count()
    }
}

/// All topics, by id and by name. Only [`Self::all`] and the `any_` lookups include recoverable topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicsImage {
    by_id: OrderedMap<Uuid, Arc<TopicImage>>,
    by_name: OrderedMap<ByteString, Uuid>,
    /// Names containing a dot or underscore, keyed by their normalized metric form. See [`crate::topic_name::fold`].
    by_folded: OrderedMap<ByteString, ByteString>,
    partitions: usize,
    hidden_topics: usize,
    /// The partitions that are being reassigned, including those of recoverable topics.
    pub(crate) reassigning: usize,
    pub(crate) deletions: DeletionsImage,
    removals: RemovalHistory,
    pub(crate) mirrors: MirrorsImage,
    pub(crate) remote_logs: RemoteLogsImage,
}

impl TopicsImage {
    /// Looks up a topic by id.
    pub fn by_id(&self, id: &Uuid) -> Option<&Arc<TopicImage>> {
        self.any_by_id(id).filter(|topic| !topic.is_deleted())
    }

    /// Looks up a topic by id, even if it is deleted but recoverable.
    pub fn any_by_id(&self, id: &Uuid) -> Option<&Arc<TopicImage>> {
        self.by_id.get(id)
    }

    /// Looks up a topic by name.
    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id(self.by_name.get(name)?)
    }

    /// Looks up a topic by its name or hidden name.
    pub fn any_by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id.get(self.by_name.get(name)?)
    }

    /// Returns the id of the named topic.
    pub fn id_of(&self, name: &str) -> Option<Uuid> {
        self.by_name.get(name).copied().filter(|_| !topic_name::is_hidden(name))
    }

    /// Iterates over all topics in name order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> + '_ {
        self.all().filter(|topic| !topic.is_deleted())
    }

    /// Iterates over all topics that have replicas, including recoverable ones.
    pub fn all(&self) -> impl Iterator<Item = &Arc<TopicImage>> + '_ {
        self.by_name.values().filter_map(|id| self.by_id.get(id))
    }

    /// Iterates over the topics in name order, starting at `name`.
    pub fn iter_from(&self, name: &str) -> impl Iterator<Item = &Arc<TopicImage>> + '_ {
        self.by_name.range_from(name).filter_map(|(_, id)| self.by_id(id))
    }

    /// Number of topics.
    pub fn len(&self) -> usize {
        self.by_id.len() - self.hidden_topics
    }

    /// Whether there are no topics.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of partitions of all topics.
    pub fn partition_count(&self) -> usize {
        self.partitions
    }

    /// Whether any partition is being reassigned.
    pub fn has_reassignments(&self) -> bool {
        self.reassigning > 0
    }

    /// The topics that are recoverable or have been undeleted.
    pub fn deletions(&self) -> &DeletionsImage {
        &self.deletions
    }

    /// Recent topic deletions and replica removals.
    pub fn removals(&self) -> &RemovalHistory {
        &self.removals
    }

    /// The mirrors that copy topics from other clusters.
    pub fn mirrors(&self) -> &MirrorsImage {
        &self.mirrors
    }

    /// The manifests of tiered partitions.
    pub fn remote_logs(&self) -> &RemoteLogsImage {
        &self.remote_logs
    }

    pub(crate) fn add_removal(&mut self, removal: Removal) {
        self.removals.add(removal);
    }

    pub(crate) fn ids(&self) -> &OrderedMap<Uuid, Arc<TopicImage>> {
        &self.by_id
    }

    /// Returns another topic whose name collides with `name` in metrics.
    pub(crate) fn colliding(&self, name: &str) -> Option<&ByteString> {
        self.by_folded.get(&*topic_name::fold(name)?).filter(|other| &***other != name)
    }

    /// Adds a topic. Its id and name must be unused.
    pub fn add(&mut self, topic: TopicImage) {
        match topic.is_deleted() {
            true => self.hidden_topics += 1,
            false => self.partitions += topic.partitions.len(),
        }
        self.reassigning += topic.reassigning();
        self.by_name.insert(topic.name.clone(), topic.id);
        if let Some(folded) = topic_name::fold(&topic.name) {
            self.by_folded.insert(folded, topic.name.clone());
        }
        self.by_id.insert(topic.id, Arc::new(topic));
    }

    /// Removes a topic.
    pub(crate) fn remove(&mut self, id: &Uuid) -> Option<Arc<TopicImage>> {
        let topic = self.by_id.remove(id)?;
        self.by_name.remove(&*topic.name);
        if let Some(folded) = topic_name::fold(&topic.name) {
            self.by_folded.remove(&*folded);
        }
        match topic.is_deleted() {
            true => self.hidden_topics -= 1,
            false => self.partitions -= topic.partitions.len(),
        }
        self.reassigning -= topic.reassigning();
        self.deletions.remove(*id);
        if self.mirrors.is_read_only(*id) {
            self.mirrors.topics.remove(id);
        }
        Some(topic)
    }

    /// Appends a partition to a topic.
    pub(crate) fn push_partition(&mut self, id: &Uuid, partition: PartitionImage) {
        if let Some(topic) = self.by_id.get_mut(id) {
            self.reassigning += usize::from(partition.is_reassigning());
            Arc::make_mut(topic).partitions.push(Arc::new(partition));
            self.partitions += usize::from(!topic.is_deleted());
        }
    }

    /// Returns a mutable reference to a partition.
    pub(crate) fn partition_mut(&mut self, id: &Uuid, partition: usize) -> Option<&mut PartitionImage> {
        let topic = Arc::make_mut(self.by_id.get_mut(id)?);
        topic.partitions.get_mut(partition).map(Arc::make_mut)
    }
}
