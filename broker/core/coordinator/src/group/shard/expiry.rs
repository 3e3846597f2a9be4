//! Removes expired offsets, offsets of deleted topics, empty groups, and groups deleted on request.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::GroupShard;
use crate::group::classic::Group;
use crate::group::consumer::ConsumerGroup;
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::records::{GroupRecord, StoredOffset};
use crate::group::request::GroupResponse;
use crate::group::share::ShareGroup;
use crate::group::state::classic::GroupState;
use crate::group::streams::StreamsGroup;
use crate::own::own;
use crate::runtime::machine::CallId;

/// Groups examined per pass, which bounds how long the shard lock is held.
const GROUPS_PER_PASS: usize = 500;
/// A pass also ends once it has examined offsets that take this much memory: about 10,000 of them.
const OFFSET_BYTES_PER_PASS: usize = 2 << 20;
/// Delay between the passes of one expiry scan.
const PASS_PAUSE: Duration = Duration::from_millis(20);

/// Retention counts from the commit, or from when the group became empty if that is later.
fn is_expired(offset: &StoredOffset, emptied_ms: Option<i64>, now_ms: i64, retention_ms: i64) -> bool {
    let since_ms = offset.commit_ms.max(emptied_ms.unwrap_or(i64::MIN));
    now_ms >= offset.expire_ms.unwrap_or(since_ms.saturating_add(retention_ms))
}

impl GroupShard {
    /// Handles the expiry timer by continuing the current scan or starting a new one.
    pub(super) fn expire(&mut self, cx: &mut EventContext<'_>) {
        let start = self.expiry_cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let remaining = (start, Bound::Unbounded);
        let classic = self.groups.range(remaining.clone()).map(|(id, _)| id).take(GROUPS_PER_PASS);
        let streams = self.streams.range(remaining.clone()).map(|(id, _)| id).take(GROUPS_PER_PASS);
        let consumers = self.consumers.range(remaining).map(|(id, _)| id).take(GROUPS_PER_PASS);
        let mut ids: Vec<ByteString> = classic.chain(consumers).chain(streams).cloned().collect();
        ids.sort_unstable();
        let mut examined = 0;
        for (count, id) in (1..).zip(&ids) {
            if let Some(group) = self.groups.get(id) {
                self.expire_group(cx, group);
            } else if let Some(group) = self.streams.get(id) {
                self.expire_streams(cx, id, group);
            } else {
                self.expire_consumers(cx, id);
            }
            examined += self.offsets.bytes(id);
            if count == GROUPS_PER_PASS || examined >= OFFSET_BYTES_PER_PASS {
                self.expiry_cursor = Some(id.clone());
                break;
            }
        }
        let pause = if self.expiry_cursor.is_some() { PASS_PAUSE } else { cx.rules.expiry_interval };
        cx.set_timer(GroupTimer::Expiry, pause);
        cx.effects.divisible = true;
    }

    fn expire_group(&self, cx: &mut EventContext<'_>, group: &Group) {
        let is_empty = group.state == GroupState::Empty;
        let knows_topics = group.state == GroupState::Stable && group.is_consumer_group() && group.topics.is_some();
        // Members with unknown subscriptions may use any offset (KIP-211).
        if !is_empty && !knows_topics {
            return;
        }
        let emptied_ms = if is_empty { group.since_ms } else { None };
        let kept = self.expire_offsets(cx, &group.id, emptied_ms, |topic| group.is_subscribed(topic));
        // Keep the group if a pending member is about to join.
        if !kept && is_empty && group.pending_joins.is_empty() {
            cx.write(GroupRecord::group_tombstone(&group.id));
        }
    }

    fn expire_consumers(&self, cx: &mut EventContext<'_>, id: &ByteString) {
        let Some(group) = self.consumers.get(id) else { return };
        let topics = self.offsets.for_group(id).into_iter().flat_map(BTreeMap::keys);
        let emptied_ms = group.is_empty().then_some(group.epoch_ms);
        let kept = self.expire_offsets(cx, id, emptied_ms, group.subscribes(topics));
        if !kept && group.is_empty() {
            cx.write_consumer_changes(id, group.tombstones());
        }
    }

    fn expire_streams(&self, cx: &mut EventContext<'_>, id: &ByteString, group: &StreamsGroup) {
        let emptied_ms = group.is_empty().then_some(group.epoch_ms);
        let kept = self.expire_offsets(cx, id, emptied_ms, |topic| group.is_subscribed(topic));
        if !kept && group.is_empty() {
            cx.write_streams_changes(id, group.tombstones());
        }
    }

    /// Deletes expired offsets that are not in use. Returns whether any offsets remain.
    fn expire_offsets(
        &self,
        cx: &mut EventContext<'_>,
        id: &ByteString,
        emptied_ms: Option<i64>,
        is_used: impl Fn(&str) -> bool,
    ) -> bool {
        let mut kept = self.offsets.has_pending(id);
        let retention_ms = cx.rules.offsets_retention_ms;
        for (topic, partitions) in self.offsets.for_group(id).into_iter().flatten() {
            let used = is_used(topic);
            for (partition, offset) in partitions {
                let expired =
                    cx.now.expiry_ms().is_some_and(|ms| is_expired(&offset.value, emptied_ms, ms, retention_ms))
                        && !self.is_recoverable(topic, &offset.value);
                if expired && !used && !self.offsets.is_pending(id, topic, *partition) {
                    cx.counts.expirations = cx.counts.expirations.saturating_add(1);
                    cx.write(GroupRecord::offset_tombstone(id, topic, *partition));
                } else {
                    kept = true;
                }
            }
        }
        kept
    }

    /// Handles DeleteGroups, returning one result per group.
    pub(super) fn delete_groups(&self, cx: &mut EventContext<'_>, call: CallId, ids: &[ByteString]) {
        let distinct: BTreeSet<&ByteString> = ids.iter().collect();
        for id in distinct.into_iter().filter(|id| self.deletion_error(id).is_none()).map(own) {
            for (topic, partition) in self.offsets.partitions_of(&id, |_| true) {
                cx.counts.deletions = cx.counts.deletions.saturating_add(1);
                cx.write(GroupRecord::offset_tombstone(&id, &topic, partition));
            }
            self.write_group_tombstones(cx, &id);
        }
        cx.effects.divisible = true;
        let outcomes = ids.iter().map(|id| self.deletion_error(id)).collect();
        cx.reply_committed(call, GroupResponse::DeleteGroups(outcomes));
    }

    pub(super) fn write_group_tombstones(&self, cx: &mut EventContext<'_>, id: &ByteString) {
        match (self.consumers.get(id), self.shares.get(id), self.streams.get(id)) {
            (Some(group), ..) => cx.write_consumer_changes(&own(id), group.tombstones()),
            (_, Some(group), _) => cx.write_share_changes(&own(id), group.tombstones()),
            (.., Some(group)) => cx.write_streams_changes(&own(id), group.tombstones()),
            (None, None, None) => cx.write(GroupRecord::group_tombstone(&own(id))),
        }
    }

    fn deletion_error(&self, id: &ByteString) -> Option<GroupError> {
        let consumers = self.consumers.get(id).map(ConsumerGroup::is_empty);
        let shares = self.shares.get(id).map(ShareGroup::is_empty);
        let streams = self.streams.get(id).map(StreamsGroup::is_empty);
        let classic = self.groups.get(id).map(|group| group.state == GroupState::Empty);
        let Some(is_empty) = consumers.or(shares).or(streams).or(classic) else {
            return Some(GroupError::GroupNotFound);
        };
        (!is_empty).then_some(GroupError::NonEmptyGroup)
    }

    /// Deletes the offsets of deleted topics, except those already committed for a recreated topic of the same name.
    pub(super) fn delete_topics(&self, cx: &mut EventContext<'_>, call: CallId, deleted: &[(ByteString, Uuid)]) {
        let topic_ids: BTreeSet<Uuid> = deleted.iter().map(|(_, id)| *id).collect();
        self.shares.iter().for_each(|(id, group)| group.delete_topics(cx, id, &topic_ids));
        let deleted: BTreeMap<&ByteString, Uuid> = deleted.iter().map(|(topic, id)| (topic, *id)).collect();
        let groups: BTreeSet<&ByteString> = self.offsets.groups().collect();
        for group in groups {
            for (topic, partition) in self.offsets.partitions_of(group, |topic| deleted.contains_key(topic)) {
                let newer = |id: &Uuid| !self.offsets.may_belong_to(group, &topic, partition, *id);
                if deleted.get(&topic).is_some_and(|id| !newer(id)) {
                    cx.write(GroupRecord::offset_tombstone(group, &topic, partition));
                }
            }
        }
        cx.effects.divisible = true;
        cx.reply_committed(call, GroupResponse::TopicsDeleted);
    }
}
