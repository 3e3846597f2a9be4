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

use super::ConsumerGroup;
use super::member::Subscriber;
use crate::coordinator::group::request::ConsumerHeartbeat;
use crate::runtime::re2::Pattern;

/// The members of a group, by id.
pub(super) type Members<'a> = BTreeMap<&'a ByteString, &'a Arc<Subscriber>>;

/// The last result of [`ConsumerGroup::resolve`].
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
pub(super) struct SubscribedTopics {
    /// The topics that each expression matches, before authorization.
    matched: BTreeMap<ByteString, BTreeMap<Uuid, ByteString>>,
    /// By member, the matched topics that it was not allowed to describe at its last heartbeat.
    denied: BTreeMap<ByteString, BTreeSet<Uuid>>,
    by_name: BTreeMap<ByteString, Uuid>,
    /// The topics to assign, with their partition counts.
    pub(super) partitions: BTreeMap<Uuid, i32>,
    /// Of `partitions`; never 0.
    pub(super) hash: i64,
}

impl SubscribedTopics {
    /// Finds the topics that members subscribe to by name.
    pub(super) fn named<'a>(members: impl Iterator<Item = &'a Arc<Subscriber>>, image: &MetadataImage) -> Self {
        let names: BTreeSet<&ByteString> = members.flat_map(|member| &member.topics).collect();
        let by_name = names.into_iter().filter_map(|name| Some((name.clone(), image.topics.id_of(name)?))).collect();
        let mut topics = Self { by_name, ..Self::default() };
        topics.include(&topics.by_name.values().copied().collect(), image);
        topics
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
    fn reflects(&self, request: &ConsumerHeartbeat, member: &Subscriber) -> bool {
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

/// Hashes (topic id, number) pairs with FNV-1a, which is stable across releases.
pub(in crate::coordinator::group) fn hash<'a>(topics: impl Iterator<Item = (&'a Uuid, i32)>) -> i64 {
    let bytes = topics.flat_map(|(id, number)| id.0.into_iter().chain(number.to_be_bytes()));
    let hash = bytes
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
    hash.max(1).cast_signed()
}

impl ConsumerGroup {
    /// Resolves the group's topics for a heartbeat that changes its member from `before` to `after`. Also returns
    /// whether that member's subscription or permissions changed in a way that needs a new assignment.
    pub(super) fn resolve<'a>(
        &self,
        request: &ConsumerHeartbeat,
        (before, after): (&Subscriber, &Subscriber),
        members: impl FnOnce() -> Members<'a>,
        image: &MetadataImage,
    ) -> (Arc<SubscribedTopics>, bool) {
        let cached = self.cached_topics.as_ref();
        let same_image = cached.filter(|cached| cached.at == image.changed_index);
        let same_subscription = before.topics == after.topics && before.pattern == after.pattern;
        if let Some(cached) = same_image.filter(|cached| cached.epoch == self.epoch && same_subscription)
            // The cache may stem from a refused write whose epoch a leaving member has used since.
            && self.assignment_epoch == self.epoch
            && cached.topics.reflects(request, after)
        {
            return (cached.topics.clone(), false);
        }
        let members = members();
        let mut topics = SubscribedTopics::named(members.values().copied(), image);
        for text in members.values().filter_map(|member| member.pattern.as_ref()).chain(&before.pattern) {
            topics.matched.entry(text.clone()).or_insert_with(|| {
                let known = same_image.and_then(|cached| cached.topics.matched.get(text));
                known.cloned().unwrap_or_else(|| matching_topics(text, image))
            });
        }
        let assigned: BTreeSet<&Uuid> = self.targets.values().flat_map(BTreeMap::keys).collect();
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

    /// Returns a test for whether any member subscribes to a topic, so that its offsets are in use. It ignores ACLs:
    /// offsets must not expire while a permission is missing.
    pub(in crate::coordinator::group) fn subscribes(&self) -> impl Fn(&str) -> bool + use<'_> {
        let texts: BTreeSet<&ByteString> = self.members().filter_map(|(_, member)| member.pattern.as_ref()).collect();
        let patterns: Vec<Pattern> = texts.into_iter().filter_map(|text| Pattern::stored(text)).collect();
        move |topic| {
            self.members().any(|(_, member)| member.topics.contains(topic))
                || patterns.iter().any(|pattern| pattern.matches(topic))
        }
    }
}
