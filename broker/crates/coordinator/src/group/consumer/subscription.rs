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
use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;
use goatq_runtime::re2::Pattern;

use crate::group::request::ConsumerHeartbeat;
use crate::group::state::consumer::Subscriber;
use crate::group::state::partitions::hash;

/// The members of a group, by id.
pub(super) type Members<'a> = BTreeMap<&'a ByteString, &'a Arc<Subscriber>>;

/// The last result of [`SubscribedTopics::resolve`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CachedTopics {
    /// [`MetadataImage::changed_index`].
    pub(super) at: i64,
    /// The group epoch at that time.
    pub(super) epoch: i32,
    pub(super) topics: Arc<SubscribedTopics>,
}

/// The resolved subscriptions of all members.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct SubscribedTopics {
    /// The topics that each expression matches, before authorization.
    matched: BTreeMap<ByteString, BTreeMap<Uuid, ByteString>>,
    /// By member, the matched topics that it was not allowed to describe at its last heartbeat.
    denied: BTreeMap<ByteString, BTreeSet<Uuid>>,
    by_name: BTreeMap<ByteString, Uuid>,
    /// The topics to assign, with their partition counts.
    pub(in crate::group) partitions: BTreeMap<Uuid, i32>,
    /// Of `partitions`; never 0.
    pub(in crate::group) hash: i64,
}

impl SubscribedTopics {
    /// Finds the topics that members subscribe to by name.
    pub(in crate::group) fn named<'a>(
        members: impl Iterator<Item = &'a Arc<Subscriber>>,
        image: &MetadataImage,
    ) -> Self {
        let names: BTreeSet<&ByteString> = members.flat_map(|member| &member.topics).collect();
        let by_name = names.into_iter().filter_map(|name| Some((name.clone(), image.topics.id_of(name)?))).collect();
        let mut topics = Self { by_name, ..Self::default() };
        topics.include(&topics.by_name.values().copied().collect(), image);
        topics
    }

    /// Resolves the topics of `members` for a heartbeat that changes its member from `before` to `after`. `assigned`
    /// holds the topics of the target assignment. Also returns whether the change needs a new assignment.
    pub(super) fn resolve(
        request: &ConsumerHeartbeat,
        (before, after): (&Subscriber, &Subscriber),
        members: Members<'_>,
        assigned: &BTreeSet<&Uuid>,
        cached: Option<&CachedTopics>,
        image: &MetadataImage,
    ) -> (Arc<Self>, bool) {
        let same_image = cached.filter(|cached| cached.at == image.changed_index);
        let mut topics = Self::named(members.values().copied(), image);
        for text in members.values().filter_map(|member| member.pattern.as_ref()).chain(&before.pattern) {
            topics.matched.entry(text.clone()).or_insert_with(|| {
                let known = same_image.and_then(|cached| cached.topics.matched.get(text));
                known.cloned().unwrap_or_else(|| matching_topics(text, image))
            });
        }
        let was_denied = |id: &str, topic: &Uuid| cached.is_some_and(|cached| cached.topics.is_denied(id, topic));
        let mut included = BTreeSet::new();
        for (id, member) in members {
            let is_sender = *id == request.member;
            let mut denied = BTreeSet::new();
            for (topic, name) in topics.matches(member) {
                let is_denied = if is_sender { !request.describable.allows(name) } else { was_denied(id, topic) };
                if is_denied {
                    denied.insert(*topic);
                } else if is_sender || assigned.contains(topic) {
                    included.insert(*topic);
                }
            }
            topics.denied.insert(id.clone(), denied);
        }
        topics.include(&included, image);
        let id = &request.member;
        let subscription_changed =
            before.topics != after.topics || topics.for_member(id, before) != topics.for_member(id, after);
        let permissions_changed = topics.partitions.keys().any(|one| was_denied(id, one) != topics.is_denied(id, one));
        (Arc::new(topics), subscription_changed || permissions_changed)
    }

    fn include(&mut self, ids: &BTreeSet<Uuid>, image: &MetadataImage) {
        let found = ids.iter().filter_map(|id| image.topics.by_id(id));
        self.partitions.extend(found.map(|topic| (topic.id, topic.partition_count())));
        self.hash = hash(self.partitions.iter().map(|(id, count)| (id, *count)));
    }

    /// The topics that a member subscribes to through its expression alone, before authorization.
    fn matches<'a>(&'a self, member: &'a Subscriber) -> impl Iterator<Item = (&'a Uuid, &'a ByteString)> {
        let matched = member.pattern.iter().filter_map(|pattern| self.matched.get(pattern)).flatten();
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
