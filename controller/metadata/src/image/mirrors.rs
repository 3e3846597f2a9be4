//! Mirrors, and the topics and ACLs that they created.

use std::sync::Arc;

use goatq_protocol::Uuid;

use super::{Acl, ordered::OrderedMap};
use crate::decide::acls::acl_body;
use crate::record::{MetadataRecord, MirrorAclRecord, MirrorProducerIdsRecord, MirrorRecord, MirrorTopicRecord};

/// Keeps the producer ids of mirrored batches apart from every id that this cluster has allocated or will allocate.
/// With a shared id, a partition would take a new batch for a duplicate of a mirrored one.
///
/// ```text
/// 0 ... allocated ............ 2^40 ....... 2^48 ...
///  local  | source, unchanged   |   local    | any other source id, plus 2^48
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdRanges {
    allocated: i64,
}

impl ProducerIdRanges {
    /// The first id that a cluster allocates once it has created a mirror.
    pub const FIRST_LOCAL: i64 = 1 << 40;
    const SHIFT: i64 = 1 << 48;

    /// Creates the ranges of a cluster that had allocated the ids below `allocated` before its first mirror.
    pub fn new(allocated: i64) -> Self {
        Self { allocated }
    }

    /// Returns the id under which a source's producer is stored, or `None` on overflow.
    pub fn stored_id(self, source_id: i64) -> Option<i64> {
        let is_unchanged = source_id < 0 || (self.allocated..Self::FIRST_LOCAL).contains(&source_id);
        if is_unchanged { Some(source_id) } else { source_id.checked_add(Self::SHIFT) }
    }

    /// Undoes another cluster's [`Self::stored_id`]. Returns `None` for an id that can only be that cluster's own.
    pub fn before_copy(id: i64) -> Option<i64> {
        if id >= Self::SHIFT { Some(id - Self::SHIFT) } else { (id < Self::FIRST_LOCAL).then_some(id) }
    }

    /// Returns whether mirrors may have turned one id into the other.
    pub fn may_be_copies(one: i64, other: i64) -> bool {
        one % Self::SHIFT == other % Self::SHIFT
    }

    /// Returns whether a stored id belongs to a source's producer.
    pub fn is_mirrored(self, id: i64) -> bool {
        (self.allocated..Self::FIRST_LOCAL).contains(&id) || id >= Self::SHIFT
    }
}

/// All mirrors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorsImage {
    pub(crate) mirrors: OrderedMap<Uuid, Arc<MirrorRecord>>,
    /// By local topic id. The entry of a promoted topic outlives the topic, so that its mirror does not copy it again.
    pub(crate) topics: OrderedMap<Uuid, Arc<MirrorTopicRecord>>,
    /// The mirror that created each ACL.
    pub(crate) acls: OrderedMap<Acl, Uuid>,
    pub(crate) producer_ids: Option<ProducerIdRanges>,
}

impl MirrorsImage {
    /// Iterates over the mirrors.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<MirrorRecord>> + '_ {
        self.mirrors.values()
    }

    /// Looks up a mirror by name.
    pub fn by_name(&self, name: &str) -> Option<&Arc<MirrorRecord>> {
        self.iter().find(|mirror| mirror.name == name)
    }

    /// Returns the state of a topic that a mirror created.
    pub fn topic(&self, topic_id: Uuid) -> Option<&Arc<MirrorTopicRecord>> {
        self.topics.get(&topic_id)
    }

    /// Returns whether a topic is mirrored and not promoted.
    pub fn is_read_only(&self, topic_id: Uuid) -> bool {
        self.topic(topic_id).is_some_and(|topic| !topic.promoted)
    }

    /// Iterates over the topics that a mirror created, including promoted ones.
    pub fn topics_of(&self, mirror_id: Uuid) -> impl Iterator<Item = &Arc<MirrorTopicRecord>> + '_ {
        self.topics.values().filter(move |topic| topic.mirror_id == mirror_id)
    }

    /// Iterates over the topics of a mirror that are not promoted.
    pub fn read_only_topics_of(&self, mirror_id: Uuid) -> impl Iterator<Item = &Arc<MirrorTopicRecord>> + '_ {
        self.topics_of(mirror_id).filter(|topic| !topic.promoted)
    }

    /// Iterates over the ACLs that a mirror created.
    pub(crate) fn acls_of(&self, mirror_id: Uuid) -> impl Iterator<Item = &Acl> + '_ {
        self.acls.iter().filter(move |(_, owner)| **owner == mirror_id).map(|(acl, _)| acl)
    }

    /// Returns the mirror that may delete an ACL, or `None` if the ACL is absent or the operator's.
    pub fn owner_of(&self, acl: &Acl) -> Option<Uuid> {
        self.acls.get(acl).copied()
    }

    /// Returns the division of producer ids, if the cluster has ever had a mirror.
    pub fn producer_ids(&self) -> Option<ProducerIdRanges> {
        self.producer_ids
    }

    pub(crate) fn remove(&mut self, mirror_id: Uuid) {
        let before = self.clone();
        self.mirrors.remove(&mirror_id);
        for topic in before.topics_of(mirror_id) {
            self.topics.remove(&topic.topic_id);
        }
        for acl in before.acls_of(mirror_id) {
            self.acls.remove(acl);
        }
    }

    /// Returns the records for a snapshot.
    pub(super) fn records(&self) -> impl Iterator<Item = MetadataRecord> + '_ {
        let ids = self.producer_ids.map(|ranges| MirrorProducerIdsRecord { allocated: ranges.allocated }.into());
        let mirrors = self.iter().map(|mirror| MirrorRecord::clone(mirror).into());
        let topics = self.topics.values().map(|topic| MirrorTopicRecord::clone(topic).into());
        let acls =
            self.acls.iter().map(|(acl, id)| MirrorAclRecord { mirror_id: *id, acl: acl_body(acl, false) }.into());
        ids.into_iter().chain(mirrors).chain(topics).chain(acls)
    }
}
