//! The entry points of the shard: each request, timer, write result and record goes to its handler.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_runtime::resources::Holder;

use super::GroupShard;
use super::memory::group_of;
use crate::group::classic::Group;
use crate::group::context::{EventContext, GroupEffects, GroupTimer, Written};
use crate::group::records::GroupRecord;
use crate::group::request::{GroupRequest, GroupResponse};
use crate::runtime::log::WriteError;
use crate::runtime::machine::{CallId, Effects, EncodedRecord, Now, Position, RecordError, StateMachine};

impl GroupShard {
    /// Runs an event handler and collects its effects. The handler may change the size of `group`.
    fn run_event(
        &mut self,
        now: Now,
        group: Option<ByteString>,
        handler: impl FnOnce(&mut Self, &mut EventContext<'_>),
    ) -> Effects<Self> {
        let rules = self.rules.clone();
        let mut cx = EventContext::new(&rules, now);
        self.requester = Holder::default();
        handler(self, &mut cx);
        if let Some(group) = group {
            self.charge(&group);
        }
        self.metrics.rebalances.add(cx.counts.rebalances);
        self.metrics.offset_commits.add(cx.counts.commits);
        self.metrics.offset_expirations.add(cx.counts.expirations);
        self.metrics.offset_deletions.add(cx.counts.deletions);
        let GroupEffects { records, divisible, written, replies, timers, job } = cx.effects;
        Effects { records, divisible, transaction: None, written, replies, timers, job }
    }

    fn handle(&mut self, cx: &mut EventContext<'_>, call: CallId, request: GroupRequest) {
        match request {
            GroupRequest::Join(request) => self.join(cx, call, &request),
            GroupRequest::Sync(request) => self.sync(cx, call, &request),
            GroupRequest::Heartbeat(request) => self.heartbeat(cx, call, &request),
            GroupRequest::ConsumerHeartbeat(request) => self.consumer_heartbeat(cx, call, &request),
            GroupRequest::ConsumerLeave(request) => self.consumer_leave(cx, call, &request),
            GroupRequest::DescribeConsumers(group) => {
                cx.reply(call, GroupResponse::DescribeConsumers(self.describe_consumers(&group)));
            }
            GroupRequest::Share(request) => self.on_share_request(cx, call, request),
            GroupRequest::Streams(request) => self.on_streams_request(cx, call, request),
            GroupRequest::Leave { group, members } => self.leave(cx, call, &group, &members),
            GroupRequest::Commit(request) => self.commit(cx, call, &request),
            GroupRequest::Reset(request) => {
                let result = self.reset(cx, &request);
                cx.reply_committed(call, GroupResponse::Reset(result));
            }
            GroupRequest::Fetch(request) => {
                let topics = self.fetch(&request);
                let ends_hold = topics.is_ok() && self.end_hold_of_fetcher(cx, &request);
                let topics = GroupResponse::Fetch(topics);
                // A stable fetch reads the latest writes, so its response waits until they are committed.
                if request.require_stable || ends_hold {
                    cx.reply_committed(call, topics)
                } else {
                    cx.reply(call, topics)
                }
            }
            GroupRequest::DeleteOffsets { group, topics } => self.delete_offsets(cx, call, &group, &topics),
            GroupRequest::DeleteGroups(groups) => self.delete_groups(cx, call, &groups),
            // Describe and List return the current state without waiting for commit, because operators need them most
            // when replication is slow.
            GroupRequest::Describe(group) => cx.reply(call, GroupResponse::Describe(self.describe(&group))),
            GroupRequest::List(filter) => cx.reply(call, GroupResponse::List(self.list(&filter))),
            GroupRequest::FollowRenames(image) => self.follow_renames(cx, call, &image),
            GroupRequest::TopicsDeleted(topics) => self.delete_topics(cx, call, &topics),
            GroupRequest::Charged(holder, request) => {
                let holder = holder.application();
                match self.admit(&holder, &request) {
                    Ok(()) => {
                        self.requester = holder;
                        self.handle(cx, call, *request);
                    }
                    Err(_) => cx.reply(call, GroupResponse::MemoryExhausted),
                }
            }
            GroupRequest::Evict => {
                self.evict(cx);
                cx.reply(call, GroupResponse::Evicted);
            }
            GroupRequest::Assigned(assigned) => self.on_assigned(cx, assigned),
        }
    }
}

impl StateMachine for GroupShard {
    type Request = GroupRequest;
    type Response = GroupResponse;
    type Record = GroupRecord;
    type Timer = GroupTimer;
    type Written = Written;

    fn on_request(&mut self, call: CallId, request: GroupRequest, now: Now) -> Effects<Self> {
        let inner = if let GroupRequest::Charged(_, inner) = &request { inner } else { &request };
        let transaction = if let GroupRequest::Commit(commit) = inner { commit.transaction } else { None };
        let effects = self.run_event(now, group_of(inner).cloned(), |shard, cx| shard.handle(cx, call, request));
        Effects { transaction, ..effects }
    }

    fn on_timer(&mut self, timer: GroupTimer, now: Now) -> Effects<Self> {
        self.run_event(now, timer.group().cloned(), |shard, cx| match timer {
            GroupTimer::Expiry => shard.expire(cx),
            GroupTimer::Hold(group, member) => shard.on_hold_timer(cx, &group, &member),
            GroupTimer::Session(group, member) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_session_timer(cx, &member);
                }
            }
            GroupTimer::Member(group, member) => {
                if let Some(consumers) = shard.consumers.get(&group) {
                    consumers.on_session_timeout(cx, &group, &member);
                }
                if let Some(shares) = shard.shares.get(&group) {
                    shares.on_session_timeout(cx, &group, &member);
                }
                shard.on_streams_session_timeout(cx, &group, &member);
            }
            GroupTimer::Rebalance(group, member) => {
                if let Some(consumers) = shard.consumers.get(&group) {
                    consumers.on_rebalance_timeout(cx, &group, &member);
                }
                if let Some(streams) = shard.streams.get(&group) {
                    streams.on_rebalance_timeout(cx, &group, &member);
                }
            }
            GroupTimer::Store(group) => {
                if let Some(group) = shard.groups.get_mut(&group).filter(|group| group.needs_store) {
                    group.store_empty(cx);
                }
            }
            GroupTimer::Join(group) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_join_timer(cx);
                }
            }
            GroupTimer::Sync(group) => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_sync_timer(cx);
                }
            }
        })
    }

    fn on_written(&mut self, token: Written, result: Result<(), WriteError>, now: Now) -> Effects<Self> {
        self.run_event(now, Some(token.group().clone()), |shard, cx| match token {
            // A timed-out write is already in the log.
            Written::Heartbeat { .. } if matches!(result, Ok(()) | Err(WriteError::TimedOut)) => {}
            Written::Heartbeat { group } => shard.on_heartbeat_refused(&group),
            Written::Created { group, call } => shard.on_created(cx, &group, call, result),
            Written::Emptied { group } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_emptied(cx, result);
                }
            }
            Written::Assigned { group, generation, assignments } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_assigned(cx, generation, &assignments, result);
                }
            }
            Written::Replaced { group, member, before, call, skips_assignment } => {
                if let Some(group) = shard.groups.get_mut(&group) {
                    group.on_replaced(cx, &member, &before, (call, skips_assignment), result);
                }
            }
        })
    }

    fn on_loaded(&mut self, now: Now) -> Effects<Self> {
        self.run_event(now, None, |shard, cx| {
            for group in shard.groups.values_mut() {
                if let Some(stored) = group.stored.clone() {
                    *group = Group::from_stored(&group.id, &stored);
                }
                for member in group.members() {
                    cx.keep_alive(&group.id, member);
                }
                if group.member_count() > cx.rules.max_members {
                    group.prepare_rebalance(cx, "group exceeds group.max.size");
                }
            }
            shard.consumers.iter().for_each(|(id, group)| group.start_member_timers(cx, id));
            shard.shares.iter().for_each(|(id, group)| group.start_member_timers(cx, id));
            shard.streams.iter().for_each(|(id, group)| group.start_member_timers(cx, id));
            shard.start_hold_timers(cx);
            shard.charge_loaded_groups();
            cx.set_timer(GroupTimer::Expiry, cx.rules.expiry_interval);
        })
    }

    fn replay(&mut self, position: Position, record: GroupRecord) {
        match record {
            GroupRecord::Group { group, value: None } => {
                self.groups.remove(&group);
                self.charge(&group);
            }
            GroupRecord::Group { group, value: Some(stored) } => {
                self.groups.entry(group.clone()).or_insert_with_key(|id| Group::new(id, None)).set_stored(stored);
                self.charge(&group);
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
                if self.offsets.replay(position, &key, value) {
                    self.charge(&key.0);
                }
            }
            GroupRecord::Consumer { group, change } => self.replay_consumer(&group, change, position.timestamp_ms),
            GroupRecord::Share { group, change } => self.replay_share(&group, change),
            GroupRecord::Streams { group, change } => self.replay_streams(&group, change, position.timestamp_ms),
            GroupRecord::Hold { group, member, timeout } => self.replay_hold(&group, member, timeout),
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
        self.requester = Holder::default();
        for group in self.offsets.replay_transaction_end(producer_id, committed) {
            if committed && self.offsets.for_group(&group).is_some() && !self.has_group(&group) {
                self.groups.insert(group.clone(), Group::new(&group, None));
            }
            self.charge(&group);
        }
    }

    fn encode(record: &GroupRecord) -> Result<EncodedRecord, RecordError> {
        record.encode()
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<GroupRecord>, RecordError> {
        GroupRecord::decode(key, value)
    }
}
