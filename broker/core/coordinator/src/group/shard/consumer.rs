//! Routes requests and records to consumer groups.

use bytestring::ByteString;

use super::GroupShard;
use super::migration::Upgrade;
use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::embedded::CONSUMER;
use crate::group::context::{EventContext, GroupTimer};
use crate::group::error::GroupError;
use crate::group::records::GroupRecord;
use crate::group::records::consumer::Change;
use crate::group::request::{
    ConsumerHeartbeat, ConsumerLeave, DescribedConsumers, GroupResponse, HeartbeatResult, JoinRequest, Joined,
};
use crate::group::schedule::Schedule;
use crate::group::state::millis;
use crate::own::own;
use crate::runtime::machine::CallId;

impl GroupShard {
    /// Handles a heartbeat from a joining or existing member.
    pub(super) fn consumer_heartbeat(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &ConsumerHeartbeat) {
        self.update_metadata(&request.image);
        match self.process_heartbeat(cx, request) {
            Ok(result) => cx.reply_committed(call, GroupResponse::ConsumerHeartbeat(Ok(result))),
            Err(error) => {
                let error = if request.epoch == 0 { error } else { self.for_former_member(&request.group, error) };
                cx.reply(call, GroupResponse::ConsumerHeartbeat(Err(error)));
            }
        }
    }

    /// Applies a heartbeat and returns the response to send once its records are committed.
    fn process_heartbeat(
        &mut self,
        cx: &mut EventContext<'_>,
        request: &ConsumerHeartbeat,
    ) -> Result<HeartbeatResult, GroupError> {
        self.with_schedule(cx, &request.group, |shard, cx, schedule| shard.apply_heartbeat(cx, schedule, request))
    }

    fn apply_heartbeat(
        &mut self,
        cx: &mut EventContext<'_>,
        schedule: &mut Schedule,
        request: &ConsumerHeartbeat,
    ) -> Result<HeartbeatResult, GroupError> {
        let id = own(&request.group);
        let upgraded = self.admit_consumer(request)?;
        let new = ConsumerGroup::first();
        let group = upgraded.as_ref().map(|(group, _)| group).or(self.consumers.get(&id)).unwrap_or(&new);
        let effects = group.compute_heartbeat(cx, schedule, request, &self.topics)?;
        if self.groups.get(&id).is_some_and(|classic| classic.stored.is_some()) && effects.has_changes() {
            cx.write(GroupRecord::group_tombstone(&id));
        }
        // There can be many target records, so the write may be split; missing targets are recomputed. An upgrade must
        // be atomic.
        cx.effects.divisible = upgraded.is_none();
        if let Some((group, upgrade_records)) = upgraded {
            tracing::info!(group = %id, members = group.member_count(), "upgraded classic group to the consumer protocol");
            if let Some(classic) = self.groups.get_mut(&id) {
                classic.release_waiting(cx);
            }
            group.start_member_timers(cx, &id);
            cx.write_consumer_changes(&id, upgrade_records);
        }
        Ok(effects.apply(cx, &id, request, self.consumers.get_mut(&id)))
    }

    /// Checks that the group exists or can be created. Returns the upgrade to apply first if it is a non-empty classic
    /// group.
    fn admit_consumer(&self, request: &ConsumerHeartbeat) -> Result<Option<Upgrade>, GroupError> {
        if let Some(group) = self.consumers.get(&request.group) {
            group.admit(&self.rules.consumers, request)?;
            return Ok(None);
        }
        if request.epoch != 0 || self.shares.contains_key(&request.group) || self.streams.contains_key(&request.group) {
            return Err(GroupError::GroupNotFound);
        }
        let upgraded = self.upgraded(&request.group)?;
        if let Some((group, _)) = &upgraded {
            group.admit(&self.rules.consumers, request)?;
        }
        Ok(upgraded)
    }

    /// Handles JoinGroup for a consumer group.
    pub(super) fn join_consumers(&mut self, cx: &mut EventContext<'_>, call: CallId, request: &JoinRequest) {
        let Some(group) = self.consumers.get(&request.group) else { return };
        if !group.allows_join(&self.rules.consumers, request) {
            return cx.reject_join(call, GroupError::InconsistentProtocol, &ByteString::new());
        }
        let is_new = request.member.is_empty();
        if is_new && request.instance.is_none() && request.requires_known_member_id {
            return cx.reject_join(call, GroupError::MemberIdRequired, &own(&request.new_member));
        }
        // As in Kafka, a consumer group's other refusals have no member id.
        let heartbeat = match group.as_heartbeat(request, &self.metadata) {
            Ok(heartbeat) => heartbeat,
            Err(error) => return cx.reject_join(call, error, &ByteString::new()),
        };
        let result = match self.process_heartbeat(cx, &heartbeat) {
            Ok(result) => result,
            Err(error) => return cx.reject_join(call, error, &ByteString::new()),
        };
        // The member must send SyncGroup within its rebalance timeout.
        let id = own(&request.group);
        let member = own(&heartbeat.member);
        cx.set_timer(GroupTimer::Rebalance(id.clone(), member.clone()), millis(request.rebalance_timeout_ms));
        if let Some(group) = self.consumers.get_mut(&id) {
            group.expect_sync(member.clone());
        }
        let joined = Joined {
            member,
            generation: result.epoch,
            protocol_type: Some(CONSUMER.into()),
            protocol: request.protocols.first().map(|offer| own(&offer.name)),
            leader: ByteString::new(),
            skip_assignment: false,
            members: Vec::new(),
        };
        cx.reply_committed(call, GroupResponse::Join(Ok(joined)));
    }

    /// Handles a leave heartbeat.
    pub(super) fn consumer_leave(&self, cx: &mut EventContext<'_>, call: CallId, request: &ConsumerLeave) {
        let group = self.consumers.get(&request.group).ok_or(GroupError::GroupNotFound);
        let result = group.and_then(|group| group.leave(cx, request));
        cx.reply_committed(call, GroupResponse::ConsumerHeartbeat(result));
    }

    pub(super) fn describe_consumers(&self, id: &str) -> Result<DescribedConsumers, GroupError> {
        self.consumers.get(id).map(|group| group.describe(&self.rules.consumers)).ok_or(GroupError::GroupNotFound)
    }

    pub(super) fn replay_consumer(&mut self, id: &ByteString, change: Change, timestamp_ms: i64) {
        let sets_epoch = matches!(change, Change::Epoch(Some(_)));
        let removes_member = matches!(change, Change::Member(_, None));
        let deletes_group = matches!(change, Change::Epoch(None));
        if let Some(group) = self.consumers.get_mut(id) {
            group.replay(change);
        } else if !change.is_tombstone() {
            // Any classic group with this id was a simple group that held only offsets.
            self.groups.remove(id);
            self.consumers.entry(id.clone()).or_default().replay(change);
        }
        if deletes_group {
            self.consumers.remove(id);
        }
        if sets_epoch && let Some(group) = self.consumers.get_mut(id) {
            group.epoch_ms = timestamp_ms;
        }
        if removes_member {
            self.drop_unused_schedule(id);
        }
        self.charge(id);
    }
}
