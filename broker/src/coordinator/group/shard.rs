//! The state machine for one `__consumer_offsets` partition: its groups, their offsets and request dispatch.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_controller::image::MetadataImage;

use super::consumer::{Change, ConsumerGroup};
use super::context::{EventContext, GroupRules, GroupTimer, Written};
use super::error::GroupError;
use super::offsets::OffsetStore;
use super::records::{GroupRecord, StoredGroup};
use super::request::{GroupRequest, GroupResponse, HeartbeatRequest, JoinRequest, LeavingMember, SyncRequest};
use super::share::{self, ShareGroup};
use super::state::Group;
use super::streams::{StreamsGroup, VolatileState};
use super::uncommitted::UncommittedOffsets;
use crate::coordinator::runtime::log::WriteError;
use crate::coordinator::runtime::machine::{CallId, Effects, EncodedRecord, Now, Position, RecordError, StateMachine};
use crate::telemetry::metrics::coordinator::GroupMetrics;

/// The state determined solely by the log: the groups of each type, and offsets.
pub(super) type Durable = (
    BTreeMap<ByteString, Option<Arc<StoredGroup>>>,
    BTreeMap<ByteString, ConsumerGroup>,
    BTreeMap<ByteString, ShareGroup>,
    BTreeMap<ByteString, StreamsGroup>,
    OffsetStore,
);

/// The groups of one partition. The offsets, the set of groups and each group's `stored` record are durable. Other
/// classic group state is volatile and is rebuilt from `stored` on load.
pub(crate) struct GroupShard {
    pub(super) rules: Arc<GroupRules>,
    metrics: Arc<GroupMetrics>,
    /// Classic groups. A group id appears in the map of only one group type.
    pub(super) groups: BTreeMap<ByteString, Group>,
    pub(super) consumers: BTreeMap<ByteString, ConsumerGroup>,
    pub(super) shares: BTreeMap<ByteString, ShareGroup>,
    pub(super) streams: BTreeMap<ByteString, StreamsGroup>,
    pub(super) streams_volatile: BTreeMap<ByteString, VolatileState>,
    pub(super) offsets: OffsetStore,
    pub(super) uncommitted: UncommittedOffsets,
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
            streams: BTreeMap::new(),
            streams_volatile: BTreeMap::new(),
            offsets: OffsetStore::default(),
            uncommitted: UncommittedOffsets::default(),
            metadata: Arc::default(),
            expiry_cursor: None,
        }
    }

    /// Returns whether the shard has reached its limit on groups of all types.
    pub(super) fn is_full(&self) -> bool {
        self.groups.len() + self.consumers.len() + self.shares.len() + self.streams.len() >= self.rules.max_groups
    }

    /// Runs an event handler and collects its effects.
    fn run_event(&mut self, now: Now, handler: impl FnOnce(&mut Self, &mut EventContext<'_>)) -> Effects<Self> {
        let rules = self.rules.clone();
        let mut run_event = EventContext::new(&rules, now);
        handler(self, &mut run_event);
        self.metrics.rebalances.add(run_event.counts.rebalances);
        self.metrics.offset_commits.add(run_event.counts.commits);
        self.metrics.offset_expirations.add(run_event.counts.expirations);
        self.metrics.offset_deletions.add(run_event.counts.deletions);
        run_event.effects
    }

    /// Adopts `image` if it is newer than the current one. Requests can arrive out of order.
    pub(super) fn update_metadata(&mut self, image: &Arc<MetadataImage>) {
        if image.changed_index > self.metadata.changed_index {
            self.metadata = image.clone();
        }
    }

    fn join(&mut self, run_event: &mut EventContext<'_>, call: CallId, request: &JoinRequest) {
        self.update_metadata(&request.image);
        self.downgrade(run_event, call, &request.group, true);
        if let Some(group) = self.groups.get_mut(&request.group) {
            group.join(run_event, call, request);
            return;
        }
        if self.consumers.get(&request.group).is_some_and(|consumers| !consumers.is_empty()) {
            self.join_consumers(run_event, call, request);
            return;
        }
        // The member id was issued by a group that no longer exists.
        if !request.member.is_empty() {
            run_event.reject_join(call, GroupError::UnknownMember, &request.member);
            return;
        }
        if self.is_full() {
            run_event.reject_join(call, GroupError::GroupFull, &ByteString::new());
            return;
        }
        let streams = self.streams.get(&request.group);
        if self.shares.contains_key(&request.group) || streams.is_some_and(|streams| !streams.is_empty()) {
            run_event.reject_join(call, GroupError::InconsistentProtocol, &ByteString::new());
            return;
        }
        if let Some(consumers) = self.consumers.get(&request.group) {
            run_event.write_consumer_changes(&request.group, consumers.tombstones());
        }
        if let Some(streams) = streams {
            run_event.write_streams_changes(&request.group, streams.tombstones());
        }
        let mut group = Group::new(&request.group, Some(run_event.now.wall_ms));
        group.join(run_event, call, request);
        // As in Kafka, the group is created even if its first member is rejected, and stays empty until it expires.
        run_event.write(GroupRecord::new_group(&group));
        run_event.effects.written = Some(Written::Created { group: group.id.clone(), call });
        self.groups.insert(group.id.clone(), group);
    }

    /// Handles the write result for a new group, discarding the group on failure.
    fn on_created(
        &mut self,
        run_event: &mut EventContext<'_>,
        id: &ByteString,
        call: CallId,
        result: Result<(), WriteError>,
    ) {
        match result {
            // A timed-out write is already in the log, so keep the group.
            Ok(()) | Err(WriteError::TimedOut) => {}
            Err(error) => {
                run_event.reject_join(call, error.into(), &ByteString::new());
                let Some(group) = self.groups.remove(id) else { return };
                run_event.cancel_timer(GroupTimer::Join(id.clone()));
                run_event.cancel_timer(GroupTimer::Sync(id.clone()));
                for member in group.member_ids().iter().chain(&group.pending_joins) {
                    run_event.cancel_session(id, member);
                }
            }
        }
    }

    fn sync(&mut self, run_event: &mut EventContext<'_>, call: CallId, request: &SyncRequest) {
        self.update_metadata(&request.image);
        self.downgrade(run_event, call, &request.group, false);
        match (self.groups.get_mut(&request.group), self.consumers.get_mut(&request.group)) {
            (Some(group), _) => group.sync(run_event, call, request),
            (None, Some(consumers)) => {
                let synced = consumers.classic_sync(run_event, request, &self.metadata);
                run_event.reply_committed(call, GroupResponse::Sync(synced));
            }
            (None, None) => run_event.reject_sync(call, GroupError::UnknownMember),
        }
    }

    fn heartbeat(&mut self, run_event: &mut EventContext<'_>, call: CallId, request: &HeartbeatRequest) {
        self.update_metadata(&request.image);
        self.downgrade(run_event, call, &request.group, false);
        let result = match (self.groups.get(&request.group), self.consumers.get_mut(&request.group)) {
            (Some(group), _) => group.heartbeat(run_event, request),
            (None, Some(consumers)) => consumers.classic_heartbeat(run_event, request),
            (None, None) => Err(GroupError::UnknownMember),
        };
        run_event.reply(call, GroupResponse::Heartbeat(result));
    }

    fn leave(&mut self, run_event: &mut EventContext<'_>, call: CallId, group: &ByteString, members: &[LeavingMember]) {
        let outcomes = match (self.groups.get_mut(group), self.consumers.get(group)) {
            (Some(group), _) => group.leave(run_event, members),
            (None, Some(consumers)) => consumers.remove_all(run_event, group, members),
            (None, None) => vec![Some(GroupError::UnknownMember); members.len()],
        };
        run_event.reply_committed(call, GroupResponse::Leave(Ok(outcomes)));
    }

    /// Returns only the durable state, for comparison with a replay of the log.
    pub(super) fn durable(&self) -> Durable {
        let groups = self.groups.iter().map(|(id, group)| (id.clone(), group.stored.clone())).collect();
        let consumers = self.consumers.iter().map(|(id, group)| (id.clone(), group.durable())).collect();
        let shares = self.shares.iter().map(|(id, group)| (id.clone(), group.durable())).collect();
        (groups, consumers, shares, self.streams.clone(), self.offsets.clone())
    }

    fn replay_consumer(&mut self, id: ByteString, change: Change) {
        let deletes_group = matches!(change, Change::Epoch(None));
        if let Some(group) = self.consumers.get_mut(&id) {
            group.replay(change);
        } else if !change.is_tombstone() {
            // Any classic group with this id was a simple group that held only offsets.
            self.groups.remove(&id);
            self.consumers.entry(id.clone()).or_default().replay(change);
        }
        if deletes_group {
            self.consumers.remove(&id);
        }
    }

    fn replay_share(&mut self, id: ByteString, change: share::Change) {
        let deletes_group = matches!(change, share::Change::Epoch(None));
        if let Some(group) = self.shares.get_mut(&id) {
            group.replay(change);
        } else if !change.is_tombstone() {
            self.shares.entry(id.clone()).or_default().replay(change);
        }
        if deletes_group {
            self.shares.remove(&id);
        }
    }

    pub(super) fn has_group(&self, id: &ByteString) -> bool {
        self.groups.contains_key(id)
            || self.consumers.contains_key(id)
            || self.shares.contains_key(id)
            || self.streams.contains_key(id)
    }
}

impl StateMachine for GroupShard {
    type Request = GroupRequest;
    type Response = GroupResponse;
    type Record = GroupRecord;
    type Timer = GroupTimer;
    type Written = Written;

    fn on_request(&mut self, call: CallId, request: GroupRequest, now: Now) -> Effects<Self> {
        self.run_event(now, |shard, run_event| match request {
            GroupRequest::Join(request) => shard.join(run_event, call, &request),
            GroupRequest::Sync(request) => shard.sync(run_event, call, &request),
            GroupRequest::Heartbeat(request) => shard.heartbeat(run_event, call, &request),
            GroupRequest::ConsumerHeartbeat(request) => shard.consumer_heartbeat(run_event, call, &request),
            GroupRequest::ConsumerLeave(request) => shard.consumer_leave(run_event, call, &request),
            GroupRequest::DescribeConsumers(group) => {
                run_event.reply(call, GroupResponse::DescribeConsumers(shard.describe_consumers(&group)));
            }
            GroupRequest::Share(request) => shard.on_share_request(run_event, call, request),
            GroupRequest::Streams(request) => shard.on_streams_request(run_event, call, request),
            GroupRequest::Leave { group, members } => shard.leave(run_event, call, &group, &members),
            GroupRequest::Commit(request) => shard.commit(run_event, call, &request),
            GroupRequest::Fetch(request) => {
                let topics = GroupResponse::Fetch(shard.fetch(&request));
                // A stable fetch reads the latest writes, so its response waits until they are committed.
                if request.require_stable {
                    run_event.reply_committed(call, topics)
                } else {
                    run_event.reply(call, topics)
                }
            }
            GroupRequest::DeleteOffsets { group, topics } => shard.delete_offsets(run_event, call, &group, &topics),
            GroupRequest::DeleteGroups(groups) => shard.delete_groups(run_event, call, &groups),
            // Describe and List return the current state without waiting for commit, because operators need them most
            // when replication is slow.
            GroupRequest::Describe(group) => run_event.reply(call, GroupResponse::Describe(shard.describe(&group))),
            GroupRequest::List(filter) => run_event.reply(call, GroupResponse::List(shard.list(&filter))),
            GroupRequest::FollowRenames(image) => shard.follow_renames(run_event, call, &image),
            GroupRequest::TopicsDeleted(topics) => shard.delete_topics(run_event, call, &topics),
        })
    }

    fn on_timer(&mut self, timer: GroupTimer, now: Now) -> Effects<Self> {
        self.run_event(now, |shard, run_event| match timer {
            GroupTimer::Expiry => shard.expire(run_event),
            GroupTimer::Session(group, member) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_session_timer(run_event, &member);
                }
            }
            GroupTimer::Member(group, member) => {
                shard.on_consumer_session_timeout(run_event, &group, &member);
                shard.on_share_session_timeout(run_event, &group, &member);
                shard.on_streams_session_timeout(run_event, &group, &member);
            }
            GroupTimer::Rebalance(group, member) => {
                shard.on_consumer_rebalance_timeout(run_event, &group, &member);
                shard.on_streams_rebalance_timeout(run_event, &group, &member);
            }
            GroupTimer::Store(group) => {
                if let Some(group) = shard.groups.get_mut(&group).filter(|group| group.needs_store) {
                    group.store_empty(run_event);
                }
            }
            GroupTimer::Join(group) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_join_timer(run_event);
                }
            }
            GroupTimer::Sync(group) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_sync_timer(run_event);
                }
            }
        })
    }

    fn on_written(&mut self, token: Written, result: Result<(), WriteError>, now: Now) -> Effects<Self> {
        self.run_event(now, |shard, run_event| match token {
            Written::Created { group, call } => shard.on_created(run_event, &group, call, result),
            Written::Emptied { group } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_emptied(run_event, result);
                }
            }
            Written::Assigned { group, generation, assignments } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_assigned(run_event, generation, &assignments, result);
                }
            }
            Written::Replaced { group, member, before, call, skips_assignment } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_replaced(run_event, &member, &before, (call, skips_assignment), result);
                }
            }
        })
    }

    fn on_loaded(&mut self, now: Now) -> Effects<Self> {
        self.run_event(now, |shard, run_event| {
            for group in shard.groups.values_mut() {
                if let Some(stored) = group.stored.clone() {
                    *group = Group::from_stored(&group.id, &stored);
                }
                for member in group.members() {
                    run_event.keep_alive(&group.id, member);
                }
                if group.member_count() > run_event.rules.max_members {
                    group.prepare_rebalance(run_event, "group exceeds group.max.size");
                }
            }
            shard.consumers.iter().for_each(|(id, group)| group.start_member_timers(run_event, id));
            shard.shares.iter().for_each(|(id, group)| group.start_member_timers(run_event, id));
            shard.streams.iter().for_each(|(id, group)| group.start_member_timers(run_event, id));
            run_event.set_timer(GroupTimer::Expiry, run_event.rules.expiry_interval);
        })
    }

    fn replay(&mut self, position: Position, record: GroupRecord) {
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
                if position.producer_id.is_none() && self.uncommitted.is_uncommitted(position.offset) {
                    self.uncommitted.record_change(position.offset, key.clone(), self.offsets.value(&key).cloned());
                }
                self.offsets.replay(position, key, value);
            }
            GroupRecord::Consumer { group, change } => self.replay_consumer(group, change),
            GroupRecord::Share { group, change } => self.replay_share(group, change),
            GroupRecord::Streams { group, change } => self.replay_streams(group, change),
        }
    }

    fn on_committed(&mut self, high_watermark: i64) {
        self.uncommitted.on_committed(high_watermark);
    }

    fn replay_transaction_end(&mut self, offset: i64, producer_id: i64, committed: bool) {
        if committed && self.uncommitted.is_uncommitted(offset) {
            for key in self.offsets.pending_keys(producer_id) {
                let before = self.offsets.value(&key).cloned();
                self.uncommitted.record_change(offset, key, before);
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
