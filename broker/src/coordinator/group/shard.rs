//! The state machine for one `__consumer_offsets` partition: its groups, their offsets and request dispatch.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_controller::image::MetadataImage;

use super::consumer::{Change, ConsumerGroup};
use super::error::GroupError;
use super::offsets::OffsetStore;
use super::records::{GroupRecord, StoredGroup};
use super::request::{GroupRequest, GroupResponse, HeartbeatRequest, JoinRequest, LeavingMember, SyncRequest};
use super::share::{self, ShareGroup};
use super::state::Group;
use super::turn::{GroupRules, GroupTimer, Turn, Written};
use super::unsettled::Unsettled;
use crate::coordinator::runtime::log::WriteError;
use crate::coordinator::runtime::machine::{CallId, Effects, EncodedRecord, Now, Position, RecordError, StateMachine};
use crate::metrics::coordinator::GroupMetrics;

/// The state determined solely by the log: classic groups, consumer groups, share groups and offsets.
pub(super) type Durable = (
    BTreeMap<ByteString, Option<Arc<StoredGroup>>>,
    BTreeMap<ByteString, ConsumerGroup>,
    BTreeMap<ByteString, ShareGroup>,
    OffsetStore,
);

/// The groups of one partition. The offsets, the set of groups and each group's `stored` record are durable. Other
/// classic group state is volatile and is rebuilt from `stored` on load.
pub(crate) struct GroupShard {
    pub(super) rules: Arc<GroupRules>,
    metrics: Arc<GroupMetrics>,
    /// Classic groups. A group id appears in only one of this map, [`Self::consumers`] and [`Self::shares`].
    pub(super) groups: BTreeMap<ByteString, Group>,
    pub(super) consumers: BTreeMap<ByteString, ConsumerGroup>,
    pub(super) shares: BTreeMap<ByteString, ShareGroup>,
    pub(super) offsets: OffsetStore,
    pub(super) unsettled: Unsettled,
    /// The newest metadata image attached to any request so far.
    pub(super) metadata: Arc<MetadataImage>,
    /// The last group examined by the current expiry scan.
    pub(super) expiry_cursor: Option<ByteString>,
}

impl GroupShard {
    /// Creates an empty shard.
    pub(crate) fn new(rules: Arc<GroupRules>, metrics: Arc<GroupMetrics>) -> Self {
        Self {
            rules,
            metrics,
            groups: BTreeMap::new(),
            consumers: BTreeMap::new(),
            shares: BTreeMap::new(),
            offsets: OffsetStore::default(),
            unsettled: Unsettled::default(),
            metadata: Arc::default(),
            expiry_cursor: None,
        }
    }

    /// Returns whether the shard has reached its limit on groups of all types.
    pub(super) fn is_full(&self) -> bool {
        self.groups.len() + self.consumers.len() + self.shares.len() >= self.rules.max_groups
    }

    /// Runs an event handler and collects its effects.
    fn turn(&mut self, now: Now, rule: impl FnOnce(&mut Self, &mut Turn<'_>)) -> Effects<Self> {
        let rules = self.rules.clone();
        let mut turn = Turn::new(&rules, now);
        rule(self, &mut turn);
        self.metrics.rebalances.add(turn.counts.rebalances);
        self.metrics.offset_commits.add(turn.counts.commits);
        self.metrics.offset_expirations.add(turn.counts.expirations);
        self.metrics.offset_deletions.add(turn.counts.deletions);
        turn.out
    }

    /// Adopts `image` if it is newer than the current one. Requests can arrive out of order.
    pub(super) fn learn(&mut self, image: &Arc<MetadataImage>) {
        if image.changed_index > self.metadata.changed_index {
            self.metadata = image.clone();
        }
    }

    fn join(&mut self, turn: &mut Turn<'_>, call: CallId, request: &JoinRequest) {
        self.learn(&request.image);
        self.downgrade(turn, call, &request.group, true);
        if let Some(group) = self.groups.get_mut(&request.group) {
            group.join(turn, call, request);
            return;
        }
        if self.consumers.get(&request.group).is_some_and(|consumers| !consumers.is_empty()) {
            self.join_consumers(turn, call, request);
            return;
        }
        // The member id was issued by a group that no longer exists.
        if !request.member.is_empty() {
            turn.refuse_join(call, GroupError::UnknownMember, &request.member);
            return;
        }
        if self.is_full() {
            turn.refuse_join(call, GroupError::GroupFull, &ByteString::new());
            return;
        }
        if self.shares.contains_key(&request.group) {
            turn.refuse_join(call, GroupError::InconsistentProtocol, &ByteString::new());
            return;
        }
        if let Some(consumers) = self.consumers.get(&request.group) {
            turn.write_all(&request.group, consumers.end());
        }
        let mut group = Group::new(&request.group, Some(turn.now.wall_ms));
        group.join(turn, call, request);
        // As in Kafka, the group is created even if its first member is rejected, and stays empty until it expires.
        turn.write(GroupRecord::new_group(&group));
        turn.out.written = Some(Written::Created { group: group.id.clone(), call });
        self.groups.insert(group.id.clone(), group);
    }

    /// Handles the write result for a new group, discarding the group on failure.
    fn on_created(&mut self, turn: &mut Turn<'_>, id: &ByteString, call: CallId, result: Result<(), WriteError>) {
        match result {
            // A timed-out write is already in the log, so keep the group.
            Ok(()) | Err(WriteError::TimedOut) => {}
            Err(error) => {
                turn.refuse_join(call, error.into(), &ByteString::new());
                let Some(group) = self.groups.remove(id) else { return };
                turn.cancel_timer(GroupTimer::Join(id.clone()));
                turn.cancel_timer(GroupTimer::Sync(id.clone()));
                for member in group.member_ids().iter().chain(&group.pending_joins) {
                    turn.forget_session(id, member);
                }
            }
        }
    }

    fn sync(&mut self, turn: &mut Turn<'_>, call: CallId, request: &SyncRequest) {
        self.learn(&request.image);
        self.downgrade(turn, call, &request.group, false);
        match (self.groups.get_mut(&request.group), self.consumers.get_mut(&request.group)) {
            (Some(group), _) => group.sync(turn, call, request),
            (None, Some(consumers)) => {
                let synced = consumers.classic_sync(turn, request, &self.metadata);
                turn.reply_committed(call, GroupResponse::Sync(synced));
            }
            (None, None) => turn.refuse_sync(call, GroupError::UnknownMember),
        }
    }

    fn heartbeat(&mut self, turn: &mut Turn<'_>, call: CallId, request: &HeartbeatRequest) {
        self.learn(&request.image);
        self.downgrade(turn, call, &request.group, false);
        let result = match (self.groups.get(&request.group), self.consumers.get_mut(&request.group)) {
            (Some(group), _) => group.heartbeat(turn, request),
            (None, Some(consumers)) => consumers.classic_heartbeat(turn, request),
            (None, None) => Err(GroupError::UnknownMember),
        };
        turn.reply(call, GroupResponse::Heartbeat(result));
    }

    fn leave(&mut self, turn: &mut Turn<'_>, call: CallId, group: &ByteString, members: &[LeavingMember]) {
        let outcomes = match (self.groups.get_mut(group), self.consumers.get(group)) {
            (Some(group), _) => group.leave(turn, members),
            (None, Some(consumers)) => consumers.remove_all(turn, group, members),
            (None, None) => vec![Some(GroupError::UnknownMember); members.len()],
        };
        turn.reply_committed(call, GroupResponse::Leave(Ok(outcomes)));
    }

    /// Returns only the durable state, for comparison with a replay of the log.
    pub(super) fn durable(&self) -> Durable {
        let groups = self.groups.iter().map(|(id, group)| (id.clone(), group.stored.clone())).collect();
        let consumers = self.consumers.iter().map(|(id, group)| (id.clone(), group.durable())).collect();
        let shares = self.shares.iter().map(|(id, group)| (id.clone(), group.durable())).collect();
        (groups, consumers, shares, self.offsets.clone())
    }

    fn replay_consumer(&mut self, id: ByteString, change: Change) {
        let ends = matches!(change, Change::Epoch(None));
        if let Some(group) = self.consumers.get_mut(&id) {
            group.replay(change);
        } else if !change.removes() {
            // Any classic group with this id was a simple group that held only offsets.
            self.groups.remove(&id);
            self.consumers.entry(id.clone()).or_default().replay(change);
        }
        if ends {
            self.consumers.remove(&id);
        }
    }

    fn replay_share(&mut self, id: ByteString, change: share::Change) {
        let ends = matches!(change, share::Change::Epoch(None));
        if let Some(group) = self.shares.get_mut(&id) {
            group.replay(change);
        } else if !change.removes() {
            self.shares.entry(id.clone()).or_default().replay(change);
        }
        if ends {
            self.shares.remove(&id);
        }
    }

    pub(super) fn has_group(&self, id: &ByteString) -> bool {
        self.groups.contains_key(id) || self.consumers.contains_key(id) || self.shares.contains_key(id)
    }
}

impl StateMachine for GroupShard {
    type Request = GroupRequest;
    type Response = GroupResponse;
    type Record = GroupRecord;
    type Timer = GroupTimer;
    type Written = Written;

    fn on_request(&mut self, call: CallId, request: GroupRequest, now: Now) -> Effects<Self> {
        self.turn(now, |shard, turn| match request {
            GroupRequest::Join(request) => shard.join(turn, call, &request),
            GroupRequest::Sync(request) => shard.sync(turn, call, &request),
            GroupRequest::Heartbeat(request) => shard.heartbeat(turn, call, &request),
            GroupRequest::ConsumerHeartbeat(request) => shard.consumer_heartbeat(turn, call, &request),
            GroupRequest::ConsumerLeave(request) => shard.consumer_leave(turn, call, &request),
            GroupRequest::DescribeConsumers(group) => {
                turn.reply(call, GroupResponse::DescribeConsumers(shard.describe_consumers(&group)));
            }
            GroupRequest::Share(request) => shard.on_share_request(turn, call, request),
            GroupRequest::Leave { group, members } => shard.leave(turn, call, &group, &members),
            GroupRequest::Commit(request) => shard.commit(turn, call, &request),
            GroupRequest::Fetch(request) => {
                let topics = GroupResponse::Fetch(shard.fetch(&request));
                // A stable fetch reads the latest writes, so its response waits until they are committed.
                if request.require_stable { turn.reply_committed(call, topics) } else { turn.reply(call, topics) }
            }
            GroupRequest::DeleteOffsets { group, topics } => shard.delete_offsets(turn, call, &group, &topics),
            GroupRequest::DeleteGroups(groups) => shard.delete_groups(turn, call, &groups),
            // Describe and List return the current state without waiting for commit, because operators need them most
            // when replication is slow.
            GroupRequest::Describe(group) => turn.reply(call, GroupResponse::Describe(shard.describe(&group))),
            GroupRequest::List(filter) => turn.reply(call, GroupResponse::List(shard.list(&filter))),
            GroupRequest::TopicsDeleted(topics) => shard.delete_topics(turn, call, &topics),
        })
    }

    fn on_timer(&mut self, timer: GroupTimer, now: Now) -> Effects<Self> {
        self.turn(now, |shard, turn| match timer {
            GroupTimer::Expiry => shard.expire(turn),
            GroupTimer::Session(group, member) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_session_timer(turn, &member);
                }
            }
            GroupTimer::Member(group, member) => {
                shard.on_consumer_silent(turn, &group, &member);
                shard.on_sharer_silent(turn, &group, &member);
            }
            GroupTimer::Rebalance(group, member) => {
                shard.on_consumer_slow(turn, &group, &member);
            }
            GroupTimer::Store(group) => {
                if let Some(group) = shard.groups.get_mut(&group).filter(|group| group.unstored) {
                    group.store_empty(turn);
                }
            }
            GroupTimer::Join(group) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_join_timer(turn);
                }
            }
            GroupTimer::Sync(group) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_sync_timer(turn);
                }
            }
        })
    }

    fn on_written(&mut self, token: Written, result: Result<(), WriteError>, now: Now) -> Effects<Self> {
        self.turn(now, |shard, turn| match token {
            Written::Created { group, call } => shard.on_created(turn, &group, call, result),
            Written::Emptied { group } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_emptied(turn, result);
                }
            }
            Written::Assigned { group, generation, assignments } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_assigned(turn, generation, &assignments, result);
                }
            }
            Written::Replaced { group, member, before, call, skips_assignment } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_replaced(turn, &member, &before, (call, skips_assignment), result);
                }
            }
        })
    }

    fn on_loaded(&mut self, now: Now) -> Effects<Self> {
        self.turn(now, |shard, turn| {
            for group in shard.groups.values_mut() {
                if let Some(stored) = group.stored.clone() {
                    *group = Group::from_stored(&group.id, &stored);
                }
                for member in group.members() {
                    turn.keep_alive(&group.id, member);
                }
                if group.member_count() > turn.rules.max_members {
                    group.prepare_rebalance(turn, "group exceeds group.max.size");
                }
            }
            shard.consumers.iter().for_each(|(id, group)| group.watch_all(turn, id));
            shard.shares.iter().for_each(|(id, group)| group.watch_all(turn, id));
            turn.set_timer(GroupTimer::Expiry, turn.rules.expiry_interval);
        })
    }

    fn replay(&mut self, at: Position, record: GroupRecord) {
        match record {
            GroupRecord::Group { group, value: None } => {
                self.groups.remove(&group);
            }
            GroupRecord::Group { group, value } => {
                self.groups.entry(group).or_insert_with_key(|id| Group::new(id, None)).stored = value;
            }
            GroupRecord::Offset { group, topic, partition, value } => {
                // Offsets with no group record belong to a simple group.
                if value.is_some() && !self.has_group(&group) {
                    self.groups.insert(group.clone(), Group::new(&group, None));
                }
                let key = (group, topic, partition);
                if at.producer_id.is_none() && self.unsettled.is_above(at.offset) {
                    self.unsettled.changed(at.offset, key.clone(), self.offsets.value(&key).cloned());
                }
                self.offsets.replay(at, key, value);
            }
            GroupRecord::Consumer { group, change } => self.replay_consumer(group, change),
            GroupRecord::Share { group, change } => self.replay_share(group, change),
        }
    }

    fn on_committed(&mut self, high_watermark: i64) {
        self.unsettled.on_committed(high_watermark);
    }

    fn replay_transaction_end(&mut self, at: i64, producer_id: i64, committed: bool) {
        if committed && self.unsettled.is_above(at) {
            for key in self.offsets.open_of(producer_id) {
                let before = self.offsets.value(&key).cloned();
                self.unsettled.changed(at, key, before);
            }
        }
        for group in self.offsets.replay_transaction_end(producer_id, committed) {
            if !self.has_group(&group) {
                self.groups.insert(group.clone(), Group::new(&group, None));
            }
        }
    }

    fn encode(record: &GroupRecord) -> Result<EncodedRecord, RecordError> {
        record.encode()
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<GroupRecord>, RecordError> {
        GroupRecord::decode(key, value)
    }
}
