//! Resolves the subscriptions of a group's members against the metadata.
//!
//! A regular expression matches only topics that its member may describe. The coordinator checks that with each
//! heartbeat of the member and does not persist the result:
//! 1. A matched topic enters the group only through the heartbeat of a member that may describe it.
//! 2. Other members whose expressions match it count as subscribers until their own heartbeat shows otherwise. So
//!    neither a new topic nor a coordinator failover causes extra rebalances when all members have the same
//!    permissions.
//! 3. A member receives partitions only in response to its own heartbeat, so it never receives a topic that it may not
//!    describe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;
use goatq_runtime::re2::Pattern;

use super::ConsumerGroup;
use crate::footprint::{Footprint, tree};
use crate::group::request::ConsumerHeartbeat;
use crate::group::state::consumer::Subscriber;
use crate::group::state::partitions::hash;
use crate::group::table::Table;
use crate::own::own;

/// A heartbeat's change to its member, and the group before it.
pub(super) struct SubscriptionChange<'a> {
    pub(super) group: &'a ConsumerGroup,
    pub(super) request: &'a ConsumerHeartbeat,
    /// The static member that the sender replaces.
    pub(super) replaces: Option<&'a ByteString>,
    pub(super) before: &'a Subscriber,
    pub(super) after: &'a Subscriber,
}

/// The last result of [`SubscribedTopics::resolve`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CachedTopics {
    /// [`MetadataImage::changed_index`].
    pub(super) at: i64,
    /// Whether a member has left since.
    pub(super) is_stale: bool,
    pub(super) topics: Arc<SubscribedTopics>,
}

impl CachedTopics {
    pub(super) fn remove_member(&mut self, id: &str) {
        self.is_stale = true;
        if self.topics.denied.contains_key(id) {
            Arc::make_mut(&mut self.topics).denied.remove(id);
        }
    }
}

/// The resolved subscriptions of all members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::group) struct SubscribedTopics {
    /// The topics that each expression matches, before authorization.
    matched: Table<Arc<BTreeMap<Uuid, ByteString>>>,
    /// By member, the matched topics that it was not allowed to describe at its last heartbeat.
    denied: Table<Arc<BTreeSet<Uuid>>>,
    by_name: BTreeMap<ByteString, Uuid>,
    /// The topics to assign, with their partition counts.
    pub(in crate::group) partitions: BTreeMap<Uuid, i32>,
    /// Of `partitions`; never 0.
    pub(in crate::group) hash: i64,
}

impl Footprint for SubscribedTopics {
    fn footprint(&self) -> usize {
        let resolved = tree::<(ByteString, Uuid)>(self.by_name.len()) + tree::<(Uuid, i32)>(self.partitions.len());
        resolved + self.matched.footprint() + self.denied.footprint()
    }
}

impl SubscribedTopics {
    /// Finds the topics with these names.
    pub(in crate::group) fn named<'a>(names: impl Iterator<Item = &'a ByteString>, image: &MetadataImage) -> Self {
        let found: Vec<_> = names.filter_map(|name| image.topics.by_name(name)).collect();
        let by_name = found.iter().map(|topic| (topic.name.clone(), topic.id)).collect();
        let partitions = found.iter().map(|topic| (topic.id, topic.partition_count())).collect();
        let mut topics = Self { by_name, partitions, ..Self::default() };
        topics.include(&BTreeSet::new(), image);
        topics
    }

    /// Resolves the group's topics after a change, and returns whether the change needs a new assignment. The cost
    /// follows the group's distinct topics, not its members.
    pub(super) fn resolve(change: &SubscriptionChange<'_>, image: &MetadataImage) -> (Arc<Self>, bool) {
        let SubscriptionChange { group, request, before, after, .. } = *change;
        let cached = group.cached_topics.as_ref();
        let same_image = cached.filter(|cached| cached.at == image.changed_index);
        let mut topics = Self::named(group.names.with_change(&before.topics, &after.topics), image);
        for text in group.patterns.keys().chain(after.pattern.iter().filter(|text| group.patterns.count(text) == 0)) {
            let known = same_image.and_then(|cached| cached.topics.matched.get(text)).cloned();
            topics.matched.insert(text.clone(), known.unwrap_or_else(|| Arc::new(matching_topics(text, image))));
        }
        let mut included = BTreeSet::new();
        let mut denied = BTreeSet::new();
        for (topic, name) in topics.matches(after) {
            let set = if request.describable.allows(name) { &mut included } else { &mut denied };
            set.insert(*topic);
        }
        let id = &request.member;
        topics.denied = cached.map(|cached| cached.topics.denied.clone()).unwrap_or_default();
        topics.denied.set(own(id), (!denied.is_empty()).then(|| Arc::new(denied)));
        topics.keep_matches_of_others(change, &mut included);
        topics.include(&included, image);
        let was_denied = |topic: &Uuid| cached.is_some_and(|cached| cached.topics.is_denied(id, topic));
        let subscription_changed =
            before.topics != after.topics || topics.for_member(id, before) != topics.for_member(id, after);
        let permissions_changed = topics.partitions.keys().any(|one| was_denied(one) != topics.is_denied(id, one));
        (Arc::new(topics), subscription_changed || permissions_changed)
    }

    /// Adds the topics that are already in the group, and that another member matches and is not known to be denied.
    fn keep_matches_of_others(&self, change: &SubscriptionChange<'_>, included: &mut BTreeSet<Uuid>) {
        let group = change.group;
        let known: BTreeSet<&Uuid> = match &group.cached_topics {
            _ if group.patterns.is_empty() => return,
            Some(cached) => cached.topics.partitions.keys().collect(),
            None => group.targets.values().flat_map(BTreeMap::keys).collect(),
        };
        let others = || group.members().filter(|(id, _)| **id != change.request.member && Some(*id) != change.replaces);
        for (text, matched) in self.matched.iter() {
            let uses = |member: &Subscriber| member.pattern.as_ref() == Some(text);
            let users = group.patterns.count(text) - usize::from(uses(change.before));
            let is_allowed =
                |topic| users > self.denied.len() || others().any(|(id, it)| uses(it) && !self.is_denied(id, topic));
            for topic in matched.keys().filter(|topic| users > 0 && known.contains(topic)) {
                if !included.contains(topic) && is_allowed(topic) {
                    included.insert(*topic);
                }
            }
        }
    }

    fn include(&mut self, ids: &BTreeSet<Uuid>, image: &MetadataImage) {
        let found = ids.iter().filter_map(|id| image.topics.by_id(id));
        self.partitions.extend(found.map(|topic| (topic.id, topic.partition_count())));
        self.hash = hash(self.partitions.iter().map(|(id, count)| (id, *count)));
    }

    /// The topics that a member subscribes to through its expression alone, before authorization.
    fn matches<'a>(&'a self, member: &'a Subscriber) -> impl Iterator<Item = (&'a Uuid, &'a ByteString)> {
        let matched = member.pattern.iter().filter_map(|pattern| self.matched.get(pattern)).flat_map(|it| it.iter());
        matched.filter(|(_, name)| !member.topics.contains(*name))
    }

    /// Whether a member's expression matches a topic that the member may not describe.
    pub(super) fn is_denied(&self, id: &str, topic: &Uuid) -> bool {
        self.denied.get(id).is_some_and(|denied| denied.contains(topic))
    }

    /// Whether this result already reflects the permissions of the member that sent `request`.
    pub(super) fn reflects(&self, request: &ConsumerHeartbeat, member: &Subscriber) -> bool {
        self.matches(member).all(|(topic, name)| {
            let is_denied = self.is_denied(&request.member, topic);
            if request.describable.allows(name) { !is_denied && self.partitions.contains_key(topic) } else { is_denied }
        })
    }

    /// The topics that the assignor may give to a member.
    pub(super) fn for_member(&self, id: &str, member: &Subscriber) -> BTreeSet<Uuid> {
        let named = member.topics.iter().filter_map(|name| self.by_name.get(name));
        let matched = self.matches(member).map(|(topic, _)| topic);
        let allowed = matched.filter(|topic| self.partitions.contains_key(*topic) && !self.is_denied(id, topic));
        named.chain(allowed).copied().collect()
    }
}

fn matching_topics(expression: &str, image: &MetadataImage) -> BTreeMap<Uuid, ByteString> {
    let Some(pattern) = Pattern::stored(expression) else { return BTreeMap::new() };
    let matching = image.topics.iter().filter(|topic| pattern.matches(&topic.name));
    matching.map(|topic| (topic.id, topic.name.clone())).collect()
}
