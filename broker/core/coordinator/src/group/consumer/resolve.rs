//! The topics that a consumer group subscribes to, cached between heartbeats.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_runtime::re2::Pattern;

use super::ConsumerGroup;
use super::subscription::{SubscribedTopics, SubscriptionChange};

impl ConsumerGroup {
    /// Resolves the group's topics for a heartbeat. Also returns whether its member's subscription or permissions
    /// changed in a way that needs a new assignment.
    pub(super) fn resolve(
        &self,
        change: &SubscriptionChange<'_>,
        image: &MetadataImage,
    ) -> (Arc<SubscribedTopics>, bool) {
        let SubscriptionChange { request, before, after, .. } = *change;
        if let Some(cached) = self.cached_topics.as_ref().filter(|it| it.at == image.changed_index && !it.is_stale)
            && (std::ptr::eq(before, after) || (before.topics == after.topics && before.pattern == after.pattern))
            && cached.topics.reflects(request, after)
        {
            return (cached.topics.clone(), false);
        }
        SubscribedTopics::resolve(change, image)
    }

    /// Returns a test for whether any member subscribes to one of `topics`, so that its offsets are in use. It ignores
    /// ACLs: offsets must not expire while a permission is missing.
    pub(in crate::group) fn subscribes<'a>(
        &self,
        topics: impl Iterator<Item = &'a ByteString>,
    ) -> impl Fn(&str) -> bool {
        // One expression is compiled at a time, because each may take a megabyte.
        let mut unused: BTreeSet<&str> =
            topics.map(|name| &**name).filter(|name| self.names.count(name) == 0).collect();
        for text in self.patterns.keys() {
            if !unused.is_empty()
                && let Some(pattern) = Pattern::stored(text)
            {
                unused.retain(|topic| !pattern.matches(topic));
            }
        }
        move |topic| !unused.contains(topic)
    }
}
