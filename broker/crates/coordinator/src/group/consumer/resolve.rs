//! The topics that a consumer group subscribes to, cached between heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;
use goatq_runtime::re2::Pattern;

use super::ConsumerGroup;
use super::subscription::{Members, SubscribedTopics};
use crate::group::request::ConsumerHeartbeat;
use crate::group::state::consumer::Subscriber;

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
        let assigned = self.targets.values().flat_map(BTreeMap::keys).collect();
        SubscribedTopics::resolve(request, (before, after), members(), &assigned, cached, image)
    }

    /// Returns a test for whether any member subscribes to a topic, so that its offsets are in use. It ignores ACLs:
    /// offsets must not expire while a permission is missing.
    pub(in crate::group) fn subscribes(&self) -> impl Fn(&str) -> bool + use<'_> {
        let texts: BTreeSet<&ByteString> = self.members().filter_map(|(_, member)| member.pattern.as_ref()).collect();
        let patterns: Vec<Pattern> = texts.into_iter().filter_map(|text| Pattern::stored(text)).collect();
        move |topic| {
            self.members().any(|(_, member)| member.topics.contains(topic))
                || patterns.iter().any(|pattern| pattern.matches(topic))
        }
    }
}
