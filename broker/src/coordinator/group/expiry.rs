//! Removes expired offsets, offsets of deleted topics, empty groups, and groups deleted on request.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::consumer::ConsumerGroup;
use super::error::GroupError;
use super::member::own;
use super::records::{GroupRecord, StoredOffset};
use super::request::GroupResponse;
use super::shard::GroupShard;
use super::share::ShareGroup;
use super::state::{Group, GroupState};
use super::turn::{GroupTimer, Turn};
use crate::coordinator::runtime::machine::CallId;

/// Groups examined per pass, which bounds how long the shard lock is held.
const GROUPS_PER_PASS: usize = 500;
/// Delay between the passes of one expiry scan.
const PASS_PAUSE: Duration = Duration::from_millis(20);

/// The point from which offset retention is measured.
enum Age {
    /// From when the group became empty.
    SinceEmpty(i64),
    /// From each commit, for topics that the group does not consume.
    SinceCommit,
}

impl Group {
    /// Returns the basis for expiring the group's offsets, or `None` if they cannot currently expire (KIP-211).
    fn age(&self) -> Option<Age> {
        match (&self.protocol_type, self.state) {
            (None, _) => Some(Age::SinceCommit),
            (Some(_), GroupState::Empty) => Some(self.since_ms.map_or(Age::SinceCommit, Age::SinceEmpty)),
            (Some(_), GroupState::Stable) if self.is_consumer_group() && self.topics.is_some() => {
                Some(Age::SinceCommit)
            }
            _ => None,
        }
    }
}

impl Age {
    fn is_over(&self, offset: &StoredOffset, now_ms: i64, retention_ms: i64) -> bool {
        if let Some(expire_ms) = offset.expire_ms {
            return now_ms >= expire_ms;
        }
        let since = match self {
            Self::SinceEmpty(ms) => *ms,
            Self::SinceCommit => offset.commit_ms,
        };
        now_ms.saturating_sub(since) >= retention_ms
    }
}

impl GroupShard {
    /// Handles the expiry timer by continuing the current scan or starting a new one.
    pub(super) fn expire(&mut self, turn: &mut Turn<'_>) {
        let start = self.expiry_cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let behind = (start, Bound::Unbounded);
        let classic = self.groups.range(behind.clone()).map(|(id, _)| id).take(GROUPS_PER_PASS);
        let consumers = self.consumers.range(behind).map(|(id, _)| id).take(GROUPS_PER_PASS);
        let mut ids: Vec<ByteString> = classic.chain(consumers).cloned().collect();
        ids.sort_unstable();
        ids.truncate(GROUPS_PER_PASS);
        for id in &ids {
            if let Some(group) = self.groups.get(id) {
                self.expire_group(turn, group);
            } else {
                self.expire_consumers(turn, id);
            }
        }
        if ids.len() == GROUPS_PER_PASS {
            self.expiry_cursor = ids.last().cloned();
            turn.set_timer(GroupTimer::Expiry, PASS_PAUSE);
        } else {
            turn.set_timer(GroupTimer::Expiry, turn.rules.expiry_interval);
        }
        turn.out.divisible = true;
    }

    fn expire_group(&self, turn: &mut Turn<'_>, group: &Group) {
        let has_offsets = self.offsets.of(&group.id).is_some();
        let kept = match group.age() {
            None if has_offsets => return,
            age => self
                .expire_offsets(turn, &group.id, &age.unwrap_or(Age::SinceCommit), |topic| group.is_subscribed(topic)),
        };
        // Keep the group if a pending member is about to join.
        if !kept && group.state == GroupState::Empty && group.pending_joins.is_empty() {
            turn.write(GroupRecord::no_group(&group.id));
        }
    }

    fn expire_consumers(&self, turn: &mut Turn<'_>, id: &ByteString) {
        let Some(group) = self.consumers.get(id) else { return };
        let kept = self.expire_offsets(turn, id, &Age::SinceCommit, group.subscribes());
        if !kept && group.is_empty() {
            turn.write_all(id, group.end());
        }
    }

    /// Deletes expired offsets that are not in use. Returns whether any offsets remain.
    fn expire_offsets(&self, turn: &mut Turn<'_>, id: &ByteString, age: &Age, is_used: impl Fn(&str) -> bool) -> bool {
        let mut kept = self.offsets.has_open(id);
        let now_ms = turn.now.wall_ms;
        for (topic, partitions) in self.offsets.of(id).into_iter().flatten() {
            let used = is_used(topic);
            for (partition, offset) in partitions {
                let over = age.is_over(&offset.value, now_ms, turn.rules.offsets_retention_ms);
                if over && !used && !self.offsets.is_open(id, topic, *partition) {
                    turn.counts.expirations = turn.counts.expirations.saturating_add(1);
                    turn.write(GroupRecord::no_offset(id, topic, *partition));
                } else {
                    kept = true;
                }
            }
        }
        kept
    }

    /// Handles DeleteGroups, returning one result per group.
    pub(super) fn delete_groups(&self, turn: &mut Turn<'_>, call: CallId, ids: &[ByteString]) {
        let distinct: BTreeSet<&ByteString> = ids.iter().collect();
        for id in distinct.into_iter().filter(|id| self.refuse_delete(id).is_none()) {
            for (topic, partition) in self.offsets.partitions_of(id) {
                turn.counts.deletions = turn.counts.deletions.saturating_add(1);
                turn.write(GroupRecord::no_offset(&own(id), &topic, partition));
            }
            match (self.consumers.get(id), self.shares.get(id)) {
                (Some(group), _) => turn.write_all(&own(id), group.end()),
                (None, Some(group)) => turn.write_shares(&own(id), group.end()),
                (None, None) => turn.write(GroupRecord::no_group(&own(id))),
            }
        }
        turn.out.divisible = true;
        let outcomes = ids.iter().map(|id| self.refuse_delete(id)).collect();
        turn.reply_committed(call, GroupResponse::DeleteGroups(outcomes));
    }

    fn refuse_delete(&self, id: &ByteString) -> Option<GroupError> {
        let consumers = self.consumers.get(id).map(ConsumerGroup::is_empty);
        let shares = self.shares.get(id).map(ShareGroup::is_empty);
        let classic = self.groups.get(id).map(|group| group.state == GroupState::Empty);
        let Some(is_empty) = consumers.or(shares).or(classic) else { return Some(GroupError::GroupNotFound) };
        (!is_empty).then_some(GroupError::NonEmptyGroup)
    }

    /// Deletes the offsets of deleted topics, except those already committed for a recreated topic of the same name.
    pub(super) fn delete_topics(&self, turn: &mut Turn<'_>, call: CallId, deleted: &[(ByteString, Uuid)]) {
        self.delete_shared_topics(turn, &deleted.iter().map(|(_, id)| *id).collect());
        let deleted: BTreeMap<&ByteString, Uuid> = deleted.iter().map(|(topic, id)| (topic, *id)).collect();
        let groups: BTreeSet<&ByteString> = self.offsets.groups().collect();
        for group in groups {
            for (topic, partition) in self.offsets.partitions_of(group) {
                let newer = |id: &Uuid| !self.offsets.may_be_of(group, &topic, partition, *id);
                if deleted.get(&topic).is_some_and(|id| !newer(id)) {
                    turn.write(GroupRecord::no_offset(group, &topic, partition));
                }
            }
        }
        turn.out.divisible = true;
        turn.reply_committed(call, GroupResponse::TopicsDeleted);
    }
}
