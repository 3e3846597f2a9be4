//! The classic protocol. Members join, restart and leave; invalid and out-of-order requests arrive in every group
//! state.
//!
//! A group has at most two members, because Kafka picks the successor of a leader in hash order.

use anyhow::Result;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::internal::{ConsumerProtocolSubscription, encode_versioned};
use goatq_protocol::message::join_group::JoinGroupRequestProtocol;
use goatq_protocol::message::leave_group::MemberIdentity;
use goatq_protocol::message::sync_group::SyncGroupRequestAssignment;
use goatq_protocol::message::{
    DescribeGroupsRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};

use super::fixture::{Fixture, Identity};
use super::script::LONG_MS;
use super::timeouts::SHORT_MS;
use crate::{ADMIN, Client, Sequence};

struct Group<'a> {
    fixture: Fixture<'a>,
    /// The latest JoinGroup of each member, leader first.
    members: Vec<JoinGroupRequest>,
    /// Connections for the members' blocking requests.
    clients: [Client; 2],
    protocol_type: &'static str,
    generation: i32,
}

pub(super) fn rebalances(seq: &Sequence) -> Result<()> {
    let mut group = Group {
        fixture: Fixture::new(seq)?,
        members: Vec::new(),
        clients: [seq.connect(ADMIN), seq.connect(ADMIN)],
        protocol_type: seq.pick(&["consumer", "consumer", "connect"]),
        generation: 0,
    };
    for round in 0..6 {
        group.disturb(false)?;
        match (group.members.len(), seq.range(0..4)) {
            (0, _) | (1, 0..3) => group.add_member(round)?,
            (count, 0..2) => group.restart_if_static(seq.range(0..count))?,
            (count, _) => group.remove_member(seq.range(0..count))?,
        }
    }
    while !group.members.is_empty() {
        group.remove_member(0)?;
    }
    group.disturb(false)?;
    group.fixture.finish()
}

impl Fixture<'_> {
    pub(super) fn join_request(&self, protocol_type: &str) -> Result<JoinGroupRequest> {
        let subscription = ConsumerProtocolSubscription { topics: self.some_topic_names(), ..Default::default() };
        let metadata = encode_versioned(&subscription, self.seq.range(0..=3))?;
        let protocol = |name: &&str| JoinGroupRequestProtocol { name: (*name).into(), metadata: metadata.clone() };
        Ok(JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: LONG_MS,
            rebalance_timeout_ms: LONG_MS,
            protocol_type: protocol_type.into(),
            protocols: ["range", "sticky"][..self.seq.range(1..=2)].iter().map(protocol).collect(),
            reason: self.seq.chance(50).then(|| "test".into()),
            ..Default::default()
        })
    }

    pub(super) fn classic_heartbeat(&self, member: Identity) -> Result<()> {
        let Identity { id: member_id, instance: group_instance_id, epoch: generation_id } = member;
        let request = HeartbeatRequest { group_id: self.group_id(), generation_id, member_id, group_instance_id };
        self.seq.check(self.client(), &request)
    }

    pub(super) fn leave_request(&self, member: Identity) -> LeaveGroupRequest {
        let identity =
            MemberIdentity { member_id: member.id.clone(), group_instance_id: member.instance, reason: None };
        LeaveGroupRequest { group_id: self.group.clone(), members: vec![identity], member_id: member.id }
    }
}

impl Group<'_> {
    fn identity(&self, index: usize) -> Identity {
        self.members.get(index).map_or_else(Identity::outsider, |member| Identity {
            id: member.member_id.clone(),
            instance: member.group_instance_id.clone(),
            epoch: self.generation,
        })
    }

    fn join_version(&self, member: &JoinGroupRequest) -> i16 {
        let seq = self.fixture.seq;
        if member.group_instance_id.is_some() { seq.range(5..=9) } else { seq.version::<JoinGroupRequest>() }
    }

    fn add_member(&mut self, round: u32) -> Result<()> {
        let seq = self.fixture.seq;
        let mut member = self.fixture.join_request(self.protocol_type)?;
        member.group_instance_id = seq.chance(40).then(|| format!("instance-{round}").into());
        let version = self.join_version(&member);
        if version >= 4 && member.group_instance_id.is_none() {
            member.member_id = seq.send(ADMIN, version, &member)?.member_id;
            let pending = Identity { id: member.member_id.clone(), instance: None, epoch: self.generation };
            self.fixture.classic_heartbeat(pending.clone())?;
            if seq.chance(15) {
                return seq.check(ADMIN, &self.fixture.leave_request(pending));
            }
        }
        let joining = seq.request(self.clients[1], version, &member).start()?;
        if !self.members.is_empty() {
            let describe = DescribeGroupsRequest { groups: vec![self.fixture.group.clone()], ..Default::default() };
            seq.request(ADMIN, 0, &describe).wait_until(|response| response.groups[0].members.len() == 2)?;
            self.rejoin_leader()?;
        }
        let joined = joining.finish()?;
        (member.member_id, self.generation) = (joined.member_id, joined.generation_id);
        self.members.push(member);
        self.synchronize()
    }

    fn remove_member(&mut self, index: usize) -> Result<()> {
        let seq = self.fixture.seq;
        let mut request = self.fixture.leave_request(self.identity(index));
        if self.members.remove(index).group_instance_id.is_some() && seq.chance(50) {
            request.members[0].member_id = "".into();
        }
        seq.check(ADMIN, &request)?;
        seq.check(ADMIN, &request)?;
        if self.members.is_empty() {
            return Ok(());
        }
        self.rejoin_leader()?;
        self.synchronize()
    }

    /// A static member returns without its member id. That fences its predecessor and causes no rebalance.
    fn restart_if_static(&mut self, index: usize) -> Result<()> {
        let fenced = self.identity(index);
        if fenced.instance.is_none() {
            return Ok(());
        }
        let request = JoinGroupRequest { member_id: "".into(), ..self.members[index].clone() };
        self.members[index].member_id = self.fixture.seq.send(ADMIN, self.join_version(&request), &request)?.member_id;
        self.fixture.commit_offsets(&fenced)?;
        self.fixture.seq.check(ADMIN, &self.sync_request(fenced.clone()))?;
        self.fixture.classic_heartbeat(fenced)
    }

    /// Ends PreparingRebalance.
    fn rejoin_leader(&mut self) -> Result<()> {
        self.disturb(false)?;
        let leader = &self.members[0];
        let joined = self.fixture.seq.send(self.clients[0], self.join_version(leader), leader)?;
        anyhow::ensure!(joined.error_code == ErrorCode::None.code(), "the leader could not rejoin: {joined:?}");
        self.generation = joined.generation_id;
        Ok(())
    }

    /// Ends CompletingRebalance. The leader may leave a member without an assignment.
    fn synchronize(&self) -> Result<()> {
        let seq = self.fixture.seq;
        self.disturb(true)?;
        let repeated = seq.pick(&self.members);
        seq.request(ADMIN, self.join_version(&repeated), &repeated).check()?;
        let start = |index: usize| {
            let request = self.sync_request(self.identity(index));
            seq.request(self.clients[index], seq.version::<SyncGroupRequest>(), &request).start()
        };
        let pending: Vec<_> = (0..self.members.len()).rev().map(start).collect::<Result<_>>()?;
        pending.into_iter().try_for_each(|sync| sync.finish().map(drop))
    }

    fn sync_request(&self, member: Identity) -> SyncGroupRequest {
        let seq = self.fixture.seq;
        let assignment = |member: &JoinGroupRequest| SyncGroupRequestAssignment {
            member_id: seq.mostly(member.member_id.clone(), &["stranger".into()]),
            assignment: seq.several(0..4, || seq.range(0..=u8::MAX)).into(),
        };
        SyncGroupRequest {
            group_id: self.fixture.group.clone(),
            generation_id: member.epoch,
            member_id: member.id,
            group_instance_id: member.instance,
            protocol_type: Some(self.protocol_type.into()),
            protocol_name: Some("range".into()),
            assignments: self.members.iter().map(assignment).collect(),
        }
    }

    /// Sends requests that neither block nor change the membership. A valid SyncGroup would while `awaits_sync`.
    fn disturb(&self, awaits_sync: bool) -> Result<()> {
        let (fixture, seq) = (&self.fixture, self.fixture.seq);
        (0..8).try_for_each(|_| {
            let member = self.identity(seq.range(0..self.members.len().max(1)));
            match seq.range(0..14) {
                0..2 => fixture.classic_heartbeat(member.perturbed(seq)),
                2..4 => {
                    let mut request = self.sync_request(member.perturbed(seq));
                    request.generation_id -= i32::from(awaits_sync && request.generation_id == self.generation);
                    request.group_id = fixture.group_id();
                    request.protocol_type = seq.mostly(request.protocol_type, &[None, Some("other".into())]);
                    request.protocol_name = seq.mostly(request.protocol_name, &[None, Some("sticky".into())]);
                    seq.check(fixture.client(), &request)
                }
                4..6 => self.invalid_join(member),
                6 => {
                    let mut request = fixture.leave_request(Identity { id: "stranger".into(), ..member });
                    request.group_id = fixture.group_id();
                    request.members.truncate(seq.mostly(1, &[0]));
                    seq.check(fixture.client(), &request)
                }
                7 => fixture.delete_groups(),
                _ => fixture.probe(&member),
            }
        })
    }

    fn invalid_join(&self, member: Identity) -> Result<()> {
        let seq = self.fixture.seq;
        let mut request = self.fixture.join_request(self.protocol_type)?;
        if seq.chance(50) {
            (request.member_id, request.group_instance_id) = (member.id, member.instance);
        }
        match seq.range(0..if self.members.is_empty() { 5 } else { 7 }) {
            0 => request.group_id = "".into(),
            1 => request.session_timeout_ms = seq.pick(&[-1, 0, SHORT_MS - 1, 1_800_001]),
            2 => request.member_id = "stranger".into(),
            3 => request.protocols.clear(),
            4 => request.protocol_type = "".into(),
            5 => request.protocol_type = "other".into(),
            _ => request.protocols = vec![JoinGroupRequestProtocol { name: "other".into(), ..Default::default() }],
        }
        seq.check(self.fixture.client(), &request)
    }
}
