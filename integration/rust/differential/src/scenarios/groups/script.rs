//! Groups and members for scripted scenarios. Each step names the error that Kafka must return.

use anyhow::Result;
use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_heartbeat::HeldPartitions;
use goatq_protocol::message::internal::{
    AssignedPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription, OwnedPartition, encode_versioned,
};
use goatq_protocol::message::join_group::JoinGroupRequestProtocol;
use goatq_protocol::message::leave_group::MemberIdentity;
use goatq_protocol::message::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use goatq_protocol::message::sync_group::SyncGroupRequestAssignment;
use goatq_protocol::message::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DescribeGroupsRequest,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest, SyncGroupRequest,
};

use crate::{ADMIN, Pending, Sequence, Topic};

pub(super) const OK: ErrorCode = ErrorCode::None;
/// A timeout that does not expire during a sequence.
pub(super) const LONG_MS: i32 = 300_000;

pub(super) type Script = fn(&Group) -> Result<()>;

/// Runs each script on a new group, and then deletes that group. The members subscribe to a topic of two partitions.
pub(super) fn run(seq: &Sequence, scripts: &[Script]) -> Result<()> {
    let topic = seq.create_topic("two", 2, &[])?;
    for (index, script) in scripts.iter().enumerate() {
        let group = Group { seq, topic: &topic, id: seq.name(&format!("script-{index}")) };
        script(&group)?;
        group.delete()?;
    }
    Ok(())
}

pub(super) struct Group<'a> {
    pub(super) seq: &'a Sequence<'a>,
    pub(super) topic: &'a Topic,
    pub(super) id: ByteString,
}

impl Group<'_> {
    /// Returns a classic member that has not joined. A dynamic one still needs its member id.
    pub(super) fn classic(&self, instance: Option<&str>) -> Result<Classic<'_>> {
        let request = JoinGroupRequest {
            group_id: self.id.clone(),
            session_timeout_ms: LONG_MS,
            rebalance_timeout_ms: LONG_MS,
            group_instance_id: instance.map(Into::into),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }],
            ..Default::default()
        };
        let mut member = Classic { group: self, request, generation: 0 };
        member.report_owned(&[])?;
        Ok(member)
    }

    /// Forms a stable classic group whose only member has both partitions.
    pub(super) fn single(&self, instance: Option<&str>) -> Result<Classic<'_>> {
        let mut member = self.classic(instance)?;
        member.obtain_id()?;
        member.join()?;
        member.sync(&[(&member, &[0, 1])], OK)?;
        Ok(member)
    }

    /// Adds a member to the group of `leader`, and gives each of the two one partition.
    pub(super) fn add_follower(&self, leader: &mut Classic, follower: &mut Classic) -> Result<()> {
        follower.obtain_id()?;
        follower.rebalance_with(leader)?;
        leader.sync(&[(leader, &[0]), (follower, &[1])], OK)?;
        follower.sync(&[], OK)
    }

    /// Forms a stable classic group of a leader and a follower.
    pub(super) fn pair(&self, instances: [Option<&str>; 2]) -> Result<[Classic<'_>; 2]> {
        let mut leader = self.single(instances[0])?;
        let mut follower = self.classic(instances[1])?;
        self.add_follower(&mut leader, &mut follower)?;
        Ok([leader, follower])
    }

    /// Builds the heartbeat with which a member of the consumer protocol joins. It uses the default assignor.
    pub(super) fn consumer_join(&self, member: &str) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: LONG_MS,
            subscribed_topic_names: Some(vec![self.topic.name.clone()]),
            ..self.owning(member, 0, &[])
        }
    }

    /// Builds a heartbeat that only identifies the member.
    pub(super) fn heartbeat(&self, member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        let group_id = self.id.clone();
        ConsumerGroupHeartbeatRequest { group_id, member_id: member.into(), member_epoch, ..Default::default() }
    }

    /// Builds a heartbeat that reports the member's partitions.
    pub(super) fn owning(&self, member: &str, epoch: i32, partitions: &[i32]) -> ConsumerGroupHeartbeatRequest {
        let held = HeldPartitions { topic_id: self.topic.id, partitions: partitions.to_vec() };
        let topic_partitions = Some(if partitions.is_empty() { Vec::new() } else { vec![held] });
        ConsumerGroupHeartbeatRequest { topic_partitions, ..self.heartbeat(member, epoch) }
    }

    pub(super) fn send(&self, request: &ConsumerGroupHeartbeatRequest, error: ErrorCode) -> Result<()> {
        self.seq.request(ADMIN, 1, request).expecting(error).check()
    }

    /// Sends one LeaveGroup for these member ids and instance ids. `error` is the first that any of them gets.
    pub(super) fn leave(&self, members: &[(&str, Option<&str>)], error: ErrorCode) -> Result<()> {
        let identity = |&(id, instance): &(&str, Option<&str>)| MemberIdentity {
            member_id: id.into(),
            group_instance_id: instance.map(Into::into),
            reason: None,
        };
        let members = members.iter().map(identity).collect();
        let request = LeaveGroupRequest { group_id: self.id.clone(), members, ..Default::default() };
        self.seq.request(ADMIN, self.seq.range(3..=5), &request).expecting(error).check()
    }

    /// Compares the group's listing and its description in both protocols. Returns the member ids.
    pub(super) fn describe(&self) -> Result<Vec<ByteString>> {
        let (seq, ids) = (self.seq, vec![self.id.clone()]);
        seq.send(ADMIN, 5, &ListGroupsRequest::default())?;
        let classic = DescribeGroupsRequest { groups: ids.clone(), include_authorized_operations: true };
        let classic = seq.send(ADMIN, 6, &classic)?.groups.remove(0).members;
        let consumer = ConsumerGroupDescribeRequest { group_ids: ids, include_authorized_operations: true };
        let consumer = seq.send(ADMIN, 1, &consumer)?.groups.remove(0).members;
        let classic = classic.into_iter().map(|member| member.member_id);
        Ok(classic.chain(consumer.into_iter().map(|member| member.member_id)).collect())
    }

    pub(super) fn await_empty(&self) -> Result<()> {
        let request = DescribeGroupsRequest { groups: vec![self.id.clone()], ..Default::default() };
        self.seq.request(ADMIN, 0, &request).wait_until(|response| response.groups[0].group_state == "Empty")
    }

    fn delete(&self) -> Result<()> {
        let members = self.describe()?;
        self.leave(&members.iter().map(|id| (&**id, None)).collect::<Vec<_>>(), OK)?;
        let request = DeleteGroupsRequest { groups_names: vec![self.id.clone()] };
        self.seq.request(ADMIN, 2, &request).expecting(OK).check()
    }
}

/// A member that uses the classic protocol.
#[derive(Clone)]
pub(super) struct Classic<'a> {
    group: &'a Group<'a>,
    /// The member's next JoinGroup.
    pub(super) request: JoinGroupRequest,
    pub(super) generation: i32,
}

impl<'a> Classic<'a> {
    pub(super) fn id(&self) -> &str {
        &self.request.member_id
    }

    /// Returns the same member in another generation.
    pub(super) fn at(&self, generation: i32) -> Self {
        Self { generation, ..self.clone() }
    }

    /// Returns a new process of the same client, which does not know its member id.
    pub(super) fn restarted(&self) -> Self {
        Self { request: JoinGroupRequest { member_id: "".into(), ..self.request.clone() }, ..self.clone() }
    }

    /// Sets the partitions that the next JoinGroup reports as owned.
    pub(super) fn report_owned(&mut self, partitions: &[i32]) -> Result<()> {
        let topic = self.group.topic.name.clone();
        let owned = OwnedPartition { topic: topic.clone(), partitions: partitions.to_vec() };
        let owned_partitions = if partitions.is_empty() { Vec::new() } else { vec![owned] };
        let subscription = ConsumerProtocolSubscription { topics: vec![topic], owned_partitions, ..Default::default() };
        self.request.protocols[0].metadata = encode_versioned(&subscription, 1)?;
        Ok(())
    }

    /// Asks for a member id. A static member gets its id when it joins.
    pub(super) fn obtain_id(&mut self) -> Result<()> {
        if self.request.group_instance_id.is_none() {
            self.request.member_id = self.start_join(ErrorCode::MemberIdRequired)?.finish()?.member_id;
        }
        Ok(())
    }

    /// Sends JoinGroup on a connection of its own, because it may wait for other members.
    pub(super) fn start_join(&self, error: ErrorCode) -> Result<Pending<'a, JoinGroupRequest>> {
        let seq = self.group.seq;
        seq.request(seq.connect(ADMIN), seq.range(5..=9), &self.request).expecting(error).start()
    }

    pub(super) fn finish_join(&mut self, pending: Pending<JoinGroupRequest>) -> Result<()> {
        let response = pending.finish()?;
        (self.request.member_id, self.generation) = (response.member_id, response.generation_id);
        Ok(())
    }

    pub(super) fn join(&mut self) -> Result<()> {
        self.finish_join(self.start_join(OK)?)
    }

    pub(super) fn fail_to_join(&self, error: ErrorCode) -> Result<()> {
        self.start_join(error)?.finish().map(drop)
    }

    /// Starts a rebalance with a JoinGroup, which `other` completes.
    pub(super) fn rebalance_with(&mut self, other: &mut Classic) -> Result<()> {
        let pending = self.start_join(OK)?;
        other.await_rebalance()?;
        other.join()?;
        self.finish_join(pending)
    }

    pub(super) fn sync_request(&self, assignments: &[(&Classic, &[i32])]) -> Result<SyncGroupRequest> {
        let assign = |(member, partitions): &(&Classic, &[i32])| {
            let assigned = AssignedPartition { topic: self.group.topic.name.clone(), partitions: partitions.to_vec() };
            let assignment = ConsumerProtocolAssignment { assigned_partitions: vec![assigned], user_data: None };
            let assignment: Bytes = encode_versioned(&assignment, 1)?;
            Ok(SyncGroupRequestAssignment { member_id: member.id().into(), assignment })
        };
        Ok(SyncGroupRequest {
            group_id: self.group.id.clone(),
            generation_id: self.generation,
            member_id: self.id().into(),
            group_instance_id: self.request.group_instance_id.clone(),
            protocol_type: Some(self.request.protocol_type.clone()),
            protocol_name: Some(self.request.protocols[0].name.clone()),
            assignments: assignments.iter().map(assign).collect::<Result<_>>()?,
        })
    }

    pub(super) fn sync(&self, assignments: &[(&Classic, &[i32])], error: ErrorCode) -> Result<()> {
        let seq = self.group.seq;
        seq.request(ADMIN, seq.range(3..=5), &self.sync_request(assignments)?).expecting(error).check()
    }

    fn heartbeat_request(&self) -> HeartbeatRequest {
        HeartbeatRequest {
            group_id: self.group.id.clone(),
            generation_id: self.generation,
            member_id: self.id().into(),
            group_instance_id: self.request.group_instance_id.clone(),
        }
    }

    pub(super) fn heartbeat(&self, error: ErrorCode) -> Result<()> {
        let seq = self.group.seq;
        seq.request(ADMIN, seq.range(3..=4), &self.heartbeat_request()).expecting(error).check()
    }

    pub(super) fn await_rebalance(&self) -> Result<()> {
        let heartbeat = self.group.seq.request(ADMIN, 4, &self.heartbeat_request());
        heartbeat.wait_until(|response| response.error_code == ErrorCode::RebalanceInProgress.code())
    }

    /// Commits an offset, without the instance id.
    pub(super) fn commit(&self, partition_index: i32, error: ErrorCode) -> Result<()> {
        let Group { seq, topic, id } = self.group;
        let partitions = vec![OffsetCommitRequestPartition { partition_index, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: id.clone(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.id().into(),
            topics: vec![OffsetCommitRequestTopic { topic_id: topic.id, name: topic.name.clone(), partitions }],
            ..Default::default()
        };
        seq.request(ADMIN, seq.version::<OffsetCommitRequest>(), &request).expecting(error).check()
    }
}
